//! `/v1/operator/raft` and `/v1/operator/usage`: servers of the Raft configuration, and number of
//! objects in the catalog.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use http::Method;
use model::api::json::{Json, ObjectWriter};
use model::rpc::{Body, CatalogUsage, Consistency, Op, RaftServer, Reply};
use model::{LogIndex, Name, NodeId};

use super::discovery::shown_dc;
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::namespace::default_name;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/operator/raft/configuration", configuration).in_any_namespace(),
        Route::new(Method::POST, "/v1/operator/raft/transfer-leader", transfer_leader)
            .in_any_namespace(),
        Route::delete("/v1/operator/raft/peer", remove_peer).in_any_namespace(),
        Route::watch("/v1/operator/usage", usage).namespaced(),
    ]
}

async fn ask(call: &Call, options: &Options) -> Result<(u64, Vec<RaftServer>), ApiError> {
    match call.ask(options, Op::RaftConfiguration).await?.body {
        Body::RaftServers { index, servers } => Ok((index, servers)),
        _ => Err(unexpected_reply()),
    }
}

async fn configuration(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let (index, servers) = ask(&call, &options).await?;
    let json = Json::build_object(|fields| {
        fields.name("Servers").array(&servers, |json, server| {
            json.object(|fields| {
                fields.name("ID").plain(server.id);
                let node = if server.node.is_empty() { "(unknown)" } else { &server.node };
                fields.text("Node", node);
                fields.text("Address", &server.address);
                fields.bool("Leader", server.leader);
                fields.text("ProtocolVersion", "3");
                fields.bool("Voter", server.voter);
                fields.number("LastIndex", server.last_index);
            });
        });
        fields.number("Index", index);
    });
    Ok(ApiResponse::json(json))
}

async fn transfer_leader(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let id = call.params.text("id");
    let to = match &*id {
        "" => None,
        text => Some(text.parse::<NodeId>().map_err(|_| unknown_id(text))?),
    };
    call.send(&options, Op::TransferLeader { to }).await?;
    Ok(ApiResponse::json(&br#"{"Success":true}"#[..]))
}

fn unknown_id(id: &str) -> ApiError {
    ApiError::Internal(format!("id \"{id}\" was not found in the Raft configuration"))
}

async fn remove_peer(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let (has_id, has_address) = (call.params.has("id"), call.params.has("address"));
    if !has_id && !has_address {
        return Err(ApiError::BadRequest(
            "Must specify either ?id with the server's ID or ?address with IP:port of peer to \
             remove"
                .into(),
        ));
    }
    if has_id && has_address {
        return Err(ApiError::BadRequest("Must specify only one of ?id or ?address".into()));
    }
    let (_, servers) = ask(&call, &options).await?;
    let id = if has_id {
        let text = call.params.text("id");
        let id = text.parse::<NodeId>().ok();
        let known = servers.iter().find(|server| Some(server.id) == id);
        known.ok_or_else(|| unknown_id(&text))?.id
    } else {
        let text = call.params.text("address");
        let known = servers.iter().find(|server| *server.address == *text);
        known
            .ok_or_else(|| {
                let text = format!("address \"{text}\" was not found in the Raft configuration");
                ApiError::Internal(text)
            })?
            .id
    };
    call.send(&options, Op::RemovePeer { id }).await?;
    Ok(ApiResponse::empty())
}

/// Answers with the number of objects in the catalog. With the parameter `global`, includes the
/// other datacenters.
async fn usage(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let Reply { meta, body: usage } = call.ask_for::<CatalogUsage>(&options, Op::Usage).await?;
    let own: Name = shown_dc(&call, &options).into();
    let mut datacenters = match call.params.has("global") {
        true => usage_of_others(&call, &options, &own).await?,
        false => BTreeMap::new(),
    };
    datacenters.insert(own, usage);
    let json = Json::build_object(|fields| {
        fields.name("Usage").object(|fields| {
            for (name, usage) in &datacenters {
                fields.key(name).object(|fields| describe_usage(fields, usage));
            }
        });
        fields.number("Index", meta.index.0);
        // Go encodes durations in nanoseconds.
        fields.number("LastContact", i128::from(meta.last_contact_ms) * 1_000_000);
        fields.bool("KnownLeader", meta.known_leader);
        fields.text("ConsistencyLevel", meta.consistency.label());
        fields.bool("NotModified", false);
        fields.number("Backend", 0);
        fields.bool("ResultsFilteredByACLs", false);
    });
    Ok(ApiResponse::json(json).meta(&meta))
}

fn describe_usage(fields: &mut ObjectWriter<'_>, usage: &CatalogUsage) {
    fields.number("Services", usage.services);
    fields.number("ServiceInstances", usage.instances);
    fields.name("ConnectServiceInstances").object(|kinds| {
        for (kind, number) in &usage.mesh {
            kinds.key(kind).number(*number);
        }
    });
    fields.number("BillableServiceInstances", usage.applications);
    fields.number("Nodes", usage.nodes);
}

/// Returns the usage of all datacenters except `known`. As in Consul, leaves out datacenters that
/// do not answer.
async fn usage_of_others(
    call: &Call,
    options: &Options,
    known: &Name,
) -> Result<BTreeMap<Name, CatalogUsage>, ApiError> {
    let own = Options {
        consistency: Consistency::Stale,
        namespace: default_name(),
        ..call.own_options()?
    };
    let names: Vec<Name> = call.ask_for(&own, Op::Datacenters).await?.body;
    let mut asked = Vec::new();
    for name in names.iter().filter(|name| *name != known) {
        asked.push(usage_of(call, options, name));
    }
    let mut found = BTreeMap::new();
    for (name, answer) in join_all(asked).await {
        match answer {
            Ok(usage) => {
                found.insert(name, usage);
            }
            Err(error) => {
                tracing::warn!(%name, %error,
                    "cannot count the objects of a datacenter; /v1/operator/usage omits it")
            }
        }
    }
    Ok(found)
}

async fn usage_of(
    call: &Call,
    options: &Options,
    name: &Name,
) -> (Name, Result<CatalogUsage, ApiError>) {
    let asked = async {
        let dc = call.known_dc(name)?;
        let options = Options { dc, min_index: LogIndex::ZERO, ..options.clone() };
        Ok(call.ask_for(&options, Op::Usage).await?.body)
    };
    (Name::clone(name), asked.await)
}
