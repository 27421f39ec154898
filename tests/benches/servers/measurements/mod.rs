//! The measurements of Consul's API and of Muster's own features, one in each module.

pub(crate) mod access;
pub(crate) mod appconfig;
pub(crate) mod avalanche;
pub(crate) mod change;
pub(crate) mod checks;
pub(crate) mod containers;
pub(crate) mod datacenters;
pub(crate) mod deployment;
pub(crate) mod dns;
pub(crate) mod encryption;
pub(crate) mod fanout;
pub(crate) mod idle;
pub(crate) mod keys;
pub(crate) mod large_catalog;
pub(crate) mod overload;
pub(crate) mod park;
pub(crate) mod proxies;
pub(crate) mod start_page;
pub(crate) mod templates;
pub(crate) mod through_agent;
pub(crate) mod traffic;
