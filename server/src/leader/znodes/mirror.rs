//! Finds the changes that make the catalog follow the registrations in znodes (no I/O).
//!
//! Each registration is one instance, whose record is the path of its znode. The instance of an
//! ephemeral znode belongs to the znode's session, so both go in the same log entry. After a first
//! comparison of everything, only the znodes that the history names are looked at.

use std::collections::{BTreeMap, BTreeSet};

use model::history::{ChangesRead, HistoryOp, RowChange, TopicV1};
use model::instance::{InstanceChangeV1, InstanceLeaseV1};
use model::row::{ClientKindV1, InstanceKeyV1};
use model::rpc::Body;
use model::{LogIndex, Name};
use state::{ChangeVerdict, State, query_revisions};

use super::registration::{registration, service_folder};
use crate::config::ZnodeServices;

/// Follows the registrations of one namespace.
#[derive(Debug, Default)]
pub(super) struct CatalogMirror {
    pub(super) sources: Vec<ZnodeServices>,
    /// The revision up to which changes were returned. `None` if everything must be compared.
    revision: Option<LogIndex>,
    /// The instance of each znode.
    instances: BTreeMap<Name, InstanceKeyV1>,
}

impl CatalogMirror {
    /// Makes the next call of [`CatalogMirror::changes`] compare everything.
    pub(super) fn forget(&mut self) {
        self.revision = None;
    }

    /// Returns the changes that the catalog needs. The caller must apply them in order, or else call
    /// [`CatalogMirror::forget`].
    pub(super) fn changes(&mut self, state: &State, namespace: &str) -> Vec<InstanceChangeV1> {
        let paths = self.changed_paths(state, namespace);
        let paths = paths.unwrap_or_else(|| self.all_paths(state, namespace));
        self.revision = Some(state.znode_revision(namespace));
        let mut changes: Vec<InstanceChangeV1> = Vec::new();
        for path in paths {
            let wanted = self.wanted(state, namespace, &path);
            let key = wanted.as_ref().map(|(key, _)| key);
            let old = match key {
                Some(key) => self.instances.insert(path, key.clone()),
                None => self.instances.remove(&path),
            };
            changes.extend(old.filter(|old| Some(old) != key).map(InstanceChangeV1::Deregister));
            changes.extend(wanted.map(|(_, change)| change));
        }
        let (tables, kind) = (state.clients(namespace), Some(ClientKindV1::ZooKeeper));
        changes.retain(|change| tables.judge(kind, change) == ChangeVerdict::Needed);
        changes
    }

    /// Returns the paths of the registrations that have changed. `None` if the history lacks some.
    fn changed_paths(&self, state: &State, namespace: &str) -> Option<BTreeSet<Name>> {
        let read = HistoryOp::Changes(ChangesRead::new(TopicV1::Znodes, Some(self.revision?)));
        let found = query_revisions(state, namespace, &read.into()).ok()??;
        let Body::Changes(batch) = found.body else { return None };
        let changes = batch.entries.iter().flat_map(|entry| &entry.changes);
        let paths = changes.filter_map(|change| match change {
            RowChange::Znode(event) => {
                self.source_of(&event.path).map(|_| Name::clone(&event.path))
            }
            _ => None,
        });
        (batch.complete == batch.revision).then(|| paths.collect())
    }

    /// Returns the paths of all registrations, and those for which the catalog has an instance.
    fn all_paths(&mut self, state: &State, namespace: &str) -> BTreeSet<Name> {
        let details = state.clients(namespace).all_details();
        self.instances = details
            .filter(|details| details.kind == ClientKindV1::ZooKeeper)
            .map(|it| (Name::from(&*String::from_utf8_lossy(&it.record)), it.key.clone()))
            .collect();
        let tree = state.znodes(namespace);
        let rows = self.sources.iter().flat_map(|source| tree.descendants(&source.path));
        let paths = rows.map(|row| row.path()).filter(|path| self.source_of(path).is_some());
        paths.chain(self.instances.keys().cloned()).collect()
    }

    fn source_of(&self, path: &str) -> Option<&ZnodeServices> {
        self.sources.iter().find(|source| service_folder(source, path).is_some())
    }

    /// Returns the instance that the znode with this path describes, and its registration.
    fn wanted(
        &self,
        state: &State,
        namespace: &str,
        path: &str,
    ) -> Option<(InstanceKeyV1, InstanceChangeV1)> {
        let (source, row) = (self.source_of(path)?, state.znodes(namespace).get(path)?);
        let Some(mut new) = registration(source, path, &row.data().unwrap_or_default()) else {
            // The path is not logged, because Dubbo's URLs can contain secrets.
            let service = service_folder(source, path);
            tracing::debug!(namespace, service, "ignoring a znode that is no valid registration");
            return None;
        };
        // The session keeps its own TTL.
        new.lease =
            row.stat().kind.owner().map(|id| InstanceLeaseV1 { id, ttl_ms: 0, grace_ms: 0 });
        Some((new.instances.first()?.key.clone(), InstanceChangeV1::Register(new)))
    }
}
