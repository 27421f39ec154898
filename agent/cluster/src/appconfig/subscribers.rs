//! Lists the clients that follow files, and reports them to the leader.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use model::Name;
use model::appconfig::limits::REPORT_INTERVAL;
use model::appconfig::{AppClient, AppOp, DeliveryReport};
use model::backend::Backend;
use model::row::AppFileIdV1;
use model::rpc::Request;
use rt::Clock;
use tokio::sync::Notify;

use super::FileClient;
use super::subscriber_table::{HeldRelease, SubscriberKey, SubscriberTable, TableTime};
use crate::acl::TokenStore;
use crate::problems;

/// Time between a change and its report, in which further changes are collected.
const PAUSE: Duration = Duration::from_secs(1);

/// For each this many files in a report, the next one waits one [`PAUSE`] longer.
const FILES_PER_PAUSE: usize = 2_500;

/// Maximum size of a template's error in a report, in bytes.
const ERROR_BYTES_MAX: usize = 256;

/// The clients of this agent that follow files.
pub struct FileSubscribers {
    pub(super) node: Name,
    table: Mutex<SubscriberTable>,
    last_connection: AtomicU64,
    changed: Notify,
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
    files: BTreeSet<AppFileIdV1>,
    all: Arc<FileSubscribers>,
}

impl FileSubscribers {
    pub(super) fn new(node: Name, clock: Clock) -> Self {
        let (table, last_connection, changed) = Default::default();
        Self { node, table, last_connection, changed, clock }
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
        SubscriberGuard { key: key.map(Arc::new), files: BTreeSet::new(), all: Arc::clone(self) }
    }

    fn change<T>(&self, change: impl FnOnce(&mut SubscriberTable, TableTime) -> T) -> T {
        let time = TableTime { now: self.clock.now(), wall_ms: self.clock.wall_ms() };
        let result = change(&mut rt::lock(&self.table), time);
        self.changed.notify_one();
        result
    }

    fn current(&self) -> DeliveryReport {
        let now = self.clock.now();
        let mut table = rt::lock(&self.table);
        table.expire(now);
        let (clients, truncated) = table.listed(now);
        drop(table);

        metrics::gauge!("muster.appconfig.subscribers").set(clients.len() as f64);
        DeliveryReport { node: Name::clone(&self.node), clients, truncated }
    }

    /// Reports the clients soon after each change, and repeats the report while there are any.
    pub(super) async fn report(
        self: Arc<Self>,
        backend: Arc<dyn Backend>,
        tokens: Arc<TokenStore>,
    ) {
        let mut reported_files = 0;
        loop {
            let pause = PAUSE * (1 + reported_files / FILES_PER_PAUSE) as u32;
            let changed = self.changed.notified();
            if reported_files == 0 && rt::lock(&self.table).is_empty() {
                changed.await;
            } else {
                let _ = tokio::time::timeout(REPORT_INTERVAL.saturating_sub(pause), changed).await;
            }
            tokio::time::sleep(pause).await;

            // This report covers the changes during the pause, so they need no further one.
            self.changed.notified().now_or_never();
            let report = self.current();
            let files = report.clients.iter().map(|client| client.subscriber.files.len()).sum();
            if std::mem::replace(&mut reported_files, files) + files == 0 {
                continue;
            }

            let token = Name::clone(&tokens.current().for_agent().0);
            let request = Request { token, ..Request::new(AppOp::ReportDeliveries(report).into()) };
            let sent = backend.ask(request).await;
            problems::SUBSCRIBERS.note("", &sent);
            if let Err(error) = sent {
                tracing::debug!(%error, "cannot report the subscribers of configuration files");
            }
        }
    }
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
        if let Some(key) = &self.key
            && !self.files.contains(file)
            && self.all.change(|table, time| table.on_waiting(key, file, time))
        {
            self.files.insert(file.clone());
        }
    }

    /// Like [`SubscriberGuard::add`], for a release that the client has received or says that it has.
    pub fn confirm(&mut self, file: &AppFileIdV1, held: HeldRelease) {
        self.add(file);
        self.change(|table, key, time| table.on_held(key, file, held, time.wall_ms));
    }

    /// Ends the listing for a file.
    pub fn remove(&mut self, file: &AppFileIdV1) {
        if self.files.remove(file) {
            self.change(|table, key, time| table.on_left(key, file, time.now));
        }
    }

    /// Keeps the client listed for a file until its next poll. It need not have been added, but a
    /// client that is not known for this file stays unlisted.
    pub fn expect_next_poll_for(&self, file: &AppFileIdV1) {
        self.change(|table, key, time| table.on_answered(key, file, time.now));
    }

    /// Keeps the client listed for all its files until its next poll. Call this when the poll is
    /// answered. A client that hangs up leaves the list at once.
    pub fn expect_next_poll(&self) {
        self.files.iter().for_each(|file| self.expect_next_poll_for(file));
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
            self.files.iter().for_each(|file| table.on_left(key, file, time.now));
        });
    }
}
