//! The adapter for Polaris. Its stock libraries run from `scripts/test protocols` and
//! `scripts/test java`.

mod access;
pub(crate) mod client;
mod files;
mod naming;
mod outage;
mod rules;
