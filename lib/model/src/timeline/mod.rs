//! The timeline: what has happened to the instances, nodes and locks of a namespace, and why.
//!
//! The state machine derives the events from the changes of each log entry, so all servers have the same.
//!
//! | module | contents |
//! |---|---|
//! | `event` | the events as they are stored |
//! | `cause` | why something has ended |
//! | `read` | the request and its reply; the numbers of instances for metrics |

mod cause;
mod event;
mod read;

pub use self::cause::{CauseV1, duty};
pub use self::event::{EventKindV1, HealthV1, TimelineEventV1};
pub use self::read::{ServiceCounts, Timeline, TimelineEntry, TimelineGap, TimelineRead};
