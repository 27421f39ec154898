//! Decides where a read gets its answer, and how long it waits for each source (no I/O).
//!
//! The sources are, in this order: the servers in the mode of the read; any server; the last known answer.
//! During an outage and just after it, peers correct all three. [`ReadPlan::new`] decides for every
//! protocol, and `read_driver` follows the plan.

use std::time::Duration;

use model::rpc::Consistency;
use peers::contact::LEADERLESS_MAX;
use tokio::time::Instant;

use super::ReadPolicy;
use crate::deadline::{Deadline, STEP_MIN};
use crate::link::SilenceTimeout;
use crate::merge::DiscoveryMode;

/// How long a stale read with [`ReadPolicy::Available`] waits for a server that is connected but does not
/// respond, before it gets the last known answer. DNS queries should be answered within 200 ms.
pub(super) const SILENT_SERVER_WAIT: Duration = Duration::from_millis(150);

/// Time after which a read no longer waits for an election. An outage begins after the same time.
pub(super) const ELECTION_WAIT: Duration = LEADERLESS_MAX;

/// How long a read in an outage looks for a server while the agent has no connection.
const DISCONNECTED_HOLD: Duration = Duration::from_millis(10);

/// The kinds of data whose reads have different rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadData {
    /// Services, nodes and checks that peers can correct (`merge::is_mergeable`).
    Mergeable,
    /// The result of a prepared query. It may be slow, because the query asks other datacenters.
    QueryResult,
    /// The definition of a prepared query, or the datacenters to which it can fail over.
    QueryInput,
    /// Configuration files and keys. Programs would reload for an old version and again for the new one,
    /// so these reads wait for a slow server.
    Configuration,
    Other,
}

/// What the plan needs to know about a read.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadFacts {
    pub(super) policy: ReadPolicy,
    pub(super) consistency: Consistency,
    pub(super) data: ReadData,
    /// Whether it reads the agent's own datacenter.
    pub(super) is_local: bool,
    pub(super) is_blocking: bool,
    /// Whether a cache entry can follow its answer.
    pub(super) is_cacheable: bool,
    /// Whether that entry still has a merged answer, whose index can be above the servers' one. Only
    /// [`ReadPlan::source`] depends on it.
    pub(super) has_overlay: bool,
    /// Whether there may be a last known answer. That costs a lookup, so it is false unless the plan needs
    /// it: for [`ReadPolicy::Available`] without a working leader.
    pub(super) is_stored: bool,
}

/// What the plan needs to know about the agent's [contact](crate::contact) with the servers.
#[derive(Debug, Clone, Copy)]
pub(super) struct ContactFacts {
    /// Zero if the agent has a leader.
    pub(super) leaderless: Duration,
    pub(super) is_connected: bool,
    pub(super) is_unreachable: bool,
    pub(super) is_behind: bool,
    pub(super) has_had_leader: bool,
    /// `None` if the agent does not use its peers.
    pub(super) mode: Option<DiscoveryMode>,
    pub(super) is_server: bool,
}

/// The sources of one read, and their time limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ReadPlan {
    pub(super) source: ReadSource,
    pub(super) first_attempt: FirstAttempt,
    pub(super) last_known: LastKnownRule,
}

/// Where a read begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadSource {
    /// Nothing can answer, so the read fails at once.
    Nothing,
    /// The servers' rows, merged with what peers say.
    Merged,
    /// The servers, or else the last known answer.
    Servers,
    /// The same, but the read continues as a merged one if an outage begins.
    ServersUntilOutage {
        /// A read that still waits after this time makes the agent test its servers.
        alarm_after: Option<Duration>,
    },
}

/// The request in the consistency mode of the read. If it is skipped or given up, any server may answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FirstAttempt {
    Skipped,
    Limited(AttemptLimits),
}

/// The events at which a request is given up. By default, there are none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct AttemptLimits {
    /// It fails with an error that another server may not have.
    pub(super) on_error: bool,
    /// An outage begins.
    pub(super) on_outage: bool,
    /// The agent has had no leader for [`ELECTION_WAIT`].
    pub(super) on_long_election: bool,
    /// After [`ELECTION_WAIT`], a server of the other datacenter says that it has no leader.
    pub(super) on_remote_election: bool,
    /// The servers are silent.
    pub(super) on_silence: Option<SilenceTimeout>,
    /// After this time, a second request is sent, and the first answer counts. The first request may wait
    /// at a server that has just gone silent.
    pub(super) repeat_after: Option<Duration>,
}

/// When a read gets its last known answer. It always does if the agent has no servers, or if these fail.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LastKnownRule {
    /// Also if connected servers are silent for this long.
    pub(super) on_silence: Option<SilenceTimeout>,
    /// Also if a rate limit refuses the request. Other clients get that error, so that they slow down.
    pub(super) on_rate_limit: bool,
}

impl ReadPlan {
    /// Chooses the sources of a read that begins now.
    pub(super) fn new(
        read: &ReadFacts,
        contact: &ContactFacts,
        deadline: Deadline,
        now: Instant,
    ) -> Self {
        let leader_timeout = read.leader_timeout(deadline, now);

        let first_attempt = match read.policy {
            ReadPolicy::PreferLeader => prefer_leader(read, contact, leader_timeout),
            ReadPolicy::AsNamed => FirstAttempt::Limited(AttemptLimits::default()),
            ReadPolicy::Available => stay_available(read, contact),
        };

        let on_silence = match read.policy {
            _ if read.data == ReadData::Configuration => None,
            ReadPolicy::PreferLeader => Some(leader_timeout),
            ReadPolicy::AsNamed => None,
            // Other datacenters may be far away, so slow answers from them are normal.
            ReadPolicy::Available if !read.is_local => None,
            // The cache entry gets the server's answer later.
            ReadPolicy::Available if read.is_cacheable => {
                Some(SilenceTimeout::fixed(SILENT_SERVER_WAIT))
            }
            ReadPolicy::Available => {
                (read.is_fast_query() && !contact.is_server).then(|| query_timeout(deadline, now))
            }
        };
        let on_rate_limit = read.policy == ReadPolicy::Available;

        Self {
            source: ReadSource::of(read, contact, leader_timeout),
            first_attempt,
            last_known: LastKnownRule { on_silence, on_rate_limit },
        }
    }
}

impl ReadSource {
    fn of(read: &ReadFacts, contact: &ContactFacts, leader_timeout: SilenceTimeout) -> Self {
        let has_peers = contact.mode.is_some() && read.is_correctable();
        // The servers alone would answer with older rows, or with a lower index.
        let needs_peers =
            contact.mode != Some(DiscoveryMode::Normal) || contact.is_behind || read.has_overlay;

        match read.policy {
            _ if has_peers && needs_peers => Self::Merged,
            ReadPolicy::Available if contact.is_unreachable && !read.is_stored => Self::Nothing,
            ReadPolicy::PreferLeader | ReadPolicy::AsNamed if has_peers => {
                let alarm_after = (!read.is_blocking).then_some(leader_timeout.silent);
                Self::ServersUntilOutage { alarm_after }
            }
            // A stale read ends its first attempt when an outage begins, and is merged afterwards.
            ReadPolicy::Available if has_peers && read.consistency != Consistency::Stale => {
                Self::ServersUntilOutage { alarm_after: None }
            }
            _ => Self::Servers,
        }
    }
}

/// Returns the first attempt for [`ReadPolicy::PreferLeader`].
fn prefer_leader(
    read: &ReadFacts,
    contact: &ContactFacts,
    leader_timeout: SilenceTimeout,
) -> FirstAttempt {
    if !read.is_local {
        // The agent's contact says nothing about the leader of another datacenter.
        let on_remote_election = !read.is_blocking;
        let limits = AttemptLimits { on_error: true, on_remote_election, ..Default::default() };
        return FirstAttempt::Limited(limits);
    }
    if contact.leaderless >= ELECTION_WAIT {
        return FirstAttempt::Skipped;
    }

    // A server has an answer of its own, also if an election ends with a leader that is out of its reach.
    let has_own_rows = contact.is_server && !read.is_blocking;
    // Reads that peers can correct watch for an outage through their `ReadSource`.
    let needs_outage = contact.mode.is_some() && !read.is_blocking && !read.data.is_correctable();
    let is_repeated = read.data == ReadData::QueryResult && !contact.is_server;

    FirstAttempt::Limited(AttemptLimits {
        on_error: true,
        on_outage: needs_outage && contact.has_working_leader() && !contact.is_server,
        on_long_election: !contact.has_leader(),
        on_remote_election: false,
        on_silence: has_own_rows.then_some(leader_timeout),
        repeat_after: is_repeated.then_some(leader_timeout.silent / 2),
    })
}

/// Returns the first attempt for [`ReadPolicy::Available`]. An outage ends that of a stale read.
fn stay_available(read: &ReadFacts, contact: &ContactFacts) -> FirstAttempt {
    let is_for_peers = read.data.is_correctable() || read.data == ReadData::QueryInput;
    let on_outage = is_for_peers && read.is_local_and_stale() && contact.mode.is_some();

    if on_outage && contact.is_outage() {
        return FirstAttempt::Skipped;
    }
    FirstAttempt::Limited(AttemptLimits { on_outage, ..Default::default() })
}

/// Returns the attempt with which a merged read gets the leader's rows. If the read `has_other_rows`, it
/// gives up a silent leader.
pub(super) fn attempt_for_merge(
    read: &ReadFacts,
    contact: &ContactFacts,
    has_other_rows: bool,
    deadline: Deadline,
    now: Instant,
) -> FirstAttempt {
    if !contact.has_working_leader() {
        return FirstAttempt::Skipped;
    }

    let timeout = read.leader_timeout(deadline, now);
    FirstAttempt::Limited(AttemptLimits {
        on_outage: true,
        on_silence: has_other_rows.then_some(timeout),
        repeat_after: (read.data == ReadData::QueryResult).then_some(timeout.silent / 2),
        ..Default::default()
    })
}

/// Returns how long the request that follows the first attempt looks for any server.
pub(super) fn any_server_hold(
    read: &ReadFacts,
    contact: &ContactFacts,
    deadline: Deadline,
    now: Instant,
) -> Duration {
    // Peers know nothing of a prepared query that this agent has never run.
    let needs_server = read.data != ReadData::Mergeable && !read.is_stored;
    // A server that has just started has more than its peers, but first waits for an election.
    let is_starting = contact.is_server && !contact.has_had_leader;

    if read.policy != ReadPolicy::Available || !contact.is_outage() {
        deadline.hold(now)
    } else if !contact.is_connected {
        DISCONNECTED_HOLD
    } else if needs_server || is_starting {
        deadline.for_leader(now)
    } else {
        STEP_MIN
    }
}

/// Returns how long a stale prepared query waits for the servers, if the agent has another answer.
pub(super) fn query_timeout(deadline: Deadline, now: Instant) -> SilenceTimeout {
    SilenceTimeout { slow: deadline.for_answer(now), ..SilenceTimeout::fixed(SILENT_SERVER_WAIT) }
}

impl ReadData {
    fn is_correctable(self) -> bool {
        matches!(self, Self::Mergeable | Self::QueryResult)
    }
}

impl ReadFacts {
    /// Whether peers can correct the answer.
    pub(super) fn is_correctable(&self) -> bool {
        self.data.is_correctable() && self.is_local && self.consistency != Consistency::Consistent
    }

    /// Whether this is a prepared query that must be as fast as a cached read, although it has no entry.
    pub(super) fn is_fast_query(&self) -> bool {
        self.policy == ReadPolicy::Available
            && self.data == ReadData::QueryResult
            && self.is_local_and_stale()
    }

    fn is_local_and_stale(&self) -> bool {
        self.is_local && self.consistency == Consistency::Stale
    }

    /// Returns how long the read waits for the leader, if another source can answer.
    fn leader_timeout(&self, deadline: Deadline, now: Instant) -> SilenceTimeout {
        let silent = deadline.for_leader(now);
        let slow =
            if self.data == ReadData::QueryResult { deadline.for_answer(now) } else { silent };
        SilenceTimeout { silent, slow, consistency: Consistency::Default }
    }
}

impl ContactFacts {
    /// Whether the agent has a leader, and peers do not answer in its place for lack of disk space.
    pub(super) fn has_working_leader(&self) -> bool {
        self.has_leader() && !self.is_outage()
    }

    fn has_leader(&self) -> bool {
        self.leaderless.is_zero()
    }

    /// False for an agent without peers, whose reads do not depend on the phase of its contact.
    fn is_outage(&self) -> bool {
        self.mode == Some(DiscoveryMode::Outage)
    }
}
