//! Lists the clients that follow files, and reports them to the leader.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use model::appconfig::limits::{REPORT_FILES_MAX, REPORT_INTERVAL};
use model::appconfig::{AppClient, AppOp, PresenceReport, PresentClient, StayState};
use model::backend::Backend;
use model::row::AppFileIdV1;
use model::rpc::{Request, RpcError, RpcResult};
use model::{LogIndex, Name};
use rt::{Clock, Tasks};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::FileClient;
use super::subscriber_table::{HeldRelease, SubscriberKey, SubscriberTable, TableTime};
use crate::acl::TokenStore;
use crate::problems;

/// Time between a change and its report, in which further changes are collected.
const PAUSE: Duration = Duration::from_secs(1);

/// For each this many files in a report, the next one waits one [`PAUSE`] longer.
const FILES_PER_PAUSE: usize = 2_500;

/// Longest time by which the withdrawal of the report delays the agent's stop.
const WITHDRAWAL_MAX: Duration = Duration::from_millis(500);

/// Maximum size of a template's error in a report, in bytes.
const ERROR_BYTES_MAX: usize = 256;

/// The clients of this agent that follow files.
pub struct FileSubscribers {
    pub(super) node: Name,
    table: Mutex<SubscriberTable>,
    last_connection: AtomicU64,
    changed: Notify,
    /// Whether the last report had any clients.
    has_clients: AtomicBool,
    /// Whether the servers have refused its token.
    is_refused: AtomicBool,
    /// Unix time of the start in milliseconds, which identifies this run.
    started_ms: u64,
    clock: Clock,
}

/// Says how a client waits for changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitKind {
    /// On one connection, with which it leaves the list.
    Connection,
    /// In one request after the other. It is recognised by its description.
    Poll,
}

/// Keeps a client in the list of the files that were added, and records its releases.
pub struct SubscriberGuard {
    /// `None` for a client of another datacenter's files, which is not listed.
    key: Option<Arc<SubscriberKey>>,
    /// Each with whether the table had room for it.
    files: BTreeMap<AppFileIdV1, bool>,
    created: Instant,
    all: Arc<FileSubscribers>,
}

impl FileSubscribers {
    pub(super) fn new(node: Name, clock: Clock) -> Self {
        let (table, last_connection, changed, has_clients, is_refused) = Default::default();
        let started_ms = clock.wall_ms();
        Self { node, table, last_connection, changed, has_clients, is_refused, started_ms, clock }
    }

    /// Whether the leader should have a report of this agent.
    pub fn has_clients(&self) -> bool {
        self.has_clients.load(Ordering::Relaxed)
    }

    /// Whether the servers have refused the token of the last report.
    pub fn is_refused(&self) -> bool {
        self.is_refused.load(Ordering::Relaxed)
    }

    /// Returns the guard for a client, without any files.
    pub fn enlist(self: &Arc<Self>, client: &FileClient, kind: WaitKind) -> SubscriberGuard {
        let connection = if kind == WaitKind::Poll { 0 } else { self.next_connection() };
        self.guard(client.dc.is_empty().then(|| key_of(client, connection)))
    }

    /// Returns the guard for a template of this agent, without any files.
    pub fn enlist_template(
        self: &Arc<Self>,
        client: AppClient,
        namespace: Name,
    ) -> SubscriberGuard {
        let connection = self.next_connection();
        self.guard(Some(SubscriberKey { connection, client, protocol: "template", namespace }))
    }

    /// Records the releases that a client has read, if its polls say neither which ones it has nor
    /// which label. `client` has that label, and is otherwise described as in its polls.
    pub fn on_read<'a>(
        &self,
        client: &FileClient,
        releases: impl Iterator<Item = (&'a AppFileIdV1, HeldRelease)>,
    ) {
        let mut key = key_of(client, 0);
        let label = key.client.labels.pop();
        let key = Arc::new(key);
        self.change(|table, time| {
            releases.for_each(|release| table.on_read(&key, label.clone(), release, time));
        });
    }

    fn next_connection(&self) -> u64 {
        self.last_connection.fetch_add(1, Ordering::Relaxed) + 1
    }

    fn guard(self: &Arc<Self>, key: Option<SubscriberKey>) -> SubscriberGuard {
        let (files, created) = (BTreeMap::new(), self.clock.now());
        SubscriberGuard { key: key.map(Arc::new), files, created, all: Arc::clone(self) }
    }

    fn change<T>(&self, change: impl FnOnce(&mut SubscriberTable, TableTime) -> T) -> T {
        let time = TableTime { now: self.clock.now(), wall_ms: self.clock.wall_ms() };
        let result = change(&mut rt::lock(&self.table), time);
        self.changed.notify_one();
        result
    }

    fn current(&self) -> PresenceReport {
        let now = self.clock.now();
        let mut table = rt::lock(&self.table);
        table.expire(now);
        let report = table.report(now);
        drop(table);

        let programs: usize = report.clients.iter().map(programs).sum();
        metrics::gauge!("muster.appconfig.subscribers").set(programs as f64);
        self.has_clients.store(programs > 0 || !report.left_out.is_empty(), Ordering::Relaxed);

        let fits = report.left_out.is_empty().then_some(());
        let limit = || format!("they are over {REPORT_FILES_MAX}, or need too much memory");
        problems::SUBSCRIBER_LIMIT.note("", &fits.ok_or_else(limit));
        PresenceReport { node: Name::clone(&self.node), run: self.started_ms, ..report }
    }

    /// Reports the clients until the agent stops, and then withdraws the report.
    pub(super) async fn report(
        self: Arc<Self>,
        backend: Arc<dyn Backend>,
        tokens: Arc<TokenStore>,
        tasks: Tasks,
    ) {
        let send = |op: AppOp| {
            let token = Name::clone(&tokens.current().for_agent().0);
            backend.ask(Request { token, ..Request::new(op.into()) })
        };
        tokio::select! {
            biased;
            () = tasks.stopping() => {}
            () = self.repeat_reports(&send) => {}
        }

        // If this fails, the leader learns of the stop through gossip.
        if self.has_clients() {
            _ = timeout(WITHDRAWAL_MAX, send(AppOp::WithdrawReport(Name::clone(&self.node)))).await;
        }
    }

    /// Reports the clients soon after each change, and repeats the report while there are any.
    async fn repeat_reports<F: Future<Output = RpcResult>>(&self, send: impl Fn(AppOp) -> F) {
        let mut reported_rows = 0;
        loop {
            let pause = PAUSE * (1 + reported_rows / FILES_PER_PAUSE) as u32;
            let changed = self.changed.notified();
            if reported_rows == 0 && rt::lock(&self.table).is_empty() {
                changed.await;
            } else {
                let _ = timeout(REPORT_INTERVAL.saturating_sub(pause), changed).await;
            }
            tokio::time::sleep(pause).await;

            // This report covers the changes during the pause, so they need no further one.
            self.changed.notified().now_or_never();
            let report = self.current();
            let rows = report.rows() + usize::from(!report.left_out.is_empty());
            if std::mem::replace(&mut reported_rows, rows) + rows == 0 {
                continue;
            }

            let sent = send(AppOp::ReportPresence(report)).await;
            self.is_refused.store(sent.as_ref().is_err_and(RpcError::is_denied), Ordering::Relaxed);
            problems::SUBSCRIBERS.note("", &sent);
            if let Err(error) = sent {
                tracing::debug!(%error, "cannot report the subscribers of configuration files");
            }
        }
    }
}

/// Returns the number of programs that wait, or that are expected to poll again.
fn programs(client: &PresentClient) -> usize {
    let present = client
        .files
        .iter()
        .map(|file| file.stays.iter().filter(|stay| stay.state != StayState::HungUp).count());
    present.max().unwrap_or(0)
}

fn key_of(client: &FileClient, connection: u64) -> SubscriberKey {
    SubscriberKey {
        connection,
        client: client.identity.clone(),
        protocol: client.protocol.name(),
        namespace: Name::clone(&client.namespace),
    }
}

impl SubscriberGuard {
    /// Lists the client for a file, with the release that it was last known to have. Call this only
    /// once the servers have allowed the client to read the file.
    pub fn add(&mut self, file: &AppFileIdV1) {
        let Some(key) = self.key.as_ref().filter(|_| !self.files.contains_key(file)) else {
            return;
        };
        let has_room =
            self.all.change(|table, time| table.on_waiting(key, (file, self.created), time));
        self.files.insert(file.clone(), has_room);
    }

    /// Like [`SubscriberGuard::add`], for a client that says that it was notified of the change with
    /// this index.
    pub fn add_notified(&mut self, file: &AppFileIdV1, index: LogIndex) {
        self.add(file);
        self.change(|table, key, _| table.on_notified(key, file, index));
    }

    /// Like [`SubscriberGuard::add`], for a release that the client has received or says that it has.
    pub fn confirm(&mut self, file: &AppFileIdV1, held: HeldRelease) {
        self.add(file);
        self.change(|table, key, time| table.on_held(key, file, held, time.wall_ms));
    }

    /// Ends the listing for a file.
    pub fn remove(&mut self, file: &AppFileIdV1) {
        if let Some(had_room) = self.files.remove(file) {
            self.change(|table, key, time| leave(table, key, (file, had_room), time.now));
        }
    }

    /// Ends the wait for a file, but keeps the client listed until its next poll. It need not have been
    /// added, but a client that is not known for this file stays unlisted.
    pub fn expect_next_poll_for(&mut self, file: &AppFileIdV1) {
        let added = self.files.remove(file);
        self.change(|table, key, time| {
            if let Some(had_room) = added {
                leave(table, key, (file, had_room), time.now);
            }
            table.on_answered(key, file, time.now);
        });
    }

    /// Keeps the client listed for all its files until its next poll. Call this when the poll is
    /// answered. A client that hangs up leaves the list at once.
    pub fn expect_next_poll(mut self) {
        for file in Vec::from_iter(self.files.keys().cloned()) {
            self.expect_next_poll_for(&file);
        }
    }

    /// Records why a template has not installed its file; empty if it has.
    pub fn set_error(&self, error: &str) {
        let error = &error[..error.floor_char_boundary(ERROR_BYTES_MAX)];
        self.change(|table, key, _| table.set_error(key, error.into()));
    }

    fn change(&self, change: impl FnOnce(&mut SubscriberTable, &SubscriberKey, TableTime)) {
        if let Some(key) = &self.key {
            self.all.change(|table, time| change(table, key, time));
        }
    }
}

impl Drop for SubscriberGuard {
    fn drop(&mut self) {
        self.change(|table, key, time| {
            self.files.iter().for_each(|(file, room)| leave(table, key, (file, *room), time.now));
        });
    }
}

fn leave(
    table: &mut SubscriberTable,
    key: &SubscriberKey,
    (file, had_room): (&AppFileIdV1, bool),
    now: Instant,
) {
    if had_room {
        table.on_left(key, file, now);
    } else {
        table.on_unlisted_left(key, file, now);
    }
}
