//! Decides what a change of instances would do, and which rows follow from the details of an
//! instance. The leader asks before it proposes a change, and `apply` asks again.
//!
//! The texts here become part of rows, so they must never change.

use std::collections::BTreeSet;

use model::catalog::compare::{IgnoredCheckFields, same_check, same_service};
use model::catalog::protection::METADATA_KEY;
use model::instance::{
    InstanceChangeV1, InstanceEditV1, InstanceLeaseV1, InstanceRegistrationV1, METADATA_BYTES_MAX,
    NewInstanceV1, metadata_bytes, owners,
};
use model::row::{
    CheckV1, ClientKindV1, InstanceDetailsV1, InstanceKeyV1, InstanceOverrideV1, LeaseKeyV1,
    NameMap, SERVICE_MAINTENANCE, ServiceV1, Status, WeightsV1,
};
use model::{LogIndex, Name};

use crate::fold::{fold, same};
use crate::state::Space;
use crate::table::{default_check_id, registration_of};

/// The planned effect of a change of instances.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeVerdict {
    /// It must be applied.
    Needed,
    /// The state already is as the change wants it.
    Unchanged,
    /// Its object does not exist.
    Missing,
    /// It is refused, because the instance belongs to another protocol or service.
    Foreign,
    /// It is refused, because the metadata would be too large.
    TooLarge,
    /// It is ignored, because it arrives late and the catalog has a later change.
    Outdated,
}

/// Returns what a change for a client of this kind, or for an operator, would do.
pub(crate) fn judge(
    space: &Space,
    kind: Option<ClientKindV1>,
    change: &InstanceChangeV1,
) -> ChangeVerdict {
    let needed_if = |exists| if exists { ChangeVerdict::Needed } else { ChangeVerdict::Missing };
    let client = kind.filter(|kind| *kind != ClientKindV1::Etcd);
    let judged = match (change, client) {
        (InstanceChangeV1::Register(registration), Some(kind)) => {
            judge_registration(space, kind, registration)
        }
        (InstanceChangeV1::EndLease(id), Some(kind)) => {
            Ok(needed_if(space.clients.leases.get(LeaseKeyV1 { kind, id: *id }).is_some()))
        }
        (InstanceChangeV1::Register(_) | InstanceChangeV1::EndLease(_), None) => {
            Err(ChangeVerdict::Foreign)
        }
        (InstanceChangeV1::Deregister(key), _) => {
            own_details(space, kind, key).map(|found| needed_if(found.is_some()))
        }
        (InstanceChangeV1::Edit(key, edits), _) => {
            own_details(space, kind, key).map(|found| match found.map(|old| edited(old, edits)) {
                None => ChangeVerdict::Missing,
                Some(None) => ChangeVerdict::TooLarge,
                Some(Some(_)) => ChangeVerdict::Needed,
            })
        }
        (InstanceChangeV1::PrepareOverride(key, edits), _) => own_details(space, kind, key)
            .and_then(|found| {
                let fits = match found {
                    Some(old) => edited(old, edits).is_some(),
                    None => prepared(space, &key.folded(), edits).is_some(),
                };
                fits.then_some(ChangeVerdict::Needed).ok_or(ChangeVerdict::TooLarge)
            }),
        (InstanceChangeV1::PutSettings(new), _) => {
            let is_stored = space.clients.settings.get(&fold(&new.name)).is_some_and(|old| {
                (&old.name, &old.protection_threshold, &old.record)
                    == (&new.name, &new.protection_threshold, &new.record)
            });
            Ok(if is_stored { ChangeVerdict::Unchanged } else { ChangeVerdict::Needed })
        }
        (InstanceChangeV1::DeleteSettings(name), _) => {
            Ok(needed_if(space.clients.settings.contains_key(&fold(name))))
        }
    };
    judged.unwrap_or_else(|refusal| refusal)
}

/// Returns the details of an instance, if it exists. Fails if `kind` may not change it.
fn own_details<'a>(
    space: &'a Space,
    kind: Option<ClientKindV1>,
    key: &InstanceKeyV1,
) -> Result<Option<&'a InstanceDetailsV1>, ChangeVerdict> {
    let key = key.folded();
    match space.clients.details.get(&key) {
        Some(found) if kind.is_none_or(|kind| kind == found.kind) => Ok(Some(found)),
        None if space.services.get(&key.node, &key.id).is_none() => Ok(None),
        _ => Err(ChangeVerdict::Foreign),
    }
}

fn judge_registration(
    space: &Space,
    kind: ClientKindV1,
    registration: &InstanceRegistrationV1,
) -> Result<ChangeVerdict, ChangeVerdict> {
    let session = registration.lease.filter(|_| kind == ClientKindV1::ZooKeeper);
    if session.is_some_and(|session| space.znodes.session(session.id).is_none()) {
        return Err(ChangeVerdict::Missing);
    }
    let mut is_stored = true;
    for new in &registration.instances {
        let old = own_details(space, Some(kind), &new.key)?;
        if old.is_some_and(|old| !same(&old.service, &registration.service)) {
            return Err(ChangeVerdict::Foreign);
        }
        is_stored = is_stored
            && old.is_some_and(|old| {
                *old == registered(kind, registration, new, Some(old)) && has_rows(space, old, new)
            });
    }
    let is_stored = is_stored && replaced(space, kind, registration).is_empty();
    let has_lease = stored_lease(kind, registration).is_none_or(|new| {
        let old = space.clients.leases.get(LeaseKeyV1 { kind, id: new.id });
        old.is_some_and(|old| (old.ttl_ms, old.grace_ms) == (new.ttl_ms, new.grace_ms))
    });
    let is_unchanged = has_lease && (is_stored || is_outdated(space, kind, registration));
    Ok(if is_unchanged { ChangeVerdict::Unchanged } else { ChangeVerdict::Needed })
}

/// Returns the lease that a registration creates or stores again. A session of ZooKeeper only gets
/// further instances, and stays as it is.
pub(super) fn stored_lease(
    kind: ClientKindV1,
    registration: &InstanceRegistrationV1,
) -> Option<InstanceLeaseV1> {
    registration.lease.filter(|_| kind.has_instances() && !registration.instances.is_empty())
}

/// Whether the service and the checks of an instance are those that follow from its details.
fn has_rows(space: &Space, details: &InstanceDetailsV1, new: &NewInstanceV1) -> bool {
    let key = details.key.folded();
    let Some(service) = space.services.get(&key.node, &key.id) else { return false };
    let wanted = service_row(space, details, registered_service(new));
    let has = |check: CheckV1| {
        let check = CheckV1 { service_name: Name::clone(&service.name), ..check };
        let ignored = IgnoredCheckFields { service_tags: true, ..IgnoredCheckFields::default() };
        let stored = space.checks.get(&key.node, &fold(&check.id));
        stored.is_some_and(|stored| same_check(&check, stored, ignored))
    };
    same_service(&wanted, service)
        && has(health_check(space, details))
        && (!details.is_taken_out() || has(maintenance_check(details)))
}

/// Returns the instances that the lease of a registration has of its service, in lower case. Those
/// of a session of ZooKeeper are independent of each other, and are left out.
fn in_lease<'a>(
    space: &'a Space,
    kind: ClientKindV1,
    registration: &InstanceRegistrationV1,
) -> Vec<&'a InstanceKeyV1> {
    let Some(lease) = registration.lease.filter(|_| kind.has_instances()) else {
        return Vec::new();
    };
    let lease = LeaseKeyV1 { kind, id: lease.id };
    space.clients.details.of_registration(lease, fold(&registration.service)).collect()
}

/// Returns the instances that a registration removes, in lower case.
pub(super) fn replaced(
    space: &Space,
    kind: ClientKindV1,
    registration: &InstanceRegistrationV1,
) -> Vec<InstanceKeyV1> {
    let mut listed: Vec<_> = registration.instances.iter().map(|new| new.key.folded()).collect();
    listed.sort_unstable();

    let stored = in_lease(space, kind, registration).into_iter();
    stored.filter(|key| listed.binary_search(key).is_err()).cloned().collect()
}

/// Whether the lease of a registration has a newer version of the service's instances.
pub(super) fn is_outdated(
    space: &Space,
    kind: ClientKindV1,
    registration: &InstanceRegistrationV1,
) -> bool {
    let Some(version) = registration.instances.iter().map(|new| new.version).max() else {
        return false;
    };
    if version >= space.clients.details.version_bound(kind) {
        return false;
    }

    let stored = in_lease(space, kind, registration).into_iter();
    stored.filter_map(|key| space.clients.details.get(key)).any(|old| old.version > version)
}

/// Returns the details of a registered instance, with the override, times and indexes of `old`.
pub(super) fn registered(
    kind: ClientKindV1,
    registration: &InstanceRegistrationV1,
    new: &NewInstanceV1,
    old: Option<&InstanceDetailsV1>,
) -> InstanceDetailsV1 {
    InstanceDetailsV1 {
        key: new.key.clone(),
        service: Name::clone(&registration.service),
        kind,
        lease: registration.lease.map(|lease| lease.id),
        status: new.status,
        weight: new.weight,
        metadata: new.metadata.clone(),
        record: new.record.clone(),
        version: new.version,
        overrides: old.and_then(|old| old.overrides.clone()),
        registered_ms: old.map_or(0, |old| old.registered_ms),
        updated_ms: old.map_or(0, |old| old.updated_ms),
        create_index: old.map_or(LogIndex::ZERO, |old| old.create_index),
        modify_index: old.map_or(LogIndex::ZERO, |old| old.modify_index),
    }
}

/// Returns the details after these edits. `None` if the metadata would be too large.
pub(super) fn edited(
    old: &InstanceDetailsV1,
    edits: &[InstanceEditV1],
) -> Option<InstanceDetailsV1> {
    let mut row = old.clone();
    let mut set = row.overrides.take().unwrap_or_default();
    for edit in edits {
        match edit {
            InstanceEditV1::Status(status) => row.status = *status,
            InstanceEditV1::AddMetadata(added) => row.metadata.extend(added.clone()),
            InstanceEditV1::RaiseVersion(version) => row.version = row.version.max(*version),
            _ => edit_override(&mut set, edit),
        }
    }
    if metadata_bytes(&row.metadata).max(metadata_bytes(&set.metadata)) > METADATA_BYTES_MAX {
        return None;
    }
    row.overrides = (*set != InstanceOverrideV1::default()).then_some(set);
    Some(row)
}

/// Returns the override of a missing instance after these edits. `None` if the metadata would be too
/// large. `key` is in lower case.
pub(super) fn prepared(
    space: &Space,
    key: &InstanceKeyV1,
    edits: &[InstanceEditV1],
) -> Option<InstanceOverrideV1> {
    let kept = space.clients.kept_overrides.get(key);
    let mut set = kept.map(|kept| kept.overrides.clone()).unwrap_or_default();
    edits.iter().for_each(|edit| edit_override(&mut set, edit));
    (metadata_bytes(&set.metadata) <= METADATA_BYTES_MAX).then_some(set)
}

fn edit_override(set: &mut InstanceOverrideV1, edit: &InstanceEditV1) {
    match edit {
        InstanceEditV1::Status(_)
        | InstanceEditV1::AddMetadata(_)
        | InstanceEditV1::RaiseVersion(_) => {}
        InstanceEditV1::OverrideStatus(status) => set.status = *status,
        InstanceEditV1::OverrideWeight(weight) => set.weight = *weight,
        InstanceEditV1::AddOverrideMetadata(added) => set.metadata.extend(added.clone()),
        InstanceEditV1::RemoveOverrideMetadata(None) => set.metadata = NameMap::new(),
        InstanceEditV1::RemoveOverrideMetadata(Some(keys)) => {
            let keys: BTreeSet<&Name> = keys.iter().collect();
            let pairs = std::mem::take(&mut set.metadata).into_iter();
            set.metadata = pairs.filter(|(key, _)| !keys.contains(key)).collect();
        }
    }
}

/// Returns the fields of a service that a registration sets apart from its details.
pub(super) fn registered_service(new: &NewInstanceV1) -> ServiceV1 {
    let (address, tags) = (Name::clone(&new.address), new.tags.clone());
    ServiceV1 { address, port: new.port, tags, ..ServiceV1::default() }
}

/// Returns `base` with the names, weight and metadata that follow from the details.
pub(super) fn service_row(
    space: &Space,
    details: &InstanceDetailsV1,
    base: ServiceV1,
) -> ServiceV1 {
    let mut meta = details.service_metadata();
    if let Some(settings) = space.clients.settings.get(&fold(&details.service))
        && !settings.protection_threshold.is_empty()
        && !meta.contains_key(METADATA_KEY)
    {
        meta.insert(METADATA_KEY.into(), Name::clone(&settings.protection_threshold));
    }
    let weight = details.effective_weight().rounded();
    ServiceV1 {
        id: Name::clone(&details.key.id),
        name: Name::clone(if base.name.is_empty() { &details.service } else { &base.name }),
        meta: Some(meta),
        weights: WeightsV1 { passing: weight, warning: weight },
        ..base
    }
}

/// Returns the check that shows the status of an instance and of its lease.
pub(super) fn health_check(space: &Space, details: &InstanceDetailsV1) -> CheckV1 {
    let lease = details.lease_key().and_then(|key| space.clients.leases.get(key));
    let version = space.clients.versions.get(&registration_of(details));
    let output = match details.failure() {
        _ if lease.is_some_and(|lease| lease.is_overdue) => owners::OVERDUE_OUTPUT.into(),
        Some(status) => format!("The status is {}", status.name()).into(),
        None => Name::default(),
    };
    CheckV1 {
        id: default_check_id(&details.key.id),
        name: ["Status in ", details.kind.name()].concat().into(),
        status: if output.is_empty() { Status::Passing } else { Status::Critical },
        output,
        notes: version.map(|version| owners::notes(&version.owners)).unwrap_or_default(),
        service_id: Name::clone(&details.key.id),
        ..CheckV1::default()
    }
}

/// Returns the check of an instance that is taken out. It has the id and name of Consul's.
pub(super) fn maintenance_check(details: &InstanceDetailsV1) -> CheckV1 {
    let by = if details.overridden_status().is_some() { "an operator" } else { "its client" };
    CheckV1 {
        id: format!("{SERVICE_MAINTENANCE}{}", details.key.id).into(),
        name: "Service Maintenance Mode".into(),
        status: Status::Critical,
        notes: format!("Taken out by {by}").into(),
        kind: "maintenance".into(),
        service_id: Name::clone(&details.key.id),
        ..CheckV1::default()
    }
}
