//! Health reads with `?routed`, which apply the traffic rules of the service.

use std::cell::LazyCell;
use std::sync::Arc;

use cluster::traffic::ServiceRouter;
use http::header::{HeaderName, HeaderValue};
use model::Name;
use model::api::catalog::{health_entries, routed_entries};
use model::rpc::Instance;

use super::popular_answers::{EncodedAnswer, HealthQuery, PopularAnswers, RoutedCaller};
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
    if let Some(error) = read.failure {
        return Err(error.into());
    }

    let (dc, threshold) = (shown_dc(&call, &options), call.context.protection_threshold());
    let instances = (&*read.rows, &read.weights);
    let plain = ServiceRouter::default();
    let router = read.watch.routing().unwrap_or(&plain);
    let list = LazyCell::new(|| selection.route(router, instances, dc, threshold));
    let has_targets =
        router.is_drained() || selection.may_leave(router, instances, dc) && list.has_targets();
    let is_routed = router.rules().selects_instances() || has_targets && list.has_borrowed();

    let choice = selection.choose(router);
    let route = router.route_name(&choice);
    let pick = call.params.has("pick").then(|| call.params.text("pick"));
    let encode = || {
        let shown: Vec<Instance> = match (pick.as_deref(), is_routed) {
            (None, false) => {
                let candidates = selection.candidates(instances, dc, threshold).into_iter();
                let mut usable = candidates.filter(|it| it.is_healthy).map(|it| it.rows).collect();
                read.weights.remove_weightless(&mut usable);
                usable.into_iter().cloned().collect()
            }
            (None, true) => list.weighted_instances(),
            (Some(""), false) => Vec::from_iter(list.pick(call.context.rng.unit())),
            (Some(""), true) => Vec::from_iter(list.pick(router.rotation().turn())),
            (Some(key), _) => Vec::from_iter(list.pick_by_key(key)),
        };
        let is_protected = !shown.iter().all(|row| selection.is_healthy(row));
        let shown: Vec<&Instance> = shown.iter().collect();
        let entries = if has_targets { routed_entries } else { health_entries };
        EncodedAnswer::new(entries(&shown, dc, &call.namespace), is_protected)
    };

    // A kept answer is found by its local rows, which lack the exact weights.
    let is_plain = pick.is_none() && selection.is_whole() && read.weights.is_empty();
    let mut answer: ApiResponse = if is_plain && options.dc.is_empty() {
        let names_datacenter = selection.names_datacenter;
        let question = HealthQuery {
            namespace: Name::clone(&call.namespace),
            service: Name::clone(&selection.service),
            connect,
            passing: selection.passing,
            route: Some(RoutedCaller { choice: choice.clone(), names_datacenter }),
        };
        answers.get_or_encode(question, &read.rows, (threshold, read.watch.version()), encode)
    } else {
        encode().into()
    };
    call.count_in_round(&options, &selection.service, &read.meta, &answer);
    if is_routed {
        answer = answer.header(ROUTED, HeaderValue::from_static("true"));
    }
    if let Some(name) = route.and_then(|name| HeaderValue::from_str(name).ok()) {
        answer = answer.header(ROUTE, name);
    }
    Ok(read.source.add_headers(answer.meta(&read.meta)))
}
