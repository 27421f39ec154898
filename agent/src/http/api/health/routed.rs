//! Health reads with `?routed`, which apply the traffic rules of the service.

use std::sync::Arc;

use cluster::traffic::ServiceRouter;
use http::header::{HeaderName, HeaderValue};
use model::rpc::Instance;
use model::{Name, api};

use super::popular_answers::{EncodedAnswer, HealthQuery, PopularAnswers};
use crate::http::api::discovery::shown_dc;
use crate::http::api::traffic::selection::InstanceSelection;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;

pub(super) async fn service(
    call: Call,
    connect: bool,
    answers: Arc<PopularAnswers>,
) -> Result<ApiResponse, ApiError> {
    const ROUTED: HeaderName = HeaderName::from_static("x-muster-routed");
    const ROUTE: HeaderName = HeaderName::from_static("x-muster-route");
    let mut options = call.discovery_options()?;
    call.params.is_on("routed")?;
    let selection = InstanceSelection::parse(&call, connect)?;
    call.await_round(&mut options, &selection.service).await;
    let read = selection.read(&call, &options).await?;
    let routing = read.watch.routing();
    let choice = routing.map(|routing| routing.choose(&selection.labels)).unwrap_or_default();
    let route = routing.and_then(|routing| routing.route_name(&choice));
    let (dc, threshold) = (shown_dc(&call, &options), call.context.protection_threshold());
    let pick = call.params.has("pick").then(|| call.params.text("pick"));
    let encode = || {
        let candidates = selection.candidates(&read, dc, threshold).into_iter();
        let list = |routing: &ServiceRouter| routing.route(&choice, candidates.clone());
        let shown: Vec<Instance> = match (pick.as_deref(), routing) {
            (None, None) => {
                candidates.filter(|it| it.is_healthy).map(|it| it.rows.clone()).collect()
            }
            (None, Some(routing)) => list(routing).weighted_instances(),
            (Some(""), None) => {
                Vec::from_iter(list(&ServiceRouter::default()).pick(call.context.rng.unit()))
            }
            (Some(""), Some(routing)) => {
                Vec::from_iter(list(routing).pick(routing.rotation().turn()))
            }
            (Some(key), _) => {
                Vec::from_iter(list(&routing.cloned().unwrap_or_default()).pick_by_key(key))
            }
        };
        let is_protected = !shown.iter().all(|row| selection.is_healthy(row));
        let shown: Vec<&Instance> = shown.iter().collect();
        EncodedAnswer::new(api::catalog::health_entries(&shown, dc, &call.namespace), is_protected)
    };
    // A kept answer is found by its rows, which lack the exact weights.
    let is_plain = pick.is_none() && selection.is_whole() && read.weights.is_empty();
    let mut answer: ApiResponse = if is_plain && options.dc.is_empty() {
        let question = HealthQuery {
            namespace: Name::clone(&call.namespace),
            service: Name::clone(&selection.service),
            connect,
            passing: selection.passing,
            route: Some(choice.clone()),
        };
        answers.get_or_encode(question, &read.rows, (threshold, read.watch.version()), encode)
    } else {
        encode().into()
    };
    call.count_in_round(&options, &selection.service, &read.meta, &answer);
    if routing.is_some() {
        answer = answer.header(ROUTED, HeaderValue::from_static("true"));
    }
    if let Some(name) = route.and_then(|name| HeaderValue::from_str(name).ok()) {
        answer = answer.header(ROUTE, name);
    }
    Ok(read.source.add_headers(answer.meta(&read.meta)))
}
