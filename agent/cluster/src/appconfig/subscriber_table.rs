//! The clients of this agent that follow files, each with the releases that it has received (no I/O).
//!
//! A client that polls is between two requests at the moment when a release reaches it, and a client
//! of Apollo reads in yet another request. So all requests of such a client share its rows, which
//! outlast them. Its other requests can go to other agents, so only the leader decides who is listed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::appconfig::limits::READ_LIFETIME;
use model::appconfig::{
    AppClient, LeftOutFiles, PresenceReport, PresentClient, ReleaseView, ReportedFile,
    SubscribedFile,
};
use model::row::{AppFileIdV1, AppRuleV1};
use model::{LogIndex, Name};
use tokio::time::Instant;

use super::report_limit::fit_into_limit;
use super::stays::{ENDED_STAY_KEPT, ProgramStays};

/// Time for which a release is remembered while no request waits. It covers a poll of Apollo, which
/// takes 60 s, and the longest pause of its client after errors, which takes 120 s.
const REMEMBERED: Duration = READ_LIFETIME;

/// Maximum memory of all rows in bytes. Only half of it is for clients that are not listed.
const BYTES_MAX: usize = 32 << 20;

/// Estimated memory of a client, label or row in bytes, in addition to its texts.
const ENTRY_BYTES: usize = 256;

/// Identifies a client in the table.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SubscriberKey {
    /// Number of the client's connection; 0 for a client that polls.
    pub(super) connection: u64,
    pub(super) client: AppClient,
    pub(super) protocol: &'static str,
    pub(super) namespace: Name,
}

/// The release of a file that a client has. The default stands for none, or for an unknown one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HeldRelease {
    /// Number of the release.
    pub number: u64,
    /// Hash of its content.
    pub hash: Option<[u8; 32]>,
    /// Id of the grey rule that chose it; empty if none.
    pub rule: Name,
}

impl HeldRelease {
    /// Describes a release with the rule that chose it.
    pub fn of((release, rule): (&ReleaseView, Option<&AppRuleV1>)) -> Self {
        let rule = rule.map(|rule| Name::clone(&rule.id)).unwrap_or_default();
        Self { number: release.info.number, hash: Some(release.content.hash), rule }
    }
}

#[derive(Debug, Default)]
pub(super) struct SubscriberTable {
    clients: BTreeMap<Arc<SubscriberKey>, ClientRows>,
    bytes: usize,
    /// By the hash of a file: how many of its clients wait without a row, and when the last one has left.
    unlisted: BTreeMap<u64, (usize, Instant)>,
    /// The last time at which a read found no room.
    read_lost_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct ClientRows {
    files: BTreeMap<AppFileIdV1, FileRow>,
    /// A label that the client sends only with its reads.
    read_label: Option<(Name, Name)>,
    error: Name,
}

#[derive(Debug)]
struct FileRow {
    held: HeldRelease,
    since_ms: u64,
    /// Programs that describe themselves alike share a row.
    stays: ProgramStays,
    read_at: Option<Instant>,
    /// See [`ReportedFile::notified`].
    notified: LogIndex,
    last_used: Instant,
}

/// The present time on both clocks.
#[derive(Debug, Clone, Copy)]
pub(super) struct TableTime {
    pub(super) now: Instant,
    pub(super) wall_ms: u64,
}

impl SubscriberTable {
    /// Maximum size of the label in [`SubscriberTable::on_read`], in bytes. Longer ones are left out.
    const READ_LABEL_BYTES_MAX: usize = 128;

    pub(super) fn is_empty(&self) -> bool {
        self.clients.is_empty() && self.unlisted.is_empty()
    }

    /// Lists a client for a file until [`SubscriberTable::on_left`]. It has waited `since` then. Returns
    /// false if there is no room; the file is then left out until [`SubscriberTable::on_unlisted_left`].
    pub(super) fn on_waiting(
        &mut self,
        key: &Arc<SubscriberKey>,
        (file, since): (&AppFileIdV1, Instant),
        time: TableTime,
    ) -> bool {
        let Some(row) = self.row_within(BYTES_MAX, key, file, time) else {
            let hash = LeftOutFiles::hash(&key.namespace, file);
            self.unlisted.entry(hash).or_insert((0, time.now)).0 += 1;
            return false;
        };
        row.stays.on_waiting(since);
        true
    }

    pub(super) fn on_unlisted_left(
        &mut self,
        key: &SubscriberKey,
        file: &AppFileIdV1,
        now: Instant,
    ) {
        if let Some(entry) = self.unlisted.get_mut(&LeftOutFiles::hash(&key.namespace, file)) {
            *entry = (entry.0.saturating_sub(1), now);
        }
    }

    pub(super) fn on_left(&mut self, key: &SubscriberKey, file: &AppFileIdV1, now: Instant) {
        let Some(row) = self.row(key, file) else { return };
        row.stays.on_left(now);
        row.last_used = now;
        if key.connection == 0 {
            return;
        }

        // No later request can have the number of this connection.
        let Some(rows) = self.clients.get_mut(key) else { return };
        rows.files.remove(file);
        self.bytes -= row_bytes(file);
        if rows.files.is_empty() {
            self.clients.remove(key);
            self.bytes -= key.bytes();
        }
    }

    /// Keeps a known client listed until its next poll. Call this after [`SubscriberTable::on_left`].
    pub(super) fn on_answered(&mut self, key: &SubscriberKey, file: &AppFileIdV1, now: Instant) {
        if let Some(row) = self.row(key, file) {
            row.stays.on_answered(now);
            row.last_used = now;
        }
    }

    /// Records the last change of which a known client was notified.
    pub(super) fn on_notified(&mut self, key: &SubscriberKey, file: &AppFileIdV1, index: LogIndex) {
        if let Some(row) = self.row(key, file) {
            row.notified = index;
        }
    }

    /// Records the release that a known client has.
    pub(super) fn on_held(
        &mut self,
        key: &SubscriberKey,
        file: &AppFileIdV1,
        held: HeldRelease,
        wall_ms: u64,
    ) {
        let Some(row) = self.row(key, file) else { return };
        if row.held.hash != held.hash && row.held.number != held.number {
            row.since_ms = wall_ms;
        }
        row.held = held;
    }

    /// Records the release that a client has read. It is only listed if it also polls.
    pub(super) fn on_read(
        &mut self,
        key: &Arc<SubscriberKey>,
        label: Option<(Name, Name)>,
        (file, held): (&AppFileIdV1, HeldRelease),
        time: TableTime,
    ) {
        let Some(row) = self.row_within(BYTES_MAX / 2, key, file, time) else {
            self.read_lost_at = Some(time.now);
            return;
        };
        row.last_used = time.now;
        row.read_at = Some(time.now);
        self.on_held(key, file, held, time.wall_ms);

        if let Some(rows) = self.clients.get_mut(key) {
            rows.read_label = label.filter(|(_, value)| value.len() <= Self::READ_LABEL_BYTES_MAX);
        }
    }

    pub(super) fn set_error(&mut self, key: &SubscriberKey, error: Name) {
        if let Some(rows) = self.clients.get_mut(key) {
            rows.error = error;
        }
    }

    /// Forgets the clients that have not been seen for long.
    pub(super) fn expire(&mut self, now: Instant) {
        self.unlisted.retain(|_, (waiting, left)| *waiting > 0 || now < *left + ENDED_STAY_KEPT);
        self.clients.retain(|key, rows| {
            rows.files.values_mut().for_each(|row| row.stays.expire(now));
            let is_old = |row: &FileRow| row.stays.is_empty() && now >= row.last_used + REMEMBERED;
            for (file, _) in rows.files.extract_if(.., |_, row| is_old(row)) {
                self.bytes -= row_bytes(&file);
            }
            if rows.files.is_empty() {
                self.bytes -= key.bytes();
            }
            !rows.files.is_empty()
        });
    }

    /// Returns a report without node and run. Call [`SubscriberTable::expire`] first.
    pub(super) fn report(&self, now: Instant) -> PresenceReport {
        let clients = self.clients.iter().filter_map(|(key, rows)| rows.reported(key, now));
        let mut report = PresenceReport {
            clients: clients.collect(),
            lacks_reads: self.read_lost_at.is_some_and(|at| now < at + ENDED_STAY_KEPT),
            ..PresenceReport::default()
        };

        let mut left_out = fit_into_limit(&mut report);
        left_out.extend(self.unlisted.keys());
        PresenceReport { left_out: LeftOutFiles::new(left_out), ..report }
    }

    fn row(&mut self, key: &SubscriberKey, file: &AppFileIdV1) -> Option<&mut FileRow> {
        self.clients.get_mut(key)?.files.get_mut(file)
    }

    /// Returns a row. Creates it if the table then has at most `bytes_max` bytes.
    fn row_within(
        &mut self,
        bytes_max: usize,
        key: &Arc<SubscriberKey>,
        file: &AppFileIdV1,
        time: TableTime,
    ) -> Option<&mut FileRow> {
        let needed = match self.clients.get(key) {
            Some(rows) if rows.files.contains_key(file) => return self.row(key, file),
            Some(_) => row_bytes(file),
            None => row_bytes(file) + key.bytes(),
        };
        if self.bytes + needed > bytes_max {
            return None;
        }
        self.bytes += needed;

        let rows = self.clients.entry(Arc::clone(key)).or_default();
        Some(rows.files.entry(file.clone()).or_insert(FileRow {
            held: HeldRelease::default(),
            since_ms: time.wall_ms,
            stays: ProgramStays::default(),
            read_at: None,
            notified: LogIndex::ZERO,
            last_used: time.now,
        }))
    }
}

impl SubscriberKey {
    fn bytes(&self) -> usize {
        let AppClient { id, app, labels, .. } = &self.client;
        let labels = labels.iter().map(|(name, value)| ENTRY_BYTES + name.len() + value.len());
        2 * ENTRY_BYTES + id.len() + app.len() + self.namespace.len() + labels.sum::<usize>()
    }
}

impl ClientRows {
    fn reported(&self, key: &SubscriberKey, now: Instant) -> Option<PresentClient> {
        let files = self.files.iter().filter_map(|(file, row)| row.reported(file, now));
        let files = Vec::from_iter(files);

        (!files.is_empty()).then(|| PresentClient {
            client: key.client.clone(),
            loopback: key.client.loopback,
            read_label: self.read_label.clone(),
            protocol: key.protocol.into(),
            namespace: Name::clone(&key.namespace),
            error: Name::clone(&self.error),
            files,
        })
    }
}

impl FileRow {
    /// Returns `None` if the client has neither waited nor read lately.
    fn reported(&self, file: &AppFileIdV1, now: Instant) -> Option<ReportedFile> {
        if self.stays.is_empty() && self.read_at.is_none_or(|at| now >= at + READ_LIFETIME) {
            return None;
        }

        let (file, rule) = (file.clone(), Name::clone(&self.held.rule));
        Some(ReportedFile {
            held: SubscribedFile { file, release: self.held.number, rule, since_ms: self.since_ms },
            read_age_ms: self.read_at.map(|at| rt::millis(now - at)),
            notified: self.notified,
            stays: self.stays.reported(now),
        })
    }
}

fn row_bytes(file: &AppFileIdV1) -> usize {
    ENTRY_BYTES + file.app.len() + file.name.len() + file.variant.len()
}

#[cfg(test)]
mod tests {
    use model::appconfig::StayState;

    use super::*;

    fn key(id: &str, connection: u64) -> Arc<SubscriberKey> {
        let client = AppClient { id: id.into(), ..AppClient::default() };
        Arc::new(SubscriberKey {
            connection,
            client,
            protocol: "http",
            namespace: "default".into(),
        })
    }

    fn release(number: u8) -> HeldRelease {
        HeldRelease { number: number.into(), hash: Some([number; 32]), rule: Name::default() }
    }

    /// Returns the release of each listed client, with the time since which it has it.
    fn listed(table: &mut SubscriberTable, now: Instant) -> Vec<(u64, u64)> {
        table.expire(now);
        let mut listed = Vec::new();
        for file in table.report(now).clients.iter().flat_map(|client| &client.files) {
            let programs = file.stays.iter().filter(|stay| stay.state != StayState::HungUp);
            listed.extend(programs.map(|_| (file.held.release, file.held.since_ms)));
        }
        listed
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_polls_keeps_its_release_until_it_reads_another() {
        let key = key("a", 0);
        let file = AppFileIdV1::new("shop", "a");
        let now = Instant::now();
        let at = |wall_ms| TableTime { now, wall_ms };
        let mut table = SubscriberTable::default();

        table.on_read(&key, None, (&file, release(1)), at(10));
        assert_eq!(listed(&mut table, now), []);
        table.on_waiting(&key, (&file, now), at(20));
        table.on_left(&key, &file, now);
        table.on_answered(&key, &file, now);
        assert_eq!(listed(&mut table, now), [(1, 10)], "between two polls");
        assert_eq!(listed(&mut table, now + ENDED_STAY_KEPT), []);

        table.on_waiting(&key, (&file, now), at(30));
        assert_eq!(listed(&mut table, now), [(1, 10)]);
        table.on_read(&key, None, (&file, release(2)), at(40));
        assert_eq!(listed(&mut table, now), [(2, 40)]);
        table.on_left(&key, &file, now);
        assert_eq!(listed(&mut table, now), [], "it has hung up");

        table.expire(now + REMEMBERED);
        assert_eq!((table.is_empty(), table.bytes), (true, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn clients_that_only_read_leave_room_and_a_full_table_says_so() {
        let file = AppFileIdV1::new("shop", "a");
        let time = TableTime { now: Instant::now(), wall_ms: 0 };
        let large = |connection, n: u64| key(&n.to_string().repeat(BYTES_MAX / 9), connection);
        let mut table = SubscriberTable::default();

        (0..9).for_each(|n| table.on_read(&large(0, n), None, (&file, release(1)), time));
        assert!(table.report(time.now).left_out.is_empty());
        let admitted = (1..9).filter(|n| table.on_waiting(&large(*n, *n), (&file, time.now), time));
        assert_eq!(admitted.count(), 4);

        let hash = LeftOutFiles::hash("default", &file);
        assert_eq!(table.report(time.now).left_out, LeftOutFiles::Hashes(vec![hash]));

        (1..9).for_each(|n| table.on_left(&large(n, n), &file, time.now));
        assert!(table.bytes <= BYTES_MAX / 2);
    }
}
