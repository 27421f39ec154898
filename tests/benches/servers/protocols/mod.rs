//! The measurements of the protocol adapters, one in each module.

pub(crate) mod apollo;
pub(crate) mod etcd;
pub(crate) mod eureka;
pub(crate) mod java_servers;
pub(crate) mod nacos;
pub(crate) mod spring;
pub(crate) mod zookeeper;
pub(crate) mod zookeeper_storm;
