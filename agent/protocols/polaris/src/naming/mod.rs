//! Instances and services.
//!
//! | module | contents |
//! |---|---|
//! | `provider` | registrations, heartbeats and removals |
//! | `registration` | names an instance, and turns a request into a registration (no I/O) |
//! | `discovery` | answers the polls for instances, rules and services |
//! | `listing` | describes the instances of all protocols (no I/O) |

pub(crate) mod discovery;
mod failover;
mod listing;
pub(crate) mod provider;
pub(crate) mod registration;
