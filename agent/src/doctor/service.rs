//! Judges why a service gets no calls.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster::traffic::{ClientRejection, ExclusionReason};
use model::catalog::maintenance::{drained_with, is_drain};
use model::catalog::protection::{in_maintenance, is_maintenance_check};
use model::connect::{Intention, WILDCARD, decide};
use model::instance::names::nacos_service;
use model::instance::owners::is_kept;
use model::row::{CheckV1, SERF_HEALTH, Status};
use model::rpc::Instance;
use model::text::case;
use model::text::network::ip_address;
use model::{DEFAULT_NAMESPACE, Name};

use super::answers::judge_dns_label;
use super::failover::{FailoverEvidence, judge_failover};
use super::finding::{Finding, FindingKind, listed};
use super::history::{HistoryEvidence, judge_history, last_removal};
use super::kinds::*;
use super::trials::{AgentTrials, judge_trials};

/// Maximum number of instances that get a finding of their own.
const NAMED_MAX: usize = 20;

/// Intentions, and whether calls without one are allowed.
pub(crate) type IntentionsWithDefault = (Arc<[Intention]>, bool);

/// All that the token may know about a service. Each error is the reason why a part is unknown.
pub(crate) struct ServiceEvidence {
    pub(crate) service: Name,
    pub(crate) namespace: Name,
    /// The calling service, if the question names one.
    pub(crate) caller: Option<Name>,
    /// The local instances.
    pub(crate) instances: Result<Vec<InstanceEvidence>, String>,
    /// Name of the route that applies to the caller; empty if none does.
    pub(crate) route: Name,
    pub(crate) failover: FailoverEvidence,
    pub(crate) is_outdated: bool,
    pub(crate) reads_all_nodes: bool,
    /// The sidecar proxies, or the instances that check intentions by themselves.
    pub(crate) proxies: Arc<[Instance]>,
    /// `None` in other namespaces than `default`, which have no intentions.
    pub(crate) intentions: Option<Result<IntentionsWithDefault, String>>,
    /// Pairs of namespace and name of the services with the same name.
    pub(crate) namesakes: Result<Vec<(Name, Name)>, String>,
    /// Whether callers find the service through the DNS of this agent.
    pub(crate) trials: AgentTrials,
    /// Whether this agent has a port for xDS.
    pub(crate) serves_xds: bool,
    /// An update that a client of that port has rejected.
    pub(crate) rejection: Option<Arc<ClientRejection>>,
    /// A client of that port that follows the service, and whose stream was refused.
    pub(crate) refusal: Option<Arc<ClientRejection>>,
    /// The instances before the caller's tags have selected among them.
    pub(crate) unselected: Arc<[Instance]>,
    /// These tags.
    pub(crate) tags: Vec<Name>,
    /// `None` if the servers have not sent it.
    pub(crate) history: Option<HistoryEvidence>,
    /// A service that may be meant, if this one has no instances.
    pub(crate) similar: Option<Name>,
}

impl ServiceEvidence {
    /// Whether the service is known to have no instances, here or where its calls go.
    pub(crate) fn is_missing(&self) -> bool {
        self.instances.is_ok() && self.unselected.is_empty() && self.failover.borrowed() == 0
    }
}

/// An instance, with what routing has decided about it.
pub(crate) struct InstanceEvidence {
    pub(crate) rows: Instance,
    pub(crate) weight: f64,
    pub(crate) exclusion: Option<ExclusionReason>,
}

/// Returns all findings.
pub(crate) fn judge_service(evidence: &ServiceEvidence) -> Vec<Finding> {
    let mut found = Vec::new();
    match &evidence.instances {
        Ok(all) => instances(evidence, all, &mut found),
        Err(reason) => found.push(INSTANCES_UNKNOWN.with("reason", reason)),
    }
    found.extend(evidence.similar.as_ref().map(|other| SIMILAR_SERVICE.with("other", other)));
    let is_up = |it: &Instance| it.checks.iter().all(|check| check.status != Status::Critical);
    if !evidence.proxies.is_empty() && !evidence.proxies.iter().any(is_up) {
        found.push(PROXIES_DOWN.found());
    }
    match &evidence.intentions {
        Some(Ok((all, by_default))) => found.extend(intentions(evidence, all, *by_default)),
        Some(Err(reason)) => found.push(INTENTIONS_UNKNOWN.with("reason", reason)),
        None => {}
    }
    judge_trials(&evidence.trials, &mut found);
    if evidence.serves_xds {
        xds(evidence, &mut found);
    }
    match &evidence.namesakes {
        Ok(all) => {
            let is_missing = evidence.is_missing();
            let kind = if is_missing { &NAMESAKE_INSTEAD } else { &NAMESAKE_TOO };
            for (namespace, name) in all {
                if *namespace != evidence.namespace || !case::same(name, &evidence.service) {
                    found.push(kind.with("other", name).with("namespace", namespace));
                }
            }
        }
        Err(reason) => found.push(NAMESAKES_UNKNOWN.with("reason", reason)),
    }
    found.into_iter().map(|finding| finding.with("service", &evidence.service)).collect()
}

fn instances(evidence: &ServiceEvidence, all: &[InstanceEvidence], found: &mut Vec<Finding>) {
    let included = all.iter().filter(|instance| instance.exclusion.is_none()).count();
    let drained = all.iter().filter(|instance| in_maintenance(&instance.rows)).count();
    found.extend(match (all.len(), included) {
        (_, 0) if evidence.failover.borrowed() > 0 => None,
        (0, _) => Some(no_instances(evidence)),
        (all, 0) => Some(NO_CALLS.with("all", all)),
        (all, _) if drained * 2 > all => Some(
            MOSTLY_DRAINED.with("drained", drained).with("included", included).with("all", all),
        ),
        (all, _) => Some(GETS_CALLS.with("included", included).with("all", all)),
    });
    judge_failover(&evidence.failover, &evidence.route, included, found);

    // The clients of Nacos do not use DNS, and their services often have such names.
    let is_of_nacos =
        |it: &InstanceEvidence| nacos_service(&it.rows.service.node, &it.rows.service.id).is_some();
    if !all.iter().all(is_of_nacos) {
        found.extend(judge_dns_label(&evidence.service));
    }
    found.extend(evidence.is_outdated.then(|| INSTANCES_OUTDATED.found()));
    found.extend((!evidence.reads_all_nodes).then(|| INSTANCES_HIDDEN.found()));
    let mut problems = all.iter().filter_map(|instance| problem(instance, evidence));
    found.extend(problems.by_ref().take(NAMED_MAX));
    if let count @ 1.. = problems.count() {
        found.push(MORE_INSTANCES.with("count", count));
    }

    if let Some(history) = &evidence.history {
        judge_history(
            history,
            &all.iter().map(|instance| &instance.rows).collect::<Vec<_>>(),
            found,
        );
        found.extend(last_removal(history).filter(|_| evidence.unselected.is_empty()));
    }
}

/// Says whether the service has no instances, or none with the caller's tags.
fn no_instances(evidence: &ServiceEvidence) -> Finding {
    if evidence.unselected.is_empty() || evidence.tags.is_empty() {
        return NO_INSTANCES.with("namespace", &evidence.namespace);
    }

    let tags: BTreeSet<&Name> =
        evidence.unselected.iter().flat_map(|it| &it.service.tags).collect();
    let tags = if tags.is_empty() { "none".to_owned() } else { listed(tags) };
    let finding = NO_TAG.with("tag", evidence.tags.join(" and ")).with("tags", tags);
    finding.with("all", evidence.unselected.len())
}

fn xds(evidence: &ServiceEvidence, found: &mut Vec<Finding>) {
    if let Some(rejection) = &evidence.rejection {
        found
            .push(XDS_REJECTED.with("client", &rejection.client).with("reason", &rejection.reason));
    }
    if let Some(refusal) = &evidence.refusal {
        found.push(XDS_REFUSED.with("client", &refusal.client).with("reason", &refusal.reason));
    }
    let is_unreachable = |Instance { node, service, .. }: &&Instance| {
        let address = if service.address.is_empty() { &node.address } else { &service.address };
        service.port == 0 || ip_address(address).is_none()
    };
    let all = evidence.instances.iter().flatten().map(|instance| &instance.rows);
    let unreachable: Vec<&Instance> = all.filter(is_unreachable).collect();
    if let Some(Instance { node, service, .. }) = unreachable.first() {
        let finding = XDS_UNREACHABLE.with("instance", &service.id).with("node", &node.name);
        found.push(finding.with("count", unreachable.len()));
    }
}

/// Returns why an instance is left out. Also names a failing check or the weight 0 of one that is
/// only included because there is no better one.
fn problem(instance: &InstanceEvidence, evidence: &ServiceEvidence) -> Option<Finding> {
    let route = &evidence.route;
    let Instance { node, service, checks } = &instance.rows;
    let about =
        |kind: &'static FindingKind| kind.with("instance", &service.id).with("node", &node.name);
    let unrouted = |reason: &str| about(&NOT_ROUTED).with("route", route).with("reason", reason);
    let or = |text: &Name, other: &Name| Name::clone(if text.is_empty() { other } else { text });
    let failing = || checks.iter().filter(|check| check.status != Status::Passing);
    if let Some(check) = failing().find(|check| is_drain(check)) {
        let flags = drain_flags(&instance.rows, check, &evidence.namespace);
        let finding = about(&IN_MAINTENANCE).with_flags("flags", &flags);
        return Some(finding.with("reason", or(&check.notes, &check.name)));
    }
    if let Some(check) = failing().find(|check| is_maintenance_check(&check.id)) {
        return Some(about(&TAKEN_OUT_ITSELF).with("reason", or(&check.notes, &check.name)));
    }
    if failing().any(|check| &*check.id == SERF_HEALTH) {
        return Some(about(&AGENT_DOWN));
    }
    if let Some(check) = failing().max_by_key(|check| check.status) {
        let output = or(&check.output, &"it has no output".into());
        let finding = about(&CHECK_FAILING).with("check", or(&check.name, &check.id));
        return Some(finding.with("output", output));
    }
    if checks.iter().any(|check| is_kept(check)) {
        return Some(about(&CLIENT_SILENT));
    }
    if instance.weight <= 0.0 {
        return Some(about(&WEIGHT_ZERO));
    }
    match instance.exclusion? {
        ExclusionReason::Unhealthy
        | ExclusionReason::NoWeight
        | ExclusionReason::Drained
        | ExclusionReason::NotBorrowed => None,
        ExclusionReason::BreakerOpen => Some(about(&BREAKER_OPEN)),
        ExclusionReason::NotInRoute => Some(unrouted("it is in no group")),
        ExclusionReason::Isolated => Some(unrouted("its group has the weight 0")),
        ExclusionReason::LowerPriority => {
            Some(unrouted("a group with a better priority has instances"))
        }
        ExclusionReason::NotNearby => Some(about(&NOT_NEARBY)),
    }
}

/// Returns the flags with which `muster maint` names a drain.
fn drain_flags<'a>(
    instance: &'a Instance,
    drain: &'a CheckV1,
    namespace: &'a str,
) -> Vec<(&'static str, &'a str)> {
    if let Some(node) = drained_with(drain) {
        return vec![("node", node)];
    }

    let mut flags = vec![("node", &*instance.node.name)];
    let is_of_node = drain.service_id.is_empty();
    if !is_of_node {
        flags.push(("service", &drain.service_id));
    }
    // The node of an agent belongs to `default`.
    let has_agent = instance.checks.iter().any(|check| &*check.id == SERF_HEALTH);
    if namespace != DEFAULT_NAMESPACE && !(is_of_node && has_agent) {
        flags.push(("namespace", namespace));
    }
    flags
}

/// Without proxies nothing enforces intentions, so the default policy is not worth a finding then.
fn intentions(evidence: &ServiceEvidence, all: &[Intention], by_default: bool) -> Vec<Finding> {
    let has_proxies = !evidence.proxies.is_empty();
    let callers: BTreeSet<&str> = match &evidence.caller {
        Some(caller) => BTreeSet::from([&**caller]),
        None => all.iter().map(|it| &*it.source).chain([WILDCARD]).collect(),
    };
    let others = if callers.len() > 1 { "all other services" } else { "all services" };
    let (mut allowed, mut denied) = (Vec::new(), Vec::new());
    // The wildcard sorts first, and is named last.
    for caller in callers.into_iter().rev() {
        let decision = decide(all, caller, &evidence.service, by_default);
        if has_proxies || decision.intention.is_some() {
            let list = if decision.is_allowed { &mut allowed } else { &mut denied };
            list.push(if caller == WILDCARD { others } else { caller });
        }
    }
    let refusal =
        if has_proxies && allowed.is_empty() { &INTENTION_DENIES } else { &INTENTION_LIMITS };
    let both = [(refusal, denied), (&INTENTIONS_OK, allowed)];
    let named = both.into_iter().filter(|(_, callers)| !callers.is_empty());
    named.map(|(kind, callers)| kind.with("callers", listed(callers))).collect()
}
