//! Receives the events of the console and the controls of the service manager as signals.

use std::io;

use tokio::signal::windows::{self, CtrlBreak, CtrlC, CtrlClose, CtrlShutdown};
use tokio::sync::Notify;

use crate::os::Signal;

/// Notified when the service must stop. It keeps a request that arrives before there is a listener.
pub(super) static SERVICE_STOP: Notify = Notify::const_new();
/// Notified when the service must read its settings again.
pub(super) static SERVICE_RELOAD: Notify = Notify::const_new();

/// Receives the events that arrive after it was created. None of them ends the process at once. But
/// Windows kills a process about five seconds after its console was closed.
#[derive(Debug)]
pub struct SignalListener {
    wanted: Vec<Signal>,
    ctrl_c: CtrlC,
    ctrl_break: CtrlBreak,
    close: CtrlClose,
    shutdown: CtrlShutdown,
}

impl SignalListener {
    /// Installs the handlers. Signals that Windows does not have never arrive.
    pub fn new(signals: &[Signal]) -> io::Result<Self> {
        Ok(Self {
            wanted: signals.to_vec(),
            ctrl_c: windows::ctrl_c()?,
            ctrl_break: windows::ctrl_break()?,
            close: windows::ctrl_close()?,
            shutdown: windows::ctrl_shutdown()?,
        })
    }

    /// Returns [`SignalListener::new`]. A process that ignores Ctrl-C does not get that event anyway.
    pub fn unless_ignored(signals: &[Signal]) -> io::Result<Self> {
        Self::new(signals)
    }

    /// Waits for a signal.
    pub async fn next(&mut self) -> Signal {
        loop {
            let signal = tokio::select! {
                biased;
                _ = self.ctrl_c.recv() => Signal::Interrupt,
                _ = self.ctrl_break.recv() => Signal::Interrupt,
                _ = self.close.recv() => Signal::Terminate,
                // A service also gets a control for this. A second signal would cut its stop short.
                _ = self.shutdown.recv(), if !super::service::is_service() => Signal::Terminate,
                () = SERVICE_STOP.notified() => Signal::Terminate,
                () = SERVICE_RELOAD.notified() => Signal::Hangup,
            };
            if self.wanted.contains(&signal) {
                return signal;
            }
        }
    }
}
