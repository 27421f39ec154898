//! `/v1/catalog/drain`: begins or ends the drain of any node or instance, whatever has registered it.
//!
//! The route reads its target, and then writes with the caller's token. It uses only operations that other
//! routes have too, so the servers need not know it. The drains of this agent's own node and instances are in
//! `agent`, because they need no server.
//!
//! | module | contents |
//! |---|---|
//! | `request` | parses the body |
//! | `writes` | chooses the writes for each kind of target (no I/O) |

mod request;
mod writes;

use model::Name;
use model::api::json::Json;
use model::catalog::overview::FullNode;
use model::instance::{InstanceRead, InstanceReply};
use model::row::InstanceKeyV1;
use model::rpc::{Consistency, Op};
use model::text::duration::quote;

use self::request::DrainRequest;
use self::writes::{DrainTarget, DrainWrites};
use super::clients::edit_instance;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::put("/v1/catalog/drain", drain)]
}

async fn drain(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let request = DrainRequest::parse(&call.json()?)?;
    if call.params.has("if-index") {
        return Err(ApiError::BadRequest("A drain takes no if-index".into()));
    }

    // A target that has just registered must be found, and with its agent.
    let current = Options { consistency: Consistency::Consistent, ..options.clone() };
    let target = match &request.service_id {
        Some(id) => find_instance(&call, &current, &request.node, id).await?,
        None => find_node(&call, &current, &request).await?,
    };

    let DrainWrites { check, edit } = DrainWrites::new(&request, &target)?;
    if let Some(op) = check {
        call.send(&options, op).await?;
    }
    if let Some(edit) = edit {
        edit_instance(&call, &options, target.key(), vec![edit]).await?;
    }

    let json = Json::build_object(|fields| fields.bool("AwaitsAgent", target.has_agent()));
    Ok(ApiResponse::json(json))
}

async fn find_node(
    call: &Call,
    options: &Options,
    request: &DrainRequest,
) -> Result<DrainTarget, ApiError> {
    let name = &request.node;
    let op = Op::FullNodes { node: Some(Name::clone(name)) };
    let nodes: Vec<FullNode> = call.send_for(options, op).await?;

    match nodes.iter().find(|full| full.node.name.eq_ignore_ascii_case(name)) {
        Some(full) => Ok(DrainTarget::of_node(&full.node.name, &full.checks)),
        // A node that has left for a reboot still keeps the instances at its address out.
        None if !request.enable => Ok(DrainTarget::of_node(name, &[])),
        None => Err(ApiError::NotFound(format!("The token sees no node {}", quote(name)))),
    }
}

async fn find_instance(
    call: &Call,
    options: &Options,
    node: &Name,
    id: &Name,
) -> Result<DrainTarget, ApiError> {
    let key = InstanceKeyV1 { node: Name::clone(node), id: Name::clone(id) };
    let reply = call.send(options, InstanceRead::Selected(vec![key]).into()).await?;

    let found = InstanceReply::of(&reply.body)?.instances.first();
    found.map(DrainTarget::of_instance).ok_or_else(|| {
        let instance = format!("instance with the id {} on {}", quote(id), quote(node));
        ApiError::NotFound(format!("The token sees no {instance}"))
    })
}
