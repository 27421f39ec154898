//! Services that belong to containers.
//!
//! A container changes only the services and checks that it has registered itself. Clients and
//! configuration files can replace these. No change waits for the disk, because Docker still knows
//! the containers after a crash.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Name;
use model::timeline::CauseV1;
use tokio::time::Instant;

use super::activity::own_removal;
use super::entry::{DefinitionSource, ServiceEntry};
use super::state::LocalState;
use super::status::output;
use super::store::RowEdit;
use super::sync::diff::SERVER_SERVICE;
use super::{LocalError, LocalRegistry};
use crate::definition::{ContainerId, ServiceDefinition};

impl LocalRegistry {
    /// Returns the ids of all services that belong to containers, each with its container.
    pub(crate) fn container_services(&self) -> Vec<(ContainerId, Name)> {
        let state = self.state();
        let of_containers = state.services.iter().filter_map(|(id, entry)| match entry.source {
            DefinitionSource::Container(container) => Some((container, Arc::clone(id))),
            DefinitionSource::File | DefinitionSource::Api => None,
        });
        of_containers.collect()
    }

    /// Returns a service together with its origin.
    pub(crate) fn service_entry(&self, id: &str) -> Option<ServiceEntry> {
        self.state().services.get(id).cloned()
    }

    /// Returns the definition of a service, if it belongs to this container.
    pub(crate) fn container_service(
        &self,
        container: ContainerId,
        id: &str,
    ) -> Option<ServiceDefinition> {
        self.state().container_service(container, id)
    }

    /// Registers or updates a service of a container. Checks that have not changed keep their
    /// timers.
    pub(crate) fn put_container_service(
        &self,
        container: ContainerId,
        definition: ServiceDefinition,
    ) -> Result<(), LocalError> {
        for check in &definition.checks {
            self.permit(check, DefinitionSource::Container(container))?;
        }
        let (id, now) = (Arc::clone(&definition.service.id), self.clock().now());
        self.change(|state| {
            state.check_service_characters(&definition)?;
            let is_new = !state.services.contains_key(&id);
            let edits = state.put_container_service(container, definition, now)?;
            if is_new {
                state.unsynced.claim(&id, now);
            }
            Ok(edits)
        })?;
        Ok(())
    }

    /// Removes a service if it belongs to this container. Returns whether it did.
    pub(crate) fn remove_container_service(&self, container: ContainerId, id: &str) -> bool {
        let removed = self.change(|state| match state.services.get(id) {
            Some(entry) if entry.source == DefinitionSource::Container(container) => {
                state.deregister(own_removal(id, CauseV1::ContainerGone))
            }
            _ => Err(LocalError::UnknownService(id.to_owned())),
        });
        removed.is_ok()
    }
}

impl LocalState {
    fn container_service(&self, container: ContainerId, id: &str) -> Option<ServiceDefinition> {
        let source = DefinitionSource::Container(container);
        let entry = self.services.get(id).filter(|entry| entry.source == source)?;
        let own = self.checks_of(id).filter(|(_, check)| check.source == source);
        Some(ServiceDefinition {
            service: entry.row.as_ref().clone(),
            checks: own.map(|(_, check)| check.definition.as_ref().clone()).collect(),
            token: entry.token.clone(),
            sidecar: None,
            is_sidecar: false,
            namespace: Name::default(),
            awaits_home: false,
        })
    }

    pub(super) fn put_container_service(
        &mut self,
        container: ContainerId,
        mut definition: ServiceDefinition,
        now: Instant,
    ) -> Result<Vec<RowEdit>, LocalError> {
        let (source, id) =
            (DefinitionSource::Container(container), Arc::clone(&definition.service.id));
        if id.eq_ignore_ascii_case(SERVER_SERVICE)
            || self.services.get(&id).is_some_and(|entry| entry.source != source)
        {
            return Err(LocalError::Taken { what: "service", id: id.to_string() });
        }
        let own = self.checks_of(&id).filter(|(_, check)| check.source == source);
        let mut obsolete: BTreeSet<Name> = own.map(|(id, _)| Arc::clone(id)).collect();
        let output_bytes = if self.rules.discard_output { 0 } else { self.rules.output_bytes_max };
        for mut check in std::mem::take(&mut definition.checks) {
            check.token.clone_from(&definition.token);
            check.check.node = Arc::clone(&self.node.name);
            check.check.output = output::head(&check.check.output, output_bytes).into();
            obsolete.remove(&check.check.id);
            match self.checks.get(&check.check.id) {
                Some(old) if old.row.service_id != id => {
                    return Err(LocalError::Taken { what: "check", id: old.row.id.to_string() });
                }
                // A client has replaced the check, or it has not changed.
                Some(old) if old.source != source || *old.definition == check => {}
                _ => definition.checks.push(check),
            }
        }
        let before = self.version();
        let mut edits = self.add_service(definition, source, false, now)?;
        for check in obsolete {
            edits.extend(self.remove_check(&check)?);
        }
        if self.version() != before {
            let stored = self.container_service(container, &id).map(Box::new);
            edits.extend(stored.map(|stored| RowEdit::PutContainerService(container, stored)));
        }
        Ok(edits)
    }
}
