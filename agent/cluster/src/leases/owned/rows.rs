//! Translates between registrations and the rows that they have in the catalog (no I/O).

use std::collections::BTreeMap;
use std::sync::Arc;

use model::instance::{
    CatalogInstance, InstanceEditV1, InstanceRegistrationV1, NewInstanceV1, owners,
};
use model::row::{
    CheckV1, ClientKindV1, InstanceDetailsV1, InstanceKeyV1, InstanceOverrideV1, NodeV1,
    SERVICE_MAINTENANCE, ServiceV1, Status, WeightsV1,
};
use model::rpc::Instance;
use model::{LogIndex, Name};

/// Returns the rows that the catalog will have for a registration that `owner` states. Their indexes
/// are 0. The instances keep the overrides that they have in `old`.
pub(super) fn expected_rows(
    kind: ClientKindV1,
    registration: &InstanceRegistrationV1,
    owner: &Name,
    old: &[CatalogInstance],
    wall_ms: u64,
) -> Vec<CatalogInstance> {
    let overrides = |row: &CatalogInstance| row.details.as_ref()?.overrides.clone();
    let mut kept: BTreeMap<_, _> =
        old.iter().filter_map(|row| Some((row.key().folded(), overrides(row)?))).collect();
    let distinct: BTreeMap<_, _> =
        registration.instances.iter().map(|new| (new.key.folded(), new)).collect();
    let has_owner = registration.lease.is_some() && owners::is_valid(owner);
    let notes = owners::notes(if has_owner { std::slice::from_ref(owner) } else { &[] });
    let rows =
        |(key, new)| rows_of_one(kind, registration, new, &notes, kept.remove(&key), wall_ms);
    distinct.into_iter().map(rows).collect()
}

fn rows_of_one(
    kind: ClientKindV1,
    registration: &InstanceRegistrationV1,
    new: &NewInstanceV1,
    notes: &Name,
    overrides: Option<Box<InstanceOverrideV1>>,
    wall_ms: u64,
) -> CatalogInstance {
    let (InstanceKeyV1 { node, id }, name) = (&new.key, &registration.service);
    let details = InstanceDetailsV1 {
        key: new.key.clone(),
        service: Name::clone(name),
        kind,
        lease: registration.lease.map(|lease| lease.id),
        status: new.status,
        weight: new.weight,
        metadata: new.metadata.clone(),
        record: new.record.clone(),
        version: new.version,
        overrides,
        registered_ms: wall_ms,
        updated_ms: wall_ms,
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    let weight = details.effective_weight().rounded();
    let service = ServiceV1 {
        node: Name::clone(node),
        id: Name::clone(id),
        name: Name::clone(name),
        address: Name::clone(&new.address),
        port: new.port,
        tags: new.tags.clone(),
        meta: Some(details.service_metadata()),
        weights: WeightsV1 { passing: weight, warning: weight },
        ..ServiceV1::default()
    };
    let check = |prefix: &str, title: String, is_critical: bool| CheckV1 {
        node: Name::clone(node),
        id: format!("{prefix}{id}").into(),
        name: title.into(),
        status: if is_critical { Status::Critical } else { Status::Passing },
        service_id: Name::clone(id),
        service_name: Name::clone(name),
        ..CheckV1::default()
    };
    let maintenance = || check(SERVICE_MAINTENANCE, "Service Maintenance Mode".to_owned(), true);
    let mut checks = Vec::from_iter(details.is_taken_out().then(maintenance).map(Arc::new));
    let status =
        check("service:", format!("Status in {}", kind.name()), details.failure().is_some());
    checks.push(Arc::new(CheckV1 { notes: Name::clone(notes), ..status }));
    let node = NodeV1 {
        name: Name::clone(node),
        address: Name::clone(&new.address),
        meta: Some([("external-node".into(), "true".into())].into()),
        ..NodeV1::default()
    };
    let rows = Instance { node: Arc::new(node), service: Arc::new(service), checks };
    CatalogInstance { rows, details: Some(Arc::new(details)) }
}

/// Returns what the client has registered to get these rows.
pub(super) fn registered(row: &CatalogInstance) -> Option<NewInstanceV1> {
    let details = row.details.as_deref()?;
    Some(NewInstanceV1 {
        key: details.key.clone(),
        address: Name::clone(row.address()),
        port: row.port(),
        tags: row.rows.service.tags.clone(),
        status: details.status,
        weight: details.weight,
        metadata: details.metadata.clone(),
        record: details.record.clone(),
        version: details.version,
    })
}

/// Returns the edits that give an instance the override of these rows, if they have one.
pub(super) fn override_edits(row: &CatalogInstance) -> Option<Vec<InstanceEditV1>> {
    let set = row.details.as_ref()?.overrides.as_deref()?;
    Some(vec![
        InstanceEditV1::OverrideStatus(set.status),
        InstanceEditV1::OverrideWeight(set.weight),
        InstanceEditV1::AddOverrideMetadata(set.metadata.clone()),
    ])
}
