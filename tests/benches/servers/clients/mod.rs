//! Clients for the protocols of the measured servers.

pub(crate) mod client;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod http2;
pub(crate) mod nacos;
pub(crate) mod redis;
pub(crate) mod target;
pub(crate) mod zookeeper;
