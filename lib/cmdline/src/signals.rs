//! Receives the signals that end a command. For a command that runs a program, also receives those
//! that are forwarded to the program. A signal that was ignored at the start stays ignored.

use std::pin::pin;

use rt::os::{Signal, SignalListener};

/// Signals that stop a command.
const STOPPING: [Signal; 2] = [Signal::Interrupt, Signal::Terminate];

/// Signals that are forwarded to the program, as in Consul. SIGTSTP suspends the command too. All other
/// signals have their usual effect on the command.
const FORWARDED: [Signal; 8] = [
    Signal::Hangup,
    Signal::Quit,
    Signal::User1,
    Signal::User2,
    Signal::Alarm,
    Signal::Resize,
    Signal::Continue,
    Signal::Suspend,
];

/// Waits for SIGINT or SIGTERM, so that a command can finish its work before it ends. All other
/// signals keep their usual effect.
pub async fn interrupted() -> Result<(), String> {
    let listener = SignalListener::unless_ignored(&STOPPING);
    listener.map_err(|error| format!("cannot listen: {error}"))?.next().await;
    Ok(())
}

/// Meaning of a received signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignalMeaning {
    /// SIGINT or SIGTERM: stop the command.
    Stop,
    /// Forward the signal to the program.
    Forward(Signal),
}

/// Receives the signals that arrive after this object was created.
pub struct Signals(SignalListener);

impl Signals {
    /// Installs the handlers of the signals.
    pub fn listen() -> Result<Self, String> {
        let listener = SignalListener::unless_ignored(&[&STOPPING[..], &FORWARDED].concat());
        listener.map(Self).map_err(|error| format!("cannot listen for signals: {error}"))
    }

    /// Returns the next signal. SIGINT and SIGTERM take precedence.
    pub async fn next(&mut self) -> SignalMeaning {
        match self.0.next().await {
            Signal::Interrupt | Signal::Terminate => SignalMeaning::Stop,
            signal => SignalMeaning::Forward(signal),
        }
    }

    /// Waits for a signal that stops the command. For use while no program is running. During that
    /// time, SIGHUP and SIGQUIT stop the command too, because there is no program to which they
    /// could be forwarded. SIGTSTP suspends the command.
    pub async fn stop(&mut self) {
        loop {
            match self.next().await {
                SignalMeaning::Stop | SignalMeaning::Forward(Signal::Hangup | Signal::Quit) => {
                    return;
                }
                SignalMeaning::Forward(Signal::Suspend) => rt::os::suspend_process(),
                SignalMeaning::Forward(_) => {}
            }
        }
    }

    /// Waits for SIGINT or SIGTERM. For use while a command cleans up, which no other signal may cut short: a
    /// terminal that is closed sends SIGHUP twice.
    pub async fn interrupt(&mut self) {
        while self.next().await != SignalMeaning::Stop {}
    }

    /// Waits for a request that creates something on the servers, such as a session. Returns `None`
    /// if a signal stops the command meanwhile.
    ///
    /// The servers may have created it by then, and it can only be removed with its id. So this
    /// function first waits for the response, and then calls `remove`. A second signal interrupts
    /// this, in case the agent does not respond.
    pub async fn create_unless_stopped<T, E>(
        &mut self,
        creating: impl Future<Output = Result<T, E>>,
        remove: impl AsyncFnOnce(T),
    ) -> Result<Option<T>, E> {
        let mut creating = pin!(creating);
        tokio::select! {
            biased;
            () = self.stop() => {}
            created = &mut creating => return created.map(Some),
        }
        let removing = async {
            if let Ok(created) = creating.await {
                remove(created).await;
            }
        };
        tokio::select! {
            biased;
            () = self.stop() => {}
            () = removing => {}
        }
        Ok(None)
    }
}
