//! Corrects the lists of `/v1/health/state`, from which some gateways take the health of instances.
//!
//! No peer has all checks. So the agent merges the instances of each service that it was asked about, and
//! takes their checks and those of their nodes. All other checks stay as they were last known.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use model::Name;
use model::catalog::compare::{IgnoredCheckFields, same_check};
use model::catalog::overview::FullNode;
use model::row::{CheckV1, Status};
use model::rpc::{Body, CheckStateFilter, Instance, Op, Reply};
use model::text::case::{self, fold};
use peers::{DiscoverySubject, PeerHandle};
use tokio::sync::watch;

use super::asked_services::AskedServices;
use super::correction_store::CorrectionStore;
use super::rows::{RowMerger, id_of, nodes_of};
use super::{MergedBody, PeerReader, PeerSource};
use crate::acl::Caller;

/// Follows the services for one list of checks.
pub(crate) struct CheckListReader {
    namespace: Name,
    asked: Arc<AskedServices>,
    peers: Arc<PeerHandle>,
    corrections: Option<Arc<CorrectionStore>>,
    /// By the names of their services in lower case.
    readers: Mutex<BTreeMap<Name, PeerReader>>,
}

/// Whether a read is a list of checks that peers can correct. Checks lack the metadata of their nodes.
pub(super) fn is_check_list(op: &Op) -> bool {
    matches!(op.unordered(), Op::HealthState { state, meta }
        if meta.is_empty() && *state != Some(CheckStateFilter::Nothing))
}

impl CheckListReader {
    pub(super) fn new(source: &PeerSource, namespace: &Name) -> Self {
        Self {
            namespace: Name::clone(namespace),
            asked: Arc::clone(&source.asked),
            peers: Arc::clone(&source.peers),
            corrections: source.corrections.clone(),
            readers: Mutex::default(),
        }
    }

    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.peers.all_changes()
    }

    /// Returns the current list. Without a `known` one it has no rows, and so is no answer: a gateway would
    /// drop all services that a partial list lacks.
    pub(super) fn merge(
        &self,
        op: &Op,
        known: Option<&Reply>,
        caller: Option<&Caller>,
    ) -> MergedBody {
        let empty = MergedBody::unchanged(Body::Checks(Vec::new()));
        let mut merged = MergedBody { has_server_rows: known.is_some(), ..empty };
        let Some(Reply { meta, body: Body::Checks(known) }) = known else { return merged };

        let mut readers = rt::lock(&self.readers);
        self.follow_asked(&mut readers);
        let mut by_service: BTreeMap<Name, Vec<Instance>> = BTreeMap::new();
        for row in nodes_of(known).iter().flat_map(FullNode::instances) {
            by_service.entry(fold(&row.service.name)).or_default().push(row);
        }

        let mut instances = Vec::new();
        for (name, reader) in &*readers {
            let mut merger = RowMerger::new(reader, meta.index, caller);
            let old = by_service.remove(name).unwrap_or_default();
            instances.extend(current_instances(&mut merger, name, old));
            merged.is_filtered |= merger.is_filtered;
            merged.is_settled &= merger.report.is_settled;
        }

        let checks =
            replace_checks(known, instances, |service| readers.contains_key(&fold(service)));
        MergedBody { body: Body::Checks(as_requested(op, checks, known)), ..merged }
    }

    fn follow_asked(&self, readers: &mut BTreeMap<Name, PeerReader>) {
        let mut missing = self.asked.names_in(&self.namespace);
        readers.retain(|name, _| missing.remove(name));

        for name in missing {
            let subject = DiscoverySubject::service(&self.namespace, &name);
            if let Some(reader) = PeerReader::new(&self.peers, subject, self.corrections.clone()) {
                readers.insert(name, PeerReader { saves_corrections: false, ..reader });
            }
        }
    }
}

/// Merges the instances of a service, of which only the checks are known.
fn current_instances(
    merger: &mut RowMerger<'_>,
    service: &str,
    known: Vec<Instance>,
) -> Vec<Instance> {
    let mut rows = merger.rows(&known);
    rows.retain(|row| case::same(&row.service.name, service));

    // An instance without evidence is recognised by its address, which checks lack. In doubt, it stays.
    if merger.report.has_unproven() {
        let listed: BTreeSet<_> = rows.iter().map(id_of).collect();
        rows.extend(known.into_iter().filter(|row| !listed.contains(&id_of(row))));
    }
    rows
}

/// Replaces the known checks of the merged services, and those of their nodes, by the checks of their
/// `instances`. The result is sorted by node and id.
fn replace_checks(
    known: &[Arc<CheckV1>],
    instances: Vec<Instance>,
    is_merged: impl Fn(&Name) -> bool,
) -> Vec<Arc<CheckV1>> {
    let key = |check: &CheckV1| (fold(&check.node), fold(&check.id));
    let nodes: BTreeSet<Name> = instances.iter().map(|row| fold(&row.node.name)).collect();

    let mut checks = BTreeMap::new();
    for check in instances.into_iter().flat_map(|row| row.checks) {
        // The services of a node can disagree about it, until its agent has spoken for all of them.
        if check.status == Status::Critical || !checks.contains_key(&key(&check)) {
            checks.insert(key(&check), check);
        }
    }

    let ignored = IgnoredCheckFields { output: true, ..IgnoredCheckFields::default() };
    for old in known {
        let stays = match checks.get(&key(old)) {
            Some(new) => same_check(old, new, ignored),
            None if old.service_id.is_empty() => !nodes.contains(&fold(&old.node)),
            None => !is_merged(&old.service_name),
        };
        if stays {
            checks.insert(key(old), Arc::clone(old));
        }
    }
    checks.into_values().collect()
}

/// Selects the checks with the requested status. In a list by distance, new nodes come last.
fn as_requested(
    op: &Op,
    mut checks: Vec<Arc<CheckV1>>,
    known: &[Arc<CheckV1>],
) -> Vec<Arc<CheckV1>> {
    if let Op::HealthState { state: Some(CheckStateFilter::Only(status)), .. } = op.unordered() {
        checks.retain(|check| check.status == *status);
    }
    if matches!(op, Op::Nearest { .. }) || matches!(op, Op::Filtered(read) if read.near.is_some()) {
        let places: BTreeMap<&Name, usize> = known.iter().map(|it| &it.node).zip(0..).collect();
        checks.sort_by_cached_key(|check| places.get(&check.node).copied().unwrap_or(usize::MAX));
    }
    checks
}
