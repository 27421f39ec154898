//! The work of servers for the configuration centre besides applying its commands. [`crate::endpoint`]
//! calls these parts, and [`crate::acl`] checks the permissions.
//!
//! Plain text of secret files exists only in requests and replies. The leader encrypts it before it
//! proposes a command, and any server decrypts it for a reply. Each namespace has data keys for
//! that, which the state stores encrypted with a [master key](crate::master_keys).
//!
//! | module | purpose |
//! |---|---|
//! | `cipher` | data keys, and the bytes of encrypted values |
//! | `store` | the rows and keys of a namespace that a request depends on |
//! | `check` | checks the sizes and formats of contents |
//! | `seal` | decides which contents are secret, and encrypts or hashes them |
//! | `attributes` | carries the attributes of files over to new releases |
//! | `promotion` | keeps the promotion of a grey rule from undoing a later release |
//! | `reveal` | decrypts the contents of a reply, or hides them |
//! | `monitor` | metrics and warnings about budgets and missing keys |
//! | `rollouts` | reports the grey rules of rollouts whose commands no longer run |
//! | `subscribers` | keeps the agents' reports of the clients that watch files |
//! | `client_list` | makes the list of a file's clients from these reports |

mod attributes;
mod check;
mod cipher;
mod client_list;
mod monitor;
mod promotion;
mod reveal;
mod rollouts;
mod seal;
mod store;
mod subscribers;
#[cfg(test)]
mod subscribers_tests;

pub(crate) use self::attributes::keep_attributes;
pub(crate) use self::check::FormatChecks;
pub(crate) use self::monitor::{FileMonitor, missing_master_keys};
pub(crate) use self::promotion::guard_promotions;
pub(crate) use self::reveal::reveal;
pub(crate) use self::rollouts::report_abandoned_rollouts;
pub(crate) use self::seal::UnsealedChanges;
pub(crate) use self::store::AppStore;
pub(crate) use self::subscribers::SubscriberReports;
