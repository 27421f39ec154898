//! The clients that watch files, as their agents report them. Only the leader has these reports, in its
//! memory. Does no I/O.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use model::Name;
use model::appconfig::limits::{READ_LIFETIME, REPORT_FILES_MAX, REPORT_LIFETIME};
use model::appconfig::{LeftOutFiles, ListGap, PresenceList, PresenceReport, UNLISTED_TAG};
use model::gossip::members::{MemberState, Members};
use model::row::AppFileIdV1;
use state::AppTables;
use tokio::time::Instant;

use super::client_list::{AgedReport, FileClients};

/// Maximum memory of all reports in bytes. Of a report that does not fit, only the names of its files stay.
pub(super) const BYTES_MAX: usize = 128 << 20;
/// Further memory for these names, in bytes.
const NAMES_BYTES_MAX: usize = 16 << 20;
/// Estimated memory of a report, client, label or file in bytes, in addition to its texts.
const ENTRY_BYTES: usize = 192;
/// Maximum number of gaps in a reply.
const GAPS_MAX: usize = 10;

/// The last report of each agent.
#[derive(Debug, Default)]
pub(crate) struct SubscriberReports(Mutex<Reports>);

#[derive(Debug, Default)]
struct Reports {
    current: BTreeMap<Name, StoredReport>,
    /// The last reports of agents that have stopped or fallen silent, each with the time of its end. They
    /// list no clients, but say which ones should turn up elsewhere.
    ended: BTreeMap<Name, (StoredReport, Instant)>,
    bytes: usize,
    /// When this server became leader.
    elected_at: Option<Instant>,
    /// The last report of which nothing could be kept.
    dropped: Option<(Name, Instant)>,
    /// The last time at which the knowledge of reads may have been lost.
    reads_lost_at: Option<Instant>,
}

#[derive(Debug)]
struct StoredReport {
    report: Arc<PresenceReport>,
    bytes: usize,
    received: Instant,
    /// The generation of its agent, if gossip had it as alive.
    generation: Option<u64>,
    /// Whether its clients were left out here, and not by the agent.
    is_reduced: bool,
}

impl SubscriberReports {
    /// Forgets all reports. Called when this server gains or loses leadership.
    pub(crate) fn reset(&self, now: Instant) {
        *rt::lock(&self.0) =
            Reports { elected_at: Some(now), reads_lost_at: Some(now), ..Reports::default() };
    }

    /// Replaces the previous report of the same agent.
    pub(crate) fn put(&self, report: PresenceReport, members: &Members, now: Instant) {
        let node = Name::clone(&report.node);
        let mut stored = StoredReport::new(report, live_generation(members, &node), now);
        let mut reports = rt::lock(&self.0);
        reports.remove_previous(&stored.report, now);

        if stored.report.rows() > REPORT_FILES_MAX || reports.bytes + stored.bytes > BYTES_MAX {
            // Hashing takes too long for the lock.
            drop(reports);
            stored = stored.reduced();
            reports = rt::lock(&self.0);
        }
        if stored.report.lacks_reads {
            reports.reads_lost_at = Some(now);
        }

        if reports.bytes + stored.bytes > BYTES_MAX + NAMES_BYTES_MAX {
            reports.dropped = Some((node, now));
        } else if !stored.report.clients.is_empty() || !stored.report.left_out.is_empty() {
            reports.bytes += stored.bytes;
            let replaced = reports.current.insert(node, stored);
            reports.bytes -= replaced.map_or(0, |replaced| replaced.bytes);
        }
    }

    /// Ends the report of an agent that is stopping.
    pub(crate) fn withdraw(&self, node: &Name, now: Instant) {
        rt::lock(&self.0).end(node, now);
    }

    /// Ends the reports that their agents have not repeated in time, and forgets old ones.
    pub(crate) fn expire(&self, now: Instant) {
        let mut reports = rt::lock(&self.0);
        reports.end_where(now, |_, stored| now >= stored.received + REPORT_LIFETIME);

        let old = reports.ended.extract_if(.., |_, (_, at)| now >= *at + REPORT_LIFETIME);
        let freed: usize = old.map(|(_, (stored, _))| stored.bytes).sum();
        reports.bytes -= freed;
    }

    /// Returns the clients of a file. `tables` are those of the namespace.
    pub(crate) fn of(
        &self,
        tables: AppTables<'_>,
        namespace: &str,
        file: &AppFileIdV1,
        members: &Members,
        now: Instant,
    ) -> PresenceList {
        self.expire(now);
        let hash = LeftOutFiles::hash(namespace, file);

        let mut all = rt::lock(&self.0);
        all.end_where(now, |node, stored| {
            stored.generation.is_some_and(|own| live_generation(members, node) != Some(own))
        });
        let mut gaps = all.gaps(hash, now);
        let current = all.current.values().map(|stored| stored.aged(false, now));
        let ended = all.ended.values().map(|(stored, _)| stored.aged(true, now));
        let reports: Vec<AgedReport> = current.chain(ended).collect();
        let reads_known = all.reads_lost_at.map_or(READ_LIFETIME, |at| READ_LIFETIME.min(now - at));
        drop(all);

        let unlisted = members.alive().filter(|member| member.tags.contains_key(UNLISTED_TAG));
        gaps.extend(unlisted.map(|member| ListGap::CannotReport(Name::clone(&member.name))));

        let clients =
            FileClients { tables, namespace, file, reads_known_ms: rt::millis(reads_known) };
        let mut list = clients.list(&reports);
        list.gaps.splice(..0, gaps);
        list.gaps.truncate(GAPS_MAX);
        list
    }
}

impl Reports {
    /// Removes what `new` replaces. The clients of an earlier run may still be on their way back.
    fn remove_previous(&mut self, new: &PresenceReport, now: Instant) {
        let node = &new.node;
        if self.current.get(node).is_some_and(|old| old.report.run != new.run) {
            self.end(node, now);
        }
        self.bytes -= self.current.remove(node).map_or(0, |old| old.bytes);

        if self.ended.get(node).is_some_and(|(old, _)| old.report.run == new.run) {
            self.bytes -= self.ended.remove(node).map_or(0, |(old, _)| old.bytes);
        }
    }

    fn end(&mut self, node: &Name, now: Instant) {
        let Some(stored) = self.current.remove(node) else { return };
        let at = now.min(stored.received + REPORT_LIFETIME);
        self.reads_lost_at = self.reads_lost_at.max(Some(at));

        let replaced = self.ended.insert(Name::clone(node), (stored, at));
        self.bytes -= replaced.map_or(0, |(replaced, _)| replaced.bytes);
    }

    fn end_where(&mut self, now: Instant, is_over: impl Fn(&Name, &StoredReport) -> bool) {
        let over = self.current.iter().filter(|(node, stored)| is_over(node, stored));
        for node in Vec::from_iter(over.map(|(node, _)| Name::clone(node))) {
            self.end(&node, now);
        }
    }

    /// Returns the gaps that elections and limits leave in the list of the file with this hash.
    fn gaps(&self, hash: u64, now: Instant) -> Vec<ListGap> {
        let is_recent = |at: Instant| now < at + REPORT_LIFETIME;
        let election = self.elected_at.is_some_and(is_recent).then_some(ListGap::NewLeader);
        let dropped = self.dropped.clone().filter(|(_, at)| is_recent(*at));

        let all = self.current.values().chain(self.ended.values().map(|(stored, _)| stored));
        let cut = all.filter(|stored| stored.report.left_out.contains(hash)).map(|stored| {
            let gap = if stored.is_reduced { ListGap::LeaderFull } else { ListGap::LeftOut };
            gap(Name::clone(&stored.report.node))
        });
        let dropped = dropped.map(|(node, _)| ListGap::LeaderFull(node));
        election.into_iter().chain(dropped).chain(cut).collect()
    }
}

impl StoredReport {
    fn new(report: PresenceReport, generation: Option<u64>, received: Instant) -> Self {
        let labels: usize = report.clients.iter().map(|it| it.client.labels.len()).sum();
        let entries = 1 + report.clients.len() + labels + report.rows();
        let bytes = model::wire::encoded_length(&report) + entries * ENTRY_BYTES;
        Self { report: Arc::new(report), bytes, received, generation, is_reduced: false }
    }

    /// Returns the same report with all of its files left out.
    fn reduced(&self) -> Self {
        let PresenceReport { node, run, clients, left_out, .. } = &*self.report;
        let hashes = clients.iter().flat_map(|client| {
            client.files.iter().map(|file| LeftOutFiles::hash(&client.namespace, &file.held.file))
        });
        let left_out = match left_out {
            LeftOutFiles::Hashes(own) if self.report.rows() <= REPORT_FILES_MAX => {
                LeftOutFiles::new(hashes.chain(own.iter().copied()).collect())
            }
            _ => LeftOutFiles::Any,
        };

        let node = Name::clone(node);
        let report =
            PresenceReport { node, run: *run, clients: Vec::new(), left_out, lacks_reads: true };
        Self { is_reduced: true, ..Self::new(report, self.generation, self.received) }
    }

    fn aged(&self, has_ended: bool, now: Instant) -> AgedReport {
        let age_ms = rt::millis(now - self.received);
        AgedReport { report: Arc::clone(&self.report), age_ms, has_ended }
    }
}

fn live_generation(members: &Members, node: &str) -> Option<u64> {
    let member = members.binary_search(node)?;
    (member.state == MemberState::Alive).then_some(member.generation)
}
