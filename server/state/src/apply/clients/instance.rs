//! Changes instances and the settings of services.

use std::sync::Arc;

use model::catalog::maintenance::{is_drain, is_request};
use model::command::Outcome;
use model::instance::{
    InstanceChangeV1, InstanceCommandV1, InstanceEditV1, InstanceRegistrationV1, NewInstanceV1,
};
use model::row::{
    ClientKindV1, InstanceDetailsV1, InstanceKeyV1, InstanceOverrideV1, InstanceStatusV1,
    KeptOverrideV1, LeaseKeyV1, NodeV1, ServiceSettingsV1, ServiceV1,
};
use model::{AclId, Name};

use super::plan::{self, ChangeVerdict};
use crate::apply::ApplyContext;
use crate::fold::fold;
use crate::table::registration_of;
use crate::versions;

/// Time for which the override of an instance of Nacos outlasts the instance, in milliseconds.
const KEPT_OVERRIDE_MS: u64 = 60_000;

/// Where an instance is stored, and the details that it has before a change.
struct InstancePlace<'a> {
    /// In lower case.
    key: &'a InstanceKeyV1,
    /// The name of its node, as the node's row spells it.
    node: Name,
    old: Option<Arc<InstanceDetailsV1>>,
}

/// When a change is made.
#[derive(Clone, Copy)]
pub(super) struct InstanceWrite {
    /// In Unix milliseconds.
    pub(super) wall_ms: u64,
    /// The state version.
    pub(super) version: u32,
}

impl ApplyContext<'_> {
    /// Applies the changes that are still needed and allowed. The leader has already told the
    /// others apart, so this skips only changes that a concurrent write has overtaken.
    pub(in crate::apply) fn instances(
        &mut self,
        command: &InstanceCommandV1,
        wall_ms: u64,
        version: u32,
    ) -> Outcome {
        self.remove_expired_overrides();
        let write = InstanceWrite { wall_ms, version };
        for change in &command.changes {
            if plan::judge(self.space, command.kind, change) == ChangeVerdict::Needed {
                self.change_instances(command.kind, command.owner, change, write);
            }
        }
        Outcome::Done
    }

    pub(in crate::apply) fn remove_expired_overrides(&mut self) {
        let expired: Vec<_> =
            self.space.clients.kept_overrides.expired(self.now_ms).cloned().collect();
        expired.iter().for_each(|key| _ = self.take_kept_override(key));
    }

    /// Applies a change that is needed.
    pub(super) fn change_instances(
        &mut self,
        kind: Option<ClientKindV1>,
        owner: Option<AclId>,
        change: &InstanceChangeV1,
        write: InstanceWrite,
    ) {
        match (change, kind) {
            (InstanceChangeV1::Register(registration), Some(kind)) => {
                self.register_instances(kind, owner, registration, write);
            }
            (InstanceChangeV1::EndLease(id), Some(kind)) => {
                self.end_client_lease(LeaseKeyV1 { kind, id: *id });
            }
            (InstanceChangeV1::Register(_) | InstanceChangeV1::EndLease(_), None) => {}
            (InstanceChangeV1::Deregister(key), _) => {
                self.remove_service(&fold(&key.node), &fold(&key.id));
            }
            (InstanceChangeV1::Edit(key, edits), _) => {
                self.edit_instance(&key.folded(), edits, write);
            }
            (InstanceChangeV1::PrepareOverride(key, edits), _) => {
                self.prepare_override(key.folded(), edits, write);
            }
            (InstanceChangeV1::PutSettings(row), _) => {
                self.set_settings(&row.name, Some(row), write);
            }
            (InstanceChangeV1::DeleteSettings(name), _) => {
                self.set_settings(name, None, write);
            }
        }
    }

    fn register_instances(
        &mut self,
        kind: ClientKindV1,
        owner: Option<AclId>,
        registration: &InstanceRegistrationV1,
        write: InstanceWrite,
    ) {
        if let Some(lease) = plan::stored_lease(kind, registration) {
            let key = LeaseKeyV1 { kind, id: lease.id };
            self.grant_client_lease(key, lease.ttl_ms, lease.grace_ms, owner);
        }
        if plan::is_outdated(self.space, kind, registration) {
            return;
        }
        let replaced = plan::replaced(self.space, kind, registration);
        // Eureka's override belongs to the id of an instance, so it follows to another address.
        let moved = replaced.first().filter(|_| kind == ClientKindV1::Eureka);
        let moved = moved.and_then(|key| self.space.clients.details.get(key)?.overrides.clone());
        for new in &registration.instances {
            let key = new.key.folded();
            let old = self.space.clients.details.get(&key).cloned();
            let mut details = plan::registered(kind, registration, new, old.as_deref());
            if old.is_none() {
                let kept = self.take_kept_override(&key).map(|kept| kept.overrides.clone().into());
                details.overrides = kept.or_else(|| moved.clone());
            }
            let node = self.node_name(&key).unwrap_or_else(|| self.create_node(new));
            let place = InstancePlace { key: &key, node, old };
            self.store_instance(place, details, plan::registered_service(new), write);
        }
        replaced.iter().for_each(|gone| self.remove_service(&gone.node, &gone.id));
    }

    /// Returns the name of an instance's node, as its row spells it. `key` is in lower case.
    fn node_name(&self, key: &InstanceKeyV1) -> Option<Name> {
        self.space.nodes.get(&key.node).map(|row| Name::clone(&row.name))
    }

    /// Creates the node for an instance, and returns its name.
    fn create_node(&mut self, new: &NewInstanceV1) -> Name {
        self.put_node(NodeV1 {
            name: Name::clone(&new.key.node),
            address: Name::clone(&new.address),
            meta: Some([("external-node".into(), "true".into())].into()),
            create_index: self.index,
            modify_index: self.index,
            ..NodeV1::default()
        });
        Name::clone(&new.key.node)
    }

    /// Edits the details of an instance, and makes its rows follow them. `key` is in lower case.
    fn edit_instance(
        &mut self,
        key: &InstanceKeyV1,
        edits: &[InstanceEditV1],
        write: InstanceWrite,
    ) {
        let old = self.space.clients.details.get(key).cloned();
        let details = old.as_ref().and_then(|old| plan::edited(old, edits));
        let service = self.space.services.get(&key.node, &key.id).cloned();
        let Some((details, service)) = details.zip(service) else { return };
        let Some(node) = self.node_name(key) else { return };

        // An operator can also end a maintenance that was begun through Consul's API.
        let sets_status = edits.iter().any(|it| matches!(it, InstanceEditV1::OverrideStatus(_)));
        let ends_drain = details.overridden_status() != Some(InstanceStatusV1::OutOfService)
            && self.has_drain_check(&details, write);
        if sets_status && (ends_drain || !details.is_taken_out()) {
            self.remove_check(&key.node, &fold(&plan::maintenance_check(&details).id));
        }
        let place = InstancePlace { key, node, old };
        self.store_instance(place, details, ServiceV1::clone(&service), write);
    }

    /// Stores the details of an instance, and the rows that follow from them.
    /// `base` has the other fields of the service. Rows that do not change keep their indexes.
    fn store_instance(
        &mut self,
        InstancePlace { key, node, old }: InstancePlace<'_>,
        mut details: InstanceDetailsV1,
        base: ServiceV1,
        write: InstanceWrite,
    ) {
        let was_taken_out = old.as_ref().is_some_and(|old| old.is_taken_out());
        let (details, service) = match old {
            Some(old) if *old == details => {
                let service = plan::service_row(self.space, &old, base);
                (old, self.register_service(&node, &service))
            }
            old => {
                if old.is_none() {
                    (details.registered_ms, details.create_index) = (write.wall_ms, self.index);
                }
                (details.updated_ms, details.modify_index) = (write.wall_ms, self.index);
                let details = self.put_details(details);
                let stored = self.space.services.get(&key.node, &key.id);
                let create_index = stored.map_or(self.index, |stored| stored.create_index);
                let service = plan::service_row(self.space, &details, base);
                let (node, modify_index) = (Name::clone(&node), self.index);
                let service = ServiceV1 { node, create_index, modify_index, ..service };
                (details, self.put_service(service))
            }
        };

        self.register_check_of(Some(&service), &node, plan::health_check(self.space, &details));
        if (was_taken_out || details.is_taken_out()) && self.has_drain_check(&details, write) {
            return;
        }
        if details.is_taken_out() {
            self.register_check(&node, &plan::maintenance_check(&details));
        } else if was_taken_out {
            self.remove_check(&key.node, &fold(&plan::maintenance_check(&details).id));
        }
    }

    /// Whether an operator has drained the instance with a check, which its status leaves alone.
    fn has_drain_check(&self, details: &InstanceDetailsV1, write: InstanceWrite) -> bool {
        let id = fold(&plan::maintenance_check(details).id);
        let stored = self.space.checks.get(&fold(&details.key.node), &id);
        write.version >= versions::STATUS_KEEPS_DRAIN
            && stored.is_some_and(|check| is_request(check) && is_drain(check))
    }

    /// Makes the check of an instance follow its details and its lease. `key` is in lower case.
    pub(super) fn update_health(&mut self, key: &InstanceKeyV1) {
        if let Some((node, details)) = self.node_name(key).zip(self.space.clients.details.get(key))
        {
            let check = plan::health_check(self.space, details);
            self.register_check(&node, &check);
        }
    }

    pub(super) fn put_details(&mut self, row: InstanceDetailsV1) -> Arc<InstanceDetailsV1> {
        let row = self.interned(row);
        let before = self.space.clients_mut().details.put(Arc::clone(&row));
        self.left_details.extend(before.clone().filter(|old| old.lease_key() != row.lease_key()));
        self.changed(before, Some(Arc::clone(&row)));
        self.touch_version(&row);
        row
    }

    /// Removes the details of an instance that was removed. `node` and `id` are in lower case.
    pub(in crate::apply) fn remove_details(&mut self, node: &Name, id: &Name) {
        let key = InstanceKeyV1 { node: Name::clone(node), id: Name::clone(id) };
        let Some(old) = self.space.clients.details.get(&key).cloned() else { return };
        self.space.clients_mut().details.remove(&key);
        self.changed(Some(Arc::clone(&old)), None);
        if let Some(set) = old.overrides.as_ref().filter(|_| old.kind == ClientKindV1::Nacos) {
            self.keep_override(key, (**set).clone());
        }
        self.left_details.push(old);
    }

    /// Edits the override of an instance that need not exist. `key` is in lower case.
    fn prepare_override(
        &mut self,
        key: InstanceKeyV1,
        edits: &[InstanceEditV1],
        write: InstanceWrite,
    ) {
        if self.space.clients.details.get(&key).is_some() {
            return self.edit_instance(&key, edits, write);
        }
        match plan::prepared(self.space, &key, edits) {
            Some(set) if set != InstanceOverrideV1::default() => self.keep_override(key, set),
            _ => _ = self.take_kept_override(&key),
        }
    }

    fn keep_override(&mut self, key: InstanceKeyV1, overrides: InstanceOverrideV1) {
        let until_ms = self.now_ms.saturating_add(KEPT_OVERRIDE_MS);
        let kept = Arc::new(KeptOverrideV1 { key, overrides, until_ms });
        let before = self.space.clients_mut().kept_overrides.put(Arc::clone(&kept));
        self.changed(before, Some(kept));
    }

    fn take_kept_override(&mut self, key: &InstanceKeyV1) -> Option<Arc<KeptOverrideV1>> {
        let kept = self.space.clients_mut().kept_overrides.remove(key)?;
        self.changed(Some(Arc::clone(&kept)), None);
        Some(kept)
    }

    /// Ends the leases and removes the nodes that have lost their last instance. Runs after the
    /// command, because a later change may need them, and a transaction may be undone.
    pub(in crate::apply) fn remove_vacated(&mut self) {
        for old in std::mem::take(&mut self.left_details) {
            self.touch_version(&old);
            self.end_version_if_vacant(&registration_of(&old));
            let details = &self.space.clients.details;
            if let Some(lease) = old.lease_key().filter(|lease| lease.kind.has_instances())
                && details.of_lease(lease).next().is_none()
            {
                self.end_client_lease(lease);
            }
            self.remove_node_if_unused(&fold(&old.key.node));
        }
    }

    /// Removes a node that stands for an address, if nothing is left on it. `node` is in lower case.
    pub(in crate::apply) fn remove_node_if_unused(&mut self, node: &Name) {
        let is_used = self.space.nodes.get(node).is_none_or(|row| row.id.is_some())
            || self.space.services.on_node(node).next().is_some()
            || self.space.checks.on_node(node).next().is_some()
            || self.space.sessions.on_node(node).next().is_some();
        if !is_used {
            self.remove_node(node);
        }
    }

    /// Stores or deletes the settings of a service, and gives its instances the new threshold.
    fn set_settings(&mut self, name: &Name, new: Option<&ServiceSettingsV1>, write: InstanceWrite) {
        let (name, index) = (fold(name), self.index);
        let settings = &mut self.space.clients_mut().settings;
        let before = settings.remove(&name);
        let create_index = before.as_ref().map_or(index, |old| old.create_index);
        let after = new.map(|new| {
            Arc::new(ServiceSettingsV1 { create_index, modify_index: index, ..new.clone() })
        });
        if let Some(row) = &after {
            settings.insert(Name::clone(&name), Arc::clone(row));
        }
        let [old, new] = [&before, &after]
            .map(|row| row.as_ref().map_or(Name::default(), |it| it.protection_threshold.clone()));
        self.changed(before, after);
        if old != new {
            let rows = self.space.services.named_with_keys(&name);
            let keys: Vec<_> = rows.map(|(names, _)| names.instance_key()).collect();
            keys.iter().for_each(|key| self.edit_instance(key, &[], write));
        }
    }
}
