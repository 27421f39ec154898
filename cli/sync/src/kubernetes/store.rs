//! The current objects of the cluster, indexed so that an event costs only as much as its Service.

use std::collections::{BTreeMap, BTreeSet};

use model::Name;

use super::export;
use super::import::{self, ImportSettings, NodeAddresses};
use super::objects::{ObjectKey, ServiceObjects, ServiceRecord, SliceRecord};
use super::watch::ClusterEvent;
use crate::services::record::ObservedInstances;

pub(super) struct ObjectStore {
    pub(super) settings: ImportSettings,
    /// Whether the sync deletes the Services that it has created.
    pub(super) is_cleanup: bool,
    services: BTreeMap<ObjectKey, ServiceObjects>,
    /// The Service of each EndpointSlice. It is a label, and so can change.
    slice_services: BTreeMap<ObjectKey, ObjectKey>,
    /// The Services to import with their names, by that name in lower case, as the catalog compares it.
    imports: BTreeMap<String, BTreeMap<ObjectKey, Name>>,
    nodes: NodeAddresses,
}

impl ObjectStore {
    pub(super) fn new(settings: ImportSettings, is_cleanup: bool) -> Self {
        let (services, slice_services, imports, nodes) = Default::default();
        Self { settings, is_cleanup, services, slice_services, imports, nodes }
    }

    /// Returns the names of the services whose observations may have changed.
    pub(super) fn apply(&mut self, event: ClusterEvent) -> BTreeSet<Name> {
        match event {
            ClusterEvent::Service(key, service) => self.set_service(&key, service),
            ClusterEvent::Slice(key, slice) => self.set_slice(key, slice),
            ClusterEvent::Node(name, address) => self.set_node(name, address),
            ClusterEvent::Listed => BTreeSet::new(),
        }
    }

    pub(super) fn names(&self) -> BTreeSet<Name> {
        self.services.keys().flat_map(|key| self.names_of(key)).collect()
    }

    /// Returns the objects with this name in the namespace to which the sync exports.
    pub(super) fn at_home(&self, name: &str) -> Option<&ServiceObjects> {
        self.services.get(&ObjectKey { namespace: self.settings.home.clone(), name: name.into() })
    }

    /// Returns the copies of a service, and its originals if they are wanted.
    pub(super) fn observe(&self, name: &str, wants_originals: bool) -> ObservedInstances {
        let mut observation = ObservedInstances::known(Vec::new());
        if let Some(rivals) = self.imports.get(&name.to_lowercase()).filter(|_| wants_originals) {
            let rivals = rivals.iter().filter_map(|(key, name)| {
                let objects = self.services.get(key)?;
                let (service, slices) = (objects.service.as_ref()?, &objects.slices);
                Some(import::SourceService { key, name, service, slices })
            });
            observation = import::observe(name, rivals.collect(), &self.settings, &self.nodes);
        }
        if let (Some(instances), Some(objects)) = (&mut observation.instances, self.at_home(name)) {
            instances.extend(export::copies(objects, self.is_cleanup));
        }
        observation
    }

    fn set_service(&mut self, key: &ObjectKey, service: Option<ServiceRecord>) -> BTreeSet<Name> {
        let mut changed = self.names_of(key);
        if let Some(old) = self.import_name(key).map(|name| name.to_lowercase())
            && let Some(rivals) = self.imports.get_mut(&old)
        {
            rivals.remove(key);
            if rivals.is_empty() {
                self.imports.remove(&old);
            }
        }
        self.edit(key, |objects| objects.service = service);
        if let Some(name) = self.import_name(key) {
            self.imports.entry(name.to_lowercase()).or_default().insert(key.clone(), name);
        }
        changed.extend(self.names_of(key));
        changed
    }

    fn set_slice(&mut self, key: ObjectKey, slice: Option<SliceRecord>) -> BTreeSet<Name> {
        let mut changed = BTreeSet::new();
        if let Some(old) = self.slice_services.remove(&key) {
            self.edit(&old, |objects| drop(objects.slices.remove(&key.name)));
            changed.extend(self.names_of(&old));
        }
        if let Some(slice) = slice {
            let new = ObjectKey { namespace: key.namespace.clone(), name: slice.service.clone() };
            self.edit(&new, |objects| drop(objects.slices.insert(key.name.clone(), slice)));
            changed.extend(self.names_of(&new));
            self.slice_services.insert(key, new);
        }
        changed
    }

    /// Nodes report their status often, but rarely come or go. Only that looks at all Services.
    fn set_node(&mut self, node: Name, address: Option<Name>) -> BTreeSet<Name> {
        let old = match &address {
            Some(address) => self.nodes.insert(node.clone(), address.clone()),
            None => self.nodes.remove(&node),
        };
        if old == address {
            return BTreeSet::new();
        }
        let users = self.services.iter().filter(|(_, objects)| {
            let mut endpoints = objects.slices.values().flat_map(|slice| &slice.endpoints);
            endpoints.any(|endpoint| endpoint.node.as_ref() == Some(&node))
        });
        users.flat_map(|(key, _)| self.names_of(key)).collect()
    }

    fn edit(&mut self, key: &ObjectKey, edit: impl FnOnce(&mut ServiceObjects)) {
        let objects = self.services.entry(key.clone()).or_default();
        edit(objects);
        if objects.service.is_none() && objects.slices.is_empty() {
            self.services.remove(key);
        }
    }

    fn import_name(&self, key: &ObjectKey) -> Option<Name> {
        self.settings.import_name(key, self.services.get(key)?.service.as_ref()?)
    }

    /// Returns the names of the services that depend on a Service.
    fn names_of(&self, key: &ObjectKey) -> BTreeSet<Name> {
        let rivals = self.import_name(key).and_then(|name| self.imports.get(&name.to_lowercase()));
        let of_copies = (key.namespace == self.settings.home).then_some(&key.name);
        rivals.into_iter().flat_map(BTreeMap::values).chain(of_copies).cloned().collect()
    }
}
