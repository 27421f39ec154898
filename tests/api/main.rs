//! The HTTP interface of a real process.

#[path = "../support/certificates.rs"]
mod certificates;
#[path = "../support/mod.rs"]
mod support;

mod acl;
mod agent_acl;
mod appconfig;
mod bad_input;
mod blocking;
mod changes;
mod checks;
mod config;
mod containers;
mod coordinates;
mod dashboards;
mod frame;
mod golden;
mod history;
mod intentions;
mod kv;
mod leases;
mod limits;
mod metrics;
mod namespaces;
mod permissions;
mod ports;
mod query;
mod reference;
mod restart;
mod revoked_tokens;
mod services;
mod sessions;
mod settings;
mod sidecars;
mod sizes;
mod start;
mod streams;
mod ui;
mod usage;
