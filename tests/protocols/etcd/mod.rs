//! The adapter for etcd.
