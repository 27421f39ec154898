//! ZooKeeper's client protocol without I/O.

pub mod codec;
