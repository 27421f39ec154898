//! Network coordinates: measures round-trip times (`rtt`), computes this node's position from them
//! (`vivaldi`), and sends the position to the servers (`upload`).

pub(crate) mod rtt;
pub mod upload;
pub(crate) mod vivaldi;
