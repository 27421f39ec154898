//! The adapter for Nacos.
