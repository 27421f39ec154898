//! Receives signals.

use std::future::poll_fn;
use std::io;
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
