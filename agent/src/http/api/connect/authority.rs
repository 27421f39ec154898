//! The certificate authority: its roots and settings, and the certificates of services.

use model::acl::{Access, Resource};
use model::api::{self, input::ObjectReader};
use model::connect::{CaConfig, CaRoots, ConnectOp, ConnectReply};
use model::rpc::{Consistency, Meta, Op};
use model::text::duration::quote;
use model::text::strconv::parse_bool;
use serde_json::json;

use crate::http::call::{Call, decode_failed, unexpected_reply};
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::request::options::{self, Options};
use crate::http::response::ApiResponse;
use crate::http::route::Route;

/// The only provider: the built-in authority.
const PROVIDER: &str = "consul";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::watch("/v1/connect/ca/roots", |call| roots(call, false)).in_any_namespace(),
        Route::watch("/v1/agent/connect/ca/roots", |call| roots(call, true)).in_any_namespace(),
        Route::watch("/v1/agent/connect/ca/leaf/", leaf).needs(RoutePermission::ByHandler),
        Route::watch("/v1/connect/ca/configuration", settings),
        Route::put("/v1/connect/ca/configuration", configure),
    ]
}

async fn roots(call: Call, is_cached: bool) -> Result<ApiResponse, ApiError> {
    let mut options = call.options()?;
    // Roots are public, so all clients share one read.
    options.token = "".into();
    let pem = match &*call.params.text("pem") {
        "" => false,
        text => parse_bool(text).map_err(|_| {
            ApiError::BadRequest("The 'pem' query parameter must be a boolean value".into())
        })?,
    };
    let op = Op::from(ConnectOp::Roots);
    let (reply, status) = match is_cached && options.consistency != Consistency::Consistent {
        true => call.ask_always_cached(&options, op).await?,
        false => call.ask_cached(&options, op).await?,
    };
    let Some(ConnectReply::Roots(CaRoots { trusted: roots, chain, .. })) = reply.body.connect()
    else {
        return Err(unexpected_reply());
    };

    let answer = match pem {
        true => ApiResponse::custom(
            api::connect::pem(roots, chain),
            "application/pem-certificate-chain",
        ),
        false => ApiResponse::json(api::connect::roots(roots, chain)),
    };
    Ok(status.add_headers(answer.meta(&reply.meta)))
}

async fn leaf(call: Call) -> Result<ApiResponse, ApiError> {
    let config = &call.context.config;
    let options = Options {
        wait: options::wait(&call.params, config.default_query_time, config.max_query_time)?,
        min_index: options::min_index(&call.params)?,
        ..call.own_options()?
    };
    let service = call.named("Missing service name")?;
    let check = || async {
        let caller = call.caller().await?;
        Ok::<_, ApiError>(caller.require(Resource::Service, Access::Write, Some(&service))?)
    };
    check().await?;
    let token = if config.acl.enabled { call.token() } else { "".into() };
    let wait = options.wait + call.jitter(&options);
    let leaf = call.context.leaves.get(&service, &token, options.min_index, wait).await?;
    // The token may have lost its permission during the wait.
    check().await?;
    let known_leader = call.context.view.contact().has_leader();
    let meta = Meta { known_leader, ..Meta::new(leaf.index, Consistency::Default) };
    Ok(ApiResponse::json(leaf.to_json()).meta(&meta))
}

async fn settings(call: Call) -> Result<ApiResponse, ApiError> {
    let reply = call.ask(&call.options()?, ConnectOp::Settings.into()).await?;
    let Some(ConnectReply::Settings { settings, create_index, modify_index }) =
        reply.body.connect()
    else {
        return Err(unexpected_reply());
    };
    let body = json!({
        "Provider": PROVIDER,
        "Config": settings.to_json(),
        "State": null,
        "ForceWithoutCrossSigning": false,
        "CreateIndex": create_index.0,
        "ModifyIndex": modify_index.0,
    });
    Ok(ApiResponse::json(body.to_string()).meta(&reply.meta))
}

async fn configure(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let body = call.json()?;
    let read = || {
        let mut fields = ObjectReader::new(&body, "structs.CAConfiguration")?;
        let found = (
            fields.text(&["Provider"])?,
            fields.map(&["Config"])?.unwrap_or_default(),
            fields.map(&["State"])?.unwrap_or_default(),
            fields.bool(&["ForceWithoutCrossSigning", "force_without_cross_signing"])?,
        );
        fields.ignore(&["CreateIndex", "ModifyIndex"]);
        fields.finish().map(|()| found)
    };
    let (provider, config, state, is_forced) = read().map_err(decode_failed)?;
    if !state.is_empty() {
        let text =
            "Provider State is read-only. It must be omitted or identical to the current value";
        return Err(ApiError::BadRequest(text.into()));
    }
    if provider != PROVIDER {
        return Err(ApiError::Internal(format!(
            "could not initialize provider: unknown CA provider {}; Muster has only \"{PROVIDER}\"",
            quote(provider)
        )));
    }
    let config = CaConfig::parse(&config)
        .map_err(|cause| ApiError::Internal(format!("error configuring provider: {cause}")))?;
    let op = ConnectOp::Configure { config, rotates: call.params.is_on("rotate")?, is_forced };
    call.send(&options, op.into()).await?;
    Ok(ApiResponse::empty())
}
