//! Compares the local state with the catalog, builds the writes to the catalog, and records which
//! of them have succeeded.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::catalog::blocked_gossip::{is_blocked, is_unreachable};
use model::catalog::compare::{IgnoredCheckFields, same_check, same_node, same_service};
use model::catalog::node_copy::is_copied_check;
use model::row::{CheckV1, NodeV1, SERF_HEALTH, ServiceV1, Status};
use model::rpc::{ErrorCause, Op, Registration, RpcError};
use model::text::case::fold;
use model::timeline::CauseV1;
use model::{Name, wire};

use super::unsynced::{CatalogRemoval, SyncTarget, UnsyncedChange};
use crate::definition::Probe;
use crate::local::activity::own_removal;
use crate::local::entry::{CheckEntry, DefinitionSource, ServiceEntry};
use crate::local::state::LocalState;

/// Service that the leader registers for each server.
pub(crate) const SERVER_SERVICE: &str = "consul";
/// Prefix of the tagged addresses that servers add.
const SERVER_ADDRESS_PREFIX: &str = "consul-";

/// Maximum number of operations in one batch. Servers accept 1,024.
pub(crate) const BATCH_OPS_MAX: usize = 64;
/// Maximum size of a batch, in bytes. A frame or a Raft log entry could hold up to 15 MiB, but a
/// batch of 4 MiB is sent and stored in well under a second. A registration that is larger than
/// this is sent alone.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// Maximum number of checks in one registration. Servers accept 1,024.
const CHECKS_PER_REGISTRATION_MAX: usize = 512;
/// Maximum size of the checks in one registration, in bytes.
const REGISTRATION_BYTES_MAX: usize = 1 << 20;

/// The catalog's data about this node: its record, services and checks.
#[derive(Debug, Clone, Default)]
pub(crate) struct CatalogCopy {
    pub(crate) node: Option<Arc<NodeV1>>,
    pub(crate) services: Vec<Arc<ServiceV1>>,
    pub(crate) checks: Vec<Arc<CheckV1>>,
}

/// One write to the catalog. `covers` lists the node, services and checks that are up to date after
/// the write, each with its version in the local state.
#[derive(Debug, Clone)]
pub(crate) struct CatalogPush {
    pub(crate) op: Op,
    pub(crate) token: String,
    pub(crate) covers: Vec<(SyncTarget, u64)>,
}

impl CatalogPush {
    /// Names the changes for the log, such as `service web, check service:web`.
    pub(crate) fn changes(&self) -> String {
        let names = self.covers.iter().map(|(target, _)| match target {
            SyncTarget::Node => "node".to_owned(),
            SyncTarget::Service(id) => format!("service {id}"),
            SyncTarget::Check(id) => format!("check {id}"),
        });
        names.collect::<Vec<_>>().join(", ")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PushOutcome {
    /// The catalog is up to date.
    Done,
    /// Permission denied. Retried after the next full comparison.
    Refused,
    /// The write failed and will be retried.
    Failed,
}

impl PushOutcome {
    /// Returns the outcome of an operation, given the response of the servers.
    pub(crate) fn of(op: &Op, result: &Result<(), RpcError>) -> Self {
        match result {
            Ok(()) => PushOutcome::Done,
            Err(error) if error.is_denied() => PushOutcome::Refused,
            // Removing something that does not exist counts as success, as in Consul.
            Err(RpcError::NotFound(_)) if matches!(op, Op::Deregister { .. }) => PushOutcome::Done,
            Err(error)
                if matches!(op, Op::Deregister { .. })
                    && error.classify() == ErrorCause::UnknownServiceOrCheck =>
            {
                PushOutcome::Done
            }
            Err(_) => PushOutcome::Failed,
        }
    }
}

/// Operations that are sent together. They use the same token and stay within the limits.
struct Batch<'a> {
    pushes: Vec<CatalogPush>,
    bytes: usize,
    full: bool,
    ops_max: usize,
    /// Targets that must not be added to this batch.
    skip: &'a BTreeSet<SyncTarget>,
}

impl Batch<'_> {
    /// Returns whether an operation with this token may be added.
    fn takes(&self, token: &str) -> bool {
        !self.full && self.pushes.first().is_none_or(|first| first.token == token)
    }

    /// Adds an operation. If this would make the batch too large, marks the batch as full instead.
    /// The first operation always fits.
    fn add(&mut self, push: CatalogPush) {
        let bytes = usize::try_from(wire::size(&push.op)).unwrap_or(usize::MAX);
        let after = self.bytes.saturating_add(bytes);
        if !self.pushes.is_empty() && after > BATCH_BYTES_MAX {
            self.full = true;
            return;
        }
        self.bytes = after;
        self.pushes.push(push);
        self.full = self.pushes.len() >= self.ops_max;
    }
}

impl LocalState {
    /// Compares the local state with the catalog, and marks all differences to be written to the
    /// catalog.
    ///
    /// Some data is copied in the other direction: the tags of services with `enable_tag_override`,
    /// and the tagged addresses that servers add. Must not run while a write is in progress.
    pub(crate) fn compare(&mut self, catalog: &CatalogCopy) {
        // The catalog may have returned another node, because it also finds nodes by a prefix of
        // their id. Or it may have returned this node under an earlier name.
        let same = catalog.node.as_deref().is_some_and(|node| {
            node.name.eq_ignore_ascii_case(&self.node.name) && same_node(&self.node, node)
        });
        self.compared(SyncTarget::Node, same || self.is_on_copy);
        self.compare_services(catalog);
        self.compare_checks(catalog);
    }

    /// Records whether the catalog's copy of a target is up to date.
    fn compared(&mut self, target: SyncTarget, same: bool) {
        if same {
            self.unsynced.clear(&target);
        } else {
            let version = self.version();
            self.unsynced.register(target, version);
        }
    }

    fn compare_services(&mut self, catalog: &CatalogCopy) {
        let wanted = self.services.iter().filter(|(_, entry)| !entry.is_dormant);
        let mut missing: BTreeSet<Name> = wanted.map(|(id, _)| fold(id)).collect();
        for remote in &catalog.services {
            if self.rules.server && &*remote.id == SERVER_SERVICE {
                continue;
            }
            let key = fold(&remote.id);
            missing.remove(&key);
            let own = self.services.by_folded(&key).filter(|(_, entry)| !entry.is_dormant);
            let Some((id, entry)) = own else {
                let target = SyncTarget::Service(key);
                if !self.unsynced.contains(&target) {
                    tracing::info!(namespace = self.logged_namespace.as_deref(),
                        service = %remote.id,
                        "removing a service from the catalog, because this agent does not have it; \
                         register the services of this node at /v1/agent/service/register");
                    self.activity.report(own_removal(&remote.id, CauseV1::UnknownToAgent));
                }
                self.remove_stray(target, &remote.id, None);
                continue;
            };
            let (id, before) = (Arc::clone(id), Arc::clone(&entry.row));
            let row = with_catalogs_part(&before, remote);
            let same = same_service(&row, remote);
            if row != before {
                if let Some(entry) = self.services.get_mut(&id) {
                    entry.row = row;
                }
                self.bump();
            }
            self.compared(SyncTarget::Service(key), same);
        }
        for key in missing {
            self.compared(SyncTarget::Service(key), false);
        }
    }

    fn compare_checks(&mut self, catalog: &CatalogCopy) {
        let wanted = self.checks.iter().filter(|(_, it)| !self.is_dormant(&it.row.service_id));
        let mut missing: BTreeSet<Name> = wanted.map(|(id, _)| fold(id)).collect();
        // While gossip is blocked, the leader adds checks to the instances that it cannot reach.
        let is_blocked = catalog.checks.iter().any(|check| is_blocked(check));
        for remote in &catalog.checks {
            let of_server = self.rules.server
                && (&*remote.id == SERVER_SERVICE || &*remote.service_id == SERVER_SERVICE);
            let of_leader =
                &*remote.id == SERF_HEALTH || self.is_on_copy && is_copied_check(&remote.id);
            if of_leader || of_server || is_blocked && is_unreachable(remote) {
                continue;
            }
            let key = fold(&remote.id);
            missing.remove(&key);
            let own = self.checks.by_folded(&key);
            let Some((id, entry)) = own.filter(|(_, it)| !self.is_dormant(&it.row.service_id))
            else {
                let service = Some(&remote.service_id).filter(|id| !id.is_empty());
                self.remove_stray(SyncTarget::Check(key), &remote.id, service);
                continue;
            };
            let tags_are_theirs = self
                .services
                .get(&entry.row.service_id)
                .is_some_and(|service| service.row.enable_tag_override);
            // Do not push a check if only the fields that describe its probe differ. The type of a
            // maintenance check confirms a request.
            let except = IgnoredCheckFields {
                output: entry.deferred.is_some(),
                service_tags: tags_are_theirs,
                probe: entry.definition.probe != Probe::Maintenance,
            };
            let same =
                same_check(&entry.row, remote, except) && !self.unsent_commands.contains_key(id);
            if !same {
                // The push of the check includes the output, so cancel the deferred push of the
                // output.
                let id = Arc::clone(id);
                self.set_deferred(&id, None);
            }
            self.compared(SyncTarget::Check(key), same);
        }
        for key in missing {
            if let Some((id, entry)) = self.checks.by_folded(&key) {
                if entry.withheld {
                    // The catalog gets this check with its first result.
                    continue;
                }
                let id = Arc::clone(id);
                self.set_deferred(&id, None);
            }
            self.compared(SyncTarget::Check(key), false);
        }
    }

    /// Marks a service or check to be removed from the catalog, because it does not exist on this
    /// node. For a check, `service` is the service that the check belongs to in the catalog.
    fn remove_stray(&mut self, target: SyncTarget, id: &Name, service: Option<&Name>) {
        if self.unsynced.contains(&target) {
            return;
        }
        let version = self.bump();
        let (id, with) = (Arc::clone(id), service.map(SyncTarget::service));
        let removal = CatalogRemoval { id, token: String::new(), with, checks: Vec::new() };
        self.unsynced.remove(target, version, removal);
    }

    /// Returns the next writes to send. All of them use the same token, and none is for a target in
    /// `skip`. The node's own record is sent first and alone, because the other entries depend on
    /// it.
    pub(crate) fn pending(&self, skip: &BTreeSet<SyncTarget>) -> Vec<CatalogPush> {
        self.pending_up_to(skip, BATCH_OPS_MAX)
    }

    fn pending_up_to(&self, skip: &BTreeSet<SyncTarget>, ops_max: usize) -> Vec<CatalogPush> {
        if let Some(change) = self.unsynced.get(&SyncTarget::Node) {
            if skip.contains(&SyncTarget::Node) {
                return Vec::new();
            }
            let covers = vec![(SyncTarget::Node, change.version)];
            let op = self.registration(false, Vec::new(), Vec::new());
            return vec![CatalogPush { op, token: self.tokens.for_agent().0.to_string(), covers }];
        }
        let mut batch = Batch { pushes: Vec::new(), bytes: 0, full: false, ops_max, skip };
        // Register before removing. If a client replaces a service by one with another id, the
        // catalog then always contains at least one of the two.
        if self.add_registrations(&mut batch) {
            self.add_removals(&mut batch);
        }
        batch.pushes
    }

    fn add_removals(&self, batch: &mut Batch<'_>) {
        for (target, change) in self.unsynced.iter() {
            let UnsyncedChange { version, removal: Some(removal) } = change else { continue };
            if batch.full {
                return;
            }
            if batch.skip.contains(target)
                || !batch.takes(self.removal_token(removal))
                || self.unsynced.goes_with_service(removal)
            {
                continue;
            }
            let id = Some(Arc::clone(&removal.id));
            let (service_id, check_id) = match target {
                SyncTarget::Service(_) => (id, None),
                SyncTarget::Check(_) => (None, id),
                SyncTarget::Node => continue,
            };
            let mut covers = vec![(target.clone(), *version)];
            covers.extend(removal.checks.iter().cloned());
            let op = Op::Deregister { node: Arc::clone(&self.node.name), service_id, check_id };
            let token = self.removal_token(removal).to_owned();
            batch.add(CatalogPush { op, token, covers });
        }
    }

    /// Adds the pending registrations, in the order that module `node_checks` requires. Returns
    /// false if a service has to wait for a check of the node.
    fn add_registrations(&self, batch: &mut Batch<'_>) -> bool {
        let worst = self.node_checks.worst().and_then(|id| self.checks.get_key_value(id));
        let first = worst.map(|(id, _)| SyncTarget::check(id));
        if let Some((check, target)) = worst.zip(first.as_ref())
            && self.unsynced.contains(target)
            && !batch.skip.contains(target)
        {
            self.add_alone(batch, None, check);
        }
        let mut seen: BTreeSet<&Name> = BTreeSet::new();
        let mut is_complete = true;
        for (target, change) in self.unsynced.iter() {
            if batch.full {
                break;
            }
            let is_added = first.as_ref() == Some(target);
            if is_added || change.removal.is_some() || batch.skip.contains(target) {
                continue;
            }
            let service = match target {
                SyncTarget::Node => continue,
                SyncTarget::Service(key) => self.services.by_folded(key),
                SyncTarget::Check(key) => {
                    let Some((id, check)) = self.checks.by_folded(key) else { continue };
                    if check.row.service_id.is_empty() {
                        self.add_alone(batch, None, (id, check));
                        continue;
                    }
                    self.services.get_key_value(&check.row.service_id)
                }
            };
            if let Some((id, service)) = service
                && !service.awaits_home
                && seen.insert(id)
                // If the push of a service has failed, also skip the checks of the service. They
                // cannot be registered without it.
                && !batch.skip.contains(&SyncTarget::service(id))
            {
                if !self.is_listed(id) && self.node_checks.delays(service) {
                    is_complete = false;
                } else {
                    self.add_service_pushes(batch, id, service);
                }
            }
        }
        is_complete
    }

    /// Adds the pending pushes of the service and of its checks.
    fn add_service_pushes(&self, batch: &mut Batch<'_>, id: &Name, service: &ServiceEntry) {
        let own = self.checks_of(id).filter(|(check, entry)| {
            let target = SyncTarget::check(check);
            self.unsynced.contains(&target)
                && !batch.skip.contains(&target)
                && !entry.definition.awaits_home
        });
        let token = self.registration_token(&service.token, service.source);
        let (with, alone): (Vec<_>, Vec<_>) =
            own.partition(|(_, check)| self.check_token(check) == token);
        let target = SyncTarget::service(id);
        let change = self.unsynced.get(&target);
        if batch.takes(token) && (change.is_some() || !with.is_empty()) {
            let mut of_service = change.map(|change| (target, change.version));
            for checks in parts(with) {
                let mut covers: Vec<_> = of_service.take().into_iter().collect();
                covers.extend(checks.iter().filter_map(|(id, _)| self.covered(id)));
                let rows = checks.iter().map(|(_, check)| check.row.as_ref().clone()).collect();
                let op = self.registration(true, self.rows_to_write(service), rows);
                if batch.full {
                    return;
                }
                batch.add(CatalogPush { op, token: token.to_owned(), covers });
            }
        }
        for check in alone {
            self.add_alone(batch, Some(service), check);
        }
    }

    /// Returns the services for a registration of this service's checks. That is the service itself, because
    /// the catalog must have it, unless writing it could undo tags that a client has set there.
    fn rows_to_write(&self, service: &ServiceEntry) -> Vec<ServiceV1> {
        let is_in_catalog = self.is_listed(&service.row.id) && !service.is_denied;
        let is_left_out = service.row.enable_tag_override && is_in_catalog;
        if is_left_out { Vec::new() } else { vec![service.row.as_ref().clone()] }
    }

    /// Adds a registration for a single check, which belongs to `service` or else to the node.
    fn add_alone(
        &self,
        batch: &mut Batch<'_>,
        service: Option<&ServiceEntry>,
        (id, check): (&Name, &CheckEntry),
    ) {
        let token = self.check_token(check);
        if check.definition.awaits_home || !batch.takes(token) {
            return;
        }
        let services = service.map(|service| self.rows_to_write(service)).unwrap_or_default();
        let op = self.registration(true, services, vec![check.row.as_ref().clone()]);
        let covers = self.covered(id).into_iter().collect();
        batch.add(CatalogPush { op, token: token.to_owned(), covers });
    }

    /// Returns the token with which a service or check is registered. This is the first one that is
    /// set: its own token, the agent's token for configuration files (only if the definition is
    /// from a file), the agent's default token, the agent's token for its own requests.
    pub(crate) fn registration_token<'a>(
        &'a self,
        own: &'a str,
        source: DefinitionSource,
    ) -> &'a str {
        let tokens = &self.tokens;
        let of_files = match source {
            DefinitionSource::File => &*tokens.config_file_service_registration.0,
            DefinitionSource::Api | DefinitionSource::Container(_) => "",
        };
        let candidates = [own, of_files, &tokens.default.0, &tokens.agent.0];
        candidates.into_iter().find(|token| !token.is_empty()).unwrap_or_default()
    }

    pub(crate) fn check_token<'a>(&'a self, check: &'a CheckEntry) -> &'a str {
        let own = self.registration_token(&check.definition.token, check.source);
        let is_settled_drain = check.definition.probe == Probe::Maintenance
            && !self.unsent_commands.contains_key(&check.row.id);
        if is_settled_drain {
            self.maintenance_token(&check.row.service_id).unwrap_or(own)
        } else {
            own
        }
    }

    /// Returns the token with which a service or check is removed from the catalog. If the agent
    /// has a token for its own requests, it is used, because the item's own token may have been
    /// deleted.
    fn removal_token<'a>(&'a self, removal: &'a CatalogRemoval) -> &'a str {
        let candidates = [&*self.tokens.agent.0, &removal.token, &self.tokens.default.0];
        candidates.into_iter().find(|token| !token.is_empty()).unwrap_or_default()
    }

    fn covered(&self, check: &Name) -> Option<(SyncTarget, u64)> {
        let target = SyncTarget::check(check);
        let version = self.unsynced.get(&target)?.version;
        Some((target, version))
    }

    pub(crate) fn registration(
        &self,
        skip_node_update: bool,
        services: Vec<ServiceV1>,
        checks: Vec<CheckV1>,
    ) -> Op {
        let node = self.node.as_ref().clone();
        Op::Register(Box::new(Registration { node, skip_node_update, services, checks }))
    }

    /// Records the outcome of a push. If a target has changed since the push was built, it must be
    /// pushed again.
    pub(crate) fn settle(&mut self, push: &CatalogPush, outcome: PushOutcome) {
        if outcome == PushOutcome::Failed {
            return;
        }
        for (target, version) in &push.covers {
            self.unsynced.settle(target, *version);
            if let SyncTarget::Service(key) = target
                && let Some(id) = self.services.holder(key).cloned()
                && let Some(entry) = self.services.get_mut(&id)
            {
                entry.is_denied = outcome == PushOutcome::Refused;
            }
        }
    }
}

/// Splits the checks of a service into registrations that servers accept. Returns at least one
/// registration. If there are several, the critical checks go first, so that the service never
/// looks healthier than it is.
fn parts<'a>(mut checks: Vec<(&'a Name, &'a CheckEntry)>) -> Vec<Vec<(&'a Name, &'a CheckEntry)>> {
    let size =
        |check: &CheckEntry| usize::try_from(wire::size(check.row.as_ref())).unwrap_or(usize::MAX);
    let total = checks.iter().fold(0_usize, |sum, (_, check)| sum.saturating_add(size(check)));
    if checks.len() <= CHECKS_PER_REGISTRATION_MAX && total <= REGISTRATION_BYTES_MAX {
        return vec![checks];
    }
    checks.sort_by_key(|(_, check)| check.row.status != Status::Critical);
    let mut parts = vec![Vec::new()];
    let mut bytes = 0_usize;
    for check in checks {
        let added = size(check.1);
        let full = parts.last().is_some_and(|part: &Vec<_>| {
            part.len() >= CHECKS_PER_REGISTRATION_MAX
                || !part.is_empty() && bytes.saturating_add(added) > REGISTRATION_BYTES_MAX
        });
        if full {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes = bytes.saturating_add(added);
        parts.last_mut().expect("there is always one").push(check);
    }
    parts
}

/// Returns the local row, completed with data from the catalog. This data is the tagged addresses
/// that servers add, and the tags if the service has `enable_tag_override`.
fn with_catalogs_part(local: &Arc<ServiceV1>, remote: &ServiceV1) -> Arc<ServiceV1> {
    let mut row = Arc::clone(local);
    if row.enable_tag_override && row.tags != remote.tags {
        Arc::make_mut(&mut row).tags = remote.tags.clone();
    }
    // Each change of the map copies it, so add all addresses together.
    let missing: Vec<_> = remote
        .tagged_addresses
        .iter()
        .filter(|(key, address)| {
            key.starts_with(SERVER_ADDRESS_PREFIX)
                && row.tagged_addresses.get(*key) != Some(*address)
        })
        .map(|(key, address)| (Arc::clone(key), address.clone()))
        .collect();
    if !missing.is_empty() {
        Arc::make_mut(&mut row).tagged_addresses.extend(missing);
    }
    row
}

#[cfg(test)]
mod interleaving;
#[cfg(test)]
mod tests;
