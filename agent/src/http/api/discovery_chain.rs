//! `/v1/discovery-chain`: where the connections to a service go. The servers send the config
//! entries, and the agent compiles them. So it can also answer from its cache and during an outage.

use std::sync::Arc;

use model::LogIndex;
use model::config_entry::{ChainOverrides, ChainRequest, ConfigEntryRead, compile_chain};
use model::connect::{CaRoots, ConnectOp};
use model::row::ConfigEntryV1;
use model::rpc::{Op, Reply};

use super::discovery::shown_dc;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reads::cached::CacheStatus;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const PATH: &str = "/v1/discovery-chain/";

/// Maximum size of the overrides in a request, in bytes.
const OVERRIDES_BYTES_MAX: usize = 4 << 10;

pub(crate) fn routes() -> Vec<Route> {
    let with_overrides = Route::query(PATH, chain).body_max(OVERRIDES_BYTES_MAX);
    vec![Route::watch(PATH, chain), Route { blocking: true, ..with_overrides }]
}

async fn chain(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let service = call.named("Missing chain name")?;
    let overrides = overrides(&call)?;
    let op = Op::ConfigEntryRead(ConfigEntryRead::Chain(service.clone()));
    let (reply, source) = changed_entries(&call, &options, op).await?;
    let rows: Vec<Arc<ConfigEntryV1>> = reply.body.try_into()?;
    let trust_domain = trust_domain(&call, &options).await?;
    let datacenter = match &*call.params.text("compile-dc") {
        "" => shown_dc(&call, &options).to_owned(),
        named => named.to_owned(),
    };
    let compile = move || {
        let request = ChainRequest {
            service: &service,
            datacenter: &datacenter,
            trust_domain: &trust_domain,
            overrides: &overrides,
        };
        compile_chain(&rows, request).map(|chain| format!("{{\"Chain\":{chain}}}"))
    };
    let json = call.computed(compile).await?.map_err(|error| ApiError::Internal(error.0))?;
    Ok(source.add_headers(ApiResponse::json(json.into_bytes()).meta(&reply.meta)))
}

fn overrides(call: &Call) -> Result<ChainOverrides, ApiError> {
    if call.bytes()?.is_empty() {
        return Ok(ChainOverrides::default());
    }
    let overrides = ChainOverrides::decode(&call.json()?)
        .map_err(|error| ApiError::BadRequest(format!("Request decoding failed: {error}")))?;
    match &*overrides.mesh_gateway {
        "" | "none" | "local" | "remote" => Ok(overrides),
        _ => Err(ApiError::BadRequest("Invalid OverrideMeshGateway.Mode parameter".to_owned())),
    }
}

/// Reads the entries of a chain. The index is that of all config entries, so a blocking read keeps
/// waiting while only those of other chains change.
async fn changed_entries(
    call: &Call,
    options: &Options,
    op: Op,
) -> Result<(Reply, CacheStatus), ApiError> {
    let end = call.context.clock.now() + options.wait;
    let mut next = Options { min_index: LogIndex::ZERO, ..options.clone() };
    let first = call.ask_cached(&next, op.clone()).await?;
    if options.min_index == LogIndex::ZERO || first.0.meta.index > options.min_index {
        return Ok(first);
    }
    next.min_index = options.min_index;
    loop {
        let (reply, source) = call.ask_cached(&next, op.clone()).await?;
        next.wait = end.saturating_duration_since(call.context.clock.now());
        if reply.body != first.0.body || reply.meta.index <= next.min_index || next.wait.is_zero() {
            return Ok((reply, source));
        }
        next.min_index = reply.meta.index;
    }
}

async fn trust_domain(call: &Call, options: &Options) -> Result<String, ApiError> {
    // Roots are public, so all clients share one read.
    let options = Options { min_index: LogIndex::ZERO, token: "".into(), ..options.clone() };
    let (reply, _) = call.ask_cached(&options, ConnectOp::Roots.into()).await?;
    let roots = CaRoots::try_from(reply.body)?;
    Ok(format!("{}.consul", roots.trusted.cluster_id))
}
