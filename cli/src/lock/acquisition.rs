//! Waits for the lock, through outages and with as many sessions as that takes.

use std::time::Duration;

use client::identity::greet;
use client::{ApiClient, ApiError, Session};
use cmdline::signals::Signals;
use cmdline::{Failure, out};
use rt::os::{boot_time, sleep_until_boot_time};
use tokio::time::Instant;

use super::options::LockOptions;
use super::waiter::{Setback, WaitDecision, Waiter};
use super::{HeldLock, Lock, REQUEST_MAX, keep_session, verbatim};

pub(super) const NOT_TAKEN: &str = "Shutdown triggered or timeout during lock acquisition";

const UNMARKED: &str = "Warning: the agent or the servers cannot mark sessions. If the lock's key is deleted, the \
    next holder can start before this program has ended";

/// Age up to which the confirmation of an acquisition also allows the job to start.
const FRESH: Duration = Duration::from_millis(100);

/// The end of the wait for a lock.
pub(super) enum Turn {
    /// The program may run. The time is that at which the confirmation was requested.
    Run(HeldLock, Duration),
    /// The lock is held, but the program has already succeeded in the period of `-once-per`.
    Done,
    /// Another client has held the lock until the timeout.
    Busy,
    /// A signal has stopped the command.
    Stopped,
}

/// The failure of one attempt.
enum AttemptError {
    Request(ApiError),
    SessionEnded,
}

impl From<ApiError> for AttemptError {
    fn from(error: ApiError) -> Self {
        Self::Request(error)
    }
}

/// A command's wait for its lock.
pub(super) struct Acquisition<'a> {
    agent: &'a ApiClient,
    options: &'a LockOptions,
    lock: &'a Lock<'a>,
    waiter: Waiter,
    /// The end of `-timeout`.
    deadline: Option<Instant>,
    /// It is only replaced after it has ended, because it may hold the lock or a place in the queue.
    pub(super) session: Option<Session>,
    has_warned_unmarked: bool,
}

impl<'a> Acquisition<'a> {
    pub(super) fn new(agent: &'a ApiClient, options: &'a LockOptions, lock: &'a Lock<'a>) -> Self {
        Self {
            agent,
            options,
            lock,
            waiter: Waiter::new(boot_time(), options.timeout, options.period_end),
            deadline: options.timeout.map(|timeout| Instant::now() + timeout),
            session: None,
            has_warned_unmarked: false,
        }
    }

    pub(super) async fn wait(&mut self, signals: &mut Signals) -> Result<Turn, Failure> {
        self.options.say("Attempting lock acquisition");
        loop {
            let (setback, why) = match self.attempt(signals).await {
                Ok(turn) => return Ok(turn),
                Err(AttemptError::Request(error)) => {
                    let session = self.session.as_ref().map(|session| &*session.id);
                    (Setback::of(&error, session), error.to_string())
                }
                Err(AttemptError::SessionEnded) => {
                    (Setback::SessionEnded, "the session has ended".to_owned())
                }
            };
            if setback == Setback::SessionEnded {
                self.session = None;
            }

            let step = if self.waiter.has_answer() { "Lock acquisition failed: " } else { "" };
            let WaitDecision::Retry { at, warns } = self.waiter.on_setback(boot_time(), setback)
            else {
                return Err(verbatim(format!("{step}{why}")));
            };
            if warns {
                out::error(format!("Warning, retrying: {why}"));
            }
            tokio::select! {
                biased;
                () = signals.stop() => return Ok(Turn::Stopped),
                () = sleep_until_boot_time(at) => {}
            }
        }
    }

    async fn attempt(&mut self, signals: &mut Signals) -> Result<Turn, AttemptError> {
        tokio::select! {
            biased;
            () = signals.stop() => return Ok(Turn::Stopped),
            resumed = self.resume() => resumed?,
        }
        if self.session.is_none() {
            self.session = self.create_session(signals).await?;
        }
        let Some(session) = &self.session else { return Ok(Turn::Stopped) };
        self.waiter.on_session();

        tokio::select! {
            biased;
            () = signals.stop() => Ok(Turn::Stopped),
            kept = keep_session(session) => Err(kept.map_or_else(Into::into, |()| AttemptError::SessionEnded)),
            turn = self.take_turn(session) => Ok(turn?),
        }
    }

    /// Greets the agent, or renews the session of an earlier attempt.
    async fn resume(&mut self) -> Result<(), ApiError> {
        if !self.waiter.has_answer() {
            greet(self.agent, REQUEST_MAX).await?;
            self.waiter.on_answer();
        }
        if let Some(session) = &self.session
            && !session.renew().await?
        {
            self.session = None;
        }
        Ok(())
    }

    /// Returns `None` if a signal arrives meanwhile.
    async fn create_session(&mut self, signals: &mut Signals) -> Result<Option<Session>, ApiError> {
        let settings = self.options.session_settings();
        let wants_mark = settings.wants_mark;
        let creating = Session::create(self.agent, settings);
        let remove = async |session: Session| _ = session.destroy().await;
        let created = signals.create_unless_stopped(creating, remove).await;
        let session = created.map_err(super::context("failed to create session"))?;

        let lacks_mark = wants_mark && session.as_ref().is_some_and(|it| !it.is_marked);
        if lacks_mark && !std::mem::replace(&mut self.has_warned_unmarked, true) {
            out::error(UNMARKED);
        }
        Ok(session)
    }

    async fn take_turn(&self, session: &Session) -> Result<Turn, ApiError> {
        let Some(held) = self.lock.acquire(&session.id, self.deadline).await? else {
            return Ok(Turn::Busy);
        };
        if let Some(marker) = self.options.marker(self.agent)
            && marker.is_done().await?
        {
            return Ok(Turn::Done);
        }

        // The command may have been paused at any point so far.
        let timing = self.options.timing();
        if let Some(sent) = held.confirmed.filter(|sent| boot_time() - *sent < FRESH) {
            return Ok(Turn::Run(held, sent));
        }
        let sent = boot_time();
        if !self.lock.is_held(session, timing.request_max()).await? {
            return Err(super::lost_immediately());
        }
        if !timing.may_start(sent, boot_time()) {
            return Err(ApiError::Unavailable("the lock was confirmed too late".to_owned()));
        }
        Ok(Turn::Run(held, sent))
    }
}
