//! What all kinds of sync share: their flags, the lock, retries, the rate of writes and the status.
//!
//! A kind creates a [`SyncDriver`] and its clients, and passes its work to [`SyncDriver::run`].
//!
//! | module | contents |
//! |---|---|
//! | `lock`, `team_lease`, `export_id` | which process works; the id in the marks of exports |
//! | `source_id` | keeps a default name to one system |
//! | `report`, `publisher` | the state as the work describes it, and its way into the cluster |
//! | `status_record`, `status_service`, `status` | its two stored forms, and the command that reads them |

mod export_id;
mod lock;
mod publisher;
mod report;
mod source_id;
pub(crate) mod status;
mod status_record;
mod status_service;
mod team_lease;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use client::{ApiClient, ApiRequest, ApiResult};
use cmdline::escape::quoted;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{CommandResult, Failure, out, signals};

pub(crate) use model::diagnosis::SYNC_KEY_PREFIX as KEY_PREFIX;
use model::diagnosis::SYNC_SERVICE;
use model::instance::names::dns_label;
use reqwest::{Method, StatusCode};
use rt::{Backoff, Clock, Rate, TokenBucket};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use self::export_id::ExportId;
use self::lock::{LockAttempt, SyncLock};
use self::publisher::StatusPublisher;
pub(crate) use self::report::SyncReport;
use self::status_record::{StatusRecord, SyncState};
use self::status_service::StatusService;
use crate::address::{CREDENTIAL_FLAGS, public_form};

/// Pauses after failures.
pub(crate) const RETRY: Backoff = Backoff::from_millis(200, 3_000);
/// Pause between two renewals of the lock, or two attempts to get it.
const TICK: Duration = Duration::from_secs(1);
/// Time for which a waiting process watches the sync fail, before it asks for the lock. It doubles each
/// time that this does not help.
const HANDOVER_PATIENCE: Backoff = Backoff::from_millis(5_000, 300_000);
/// Time limit of the driver's own requests.
const REQUEST_MAX: Duration = Duration::from_secs(5);
/// Changes of a service or an app that a sync makes in a second.
const WRITE_RATE: Rate = Rate { per_second: 500.0, burst: 500.0 };
/// Most copies that one note names.
const NAMED_COPIES_MAX: usize = 3;
/// Longest name of a sync. With its id, it fits into a label of Kubernetes.
const NAME_BYTES_MAX: usize = 48;

static FLAGS: &[Flag] = &[
    flag(
        "name",
        Kind::Value,
        "Name of the sync, which marks its copies. Of several processes with one name, one works. Default: follows from the address, and copies outside the folder or the patterns then stay.",
    ),
    flag("dry-run", Kind::Bool, "Print what would be changed, and change nothing."),
    flag("once", Kind::Bool, "End when the copies are up to date."),
    flag("cleanup", Kind::Bool, "Remove the copies and the status of this sync, and end."),
];

/// Returns the flags of a kind of sync: its own, and those that all kinds have.
pub(crate) fn flags(own: &[Flag]) -> Vec<Flag> {
    [own, FLAGS, CREDENTIAL_FLAGS].concat()
}

/// What a sync is called in its status, and what tells it from another one without `-name`.
pub(crate) struct SyncDescription<'a> {
    /// `services` or `files`.
    pub(crate) kind: &'static str,
    pub(crate) address: &'a str,
    /// The flags that select what it copies.
    pub(crate) selectors: &'a [&'a str],
}

/// Runs one sync.
pub(crate) struct SyncDriver {
    /// Lower-case letters, digits and hyphens.
    pub(crate) name: String,
    /// Whether the user has chosen the name. If not, another sync of the same address has it too, so
    /// the work removes no copy outside of what it selects.
    pub(crate) is_named: bool,
    /// The client of Muster.
    pub(crate) muster: ApiClient,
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
    /// A client for the namespace that has the lock and the status. That is `default`, unless the token
    /// may write only in the namespace of its team.
    home: ApiClient,
    kind: &'static str,
    address: String,
    /// The flags that select what this process copies, with their values.
    selection: String,
    /// Whether the work has left copies alone that have this name.
    has_kept_copies: Cell<bool>,
    lock: SyncLock,
    export_id: ExportId,
    /// The last wait before this process has asked a failing one for the lock.
    handover_patience: Cell<Duration>,
    writes: RefCell<TokenBucket>,
}

/// Why a process stops working although it does not end.
enum LockEnd {
    Lost,
    /// The sync fails here, and another process wants to try.
    HandedOver,
}

impl SyncDriver {
    /// Returns the only argument of the command. It may contain a password.
    pub(crate) fn address(given: &ParsedArgs) -> Result<&str, Failure> {
        match &given.rest[..] {
            [address] => Ok(address),
            _ => Err("name one address, after all options".into()),
        }
    }

    /// Reads the shared flags.
    pub(crate) async fn new(
        given: &ParsedArgs,
        description: SyncDescription<'_>,
    ) -> Result<Self, Failure> {
        let SyncDescription { kind, address, selectors } = description;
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
        let mut muster = ApiClient::new(given).await?;
        muster.name_missing_namespace();
        let is_once =
            is_dry_run || is_cleanup || given.is("once") || given.get("cleanup-id").is_some();
        pin_namespace(&mut muster, is_once).await?;
        let home = home_of(&muster, is_once).await?;
        let namespace =
            muster.pinned_namespace().map(|it| format!("@{}", dns_label(it, usize::MAX)));
        let title = format!("{name}{}", namespace.unwrap_or_default());
        let selection = selectors
            .iter()
            .flat_map(|flag| given.list(flag).iter().map(move |value| format!("-{flag}={value}")));
        Ok(Self {
            lock: SyncLock::new(&home, &title),
            export_id: ExportId::new(&home, &title),
            name,
            is_named: given.get("name").is_some(),
            muster,
            title,
            home,
            is_dry_run,
            is_cleanup,
            is_once,
            report: SyncReport::default(),
            kind,
            address,
            selection: selection.collect::<Vec<_>>().join(" "),
            has_kept_copies: Cell::default(),
            handover_patience: Cell::default(),
            writes: RefCell::new(TokenBucket::new(WRITE_RATE)),
        })
    }

    /// Runs `work` while this process has the lock, until a signal arrives.
    ///
    /// The work is dropped when the lock is lost. It is started again when the lock is back, and
    /// after it has failed. With [`SyncDriver::is_once`], it runs one time, and the command fails
    /// if the report has a problem. A dry run takes no lock.
    pub(crate) async fn run(&self, work: impl AsyncFn() -> Result<(), String>) -> CommandResult {
        let result = tokio::select! {
            result = self.lead(&work) => result,
            result = signals::interrupted() => match self.is_once {
                true => result.and(Err("interrupted".to_owned())),
                false => result,
            },
        };
        if !self.is_once && self.lock.session_id().is_some() && !self.lock.may_be_lost() {
            let _ = StatusPublisher::new(self).await.publish_stop().await;
        }
        self.lock.release().await;
        Ok(result?)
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
                    match repeat(async || work().await.unwrap_or_else(|why| self.report.fail(why)))
                        .await {}
                }
                work().await.and_then(|()| self.report.verdict())
            };
            let end = tokio::select! {
                result = working => break result?,
                end = self.keep_lock() => end,
            };
            let lost = format!("sync {} has lost its lock", self.title);
            match end {
                LockEnd::Lost if self.is_once => return Err(lost),
                LockEnd::Lost => out::error(lost),
                LockEnd::HandedOver => {
                    out::error(format!("sync {} fails here; another process tries", self.title));
                    self.lock.release().await;
                    sleep(3 * TICK).await;
                }
            }
        }
        if self.is_cleanup && !self.has_kept_copies.get() {
            self.remove_traces().await?;
        }
        Ok(())
    }

    /// Removes the status and all other keys of the sync.
    async fn remove_traces(&self) -> ApiResult<()> {
        if let Some(service) = StatusService::new(&self.home, &self.title) {
            service.remove().await?;
        }
        StatusRecord::remove(&self.home, &self.title).await?;
        let keys = request(&self.home, Method::DELETE, &key_path(&self.title, ""));
        keys.query(&[("recurse", "")]).await?.accepted().map(drop)
    }

    async fn acquire(&self) -> Result<(), String> {
        let (mut announced, mut failing_since) = (None, None);
        loop {
            match self.lock.try_acquire().await {
                Ok(LockAttempt::Acquired) => break,
                Ok(LockAttempt::Taken(_)) if self.is_once => {
                    return Err(format!("sync {} is running; stop it first", self.title));
                }
                Ok(LockAttempt::Taken(holder)) => {
                    let record =
                        StatusRecord::read(&self.home, &self.title).await.unwrap_or_default();
                    let record = record.filter(|record| Some(&record.session) == holder.as_ref());
                    self.announce_wait(record.as_ref(), &mut announced);
                    self.relieve_failing_holder(record, &mut failing_since).await;
                }
                Err(why) if self.is_once => return Err(why.into()),
                Err(why) => self.report.fail(why.into()),
            }
            sleep(TICK).await;
        }
        self.report.reset();
        Ok(())
    }

    /// Says why this process waits, unless that is what it has `announced` last.
    fn announce_wait(&self, holder: Option<&StatusRecord>, announced: &mut Option<String>) {
        let title = &self.title;
        let line = match holder.filter(|it| !self.is_named && it.selection != self.selection) {
            Some(StatusRecord { selection, .. }) => format!(
                "Another process runs {title} with other options ({selection}); waiting. To run both, \
                 give each its own -name"
            ),
            None => format!("Another process runs {title}; waiting"),
        };
        if announced.as_ref() != Some(&line) {
            out::line(announced.insert(line));
        }
    }

    /// Asks for the lock once its holder has failed for a while. The cause may be the holder's alone,
    /// such as the one server of the other system that its address names.
    async fn relieve_failing_holder(
        &self,
        holder: Option<StatusRecord>,
        since: &mut Option<Instant>,
    ) {
        let holder = match holder {
            Some(holder) if holder.status.state == SyncState::Failing => holder,
            other => {
                if other.is_some_and(|it| {
                    matches!(it.status.state, SyncState::Ok | SyncState::Incomplete)
                }) {
                    self.handover_patience.take();
                }
                *since = None;
                return;
            }
        };
        let patience = HANDOVER_PATIENCE.after(self.handover_patience.get());
        if since.get_or_insert_with(Instant::now).elapsed() >= patience
            && self.lock.ask_for_handover(&holder.session).await.is_ok()
        {
            self.handover_patience.set(patience);
            *since = None;
        }
    }

    /// Renews the lock and the status, for as long as this process is to work.
    async fn keep_lock(&self) -> LockEnd {
        let (mut status, mut last_error) = (StatusPublisher::new(self).await, None);
        loop {
            let renewal = self.lock.renew().await;
            if renewal == Ok(false) {
                return LockEnd::Lost;
            }
            let mut error = renewal.err();
            if !self.is_once {
                error = status.publish().await.err().or(error);
                if self.report.is_failing() && self.lock.is_wanted_by_another().await == Ok(true) {
                    return LockEnd::HandedOver;
                }
            }
            if let Some(why) = error.as_ref().filter(|_| error != last_error) {
                out::error(format!("cannot renew the lock and the status; retrying: {why}"));
            }
            last_error = error;
            sleep(TICK).await;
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
    /// There is none if the lock is in another namespace, because a transaction has only one.
    pub(crate) fn lock_condition(&self) -> Option<Value> {
        self.lock
            .condition()
            .filter(|_| self.muster.pinned_namespace() == self.home.pinned_namespace())
    }

    /// Returns the name with an id, which tells this sync from those of other clusters and namespaces.
    pub(crate) async fn unique_name(&self) -> Result<String, String> {
        let id = self.export_id.get(!self.is_dry_run && !self.is_cleanup).await?;
        Ok(format!("{}.{id:08x}", self.name))
    }

    /// Returns whether this cluster knows that the sync has exported instances.
    pub(crate) async fn has_exported(&self) -> Result<bool, String> {
        Ok(self.export_id.stored().await?.is_some())
    }

    /// Returns the note about copies that a run without `-name` leaves alone, if there are any.
    pub(crate) fn note_about_kept(&self, copies: &[String]) -> Option<String> {
        let shown = copies.get(..NAMED_COPIES_MAX).unwrap_or(copies).join(", ");
        let more = match copies.len().saturating_sub(NAMED_COPIES_MAX) {
            _ if copies.is_empty() => return None,
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        self.has_kept_copies.set(true);
        Some(format!(
            "kept {shown}{more}: this run does not select them, so they may be another sync's; to remove \
             them, run it with -name={}",
            quoted(&self.name)
        ))
    }
}

/// Fixes the namespace of the sync, on which its lock and the marks of its copies depend. Unless `is_once`,
/// it waits until Muster responds.
async fn pin_namespace(muster: &mut ApiClient, is_once: bool) -> Result<(), String> {
    let report = SyncReport::default();
    loop {
        match muster.pin_namespace().await {
            Ok(()) => return Ok(()),
            Err(why) if is_once => return Err(why.into()),
            Err(why) => report.fail(why.into()),
        }
        sleep(TICK).await;
    }
}

/// Returns the client for the lock and the status. Unless `is_once`, it waits until Muster responds.
async fn home_of(muster: &ApiClient, is_once: bool) -> Result<ApiClient, String> {
    #[derive(serde::Deserialize)]
    struct Verdict {
        #[serde(rename = "Allow")]
        is_allowed: bool,
    }
    let mut usual = muster.clone();
    usual.enter_namespace(model::DEFAULT_NAMESPACE);
    usual.change_any_agent();
    let question = json!([{"Resource": "service", "Segment": SYNC_SERVICE, "Access": "write"}]);
    let report = SyncReport::default();
    while muster.pinned_namespace().is_some() {
        let response =
            request(&usual, Method::POST, "/v1/internal/acl/authorize").json(&question).await;
        match response.and_then(|response| response.json::<[Verdict; 1]>()) {
            Ok([Verdict { is_allowed: true }]) => break,
            Ok(_) => return Ok(muster.clone()),
            // ACLs are off.
            Err(why) if why.is_refusal(StatusCode::UNAUTHORIZED) => break,
            Err(why) if is_once => return Err(why.into()),
            Err(why) => report.fail(why.into()),
        }
        sleep(TICK).await;
    }
    Ok(usual)
}

/// Runs `work` again whenever it ends. The pauses grow while it ends soon after its start.
pub(crate) async fn repeat(work: impl AsyncFn()) -> ! {
    let mut pause = Duration::ZERO;
    loop {
        let start = Instant::now();
        work().await;
        let was_stable = start.elapsed() > RETRY.longest;
        pause = RETRY.after(if was_stable { Duration::ZERO } else { pause });
        sleep(pause).await;
    }
}

/// Turns `eureka://eureka1:8761` into `eureka-eureka1-8761`.
fn default_name(address: &str) -> String {
    let words = address.split(|c: char| !c.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
    dns_label(&words.collect::<Vec<_>>().join("-"), NAME_BYTES_MAX)
}

/// Returns the name of one of the keys of the sync with this title.
fn key_name(title: &str, key: &str) -> String {
    format!("{KEY_PREFIX}{title}/{key}")
}

fn key_path(title: &str, key: &str) -> String {
    client::kv::path(&key_name(title, key))
}

/// Begins a short request to Muster.
fn request<'a>(muster: &'a ApiClient, method: Method, path: &str) -> ApiRequest<'a> {
    muster.request(method, path).within(REQUEST_MAX)
}
