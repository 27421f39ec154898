//! Tests with several complete Raft servers in one process, with virtual time and a transport that
//! can be interrupted.

mod catch_up;
mod cluster;
mod equal;
mod erasure;
mod hub;
mod identity;
mod idle;
mod images;
mod lease;
mod lineage;
mod pacing;
mod purge;
mod readmission;
mod recovery;
mod resume;
mod sockets;
mod uploads;
mod versions;
