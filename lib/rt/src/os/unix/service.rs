//! The manager of the system's services.

use std::ffi::OsStr;
use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use crate::os::ServiceState;

/// This process as a service of Windows. On Unix, a service is an ordinary process.
#[derive(Debug)]
pub enum SystemService {}

impl SystemService {
    /// Connects to the service manager of Windows, if that has started this process.
    pub fn attach() -> Option<Self> {
        None
    }

    /// Reports that the service has started, and can be stopped.
    pub fn report_running(&self) {
        match *self {}
    }

    /// Reports that the service has ended, with the reason if it has failed.
    pub fn report_end(self, _failure: Option<&str>) {
        match self {}
    }
}

/// Returns the state of a service of Windows, or `None` on other systems.
pub async fn service_state(_name: &str) -> Option<io::Result<ServiceState>> {
    None
}

/// Sends lines such as `READY=1` to systemd (sd_notify(3)). `socket` is a path, or `@` and a name in
/// the abstract namespace (unix(7)).
pub fn notify_systemd(socket: &OsStr, state: &str) -> io::Result<()> {
    let address = match socket.as_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        path => SocketAddr::from_pathname(OsStr::from_bytes(path))?,
    };
    let sender = UnixDatagram::unbound()?;
    // Do not wait for a service manager that does not read, because this would block the agent.
    sender.set_nonblocking(true)?;
    sender.send_to_addr(state.as_bytes(), &address)?;
    Ok(())
}
