//! The adapter for the clients of ZooKeeper.

mod access;
mod client;
mod failures;
mod migration;
mod requests;
mod services;
