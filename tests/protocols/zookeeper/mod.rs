//! The adapter for the clients of ZooKeeper.

mod access;
mod failures;
mod large_lists;
mod migration;
mod pipelining;
mod requests;
mod services;
