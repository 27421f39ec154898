//! `lock`: runs a program while holding a lock or a slot of a semaphore.
//!
//! Keys, flags and sessions have the layout that Consul's clients use. So Muster's and Consul's
//! clients respect each other's locks.
//!
//! The job has a deadline that lies before the earliest start of another holder, and each confirmation of the
//! lock moves it. The job's guard enforces it, also if this command is paused.
//!
//! | module | purpose |
//! |---|---|
//! | `timing`, `waiter` | the cores: the holder's deadlines, and the decisions of a command that waits |
//! | `holder`, `acquisition` | their drivers |
//! | `exclusive`, `semaphore`, `once` | the keys of a lock, of a semaphore and of `-once-per` |

mod acquisition;
mod exclusive;
mod holder;
mod kv_client;
mod once;
mod options;
mod semaphore;
#[cfg(test)]
mod simulation;
mod timing;
mod waiter;

use std::future::pending;
use std::time::Duration;

use client::{ApiClient, ApiError, ApiResult, BlockingClient, Session};
use cmdline::child::Job;
use cmdline::flags::ParsedArgs;
use cmdline::signals::Signals;
use cmdline::{Command, CommandResult, Failure};
use futures_util::future::OptionFuture;
use reqwest::StatusCode;
use rt::os::boot_time;
use tokio::time::{Instant, sleep};

use self::acquisition::{Acquisition, NOT_TAKEN, Turn};
use self::exclusive::ExclusiveLock;
use self::holder::Holder;
use self::options::LockOptions;
use self::semaphore::Semaphore;
use self::waiter::RETRY;
use super::verbatim;

pub(super) const COMMAND: Command = Command {
    name: "lock",
    summary: "Runs a program while holding a lock or, with -n, a slot of a semaphore.
Waits until the lock below the prefix is free, also through an outage, runs the program, and releases it.
Keys have the layout that Consul's clients use, so both respect each other's locks.

If the lock is lost, or has not been confirmed for about 6 s less than the lock-delay, the program and
its descendants get SIGTERM, and SIGKILL 5 s later. The same happens when this command is stopped, or a
signal ends the program. The program's environment has CONSUL_LOCK_HELD, MUSTER_LOCK_KEY and
MUSTER_LOCK_SESSION. Without -n it also has MUSTER_LOCK_INDEX and MUSTER_LOCK_FENCE, a number that
grows with each holder.

    muster lock -once-per=24h jobs/nightly /usr/local/bin/nightly
    muster lock -queue deploy/web ./deploy
    muster lock -n=3 -timeout=10s -child-exit-code jobs/import 'cd /data && ./import'

Exit code: 0, also if -once-per has skipped the program; 1 if the lock could not be acquired or
released; 2 with -child-exit-code if the program failed; that of -busy-exit-code.",
    arguments: "<prefix> <program> [<argument>…]",
    flags: || options::FLAGS.to_vec(),
    client: true,
    run,
};

/// Longest wait of one blocking read.
const WAIT: Duration = Duration::from_secs(15);
/// Time limit of a request that does not block. While there is no leader, servers may hold a
/// request for 7 s.
const REQUEST_MAX: Duration = Duration::from_secs(12);
/// Message if the key of a lock was not deleted because another client uses it.
const LEFT_ALONE: &str = "Cleanup aborted, lock in use";

/// State of a lock right after it was acquired.
struct HeldLock {
    /// Index from which to watch the lock's key.
    index: u64,
    /// Environment variables for the program.
    facts: Vec<(&'static str, String)>,
    /// If the leader has confirmed the lock: the [`boot_time`] before that request.
    confirmed: Option<Duration>,
}

enum Lock<'a> {
    Exclusive(ExclusiveLock<'a>),
    Semaphore(Semaphore<'a>),
}

/// The result of a blocking read of a lock: the index for the next one, or the reason why the lock is lost.
type WatchResult = ApiResult<Result<u64, String>>;

impl Lock<'_> {
    async fn acquire(&self, session: &str, by: Option<Instant>) -> ApiResult<Option<HeldLock>> {
        match self {
            Lock::Exclusive(lock) => lock.acquire(session, by).await,
            Lock::Semaphore(lock) => lock.acquire(session, by).await,
        }
    }

    /// Asks the leader whether the session holds the lock. `limit` is the time limit of each request.
    async fn is_held(&self, session: &Session, limit: Duration) -> ApiResult<bool> {
        match self {
            Lock::Exclusive(lock) => lock.is_held(&session.id, limit).await,
            Lock::Semaphore(lock) => lock.is_held(&session.id, limit).await,
        }
    }

    async fn watch(&self, session: &str, index: u64) -> WatchResult {
        match self {
            Lock::Exclusive(lock) => lock.watch(session, index).await,
            Lock::Semaphore(lock) => lock.watch(session, index).await,
        }
    }

    async fn release(&self, session: &str) -> ApiResult<()> {
        match self {
            Lock::Exclusive(lock) => lock.release(session).await,
            Lock::Semaphore(lock) => lock.release(session).await,
        }
    }

    async fn clean_up(&self) -> ApiResult<Option<&'static str>> {
        match self {
            Lock::Exclusive(lock) => lock.clean_up().await,
            Lock::Semaphore(lock) => lock.clean_up().await,
        }
    }
}

/// Returns a function that puts the name of a step before the text of an error.
fn context(step: impl std::fmt::Display) -> impl FnOnce(ApiError) -> ApiError {
    move |error| error.reworded(|text| format!("{step}: {text}"))
}

/// Returns the error for a lock that was lost before the job could start. The command waits again.
fn lost_immediately() -> ApiError {
    ApiError::Unavailable("the lock was lost immediately".to_owned())
}

/// Returns whether a request that has worked before may work again. Consul sends the status 500 for outages
/// that have no known text.
fn may_pass(error: &ApiError) -> bool {
    error.is_outage() || error.is_refusal(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Renews a session until it has ended, through any outage. Fails if the servers refuse a renewal.
async fn keep_session(session: &Session) -> ApiResult<()> {
    let mut pause = session.ttl() / 2;
    loop {
        sleep(pause).await;
        pause = match session.renew().await {
            Ok(true) => session.ttl() / 2,
            Ok(false) => return Ok(()),
            Err(error) if may_pass(&error) => RETRY,
            Err(error) => return Err(error),
        };
    }
}

/// Repeats a step during an outage, until [`boot_time`] has reached `end`.
async fn retry_until<T>(end: Duration, step: impl AsyncFn() -> ApiResult<T>) -> ApiResult<T> {
    loop {
        match step().await {
            Err(error) if may_pass(&error) && boot_time() < end => sleep(RETRY).await,
            result => return result,
        }
    }
}

/// Returns the time until the deadline, at most `longest`, or `None` if the deadline has passed.
fn remaining(deadline: Option<Instant>, longest: Duration) -> Option<Duration> {
    let Some(deadline) = deadline else { return Some(longest) };
    let left = deadline.saturating_duration_since(Instant::now());
    (!left.is_zero()).then_some(left.min(longest))
}

fn run(given: &ParsedArgs) -> CommandResult {
    let options = LockOptions::read(given)?;
    let agent = BlockingClient::new(given)?;
    agent.run(hold(&agent, &options))
}

/// Acquires the lock, runs the program, and cleans up.
async fn hold(agent: &ApiClient, options: &LockOptions) -> CommandResult {
    let mut signals = Signals::listen()?;
    let lock = options.lock(agent);
    // After a failure, the start tries again and reports the error.
    let prepared = options.prepare_job().ok();
    let mut acquisition = Acquisition::new(agent, options, &lock);
    let turn = acquisition.wait(&mut signals).await;
    let Some(session) = &acquisition.session else {
        return Err(turn.err().unwrap_or_else(|| verbatim(NOT_TAKEN)));
    };

    let job_end = match turn {
        Ok(Turn::Run(held, confirmed)) => {
            let holder = Holder::new(options, &lock, session, confirmed);
            Some(holder.run(prepared, &held, &mut signals).await)
        }
        Ok(Turn::Done) => {
            options.say("The program has already succeeded in this period");
            None
        }
        Ok(Turn::Busy) => return give_up(&lock, session, &mut signals, busy(options)).await,
        Ok(Turn::Stopped) => {
            return give_up(&lock, session, &mut signals, verbatim(NOT_TAKEN)).await;
        }
        Err(failure) => return give_up(&lock, session, &mut signals, failure).await,
    };

    let has_failed = job_end.as_ref().map(|end| end.has_failed);
    // The next holder need not wait until the job's guard has ended.
    let releasing = OptionFuture::from(job_end.and_then(|end| end.finished).map(Job::release));
    let ending = async {
        let recorded = match has_failed {
            Some(false) => record_success(agent, options, session).await,
            _ => Ok(()),
        };
        recorded.and(end(options, &lock, session).await)
    };
    let ending_unless_interrupted = async {
        tokio::select! {
            biased;
            // Wait for a signal too, in case the agent does not respond.
            () = signals.interrupt() => {
                let id = &session.id;
                Err(verbatim(format!("Lock release failed: interrupted; session {id} will expire")))
            }
            ended = ending => ended,
        }
    };
    tokio::join!(releasing, ending_unless_interrupted).1?;
    if has_failed == Some(true) && options.child_exit_code { Err(Failure::Code(2)) } else { Ok(()) }
}

fn busy(options: &LockOptions) -> Failure {
    options.busy_exit_code.map_or_else(|| verbatim(NOT_TAKEN), Failure::Code)
}

/// Ends the session of a command that has not run its program, and returns the failure.
async fn give_up(
    lock: &Lock<'_>,
    session: &Session,
    signals: &mut Signals,
    failure: Failure,
) -> CommandResult {
    // The lock may have been acquired at the last moment. A session that ends while it holds a key starts a
    // lock-delay, which would block the next holder.
    let ending = async {
        let _ = lock.release(&session.id).await;
        let _ = session.destroy().await;
    };
    tokio::select! {
        biased;
        () = ending => {}
        () = signals.interrupt() => {}
    }
    Err(failure)
}

/// Writes the marker of `-once-per`, if there is one. Tries until the period ends, and keeps the lock meanwhile.
async fn record_success(
    agent: &ApiClient,
    options: &LockOptions,
    session: &Session,
) -> CommandResult {
    let Some((marker, period_end)) = options.marker(agent).zip(options.period_end) else {
        return Ok(());
    };
    let end = period_end.max(boot_time().saturating_add(options.release_time()));
    // The marker is also of use after the session has ended.
    let keeping = async {
        let _ = keep_session(session).await;
        pending().await
    };

    let recorded = tokio::select! {
        biased;
        recorded = retry_until(end, async || marker.set_done().await) => recorded,
        never = keeping => never,
    };
    recorded.map_err(|error| {
        verbatim(format!("The program has succeeded, but may run again in this period: {error}"))
    })
}

/// Releases the lock, ends the session, and deletes the keys if they are unused.
async fn end(options: &LockOptions, lock: &Lock<'_>, session: &Session) -> CommandResult {
    let end = boot_time().saturating_add(options.release_time());
    let released = retry_until(end, async || lock.release(&session.id).await).await;
    let destroyed = session.destroy().await;
    released.map_err(|error| verbatim(format!("Lock release failed: {error}")))?;
    if let Err(error) = destroyed {
        options.say(format!(
            "Session {} will expire, but could not be destroyed: {error}",
            session.id
        ));
    }

    match retry_until(end, async || lock.clean_up().await).await {
        Ok(None) => options.say("Cleanup succeeded"),
        Ok(Some(why)) => options.say(why),
        Err(error) => return Err(verbatim(format!("Lock cleanup failed: {error}"))),
    }
    Ok(())
}
