//! Records the registrations and removals of clients in the table, with or without a leader (no I/O).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Name;
use model::api::characters;
use model::command::Rejection;
use model::instance::owners::CLOCK_SKEW;
use model::instance::{CatalogInstance, CatalogRegistration, InstanceChangeV1, InstanceLeaseV1};
use model::row::{InstanceKeyV1, LeaseKeyV1, RegistrationSubjectV1};
use model::rpc::RpcError;

use super::entry::{AcceptedChange, ClientLiveness, OwnedRegistration};
use super::table::{EntryKey, OwnedTable, service_key};
use super::{Moment, rows};
use crate::leases::{ChangeTarget, ClientScope};

/// Returns the registration that a change replaces. `None` for changes that only the servers can make.
pub(in crate::leases) fn entry_key(
    scope: &ClientScope,
    service: &str,
    change: &InstanceChangeV1,
) -> Option<EntryKey> {
    let leased = |id| RegistrationSubjectV1::Lease(LeaseKeyV1 { kind: scope.kind, id });
    let subject = match change {
        InstanceChangeV1::Register(new) => match (new.lease, &new.instances[..]) {
            (Some(lease), _) => leased(lease.id),
            (None, [only]) => RegistrationSubjectV1::Instance(only.key.folded()),
            (None, _) => return None,
        },
        InstanceChangeV1::EndLease(id) => leased(*id),
        InstanceChangeV1::Deregister(key) => RegistrationSubjectV1::Instance(key.folded()),
        _ => return None,
    };
    Some((service_key(scope, service), subject))
}

/// A change that a client has made through this agent.
pub(in crate::leases) struct ClientChange<'a> {
    pub(in crate::leases) key: &'a EntryKey,
    pub(in crate::leases) scope: &'a ClientScope,
    pub(in crate::leases) change: &'a InstanceChangeV1,
    pub(in crate::leases) target: &'a ChangeTarget,
}

impl OwnedTable {
    /// Records a change that the leader has committed, with the registration from its reply.
    pub(in crate::leases) fn on_committed(
        &mut self,
        made: &ClientChange<'_>,
        stored: Option<CatalogRegistration>,
        now: Moment,
    ) {
        let old = self.get(made.key);
        let has_room = old.is_some() || self.has_room();
        let was_unwritten = old.is_some_and(OwnedRegistration::is_unwritten);
        // After an outage, peers may still show older changes, and a restore would undo this one.
        let is_kept = was_unwritten || !self.phase.is_normal();
        // Nobody owns a persistent instance, so it only concerns the other registrations of its service.
        let is_persistent =
            matches!(made.change, InstanceChangeV1::Register(new) if new.lease.is_none());
        if is_persistent && !is_kept && !self.services.contains_key(&made.key.0) {
            return;
        }

        let Some(mut entry) = self.entry_for(made, old, stored.as_ref(), now) else { return };
        if is_kept || entry.rows.is_empty() {
            self.add_accepted_change(&mut entry, made, old, now);
        }
        if !(was_unwritten && entry.rows.is_empty()) {
            entry.on_written(is_kept, now.instant);
        }

        let is_single = matches!(made.key.1, RegistrationSubjectV1::Instance(_));
        if is_kept || is_single {
            self.take_from_others(made.key, &entry);
        }
        let stays = match stored {
            Some(stored) => entry.on_catalog(made.key, stored, &self.node, now),
            None => entry.has_lease() || entry.accepted.is_some(),
        };
        match stays && has_room {
            true => self.insert(made.key.clone(), entry),
            false => self.remove(made.key),
        }
    }

    /// Accepts a change without the leader, unless the table is full or the leader would refuse its
    /// characters. `now` has the time at which the client has made it.
    pub(in crate::leases) fn accept(
        &mut self,
        made: &ClientChange<'_>,
        now: Moment,
    ) -> Result<(), RpcError> {
        let old = self.get(made.key);
        if let InstanceChangeV1::Register(new) = made.change {
            let stored = |key: &InstanceKeyV1| {
                let found = old?.rows.iter().find(|row| row.key() == *key)?;
                Some(Arc::clone(&found.rows.service))
            };
            characters::check_instances(new, stored)
                .map_err(|text| RpcError::Rejected(Rejection::Other(text)))?;
        }

        let mut entry = self.entry_for(made, old, None, now).ok_or(RpcError::Leaving)?;
        self.add_accepted_change(&mut entry, made, old, now);

        if !self.has_room() && old.is_none_or(|old| entry.size() > old.bytes) {
            return Err(RpcError::Busy);
        }

        self.take_from_others(made.key, &entry);
        self.insert(made.key.clone(), entry);
        Ok(())
    }

    /// See [`InstanceRegistrar::leases_without_connection`](crate::leases::InstanceRegistrar::leases_without_connection).
    pub(in crate::leases) fn leases_without_connection(
        &self,
        scope: &ClientScope,
        service: &str,
        is_meant: &dyn Fn(&CatalogInstance) -> bool,
    ) -> Option<Vec<InstanceLeaseV1>> {
        let entries = self.services.get(&service_key(scope, service));
        let holders = entries.into_iter().flat_map(BTreeMap::values);
        let holders = Vec::from_iter(holders.filter(|entry| entry.rows.iter().any(is_meant)));
        if holders.iter().any(|entry| entry.is_connected()) {
            return None;
        }

        let own = holders.iter().filter(|entry| entry.token.as_ref() == Some(&scope.token));
        Some(own.filter_map(|entry| entry.terms).collect())
    }

    /// Returns the registration after a change. `None` if it has instances of a connection that has closed
    /// meanwhile.
    fn entry_for(
        &self,
        ClientChange { scope, change, target, .. }: &ClientChange<'_>,
        old: Option<&OwnedRegistration>,
        stored: Option<&CatalogRegistration>,
        now: Moment,
    ) -> Option<OwnedRegistration> {
        let old_rows = old.map_or(&[][..], |old| &old.rows);
        let mut entry = OwnedRegistration::new(
            scope.kind,
            Some(Name::clone(&scope.token)),
            Name::clone(&target.service),
            now.instant,
        );
        if let InstanceChangeV1::Register(new) = change {
            entry.terms = new.lease;
            entry.rows = match stored.filter(|it| it.instances.len() >= new.instances.len()) {
                Some(stored) => stored.instances.clone(),
                None => rows::expected_rows(scope.kind, new, &self.node, old_rows, now.wall_ms),
            };
        }

        entry.liveness = match &target.connection {
            _ if entry.rows.is_empty() || entry.terms.is_none() => ClientLiveness::Unneeded,
            Some(connection) if connection.strong_count() == 0 => return None,
            Some(connection) => ClientLiveness::Connected(connection.clone()),
            None => ClientLiveness::Beating,
        };
        Some(entry)
    }

    /// Records in the result of [`OwnedTable::entry_for`] that the catalog lacks the change.
    fn add_accepted_change(
        &self,
        entry: &mut OwnedRegistration,
        ClientChange { key, change, target, .. }: &ClientChange<'_>,
        old: Option<&OwnedRegistration>,
        now: Moment,
    ) {
        let mut removed: Vec<InstanceKeyV1> = old.into_iter().flat_map(|old| old.keys()).collect();
        let has_own_keys = !removed.is_empty();
        // The adapter does not know the keys that a repair or the leader has chosen.
        if !has_own_keys {
            removed.clone_from(&target.replaced);
        }
        if matches!(change, InstanceChangeV1::EndLease(_)) {
            // A late request can make a connection that its client has given up seem newer than the open one.
            let keeps = |other: &OwnedRegistration| !has_own_keys || other.is_connected();
            removed.retain(|instance| !self.others_with(key, instance).any(keeps));
        }
        let old_change = old.and_then(|old| old.accepted.as_deref());
        removed.extend(old_change.into_iter().flat_map(|it| it.removed.iter().cloned()));
        if let InstanceChangeV1::Deregister(instance) = change {
            removed.push(instance.clone());
        }
        if !removed.is_empty() {
            let mut seen: BTreeSet<_> = entry.keys().map(|key| key.folded()).collect();
            removed.retain(|key| seen.insert(key.folded()));
        }

        let unwritten = old_change.filter(|_| old.is_some_and(OwnedRegistration::is_unwritten));
        entry.accepted = Some(Box::new(AcceptedChange {
            service: Name::clone(&target.service),
            accepted_ms: now.wall_ms,
            removed,
            removed_ms: removal_ms(old, target, now.wall_ms),
            taken_over_ms: unwritten
                .filter(|_| matches!(key.1, RegistrationSubjectV1::Lease(_)))
                .map(|it| it.taken_over_ms.unwrap_or(it.accepted_ms)),
            end: None,
        }));
        entry.needs_writing();
    }

    /// Returns the registrations apart from `key` that have an instance, as that of a client's next
    /// connection does.
    fn others_with(
        &self,
        key: &EntryKey,
        instance: &InstanceKeyV1,
    ) -> impl Iterator<Item = &OwnedRegistration> {
        let entries = self.services.get(&key.0).into_iter().flatten();
        let others = entries.filter(|(subject, _)| **subject != key.1).map(|(_, entry)| &**entry);
        others.filter(|entry| entry.keys().any(|key| key.folded() == instance.folded()))
    }

    /// Lets the other registrations of a service follow a change of their instances: those with a lease
    /// lose them, and earlier removals no longer hide them.
    fn take_from_others(&mut self, key: &EntryKey, entry: &OwnedRegistration) {
        let registered: BTreeSet<_> = entry.keys().map(|key| key.folded()).collect();
        let taken = match &key.1 {
            RegistrationSubjectV1::Lease(_) => registered.clone(),
            RegistrationSubjectV1::Instance(_) if !registered.is_empty() => BTreeSet::new(),
            RegistrationSubjectV1::Instance(removed) => [removed.clone()].into(),
        };
        let is_concerned = |other: &OwnedRegistration| {
            let mut removed = other.accepted.iter().flat_map(|it| &it.removed);
            other.kind == entry.kind
                && (!other.is_connected() && other.keys().any(|key| taken.contains(&key.folded()))
                    || removed.any(|key| registered.contains(&key.folded())))
        };
        let others = self.services.get(&key.0).into_iter().flatten();
        let others = others.filter(|(subject, other)| **subject != key.1 && is_concerned(other));
        for subject in Vec::from_iter(others.map(|(subject, _)| subject.clone())) {
            self.update(&(key.0.clone(), subject), |other| {
                let had_rows = !other.rows.is_empty();
                if other.terms.is_some() && !other.is_connected() {
                    other.give_up(&taken);
                }
                if let Some(accepted) = &mut other.accepted {
                    accepted.removed.retain(|key| !registered.contains(&key.folded()));
                }
                if other.is_unwritten() {
                    other.needs_writing();
                }
                !had_rows || !other.rows.is_empty()
            });
        }
    }
}

/// Returns the time that peers get for the removal of instances from a registration. A connection removes
/// only what it has registered itself, so a later registration through another one must stay.
fn removal_ms(old: Option<&OwnedRegistration>, target: &ChangeTarget, wall_ms: u64) -> u64 {
    let of_connection = old.filter(|old| {
        target.connection.is_some() || matches!(old.liveness, ClientLiveness::Connected(_))
    });
    let details = of_connection.iter().flat_map(|old| &old.rows).flat_map(|row| &row.details);
    match details.map(|details| details.updated_ms).max() {
        // The client's earlier connections are over, even if their agents' clocks are ahead.
        Some(time) if target.connection.as_ref().is_some_and(|it| it.strong_count() > 0) => {
            (time + rt::millis(CLOCK_SKEW)).min(wall_ms).max(time)
        }
        Some(time) => time,
        None => wall_ms,
    }
}
