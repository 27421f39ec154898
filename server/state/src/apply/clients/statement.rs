//! Applies statements about instances, and keeps the versions of registrations current.

use std::sync::Arc;

use model::Name;
use model::command::Outcome;
use model::instance::owners::OWNERS_MAX;
use model::instance::{InstanceCommandV2, InstanceStatementV1, StatementContentV1};
use model::row::{
    CheckV1, InstanceDetailsV1, InstanceKeyV1, RegistrationSubjectV1, RegistrationVersionV1,
};

use super::instance::InstanceWrite;
use super::plan::ChangeVerdict;
use super::statement_plan::{accepted_ms, judge_statement, registrations};
use crate::apply::ApplyContext;
use crate::fold::fold;
use crate::table::{RegistrationKey, registration_of};
use crate::versions::SEPARATE_ENDED_LIMITS;

/// Time for which the version of an ended lease stays, in milliseconds. An agent states such a
/// registration late only while it still hears the client.
const ENDED_LEASE_MS: u64 = 600_000;

/// The same for a single instance. An agent keeps its changes for as long as an outage lasts.
const ENDED_INSTANCE_MS: u64 = 7 * 86_400_000;

/// Maximum number of versions without instances in a namespace. Those that would end first make room.
const ENDED_MAX: usize = 32_768;

/// Maximum number of such versions that a command removes, in addition to one for each statement.
const REMOVED_AT_ONCE: usize = 256;

impl ApplyContext<'_> {
    pub(in crate::apply) fn instance_statements(
        &mut self,
        command: &InstanceCommandV2,
        wall_ms: u64,
        version: u32,
    ) -> Outcome {
        self.remove_expired_overrides();
        self.remove_ended_versions(REMOVED_AT_ONCE + command.statements.len(), version);
        for statement in &command.statements {
            let verdict = judge_statement(self.space, command.kind, statement, wall_ms);
            if !verdict.is_needed() {
                continue;
            }
            let keys = registrations(command.kind, statement);
            let accepted_ms = accepted_ms(statement, wall_ms);
            // The checks of the instances name the owners, so the version comes first.
            for key in &keys {
                self.store_version(key, statement, accepted_ms);
            }
            match &statement.content {
                _ if verdict.change != ChangeVerdict::Needed => {}
                StatementContentV1::Change(change) => {
                    let write = InstanceWrite { wall_ms: accepted_ms, version };
                    self.change_instances(command.kind, command.accessor, change, write);
                }
                StatementContentV1::RemoveLeased(key) => {
                    self.remove_service(&fold(&key.node), &fold(&key.id));
                }
                StatementContentV1::Heard(_) | StatementContentV1::Unheard(_) => {}
            }
            for key in &keys {
                if verdict.change != ChangeVerdict::Needed {
                    self.show_owners(key);
                }
                self.end_version_if_vacant(key);
            }
        }
        Outcome::Done
    }

    fn store_version(
        &mut self,
        key: &RegistrationKey,
        statement: &InstanceStatementV1,
        accepted_ms: u64,
    ) {
        let old = self.space.clients.versions.get(key);
        let mut owners = old.map(|old| old.owners.clone()).unwrap_or_default();
        let writer = statement.owner.clone().filter(|_| statement.lease_id().is_some());
        match &writer {
            Some(owner) if owners.contains(owner) => {}
            Some(owner) => {
                owners.drain(..(owners.len() + 1).saturating_sub(OWNERS_MAX));
                owners.reserve_exact(1);
                owners.push(Name::clone(owner));
            }
            // The client uses an agent that will not speak for it, so silence of the others says nothing.
            None if statement.lease_id().is_some() => owners.clear(),
            None => {}
        }
        let accepted_ms = match (statement.change(), old) {
            (Some(_), old) => accepted_ms.max(old.map_or(0, |old| old.accepted_ms)),
            (None, Some(old)) => old.accepted_ms,
            (None, None) => self.space.instances_of(key).map(|it| it.updated_ms).max().unwrap_or(0),
        };
        self.put_version(RegistrationVersionV1 {
            service: Name::clone(&statement.service),
            subject: key.1.clone(),
            accepted_ms,
            owners,
            writer,
            until_ms: None,
            modify_index: self.index,
        });
    }

    fn show_owners(&mut self, key: &RegistrationKey) {
        let instances: Vec<_> = self.space.instance_keys(key).cloned().collect();
        for instance in &instances {
            self.update_health(instance);
        }
    }

    /// Lets the owners of an instance learn that it has changed.
    pub(super) fn touch_version(&mut self, details: &InstanceDetailsV1) {
        if self.space.clients.versions.is_empty() {
            return;
        }
        let old = self.space.clients.versions.get(&registration_of(details));
        if let Some(old) = old.filter(|old| old.modify_index != self.index) {
            let row = RegistrationVersionV1::clone(old);
            self.put_version(RegistrationVersionV1 {
                writer: None,
                modify_index: self.index,
                ..row
            });
        }
    }

    /// Like [`ApplyContext::touch_version`], for the change of any check.
    pub(in crate::apply) fn touch_version_of_check(&mut self, check: &CheckV1) {
        if self.space.clients.versions.is_empty() || check.service_id.is_empty() {
            return;
        }
        let key = InstanceKeyV1 { node: fold(&check.node), id: fold(&check.service_id) };
        if let Some(details) = self.space.clients.details.get(&key).cloned() {
            self.touch_version(&details);
        }
    }

    /// Begins the last period of a version if its registration has no instances.
    pub(super) fn end_version_if_vacant(&mut self, key: &RegistrationKey) {
        if self.space.has_instances(key) {
            return;
        }

        let old = self.space.clients.versions.get(key);
        let Some(old) = old.filter(|old| old.until_ms.is_none()) else { return };
        let kept_ms = match key.1 {
            RegistrationSubjectV1::Lease(_) => ENDED_LEASE_MS,
            RegistrationSubjectV1::Instance(_) => ENDED_INSTANCE_MS,
        };
        let until_ms = Some(self.now_ms.saturating_add(kept_ms));
        self.put_version(RegistrationVersionV1 { until_ms, ..RegistrationVersionV1::clone(old) });
    }

    pub(in crate::apply) fn remove_ended_versions(&mut self, count_max: usize, version: u32) {
        for _ in 0..count_max {
            let versions = &self.space.clients.versions;
            let total: usize = versions.first_ended().map(|(count, _)| count).sum();
            let due = versions.first_ended().filter(|(of_kind, end)| {
                let count = if version >= SEPARATE_ENDED_LIMITS { *of_kind } else { total };
                count > ENDED_MAX || end.until_ms <= self.now_ms
            });
            let Some(first) = due.map(|(_, end)| end).min() else { return };

            let key = first.key();
            let before = self.space.clients_mut().versions.remove(&key);
            self.changed(before, None);
        }
    }

    pub(super) fn put_version(&mut self, row: RegistrationVersionV1) {
        let row = self.interned(row);
        let before = self.space.clients_mut().versions.put(Arc::clone(&row));
        self.changed(before, Some(row));
    }
}
