//! Merges the body of each kind of read with a report of the peers.
//!
//! The servers have filtered the known rows for the token. A further row is shown only if the agent
//! knows that the token may read it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::acl::{Access, Resource};
use model::catalog::maintenance::is_drain;
use model::catalog::overview::FullNode;
use model::catalog::protection::in_maintenance;
use model::instance::{CatalogInstance, InstanceRead, InstanceReply};
use model::query::has_meta;
use model::row::{CheckV1, NodeV1, ServiceV1, Status};
use model::rpc::{Body, Instance, Meta, Op, Reply};
use model::text::case;
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use peers::{DiscoverySubject, PeerReport, node_status};

use super::PeerReader;
use super::check_lists::is_check_list;
use crate::acl::Caller;

/// The subject of a read.
enum ReadTarget<'a> {
    Service(&'a str),
    Node(&'a str),
    ServiceNames,
}

/// Returns `None` for reads whose answer would need all members, and for those of other data.
fn target<'a>(op: &'a Op, namespace: &str) -> Option<ReadTarget<'a>> {
    match op.unordered() {
        Op::HealthService { service, .. } | Op::ServiceNodes { service, .. } => {
            Some(ReadTarget::Service(service))
        }
        Op::HealthChecks { service, meta } if meta.is_empty() => Some(ReadTarget::Service(service)),
        Op::Services { meta } if meta.is_empty() => Some(ReadTarget::ServiceNames),
        Op::NodeServices { node }
        | Op::HealthNode { node }
        | Op::FullNodes { node: Some(node) } => {
            (namespace == DEFAULT_NAMESPACE).then_some(ReadTarget::Node(node))
        }
        op => match InstanceRead::of(op)? {
            InstanceRead::Service(service) => Some(ReadTarget::Service(service)),
            InstanceRead::ServiceNames => Some(ReadTarget::ServiceNames),
            _ => None,
        },
    }
}

/// Whether peers can add to the answer of a read in our datacenter.
pub(crate) fn is_mergeable(op: &Op, namespace: &str) -> bool {
    target(op, namespace).is_some() || is_check_list(op)
}

/// Returns what must be followed for a read in our datacenter.
pub(super) fn subject(op: &Op, namespace: &Name) -> Option<DiscoverySubject> {
    Some(match target(op, namespace)? {
        ReadTarget::Service(service) => DiscoverySubject::service(namespace, service),
        ReadTarget::Node(node) => DiscoverySubject::node(node),
        ReadTarget::ServiceNames => DiscoverySubject::service_names(namespace),
    })
}

/// Whether a merged body has no rows.
pub(crate) fn is_empty(body: &Body) -> bool {
    match body {
        Body::Instances(rows) => rows.is_empty(),
        Body::Checks(rows) => rows.is_empty(),
        Body::Services(rows) => rows.is_empty(),
        Body::FullNodes(rows) => rows.is_empty(),
        Body::ClientInstances(reply) => reply.instances.is_empty() && reply.names.is_empty(),
        Body::Node(found) => found.is_none(),
        _ => true,
    }
}

/// The result of a merge.
pub(crate) struct MergedBody {
    pub(crate) body: Body,
    /// Whether rows were left out because the token may not read them.
    pub(crate) is_filtered: bool,
    /// See [`PeerReport::is_complete`].
    pub(crate) is_complete: bool,
    /// See [`PeerReport::is_settled`].
    pub(crate) is_settled: bool,
    /// Whether the merge began with rows of the servers, which may be those of another question.
    pub(crate) has_server_rows: bool,
    /// See [`PeerReport::has_just_found_server`].
    pub(crate) has_just_found_server: bool,
    /// If the merge began with the rows of another question: their age, as in [`peers::Subscription::age_of`].
    pub(crate) shared_age: Option<Duration>,
}

impl MergedBody {
    /// Wraps rows of the servers that no peer corrects.
    pub(crate) fn unchanged(body: Body) -> Self {
        Self {
            body,
            is_filtered: false,
            is_complete: false,
            is_settled: true,
            has_server_rows: true,
            has_just_found_server: false,
            shared_age: None,
        }
    }
}

impl PeerReader {
    /// Returns the current answer to a read with a [`subject`].
    pub(crate) fn merge(
        &self,
        op: &Op,
        known: Option<&Reply>,
        caller: Option<&Caller>,
    ) -> MergedBody {
        let known_index = known.map_or(LogIndex::ZERO, |reply| reply.meta.index);
        let mut merger = RowMerger::new(self, known_index, caller);
        merger.known_age = known.and_then(|reply| unconfirmed_age(&reply.meta));

        let known = known.map(|it| &it.body);
        let mut body = merger.body(op.unordered(), known);
        if let (Op::Nearest { .. }, Body::Instances(rows), Some(Body::Instances(known))) =
            (op, &mut body, known)
        {
            sort_like(rows.make_mut(), known);
        }
        merger.finish(body)
    }
}

/// Returns the age of an answer that no leader has confirmed, such as one from disk.
pub fn unconfirmed_age(meta: &Meta) -> Option<Duration> {
    (!meta.known_leader).then(|| Duration::from_millis(meta.last_contact_ms))
}

/// Merges the rows of one read.
pub(super) struct RowMerger<'a> {
    reader: &'a PeerReader,
    known_index: LogIndex,
    /// The [`unconfirmed_age`] of the known rows.
    pub(super) known_age: Option<Duration>,
    shared_age: Option<Duration>,
    caller: Option<&'a Caller>,
    /// The report that the last merge has used.
    pub(super) report: PeerReport,
    pub(super) is_filtered: bool,
}

impl<'a> RowMerger<'a> {
    pub(super) fn new(
        reader: &'a PeerReader,
        known_index: LogIndex,
        caller: Option<&'a Caller>,
    ) -> Self {
        Self {
            reader,
            known_index,
            known_age: None,
            shared_age: None,
            caller,
            report: PeerReport::default(),
            is_filtered: false,
        }
    }

    /// Returns a merged body together with what the last merge has found.
    pub(super) fn finish(self, body: Body) -> MergedBody {
        MergedBody {
            body,
            is_filtered: self.is_filtered,
            is_complete: self.report.is_complete,
            is_settled: self.report.is_settled,
            has_server_rows: self.report.known_index > LogIndex::ZERO,
            has_just_found_server: self.report.has_just_found_server,
            shared_age: self.shared_age,
        }
    }

    fn body(&mut self, op: &Op, known: Option<&Body>) -> Body {
        let checks: &[Arc<CheckV1>] = match known {
            Some(Body::Checks(rows)) => rows,
            _ => &[],
        };
        match op {
            Op::HealthService { service, tags, meta, connect }
            | Op::ServiceNodes { service, tags, meta, connect } => {
                let mut rows = self.rows(match known {
                    Some(Body::Instances(rows)) => rows,
                    _ => &[],
                });
                rows.retain(|row| {
                    let has = |tag: &Name| row.service.tags.iter().any(|own| case::same(own, tag));
                    provides(&row.service, service, *connect)
                        && tags.iter().all(has)
                        && has_meta(row.node.meta.as_ref(), Some(meta))
                });
                if matches!(op, Op::ServiceNodes { .. }) {
                    rows.iter_mut().for_each(|row| row.checks.clear());
                }
                Body::Instances(rows.into())
            }
            Op::HealthChecks { service, .. } => {
                let known = nodes_of(checks);
                let known: Vec<_> = known.iter().flat_map(FullNode::instances).collect();
                let all = self.rows(&known).into_iter().flat_map(|row| row.checks);
                let mut rows: Vec<_> =
                    all.filter(|it| case::same(&it.service_name, service)).collect();
                rows.sort_by_cached_key(|it| (it.node.to_lowercase(), it.id.to_lowercase()));
                Body::Checks(rows)
            }
            Op::HealthNode { .. } => {
                let node = self.node(nodes_of(checks).first());
                Body::Checks(node.map(|node| node.checks).unwrap_or_default())
            }
            Op::NodeServices { .. } => {
                let known = match known.cloned() {
                    Some(Body::Node(Some((node, services)))) => {
                        Some(FullNode { node, services, checks: Vec::new() })
                    }
                    _ => None,
                };
                Body::Node(self.node(known.as_ref()).map(|full| (full.node, full.services)))
            }
            Op::FullNodes { .. } => Body::FullNodes(Vec::from_iter(self.node(match known {
                Some(Body::FullNodes(rows)) => rows.first(),
                _ => None,
            }))),
            Op::Services { .. } => Body::Services(self.names(match known {
                Some(Body::Services(rows)) => rows,
                _ => &[],
            })),
            op => self.for_clients(InstanceRead::of(op), known).into(),
        }
    }

    fn for_clients(&mut self, read: Option<&InstanceRead>, known: Option<&Body>) -> InstanceReply {
        let known = known.and_then(|body| InstanceReply::of(body).ok());
        let mut reply = known.cloned().unwrap_or_default();
        if let Some(InstanceRead::Service(name)) = read {
            reply.instances = self.instances(&reply.instances, true);
            reply.instances.retain(|instance| case::same(instance.service(), name));
        } else {
            let known: Vec<_> = reply.names.drain(..).map(|name| (name, Vec::new())).collect();
            reply.names = self.names(&known).into_iter().map(|(name, _)| name).collect();
            reply.names.sort_by_cached_key(|name| (name.to_lowercase(), Name::clone(name)));
            reply.names.dedup();
        }
        reply
    }

    /// Merges instances for Consul's API.
    pub(super) fn rows(&mut self, known: &[Instance]) -> Vec<Instance> {
        let wrap = |rows: &Instance| CatalogInstance { rows: rows.clone(), details: None };
        let known: Vec<CatalogInstance> = known.iter().map(wrap).collect();
        self.instances(&known, false).into_iter().map(|instance| instance.rows).collect()
    }

    /// Merges instances. `has_details` is false for Consul's API, whose rows lack them.
    pub(super) fn instances(
        &mut self,
        known: &[CatalogInstance],
        has_details: bool,
    ) -> Vec<CatalogInstance> {
        let mut merged;
        let subscription = &self.reader.subscription;
        if has_details && self.sees_all(known) {
            subscription.share_rows(self.known_index, known, self.known_age);
        }

        // Another question about the service may have got rows that no server has now.
        let shared = subscription.shared_rows(self.known_index);
        let is_newer = shared.instances.iter().any(|it| it.rows.latest_index() > self.known_index);
        self.shared_age = is_newer.then(|| subscription.age_of(&shared));
        (self.report, merged) = match is_newer {
            true => self.reader.correct(&shared.instances, shared.index),
            false => self.reader.correct(known, self.known_index),
        };

        let by_id: BTreeMap<_, _> = known.iter().map(|it| (id_of(&it.rows), it)).collect();
        merged.retain_mut(|new| {
            let Some(old) = by_id.get(&id_of(&new.rows)) else {
                let needs_node = !has_details || new.details.is_none();
                return self.reads(Resource::Service, new.service())
                    && (!needs_node || self.reads(Resource::Node, &new.rows.node.name));
            };
            // The agent that has accepted a registration does not know what an operator has set.
            let is_overridden = match &old.details {
                Some(details) => {
                    details.overrides.is_some() || old.rows.checks.iter().any(|it| is_drain(it))
                }
                None => in_maintenance(&old.rows),
            };
            if is_overridden && new.details.is_some() {
                new.clone_from(old);
            }
            new.service() == old.service() || self.reads(Resource::Service, new.service())
        });
        // Not knowing is never an empty list: the removed instances may have successors that this
        // agent cannot show.
        let is_blind = self.is_filtered && !self.caller.is_some_and(Caller::is_checked);
        if merged.is_empty() && (is_blind || self.report.has_unproven()) {
            self.report.is_complete = false;
            return known.to_vec();
        }
        // A server that may be cut off does not believe gossip if that leaves no instance.
        let has_failed = |it: &CatalogInstance| node_status(&it.rows) == Some(Status::Critical);
        if self.report.may_miss_servers && !self.report.is_complete && merged.iter().all(has_failed)
        {
            return merged
                .iter()
                .filter_map(|it| by_id.get(&id_of(&it.rows)).copied())
                .cloned()
                .collect();
        }
        merged
    }

    /// Whether the servers have hidden no instance of the service from the token that has read `known`.
    fn sees_all(&self, known: &[CatalogInstance]) -> bool {
        let Some(caller) = self.caller else { return false };
        let subject = &self.reader.subject;
        let may_read = |name: Name| caller.allows(Resource::Service, Access::Read, &name);

        caller.authority().allows_read_all(Resource::Node)
            && (!known.is_empty() || subject.service_in(subject.namespace()).is_some_and(may_read))
    }

    fn node(&mut self, known: Option<&FullNode>) -> Option<FullNode> {
        let rows = known.into_iter().flat_map(FullNode::instances);
        let rows: Vec<_> = rows.map(|rows| CatalogInstance { rows, details: None }).collect();
        (self.report, _) = self.reader.correct(&rows, self.known_index);
        let inherited = match self.reader.inherit(&rows) {
            Cow::Owned(instances) => known.map(|known| with_instances(known, instances)),
            Cow::Borrowed(_) => None,
        };
        let mut full = self.report.merge_node(inherited.as_ref().or(known))?;
        if known.is_none() && !self.reads(Resource::Node, &full.node.name) {
            return None;
        }
        let shown: BTreeSet<&Name> =
            known.iter().flat_map(|it| &it.services).map(|service| &service.name).collect();
        let mut is_shown =
            |name: &Name| shown.contains(name) || self.reads(Resource::Service, name);
        full.services.retain(|service| is_shown(&service.name));
        full.checks.retain(|check| check.service_id.is_empty() || is_shown(&check.service_name));
        Some(full)
    }

    fn names(&mut self, known: &[(Name, Vec<Name>)]) -> Vec<(Name, Vec<Name>)> {
        self.report = self.reader.subscription.report([]);
        let shown: BTreeSet<&Name> = known.iter().map(|(name, _)| name).collect();
        let mut merged = self.report.merge_names(known);
        merged.retain(|(name, _)| shown.contains(name) || self.reads(Resource::Service, name));
        merged
    }

    /// Whether the token may read an object. If not, records that a row is left out.
    fn reads(&mut self, resource: Resource, name: &str) -> bool {
        let reads = self.caller.is_some_and(|caller| caller.allows(resource, Access::Read, name));
        self.is_filtered |= !reads;
        reads
    }
}

/// Whether a service is an instance of `name`, or with `connect`, gives access to it in the mesh.
pub(super) fn provides(service: &ServiceV1, name: &str, connect: bool) -> bool {
    (!connect || service.connect_native) && case::same(&service.name, name)
        || connect && service.proxy_destination().is_some_and(|target| case::same(&target, name))
}

/// Gives instances the order that they have in `known`. Others come last.
pub(super) fn sort_like(rows: &mut [Instance], known: &[Instance]) {
    let places: BTreeMap<_, usize> = known.iter().map(id_of).zip(0..).collect();
    rows.sort_by_cached_key(|row| places.get(&id_of(row)).copied().unwrap_or(usize::MAX));
}

pub(super) fn id_of(row: &Instance) -> (Name, Name) {
    (Name::clone(&row.node.name), Name::clone(&row.service.id))
}

/// Returns a node with other instances.
fn with_instances(known: &FullNode, instances: Vec<CatalogInstance>) -> FullNode {
    let services = instances.iter().map(|it| Arc::clone(&it.rows.service)).collect();
    let of_node = known.checks.iter().filter(|check| check.service_id.is_empty()).cloned();
    let all = of_node.chain(instances.into_iter().flat_map(|it| it.rows.checks));
    let checks: BTreeMap<_, _> = all.map(|check| (check.id.to_lowercase(), check)).collect();
    FullNode { node: Arc::clone(&known.node), services, checks: checks.into_values().collect() }
}

/// Returns the nodes and services that checks belong to. Their rows have only names and ids.
pub(super) fn nodes_of(checks: &[Arc<CheckV1>]) -> Vec<FullNode> {
    let mut by_node: BTreeMap<&Name, Vec<Arc<CheckV1>>> = BTreeMap::new();
    for check in checks {
        by_node.entry(&check.node).or_default().push(Arc::clone(check));
    }
    let full = |(node, checks): (&Name, Vec<Arc<CheckV1>>)| {
        let of_services = checks.iter().filter(|check| !check.service_id.is_empty());
        let names: BTreeMap<_, _> =
            of_services.map(|it| (&it.service_id, &it.service_name)).collect();
        let service = |(id, name): (&Name, &Name)| {
            let (node, id, name) = (Name::clone(node), Name::clone(id), Name::clone(name));
            Arc::new(ServiceV1 { node, id, name, ..ServiceV1::default() })
        };
        let services = names.into_iter().map(service).collect();
        let node = Arc::new(NodeV1 { name: Name::clone(node), ..NodeV1::default() });
        FullNode { node, services, checks }
    };
    by_node.into_iter().map(full).collect()
}
