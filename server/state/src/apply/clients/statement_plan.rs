//! Decides what a statement about instances would do. The leader asks before it proposes one, and
//! `apply` asks again.
//!
//! One rule orders all changes: a statement with an age is ignored if the catalog has a later change
//! of the same registration, or of one of its instances.

use model::Name;
use model::instance::{InstanceChangeV1, InstanceStatementV1, StatementContentV1};
use model::row::{
    ClientKindV1, InstanceDetailsV1, InstanceKeyV1, LeaseKeyV1, RegistrationSubjectV1,
};

use super::plan::{self, ChangeVerdict};
use crate::fold::{fold, same};
use crate::state::Space;
use crate::table::{RegistrationKey, registration_of};

/// A change that repeats the state of a lease gets a new version only if the stored one is this many
/// milliseconds old. So a client that registers in a loop causes few writes.
const REPEAT_MS: u64 = 1_000;

/// The planned effect of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StatementVerdict {
    /// Its effect on the instances.
    pub change: ChangeVerdict,
    /// Whether the version of its registration must be stored although no instance changes.
    pub is_new_version: bool,
}

impl StatementVerdict {
    /// Whether the statement needs a log entry.
    pub fn is_needed(self) -> bool {
        self.change == ChangeVerdict::Needed || self.is_new_version
    }
}

impl From<ChangeVerdict> for StatementVerdict {
    fn from(change: ChangeVerdict) -> Self {
        Self { change, is_new_version: false }
    }
}

/// Returns what a statement would do at this time, in Unix milliseconds.
pub(crate) fn judge_statement(
    space: &Space,
    kind: Option<ClientKindV1>,
    statement: &InstanceStatementV1,
    wall_ms: u64,
) -> StatementVerdict {
    let keys = registrations(kind, statement);
    let change = match &statement.content {
        StatementContentV1::Change(change) => plan::judge(space, kind, change),
        StatementContentV1::Heard(_) if keys.iter().any(|key| space.has_instances(key)) => {
            ChangeVerdict::Unchanged
        }
        StatementContentV1::Heard(_) => return ChangeVerdict::Missing.into(),
        StatementContentV1::Unheard(_) => return ChangeVerdict::Unchanged.into(),
        StatementContentV1::RemoveLeased(key) => match details(space, key) {
            Some(row) if row.lease.is_some() && Some(row.kind) == kind => ChangeVerdict::Needed,
            _ => return ChangeVerdict::Missing.into(),
        },
    };
    if matches!(change, ChangeVerdict::Foreign | ChangeVerdict::TooLarge) {
        return change.into();
    }
    let accepted_ms = accepted_ms(statement, wall_ms);
    if statement.age_ms.is_some() && latest_ms(space, statement, &keys) > accepted_ms {
        return ChangeVerdict::Outdated.into();
    }
    if change == ChangeVerdict::Needed {
        return change.into();
    }

    let is_new = |key: &RegistrationKey| {
        let Some(old) = space.clients.versions.get(key) else { return true };
        let has_owner = match &statement.owner {
            Some(owner) => old.owners.contains(owner),
            None => old.owners.is_empty() || statement.lease_id().is_none(),
        };
        let is_recent = matches!(key.1, RegistrationSubjectV1::Lease(_))
            && accepted_ms < old.accepted_ms.saturating_add(REPEAT_MS);
        !has_owner || statement.change().is_some() && !is_recent
    };
    StatementVerdict { change, is_new_version: keys.iter().any(is_new) }
}

/// Returns when the client has made the change, in Unix milliseconds.
pub(super) fn accepted_ms(statement: &InstanceStatementV1, wall_ms: u64) -> u64 {
    wall_ms.saturating_sub(statement.age_ms.unwrap_or(0))
}

/// Returns the registrations that a statement creates, replaces, hears or ends.
pub(super) fn registrations(
    kind: Option<ClientKindV1>,
    statement: &InstanceStatementV1,
) -> Vec<RegistrationKey> {
    if statement.service.is_empty() {
        return Vec::new();
    }
    let service = fold(&statement.service);
    let single = |key: &InstanceKeyV1| {
        (Name::clone(&service), RegistrationSubjectV1::Instance(key.folded()))
    };
    let leased = |id: u64| {
        let lease = kind.filter(|kind| kind.has_instances()).map(|kind| LeaseKeyV1 { kind, id });
        let key = |lease| (Name::clone(&service), RegistrationSubjectV1::Lease(lease));
        Vec::from_iter(lease.map(key))
    };
    match &statement.content {
        StatementContentV1::Heard(id) => leased(*id),
        StatementContentV1::RemoveLeased(_) | StatementContentV1::Unheard(_) => Vec::new(),
        StatementContentV1::Change(change) => match change {
            InstanceChangeV1::Register(new) => match new.lease {
                Some(lease) => leased(lease.id),
                None => new.instances.iter().map(|instance| single(&instance.key)).collect(),
            },
            InstanceChangeV1::EndLease(id) => leased(*id),
            InstanceChangeV1::Deregister(key) => vec![single(key)],
            InstanceChangeV1::Edit(..)
            | InstanceChangeV1::PrepareOverride(..)
            | InstanceChangeV1::PutSettings(_)
            | InstanceChangeV1::DeleteSettings(_) => Vec::new(),
        },
    }
}

/// Returns the time of the latest change of anything that a statement would replace or remove.
fn latest_ms(space: &Space, statement: &InstanceStatementV1, keys: &[RegistrationKey]) -> u64 {
    let stored = |key: &RegistrationKey| space.clients.versions.get(key).map(|it| it.accepted_ms);
    // Instances from before state version 11 have no version.
    let of_row = |row: &InstanceDetailsV1| stored(&registration_of(row)).unwrap_or(row.updated_ms);
    let of_instance = |key: &InstanceKeyV1| {
        let removal = (fold(&statement.service), RegistrationSubjectV1::Instance(key.folded()));
        details(space, key).map(of_row).max(stored(&removal))
    };
    let named = match &statement.content {
        StatementContentV1::Change(InstanceChangeV1::Register(new)) => {
            new.instances.iter().filter_map(|instance| of_instance(&instance.key)).max()
        }
        StatementContentV1::Change(InstanceChangeV1::Deregister(key))
        | StatementContentV1::RemoveLeased(key) => of_instance(key),
        StatementContentV1::Change(InstanceChangeV1::Edit(key, _)) => {
            details(space, key).map(|row| row.updated_ms)
        }
        StatementContentV1::Change(_)
        | StatementContentV1::Heard(_)
        | StatementContentV1::Unheard(_) => None,
    };
    let of_registration = |key| stored(key).or_else(|| space.instances_of(key).map(of_row).max());
    keys.iter().filter_map(of_registration).max().max(named).unwrap_or(0)
}

pub(super) fn details<'a>(space: &'a Space, key: &InstanceKeyV1) -> Option<&'a InstanceDetailsV1> {
    space.clients.details.get(&key.folded()).map(|row| &**row)
}

impl Space {
    /// Returns the keys of the instances of a registration, in lower case.
    pub(crate) fn instance_keys<'a>(
        &'a self,
        (service, subject): &'a RegistrationKey,
    ) -> impl Iterator<Item = &'a InstanceKeyV1> {
        let details = &self.clients.details;
        let (leased, single) = match subject {
            RegistrationSubjectV1::Lease(lease) => {
                (Some(details.of_registration(*lease, Name::clone(service))), None)
            }
            RegistrationSubjectV1::Instance(key) => {
                let row = details.get(key).filter(|row| row.lease.is_none());
                (None, row.is_some_and(|row| same(&row.service, service)).then_some(key))
            }
        };
        leased.into_iter().flatten().chain(single)
    }

    /// Returns the instances of a registration.
    pub(super) fn instances_of<'a>(
        &'a self,
        key: &'a RegistrationKey,
    ) -> impl Iterator<Item = &'a InstanceDetailsV1> {
        self.instance_keys(key).filter_map(|key| self.clients.details.get(key)).map(|it| &**it)
    }

    pub(super) fn has_instances(&self, key: &RegistrationKey) -> bool {
        self.instance_keys(key).next().is_some()
    }
}
