//! Reports the agent's state to systemd (sd_notify(3)), for units of `Type=notify`.

use std::ffi::OsString;
use std::sync::atomic::{AtomicBool, Ordering};

/// The service manager that started this process, if it expects notifications.
pub(crate) struct ServiceManager {
    socket: Option<OsString>,
    is_stopping: AtomicBool,
}

impl ServiceManager {
    /// Creates a client for the service manager. `socket` is the value of `NOTIFY_SOCKET`: a path,
    /// or `@` and a name in the abstract namespace (unix(7)).
    pub(crate) fn new(socket: Option<OsString>) -> Self {
        Self { socket: socket.filter(|socket| !socket.is_empty()), is_stopping: false.into() }
    }

    /// Returns whether notifications are expected.
    pub(crate) fn listens(&self) -> bool {
        self.socket.is_some()
    }

    /// Reports that the process ends. Nothing is sent after this.
    pub(crate) fn notify_stop(&self) {
        self.notify("STOPPING=1");
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Sends lines such as `READY=1`. A failure is only logged: the agent works without systemd.
    pub(crate) fn notify(&self, state: &str) {
        let Some(socket) = &self.socket else { return };
        if self.is_stopping.load(Ordering::Relaxed) {
            return;
        }
        if let Err(error) = rt::os::notify_systemd(socket, state) {
            let socket = socket.display();
            tracing::warn!(%socket, %error,
                "cannot report the agent's state to systemd; if systemd receives no report during \
                 the start, it stops the agent after the time that `TimeoutStartSec` sets");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    use super::*;

    #[test]
    fn state_reaches_paths_and_abstract_sockets() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("notify");
        // A name in the abstract namespace, which needs no file. The name is unique, because it is
        // derived from a unique path.
        let name = path.to_str().expect("text").replace('/', "-");
        let named = SocketAddr::from_abstract_name(&name).expect("a name");
        for (socket, listener) in [
            (path.clone().into_os_string(), UnixDatagram::bind(&path)),
            (format!("@{name}").into(), UnixDatagram::bind_addr(&named)),
        ] {
            let listener = listener.expect("a socket");
            ServiceManager::new(Some(socket)).notify("READY=1");
            let mut buffer = [0; 64];
            let length = listener.recv(&mut buffer).expect("a datagram");
            assert_eq!(&buffer[..length], b"READY=1");
        }
        assert!(!ServiceManager::new(Some(OsString::new())).listens());
    }
}
