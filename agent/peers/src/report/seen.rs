//! Remembers the changes of instances that peers have offered, so that an older one does not undo a later one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::NodeId;
use model::instance::{CatalogInstance, owners};

use super::clients::{SEEN_CHANGES_MAX, has_lease, id_of, raise, updated_ms};
use super::{InstanceId, instance_id};
use crate::offer::{ClientOffer, RemovedInstance};

/// Time in which the agent of a late change learns whether the catalog has a later one, and takes it back.
const LATE_WAIT: Duration = Duration::from_secs(3);

/// The latest removal and the latest provisional registration that a reader has seen of each instance.
/// An agent stops to offer a change once the catalog has it, while another one may still offer the
/// opposite, older change.
#[derive(Debug, Clone, Default)]
pub(crate) struct SeenChanges {
    times: BTreeMap<(InstanceId, ChangeKind), u64>,
    /// The changes that have just arrived from beyond a partition. The catalog may have later ones.
    late: BTreeMap<(InstanceId, ChangeKind), LateChange>,
    /// The changes about which a leader has had the time to decide.
    decided: BTreeSet<(InstanceId, ChangeKind)>,
}

#[derive(Debug, Clone, Copy)]
struct LateChange {
    owner: NodeId,
    /// When it begins to count. `None` until its agent is seen alive.
    due: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ChangeKind {
    Registration,
    Removal,
}

/// The time of a change, its instance, and the new rows unless it is a removal.
pub(super) type ClientChange<'a> = (u64, InstanceId, Option<&'a CatalogInstance>);

impl SeenChanges {
    /// Records the changes in an offer. New ones before the time `late_before_ms` are late.
    pub(crate) fn add(&mut self, owner: NodeId, offer: &ClientOffer, late_before_ms: u64) {
        let removed = offer.removed.iter().filter(|it| it.removed_ms > RemovedInstance::AWAY_MS);
        let removals = removed.map(|it| ((id_of(&it.key), ChangeKind::Removal), it.removed_ms));
        let provisional = offer.instances.iter().filter(|it| it.is_provisional());
        let registrations = provisional
            .map(|it| ((instance_id(&it.rows.service), ChangeKind::Registration), updated_ms(it)));
        for (key, time) in removals.chain(registrations) {
            let is_new = self.times.get(&key).is_none_or(|known| *known < time);
            if is_new {
                self.decided.remove(&key);
            }
            if is_new && time < late_before_ms && self.times.len() < SEEN_CHANGES_MAX {
                self.late.insert(key.clone(), LateChange { owner, due: None });
            } else if is_new {
                self.late.remove(&key);
            }
            raise(&mut self.times, key, time);
        }
    }

    /// Records a removal that no offer has.
    pub(super) fn add_removal(&mut self, id: InstanceId, removed_ms: u64) {
        raise(&mut self.times, (id, ChangeKind::Removal), removed_ms);
    }

    /// Records that the catalog has the changes before this time that have been seen so far, or later ones.
    pub(crate) fn leave_to_catalog(&mut self, before_ms: u64) {
        let old = self.times.iter().filter(|(_, time)| **time < before_ms);
        self.decided.extend(old.map(|(key, _)| key.clone()));
    }

    pub(crate) fn has_undecided(&self) -> bool {
        self.decided.len() < self.times.len()
    }

    pub(crate) fn has_late(&self) -> bool {
        !self.late.is_empty()
    }

    /// Lets the late changes count whose agents have been alive for long enough to take them back. Returns
    /// whether there are such.
    pub(crate) fn admit_late(&mut self, now: Duration, is_alive: impl Fn(NodeId) -> bool) -> bool {
        let before = self.late.len();
        self.late.retain(|_, late| {
            late.due = is_alive(late.owner).then(|| late.due.unwrap_or(now + LATE_WAIT));
            late.due.is_none_or(|due| now < due)
        });
        self.late.len() < before
    }

    /// Returns when the next late change begins to count.
    pub(crate) fn next_admission(&self) -> Option<Duration> {
        self.late.values().filter_map(|late| late.due).min()
    }

    /// Whether the catalog may know better than a change of a persistent instance. Nothing else would undo it.
    pub(super) fn may_be_outdated(
        &self,
        (time, id, new): &ClientChange<'_>,
        old: Option<&CatalogInstance>,
    ) -> bool {
        let kind = if new.is_some() { ChangeKind::Registration } else { ChangeKind::Removal };
        let key = (id.clone(), kind);
        // The catalog may have had a later registration, and then its removal.
        let is_replaced = new.is_some_and(|it| it.is_provisional())
            && self.times.get(&key).is_some_and(|latest| latest > time);
        (is_replaced || self.late.contains_key(&key) || self.decided.contains(&key))
            && new.or(old).is_some_and(|it| !has_lease(it) && owners::of(&it.rows).next().is_none())
    }

    /// Whether a known row is a provisional one of a persistent instance that has been removed since. Such
    /// rows come from the agent's last run, which may have missed the removal.
    pub(super) fn has_removed(&self, id: &InstanceId, known: &CatalogInstance) -> bool {
        known.is_provisional()
            && known.details.as_ref().is_some_and(|details| details.lease.is_none())
            && !self.late.contains_key(&(id.clone(), ChangeKind::Removal))
            && self.is_overtaken(&(updated_ms(known), id.clone(), Some(known)))
    }

    /// Whether the latest change of the instance is the opposite one.
    pub(super) fn is_overtaken(&self, (time, id, new): &ClientChange<'_>) -> bool {
        let [registered, removed] = [ChangeKind::Registration, ChangeKind::Removal]
            .map(|kind| self.times.get(&(id.clone(), kind)).copied().unwrap_or(0));
        match removed >= registered {
            true => new.is_some() && removed > *time,
            false => new.is_none() && registered > *time,
        }
    }
}
