//! Reads from the servers: caches them, shares them between requests, and translates addresses.
//!
//! | module | contents |
//! |---|---|
//! | `cached` | answers from the agent's cache, or from the last known answers |
//! | `keys` | decides which keys get last known answers |
//! | `merged` | answers that other agents have corrected during an outage |
//! | `paced` | merges the changes of a service whose lists cost many bytes |
//! | `shared_reads` | requests that wait for a change of the same data share one read |
//! | `watch_groups` | these requests also share one encoded response |

pub(super) mod cached;
mod keys;
mod merged;
mod paced;
pub(super) mod shared_reads;
pub(super) mod watch_groups;
