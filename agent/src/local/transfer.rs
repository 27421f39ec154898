//! Moves the services and checks of a deleted namespace into a dormant registry, and back.
//!
//! A dormant registry has no tasks, so it runs no checks and writes nothing to the catalog. The receiver queues
//! its rows for the disk before the sender drops its own, so a crash loses none.

use std::collections::BTreeSet;

use model::Name;
use model::acl::secret_hash;
use model::row::Status;
use tokio::time::Instant;

use super::shared_ids::CheckRanks;
use super::state::LocalState;
use super::store::RowEdit;
use super::{DefinitionSource, LocalError, LocalRegistry};
use crate::definition::{CheckDefinition, Probe, ServiceDefinition};

/// The direction of a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transfer {
    /// Into a dormant registry. The definitions replace those with the same ids.
    SetAside,
    /// Into a running registry, whose own definitions are newer and stay.
    Wake {
        /// Whether the services without checks return too.
        with_unchecked: bool,
    },
}

impl LocalRegistry {
    /// Moves all definitions into another registry, and closes this one.
    pub(crate) fn close_into(&self, receiver: &Self, transfer: Transfer) -> Result<(), LocalError> {
        let now = self.clock().now();
        let moved = self.change(|state| {
            receiver.change(|received| Ok(received.receive(state, transfer, now)))?;
            state.close()
        });
        moved.map(drop)
    }

    /// Closes this registry, and drops all its definitions.
    pub(crate) fn discard(&self) {
        _ = self.change(LocalState::close);
    }

    /// Whether a client has registered this service with this token.
    pub(crate) fn has_service_of(&self, id: &str, secret: &str) -> bool {
        let is_own = |token: &str| !token.is_empty() && secret_hash(token) == secret_hash(secret);
        let state = self.state();
        state
            .services
            .get(id)
            .is_some_and(|it| it.source == DefinitionSource::Api && is_own(&it.token))
    }
}

impl LocalState {
    /// Removes all services and checks, and accepts no further change.
    pub(super) fn close(&mut self) -> Result<Vec<RowEdit>, LocalError> {
        self.is_closed = true;

        let mut edits =
            Vec::from_iter(self.unsent_commands.keys().cloned().map(RowEdit::DropCommand));
        while let Some(id) = self.services.keys().next().cloned() {
            edits.extend(self.remove_service(&id)?);
        }
        while let Some(id) = self.checks.keys().next().cloned() {
            edits.extend(self.remove_check(&id)?);
        }
        Ok(edits)
    }

    fn receive(&mut self, sender: &Self, transfer: Transfer, now: Instant) -> Vec<RowEdit> {
        let replaces = transfer == Transfer::SetAside;
        let mut edits = Vec::new();
        let mut added = BTreeSet::new();

        for (id, entry) in sender.services.iter() {
            let is_too_late =
                transfer == Transfer::Wake { with_unchecked: false } && !sender.is_checked(id);
            if is_too_late || (!replaces && self.services.contains_key(id)) {
                continue;
            }
            let definition = ServiceDefinition {
                service: entry.row.as_ref().clone(),
                checks: Vec::new(),
                token: entry.token.clone(),
                sidecar: None,
                is_sidecar: false,
                namespace: Name::default(),
                awaits_home: false,
            };
            let stored = self.add_service(definition, entry.source, false, now);
            edits.extend(self.unless_refused(id, stored));
            added.insert(id);
        }

        let mut ranks = CheckRanks::default();
        for (definition, source) in sender.unproven_checks() {
            let check = &definition.check;
            let rank = ranks.next(check);
            let has_owner =
                check.service_id.is_empty() || self.services.contains_key(&check.service_id);
            if has_owner && (replaces || self.replaced_id(check, rank).is_none()) {
                let id = Name::clone(&check.id);
                let stored = self.add_ranked_check(definition, rank, source, now);
                edits.extend(self.unless_refused(&id, stored));
            }
        }

        if !replaces {
            added.retain(|id| self.is_checked(id));
            added.into_iter().for_each(|id| self.await_pass(id));
        }
        self.activity.forget_unlogged();
        edits
    }

    /// Whether a service has a check that says something about its health.
    fn is_checked(&self, service: &str) -> bool {
        self.checks_of(service).any(|(_, check)| check.definition.probe != Probe::Maintenance)
    }

    /// Returns all checks as critical, with the ids that they were given. In this order, those that share an
    /// id get their present ones again.
    fn unproven_checks(&self) -> Vec<(CheckDefinition, DefinitionSource)> {
        let mut entries: Vec<_> = self.checks.iter().collect();
        entries.sort_by_key(|(id, _)| id.len());

        let unproven = entries.into_iter().map(|(id, entry)| {
            let mut definition = entry.definition.as_ref().clone();
            definition.check.id = Name::clone(self.shared_ids.given(id));
            definition.check.status = Status::Critical;
            (definition, entry.source)
        });
        unproven.collect()
    }

    /// One definition that does not fit must not keep the others back.
    fn unless_refused(&self, id: &str, stored: Result<Vec<RowEdit>, LocalError>) -> Vec<RowEdit> {
        stored.unwrap_or_else(|error| {
            tracing::warn!(namespace = self.logged_namespace.as_deref(), id, %error,
                "cannot keep a service or check of a deleted namespace; register it again");
            Vec::new()
        })
    }
}
