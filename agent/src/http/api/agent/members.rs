//! `/v1/agent/members`, `join`, `leave` and `force-leave`: cluster membership as this node's gossip
//! sees it.

use cluster::merge::DiscoveryMode;
use http::{HeaderName, HeaderValue};
use model::acl::{Access, Resource};
use model::api::json::Json;
use model::gossip::members::{Member, Members, MembershipError};
use model::text::filter::{self as filters, MemberRecord};
use tokio::sync::oneshot;

use super::{filter, keeps};
use crate::http::Route;
use crate::http::call::Call;
use crate::http::context::{AgentCommand, RoutePermission};
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/agent/members", members).needs(RoutePermission::ByHandler),
        Route::put("/v1/agent/join/", join).needs(RoutePermission::AgentWrite),
        Route::put("/v1/agent/leave", leave).needs(RoutePermission::AgentWrite),
        Route::put("/v1/agent/force-leave/", force_leave).needs(RoutePermission::OperatorWrite),
    ]
}

async fn members(call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let wan = !call.params.text("wan").is_empty();
    let segment = call.params.text("segment");
    if !matches!(segment.as_ref(), "" | "_all") {
        return Err(if wan {
            ApiError::BadRequest("Cannot provide a segment with wan=true".into())
        } else {
            let text = "Network segments are not supported in this version of Consul";
            ApiError::Internal(text.into())
        });
    }
    let filter = filter(&call, &filters::MEMBER)?;
    if wan && !call.context.config.server {
        return Ok(ApiResponse::json("null"));
    }
    let gossip = &call.context.gossip;
    let members = if wan { gossip.wan_members() } else { gossip.members() };
    let caller = call.caller().await?;
    let mut hidden = false;
    let visible = members.list.iter().filter(|each| {
        let visible = caller.allows(Resource::Node, Access::Read, &each.name);
        hidden |= !visible;
        visible
    });
    let kept = visible.filter(|each| keeps(filter.as_ref(), &MemberRecord(each)));
    let body = Json::build(|out| out.array(kept, |out, each| member(out, each)));
    let answer = call.filtered(hidden, ApiResponse::json(body));
    let mode = match call.context.view.peers().map(|source| source.mode()) {
        None | Some(DiscoveryMode::Normal) => return Ok(answer),
        Some(DiscoveryMode::Outage) => "peers",
        Some(DiscoveryMode::Returning) => "returning",
    };
    Ok(answer.header(HeaderName::from_static("x-muster-discovery"), HeaderValue::from_static(mode)))
}

/// Writes one member. The protocol numbers are those of Serf in Consul 1.21.
pub(super) fn member(out: &mut Json, member: &Member) {
    out.object(|fields| {
        fields.text("Name", &member.name);
        fields.name("Addr").plain(member.address.ip());
        fields.number("Port", member.address.port());
        fields.name("Tags").object(|tags| {
            for (key, value) in member.tags.iter() {
                tags.key(key).text(&value);
            }
        });
        fields.number("Status", member.state as u8);
        for (name, number) in [
            ("ProtocolMin", 1),
            ("ProtocolMax", 5),
            ("ProtocolCur", 2),
            ("DelegateMin", 2),
            ("DelegateMax", 5),
            ("DelegateCur", 4),
        ] {
            fields.number(name, number);
        }
    });
}

async fn join(call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let address = call.named("Missing address to join")?;
    let gossip = &call.context.gossip;
    let joined = if call.params.text("wan").is_empty() {
        gossip.join(vec![address.to_string()]).await
    } else {
        let none = "this agent has no WAN pool: it is not a server, or ports.serf_wan is -1";
        let wan = gossip.wan().ok_or_else(|| ApiError::Internal(none.into()))?;
        wan.join(vec![address.to_string()]).await
    };
    joined.map(|_| ApiResponse::empty()).map_err(|error| ApiError::Internal(error.to_string()))
}

async fn leave(call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    send_control(&call, AgentCommand::Leave).await.map(|()| ApiResponse::empty())
}

/// Sends a command to the agent and waits until it has been carried out.
pub(super) async fn send_control<T>(
    call: &Call,
    make: impl FnOnce(oneshot::Sender<Result<T, String>>) -> AgentCommand,
) -> Result<T, ApiError> {
    let stopping = || ApiError::Internal("the agent is stopping".into());
    let (done, answer) = oneshot::channel();
    call.context.control.send(make(done)).await.map_err(|_| stopping())?;
    answer.await.map_err(|_| stopping())?.map_err(ApiError::Internal)
}

/// Marks a failed member as left in both pools, or only in the WAN pool. Names in the WAN pool end
/// with the datacenter, as in `s1.dc1`. For our own datacenter, this suffix is optional.
async fn force_leave(call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let name = call.rest_text().into_owned();
    let unknown = || ApiError::Internal(MembershipError::UnknownMember(name.clone()).to_string());
    let datacenter = &call.context.config.datacenter;
    let gossip = &call.context.gossip;
    let lan = find(&gossip.members(), &name, datacenter).filter(|_| !call.params.has("wan"));
    let members = gossip.wan_members();
    let full = || members.by_name(&format!("{name}.{datacenter}"));
    let wan = members.by_name(&name).or_else(full).map(|member| member.name.to_string());
    if lan.is_none() && wan.is_none() {
        return Err(unknown());
    }
    let prune = call.params.has("prune");
    let in_lan = lan.map(|name| gossip.force_leave(&name, prune));
    let in_wan = gossip.wan().zip(wan).map(|(pool, name)| pool.force_leave(&name, prune));
    for marking in in_lan.into_iter().chain(in_wan) {
        match marking.await {
            Ok(()) => {}
            Err(MembershipError::UnknownMember(_)) => return Err(unknown()),
            Err(error) => return Err(ApiError::Internal(error.to_string())),
        }
    }
    Ok(ApiResponse::empty())
}

fn find(members: &Members, name: &str, datacenter: &str) -> Option<String> {
    let bare = name.strip_suffix(datacenter).and_then(|rest| rest.strip_suffix('.'));
    members
        .by_name(name)
        .or_else(|| bare.and_then(|bare| members.by_name(bare)))
        .map(|member| member.name.to_string())
}
