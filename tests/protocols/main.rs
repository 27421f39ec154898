//! The protocol adapters of a real process. Stock clients run from `scripts/test-protocols`.

#[path = "../support/mod.rs"]
mod support;

mod apollo;
mod etcd;
mod eureka;
mod nacos;
mod spring;
