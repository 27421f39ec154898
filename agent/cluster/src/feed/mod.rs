//! Delivers every change of keys or of the catalog to subscribers, once and in order.
//!
//! The servers keep a [history](model::history). Subscribers with the same namespace, topic and token
//! share one blocking read of it, whose latest changes the agent keeps. A subscriber has no queue,
//! only a position. So one that does not read costs no memory, and a quiet one costs no time. If its
//! position is older than the kept changes, it reads by itself until it has caught up.
//!
//! While subscribers want only a few ranges of keys, the shared read asks for just these. With more,
//! it asks for the whole topic. If the token may not read that, there is one read for each 64
//! ranges.
//!
//! | module | contents |
//! |---|---|
//! | `client` | the client of a feed; the reads that a subscriber sends by itself |
//! | `subscription` | the stream of changes for one subscriber |
//! | `shared_read` | the table of shared reads, and the task of each |
//! | `distributor` | decides what a shared read asks for, and what each subscriber gets (no I/O) |
//! | `range_map` | finds the ranges that contain a key (no I/O) |
//! | `change` | a change as subscribers share it |

mod change;
mod client;
mod distributor;
mod range_map;
mod shared_read;
mod subscription;
#[cfg(test)]
mod tests;

pub use self::change::{FeedChange, FeedUpdate};
pub use self::client::FeedClient;
pub use self::shared_read::{ChangeFeed, FeedScope};
pub use self::subscription::ChangeSubscription;
