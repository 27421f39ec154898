//! Runs the job while the lock is held, and turns confirmations of the lock into deadlines for its guard.

use std::cell::RefCell;
use std::pin::pin;
use std::time::Duration;

use client::{ApiError, Session};
use cmdline::child::{ChildExit, Job, JobOutcome, WaitingJob};
use cmdline::out;
use cmdline::signals::Signals;
use rt::os::{JobDeadline, boot_time, sleep_until_boot_time};
use tokio::sync::watch;
use tokio::time::sleep;

use super::options::LockOptions;
use super::timing::HoldTiming;
use super::waiter::RETRY;
use super::{HeldLock, Lock, keep_session, may_pass};

/// A command that holds its lock.
pub(super) struct Holder<'a> {
    options: &'a LockOptions,
    lock: &'a Lock<'a>,
    session: &'a Session,
    timing: HoldTiming,
    /// When the confirmation was requested that allows the job to start.
    confirmed: Duration,
    deadline: watch::Sender<JobDeadline>,
    /// Why the last confirmation has failed, if it has.
    last_error: RefCell<Option<ApiError>>,
}

/// The result of a job.
pub(super) struct JobEnd {
    /// Whether the program has failed or had to be ended.
    pub(super) has_failed: bool,
    /// The job if it has ended by itself. The caller must release it.
    pub(super) finished: Option<Job>,
}

impl<'a> Holder<'a> {
    pub(super) fn new(
        options: &'a LockOptions,
        lock: &'a Lock<'a>,
        session: &'a Session,
        confirmed: Duration,
    ) -> Self {
        let timing = options.timing();
        let deadline = watch::Sender::new(timing.deadline(confirmed));
        Self { options, lock, session, timing, confirmed, deadline, last_error: RefCell::new(None) }
    }

    /// Runs the job until it ends. Ends it on a signal, or when the lock is lost.
    pub(super) async fn run(
        &self,
        prepared: Option<WaitingJob>,
        held: &HeldLock,
        signals: &mut Signals,
    ) -> JobEnd {
        let options = self.options;
        options.say("Starting handler");
        let mut job = match self.start(prepared, held).await {
            Ok(job) => job,
            Err(error) => {
                out::error(format!("Error starting handler: {error}"));
                return JobEnd { has_failed: true, finished: None };
            }
        };

        let mut lost = pin!(self.lost(held.index));
        let confirm = async || self.confirm_after_suspension().await;
        let outcome = job.supervise(Some(signals), &mut lost, confirm).await;
        let has_failed = match &outcome {
            JobOutcome::Finished(exit) => {
                let has_failed = report(exit);
                options.say("Child terminated, releasing lock");
                return JobEnd { has_failed, finished: Some(job) };
            }
            JobOutcome::Interrupted(exit) => report(exit),
            JobOutcome::Stopped => {
                options.say("Shutdown triggered, killing child");
                true
            }
            JobOutcome::Revoked(why) => {
                out::error(format!("Lock lost, killing child: {why}"));
                true
            }
            JobOutcome::Overdue => {
                out::error(format!("Lock lost, killing child: {}", self.why_overdue()));
                true
            }
        };

        options.say(format!("Terminating child pid {}", job.id()));
        match job.end(Some(signals)).await {
            Ok(()) => options.say("Child terminated"),
            Err(error) if matches!(outcome, JobOutcome::Revoked(_)) => out::error(error),
            Err(error) => {
                out::error(format!("{error}. Keeping the lock until they have ended"));
                tokio::select! {
                    biased;
                    () = signals.interrupt() => {}
                    why = lost => out::error(format!("Lock lost: {why}")),
                    () = job.wait_until_gone() => {}
                }
            }
        }
        JobEnd { has_failed, finished: None }
    }

    async fn start(&self, prepared: Option<WaitingJob>, held: &HeldLock) -> Result<Job, String> {
        let job = match prepared.and_then(WaitingJob::if_usable) {
            Some(job) => job,
            None => self.options.prepare_job()?,
        };

        let facts = held.facts.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
        job.start(&facts.collect::<Vec<_>>(), Some(self.deadline.subscribe())).await
    }

    /// Keeps the lock and extends the deadline, until the servers say that the lock is lost. Returns the reason.
    async fn lost(&self, index: u64) -> String {
        tokio::select! {
            biased;
            why = self.watch(index) => why,
            why = self.keep_confirming() => why,
            kept = keep_session(self.session) => match kept {
                Ok(()) => format!("session {} has ended", self.session.id),
                Err(error) => format!("session {} cannot be renewed: {error}", self.session.id),
            },
        }
    }

    /// Follows the key with blocking reads, to notice a loss at once.
    async fn watch(&self, mut index: u64) -> String {
        let mut failures = 0;
        loop {
            match self.lock.watch(&self.session.id, index).await {
                Ok(Ok(next)) => (index, failures) = (next, 0),
                Ok(Err(why)) => return why,
                Err(error) if may_pass(&error) && self.options.retries != Some(failures) => {
                    // The index may come from servers that no longer exist.
                    (index, failures) = (0, failures + 1);
                    sleep(RETRY).await;
                }
                Err(error) => return error.into(),
            }
        }
    }

    async fn keep_confirming(&self) -> String {
        let mut next = self.timing.next_request(self.confirmed, true);
        loop {
            sleep_until_boot_time(next).await;
            let sent = boot_time();
            match self.confirm(sent).await {
                Ok(is_confirmed) => next = self.timing.next_request(sent, is_confirmed),
                Err(why) => return why,
            }
        }
    }

    async fn confirm_after_suspension(&self) -> Result<(), String> {
        loop {
            let sent = boot_time();
            if sent >= self.deadline.borrow().terminate_at {
                return Err(self.why_overdue());
            }
            if self.confirm(sent).await? {
                return Ok(());
            }
            sleep_until_boot_time(self.timing.next_request(sent, false)).await;
        }
    }

    /// Asks for a confirmation, and extends the deadline. Returns false after an outage, and fails if the lock is
    /// lost. `sent` is a time before the call.
    async fn confirm(&self, sent: Duration) -> Result<bool, String> {
        match self.lock.is_held(self.session, self.timing.request_max()).await {
            Ok(true) => {
                // A request from before a suspension may be answered after a later one.
                let deadline = self.timing.deadline(sent);
                if deadline.kill_at > self.deadline.borrow().kill_at {
                    self.deadline.send_replace(deadline);
                }
                self.last_error.take();
                Ok(true)
            }
            Ok(false) => Err(format!("session {} no longer holds it", self.session.id)),
            Err(error) if may_pass(&error) => {
                self.last_error.replace(Some(error));
                Ok(false)
            }
            Err(error) => Err(format!("it cannot be confirmed: {error}")),
        }
    }

    fn why_overdue(&self) -> String {
        match &*self.last_error.borrow() {
            Some(error) => format!("it was not confirmed in time: {error}"),
            None => "it was not confirmed in time".to_owned(),
        }
    }
}

/// Prints the failure of a program. Returns whether there was one.
fn report(exit: &ChildExit) -> bool {
    exit.as_ref()
        .inspect_err(|error| out::error(format!("Error running handler: {error}")))
        .is_err()
}
