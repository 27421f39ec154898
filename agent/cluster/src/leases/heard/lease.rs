//! One lease whose client this agent hears, or has heard (no I/O).

use std::time::Duration;

use model::instance::{
    CatalogInstance, InstanceChangeV1, InstanceEditV1, InstanceLeaseV1, InstanceRegistrationV1,
    NewInstanceV1,
};
use model::row::{InstanceOverrideV1, Status};
use model::{Name, wire};
use tokio::time::Instant;

/// Time beyond its TTL after which a new leader has expired a lease, with a margin.
const LEADER_EXTRA: Duration = Duration::from_secs(15);

/// Time beyond its TTL for which a dormant lease is kept. Behind a load balancer, an agent gets only
/// some of the heartbeats.
const DORMANT_MAX: Duration = Duration::from_secs(600);

/// Each lease counts as this many bytes in addition to the encoding of its rows.
const LEASE_BYTES: usize = 512;

/// What this agent can say about the client of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientLiveness {
    /// Its connection is open.
    Connected,
    /// Its heartbeats arrive.
    Beating,
    /// Its heartbeats have stopped while this agent may be cut off. They may go to another agent.
    Doubtful,
    /// Its heartbeats have stopped during an outage. Has the leader's deadline, once that is known.
    Silent(Option<Instant>),
    /// Nothing: its heartbeats have stopped, and the leader decides.
    Dormant,
}

/// The times of the latest outage.
#[derive(Debug, Clone, Copy)]
pub(super) struct OutageTimes {
    pub(super) start: Instant,
    /// `None` while it lasts. The present while empty servers wait for a restore, which would bring
    /// dead instances back.
    pub(super) end: Option<Instant>,
    pub(super) awaits_restore: bool,
    /// The last moment at which heartbeats may have stayed away although their clients ran.
    pub(super) doubt: Option<Instant>,
}

impl OutageTimes {
    pub(super) fn new(start: Instant) -> Self {
        Self { start, end: None, awaits_restore: false, doubt: None }
    }

    /// Whether the leader may miss heartbeats now, or forget them in a restore.
    pub(super) fn may_lose_leases(self) -> bool {
        self.end.is_none() || self.awaits_restore
    }
}

#[derive(Debug, Clone)]
pub(super) struct HeardLease {
    /// The client's token. `None` after a restart, until the next heartbeat.
    pub(super) token: Option<Name>,
    /// `None` if the client has registered elsewhere, until the leader has been asked.
    pub(super) terms: Option<InstanceLeaseV1>,
    /// The instances as the catalog has them, or will have them.
    pub(super) rows: Vec<CatalogInstance>,
    pub(super) bytes: usize,
    pub(super) state: ClientLiveness,
    pub(super) heard: Instant,
    /// Reads of the service that began before it had this version are older than `rows`.
    pub(super) version: u64,
    /// Whether the leader may have missed heartbeats, so that its rows do not count.
    pub(super) is_unconfirmed: bool,
}

impl HeardLease {
    pub(super) fn new(
        token: Option<Name>,
        terms: Option<InstanceLeaseV1>,
        rows: Vec<CatalogInstance>,
        heard: Instant,
    ) -> Self {
        let (bytes, state) = (size(&rows), ClientLiveness::Beating);
        Self { token, terms, rows, bytes, state, heard, version: 0, is_unconfirmed: false }
    }

    pub(super) fn set_rows(&mut self, rows: Vec<CatalogInstance>) {
        (self.bytes, self.rows) = (size(&rows), rows);
    }

    pub(super) fn ttl(&self) -> Duration {
        Duration::from_millis(self.terms.map_or(0, |terms| terms.ttl_ms))
    }

    /// Whether this agent assumes that the instances run.
    pub(super) fn is_running(&self) -> bool {
        self.terms.is_some()
            && !matches!(self.state, ClientLiveness::Silent(_) | ClientLiveness::Dormant)
    }

    pub(super) fn is_silent(&self) -> bool {
        matches!(self.state, ClientLiveness::Silent(_))
    }

    /// Whether the rows are critical for lack of heartbeats.
    pub(super) fn is_overdue(&self) -> bool {
        self.rows.iter().any(|it| {
            let mut critical = it.rows.checks.iter().filter(|it| it.status == Status::Critical);
            critical.any(|check| check.id.strip_prefix("service:") == Some(&*check.service_id))
                && it.details.as_ref().is_some_and(|details| details.failure().is_none())
        })
    }

    /// Follows the time. Returns false if the lease can be forgotten.
    pub(super) fn on_time(&mut self, now: Instant, outage: Option<OutageTimes>) -> bool {
        let (ttl, lasting) = (self.ttl(), outage.filter(|it| it.end.is_none()));
        let ended = outage.map_or(Duration::MAX, |it| now - it.end.unwrap_or(now));
        let silence = now - self.heard.max(lasting.and_then(|it| it.doubt).unwrap_or(self.heard));
        match self.state {
            _ if self.terms.is_none() => return silence < DORMANT_MAX,
            ClientLiveness::Dormant => return silence < ttl + DORMANT_MAX,
            ClientLiveness::Beating | ClientLiveness::Doubtful if silence >= ttl => {
                self.state = match outage.is_some_and(OutageTimes::may_lose_leases) {
                    true => ClientLiveness::Silent(None),
                    false => ClientLiveness::Dormant,
                };
            }
            ClientLiveness::Beating if now - self.heard >= ttl => {
                self.state = ClientLiveness::Doubtful
            }
            ClientLiveness::Silent(_) if ended >= ttl + LEADER_EXTRA => return false,
            _ if outage.is_none() => self.is_unconfirmed = false,
            // The adapter has registered the instances of its connections again by now.
            ClientLiveness::Connected if ended >= LEADER_EXTRA => self.is_unconfirmed = false,
            _ => {}
        }
        let may_be_lost = outage.is_some_and(OutageTimes::may_lose_leases);
        self.is_unconfirmed = self.is_running() && (self.is_unconfirmed || may_be_lost);
        true
    }

    /// Records how long the leader still gives a silent lease. If that time grows, the client sends
    /// its heartbeats to another agent. Only an election makes it longer than the TTL.
    pub(super) fn on_remaining(&mut self, remaining: Duration, asked: Instant, now: Instant) {
        let ClientLiveness::Silent(before) = self.state else { return };
        let has_grown = before.is_some_and(|it| asked + remaining > it + self.ttl() / 10);
        self.state = match has_grown && !remaining.is_zero() && remaining <= self.ttl() {
            true => ClientLiveness::Dormant,
            false => ClientLiveness::Silent(Some(now + remaining)),
        };
    }

    /// Returns the changes that put the instances into the catalog again, with their overrides.
    pub(super) fn changes(&self) -> Vec<InstanceChangeV1> {
        let (mut service, mut instances, mut edits) = (Name::default(), Vec::new(), Vec::new());
        for row in &self.rows {
            let Some(details) = &row.details else { continue };
            service = Name::clone(&details.service);
            instances.push(NewInstanceV1 {
                key: details.key.clone(),
                address: Name::clone(row.address()),
                port: row.port(),
                tags: row.rows.service.tags.clone(),
                status: details.status,
                weight: details.weight,
                metadata: details.metadata.clone(),
                record: details.record.clone(),
                version: details.version,
            });
            if let Some(set) = details.overrides.as_deref() {
                edits.push(InstanceChangeV1::Edit(details.key.clone(), override_edits(set)));
            }
        }
        let registration = InstanceRegistrationV1 { service, lease: self.terms, instances };
        std::iter::once(InstanceChangeV1::Register(registration)).chain(edits).collect()
    }
}

/// Returns the edits that give an instance this override.
pub fn override_edits(set: &InstanceOverrideV1) -> Vec<InstanceEditV1> {
    vec![
        InstanceEditV1::OverrideStatus(set.status),
        InstanceEditV1::OverrideWeight(set.weight),
        InstanceEditV1::AddOverrideMetadata(set.metadata.clone()),
    ]
}

pub(super) fn has_override(row: &CatalogInstance) -> bool {
    row.details.as_ref().is_some_and(|details| details.overrides.is_some())
}

fn size(rows: &[CatalogInstance]) -> usize {
    LEASE_BYTES + wire::encoded_length(&rows)
}
