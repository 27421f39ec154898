//! Takes services out of the catalog whose checks were critical for too long.
//!
//! A client's service is removed, and its program must register it again. No program would do that for a
//! service of a configuration file. So that one becomes *dormant*: the catalog lacks it, but it stays on this
//! agent, and returns when its check passes.
//!
//! A service that returns with its deleted namespace waits for its checks in the same way.

use std::collections::BTreeMap;

use model::Name;
use model::row::Status;
use model::timeline::CauseV1;
use tokio::time::Instant;

use super::activity::own_removal;
use super::entry::{CheckEntry, DefinitionSource};
use super::state::LocalState;
use super::store::RowEdit;
use super::sync::unsynced::{CatalogRemoval, SyncTarget};
use super::{LocalError, LocalRegistry};
use crate::definition::{Probe, sidecar_id, sidecar_parent};
use crate::problems;

impl LocalRegistry {
    /// Deregisters the services that have been critical for too long. Finds and removes them under
    /// one lock, so that a service that has just recovered is not removed. Does not wait until the
    /// change is on disk.
    pub(crate) fn reap(&self) {
        let now = self.clock().now();
        let reaped = self.change(|state| state.reap(now));
        problems::REAPING.note("", &reaped);
        if let Err(error) = reaped {
            tracing::warn!(namespace = self.logged_namespace(), %error,
                "cannot deregister services that were critical for too long; retrying");
        }
    }
}

impl LocalState {
    /// Returns the services with a check that has been critical for longer than
    /// `deregister_critical_after`, each with one such check.
    pub(crate) fn to_reap(&self, now: Instant) -> Vec<(Name, Name)> {
        let mut found = BTreeMap::new();
        for (id, entry) in self.checks.iter() {
            if is_overdue(entry, now) && !entry.row.service_id.is_empty() {
                found.entry(Name::clone(&entry.row.service_id)).or_insert(Name::clone(id));
            }
        }
        found.into_iter().collect()
    }

    pub(super) fn is_dormant(&self, service: &str) -> bool {
        self.services.get(service).is_some_and(|entry| entry.is_dormant)
    }

    /// Returns a dormant service to the catalog with its sidecar, unless it is still overdue.
    pub(super) fn wake_if_recovered(&mut self, id: &Name, now: Instant) {
        let Some(entry) = self.services.get(id).filter(|entry| entry.is_dormant) else { return };
        let has_dormant_parent =
            entry.is_sidecar && sidecar_parent(id).is_some_and(|parent| self.is_dormant(parent));
        let is_failing = |check: &CheckEntry| match entry.awaits_pass {
            true => {
                check.row.status == Status::Critical && check.definition.probe != Probe::Maintenance
            }
            false => is_overdue(check, now),
        };
        if has_dormant_parent || self.checks_of(id).any(|(_, check)| is_failing(check)) {
            return;
        }

        tracing::info!(namespace = self.logged_namespace.as_deref(), service = %id,
            "registering service again: its check is no longer critical");
        self.wake(id);
        self.wake_if_recovered(&sidecar_id(id).into(), now);
    }

    /// Marks a service and all its checks to be written to the catalog.
    pub(super) fn wake(&mut self, id: &Name) {
        let Some(entry) = self.services.get_mut(id) else { return };
        entry.is_dormant = false;
        entry.awaits_pass = false;

        let version = self.bump();
        self.unsynced.register(SyncTarget::service(id), version);
        for check in self.check_ids_of(id) {
            self.push_check(&check);
        }
    }

    /// Keeps a service that was just added out of the catalog, until none of its checks is critical.
    pub(super) fn await_pass(&mut self, id: &Name) {
        let Some(entry) = self.services.get_mut(id) else { return };
        entry.awaits_pass = true;
        self.withhold(id);
    }

    fn reap(&mut self, now: Instant) -> Result<Vec<RowEdit>, LocalError> {
        // The check that was overdue may have been removed.
        let dormant = self.services.iter().filter(|(_, entry)| entry.is_dormant);
        for id in dormant.map(|(id, _)| Name::clone(id)).collect::<Vec<_>>() {
            self.wake_if_recovered(&id, now);
        }

        let mut edits = Vec::new();
        for (service, check) in self.to_reap(now) {
            // A sidecar has gone with its service.
            let Some(entry) =
                self.services.get(&service).filter(|it| !it.is_dormant || it.awaits_pass)
            else {
                continue;
            };
            let is_from_file = entry.source == DefinitionSource::File;
            let reason = format!("the check {check} is critical");
            let action = own_removal(&service, CauseV1::CriticalTooLong);
            self.activity.note_action(action, self.service_name(&service), &reason);
            if is_from_file {
                self.make_dormant(&service);
            } else {
                edits.extend(self.remove_service(&service)?);
            }
        }
        Ok(edits)
    }

    fn make_dormant(&mut self, id: &Name) {
        let Some(entry) = self.services.get_mut(id) else { return };
        entry.awaits_pass = false;
        let token = entry.token.clone();

        self.withhold(id);
        let version = self.bump();
        let removal = CatalogRemoval { id: Name::clone(id), token, with: None, checks: Vec::new() };
        self.unsynced.remove(SyncTarget::service(id), version, removal);

        let sidecar = Name::from(sidecar_id(id));
        if self.services.get(&sidecar).is_some_and(|entry| entry.is_sidecar) {
            self.make_dormant(&sidecar);
        }
    }

    /// Marks a service as dormant, and cancels its writes to the catalog.
    fn withhold(&mut self, id: &Name) {
        let Some(entry) = self.services.get_mut(id) else { return };
        entry.is_dormant = true;

        self.unsynced.clear(&SyncTarget::service(id));
        for check in self.check_ids_of(id) {
            self.set_deferred(&check, None);
            self.unsynced.clear(&SyncTarget::check(&check));
        }
    }
}

fn is_overdue(check: &CheckEntry, now: Instant) -> bool {
    let limit = check.definition.deregister_critical_after;
    !limit.is_zero() && check.critical_since.is_some_and(|since| now - since > limit)
}
