//! `/v1/health`: checks, and service instances with their checks.

mod popular_answers;
mod routed;

use std::sync::Arc;

use cluster::traffic::RoutingVersion;
use futures_util::future::Either;
use model::api::json::Json;
use model::catalog::delta;
use model::catalog::protection::ProtectionDecision;
use model::row::{CheckV1, NameMap, Status};
use model::rpc::{Body, CheckStateFilter, Instance, Op};
use model::text::filter::{CHECK, CheckRecord, HEALTH, HealthRecord};
use model::{LogIndex, Name, api};

use self::popular_answers::{EncodedAnswer, HealthQuery, PopularAnswers};
use super::discovery::{elsewhere, filter, instances, near, node_meta, shown_dc, tags};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reads::cached::CacheStatus;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    let answers: Arc<PopularAnswers> = Arc::default();
    vec![
        Route::watch("/v1/health/node/", of_node),
        Route::watch("/v1/health/checks/", of_service),
        Route::watch("/v1/health/state/", in_state),
        service_route("/v1/health/service/", false, &answers),
        service_route("/v1/health/connect/", true, &answers),
    ]
}

fn service_route(pattern: &'static str, connect: bool, answers: &Arc<PopularAnswers>) -> Route {
    let answers = Arc::clone(answers);
    Route::watch(pattern, move |call| {
        let answers = Arc::clone(&answers);
        match call.params.is_on("routed") {
            // Box this future, so that other requests need no memory for it while they wait.
            Ok(true) | Err(_) => Either::Left(Box::pin(routed::service(call, connect, answers))),
            Ok(false) => Either::Right(service(call, connect, answers)),
        }
    })
}

async fn of_node(call: Call) -> Result<ApiResponse, ApiError> {
    let node = call.named("Missing node name");
    checks(call, node.map(|node| Op::HealthNode { node })).await
}

async fn of_service(call: Call) -> Result<ApiResponse, ApiError> {
    let service = call.named("Missing service name");
    let meta = node_meta(&call);
    checks(call, service.map(|service| Op::HealthChecks { service, meta })).await
}

async fn in_state(call: Call) -> Result<ApiResponse, ApiError> {
    let state = call.named("Missing check state").map(|word| match &*word {
        "any" => None,
        word => Some(Status::parse(word).map_or(CheckStateFilter::Nothing, CheckStateFilter::Only)),
    });
    let meta = node_meta(&call);
    checks(call, state.map(|state| Op::HealthState { state, meta })).await
}

/// Answers with a list of checks. The options are parsed first, because Consul reports their errors
/// before a missing name.
async fn checks(call: Call, op: Result<Op, ApiError>) -> Result<ApiResponse, ApiError> {
    let mut options = call.discovery_options()?;
    let op = op?;
    let filter = filter(&call, &CHECK)?;
    let service = delta::service_of(&op).map(|(service, _)| Name::clone(service));
    if let Some(service) = &service {
        call.await_round(&mut options, service).await;
    }
    let (reply, source) = call.discover_filtered(&options, near(&call, &options, op)).await?;
    let answer = call
        .encoded(reply.body, |mut rows: Vec<Arc<CheckV1>>| {
            if let Some(filter) = filter {
                rows.retain(|row| filter.matches(&CheckRecord(row)));
            }
            let mut json = Json::with_capacity(2 + rows.len() * 400).in_namespace(&call.namespace);
            api::catalog::checks(&mut json, &rows);
            Ok(ApiResponse::json(json.into_bytes()))
        })
        .await?;
    if let Some(service) = &service {
        call.count_in_round(&options, service, &reply.meta, &answer);
    }
    Ok(source.add_headers(answer.meta(&reply.meta)))
}

async fn service(
    call: Call,
    connect: bool,
    answers: Arc<PopularAnswers>,
) -> Result<ApiResponse, ApiError> {
    let mut options = call.discovery_options()?;
    let name = call.named("Missing service name")?;
    let like_consul = |_| ApiError::BadRequest("Invalid value for ?passing".into());
    let passing = call.params.is_on("passing").map_err(like_consul)?;
    let elsewhere = elsewhere(&call)?;
    let filter = filter(&call, &HEALTH)?;
    let (tags, meta) = (tags(&call), node_meta(&call));
    let is_whole = tags.is_empty() && meta.is_empty();
    let op = Op::HealthService { service: Name::clone(&name), tags, meta, connect };
    call.await_round(&mut options, &name).await;
    let (reply, source) = call.ask_cached(&options, near(&call, &options, op)).await?;
    let dc = shown_dc(&call, &options);
    let threshold = call.context.protection_threshold();
    let mut protection = None;
    // Whether a service is protected depends on all its instances, not only on those that match the
    // request. If no server can be reached, only the matching instances are known, so they decide,
    // unless peers have the others.
    if let Body::Instances(rows) = &reply.body
        && passing
        && !is_whole
        && !matches!(source, CacheStatus::LastKnown { is_from_peers: false, .. })
        && ProtectionDecision::is_possible(rows, threshold, all_passing)
    {
        // Box this future: it is rarely needed, and a request that waits for a change should use
        // little memory.
        let service = Name::clone(&name);
        protection = Some(Box::pin(whole_service(&call, &options, service, connect)).await);
    }
    let encode_rows = |rows: &[Instance]| {
        let protection = match protection {
            None if passing => ProtectionDecision::decide(rows, threshold, all_passing),
            known => known.unwrap_or_default(),
        };
        let is_shown = |row: &Instance| {
            !elsewhere
                && filter.as_ref().is_none_or(|filter| filter.matches(&HealthRecord(row, dc)))
                && (!passing || protection.admits(row, all_passing(row)))
        };
        let shown: Vec<&Instance> = rows.iter().filter(|row| is_shown(row)).collect();
        let is_protected = protection.active && !shown.iter().all(|row| all_passing(row));
        EncodedAnswer::new(api::catalog::health_entries(&shown, dc, &call.namespace), is_protected)
    };
    // Whether the answer depends only on the instances, `passing` and the threshold.
    let is_common = filter.is_none() && !elsewhere && protection.is_none() && options.dc.is_empty();
    let encode = |body: Body| -> Result<ApiResponse, ApiError> {
        let rows = instances(body)?;
        if !is_common {
            return Ok(encode_rows(&rows).into());
        }
        let namespace = Name::clone(&call.namespace);
        let question =
            HealthQuery { namespace, service: Name::clone(&name), connect, passing, route: None };
        let rules = (threshold, RoutingVersion::default());
        Ok(answers.get_or_encode(question, &rows, rules, || encode_rows(&rows)))
    };
    let answer = match protection {
        None => call.encoded(reply.body, encode).await?,
        // This answer also depends on instances that are not in `reply`, so other requests with the
        // same reply cannot use it.
        Some(_) => encode(reply.body)?,
    };
    call.count_in_round(&options, &name, &reply.meta, &answer);
    Ok(source.add_headers(answer.meta(&reply.meta)))
}

/// Reads all instances of a service, and decides whether the service is protected (see
/// [`model::catalog::protection`]). If the instances cannot be read, the service is not protected.
async fn whole_service(
    call: &Call,
    options: &Options,
    service: Name,
    connect: bool,
) -> ProtectionDecision {
    let op = Op::HealthService { service, tags: Vec::new(), meta: NameMap::new(), connect };
    let options = Options { min_index: LogIndex::ZERO, ..options.clone() };
    let rows = call.discover(&options, op).await.and_then(|(reply, _)| instances(reply.body));
    let threshold = call.context.protection_threshold();
    rows.map_or_else(
        |_| ProtectionDecision::default(),
        |rows| ProtectionDecision::decide(&rows, threshold, all_passing),
    )
}

fn all_passing(row: &Instance) -> bool {
    row.checks.iter().all(|check| check.status == Status::Passing)
}
