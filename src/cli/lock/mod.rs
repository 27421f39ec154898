//! `lock`: runs a program while holding a lock or a slot of a semaphore.
//!
//! Keys, flags and sessions have the layout that Consul's clients use. So Muster's and Consul's
//! clients respect each other's locks.
//!
//! The command watches its lock in two ways: a blocking read follows the lock's key, and renewals
//! check the session. If it is no longer certain that the session holds the lock, the command ends
//! the program within [`GRACE`]. That time is shorter than the session's lock-delay, during which
//! no other client can acquire the lock.

mod exclusive;
mod kv_client;
mod options;
mod semaphore;

use std::pin::pin;
use std::time::Duration;

use tokio::time::Instant;

use self::exclusive::ExclusiveLock;
use self::options::LockOptions;
use self::semaphore::Semaphore;
use super::client::identity::greet;
use super::client::{ApiClient, BlockingClient, Session, SessionEndBehavior, SessionSettings};
use super::console::flags::ParsedArgs;
use super::console::out;
use super::console::signals::{SignalMeaning, Signals};
use super::{Command, CommandResult, Failure, verbatim};

pub(super) const COMMAND: Command = Command {
    name: "lock",
    summary: "Runs a program while holding a lock or, with -n, a slot of a semaphore.
Waits until the lock below the prefix is free, acquires it, runs the program, and releases the lock.
Keys have the layout that Consul's clients use, so both respect each other's locks.

If the lock is lost, or this command can no longer verify that it holds the lock, the program gets
SIGTERM, and SIGKILL 5 s later. The same happens when this command is stopped. The program's
environment has CONSUL_LOCK_HELD, MUSTER_LOCK_KEY and MUSTER_LOCK_SESSION. Without -n it also has
MUSTER_LOCK_INDEX and MUSTER_LOCK_FENCE, a number that grows with each holder.

    muster lock jobs/nightly /usr/local/bin/nightly
    muster lock -queue deploy/web ./deploy
    muster lock -n=3 -timeout=10s -child-exit-code jobs/import 'cd /data && ./import'

Exit code: 0; 1 if the lock could not be acquired or released; 2 with -child-exit-code if the
program failed.",
    arguments: "<prefix> <program> [<argument>…]",
    flags: || options::FLAGS.to_vec(),
    client: true,
    run,
};

/// Time between SIGTERM and SIGKILL. Must be below the lock-delay of 15 s.
const GRACE: Duration = Duration::from_secs(5);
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
    let taken = tokio::select! {
        biased;
        () = signals.stop() => Ok(None),
        why = &mut kept => Err(why),
        taken = lock.acquire(&session.id, by) => taken,
    };
    let held = match taken {
        Ok(Some(held)) => held,
        failed => {
            // Release the lock before ending the session, in case the lock was acquired at the last
            // moment. A session that ends while it holds a key starts a lock-delay, which would
            // block the next holder.
            if failed.is_ok() {
                let _ = lock.release(&session.id).await;
            }
            let _ = session.destroy().await;
            return Err(verbatim(match failed {
                Err(error) => format!("Lock acquisition failed: {error}"),
                Ok(_) => NOT_TAKEN.to_owned(),
            }));
        }
    };
    let failed = {
        let mut lost = pin!(lock.lost(&session.id, held.index));
        let lost = async {
            tokio::select! {
                biased;
                why = &mut kept => why,
                why = &mut lost => why,
            }
        };
        supervise(options, &held, &mut signals, lost).await
    };
    tokio::select! {
        biased;
        // Wait for a signal too, in case the agent does not respond.
        () = signals.stop() => {
            let id = &session.id;
            let text = format!("Lock release failed: interrupted; session {id} will expire");
            return Err(verbatim(text));
        }
        ended = end(options, &lock, &session) => ended?,
    }
    if failed && options.child_exit_code { Err(Failure::Code(2)) } else { Ok(()) }
}

/// Creates the session for the lock. Returns `None` if a signal arrives meanwhile.
async fn create_session(
    agent: &ApiClient,
    options: &LockOptions,
    lock: &Lock<'_>,
    signals: &mut Signals,
) -> Result<Option<Session>, Failure> {
    options.say("Attempting lock acquisition");
    let creating =
        Session::create(agent, SessionSettings::of_command(&options.name, lock.behavior()));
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

/// Runs the program until it ends. Ends the program on a signal, or when the lock is lost. Returns
/// whether the program failed or had to be ended.
async fn supervise(
    options: &LockOptions,
    held: &HeldLock,
    signals: &mut Signals,
    lost: impl Future<Output = String>,
) -> bool {
    options.say("Starting handler");
    let mut child = match options.command(held) {
        Ok(child) => child,
        Err(error) => {
            out::error(format!("Error starting handler: {error}"));
            return true;
        }
    };
    let mut lost = pin!(lost);
    loop {
        tokio::select! {
            biased;
            signal = signals.next() => match signal {
                SignalMeaning::Forward(signal) => {
                    if let Err(error) = child.forward(signal) {
                        out::error(format!("Warning, could not forward signal: {error}"));
                    }
                }
                SignalMeaning::Stop => {
                    options.say("Shutdown triggered, killing child");
                    break;
                }
            },
            why = &mut lost => {
                out::error(format!("Lock lost, killing child: {why}"));
                break;
            }
            ended = child.wait() => {
                if let Err(error) = &ended {
                    out::error(format!("Error running handler: {error}"));
                }
                options.say("Child terminated, releasing lock");
                return ended.is_err();
            }
        }
    }
    options.say(format!("Terminating child pid {}", child.id()));
    let in_time = tokio::select! {
        biased;
        // A second signal kills the program immediately.
        () = signals.stop() => None,
        ended = child.end(GRACE) => Some(ended),
    };
    let ended = match in_time {
        Some(ended) => ended,
        None => child.kill().await,
    };
    match ended {
        Ok(()) => options.say("Child terminated"),
        Err(error) => out::error(error),
    }
    true
}
