//! Decides when the brake holds (no I/O).
//!
//! A closed connection shows at once, and a missed heartbeat only much later. So the brake also holds for a
//! short time if a whole [`ClientGroup`] is silent, until the other groups could be noticed too.

use std::collections::{BTreeMap, BTreeSet};

use model::client_lease::{are_many, are_many_or_all};
use model::row::{ClientKindV1, LeaseKeyV1};

use super::context::BrakeContext;
use crate::leader::client_leases::lease_timer::TimersByKey;

/// Longest time for which the brake keeps a late lease, in milliseconds.
pub(in crate::leader::client_leases) const KEPT_MAX_MS: u64 = 600_000;

/// The same while only a [`ClientGroup`] is silent. A crashed instance must leave within its lease and 60 s.
const GROUP_KEPT_MAX_MS: u64 = 40_000;

/// The protocols whose leases have only instances. Locks rely on the end of the others.
pub(crate) const BRAKED_KINDS: [ClientKindV1; 3] =
    [ClientKindV1::Nacos, ClientKindV1::Eureka, ClientKindV1::Polaris];

/// Whether the brake of one namespace holds, and for how long.
#[derive(Debug, Default)]
pub(super) struct BrakeTrigger {
    /// When the brake ends, unless its clients are late again. `None` while it does not hold.
    end_ms: Option<u64>,
    /// Until when it holds because of many clients, and not only because of a group.
    many_end_ms: u64,
    pub(super) are_many_of_eureka_late: bool,
}

/// Clients whose silence the leader notices at about the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClientGroup {
    kind: ClientKindV1,
    ttl_ms: u64,
}

/// The clients of a namespace at one time.
#[derive(Default)]
pub(super) struct ClientCount {
    pub(super) late: BTreeMap<LeaseKeyV1, ClientGroup>,
    /// The groups in which some client is not late.
    punctual_groups: BTreeSet<ClientGroup>,
}

impl BrakeTrigger {
    pub(super) fn holds(&self) -> bool {
        self.end_ms.is_some()
    }

    /// Returns the longest time for which the brake now keeps a late lease, in milliseconds.
    pub(super) fn kept_max_ms(&self, now_ms: u64) -> u64 {
        if now_ms < self.many_end_ms { KEPT_MAX_MS } else { GROUP_KEPT_MAX_MS }
    }

    /// Begins, prolongs or ends the brake.
    pub(super) fn on_count(&mut self, at: BrakeContext<'_>, count: &ClientCount) {
        let ClientCount { late, punctual_groups } = count;
        let leases = at.tables().leases();
        let all: usize = BRAKED_KINDS.into_iter().map(|kind| leases.count(kind)).sum();
        // Protocols have different TTLs, and often different load balancers.
        let are_many_of =
            |kind| are_many(late.keys().filter(|key| key.kind == kind).count(), leases.count(kind));
        let are_many_late =
            are_many_or_all(late.len(), all) || BRAKED_KINDS.into_iter().any(are_many_of);
        self.are_many_of_eureka_late = are_many_of(ClientKindV1::Eureka);

        let is_group_late =
            late.len() >= 2 && late.values().any(|group| !punctual_groups.contains(group));
        if !are_many_late && !is_group_late {
            self.end_ms.take_if(|end_ms| *end_ms <= at.now_ms);
            return;
        }

        if !self.holds() {
            metrics::counter!("muster.client_leases.preserved").increment(1);
            tracing::warn!(namespace = %at.namespace, late = late.len(), all,
                "many clients have fallen silent together; keeping their instances for up to ten \
                 minutes, unless their ports or other clients show that they have ended");
        }
        let lease_ms = late.values().map(|group| group.ttl_ms).max().unwrap_or(0).min(KEPT_MAX_MS);
        self.end_ms = self.end_ms.max(Some(at.now_ms + lease_ms));
        if are_many_late {
            self.many_end_ms = self.many_end_ms.max(at.now_ms + lease_ms);
        }
    }
}

impl ClientCount {
    /// Visits all timers, which can include those of ended leases.
    pub(super) fn new(at: BrakeContext<'_>, timers: &TimersByKey) -> Self {
        let leases = at.tables().leases();
        let mut count = Self::default();
        for (key, timer) in timers {
            let group = ClientGroup { kind: key.kind, ttl_ms: timer.ttl_ms };
            let counts = || BRAKED_KINDS.contains(&key.kind) && leases.get(*key).is_some();
            if timer.is_late(at.now_ms) && counts() {
                count.late.insert(*key, group);
            } else if !count.punctual_groups.contains(&group) && counts() {
                count.punctual_groups.insert(group);
            }
        }
        count
    }
}
