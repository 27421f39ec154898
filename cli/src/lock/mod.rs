//! `lock`: runs a program while holding a lock or a slot of a semaphore.
//!
//! Keys, flags and sessions have the layout that Consul's clients use. So Muster's and Consul's
//! clients respect each other's locks.
//!
//! The command watches its lock in two ways: a blocking read follows the lock's key, and renewals
//! check the session. If it is no longer certain that the session holds the lock, the command ends
//! the job within [`GRACE`](cmdline::child::GRACE). That time is shorter than the session's lock-delay, during which
//! no other client can acquire the lock.

mod exclusive;
mod kv_client;
mod once;
mod options;
mod semaphore;

use std::pin::pin;
use std::time::Duration;

use client::identity::greet;
use client::{ApiClient, BlockingClient, Session, SessionEndBehavior, SessionSettings};
use cmdline::child::{ChildExit, JobOutcome};
use cmdline::flags::ParsedArgs;
use cmdline::signals::Signals;
use cmdline::{Command, CommandResult, Failure, out};
use tokio::time::{Instant, timeout};

use self::exclusive::ExclusiveLock;
use self::options::LockOptions;
use self::semaphore::Semaphore;
use super::verbatim;

pub(super) const COMMAND: Command = Command {
    name: "lock",
    summary: "Runs a program while holding a lock or, with -n, a slot of a semaphore.
Waits until the lock below the prefix is free, acquires it, runs the program, and releases the lock.
Keys have the layout that Consul's clients use, so both respect each other's locks.

If the lock is lost, or this command can no longer verify that it holds the lock, the program and its
descendants get SIGTERM, and SIGKILL 5 s later. The same happens when this command is stopped, or a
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
}

/// The end of the wait for a lock.
enum Turn {
    /// The program may run.
    Run(HeldLock),
    /// The lock is held, but the program has already succeeded in the period of `-once-per`.
    Done,
    /// Another client has held the lock until the timeout.
    Busy,
    /// A signal has stopped the command.
    Stopped,
}

enum Lock<'a> {
    Exclusive(ExclusiveLock<'a>),
    Semaphore(Semaphore<'a>),
}

impl Lock<'_> {
    async fn acquire(
        &self,
        session: &str,
        by: Option<Instant>,
    ) -> Result<Option<HeldLock>, String> {
        match self {
            Lock::Exclusive(lock) => lock.acquire(session, by).await,
            Lock::Semaphore(lock) => lock.acquire(session, by).await,
        }
    }

    /// Fails unless the servers say that the session holds the lock, and will for another TTL.
    async fn confirm(&self, session: &Session) -> Result<(), String> {
        let id = &session.id;
        let asking = async {
            Ok::<_, String>(
                session.renew().await?
                    && match self {
                        Lock::Exclusive(lock) => lock.is_held(id).await?,
                        Lock::Semaphore(lock) => lock.is_held(id).await?,
                    },
            )
        };

        match timeout(REQUEST_MAX, asking).await {
            Ok(Ok(true)) => Ok(()),
            Ok(Ok(false)) => Err(format!("session {id} no longer holds it")),
            Ok(Err(error)) => Err(format!("it cannot be confirmed: {error}")),
            Err(_) => Err("it cannot be confirmed: no response from the agent".to_owned()),
        }
    }

    async fn lost(&self, session: &str, index: u64) -> String {
        match self {
            Lock::Exclusive(lock) => lock.lost(session, index).await,
            Lock::Semaphore(lock) => lock.lost(session, index).await,
        }
    }

    async fn release(&self, session: &str) -> Result<(), String> {
        match self {
            Lock::Exclusive(lock) => lock.release(session).await,
            Lock::Semaphore(lock) => lock.release(session).await,
        }
    }

    async fn clean_up(&self) -> Result<Option<&'static str>, String> {
        match self {
            Lock::Exclusive(lock) => lock.clean_up().await,
            Lock::Semaphore(lock) => lock.clean_up().await,
        }
    }

    fn behavior(&self) -> SessionEndBehavior {
        match self {
            Lock::Exclusive(_) => SessionEndBehavior::Release,
            Lock::Semaphore(_) => SessionEndBehavior::Delete,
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

const NOT_TAKEN: &str = "Shutdown triggered or timeout during lock acquisition";

/// Creates the session, acquires the lock, runs the program, and cleans up.
async fn hold(agent: &ApiClient, options: &LockOptions) -> CommandResult {
    let mut signals = Signals::listen()?;
    let lock = options.lock(agent);
    let by = options.timeout.map(|timeout| Instant::now() + timeout);
    tokio::select! {
        biased;
        () = signals.stop() => return Err(verbatim(NOT_TAKEN)),
        greeted = greet(agent, REQUEST_MAX) => greeted?,
    }
    let Some(session) = create_session(agent, options, &lock, &mut signals).await? else {
        return Err(verbatim(NOT_TAKEN));
    };
    let mut kept = pin!(session.keep());
    let marker = options.marker(agent);
    let acquiring = async {
        let Some(held) = lock.acquire(&session.id, by).await? else { return Ok(Turn::Busy) };
        if let Some(marker) = &marker
            && marker.is_done().await?
        {
            return Ok(Turn::Done);
        }
        // The command may have been suspended since the lock was acquired.
        if session.may_have_ended() {
            lock.confirm(&session).await?;
        }
        Ok::<_, String>(Turn::Run(held))
    };
    let turn = tokio::select! {
        biased;
        () = signals.stop() => Ok(Turn::Stopped),
        why = &mut kept => {
            let _ = session.destroy().await;
            return Err(verbatim(format!("Lock acquisition failed: {why}")));
        }
        turn = acquiring => turn,
    };

    let has_failed = match turn {
        Ok(Turn::Run(held)) => {
            let lost = async {
                tokio::select! {
                    biased;
                    why = &mut kept => why,
                    why = lock.lost(&session.id, held.index) => why,
                }
            };
            let confirm = async || lock.confirm(&session).await;
            Some(supervise(options, &held, &mut signals, lost, confirm).await)
        }
        Ok(Turn::Done) => {
            options.say("The program has already succeeded in this period");
            None
        }
        Ok(Turn::Busy) => return give_up(&lock, &session, busy(options)).await,
        Ok(Turn::Stopped) => return give_up(&lock, &session, verbatim(NOT_TAKEN)).await,
        Err(error) => {
            let failure = verbatim(format!("Lock acquisition failed: {error}"));
            return give_up(&lock, &session, failure).await;
        }
    };

    let ending = async {
        let recorded = match &marker {
            Some(marker) if has_failed == Some(false) => marker.set_done().await,
            _ => Ok(()),
        };
        let ended = end(options, &lock, &session).await;
        recorded.map_err(|error| {
            verbatim(format!(
                "The program has succeeded, but may run again in this period: {error}"
            ))
        })?;
        ended
    };
    tokio::select! {
        biased;
        // Wait for a signal too, in case the agent does not respond.
        () = signals.interrupt() => {
            let id = &session.id;
            let text = format!("Lock release failed: interrupted; session {id} will expire");
            return Err(verbatim(text));
        }
        ended = ending => ended?,
    }
    if has_failed == Some(true) && options.child_exit_code { Err(Failure::Code(2)) } else { Ok(()) }
}

fn busy(options: &LockOptions) -> Failure {
    options.busy_exit_code.map_or_else(|| verbatim(NOT_TAKEN), Failure::Code)
}

/// Ends the session of a command that has not run its program, and returns the failure.
async fn give_up(lock: &Lock<'_>, session: &Session, failure: Failure) -> CommandResult {
    // The lock may have been acquired at the last moment. A session that ends while it holds a key starts a
    // lock-delay, which would block the next holder.
    let _ = lock.release(&session.id).await;
    let _ = session.destroy().await;
    Err(failure)
}

/// Creates the session for the lock. Returns `None` if a signal arrives meanwhile.
async fn create_session(
    agent: &ApiClient,
    options: &LockOptions,
    lock: &Lock<'_>,
    signals: &mut Signals,
) -> Result<Option<Session>, Failure> {
    options.say("Attempting lock acquisition");
    let settings = SessionSettings::of_command(&options.name, lock.behavior());
    let creating =
        Session::create(agent, SessionSettings { lock_delay: options.lock_delay, ..settings });
    let remove = async |session: Session| _ = session.destroy().await;
    signals.create_unless_stopped(creating, remove).await.map_err(|error| {
        verbatim(format!("Lock acquisition failed: failed to create session: {error}"))
    })
}

/// Releases the lock, ends the session, and deletes the keys if they are unused.
async fn end(options: &LockOptions, lock: &Lock<'_>, session: &Session) -> CommandResult {
    let released = lock.release(&session.id).await;
    let destroyed = session.destroy().await;
    released.map_err(|error| verbatim(format!("Lock release failed: {error}")))?;
    if let Err(error) = destroyed {
        options.say(format!(
            "Session {} will expire, but could not be destroyed: {error}",
            session.id
        ));
    }
    match lock.clean_up().await {
        Ok(None) => options.say("Cleanup succeeded"),
        Ok(Some(why)) => options.say(why),
        Err(error) => return Err(verbatim(format!("Lock cleanup failed: {error}"))),
    }
    Ok(())
}

/// Runs the job until it ends. Ends it on a signal, or when the lock is lost. Returns whether the program
/// failed or had to be ended.
async fn supervise(
    options: &LockOptions,
    held: &HeldLock,
    signals: &mut Signals,
    lost: impl Future<Output = String>,
    confirm: impl AsyncFn() -> Result<(), String>,
) -> bool {
    options.say("Starting handler");
    let mut job = match options.start_job(held).await {
        Ok(job) => job,
        Err(error) => {
            out::error(format!("Error starting handler: {error}"));
            return true;
        }
    };

    let mut lost = pin!(lost);
    let outcome = job.supervise(Some(signals), &mut lost, confirm).await;
    let has_failed = match &outcome {
        JobOutcome::Finished(exit) => {
            job.release().await;
            let has_failed = report(exit);
            options.say("Child terminated, releasing lock");
            return has_failed;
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
    has_failed
}

/// Prints the failure of a program. Returns whether there was one.
fn report(exit: &ChildExit) -> bool {
    exit.as_ref()
        .inspect_err(|error| out::error(format!("Error running handler: {error}")))
        .is_err()
}
