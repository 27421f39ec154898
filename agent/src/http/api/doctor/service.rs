//! `/v1/doctor/service/`: collects the facts about a service, a prepared query or a name of DNS.

use std::sync::Arc;

use cluster::traffic::{RoutingGap, ServiceRouter};
use model::acl::{Access, Resource};
use model::diagnosis::{DiagnosisOp, DiagnosisReply};
use model::row::{NameMap, PreparedQueryV1};
use model::rpc::{ClientProtocol, Instance, Op, RpcError};
use model::{DEFAULT_NAMESPACE, Name};
use tokio::time::timeout;

use super::failover::{REMOTE_MAX, TargetProber, read_drain, remote_calls};
use super::names::{
    aliased_service, execute_query, find_query, has_instances, labels_in_domain, parse_dns_name,
    read_history, similar_service,
};
use super::trials::{ask_dns_for, try_dns_token};
use super::{HOLD, diagnose, in_time};
use crate::InstanceProbes;
use crate::config::AdapterPort;
use crate::dns::DnsLookup;
use crate::doctor::{
    AgentTrials, FailoverEvidence, FailoverSource, Finding, InstanceEvidence,
    IntentionsWithDefault, ServiceEvidence, TargetTrial, judge_dns_label, judge_dns_response,
    judge_missing_query, judge_query, judge_service, report,
};
use crate::http::api::connect::intentions_for;
use crate::http::api::discovery::{instances, shown_dc};
use crate::http::api::traffic::selection::{InstanceSelection, InstancesWithRouting};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reads::cached::CacheStatus;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;

/// The name is that of a service or of a prepared query, by itself or as callers of DNS write it.
pub(super) async fn diagnose_name(
    call: Call,
    probes: Arc<InstanceProbes>,
) -> Result<ApiResponse, ApiError> {
    let mut options = Options { hold: HOLD, ..call.discovery_options()? };
    let selection = InstanceSelection::parse(&call, false)?;
    let lookup = parse_dns_name(&call.context.config, &selection.service, &mut options);

    let name = Name::clone(&selection.service);

    let judged = Box::pin(judge_name(&call, &options, selection, lookup, &probes)).await;
    let mut found = judged.map_err(|error| with_dns_advice(error, &call, &options))?;
    if labels_in_domain(&call.context.config, &name).is_some()
        && let Some(response) = Box::pin(ask_dns_for(&call.context, &name)).await
    {
        judge_dns_response(&name, response, &mut found);
    }
    Ok(ApiResponse::json(report(found).to_string()))
}

/// Adds advice to an error if a name of DNS means `default`, although the caller is in another namespace.
fn with_dns_advice(error: ApiError, call: &Call, options: &Options) -> ApiError {
    if &*options.namespace != DEFAULT_NAMESPACE || call.namespace == options.namespace {
        return error;
    }
    error.with_note(&format!(
        "a name of DNS without .ns means the namespace default: write .{}.ns before the domain",
        call.namespace
    ))
}

async fn judge_name(
    call: &Call,
    options: &Options,
    mut selection: InstanceSelection,
    lookup: Option<DnsLookup>,
    probes: &InstanceProbes,
) -> Result<Vec<Finding>, ApiError> {
    let mut found = Vec::new();
    match &lookup {
        Some(DnsLookup::Service { service, tag, connect, scope, .. }) => {
            selection.service = aliased_service(call, options, service).await;
            selection.tags.extend(tag.as_deref().map(Name::from));
            selection.connect = *connect;
            selection.names_datacenter |= scope.datacenter().is_some();
            selection.passing = call.context.reloadable.borrow().dns.only_passing;

            // DNS takes all labels before the last one for a tag.
            if let Some(dotted) = tag.as_ref().map(|tag| Name::from(format!("{tag}.{service}")))
                && has_instances(call, options, &dotted).await
            {
                found.extend(judge_dns_label(&dotted));
            }
        }
        Some(DnsLookup::Query { name, .. }) => {
            return match find_query(call, options, name).await {
                Ok(row) => {
                    Box::pin(examine_query(call, options, selection, name, &row, probes)).await
                }
                Err(ApiError::Rpc(error)) if error.is_denied() => Err(error.into()),
                Err(error) => Ok(judge_missing_query(
                    name,
                    &with_dns_advice(error, call, options).to_string(),
                )),
            };
        }
        // Only the response of DNS says something about the name of a node, or about a malformed one.
        _ if labels_in_domain(&call.context.config, &selection.service).is_some()
            && !call.context.config.dns.is_empty()
            && !has_instances(call, options, &selection.service).await =>
        {
            let node = &call.context.config.node_name;
            call.caller().await?.require(Resource::Agent, Access::Read, Some(node))?;
            return Ok(found);
        }
        _ => {}
    }

    let mut evidence = Box::pin(examine(call, options, &mut selection, probes)).await?;
    // A template that matches any name would turn each mistyped service into a query.
    if evidence.is_missing()
        && lookup.is_none()
        && let Ok(row) = find_query(call, options, &selection.service).await
        && !row.name.is_empty()
    {
        let name = Name::clone(&selection.service);
        return Box::pin(examine_query(call, options, selection, &name, &row, probes)).await;
    }

    if evidence.is_missing() {
        evidence.similar = similar_service(call, options, &selection.service).await;
    }
    found.extend(judge_service(&evidence));
    Ok(found)
}

/// Executes a prepared query, and looks for reasons among the local instances of its service.
async fn examine_query(
    call: &Call,
    options: &Options,
    mut selection: InstanceSelection,
    name: &str,
    row: &PreparedQueryV1,
    probes: &InstanceProbes,
) -> Result<Vec<Finding>, ApiError> {
    let outcome = match in_time(execute_query(call, options, name)).await {
        Ok(outcome) => outcome,
        Err(ApiError::Rpc(error)) if error.is_denied() => return Err(error.into()),
        Err(error) => return Ok(judge_missing_query(name, &error.to_string())),
    };

    let wanted = &row.service;
    selection.service = Name::clone(&wanted.service);
    selection
        .tags
        .extend(wanted.tags.iter().flatten().filter(|tag| !tag.starts_with('!')).cloned());
    (selection.passing, selection.connect) = (wanted.only_passing, wanted.connect);
    // A query has a failover of its own, and ignores that of the traffic rules.
    selection.names_datacenter = true;
    // A query can have a token of its own, which reads more than the caller.
    let evidence = Box::pin(examine(call, options, &mut selection, probes)).await;

    let mut found = evidence.map(|evidence| judge_service(&evidence)).unwrap_or_default();
    judge_query(name, &outcome, shown_dc(call, options), &mut found);
    Ok(found)
}

async fn examine(
    call: &Call,
    options: &Options,
    selection: &mut InstanceSelection,
    probes: &InstanceProbes,
) -> Result<ServiceEvidence, ApiError> {
    let service = &Name::clone(&selection.service);
    // A name of DNS can choose another namespace than the request.
    let caller = in_time(async { Ok(call.context.authorizer.resolve(&options.token).await?) });
    let caller = caller.await?.in_namespace(&options.namespace);
    caller.require(Resource::Service, Access::Read, Some(service))?;
    let mesh = async {
        let is_default = &*options.namespace == DEFAULT_NAMESPACE;
        if is_default { Some(in_time(mesh(call, options, service)).await) } else { None }
    };
    let dns = async {
        let is_served = &*options.namespace == DEFAULT_NAMESPACE && options.dc.is_empty();
        if is_served {
            Box::pin(try_dns_token(&call.context, Some(service))).await
        } else {
            AgentTrials::default()
        }
    };
    // The first read must not wait for other datacenters, or a silent one would hide the local instances.
    let may_leave = !std::mem::replace(&mut selection.names_datacenter, true);
    let (trials, drain, history, read, mesh, namesakes) = tokio::join!(
        dns,
        Box::pin(read_drain(call, options)),
        Box::pin(read_history(call, options, service)),
        in_time(Box::pin(selection.read(call, options))),
        Box::pin(mesh),
        diagnose(call, options, DiagnosisOp::Namesakes(Name::clone(service))),
    );
    selection.names_datacenter = !may_leave;

    let from = call.params.text("from");
    let is_xds = |port: &AdapterPort| port.protocol == ClientProtocol::XDS.name();
    let mut evidence = ServiceEvidence {
        service: Name::clone(service),
        namespace: Name::clone(&options.namespace),
        caller: (!from.is_empty()).then(|| Name::from(&*from)),
        instances: Ok(Vec::new()),
        route: Name::default(),
        failover: FailoverEvidence::default(),
        is_outdated: false,
        reads_all_nodes: caller.authority().allows_read_all(Resource::Node),
        proxies: Arc::default(),
        intentions: None,
        trials,
        serves_xds: options.dc.is_empty() && call.context.config.adapter_ports.iter().any(is_xds),
        rejection: call.context.traffic.rejections().find(&options.namespace, service),
        refusal: call.context.traffic.refusals().find(&options.namespace, service),
        unselected: Arc::default(),
        tags: selection.tags.clone(),
        history,
        similar: None,
        namesakes: match namesakes {
            Ok(DiagnosisReply::Namesakes(all)) => Ok(all),
            Ok(_) => Err(RpcError::unexpected_reply().to_string()),
            Err(error) => Err(error.to_string()),
        },
    };
    match mesh {
        Some(Ok((proxies, intentions))) => {
            (evidence.proxies, evidence.intentions) = (proxies, Some(Ok(intentions)));
        }
        Some(Err(error)) => evidence.intentions = Some(Err(error.to_string())),
        None => {}
    }
    match read {
        Ok(mut read) => {
            if may_leave {
                evidence.failover.is_drained = drain.is_some();
                let prober = TargetProber { call, options, selection, probes };
                evidence.failover.trials = Box::pin(try_targets(&prober, &mut read)).await;
            }
            record_routing(call, options, selection, &read, &mut evidence);
        }
        Err(error) => evidence.instances = Err(error.to_string()),
    }
    Ok(evidence)
}

/// Tries the targets, while routing reads those that it needs.
async fn try_targets(
    prober: &TargetProber<'_>,
    read: &mut InstancesWithRouting,
) -> Vec<TargetTrial> {
    let Some(router) = read.watch.routing().cloned() else { return Vec::new() };
    let dc = shown_dc(prober.call, prober.options);
    let threshold = prober.call.context.protection_threshold();

    let is_unread = |router: &ServiceRouter| {
        let list = prober.selection.route(router, (&read.rows, &read.weights), dc, threshold);
        (!list.is_settled()).then_some(RoutingGap::Pending)
    };
    // The trials report a target that stays unread.
    let settling = timeout(REMOTE_MAX, read.watch.close_gap(is_unread));
    tokio::join!(prober.try_all(&router), settling).0
}

/// Adds what routing decides about the local instances, and about those of other datacenters.
fn record_routing(
    call: &Call,
    options: &Options,
    selection: &InstanceSelection,
    read: &InstancesWithRouting,
    evidence: &mut ServiceEvidence,
) {
    let router = read.watch.routing().cloned().unwrap_or_default();
    let dc = shown_dc(call, options);
    let threshold = call.context.protection_threshold();
    let list = selection.route(&router, (&read.rows, &read.weights), dc, threshold);

    // Routing replaces the weights if all are 0, so take those of the candidates.
    let candidates = selection.candidates((&read.rows, &read.weights), dc, threshold);
    let decided = candidates.iter().zip(&list.entries).map(|(it, (_, decision))| {
        InstanceEvidence { rows: it.rows.clone(), weight: it.weight, exclusion: decision.exclusion }
    });
    evidence.instances = Ok(decided.collect());
    evidence.unselected = Arc::clone(&read.rows);
    evidence.is_outdated =
        !read.meta.known_leader || matches!(read.source, CacheStatus::LastKnown { .. });

    let route = selection.choose(&router).route.and_then(|at| router.rules().routes.get(at));
    evidence.route = route.map(|route| Name::clone(&route.name)).unwrap_or_default();
    evidence.failover.remote_calls = remote_calls(&list, route);
    evidence.failover.source = match router.failover() {
        Some((_, true)) => FailoverSource::Namespace,
        Some((_, false)) => FailoverSource::Service,
        None => FailoverSource::None,
    };
}

/// Returns the proxies and the intentions of a service.
async fn mesh(
    call: &Call,
    options: &Options,
    service: &Name,
) -> Result<(Arc<[Instance]>, IntentionsWithDefault), ApiError> {
    let (tags, meta) = (Vec::new(), NameMap::new());
    let proxies = Op::HealthService { service: Name::clone(service), tags, meta, connect: true };
    let ((reply, _), intentions) =
        tokio::try_join!(call.discover(options, proxies), intentions_for(call, options, service))?;
    Ok((instances(reply.body)?, intentions))
}
