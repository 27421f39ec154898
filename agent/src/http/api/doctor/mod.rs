//! `/v1/doctor`: collects the facts that [`crate::doctor`] judges. Consul has no such endpoints.

mod failover;
mod names;
mod service;
mod trials;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster::acl::Caller;
use futures_util::future::join_all;
use model::acl::{Access, Resource};
use model::diagnosis::{
    AgentFactsSource, DiagnosisOp, DiagnosisReply, INDIRECT_SERVERS, NodeProblem,
};
use model::gossip::members::MemberState;
use model::primary::{PrimaryOp, PrimaryOverview};
use model::problem_report::AgentProblems;
use model::rpc::{Body, Consistency, Op, RpcError};
use model::{DEFAULT_NAMESPACE, Name};
use tokio::time::timeout;

use self::failover::read_drain;
use self::trials::try_agent;
use crate::InstanceProbes;
use crate::doctor::{
    AgentTrials, ClusterEvidence, DrainEvidence, GossipEvidence, LocalEvidence, judge_cluster,
    report,
};
use crate::http::api::discovery::shown_dc;
use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;
use crate::registries::LocalRegistries;
use crate::templates::TemplateStatuses;

/// How long a request looks for a server. It exceeds the time for which that server waits for the
/// others.
const HOLD: Duration = Duration::from_secs(3);
/// Maximum time for each of the steps, which run at the same time.
const STEP_MAX: Duration = Duration::from_secs(4);
/// Maximum wait for a leader, of this or another datacenter, which follows a step.
const LEADER_MAX: Duration = Duration::from_secs(2);

/// The parts of the agent that the findings about it come from.
struct AgentParts {
    facts: AgentFactsSource,
    templates: TemplateStatuses,
    registry: Arc<LocalRegistries>,
}

pub(super) fn routes(
    facts: AgentFactsSource,
    templates: TemplateStatuses,
    registry: Arc<LocalRegistries>,
) -> Vec<Route> {
    let parts = Arc::new(AgentParts { facts, templates, registry });
    let whole = move |call: Call| whole_cluster(call, Arc::clone(&parts));
    let probes = Arc::<InstanceProbes>::default();
    let by_name = move |call: Call| service::diagnose_name(call, Arc::clone(&probes));
    vec![
        Route::get("/v1/doctor/cluster", whole).in_any_namespace(),
        Route::get("/v1/doctor/service/", by_name).namespaced().needs(RoutePermission::ByHandler),
    ]
}

async fn in_time<T>(step: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
    let late = |_| Err(RpcError::Broken("no server has answered in time".to_owned()).into());
    timeout(STEP_MAX, step).await.unwrap_or_else(late)
}

async fn diagnose(
    call: &Call,
    options: &Options,
    op: DiagnosisOp,
) -> Result<DiagnosisReply, ApiError> {
    let options = Options { namespace: DEFAULT_NAMESPACE.into(), ..options.clone() };
    Ok(in_time(call.send(&options, op.into())).await?.body.try_into()?)
}

async fn whole_cluster(call: Call, parts: Arc<AgentParts>) -> Result<ApiResponse, ApiError> {
    let options = Options { hold: HOLD, ..call.options()? };
    let caller_and_trials = async {
        let caller = in_time(call.caller()).await;
        let (node, membership) = (&call.context.config.node_name, &call.context.gossip);
        let is_alone = || membership.members().alive().count() <= 1;
        let join_error = membership.join_failure().filter(|_| is_alone());
        let trials = match &caller {
            _ if !options.dc.is_empty() => AgentTrials::default(),
            Ok(caller) if caller.allows(Resource::Agent, Access::Read, node) => {
                // The start page asks every few seconds, and so must not cause writes.
                if options.consistency == Consistency::Consistent {
                    let registries = parts.registry.all();
                    join_all(registries.iter().map(|it| it.retry_refused())).await;
                }
                let sync_error = parts.registry.last_sync_error().map(|error| error.to_string());
                let mut stats =
                    call.context.backend_control.stats().remove("consul").unwrap_or_default();
                let indirect_servers = stats.remove(INDIRECT_SERVERS);
                AgentTrials {
                    sync_error,
                    indirect_servers,
                    join_error,
                    ..Box::pin(try_agent(&call.context)).await
                }
            }
            Ok(caller) if caller.is_checked() => AgentTrials::default(),
            // An agent that cannot join cannot verify a token either, so everyone gets this cause.
            Ok(_) => AgentTrials { join_error, is_unverified: true, ..AgentTrials::default() },
            Err(_) => AgentTrials { join_error, ..AgentTrials::default() },
        };
        (caller, trials)
    };
    let (survey, blocked, drain, problems, (gossip, remote_problems), (caller, mut trials)) = tokio::join!(
        diagnose(&call, &options, DiagnosisOp::Survey),
        diagnose(&call, &options, DiagnosisOp::BlockedNodes),
        Box::pin(read_drain(&call, &options)),
        Box::pin(server_problems(&call, &options)),
        Box::pin(gossip(&call, &options)),
        caller_and_trials,
    );
    let blocked_nodes = match blocked {
        Ok(DiagnosisReply::BlockedNodes(nodes)) => nodes,
        // The survey reports the error.
        _ => Vec::new(),
    };
    let survey = match survey {
        Ok(DiagnosisReply::Survey(survey)) => Ok(survey),
        Ok(_) => Err(RpcError::unexpected_reply()),
        Err(ApiError::Rpc(error))
            if !error.is_denied() && error != RpcError::NoPathToDatacenter =>
        {
            Err(error)
        }
        Err(error) => return Err(error),
    };
    // The new servers know no old token, so this needs no permission.
    trials.awaits_restore = options.dc.is_empty() && call.context.authorizer.awaits_restore();
    let has_leader = survey.as_ref().is_ok_and(|survey| survey.has_leader);
    if !has_leader {
        // These failures follow from the outage.
        (trials.dns_error, trials.sync_error) = (None, None);
    }
    let mut evidence =
        ClusterEvidence { blocked_nodes, trials, problems, ..ClusterEvidence::new(survey, gossip) };
    evidence.problems.extend(remote_problems);
    evidence.drain = drain.map(|drain| DrainEvidence {
        datacenter: shown_dc(&call, &options).into(),
        drain,
        now_ms: call.context.clock.wall_ms(),
    });
    if has_leader {
        let reports = Box::pin(agent_problems(&call, &options));
        let (reports, primary) = tokio::join!(reports, Box::pin(primary_overview(&call, &options)));
        evidence.reports = Some(reports);
        evidence.primary = primary;
    }
    if options.dc.is_empty() {
        if let Ok(caller) = &caller {
            evidence.failed_members = failed_members(&call, caller);
        }
        let local = async { local(&call, &*caller?, parts.facts.clone(), &parts.templates).await };
        evidence.local = Some(local.await.map_err(|error| error.to_string()));
    }
    if let Some(Ok(local)) = &evidence.local {
        evidence.problems.retain(|problem| problem.node != local.node);
        evidence.problems.extend(net::node_problems(&local.node));
    }
    Ok(ApiResponse::json(report(judge_cluster(&evidence)).to_string()))
}

async fn server_problems(call: &Call, options: &Options) -> Vec<NodeProblem> {
    match diagnose(call, options, DiagnosisOp::Problems).await {
        Ok(DiagnosisReply::Problems(problems)) => problems,
        // The survey reports the error.
        _ => Vec::new(),
    }
}

/// Asks the leader for the reports of agents.
async fn agent_problems(call: &Call, options: &Options) -> Result<AgentProblems, String> {
    let options = Options { consistency: Consistency::Default, ..options.clone() };
    let answer = timeout(LEADER_MAX, diagnose(call, &options, DiagnosisOp::AgentProblems)).await;
    match answer {
        Ok(Ok(DiagnosisReply::AgentProblems(problems))) => Ok(problems),
        Ok(Ok(_)) => Err(RpcError::unexpected_reply().to_string()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("the leader has not answered in time".to_owned()),
    }
}

/// Asks the leader about all datacenters. Other findings report a missing permission or an earlier release.
async fn primary_overview(call: &Call, options: &Options) -> Option<PrimaryOverview> {
    let options = Options { namespace: DEFAULT_NAMESPACE.into(), ..options.clone() };
    let reply = timeout(LEADER_MAX, call.send(&options, PrimaryOp::Overview.into())).await;
    reply.ok()?.ok()?.body.try_into().ok()
}

/// Returns the severe problems of another datacenter's servers, named as in the WAN pool.
async fn remote_problems(call: &Call, options: &Options, dc: Name) -> Vec<NodeProblem> {
    let options = Options { dc, consistency: Consistency::Stale, ..options.clone() };
    let mut problems =
        timeout(LEADER_MAX, server_problems(call, &options)).await.unwrap_or_default();
    problems.retain(|problem| problem.is_severe);
    for problem in &mut problems {
        problem.node = format!("{}.{}", problem.node, options.dc).into();
    }
    problems
}

/// Returns the servers that gossip knows, and asks each other datacenter for those of its Raft and
/// for its problems.
async fn gossip(call: &Call, options: &Options) -> (GossipEvidence, Vec<NodeProblem>) {
    // The survey reports a missing permission or server.
    let Ok(DiagnosisReply::Gossip(facts)) = diagnose(call, options, DiagnosisOp::Gossip).await
    else {
        return Default::default();
    };
    let remote = facts.servers.iter().filter(|it| it.is_alive && it.datacenter != facts.datacenter);
    let names: BTreeSet<&Name> = remote.map(|server| &server.datacenter).collect();
    let ask = async |name: Name| {
        let (dc, namespace) = (Name::clone(&name), DEFAULT_NAMESPACE.into());
        let options = Options { dc, namespace, ..options.clone() };
        let servers = match timeout(LEADER_MAX, call.send(&options, Op::RaftConfiguration)).await {
            Ok(Ok(reply)) => match reply.body {
                Body::RaftServers { servers, .. } => Ok(servers.iter().map(|it| it.id).collect()),
                _ => Err(RpcError::unexpected_reply().to_string()),
            },
            // The token may be valid only in this datacenter.
            Ok(Err(ApiError::Rpc(error))) if error.is_denied() => return None,
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("no answer in time".to_owned()),
        };
        Some((name, servers))
    };
    let problems: Vec<_> =
        names.iter().map(|dc| remote_problems(call, options, Name::clone(dc))).collect();
    let questions: Vec<_> = names.into_iter().map(|name| ask(Name::clone(name))).collect();
    let (remote, problems) = tokio::join!(join_all(questions), join_all(problems));
    (GossipEvidence { facts, remote: remote.into_iter().flatten().collect() }, problems.concat())
}

fn failed_members(call: &Call, caller: &Caller) -> Vec<Name> {
    let members = call.context.gossip.members();
    let failed =
        members.list.iter().filter(|it| it.state == MemberState::Failed && !it.is_server());
    let readable = failed.filter(|it| caller.allows(Resource::Node, Access::Read, &it.name));
    readable.map(|member| Name::clone(&member.name)).collect()
}

async fn local(
    call: &Call,
    caller: &Caller,
    source: AgentFactsSource,
    templates: &TemplateStatuses,
) -> Result<LocalEvidence, ApiError> {
    let config = &call.context.config;
    if !caller.allows(Resource::Agent, Access::Read, &config.node_name) {
        // The usual text would reveal the name of the node.
        return Err(ApiError::Forbidden("Permission denied".to_owned()));
    }
    Ok(LocalEvidence {
        node: config.node_name.as_str().into(),
        is_server: config.server,
        facts: call.computed(move || (source.0)()).await?,
        templates: templates.problems(),
    })
}
