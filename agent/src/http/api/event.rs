//! `/v1/event`: user events. New events are sent through a server. The list contains the events
//! that this agent has received.

use std::sync::Arc;

use http::HeaderValue;
use http::header::HeaderName;
use model::acl::{Access, Resource};
use model::api::json::Json;
use model::gossip::event::{EventError, UserEvent};
use model::rpc::{Consistency, Op};
use model::{EventId, api};

use crate::events::{RecentUserEvents, StoredEvent};
use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::request::options::{self, name};
use crate::http::request::params::invalid;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const INDEX: HeaderName = HeaderName::from_static("x-consul-index");

/// Returns the routes of `/v1/event`. `events` holds the events that this agent has received.
pub fn routes(events: &Arc<RecentUserEvents>) -> Vec<Route> {
    let events = Arc::clone(events);
    vec![
        Route::put("/v1/event/fire/", fire),
        Route::watch("/v1/event/list", move |call| list(Arc::clone(&events), call))
            .needs(RoutePermission::ByHandler),
    ]
}

async fn fire(call: Call) -> Result<ApiResponse, ApiError> {
    let mut options = call.write_options()?;
    // Any server can send the event, with or without a leader.
    options.consistency = Consistency::Stale;
    let filter = |param: &str| name(&call.params.text(param));
    let id: EventId = match &*call.params.text("id") {
        "" => EventId::from_random(call.context.rng.bytes16()),
        text => text.parse().map_err(|_| invalid("id", text, "a UUID"))?,
    };
    let event = UserEvent {
        id,
        name: name(&call.rest_text()),
        payload: call.bytes()?,
        node_filter: filter("node"),
        service_filter: filter("service"),
        tag_filter: filter("tag"),
    };
    event.check()?;
    let json = Json::build(|json| api::event::event(json, &event, 0));
    call.send(&options, Op::EventFire(Box::new(event))).await?;
    Ok(ApiResponse::json(json))
}

/// Lists events. Waits for a new event only if `index` is that of the latest event. Indexes are
/// derived from event ids and have no order, so any other value means that the client has not seen
/// the latest event.
async fn list(events: Arc<RecentUserEvents>, call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let longest = call.context.config.max_query_time;
    let wait = options::wait(&call.params, longest, longest)?;
    let seen = options::min_index(&call.params)?.0;
    let only = call.params.text("name");
    let mut heard = events.heard();
    let (mut found, mut hidden) = visible(&events, &only, &call).await?;
    if seen == index(&found) {
        let another = async {
            while heard.changed().await.is_ok() {
                (found, hidden) = visible(&events, &only, &call).await?;
                if seen != index(&found) {
                    break;
                }
            }
            Ok::<_, ApiError>(())
        };
        // After a timeout, `found` still holds the earlier events.
        if let Ok(ended) = tokio::time::timeout(wait, another).await {
            ended?;
        }
    }
    let json = Json::build(|json| {
        json.array(&found, |json, kept| api::event::event(json, &kept.event, kept.ltime))
    });
    let answer = ApiResponse::json(json);
    Ok(call.filtered(hidden, answer.header(INDEX, HeaderValue::from(index(&found)))))
}

/// Returns the events that the caller may see, and whether others were left out.
async fn visible(
    events: &RecentUserEvents,
    only: &str,
    call: &Call,
) -> Result<(Vec<Arc<StoredEvent>>, bool), ApiError> {
    let caller = call.caller().await?;
    let mut found = events.list(only);
    let all = found.len();
    found.retain(|kept| caller.allows(Resource::Event, Access::Read, &kept.event.name));
    let hidden = found.len() < all;
    Ok((found, hidden))
}

/// Returns the index of the latest event. It is never 0, because clients would then not block.
fn index(events: &[Arc<StoredEvent>]) -> u64 {
    events.last().map_or(1, |kept| kept.event.index())
}

impl From<EventError> for ApiError {
    fn from(error: EventError) -> Self {
        let text = error.to_string();
        match error {
            EventError::MissingName => ApiError::BadRequest(text),
            EventError::TagWithoutService | EventError::Filter { .. } | EventError::TooLarge => {
                ApiError::Internal(text)
            }
        }
    }
}
