//! Asks the other servers for their lineages. This server then adopts one, finds that a recovery has
//! left it out or that the cluster lacks its entries, or reports the difference to the log and to `muster doctor`.

use std::io;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::rpc::RpcError;
use model::{Name, NodeId};
use net::Channel;
use openraft::storage::RaftLogReader as _;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::time::{sleep, timeout};

use super::divergence::{TermsReportV1, ask_terms, describe_diverged};
use super::{LineageRecordV1, LineageStanding};
use crate::problems::OTHER_LINEAGE;
use crate::raft::encoding::{EntryV1, message, read_message};
use crate::raft::membership::rejected;
use crate::raft::replication::inbound::{RaftRequestHandler, broken};
use crate::raft::replication::network::ServerAddresses;
use crate::raft::replication::transport::{RaftTransport, method};
use crate::raft::storage::log::LogHandle;

/// Time between two rounds. A refused message, or a server that gossip finds, starts one earlier.
const ROUND_EVERY: Duration = Duration::from_secs(5);
/// Shortest time between two rounds.
const ROUND_PAUSE: Duration = Duration::from_millis(250);
/// Time limit of one question.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(2);
/// A difference is reported once it has lasted for this many rounds. The servers of a new or upgraded
/// cluster get its id one after the other.
const ROUNDS_BEFORE_REPORT: u32 = 3;
/// Number of entries in a [`LogSampleV1`]. Raft's own entries have no content, so one is too few.
const SAMPLE_ENTRIES: u64 = 16;

/// A digest of the last entries of a log. Commands contain times and random numbers, so another log has
/// the same entries only if it has the same lineage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogSampleV1 {
    first: u64,
    last: u64,
    sha256: [u8; 32],
}

/// The response to [`method::LINEAGE`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LineageReportV1 {
    node: NodeId,
    name: Name,
    lineage: Option<LineageRecordV1>,
    has_entries: bool,
    has_leader: bool,
    /// Whether the log has the entries of the sample in the request.
    has_sample: bool,
}

impl RaftRequestHandler {
    /// Handles a request for this server's lineage.
    pub(in crate::raft) async fn report_lineage(
        &self,
        sample: Option<LogSampleV1>,
    ) -> Result<LineageReportV1, RpcError> {
        let has_sample = match sample {
            Some(theirs) => {
                let own = sample_of(&self.log, theirs.first..=theirs.last).await.map_err(broken)?;
                own == Some(theirs)
            }
            None => false,
        };

        Ok(LineageReportV1 {
            node: self.us,
            name: self.name.clone(),
            lineage: self.log.lineage().own.clone(),
            has_entries: !self.lineage.is_empty(),
            has_leader: self.contact_ms().is_some_and(|ms| ms < rt::millis(ANSWER_MAX)),
            has_sample,
        })
    }
}

/// Returns `None` unless the log has all these entries, and they are few enough.
async fn sample_of(log: &LogHandle, range: RangeInclusive<u64>) -> io::Result<Option<LogSampleV1>> {
    let (first, last) = range.clone().into_inner();
    let Some(span) = last.checked_sub(first).filter(|span| *span < SAMPLE_ENTRIES) else {
        return Ok(None);
    };

    let entries = log.reader().try_get_log_entries(range).await?;
    let mut digest = Sha256::new();
    entries.iter().for_each(|entry| digest.update(message(&EntryV1::from(entry))));

    let is_whole = entries.len() as u64 > span;
    Ok(is_whole.then(|| LogSampleV1 { first, last, sha256: digest.finalize().into() }))
}

async fn ask(
    transport: &dyn RaftTransport,
    at: SocketAddr,
    sample: Option<&LogSampleV1>,
) -> Result<LineageReportV1, RpcError> {
    let call =
        transport.call(at, Channel::RaftControl, method::LINEAGE, message(&sample), ANSWER_MAX);
    let report: LineageReportV1 =
        read_message(&call.await?).map_err(|cause| RpcError::Protocol(cause.to_string()))?;

    let is_valid = report.lineage.as_ref().is_none_or(LineageRecordV1::is_within_limits);
    is_valid.then_some(report).ok_or_else(RpcError::unexpected_reply)
}

/// Fails unless the server at this address has an empty log, or one that can continue as `log` does.
pub(in crate::raft) async fn require_same_lineage(
    transport: &dyn RaftTransport,
    log: &LogHandle,
    at: SocketAddr,
) -> Result<(), RpcError> {
    let mut rounds = 0;
    loop {
        let report = ask(transport, at, None).await?;
        let Some(reason) = difference(log.lineage().own.as_ref(), &report) else { break };

        // A server without an id gets one in its own survey, which began at about the same time.
        rounds += 1;
        if report.lineage.is_some() || rounds > ROUNDS_BEFORE_REPORT {
            return Err(rejected(format!("{reason}; see `muster doctor`")));
        }
        sleep(ROUND_PAUSE).await;
    }

    match ask_terms(transport, at).await.filter(|report| report.is_diverged) {
        Some(report) => Err(rejected(describe_diverged(&report.name))),
        None => Ok(()),
    }
}

/// Describes why another server cannot be in one cluster with this one, if that is so.
fn difference(own: Option<&LineageRecordV1>, other: &LineageReportV1) -> Option<String> {
    let name = &other.name;
    Some(match (own, &other.lineage) {
        _ if !other.has_entries => return None,
        (None, None) => return None,
        (Some(own), Some(theirs)) if own.id() == theirs.id() => return None,
        (Some(own), Some(theirs)) if own.replaces(theirs) => format!(
            "{name} was left out of a recovery with peers.json: it has the old history {}, and this \
             server the recovered history {}",
            theirs.id(),
            own.id()
        ),
        (Some(own), Some(theirs)) => format!(
            "{name} has the data of another cluster: its history is {}, and that of this server {}",
            theirs.id(),
            own.id()
        ),
        (Some(own), None) => format!(
            "{name} has data without a history id, and its last log entries are not in the log of \
             this server's history {}",
            own.id()
        ),
        (None, Some(theirs)) => format!(
            "this server has data without a history id, and its last log entries are not in the log of \
             {name}, whose history is {}",
            theirs.id()
        ),
    })
}

/// The task that compares this server's lineage with those of the servers in gossip and in Raft.
pub(in crate::raft) struct LineageSurvey {
    pub(in crate::raft) inbound: RaftRequestHandler,
    pub(in crate::raft) transport: Arc<dyn RaftTransport>,
    pub(in crate::raft) addresses: ServerAddresses,
}

impl LineageSurvey {
    pub(in crate::raft) async fn run(self) {
        let guard = &self.inbound.lineage;
        let mut problem = OTHER_LINEAGE.handle();
        let mut logged = None;
        let mut rounds_with_difference = 0_u32;
        loop {
            let reports = if guard.is_empty() { Vec::new() } else { self.ask_all(None).await };
            // The log's writer ends the process if it cannot store a lineage.
            _ = self.follow(&reports).await;
            let terms = self.compare_terms(&reports).await;

            let found = self.describe(&reports, &terms);
            rounds_with_difference =
                if found.is_some() { rounds_with_difference.saturating_add(1) } else { 0 };
            let is_lasting = rounds_with_difference >= ROUNDS_BEFORE_REPORT;
            let lasting = found.filter(|_| is_lasting);
            if let Some(text) = lasting.as_ref().filter(|_| lasting != logged) {
                tracing::error!("{text}. {}", OTHER_LINEAGE.remedy);
            }
            problem.set(lasting.as_ref());
            logged = lasting;

            sleep(ROUND_PAUSE).await;
            if is_lasting || rounds_with_difference == 0 {
                _ = timeout(ROUND_EVERY, guard.doubt.notified()).await;
            }
        }
    }

    async fn ask_all(&self, sample: Option<&LogSampleV1>) -> Vec<LineageReportV1> {
        let others = self.addresses.all().into_iter().filter(|(id, _)| id.0 != self.inbound.us);
        let asking = others.map(|(id, at)| async move {
            let report = ask(&*self.transport, at, sample).await.ok();
            report.filter(|report| report.node == id.0 && report.has_entries)
        });
        join_all(asking).await.into_iter().flatten().collect()
    }

    /// Asks the servers that have just answered with this server's lineage for their terms, and stays
    /// out if their leader lacks entries of this server.
    async fn compare_terms(&self, answered: &[LineageReportV1]) -> Vec<TermsReportV1> {
        let guard = &self.inbound.lineage;
        let committed = guard.last_committed();

        let mut servers = self.addresses.all().into_iter().collect::<Vec<_>>();
        servers.retain(|(id, _)| answered.iter().any(|report| report.node == id.0));
        let asking = servers.into_iter().map(|(id, at)| async move {
            let report = ask_terms(&*self.transport, at).await;
            report.filter(|report| report.node == id.0 && report.lineage == guard.id())
        });
        let reports: Vec<_> = join_all(asking).await.into_iter().flatten().collect();

        for report in &reports {
            // The log's writer ends the process if it cannot store the result.
            _ = guard.follow_terms(report, committed).await;
        }
        reports
    }

    /// Draws the conclusions for this server.
    async fn follow(&self, reports: &[LineageReportV1]) -> io::Result<()> {
        let RaftRequestHandler { lineage: guard, log, .. } = &self.inbound;
        let lineages = || reports.iter().filter_map(|report| report.lineage.as_ref());
        for theirs in lineages() {
            guard.adopt_if_entitled(theirs).await?;
        }
        if log.lineage().own.is_none() && lineages().next().is_some() {
            self.adopt_by_sample().await?;
        }

        let stored = log.lineage();
        let own = stored.own.as_ref();
        for theirs in lineages().filter(|theirs| own.is_some_and(|own| theirs.replaces(own))) {
            guard.on_replaced(theirs).await?;
        }

        let is_other_leader = |it: &LineageReportV1| it.has_leader && difference(own, it).is_some();
        let has_had_leader = self.inbound.contact_ms().is_some();
        guard.set_stranger(!has_had_leader && reports.iter().any(is_other_leader));
        Ok(())
    }

    /// Adopts the lineage of a server whose log has the last entries of this one.
    async fn adopt_by_sample(&self) -> io::Result<()> {
        let log = &self.inbound.log;
        let bounds = log.bounds();
        let Some(last) = bounds.last_log_id else { return Ok(()) };
        let oldest = bounds.last_purged_log_id.map_or(0, |purged| purged.index + 1);
        let first = last.index.saturating_sub(SAMPLE_ENTRIES - 1).max(oldest);
        let Some(sample) = sample_of(log, first..=last.index).await? else { return Ok(()) };

        let reports = self.ask_all(Some(&sample)).await;
        let proven = reports.into_iter().filter(|it| it.has_sample).find_map(|it| it.lineage);
        match proven.filter(|_| log.bounds().last_log_id == Some(last)) {
            Some(lineage) => self.inbound.lineage.adopt_first(lineage).await,
            None => Ok(()),
        }
    }

    /// Returns the text of the problem, if there is one.
    fn describe(&self, reports: &[LineageReportV1], terms: &[TermsReportV1]) -> Option<String> {
        let stored = self.inbound.log.lineage();
        if let Some((own, recovered)) = stored.own.as_ref().zip(stored.replaced_by.as_ref()) {
            return Some(format!(
                "this server was left out of a recovery with peers.json: it has the old history {}, and \
                 the recovered one is {}. It keeps its data, but does not use it",
                own.id(),
                recovered.id()
            ));
        }
        if self.inbound.lineage.standing() == LineageStanding::Diverged {
            return Some(describe_diverged("this server"));
        }

        let others = reports.iter().filter_map(|it| difference(stored.own.as_ref(), it));
        let diverged = terms.iter().filter(|it| it.is_diverged);
        let texts: Vec<String> =
            others.chain(diverged.map(|it| describe_diverged(&it.name))).collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }
}
