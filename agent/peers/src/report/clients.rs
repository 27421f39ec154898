//! Merges the instances of Nacos, Eureka and Polaris.
//!
//! Any agent can accept a registration or a removal, and the latest one counts. An instance with a lease
//! also needs an agent that hears its client. If none says so, the owners that its rows name decide:
//! it is removed only if each of them has had the chance to speak for it.

use std::collections::{BTreeMap, BTreeSet};

use model::instance::{CatalogInstance, owners};
use model::text::case::{fold, fold_str};
use model::{LogIndex, Name};

use super::{InstanceId, NodeReport, PeerReport, instance_id};

/// The state of an agent, as far as it matters to the instances that it owns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum OwnerState {
    /// It is out of sight, but its clients may still run.
    #[default]
    Unknown,
    /// It runs, but its clients may not have found it yet.
    Waiting,
    /// It has run for so long that it hears all its clients.
    Settled,
    /// It has been gone for so long that its clients have moved, or have ended.
    Lost,
    /// It was lost, and has just returned.
    Back,
}

/// What one owner contributes about an instance that no agent hears.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum OwnerVerdict {
    /// The instance may run.
    Undecided,
    /// The owner does not hear it, but may be about to.
    NotYet,
    /// The owner no longer hears it.
    Gone,
}

/// The instances that agents say they hear, and those whose heartbeats have stopped.
#[derive(Default)]
struct Hearing<'a> {
    heard: BTreeSet<InstanceId>,
    /// With the nodes that say so.
    silent: BTreeMap<InstanceId, Vec<&'a Name>>,
}

impl PeerReport {
    /// Applies the changes of clients in the order of their times, and removes the instances that no
    /// agent hears any longer.
    pub(super) fn apply_client_changes(&self, merged: &mut BTreeMap<InstanceId, CatalogInstance>) {
        let mut changes: Vec<(u64, InstanceId, Option<&CatalogInstance>)> = Vec::new();
        let mut hearing = Hearing::default();
        for (name, report) in &self.nodes {
            let Some((claims, _)) = report.spoken() else { continue };
            let is_lost = self.owners.get(name) == Some(&OwnerState::Lost);
            for gone in &claims.content.clients.removed {
                let id = (fold(&gone.key.node), fold(&gone.key.id));
                match gone.removed_ms {
                    0 => hearing.silent.entry(id).or_default().push(name),
                    removed_ms => changes.push((removed_ms, id, None)),
                }
            }
            for new in &claims.content.clients.instances {
                let id = instance_id(&new.rows.service);
                let has_lease = new.details.as_ref().is_some_and(|it| it.lease.is_some());
                if is_lost && has_lease {
                    hearing.silent.entry(id).or_default().push(name);
                } else if new.is_provisional()
                    && hearing.silent.get(&id).is_some_and(|nodes| nodes.contains(&name))
                {
                    // The catalog has never had this row, which is needed if the instance stays.
                    changes.extend(self.may_miss_clients.then(|| (updated_ms(new), id, Some(new))));
                } else if !is_lost || self.is_outage {
                    hearing.heard.insert(id.clone());
                    changes.push((updated_ms(new), id, Some(new)));
                }
            }
        }
        changes.sort_by_key(|(time, _, new)| (*time, new.is_some()));
        for (time, id, new) in changes {
            let is_later = merged.get(&id).is_some_and(|old| outlasts(old, time, new));
            if !is_later && !self.nodes.contains_key(&id.0) {
                _ = match new {
                    Some(new) => merged.insert(id, new.clone()),
                    None => merged.remove(&id),
                };
            }
        }
        // Without a second witness, a service keeps its instances unless one is known to run.
        let is_confirmed = |id: &InstanceId| {
            hearing.heard.contains(id)
                || self.nodes.get(&id.0).and_then(NodeReport::spoken).is_some()
        };
        if !self.may_miss_clients || merged.keys().any(is_confirmed) {
            merged.retain(|id, instance| !self.is_unheard(&hearing, id, instance));
        }
    }

    fn is_unheard(
        &self,
        hearing: &Hearing<'_>,
        id: &InstanceId,
        instance: &CatalogInstance,
    ) -> bool {
        if hearing.heard.contains(id) || self.nodes.contains_key(&id.0) {
            return false;
        }
        let silent_at = hearing.silent.get(id).map_or(&[][..], Vec::as_slice);
        let owners = owners::of(&instance.rows);
        let verdicts: Vec<_> = owners.map(|owner| self.verdict(owner, silent_at)).collect();
        if verdicts.is_empty() {
            // Any agent that still reaches the leader may hear an instance without owners.
            return self.is_outage && !silent_at.is_empty();
        }
        let needed = if silent_at.is_empty() { OwnerVerdict::Gone } else { OwnerVerdict::NotYet };
        verdicts.iter().all(|verdict| *verdict >= needed)
    }

    fn verdict(&self, owner: &str, silent_at: &[&Name]) -> OwnerVerdict {
        let owner = fold_str(owner);
        let claims = self.nodes.get(&owner).and_then(NodeReport::spoken).map(|(claims, _)| claims);
        match (self.owners.get(&owner).copied().unwrap_or_default(), claims) {
            _ if silent_at.contains(&&owner) => OwnerVerdict::Gone,
            (OwnerState::Lost, _) | (OwnerState::Back, None) => OwnerVerdict::Gone,
            (_, Some(claims)) if claims.has_unproven_clients => OwnerVerdict::Undecided,
            (OwnerState::Settled | OwnerState::Back, Some(_)) => OwnerVerdict::Gone,
            (OwnerState::Waiting, Some(_)) => OwnerVerdict::NotYet,
            (OwnerState::Unknown, _) | (_, None) => OwnerVerdict::Undecided,
        }
    }
}

/// Whether a row stays in place of a change at this time. `new` is `None` for a removal.
fn outlasts(old: &CatalogInstance, time: u64, new: Option<&CatalogInstance>) -> bool {
    updated_ms(old) > time
        || new.is_some_and(|new| match new.is_provisional() {
            // The agent that has accepted a registration does not know what an operator has set.
            true => old.details.as_ref().is_some_and(|it| it.overrides.is_some()),
            false => latest_index(new) <= latest_index(old),
        })
}

/// Returns the time of the latest change of an instance; 0 if it comes without its details.
fn updated_ms(instance: &CatalogInstance) -> u64 {
    instance.details.as_ref().map_or(0, |details| details.updated_ms)
}

fn latest_index(instance: &CatalogInstance) -> LogIndex {
    let of_checks = instance.rows.checks.iter().map(|check| check.modify_index);
    of_checks.fold(instance.rows.service.modify_index, LogIndex::max)
}
