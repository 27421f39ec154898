//! What all kinds of sync share: their flags, the lock, retries, the rate of writes and the status.
//!
//! A kind creates a [`SyncDriver`] and its clients, and passes its work to [`SyncDriver::run`].

mod lock;
mod report;
pub(crate) mod status;

use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;

use cli::client::Agent;
use cli::console::flags::{Flag, Kind, ParsedArgs, flag};
use cli::console::{out, signals};
use cli::{CommandResult, Failure};
use model::instance::names::dns_label;
use reqwest::Method;
use rt::{Backoff, Clock, Rate, Rng, TokenBucket};
use serde_json::Value;
use tokio::time::sleep;

use self::lock::SyncLock;
pub(crate) use self::report::SyncReport;
use self::status::StatusService;
use crate::address::{CREDENTIAL_FLAGS, public_form};

/// Begins the keys of all syncs. They belong to one cluster, and must never be copied.
pub(crate) const KEY_PREFIX: &str = "muster-sync/";
/// Pauses after failures.
pub(crate) const RETRY: Backoff = Backoff::from_millis(200, 3_000);
/// Pause between two renewals of the lock, or two attempts to get it.
const TICK: Duration = Duration::from_secs(1);
/// Time limit of the driver's own requests.
const REQUEST_MAX: Duration = Duration::from_secs(5);
/// Changes of a service or an app that a sync makes in a second.
const WRITE_RATE: Rate = Rate { per_second: 500.0, burst: 500.0 };
/// Longest name of a sync. With its id, it fits into a label of Kubernetes.
const NAME_BYTES_MAX: usize = 48;

static FLAGS: &[Flag] = &[
    flag(
        "name",
        Kind::Value,
        "Name of the sync, which marks its copies. Of several processes with one name, one works. Default: follows from the address.",
    ),
    flag("dry-run", Kind::Bool, "Print what would be changed, and change nothing."),
    flag("once", Kind::Bool, "End when the copies are up to date."),
    flag("cleanup", Kind::Bool, "Remove the copies and the status of this sync, and end."),
];

/// Returns the flags of a kind of sync: its own, and those that all kinds have.
pub(crate) fn flags(own: &[Flag]) -> Vec<Flag> {
    [own, FLAGS, CREDENTIAL_FLAGS].concat()
}

/// Runs one sync.
pub(crate) struct SyncDriver {
    /// Lower-case letters, digits and hyphens.
    pub(crate) name: String,
    /// The client of Muster. All work runs on its runtime.
    pub(crate) muster: Agent,
    /// The work prints its changes instead of making them.
    pub(crate) is_dry_run: bool,
    /// The work removes all copies of this sync.
    pub(crate) is_cleanup: bool,
    /// The work returns when it is done. Both of the above imply this.
    pub(crate) is_once: bool,
    /// The work describes its state here.
    pub(crate) report: SyncReport,
    /// The name, with `@` and the namespace unless that is `default`.
    title: String,
    /// A client for the namespace `default`, the only one with sessions and services of agents.
    home: Agent,
    kind: &'static str,
    address: String,
    lock: SyncLock,
    writes: RefCell<TokenBucket>,
}

impl SyncDriver {
    /// Returns the only argument of the command. It may contain a password.
    pub(crate) fn address(given: &ParsedArgs) -> Result<&str, Failure> {
        match &given.rest[..] {
            [address] => Ok(address),
            _ => Err("name one address, after all options".into()),
        }
    }

    /// Reads the shared flags. `kind` is `services` or `files`. Sends no request.
    pub(crate) fn new(
        given: &ParsedArgs,
        kind: &'static str,
        address: &str,
    ) -> Result<Self, Failure> {
        if given.is("stale") {
            return Err("-stale cannot be used: a sync needs current data".into());
        }
        if given.get("datacenter").is_some() {
            return Err("-datacenter cannot be used: name an agent there with -http-addr".into());
        }
        let address = public_form(address);
        let name = given.get("name").map_or_else(|| default_name(&address), str::to_owned);
        if name.is_empty() || dns_label(&name, NAME_BYTES_MAX) != name {
            let rule = "lower-case letters, digits and inner hyphens";
            return Err(format!("-name must have 1 to {NAME_BYTES_MAX} {rule}").into());
        }
        let (is_dry_run, is_cleanup) = (given.is("dry-run"), given.is("cleanup"));
        let (muster, mut home) = (Agent::new(given)?, Agent::new(given)?);
        home.leave_namespace();
        let namespace = muster.namespace().map(|it| format!("@{}", dns_label(it, usize::MAX)));
        let title = format!("{name}{}", namespace.unwrap_or_default());
        Ok(Self {
            lock: SyncLock::new(&title),
            name,
            muster,
            title,
            home,
            is_dry_run,
            is_cleanup,
            is_once: is_dry_run || is_cleanup || given.is("once"),
            report: SyncReport::default(),
            kind,
            address,
            writes: RefCell::new(TokenBucket::new(WRITE_RATE)),
        })
    }

    /// Runs `work` while this process has the lock, until a signal arrives.
    ///
    /// The work is dropped when the lock is lost. It is started again when the lock is back, and
    /// after it has failed. With [`SyncDriver::is_once`], it runs one time, and the command fails
    /// if the report has a problem. A dry run takes no lock.
    pub(crate) fn run(&self, work: impl AsyncFn() -> Result<(), String>) -> CommandResult {
        self.muster.run(async {
            let result = tokio::select! {
                result = self.lead(&work) => result,
                result = signals::interrupted() => match self.is_once {
                    true => result.and(Err("interrupted".to_owned())),
                    false => result,
                },
            };
            if !self.is_once && self.lock.session().is_some() && !self.lock.may_be_lost() {
                let mut status = StatusService::new(self).await;
                let _ = status.publish("critical", "stopped: no process runs it").await;
            }
            self.lock.release(&self.home).await;
            Ok(result?)
        })
    }

    async fn lead(&self, work: &impl AsyncFn() -> Result<(), String>) -> Result<(), String> {
        if self.is_dry_run {
            return work().await.and_then(|()| self.report.verdict());
        }
        loop {
            self.acquire().await?;
            let working = async {
                if !self.is_once {
                    out::line(format!("Sync {} is running", self.title));
                    match self.repeat(work).await {}
                }
                work().await.and_then(|()| self.report.verdict())
            };
            tokio::select! {
                result = working => break result?,
                () = self.keep_lock() => {}
            }
            let text = format!("sync {} has lost its lock", self.title);
            if self.is_once {
                return Err(text);
            }
            out::error(text);
        }
        if self.is_cleanup {
            StatusService::new(self).await.remove().await?;
            let keys = format!("/v1/kv/{KEY_PREFIX}{}/", self.title);
            request(&self.home, Method::DELETE, &keys, &[("recurse", "")], None).await?;
        }
        Ok(())
    }

    async fn acquire(&self) -> Result<(), String> {
        let mut is_announced = false;
        loop {
            match self.lock.try_acquire(&self.home).await {
                Ok(true) => break,
                Ok(false) if self.is_once => {
                    return Err(format!("sync {} is running; stop it first", self.title));
                }
                Ok(false) if std::mem::replace(&mut is_announced, true) => {}
                Ok(false) => out::line(format!("Another process runs {}; waiting", self.title)),
                Err(why) if self.is_once => return Err(why),
                Err(why) => self.report.fail(why),
            }
            sleep(TICK).await;
        }
        self.report.reset();
        Ok(())
    }

    /// Renews the lock and the status. Returns when the lock is lost.
    async fn keep_lock(&self) {
        let (mut status, mut last_error) = (StatusService::new(self).await, None);
        loop {
            let renewal = self.lock.renew(&self.home).await;
            if renewal == Ok(false) {
                return;
            }
            let mut error = renewal.err();
            if !self.is_once {
                let (state, notes) = self.report.describe();
                error = status.publish(state, &notes).await.err().or(error);
                if error.is_none() {
                    error = status.displace_others().await.err();
                }
            }
            if let Some(why) = error.as_ref().filter(|_| error != last_error) {
                out::error(format!("cannot renew the lock and the status; retrying: {why}"));
            }
            last_error = error;
            sleep(TICK).await;
        }
    }

    async fn repeat(&self, work: &impl AsyncFn() -> Result<(), String>) -> Infallible {
        let (mut pause, clock) = (Duration::ZERO, Clock::system());
        loop {
            let start = clock.now();
            if let Err(why) = work().await {
                self.report.fail(why);
            }
            let was_stable = clock.now() - start > RETRY.longest;
            pause = RETRY.after(if was_stable { Duration::ZERO } else { pause });
            sleep(pause).await;
        }
    }

    /// Waits until the rate of writes allows one more, and the lock is certainly held. Call it before
    /// each change. A process that was paused, or cannot reach Muster, waits here.
    pub(crate) async fn before_write(&self) {
        while !self.writes.borrow_mut().take(Clock::system().now()) {
            sleep(Duration::from_millis(10)).await;
        }
        while self.lock.may_be_lost() {
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns the operation that makes a transaction of Muster fail unless this process has the lock.
    /// There is none for other namespaces than `default`, because a transaction has one namespace.
    pub(crate) fn lock_condition(&self) -> Option<Value> {
        self.lock.condition().filter(|_| self.muster.namespace().is_none())
    }

    /// Returns the name with an id, which tells this sync from those of other clusters and namespaces.
    /// Returns `None` if there is no id yet, and this run makes no copies.
    pub(crate) async fn unique_name(&self) -> Result<Option<String>, String> {
        let path = format!("/v1/kv/{KEY_PREFIX}{}/id", self.title);
        let read = || request(&self.home, Method::GET, &path, &[("raw", "")], None);
        let mut id = read().await?;
        if id.is_none() && !self.is_dry_run && !self.is_cleanup {
            let new = Value::from(Rng::from_os().below(1 << 32));
            request(&self.home, Method::PUT, &path, &[("cas", "0")], Some(&new)).await?;
            id = read().await?;
        }
        Ok(id.map(|id| format!("{}.{:08x}", self.name, id.as_u64().unwrap_or(0))))
    }
}

/// Turns `eureka://eureka1:8761` into `eureka-eureka1-8761`.
fn default_name(address: &str) -> String {
    let words = address.split(|c: char| !c.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
    dns_label(&words.collect::<Vec<_>>().join("-"), NAME_BYTES_MAX)
}

/// Sends a short request to Muster. Returns `None` for the status 404.
async fn request(
    muster: &Agent,
    method: Method,
    path: &str,
    query: &[(&str, &str)],
    body: Option<&Value>,
) -> Result<Option<Value>, String> {
    let body = body.map(|body| body.to_string().into_bytes());
    let response = muster.send(method, path, query, body, REQUEST_MAX).await?;
    Ok(response.found()?.map(|body| serde_json::from_slice(body).unwrap_or_default()))
}
