//! `/v1/agent/gossip`: this node's member table, with the reason for each status. Consul has no
//! such endpoint.

use model::api::json::{Json, ObjectWriter};
use model::gossip::inspect::InspectedMember;

use crate::http::Route;
use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/v1/agent/gossip", gossip).needs(RoutePermission::AgentRead)]
}

async fn gossip(call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let seen = call.context.gossip.inspect().await;
    let seen = seen.map_err(|error| ApiError::Internal(error.to_string()))?;
    let body = Json::build_object(|top| {
        top.name("Stats").object(|fields| {
            for (key, value) in &seen.facts {
                fields.key(key).text(value);
            }
        });
        top.name("Members").array(&seen.members, |out, member| {
            out.object(|fields| write(fields, member));
        });
    });
    Ok(ApiResponse::json(body))
}

/// Writes one member. Durations are in milliseconds; unknown values are null.
fn write(fields: &mut ObjectWriter<'_>, seen: &InspectedMember) {
    let member = &seen.member;
    fields.text("Name", &member.name);
    fields.name("ID").plain(member.id);
    fields.name("Address").plain(member.address);
    fields.text("Status", member.state.as_str());
    fields.bool("Listed", seen.listed);
    fields.number("SinceMs", rt::millis(seen.since));
    fields.number("Generation", seen.generation);
    fields.number("Incarnation", seen.incarnation);
    for (name, duration) in
        [("HeardMs", seen.heard), ("SuspectedMs", seen.suspected.as_ref().map(|(since, _)| *since))]
    {
        match duration {
            Some(duration) => fields.number(name, rt::millis(duration)),
            None => fields.name(name).null(),
        }
    }
    match seen.rtt {
        Some(rtt) => {
            fields.number("RTTMicroseconds", u64::try_from(rtt.as_micros()).unwrap_or(u64::MAX))
        }
        None => fields.name("RTTMicroseconds").null(),
    }
    let by = seen.suspected.iter().flat_map(|(_, by)| by);
    fields.name("SuspectedBy").array(by, |out, name| out.text(name));
    fields.text("Why", &seen.why);
}
