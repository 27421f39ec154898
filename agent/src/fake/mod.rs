//! Fakes for the tests of all modules.

mod catalog;
mod config;
mod log;

pub(crate) use catalog::{Catalog, CatalogServers};
pub(crate) use cluster::fake::{FakeMembership, FakeServers, member};
pub(crate) use config::{config, reloadable};
pub(crate) use log::FakeLog;
