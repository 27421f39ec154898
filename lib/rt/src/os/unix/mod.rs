//! Linux and macOS.

mod arrival;
pub(super) mod datagram;
pub(super) mod files;
mod huge_pages;
pub(super) mod job;
pub(super) mod local_sockets;
pub(super) mod machine;
pub(super) mod open_files;
pub(super) mod process;
pub(super) mod refusal;
pub(super) mod service;
pub(super) mod signals;
pub(super) mod sockets;
pub(super) mod terminal;
#[cfg(target_os = "linux")]
pub(super) mod vfork;
