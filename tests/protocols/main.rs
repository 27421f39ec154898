//! The protocol adapters of a real process. Stock clients run from `scripts/test-protocols`.

#[path = "../support/certificates.rs"]
mod certificates;
#[path = "../support/grpc.rs"]
mod grpc;
#[path = "../support/nacos.rs"]
mod nacos_client;
#[path = "../support/mod.rs"]
mod support;
#[path = "../support/zookeeper.rs"]
mod zookeeper_client;

mod apollo;
mod etcd;
mod eureka;
mod harness;
mod listeners;
mod nacos;
mod outages;
mod service_permissions;
mod shared_files;
mod spring;
mod zookeeper;
