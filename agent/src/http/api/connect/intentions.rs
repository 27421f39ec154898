//! `/v1/connect/intentions` and `/v1/agent/connect/authorize`. The servers check the permissions for
//! intentions, and keep them in config entries.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::header::{HeaderName, HeaderValue};
use model::acl::{Access, Resource};
use model::api::input::{self, InputError, ObjectReader};
use model::api::json::Json;
use model::connect::{
    ConnectOp, ConnectReply, DEFAULT_POLICY_HEADER, DefaultIntentionPolicy, Intention,
    IntentionRead, IntentionWrite, ServiceIdentity, decide,
};
use model::rpc::{Meta, Op, Reply};
use model::text::filter::{INTENTION, IntentionRecord};
use model::{LogIndex, Name, SessionId};
use serde_json::json;

use crate::http::api::discovery;
use crate::http::call::{Call, decode_failed, unexpected_reply};
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::{JSON_BODY_MAX, Route};

/// Maximum number of names in one request for matches.
const NAMES_MAX: usize = 256;

pub(super) fn routes() -> Vec<Route> {
    const ALL: &str = "/v1/connect/intentions";
    const WITH_ID: &str = "/v1/connect/intentions/";
    const EXACT: &str = "/v1/connect/intentions/exact";
    vec![
        Route::watch(ALL, list),
        Route::post(ALL, create),
        Route::watch(WITH_ID, get_with_id),
        Route::put(WITH_ID, update),
        Route::delete(WITH_ID, delete_with_id),
        Route::watch(EXACT, get_exact),
        Route::put(EXACT, put_exact),
        Route::delete(EXACT, delete_exact),
        Route::watch("/v1/connect/intentions/match", matching),
        Route::get("/v1/connect/intentions/check", check),
        Route::query("/v1/agent/connect/authorize", authorize)
            .body_max(JSON_BODY_MAX)
            .needs(RoutePermission::ByHandler),
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let filter = discovery::filter(&call, &INTENTION)?;
    let reply = call.ask(&call.options()?, op(IntentionRead::All)).await?;
    let (all, default) = intentions(&call, &reply)?;
    let passes = |it: &&Intention| {
        filter.as_ref().is_none_or(|filter| filter.matches(&IntentionRecord::new(it)))
    };
    let json = Json::build(|json| json.array(all.iter().filter(passes), |json, it| it.write(json)));
    Ok(with_default(json, default).meta(&reply.meta))
}

/// Returns a list of intentions, with the header that says what happens if none of them matches.
fn with_default(json: Vec<u8>, default: DefaultIntentionPolicy) -> ApiResponse {
    let default = HeaderValue::from_static(if default.allows() { "allow" } else { "deny" });
    ApiResponse::json(json).header(HeaderName::from_static(DEFAULT_POLICY_HEADER), default)
}

async fn get_with_id(call: Call) -> Result<ApiResponse, ApiError> {
    get_one(&call, IntentionRead::WithId(id(&call)?)).await
}

async fn get_exact(call: Call) -> Result<ApiResponse, ApiError> {
    let given = required(&call, "source")?;
    let (peer, source) = given
        .strip_prefix("peer:")
        .and_then(|rest| rest.split_once('/'))
        .unwrap_or(("", given.as_str()));
    let (source, destination) = (service("source", source)?, named(&call, "destination")?);
    get_one(&call, IntentionRead::Exact { peer: peer.into(), source, destination }).await
}

async fn get_one(call: &Call, wanted: IntentionRead) -> Result<ApiResponse, ApiError> {
    let (found, meta) = read(call, wanted).await?;
    let Some(intention) = found.first() else {
        return Ok(ApiResponse::not_found("Intention not found").meta(&meta));
    };
    Ok(ApiResponse::json(Json::build(|json| intention.write(json))).meta(&meta))
}

async fn matching(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let by_source = match &*required(&call, "by")? {
        "source" => true,
        "destination" => false,
        _ => {
            let text = "'by' parameter must be one of 'source' or 'destination'";
            return Err(ApiError::Internal(text.into()));
        }
    };
    required(&call, "name")?;
    let given: BTreeSet<_> = call.params.all("name").collect();
    if given.len() > NAMES_MAX {
        return Err(ApiError::TooMuch(format!("a request may have at most {NAMES_MAX} names")));
    }
    let names = given.iter().map(|name| service("name", name)).collect::<Result<Vec<_>, _>>()?;
    let wanted = if by_source { IntentionRead::BySources } else { IntentionRead::ByDestinations };
    let (reply, status) = call.ask_cached(&options, op(wanted(names.clone()))).await?;
    let (all, default) = intentions(&call, &reply)?;
    let json = Json::build_object(|fields| {
        for (key, name) in given.iter().zip(&names) {
            let matches = |it: &&Intention| match by_source {
                true => it.matches_source(name),
                false => it.matches_destination(name),
            };
            fields.key(key).array(all.iter().filter(matches), |json, it| it.write(json));
        }
    });
    Ok(status.add_headers(with_default(json, default).meta(&reply.meta)))
}

async fn check(call: Call) -> Result<ApiResponse, ApiError> {
    let (source, destination) = (named(&call, "source")?, named(&call, "destination")?);
    let wanted = op(IntentionRead::Check { source, destination });
    let allowed: bool = call.ask_for(&call.options()?, wanted).await?.body;
    Ok(ApiResponse::json(json!({"Allowed": allowed}).to_string()))
}

/// Decides from the agent's cache. Without the intentions, it fails instead of using the default.
async fn authorize(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.own_options()?;
    let body = call.json()?;
    let mut fields =
        ObjectReader::new(&body, "structs.ConnectAuthorizeRequest").map_err(decode_failed)?;
    let target = fields.text(&["Target"]).map_err(decode_failed)?;
    let uri = fields.text(&["ClientCertURI"]).map_err(decode_failed)?;
    if target.is_empty() {
        return Err(ApiError::BadRequest("Target service must be specified".into()));
    }
    let client = ServiceIdentity::parse(uri)
        .map_err(|error| ApiError::BadRequest(format!("ClientCertURI {error}")))?;
    call.caller().await?.require(Resource::Service, Access::Write, Some(target))?;
    let wanted = op(IntentionRead::ByDestinations(vec![target.into()]));
    let (reply, status) = call.ask_always_cached(&options, wanted).await?;
    let (all, default) = intentions(&call, &reply)?;
    let decision = decide(&all, &client.service, target, default.allows());
    let reason = decision.intention.map_or(default.reason().into(), |_| decision.to_string());
    let answer = json!({"Authorized": decision.is_allowed, "Reason": reason});
    Ok(status.add_headers(ApiResponse::json(answer.to_string())))
}

async fn create(call: Call) -> Result<ApiResponse, ApiError> {
    let failed =
        |error: InputError| ApiError::Internal(format!("Failed to decode request body: {error}"));
    let intention = given(&call, failed)?;
    if !intention.id.is_empty() {
        return Err(ApiError::Internal("ID must be empty when creating a new intention".into()));
    }
    Ok(with_id(&write(&call, IntentionWrite::Create(checked(intention)?)).await?))
}

async fn update(call: Call) -> Result<ApiResponse, ApiError> {
    let id = id(&call)?;
    let intention = Intention { id: Name::clone(&id), ..given(&call, decode_failed)? };
    write(&call, IntentionWrite::Update(checked(intention)?)).await?;
    Ok(with_id(&id))
}

async fn put_exact(call: Call) -> Result<ApiResponse, ApiError> {
    let (source, destination) = (named(&call, "source")?, named(&call, "destination")?);
    let intention = Intention { source, destination, ..given(&call, decode_failed)? };
    write(&call, IntentionWrite::Put(checked(intention)?)).await?;
    Ok(ApiResponse::bool(true))
}

async fn delete_with_id(call: Call) -> Result<ApiResponse, ApiError> {
    write(&call, IntentionWrite::DeleteWithId(id(&call)?)).await?;
    Ok(ApiResponse::bool(true))
}

async fn delete_exact(call: Call) -> Result<ApiResponse, ApiError> {
    let (source, destination) = (named(&call, "source")?, named(&call, "destination")?);
    write(&call, IntentionWrite::Delete { source, destination }).await?;
    Ok(ApiResponse::bool(true))
}

fn op(read: IntentionRead) -> Op {
    ConnectOp::Intentions(read).into()
}

async fn read(call: &Call, wanted: IntentionRead) -> Result<(Arc<[Intention]>, Meta), ApiError> {
    let reply = call.ask(&call.options()?, op(wanted)).await?;
    Ok((intentions(call, &reply)?.0, reply.meta))
}

/// Returns the intentions that the caller may read, and whether other connections are allowed.
/// Never waits for a change.
pub(in crate::http) async fn all_intentions(
    call: &Call,
    options: &Options,
) -> Result<(Arc<[Intention]>, bool), ApiError> {
    let options = Options { min_index: LogIndex::ZERO, ..options.clone() };
    let (reply, _) = call.discover(&options, op(IntentionRead::All)).await?;
    intentions(call, &reply).map(|(all, default)| (all, default.allows()))
}

/// Like [`all_intentions`], for those that apply to calls of one service.
pub(in crate::http) async fn intentions_for(
    call: &Call,
    options: &Options,
    service: &Name,
) -> Result<(Arc<[Intention]>, bool), ApiError> {
    let wanted = op(IntentionRead::ByDestinations(vec![Name::clone(service)]));
    let (reply, _) = call.discover(options, wanted).await?;
    intentions(call, &reply).map(|(all, default)| (all, default.allows()))
}

/// Returns the intentions of a reply, and the default policy. This agent's settings can only make
/// that of the servers stricter.
fn intentions(
    call: &Call,
    reply: &Reply,
) -> Result<(Arc<[Intention]>, DefaultIntentionPolicy), ApiError> {
    let Some(ConnectReply::Intentions(all, default)) = reply.body.connect() else {
        return Err(unexpected_reply());
    };
    let denies = call.context.config.denies_without_intention;
    Ok((Arc::clone(all), if denies { DefaultIntentionPolicy::Setting(false) } else { *default }))
}

/// Sends a change, and returns the id of a new intention.
async fn write(call: &Call, change: IntentionWrite) -> Result<Name, ApiError> {
    let reply = call
        .send(&call.write_options()?, ConnectOp::WriteIntention(Box::new(change)).into())
        .await?;
    match reply.body.connect() {
        Some(ConnectReply::Written(id)) => Ok(Name::clone(id)),
        _ => Err(unexpected_reply()),
    }
}

fn with_id(id: &str) -> ApiResponse {
    ApiResponse::json(json!({"ID": id}).to_string())
}

/// Returns the id in the path, in lower case.
fn id(call: &Call) -> Result<Name, ApiError> {
    let id = call.rest_text().to_ascii_lowercase().parse::<SessionId>();
    let invalid = |_| ApiError::BadRequest("failed intention lookup: the ID is not a UUID".into());
    Ok(id.map_err(invalid)?.to_string().into())
}

fn required(call: &Call, parameter: &str) -> Result<String, ApiError> {
    let missing = || ApiError::Internal(format!("required query parameter '{parameter}' not set"));
    Some(call.params.text(parameter).into_owned())
        .filter(|text| !text.is_empty())
        .ok_or_else(missing)
}

/// Returns the service that a parameter names.
fn named(call: &Call, parameter: &str) -> Result<Name, ApiError> {
    service(parameter, &required(call, parameter)?)
}

/// Returns the service in `name`, `namespace/name` or `partition/namespace/name`.
fn service(parameter: &str, text: &str) -> Result<Name, ApiError> {
    match text.split('/').collect::<Vec<_>>()[..] {
        [name] | ["default", name] | ["default", "default", name] | ["*", name @ "*"] => {
            Ok(name.into())
        }
        _ => Err(ApiError::Internal(format!(
            "{parameter} {text:?} is invalid: intentions exist only in the namespace \"default\""
        ))),
    }
}

/// Reads the intention in the body. `failed` makes the error for a body that cannot be decoded.
fn given(call: &Call, failed: fn(InputError) -> ApiError) -> Result<Intention, ApiError> {
    let body = input::first_value(&call.bytes()?).map_err(failed)?;
    Intention::from_request(&body).map_err(failed)?.map_err(ApiError::Internal)
}

fn checked(intention: Intention) -> Result<Intention, ApiError> {
    intention.check().map(|()| intention).map_err(ApiError::Internal)
}
