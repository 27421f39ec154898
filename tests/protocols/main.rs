//! The protocol adapters of a real process. Stock clients run from `scripts/test protocols`.

mod allocations;
mod apollo;
mod audit;
mod characters;
mod etcd;
mod eureka;
mod failover;
mod harness;
mod listeners;
mod nacos;
mod outages;
mod polaris;
mod remote_clients;
mod routing;
mod service_permissions;
mod shared_files;
mod spellings;
mod spring;
mod tls_client;
mod weights;
mod xds;
mod zookeeper;
