//! Finds the services that are not healthy, and those with a certain name, in all namespaces.
//! Also finds the nodes whose gossip is blocked.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::acl::Resource;
use model::catalog::blocked_gossip::is_blocked;
use model::catalog::protection::in_maintenance;
use model::diagnosis::{
    ClusterSurvey, FailingSync, LISTED_MAX, NamespaceHealth, SYNC_KEY_PREFIX, SYNC_RECORD_PREFIX,
    SYNC_SERVICE,
};
use model::gossip::members::Members;
use model::instance::owners::is_kept;
use model::row::{CheckV1, NameMap, SERF_HEALTH, Status};
use model::rpc::{Body, Instance, Op};
use model::text::case;
use model::timeline::{HealthV1, ServiceCounts};
use model::{DEFAULT_NAMESPACE, Name};
use state::State;

use crate::acl::AclSubject;

/// Time in milliseconds for which a service without instances is still counted.
const VANISHED_MS: u64 = 60 * 60 * 1_000;

/// For each namespace, all instances of each service that has one that is not passing. It is the
/// same for all tokens, so that they can share one pass over the catalog.
pub(crate) struct UnhealthyServices {
    namespaces: Vec<(Name, Vec<Arc<[Instance]>>)>,
    orphaned_syncs: Vec<Name>,
    /// All services, first those with the smallest share of healthy instances.
    pub(crate) counts: Arc<[ServiceCounts]>,
}

impl UnhealthyServices {
    /// Visits all instances. `now_ms` is the Unix time in milliseconds.
    pub(crate) fn find(state: &State, now_ms: u64) -> Self {
        let mut counts = Vec::new();
        let in_namespace = |namespace: &Name| {
            let (mut seen, mut unhealthy) = (BTreeSet::new(), Vec::new());
            for name in state.service_names(namespace).filter(|it| seen.insert(it.to_lowercase())) {
                let Some(all) = instances(state, namespace, name) else { continue };
                counts.push(count(namespace, name, &all));
                unhealthy.extend(all.iter().any(|it| worst(it) != Status::Passing).then_some(all));
            }
            let vanished = state.vanished_services(namespace, now_ms.saturating_sub(VANISHED_MS));
            counts.extend(vanished.iter().map(|name| count(namespace, name, &[])));
            (Name::clone(namespace), unhealthy)
        };
        let namespaces = namespaces(state).iter().map(in_namespace).collect();

        // Finished jobs vanish all day, and must not displace the services whose instances fail.
        counts.sort_by_key(|service| match service.healthy_and_all() {
            (_, 0) => 500,
            (healthy, all) => u64::from(healthy) * 1_000 / u64::from(all),
        });
        Self { namespaces, orphaned_syncs: orphaned_syncs(state), counts: counts.into() }
    }

    /// Returns a survey that has only what the token may read of the catalog.
    pub(crate) fn survey(&self, token: &AclSubject) -> ClusterSurvey {
        let mut survey = ClusterSurvey { reads_all_services: true, ..ClusterSurvey::default() };
        for (namespace, services) in &self.namespaces {
            let token = token.clone().in_namespace(namespace);
            survey.reads_all_services &=
                token.reads_all(Resource::Service) && token.reads_all(Resource::Node);
            let mut health =
                NamespaceHealth { name: Name::clone(namespace), ..NamespaceHealth::default() };
            for all in services {
                let visible: Vec<&Instance> = all.iter().filter(|it| reads(&token, it)).collect();
                let Some(name) = visible.first().map(|it| &it.service.name) else { continue };
                if &**namespace == DEFAULT_NAMESPACE && &**name == SYNC_SERVICE {
                    survey.syncs = visible.into_iter().filter_map(sync).take(LISTED_MAX).collect();
                    continue;
                }
                // An operator has taken the others out on purpose.
                let wanted = visible.iter().filter(|it| !in_maintenance(it)).map(|it| worst(it));
                let is_mostly_drained = wanted.clone().count() * 2 < visible.len();
                match (wanted.clone().min(), wanted.max()) {
                    (Some(Status::Critical), _) => health.down.add(name),
                    (_, Some(Status::Passing)) if !is_mostly_drained => {}
                    _ => health.degraded.add(name),
                }
            }
            if health.down.count + health.degraded.count > 0 {
                survey.namespaces.push(health);
            }
        }
        if token
            .clone()
            .in_namespace(&DEFAULT_NAMESPACE.into())
            .reads(Resource::Service, SYNC_SERVICE)
        {
            let names = self.orphaned_syncs.iter().take(LISTED_MAX - survey.syncs.len()).cloned();
            survey.syncs.extend(names.map(|name| FailingSync { name, status: Status::Critical }));
        }
        survey
    }
}

/// Returns the syncs that no process runs, and whose instances have gone with their agents.
pub(crate) fn orphaned_syncs(state: &State) -> Vec<Name> {
    let read = Op::KvList { prefix: SYNC_RECORD_PREFIX.into() };
    let Some(Body::KvEntries(records)) =
        state::query(state, DEFAULT_NAMESPACE, &read).map(|it| it.body)
    else {
        return Vec::new();
    };
    let instances = state.instances(DEFAULT_NAMESPACE, SYNC_SERVICE);
    let reported: BTreeSet<&str> =
        instances.iter().filter_map(|it| Some(&**it.meta.as_ref()?.get("name")?)).collect();
    let is_running = |name: &str| {
        let lock = state.kv(DEFAULT_NAMESPACE, format!("{SYNC_KEY_PREFIX}{name}/lock").as_bytes());
        lock.is_some_and(|lock| lock.session.is_some())
    };
    let names = records
        .iter()
        .filter_map(|it| str::from_utf8(&it.key).ok()?.strip_prefix(SYNC_RECORD_PREFIX));
    names.filter(|name| !reported.contains(name) && !is_running(name)).map(Name::from).collect()
}

/// Returns namespace and name of the services that the token can see, and that have this name,
/// apart from a group of Nacos in front of it.
pub(crate) fn namesakes(state: &State, token: &AclSubject, service: &str) -> Vec<(Name, Name)> {
    fn without_group(name: &str) -> &str {
        name.split_once("@@").map_or(name, |(_, rest)| rest)
    }
    let mut found = Vec::new();
    for namespace in namespaces(state) {
        let token = token.clone().in_namespace(&namespace);
        let is_visible = |name: &Name| {
            let all = instances(state, &namespace, name);
            all.is_some_and(|all| all.iter().any(|it| reads(&token, it)))
        };
        let names = state.service_names(&namespace).filter(|name| {
            case::same(without_group(name), without_group(service)) && is_visible(name)
        });
        let names = names.take(LISTED_MAX - found.len());
        found.extend(names.map(|name| (Name::clone(&namespace), Name::clone(name))));
    }
    found
}

/// Returns name and address for gossip of the blocked nodes that the token can see.
pub(crate) fn blocked_nodes(
    state: &State,
    token: &AclSubject,
    members: &Members,
) -> Vec<(Name, Name)> {
    let blocked = members.list.iter().filter(|member| {
        let health = state.check(DEFAULT_NAMESPACE, &member.name, SERF_HEALTH);
        health.is_some_and(|it| is_blocked(&it)) && token.reads(Resource::Node, &member.name)
    });
    let pairs = blocked.map(|it| (Name::clone(&it.name), it.address.to_string().into()));
    pairs.take(LISTED_MAX).collect()
}

fn count(namespace: &Name, service: &Name, instances: &[Instance]) -> ServiceCounts {
    let mut by_health = [0; HealthV1::ALL.len()];
    for instance in instances {
        by_health[HealthV1::of(instance.checks.iter().map(|check| &**check)) as usize] += 1;
    }
    ServiceCounts { namespace: Name::clone(namespace), service: Name::clone(service), by_health }
}

fn namespaces(state: &State) -> BTreeSet<Name> {
    state.namespaces().cloned().chain([DEFAULT_NAMESPACE.into()]).collect()
}

fn instances(state: &State, namespace: &str, service: &Name) -> Option<Arc<[Instance]>> {
    let (service, tags, meta) = (Name::clone(service), Vec::new(), NameMap::new());
    let read = Op::HealthService { service, tags, meta, connect: false };
    match state::query(state, namespace, &read)?.body {
        Body::Instances(all) => Some(all.into()),
        _ => None,
    }
}

fn reads(token: &AclSubject, instance: &Instance) -> bool {
    token.reads(Resource::Service, &instance.service.name)
        && token.reads(Resource::Node, &instance.node.name)
}

/// An instance that only the brake on removals keeps may be dead, so it counts as a warning.
fn worst(instance: &Instance) -> Status {
    let status = |check: &Arc<CheckV1>| {
        if is_kept(check) { check.status.max(Status::Warning) } else { check.status }
    };
    instance.checks.iter().map(status).max().unwrap_or(Status::Passing)
}

fn sync(instance: &Instance) -> Option<FailingSync> {
    let name = instance.service.meta.as_ref().and_then(|meta| meta.get("name"));
    let (name, status) = (Name::clone(name.unwrap_or(&instance.service.id)), worst(instance));
    (status != Status::Passing).then_some(FailingSync { name, status })
}
