//! Signals to the agent: reload and stop.

use rt::os::{Signal, SignalListener};

/// A signal that the agent handles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AgentSignal {
    Hangup,
    Interrupt,
    Terminate,
}

/// Receives the signals that the agent handles.
pub(super) struct AgentSignals(SignalListener);

impl AgentSignals {
    pub(super) fn listen() -> Result<Self, String> {
        let listener = SignalListener::new(&[Signal::Interrupt, Signal::Terminate, Signal::Hangup]);
        listener.map(Self).map_err(|error| format!("cannot listen for signals: {error}"))
    }

    /// Waits for a signal that stops the process. For use while the process is still starting.
    pub(super) async fn abort(&mut self) {
        while self.next().await == AgentSignal::Hangup {
            tracing::error!(
                "reload ignored: the agent is still starting; reload again when it has started"
            );
        }
    }

    pub(super) async fn next(&mut self) -> AgentSignal {
        match self.0.next().await {
            Signal::Interrupt => AgentSignal::Interrupt,
            Signal::Hangup => AgentSignal::Hangup,
            _ => AgentSignal::Terminate,
        }
    }
}
