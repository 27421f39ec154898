//! Reads from the servers: caches them, shares them between requests, and translates addresses.
//!
//! | module | contents |
//! |---|---|
//! | `cached` | answers from the agent's cache |
//! | `discovery` | passes on the reads that are also answered during an outage |
//! | `filtered` | lets the servers apply `?filter=` to whole tables |
//! | `keys` | decides which keys get last known answers |
//! | `paced` | merges the changes of a service whose lists cost many bytes |
//! | `shared_reads` | requests that wait for a change of the same data share one read |
//! | `watch_groups` | these requests also share one encoded response |

pub(super) mod cached;
mod discovery;
mod filtered;
mod keys;
mod paced;
pub(super) mod shared_reads;
pub(super) mod watch_groups;
