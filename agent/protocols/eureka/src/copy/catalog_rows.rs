//! The rows of the catalog from which a copy is made, and what other agents say about them during an
//! outage (no I/O).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster::acl::Caller;
use cluster::merge::PeerReader;
use model::instance::CatalogInstance;
use model::row::InstanceKeyV1;
use model::{LogIndex, Name};

/// A change for the registry: an instance to list, or the key of one to remove.
pub(super) enum RowUpdate {
    Put(CatalogInstance),
    Remove(InstanceKeyV1),
}

/// The instances as the servers have them. All keys and names of services are in lower case.
#[derive(Default)]
pub(super) struct CatalogRows {
    rows: BTreeMap<InstanceKeyV1, CatalogInstance>,
    /// The services that peers speak about. It is empty except during an outage and just after it.
    followed: BTreeMap<Name, FollowedService>,
    /// The followed services that must be merged again.
    outdated: BTreeSet<Name>,
    /// Whether `rows` may have services that are not followed.
    has_unfollowed: bool,
    /// The index of the latest rows.
    pub(super) index: LogIndex,
    /// The age of the rows when they were loaded, unless a leader has confirmed them.
    pub(super) age: Option<Duration>,
    /// Decides which new instances are shown.
    caller: Option<Arc<Caller>>,
}

struct FollowedService {
    reader: PeerReader,
    /// Its instances in `rows`.
    known: BTreeSet<InstanceKeyV1>,
    /// The instances that the registry has got.
    shown: BTreeMap<InstanceKeyV1, CatalogInstance>,
    is_settled: bool,
}

pub(super) fn key_of(instance: &CatalogInstance) -> InstanceKeyV1 {
    instance.key().folded()
}

fn service_of(instance: &CatalogInstance) -> Name {
    instance.service().to_lowercase().into()
}

impl CatalogRows {
    /// Returns the keys of the instances that `selector` names: one, all of a node if it has no id, or
    /// all if it has no node either.
    pub(super) fn keys(&self, selector: &InstanceKeyV1) -> Vec<InstanceKeyV1> {
        let matches = |key: &&InstanceKeyV1| {
            (selector.node.is_empty() || key.node == selector.node)
                && (selector.id.is_empty() || key.id == selector.id)
        };
        let keys = self.rows.range(selector.clone()..).map(|(key, _)| key);
        keys.take_while(matches).cloned().collect()
    }

    /// Stores what the servers have sent. Returns the changes for the registry.
    pub(super) fn update(&mut self, updates: Vec<RowUpdate>, index: LogIndex) -> Vec<RowUpdate> {
        self.index = index;
        let mut direct = Vec::new();
        for update in updates {
            let (key, new) = match &update {
                RowUpdate::Put(new) => (key_of(new), Some(new)),
                RowUpdate::Remove(key) => (key.clone(), None),
            };
            let old = match new {
                Some(new) => self.rows.insert(key.clone(), new.clone()),
                None => self.rows.remove(&key),
            };
            // An instance that was written through this agent is read again when the feed names it.
            let mut is_direct = new.is_none() || new != old.as_ref();
            if !self.followed.is_empty() {
                let was_followed = old.is_some_and(|old| self.mark(&old, &key, false));
                is_direct = !new.map_or(was_followed, |new| self.mark(new, &key, true));
            }
            direct.extend(is_direct.then_some(update));
        }
        self.has_unfollowed |= !direct.is_empty();
        let mut updates = self.merge();
        updates.extend(direct);
        updates
    }

    /// Records whether the servers have an instance. Returns whether its service is followed.
    fn mark(&mut self, instance: &CatalogInstance, key: &InstanceKeyV1, is_known: bool) -> bool {
        let name = service_of(instance);
        let Some(service) = self.followed.get_mut(&name) else { return false };
        _ = if is_known { service.known.insert(key.clone()) } else { service.known.remove(key) };
        self.outdated.insert(name);
        true
    }

    /// Follows the services of the catalog and those in `names`, unless they are followed already.
    pub(super) fn follow(
        &mut self,
        names: Vec<Name>,
        reader: &mut dyn FnMut(&Name) -> Option<PeerReader>,
    ) {
        let mut new: BTreeMap<Name, BTreeMap<InstanceKeyV1, CatalogInstance>> =
            names.iter().map(|name| (name.to_lowercase().into(), BTreeMap::new())).collect();
        new.retain(|name, _| !self.followed.contains_key(name));
        let has_unfollowed = std::mem::take(&mut self.has_unfollowed);
        for (key, instance) in self.rows.iter().take_while(|_| has_unfollowed) {
            let name = service_of(instance);
            if !self.followed.contains_key(&name) {
                new.entry(name).or_default().insert(key.clone(), instance.clone());
            }
        }
        for (name, shown) in new {
            let Some(reader) = reader(&name) else { continue };
            let known = shown.keys().cloned().collect();
            let service = FollowedService { reader, known, shown, is_settled: false };
            self.outdated.insert(Name::clone(&name));
            self.followed.insert(name, service);
        }
    }

    /// Records that peers have said something new about a service.
    pub(super) fn on_report(&mut self, service: Name) {
        self.outdated.insert(service);
    }

    pub(super) fn set_caller(&mut self, caller: Option<Arc<Caller>>) {
        if self.caller.as_ref().map(Arc::as_ptr) != caller.as_ref().map(Arc::as_ptr) {
            self.caller = caller;
            self.outdated.extend(self.followed.keys().cloned());
        }
    }

    /// Whether waiting for peers would add no instance.
    pub(super) fn is_settled(&self) -> bool {
        self.followed.values().all(|service| service.is_settled)
    }

    /// Returns the changes for the registry that follow from what peers have said.
    pub(super) fn merge(&mut self) -> Vec<RowUpdate> {
        let mut updates = Vec::new();
        for name in std::mem::take(&mut self.outdated) {
            let Some(service) = self.followed.get_mut(&name) else { continue };
            let known: Vec<_> = service.known_in(&self.rows);
            let (mut merged, is_settled) =
                service.reader.instances(&known, self.index, self.age, self.caller.as_deref());
            merged.retain(|instance| service_of(instance) == name);
            service.is_settled = is_settled;
            service.show(merged, &mut updates);
        }
        removals_first(updates)
    }

    /// Stops following peers. Returns the changes that make the registry equal to the catalog.
    pub(super) fn forget_peers(&mut self) -> Vec<RowUpdate> {
        self.has_unfollowed = true;
        let mut updates = Vec::new();
        for mut service in std::mem::take(&mut self.followed).into_values() {
            service.show(service.known_in(&self.rows), &mut updates);
        }
        removals_first(updates)
    }
}

/// An instance can move from one service to another, and must not be removed afterwards.
fn removals_first(mut updates: Vec<RowUpdate>) -> Vec<RowUpdate> {
    updates.sort_by_key(|update| matches!(update, RowUpdate::Put(_)));
    updates
}

impl FollowedService {
    fn known_in(&self, rows: &BTreeMap<InstanceKeyV1, CatalogInstance>) -> Vec<CatalogInstance> {
        self.known.iter().filter_map(|key| rows.get(key)).cloned().collect()
    }

    fn show(&mut self, instances: Vec<CatalogInstance>, updates: &mut Vec<RowUpdate>) {
        let mut old = std::mem::take(&mut self.shown);
        for instance in instances {
            let key = key_of(&instance);
            if old.remove(&key).is_none_or(|old| old != instance) {
                updates.push(RowUpdate::Put(instance.clone()));
            }
            self.shown.insert(key, instance);
        }
        updates.extend(old.into_keys().map(RowUpdate::Remove));
    }
}
