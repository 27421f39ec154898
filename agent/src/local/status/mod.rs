//! Statuses and outputs of checks that need no probe (no I/O).
//!
//! | module | contents |
//! |---|---|
//! | `ttl` | decides when a TTL check turns critical (no I/O) |
//! | `alias` | computes the status of alias checks (no I/O) |
//! | `output` | truncates the output of checks (no I/O) |

pub(crate) mod alias;
pub(crate) mod output;
pub(super) mod ttl;
