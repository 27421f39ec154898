//! Tests of the whole HTTP server over real sockets, with a fake backend.

mod acl;
mod autopilot;
mod config_entry;
mod connect;
mod coordinate;
mod datacenters;
mod endless;
mod events;
mod families;
mod fixture;
mod frame;
mod hardening;
mod https;
mod keyring;
mod leases;
mod limits;
mod outage;
mod peering;
mod permission_table;
mod permissions;
mod protection;
mod query;
mod snapshot;
mod ui;
mod ui_files;
mod waiting;
