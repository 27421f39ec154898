//! The member table, and the SWIM library that finds out which members are alive.
//!
//! | file | purpose |
//! |---|---|
//! | `table`, `entry` | the member table, with one entry for each member |
//! | `recency` | the rule for which news about a member wins |
//! | `admission` | applies this rule to every update, before the SWIM library sees it |
//! | `notes` | applies what the SWIM library reports: members that are up or down |
//! | `removed` | the members that operators have removed |
//! | `list` | the published list, with one member for each name |
//! | `slots` | finds members by the short names in packets and in the SWIM library |
//! | `swim`, `swim_output`, `codec` | the SWIM library foca, and its adapters |
//! | `broadcast` | the broadcasts that spread changes |
//! | `announce` | log messages about members |

pub(crate) mod admission;
pub mod announce;
pub(crate) mod broadcast;
pub(crate) mod codec;
pub(crate) mod entry;
mod list;
mod notes;
pub(crate) mod recency;
mod removed;
mod slots;
pub(crate) mod swim;
pub(crate) mod swim_output;
pub(crate) mod table;
