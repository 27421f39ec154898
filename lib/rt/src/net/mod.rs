//! The sockets of gossip, RPC, the listeners for clients, and TCP checks.
//!
//! They are those of the operating system ([`system`]). Only a build of the simulators, in the folder
//! `tests/sim`, gets types with the same names and methods that use a simulated network.

#[cfg(feature = "sim")]
pub mod simulated;
mod source;
mod source_filter;
pub mod system;

use std::net::SocketAddr;
use std::time::Duration;

#[cfg(all(feature = "sim", tokio_unstable))]
pub use self::simulated::sockets::*;
pub use self::source_filter::{PortKind, SourceFilter};
#[cfg(not(all(feature = "sim", tokio_unstable)))]
pub use self::system::*;

/// Says how the system notices that the other host of a connection is gone.
#[derive(Debug, Clone, Copy)]
pub struct KeepAlive {
    /// Idle time after which the first probe is sent.
    pub idle: Duration,
    /// Time between two probes.
    pub interval: Duration,
    /// Number of unanswered probes that close the connection. `None` for the system's default.
    pub retries: Option<u32>,
    /// Time without an acknowledgement that closes the connection, whether it is idle or busy. `None`
    /// for the system's default.
    pub silence_max: Option<Duration>,
}

/// A received datagram, whose bytes are in the caller's buffer.
#[derive(Debug, Clone, Copy)]
pub struct ReceivedDatagram {
    /// Number of bytes in the buffer.
    pub length: usize,
    /// Address of the sender.
    pub from: SocketAddr,
    /// When the datagram reached this machine, as the time since the Unix epoch. `None` if the
    /// kernel gave no timestamp.
    pub at: Option<Duration>,
}
