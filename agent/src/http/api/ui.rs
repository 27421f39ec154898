//! `/v1/internal/ui`: the lists that web UIs for Consul show, and the locks for our own web UI.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use model::acl::{Access, Resource};
use model::api::json::Json;
use model::api::ui;
use model::catalog::node_copy::NodeCopies;
use model::catalog::overview::{CatalogHealth, FullNode};
use model::catalog::summary::{CatalogSummary, SummaryScope};
use model::gossip::members::Members;
use model::row::{NameMap, SERF_HEALTH};
use model::rpc::{Body, Consistency, Instance, LockHolders, LockedKey, Meta, Op, Reply, RpcError};
use model::text::filter::{FULL_NODE, Filter, FullNodeRecord, HEALTH, HealthRecord};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use tokio::time::timeout;

use super::discovery::{elsewhere, filter, shown_dc};
use crate::http::call::{Call, unexpected_reply};
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::reads::cached::CacheStatus;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

/// Key of the node metadata that holds the Consul version of the node's agent.
const VERSION: &str = "consul-version";

/// Longest wait for the other namespaces of a node. The node is shown without them after this time.
const COPIES_WAIT_MAX: Duration = Duration::from_secs(2);

/// Maximum and default number of locks in a response.
const LOCKS_MAX: u32 = 100_000;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::watch("/v1/internal/ui/nodes", nodes),
        Route::watch("/v1/internal/ui/node/", node),
        Route::watch("/v1/internal/ui/services", services),
        Route::watch("/v1/internal/ui/health-summary", health_summary),
        Route::watch("/v1/internal/ui/catalog-overview", catalog_overview),
        Route::watch("/v1/internal/ui/locks", locks),
        Route::watch("/v1/internal/ui/service-topology/", topology)
            .needs(RoutePermission::ByHandler),
        Route::watch("/v1/internal/ui/exported-services", exported_services),
        Route::watch("/v1/internal/ui/gateway-services-nodes/", behind_gateway),
        Route::watch("/v1/internal/ui/gateway-intentions/", behind_gateway),
        Route::get("/v1/internal/ui/metrics-proxy/", metrics_proxy).needs(RoutePermission::Open),
    ]
}

/// Like [`Call::discover`], but if there is no leader, any server may answer in every read mode. So
/// the web UI still works when it is needed most.
async fn ask(call: &Call, options: &Options, op: Op) -> Result<(Reply, CacheStatus), ApiError> {
    ask_or(call, options, None, op).await
}

/// Like [`ask`], with the choice of [`Call::discover_or`].
async fn ask_or(
    call: &Call,
    options: &Options,
    filtered: Option<Op>,
    whole: Op,
) -> Result<(Reply, CacheStatus), ApiError> {
    match call.discover_or(options, filtered.clone(), whole.clone()).await {
        Err(ApiError::Rpc(RpcError::NoLeader)) if options.consistency != Consistency::Stale => {
            let stale = Options { consistency: Consistency::Stale, ..options.clone() };
            call.discover_or(&stale, filtered, whole).await
        }
        answered => answered,
    }
}

/// Asks for all nodes, or for the one with this name. If the metadata of a node lacks the version
/// of its agent, adds the version that gossip knows.
async fn full_nodes(
    call: &Call,
    options: &Options,
    node: Option<Name>,
    filter: Option<&Filter>,
) -> Result<(Meta, CacheStatus, Vec<FullNode>), ApiError> {
    let op = Op::FullNodes { node };
    // The servers do not know the versions that are added here.
    let for_servers = filter.filter(|filter| !filter.depends_on(&["Meta", VERSION]));
    let filtered = for_servers.and_then(|_| call.with_filter(options, &op));
    let (Reply { meta, body }, source) = ask_or(call, options, filtered, op).await?;

    let mut nodes: Vec<FullNode> = body.try_into()?;
    let gossip = &call.context.gossip;
    let members = if options.dc.is_empty() { gossip.members() } else { gossip.wan_members() };
    add_versions(&mut nodes, &members);
    Ok((meta, source, nodes))
}

fn add_versions(nodes: &mut [FullNode], members: &Members) {
    let versions: LazyCell<BTreeMap<IpAddr, Name>, _> = LazyCell::new(|| {
        let version = |build: &str| Name::from(build.split(':').next().unwrap_or_default());
        let members = members.list.iter();
        let versions = members.map(|each| (each.address.ip(), version(&each.tag("build"))));
        versions.filter(|(_, version)| !version.is_empty()).collect()
    });
    for full in nodes {
        if full.node.meta.as_ref().is_some_and(|meta| meta.contains_key(VERSION)) {
            continue;
        }
        let address = full.node.address.parse::<IpAddr>().ok();
        if let Some(version) = address.and_then(|address| versions.get(&address)) {
            let meta = &mut Arc::make_mut(&mut full.node).meta;
            meta.get_or_insert_default().insert(VERSION.into(), Name::clone(version));
        }
    }
}

async fn nodes(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let elsewhere = elsewhere(&call)?;
    let filter = filter(&call, &FULL_NODE)?;
    let (meta, source, nodes) = full_nodes(&call, &options, None, filter.as_ref()).await?;
    let answer = call
        .encoded(Body::FullNodes(nodes), |mut nodes: Vec<FullNode>| {
            nodes.retain(|node| {
                !elsewhere && filter.as_ref().is_none_or(|f| f.matches(&FullNodeRecord(node)))
            });
            let mut json =
                Json::with_capacity(2 + nodes.len() * 2_000).in_namespace(&call.namespace);
            json.array(&nodes, ui::full_node);
            Ok(ApiResponse::json(json.into_bytes()))
        })
        .await?;
    Ok(source.add_headers(answer.meta(&meta)))
}

async fn node(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let name = call.named("Missing node name")?;
    let elsewhere = elsewhere(&call)?;
    let (meta, source, nodes) = full_nodes(&call, &options, Some(name), None).await?;
    let answer = match nodes.first().filter(|_| !elsewhere) {
        Some(node) => {
            // Without a leader, the question would only delay the answer.
            let is_current = meta.known_leader && !matches!(source, CacheStatus::LastKnown { .. });
            let others = match is_current {
                true => Box::pin(other_namespaces(&call, &options, node)).await,
                false => None,
            };

            let mut json = Json::default().in_namespace(&call.namespace);
            ui::node_with_namespaces(&mut json, node, &others.unwrap_or_default());
            ApiResponse::json(json.into_bytes())
        }
        None => ApiResponse::missing(),
    };
    Ok(source.add_headers(answer.meta(&meta)))
}

/// Returns the other namespaces in which the node of an agent has services, checks or sessions. The servers
/// tell this to a token with `node:write` for the node in `default`.
async fn other_namespaces(call: &Call, options: &Options, full: &FullNode) -> Option<Vec<Name>> {
    let node = Name::clone(&full.node.name);
    let has_agent = full.checks.iter().any(|check| &*check.id == SERF_HEALTH);
    if !has_agent || &*call.namespace != DEFAULT_NAMESPACE {
        return None;
    }
    if !call.caller().await.ok()?.allows(Resource::Node, Access::Write, &node) {
        return None;
    }

    let op = Op::NodeCopies { node, rows_of: Some(Name::clone(&call.namespace)) };
    let options = Options { min_index: LogIndex::ZERO, ..options.clone() };
    let copies = timeout(COPIES_WAIT_MAX, call.send_for::<NodeCopies>(&options, op)).await;
    Some(copies.ok()?.ok()?.namespaces)
}

/// Returns the summary in a reply to [`Op::CatalogSummary`].
fn summary_in(body: Body) -> Result<CatalogSummary, ApiError> {
    match body {
        Body::CatalogSummary(summary) => Ok(*summary),
        _ => Err(unexpected_reply()),
    }
}

async fn services(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let elsewhere = elsewhere(&call)?;
    let filter = filter(&call, &HEALTH)?;
    let summary = Op::CatalogSummary(SummaryScope::Services);
    // A filter applies to instances, which a summary lacks.
    let (reply, source) = match filter.is_some() || elsewhere {
        true => {
            let filtered = call.with_filter(&options, &summary).filter(|_| !elsewhere);
            ask_or(&call, &options, filtered, Op::FullNodes { node: None }).await?
        }
        false => ask(&call, &options, summary).await?,
    };
    let dc = shown_dc(&call, &options);
    let encode = |body| {
        let is_selected = |row: &Instance| {
            !elsewhere && filter.as_ref().is_none_or(|f| f.matches(&HealthRecord(row, dc)))
        };
        let summary = match body {
            Body::FullNodes(nodes) => {
                CatalogSummary::of(&nodes, &SummaryScope::Services, &is_selected)
            }
            body => summary_in(body)?,
        };

        let mut json = Json::default().in_namespace(&call.namespace);
        ui::services(&mut json, &summary, dc);
        Ok(ApiResponse::json(json.into_bytes()))
    };
    Ok(source.add_headers(call.encoded(reply.body, encode).await?.meta(&reply.meta)))
}

/// Answers with what the start page of our web UI shows. Consul has no such endpoint.
async fn health_summary(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let (reply, source) = ask(&call, &options, Op::CatalogSummary(SummaryScope::Health)).await?;
    let encode = |body| {
        let mut json = Json::default().in_namespace(&call.namespace);
        ui::health_summary(&mut json, &summary_in(body)?);
        Ok(ApiResponse::json(json.into_bytes()))
    };
    Ok(source.add_headers(call.encoded(reply.body, encode).await?.meta(&reply.meta)))
}

/// Answers with the services that a service calls, and those that call it.
async fn topology(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let service = call.named("Missing service name")?;
    if !call.params.has("kind") {
        return Err(ApiError::BadRequest("Missing service kind".into()));
    }
    let kind = call.params.text("kind");
    if !matches!(&*kind, "" | "ingress-gateway" | "api-gateway") {
        let kind = model::text::duration::quote(&kind);
        return Err(ApiError::BadRequest(format!("Unsupported service kind {kind}")));
    }
    call.caller().await?.require(Resource::Service, Access::Read, Some(&service))?;
    let scope = SummaryScope::Neighbours(Name::clone(&service));
    let (reply, source) = ask(&call, &options, Op::CatalogSummary(scope)).await?;
    let dc = shown_dc(&call, &options);
    let (intentions, allowed) = super::connect::all_intentions(&call, &options).await?;
    let summary = summary_in(reply.body)?;
    let answer = ApiResponse::json(Json::build(|json| {
        ui::topology(json, &summary, (&service, dc), &intentions, allowed)
    }));
    Ok(source.add_headers(answer.meta(&reply.meta)))
}

async fn catalog_overview(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let (reply, source) = ask(&call, &options, Op::CatalogHealth).await?;
    let encode = |health: CatalogHealth| {
        Ok(ApiResponse::json(Json::build(|json| ui::catalog_health(json, &health))))
    };
    Ok(source.add_headers(call.encoded(reply.body, encode).await?.meta(&reply.meta)))
}

/// Answers with the keys that sessions have locked: all of them, or those of one session or node.
/// Consul has no such endpoint.
async fn locks(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let holders = lock_holders(&call)?;
    let limit = call.params.number_in("limit", 1..=LOCKS_MAX)?.unwrap_or(LOCKS_MAX);
    // Ask for one key more than the response may contain, to find out whether there are more keys.
    let op = Op::LockedKeys { holders, limit: limit + 1 };
    let (reply, source) = ask(&call, &options, op).await?;
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let answer = call
        .encoded(reply.body, |mut rows: Vec<LockedKey>| {
            let is_truncated = rows.len() > limit;
            rows.truncate(limit);
            Ok(ApiResponse::json(Json::build(|json| ui::locked_keys(json, &rows, is_truncated))))
        })
        .await?;
    Ok(source.add_headers(answer.meta(&reply.meta)))
}

/// Parses `session` and `node`. A request can have only one of them.
fn lock_holders(call: &Call) -> Result<LockHolders, ApiError> {
    let (session, node) = (call.params.text("session"), call.params.text("node"));
    match (&*session, &*node) {
        ("", "") => Ok(LockHolders::All),
        ("", node) => Ok(LockHolders::Node(node.into())),
        (id, "") => {
            let wrong = |_| ApiError::BadRequest("Invalid session: not a UUID".into());
            id.parse().map(LockHolders::Session).map_err(wrong)
        }
        _ => Err(ApiError::BadRequest("Cannot specify ?session with ?node".into())),
    }
}

/// Answers with an empty list, because services can only be exported to cluster peers, and there
/// are none. The index is that of all services, so that clients can wait for a change.
async fn exported_services(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    nothing(&call, &options, Op::Services { meta: NameMap::new() }).await
}

/// Answers with an empty list, because no gateway serves other services. The index is that of the
/// gateway's own instances, so that clients can wait for a change.
async fn behind_gateway(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let service = call.named("Missing gateway name")?;
    let (tags, meta) = (Vec::new(), NameMap::new());
    nothing(&call, &options, Op::ServiceNodes { service, tags, meta, connect: false }).await
}

/// Sends a read, and answers with an empty list that has the index of the read.
async fn nothing(call: &Call, options: &Options, op: Op) -> Result<ApiResponse, ApiError> {
    let (reply, source) = ask(call, options, op).await?;
    Ok(source.add_headers(ApiResponse::json("[]").meta(&Meta { filtered: false, ..reply.meta })))
}

async fn metrics_proxy(_: Call) -> Result<ApiResponse, ApiError> {
    Err(ApiError::NotFound("Metrics proxy is not enabled".into()))
}
