//! Receives signals, and changes their effect.

use std::future::poll_fn;
use std::io;
use std::ptr;
use std::task::Poll;

use rustix::process::Signal as RawSignal;
use tokio::signal::unix::{self, SignalKind};

use crate::os::Signal;

/// Receives the signals that arrive after it was created. They no longer have their usual effect.
#[derive(Debug)]
pub struct SignalListener(Vec<(Signal, unix::Signal)>);

impl SignalListener {
    /// Installs the handlers of these signals. Must be called inside the runtime.
    pub fn new(signals: &[Signal]) -> io::Result<Self> {
        let listen = |signal: &Signal| {
            Ok((*signal, unix::signal(SignalKind::from_raw(raw(*signal).as_raw()))?))
        };
        signals.iter().map(listen).collect::<io::Result<_>>().map(Self)
    }

    /// Like [`SignalListener::new`], but a signal that is ignored stays so, as under `nohup`. Programs that
    /// this process starts inherit that.
    pub fn unless_ignored(signals: &[Signal]) -> io::Result<Self> {
        let heard: Vec<Signal> =
            signals.iter().copied().filter(|it| !is_ignored(raw(*it))).collect();
        Self::new(&heard)
    }

    /// Waits for a signal. Of several that have arrived, returns the one that was listed first.
    pub async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            for (signal, stream) in &mut self.0 {
                if let Poll::Ready(Some(())) = stream.poll_recv(context) {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Installs the handler of a signal. Returns `None` if the signal is ignored.
pub(super) fn listen_unless_ignored(signal: RawSignal) -> io::Result<Option<unix::Signal>> {
    (!is_ignored(signal)).then(|| unix::signal(SignalKind::from_raw(signal.as_raw()))).transpose()
}

fn is_ignored(signal: RawSignal) -> bool {
    exchange_action(signal, None).sa_sigaction == libc::SIG_IGN
}

/// Changes the effect of a signal until this value is dropped.
pub(super) struct SignalOverride {
    signal: RawSignal,
    before: libc::sigaction,
}

impl SignalOverride {
    /// Lets the signal have no effect.
    pub(super) fn ignore(signal: RawSignal) -> Self {
        Self::new(signal, libc::SIG_IGN)
    }

    /// Lets the signal have the effect that it has without a handler.
    pub(super) fn reset(signal: RawSignal) -> Self {
        Self::new(signal, libc::SIG_DFL)
    }

    fn new(signal: RawSignal, effect: libc::sighandler_t) -> Self {
        let before = exchange_action(signal, None);
        let mut action = before;
        action.sa_sigaction = effect;
        action.sa_flags = 0;

        exchange_action(signal, Some(&action));
        Self { signal, before }
    }
}

impl Drop for SignalOverride {
    fn drop(&mut self) {
        exchange_action(self.signal, Some(&self.before));
    }
}

/// Returns the action of a signal, and installs the `new` one. That must have no handler, or come from this
/// function.
#[expect(unsafe_code, reason = "neither the standard library nor rustix has sigaction")]
fn exchange_action(signal: RawSignal, new: Option<&libc::sigaction>) -> libc::sigaction {
    // SAFETY: zeros are a valid action, both pointers are valid or null, and no new handler is installed.
    unsafe {
        let mut old = std::mem::zeroed();
        libc::sigaction(signal.as_raw(), new.map_or(ptr::null(), ptr::from_ref), &raw mut old);
        old
    }
}

pub(super) fn raw(signal: Signal) -> RawSignal {
    match signal {
        Signal::Interrupt => RawSignal::INT,
        Signal::Terminate => RawSignal::TERM,
        Signal::Hangup => RawSignal::HUP,
        Signal::Quit => RawSignal::QUIT,
        Signal::User1 => RawSignal::USR1,
        Signal::User2 => RawSignal::USR2,
        Signal::Alarm => RawSignal::ALARM,
        Signal::Resize => RawSignal::WINCH,
        Signal::Continue => RawSignal::CONT,
        Signal::Suspend => RawSignal::TSTP,
    }
}
