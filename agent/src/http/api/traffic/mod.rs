//! `/v1/traffic`: rules, reports about calls, and quota. [`cluster::traffic`] applies the rules.

mod datacenter_drain;
mod explain;
pub(super) mod selection;

use cluster::traffic::{BreakerStatus, QuotaDecision};
use http::header::{HeaderValue, RETRY_AFTER};
use http::{Method, StatusCode};
use model::acl::{Access, Resource};
use model::api::input::{self, JsonValue as _, JsonView};
use model::api::json::Json;
use model::rpc::FailureKind;
use model::text::duration::quote;
use model::traffic::{CallReport, RuleList, TrafficCommandV1, TrafficOp, document};
use model::{LogIndex, Name};
use serde_json::{Value, json};

use self::selection::{labels, scope};
use crate::http::call::{Call, decode_failed};
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const NO_SERVICE: &str = "Missing service name";

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::watch("/v1/traffic/rules", read),
        Route::watch("/v1/traffic/rules/", read),
        Route::put("/v1/traffic/rules/", write),
        Route::delete("/v1/traffic/rules/", write),
        Route::watch("/v1/traffic/drain", datacenter_drain::read),
        Route::put("/v1/traffic/drain", datacenter_drain::write),
        Route::delete("/v1/traffic/drain", datacenter_drain::write),
        Route::watch("/v1/traffic/explain/", explain::explain),
        Route::put("/v1/traffic/report/", report).needs(RoutePermission::ByHandler),
        Route::get("/v1/traffic/breakers", breakers).needs(RoutePermission::ByHandler),
        Route::new(Method::PUT, "/v1/traffic/quota/", quota).needs(RoutePermission::ByHandler),
    ]
}

/// Answers with the rules of a service, or with those of all services if the path names none.
async fn read(call: Call) -> Result<ApiResponse, ApiError> {
    let (options, service) = (call.options()?, call.rest_text());
    let name = (!service.is_empty()).then(|| Name::from(&*service));
    let reply = match call.ask(&options, TrafficOp::Rules(name.clone()).into()).await {
        Err(error) if is_from_previous_release(&error) => {
            call.ask(&options, name.map_or(TrafficOp::List, TrafficOp::Read).into()).await?
        }
        reply => reply?,
    };
    let list = RuleList::of(&reply.body)?;
    let mut documents = list.rules().map(|(_, whole)| document::to_json(&whole));
    let answer = if service.is_empty() {
        json_response(&documents.collect())
    } else if let Some(document) = documents.next() {
        json_response(&document)
    } else {
        ApiResponse::not_found(format!("The service {} has no traffic rules", quote(&service)))
    };
    Ok(answer.meta(&reply.meta))
}

/// Stores or deletes the rules of a service.
async fn write(call: Call) -> Result<ApiResponse, ApiError> {
    let (options, service) = (call.write_options()?, call.named(NO_SERVICE)?);
    let cas = call.params.number("cas")?.map(LogIndex);
    let command = if call.method == Method::DELETE {
        TrafficCommandV1::Delete(service, cas)
    } else {
        let rules = document::parse(&service, &call.json()?)
            .map_err(|error| ApiError::BadRequest(format!("Invalid traffic rules: {error}")))?;
        TrafficCommandV1::PutV2(rules, cas)
    };

    let reply = match (call.send(&options, TrafficOp::Write(command.clone()).into()).await, command)
    {
        (Err(error), TrafficCommandV1::PutV2(rules, cas))
            if is_from_previous_release(&error) && !rules.is_regional() =>
        {
            let local = TrafficCommandV1::Put(rules.local_part(), cas);
            call.send(&options, TrafficOp::Write(local).into()).await?
        }
        (reply, _) => reply?,
    };
    Ok(ApiResponse::bool(reply.body.try_into()?))
}

/// Whether a server has not understood an operation. It then knows only the local parts of rules.
fn is_from_previous_release(error: &ApiError) -> bool {
    matches!(error, ApiError::Rpc(error) if error.kind() == FailureKind::Protocol)
}

async fn report(call: Call) -> Result<ApiResponse, ApiError> {
    let (scope, service) = (scope(&call.write_options()?), call.named(NO_SERVICE)?);
    call.caller().await?.require(Resource::Service, Access::Read, Some(&service))?;
    let reports = reports(&call.bytes()?)?;
    call.context.traffic.report(&scope, &service, &reports).await;
    Ok(ApiResponse::missing().status(StatusCode::NO_CONTENT))
}

/// Parses a list of reports, or a single one.
fn reports(body: &[u8]) -> Result<Vec<CallReport>, ApiError> {
    let body = input::first_body_value(body).map_err(decode_failed)?;
    let items = match body.view() {
        JsonView::List(items) => items,
        _ => std::slice::from_ref(&body),
    };
    if items.len() > CallReport::BATCH_MAX {
        let most = CallReport::BATCH_MAX;
        return Err(ApiError::TooMuch(format!("A request can have at most {most} reports")));
    }
    let invalid = |at: usize, cause| ApiError::BadRequest(format!("Invalid report {at}: {cause}"));
    let items = items.iter().enumerate();
    items.map(|(at, it)| CallReport::from_json(it).map_err(|cause| invalid(at, cause))).collect()
}

async fn breakers(call: Call) -> Result<ApiResponse, ApiError> {
    let (options, caller) = (call.write_options()?, call.caller().await?);
    let mut list = call.context.traffic.breakers(&options.dc, &options.namespace);
    let all = list.len();
    list.retain(|breaker| {
        caller.allows(Resource::Service, Access::Read, &breaker.service)
            && caller.allows(Resource::Node, Access::Read, &breaker.node)
    });
    let entry = |it: &BreakerStatus| {
        json!({
            "Service": it.service,
            "Node": it.node,
            "ID": it.id,
            "State": it.state.as_str(),
            "Calls": it.calls,
            "Errors": it.errors,
        })
    };
    Ok(call.filtered(list.len() < all, json_response(&list.iter().map(entry).collect())))
}

async fn quota(call: Call) -> Result<ApiResponse, ApiError> {
    let (scope, service) = (scope(&call.write_options()?), call.named(NO_SERVICE)?);
    let count = call.params.number_in("count", 0..=u32::MAX)?.unwrap_or(1);
    let traffic = &call.context.traffic;
    if call.context.config.acl.strict_service_permissions {
        let caller = call.caller().await?;
        // The rules can spell the service in another way, and permissions do not ignore case.
        let name = traffic.spelling(&scope, &service);
        caller.require(
            Resource::Service,
            Access::Write,
            Some(name.as_deref().unwrap_or(&service)),
        )?;
    }
    // The agent has rules for a token only if the servers let this token read the service.
    let decision = match traffic.take_quota(&scope, &service, &labels(&call)?, count) {
        Some(decision) => decision,
        None => {
            call.caller().await?.require(Resource::Service, Access::Read, Some(&service))?;
            traffic.prepare(&scope);
            QuotaDecision::Allowed(None)
        }
    };
    let mut json = Json::with_capacity(64);
    json.object(|fields| {
        fields.bool("Allowed", matches!(decision, QuotaDecision::Allowed(_)));
        match &decision {
            QuotaDecision::Allowed(Some(remaining)) => fields.number("Remaining", *remaining),
            QuotaDecision::Allowed(None) => {}
            QuotaDecision::Refused(limit, _) => fields.text("Limit", limit),
        }
    });
    let answer = ApiResponse::json(json.into_bytes());
    let QuotaDecision::Refused(_, wait) = decision else { return Ok(answer) };
    let seconds = HeaderValue::from(rt::millis(wait).div_ceil(1_000).max(1));
    Ok(answer.status(StatusCode::TOO_MANY_REQUESTS).header(RETRY_AFTER, seconds))
}

fn json_response(value: &Value) -> ApiResponse {
    ApiResponse::json(value.to_string())
}
