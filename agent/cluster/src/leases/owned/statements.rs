//! Makes the statements that bring a registration into the catalog (no I/O).

use std::collections::BTreeMap;

use model::Name;
use model::instance::names::{nacos_alias, nacos_second_key};
use model::instance::{
    CatalogInstance, InstanceChangeV1, InstanceRegistrationV1, InstanceStatementV1,
    StatementContentV1,
};
use model::row::RegistrationSubjectV1;

use super::entry::OwnedRegistration;
use super::rows;

impl OwnedRegistration {
    /// Prepares to register the instances of a connection again. `stored` has the rows that the catalog
    /// has under their keys. An instance whose row belongs to another lease gets a key of its own, because
    /// that client is running too. Returns the changes that copy the overrides of such rows.
    pub(super) fn repair(
        &mut self,
        stored: &[CatalogInstance],
        node: &Name,
        wall_ms: u64,
    ) -> Vec<InstanceChangeV1> {
        let Some(mut registration) = self.registration() else { return Vec::new() };
        let lease = self.terms.map(|terms| terms.id);
        let stored: BTreeMap<_, _> = stored.iter().map(|row| (row.key().folded(), row)).collect();
        let is_own =
            |row: &&CatalogInstance| row.details.as_ref().is_some_and(|it| it.lease == lease);
        let mut copies = Vec::new();
        for instance in &mut registration.instances {
            let Some(taken) = stored.get(&instance.key.folded()).filter(|row| !is_own(row)) else {
                continue;
            };
            // The leader has chosen the second key itself.
            if stored.get(&nacos_second_key(&instance.key, true).folded()).is_some_and(is_own) {
                continue;
            }
            instance.key = nacos_alias(&instance.key, lease.unwrap_or(0));
            let edits =
                rows::override_edits(taken).filter(|_| *taken.service() == registration.service);
            copies.extend(
                edits.map(|it| InstanceChangeV1::PrepareOverride(instance.key.clone(), it)),
            );
        }
        // A missing instance gets its override from the catalog, which keeps that for a minute.
        self.rows = rows::expected_rows(self.kind, &registration, node, &self.rows, wall_ms);
        self.state_again(wall_ms);
        copies
    }

    /// Returns the registration that leads to the rows, if there are any.
    fn registration(&self) -> Option<InstanceRegistrationV1> {
        let service = Name::clone(&self.rows.first()?.details.as_ref()?.service);
        let instances = self.rows.iter().filter_map(rows::registered).collect();
        Some(InstanceRegistrationV1 { service, lease: self.terms, instances })
    }

    /// Returns the change that makes the catalog equal to the accepted state.
    pub(super) fn change(&self, subject: &RegistrationSubjectV1) -> Option<InstanceChangeV1> {
        let service = Name::clone(&self.accepted.as_ref()?.service);
        Some(match (self.registration(), subject, self.terms) {
            (Some(registration), ..) => InstanceChangeV1::Register(registration),
            (None, RegistrationSubjectV1::Instance(key), _) => {
                InstanceChangeV1::Deregister(key.clone())
            }
            (None, RegistrationSubjectV1::Lease(lease), None) => {
                InstanceChangeV1::EndLease(lease.id)
            }
            // The lease goes on with the instances of other services.
            (None, RegistrationSubjectV1::Lease(_), lease) => {
                InstanceChangeV1::Register(InstanceRegistrationV1 {
                    service,
                    lease,
                    instances: Vec::new(),
                })
            }
        })
    }

    /// Returns the statements for the catalog: the change first, and the overrides that an expired lease
    /// has taken along.
    pub(super) fn statements(
        &self,
        subject: &RegistrationSubjectV1,
        owner: Option<&Name>,
        wall_ms: u64,
    ) -> Vec<InstanceStatementV1> {
        let Some((accepted, change)) = self.accepted.as_deref().zip(self.change(subject)) else {
            return Vec::new();
        };
        let statement = |content, time_ms: u64| InstanceStatementV1 {
            service: Name::clone(&accepted.service),
            content,
            owner: owner.cloned(),
            age_ms: Some(wall_ms.saturating_sub(time_ms)),
        };
        let edits = self
            .rows
            .iter()
            .filter_map(|row| Some(InstanceChangeV1::Edit(row.key(), rows::override_edits(row)?)));
        let changes = std::iter::once(change).chain(edits).map(StatementContentV1::Change);
        let mut all: Vec<_> = changes.map(|it| statement(it, accepted.accepted_ms)).collect();
        if let Some(taken_over_ms) = accepted.taken_over_ms {
            let removals = accepted.removed.iter().cloned().map(StatementContentV1::RemoveLeased);
            all.extend(removals.map(|it| statement(it, taken_over_ms)));
        }
        all
    }
}
