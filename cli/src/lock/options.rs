//! Options of `lock`.

use std::time::Duration;

use client::{ApiClient, SessionEndBehavior, SessionSettings};
use cmdline::child::{ChildInput, WaitingJob};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, parse_bool};
use cmdline::{Failure, out};
use model::text::duration::GoDuration;
use rt::os::boot_time;

use super::exclusive::ExclusiveLock;
use super::kv_client::{KvClient, join};
use super::once::{Period, RunMarker};
use super::semaphore::Semaphore;
use super::timing::{HoldTiming, LOCK_DELAY_DEFAULT, LOCK_DELAY_MAX, LOCK_DELAY_MIN};
use super::waiter::RETRY;
use super::{Lock, verbatim};

/// Time for which the release of a lock is retried. It outlasts each outage that a job with the default
/// lock-delay survives.
const RELEASE_TIME: Duration = Duration::from_secs(10);

pub(super) static FLAGS: &[Flag] = &[
    flag(
        "busy-exit-code",
        Kind::Value,
        "Exit with this code, and without a message, if the lock is still held after -timeout.",
    ),
    flag("child-exit-code", Kind::Bool, "Exit with 2 if the program failed. Default: exit with 0."),
    flag(
        "lock-delay",
        Kind::Value,
        "Time for which the lock stays closed after its loss: from 10s to 1m. Default 15s.",
    ),
    flag(
        "monitor-retry",
        Kind::Value,
        "End the program after more consecutive failed requests, 1 s apart. Default: no limit.",
    ),
    flag(
        "n",
        Kind::Value,
        "Number of holders at a time; above 1, the lock is a semaphore. Default 1.",
    ),
    flag("name", Kind::Value, "Name of the session. Default: program and prefix."),
    flag(
        "once-per",
        Kind::Value,
        "Skip the program if it has succeeded in this period of the local calendar (1h, 24h, 168h).",
    ),
    flag("pass-stdin", Kind::Bool, "Pass stdin to the program. Default: it gets no input."),
    flag("queue", Kind::Bool, "Wait in a queue, so that commands get the lock in their order."),
    flag(
        "shell",
        Kind::Bool,
        "Run the program with $SHELL, else /bin/sh; on Windows with cmd. Default true.",
    ),
    flag(
        "timeout",
        Kind::Value,
        "Give up if the lock is not acquired within this time (10s, 5m). Default: never.",
    ),
    flag("try", Kind::Value, "Old name of -timeout."),
    flag("verbose", Kind::Bool, "Print each step."),
];

pub(super) struct LockOptions {
    prefix: String,
    program: Vec<String>,
    name: String,
    places: u64,
    pub(super) timeout: Option<Duration>,
    lock_delay: Duration,
    /// The period of `-once-per` in which the command has started.
    period: Option<Period>,
    /// The reading of [`boot_time`] at which that period ends.
    pub(super) period_end: Option<Duration>,
    pub(super) busy_exit_code: Option<u8>,
    /// The number of consecutive failed requests that a holder tolerates, if it is limited.
    pub(super) retries: Option<u64>,
    queue: bool,
    shell: bool,
    pass_stdin: bool,
    pub(super) child_exit_code: bool,
    verbose: bool,
}

impl LockOptions {
    pub(super) fn read(given: &ParsedArgs) -> Result<Self, Failure> {
        let places = count(given, "n", "Lock holder limit must be positive")?.unwrap_or(1);
        if places == 0 {
            return Err(verbatim("Lock holder limit must be positive"));
        }
        if places > 1 && given.is("queue") {
            return Err("-queue cannot be used with -n: a semaphore has no queue".into());
        }
        for (name, why) in
            [("lock-delay", "has no lock-delay"), ("once-per", "has several holders")]
        {
            if places > 1 && given.get(name).is_some() {
                return Err(format!("-{name} cannot be used with -n: a semaphore {why}").into());
            }
        }
        let retries = count(given, "monitor-retry", "Number for 'monitor-retry' must be >= 0")?;
        let incomplete = || {
            out::error("Key prefix and child command must be specified");
            verbatim("Usage: muster lock [options] <prefix> <program>…")
        };
        let [prefix, program @ ..] = &given.rest[..] else {
            return Err(incomplete());
        };
        let program = program.strip_prefix(&["--".to_owned()]).unwrap_or(program);
        if program.is_empty() {
            return Err(incomplete());
        }
        let prefix = prefix.strip_prefix('/').unwrap_or(prefix);
        let ours = || format!("Consul lock for '{}' at '{prefix}'", program.join(" "));
        let timeout = timeout(given)?;
        let period = given.duration("once-per")?.map(Period::current).transpose()?;
        Ok(Self {
            prefix: prefix.to_owned(),
            program: program.to_vec(),
            name: given.get("name").map_or_else(ours, str::to_owned),
            places,
            timeout,
            lock_delay: lock_delay(given)?,
            period,
            period_end: period.map(|period| boot_time() + period.time_left()),
            busy_exit_code: busy_exit_code(given, timeout)?,
            retries,
            queue: given.is("queue"),
            shell: given.get("shell").and_then(parse_bool).unwrap_or(true),
            pass_stdin: given.is("pass-stdin"),
            child_exit_code: given.is("child-exit-code"),
            verbose: given.is("verbose"),
        })
    }

    pub(super) fn say(&self, text: impl AsRef<str>) {
        if self.verbose {
            out::line(text);
        }
    }

    pub(super) fn lock<'a>(&self, agent: &'a ApiClient) -> Lock<'a> {
        let client = KvClient { agent };
        if self.places == 1 {
            let key = join(&self.prefix, ".lock");
            self.say(format!("Setting up lock at path: {key}"));
            return Lock::Exclusive(ExclusiveLock { client, key, queue: self.queue });
        }
        let (places, prefix) = (self.places, &self.prefix);
        self.say(format!("Setting up semaphore (limit {places}) at prefix: {prefix}"));
        Lock::Semaphore(Semaphore::new(client, prefix, places))
    }

    pub(super) fn session_settings(&self) -> SessionSettings<'_> {
        if self.places > 1 {
            return SessionSettings::of_command(&self.name, SessionEndBehavior::Delete);
        }
        let settings = SessionSettings::of_command(&self.name, SessionEndBehavior::Release);
        SessionSettings { lock_delay: Some(self.lock_delay), wants_mark: true, ..settings }
    }

    pub(super) fn timing(&self) -> HoldTiming {
        match self.places {
            1 => HoldTiming::of_lock(self.lock_delay),
            _ => HoldTiming::of_semaphore(self.session_settings().ttl),
        }
    }

    /// Returns the time for which the steps after the job are retried.
    pub(super) fn release_time(&self) -> Duration {
        self.retries.map_or(RELEASE_TIME, |count| RETRY * u32::try_from(count).unwrap_or(u32::MAX))
    }

    /// Returns the marker of `-once-per`.
    pub(super) fn marker<'a>(&self, agent: &'a ApiClient) -> Option<RunMarker<'a>> {
        let client = KvClient { agent };
        Some(RunMarker { client, key: join(&self.prefix, ".last-run"), period: self.period? })
    }

    pub(super) fn prepare_job(&self) -> Result<WaitingJob, String> {
        let input = if self.pass_stdin { ChildInput::Ours } else { ChildInput::Empty };
        let prepared = WaitingJob::new(&self.program, self.shell, input, |command| {
            command.env("CONSUL_LOCK_HELD", "true").env("MUSTER_LOCK_HELD", "true");
            Ok(())
        });
        prepared.map(|(job, ())| job)
    }
}

fn lock_delay(given: &ParsedArgs) -> Result<Duration, String> {
    let delay = given.duration("lock-delay")?.unwrap_or(LOCK_DELAY_DEFAULT);
    // Sessions take the delay in milliseconds.
    let delay = Duration::from_millis(rt::millis(delay));
    if delay > LOCK_DELAY_MAX {
        return Err(format!("-lock-delay must be at most {LOCK_DELAY_MAX:?}"));
    }

    if delay < LOCK_DELAY_MIN {
        out::error(format!(
            "Warning: -lock-delay is raised to {LOCK_DELAY_MIN:?}, so that the program can outlast an election and \
             still end before the next holder starts"
        ));
    }
    Ok(delay.max(LOCK_DELAY_MIN))
}

fn busy_exit_code(given: &ParsedArgs, timeout: Option<Duration>) -> Result<Option<u8>, String> {
    let Some(code) = given.number("busy-exit-code")? else { return Ok(None) };
    if timeout.is_none() {
        return Err("-busy-exit-code needs a -timeout above 0, such as 1s".to_owned());
    }
    u8::try_from(code).map(Some).map_err(|_| "-busy-exit-code must be at most 255".to_owned())
}

/// Returns the value of a numeric flag. A negative number is rejected with the message `negative`.
fn count(given: &ParsedArgs, name: &str, negative: &str) -> Result<Option<u64>, Failure> {
    let below = given.get(name).and_then(|text| text.parse::<i64>().ok()).is_some_and(|n| n < 0);
    if below { Err(verbatim(negative)) } else { Ok(given.number(name)?) }
}

fn timeout(given: &ParsedArgs) -> Result<Option<Duration>, Failure> {
    let name = if given.get("timeout").is_some() { "timeout" } else { "try" };
    let Some(text) = given.get(name) else { return Ok(None) };
    let parsed = GoDuration::parse(text)
        .map_err(|error| format!("invalid value \"{text}\" for flag -{name}: {error}"))?;
    if parsed.0 < 0 {
        return Err(verbatim("Timeout must be positive"));
    }
    Ok(Some(parsed.to_std()).filter(|timeout| !timeout.is_zero()))
}
