//! The adapter for Nacos. The requests are those of the Java client, which cannot run here.

mod access;
mod archives;
mod checks;
pub(crate) mod client;
mod config;
mod ended_programs;
mod failures;
mod fuzzy_watches;
mod heartbeats;
mod http_naming;
mod locks;
mod lost_ways;
mod memory;
mod migration;
mod naming;
mod pacing;
mod prometheus;
mod reconnections;
mod servers_only;
mod shared_addresses;
