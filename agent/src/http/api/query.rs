//! `/v1/query`: prepared queries, which clients run by id or name.

mod recent;

use std::net::IpAddr;
use std::sync::Arc;

use http::HeaderMap;
use model::api::json::Json;
use model::api::query::{self, QueryDefinitionError};
use model::query::{QueryExecution, QueryWrite};
use model::row::PreparedQueryV1;
use model::rpc::{Body, Op, Reply};
use model::text::strconv;
use model::{LogIndex, Name, QueryId};
use serde_json::Value;

use self::recent::{CacheAgeLimits, RecentReplies};
use crate::config::DownPolicy;
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::reads::cached::CacheStatus;
use crate::http::request::options::{self, Options};
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    let recent = Arc::new(RecentReplies::default());
    vec![
        Route::watch("/v1/query", list),
        Route::post("/v1/query", create),
        Route::watch("/v1/query/", move |call| read(call, Arc::clone(&recent))),
        Route::put("/v1/query/", update),
        Route::delete("/v1/query/", delete),
    ]
}

impl From<QueryDefinitionError> for ApiError {
    fn from(error: QueryDefinitionError) -> Self {
        match error {
            QueryDefinitionError::Decode(_) => ApiError::BadRequest(error.to_string()),
            QueryDefinitionError::Invalid(_) | QueryDefinitionError::Session(_) => {
                ApiError::Internal(error.to_string())
            }
        }
    }
}

/// The subject of a `GET` request below `/v1/query/`. Each variant holds the id or name of a
/// prepared query. A name may contain slashes.
#[derive(Debug, PartialEq, Eq)]
enum QueryTarget<'a> {
    Definition(&'a str),
    Execution(&'a str),
    Explanation(&'a str),
}

impl<'a> QueryTarget<'a> {
    fn new(rest: &'a str) -> Self {
        let before = |word: &str| match rest.strip_suffix(word)? {
            // As in Consul, the path `/v1/query/execute` runs the query with the name `execute`.
            "" => Some(rest),
            before => before.strip_suffix('/'),
        };
        if let Some(query) = before("execute") {
            Self::Execution(query)
        } else if let Some(query) = before("explain") {
            Self::Explanation(query)
        } else {
            Self::Definition(rest)
        }
    }
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let reply = call.ask(&options, Op::PreparedQueries).await?;
    let answer = call
        .encoded(reply.body, |rows: Vec<Arc<PreparedQueryV1>>| {
            Ok(ApiResponse::json(query::definitions(&rows)))
        })
        .await?;
    Ok(answer.meta(&reply.meta))
}

async fn read(call: Call, recent: Arc<RecentReplies>) -> Result<ApiResponse, ApiError> {
    let rest = call.rest_text().into_owned();
    match QueryTarget::new(&rest) {
        QueryTarget::Definition(id) => definition(call, id).await,
        QueryTarget::Execution(query) => execute(call, query, &recent).await,
        QueryTarget::Explanation(query) => explain(call, query).await,
    }
}

async fn definition(call: Call, id: &str) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    if id.parse::<QueryId>().is_err() {
        let why = match id.len() {
            36 => "Invalid UUID",
            _ => "UUID must be 36 characters",
        };
        return Err(ApiError::Internal(format!(
            "failed prepared query lookup: index error: {why}"
        )));
    }
    let reply = call.ask(&options, Op::PreparedQuery { id: id.into() }).await?;
    let answer = call
        .encoded(reply.body, |rows: Vec<Arc<PreparedQueryV1>>| {
            if rows.is_empty() {
                return Ok(ApiResponse::not_found("Query not found"));
            }
            Ok(ApiResponse::json(query::definitions(&rows)))
        })
        .await?;
    Ok(answer.meta(&reply.meta))
}

async fn explain(call: Call, query: &str) -> Result<ApiResponse, ApiError> {
    let options = unblocked(&call)?;
    limit(&call)?;
    let reply = call.ask(&options, Op::PreparedQueryExplain { query: query.into() }).await?;
    match &reply.body {
        Body::PreparedQueries(rows) if rows.len() == 1 => {
            let explained = query::explanation(&rows[0], &reply.meta);
            Ok(ApiResponse::json(explained).meta(&reply.meta))
        }
        _ => Err(unexpected_reply()),
    }
}

async fn execute(
    mut call: Call,
    query: &str,
    recent: &RecentReplies,
) -> Result<ApiResponse, ApiError> {
    let options = unblocked(&call)?;
    let config = &call.context.config;
    let near = match config.disable_coordinates {
        true => options::empty_name(),
        false => options::name(&call.params.text("near")),
    };
    let execution = QueryExecution {
        query: query.into(),
        limit: limit(&call)?,
        connect: connect(&call)?,
        near,
        agent: config.node_name.as_str().into(),
        // Datacenter of the node in `near`. An empty name stands for the datacenter that runs the
        // query.
        source_dc: options::empty_name(),
    };
    call.client = forwarded_for(&call.headers).or(call.client);
    let op = Op::PreparedQueryExecute(Box::new(execution));
    if !call.params.has("cached") {
        let (reply, status) = call.discover(&options, op).await?;
        return outcome(&reply, status);
    }
    let fresh = CacheAgeLimits::new(&call.headers);
    let question = recent::ExecutionKey {
        op,
        dc: Name::clone(&options.dc),
        namespace: Name::clone(&options.namespace),
        token: Name::clone(&options.token),
        client: call.client,
    };
    let (clock, config) = (&call.context.clock, &call.context.config);
    // If the token was deleted, use no stored result. The servers then refuse the request.
    let caller = call.caller().await.ok();
    let known = caller.as_ref().and_then(|_| recent.get(&question, clock.now()));
    // The agent has the same `Caller` for a token as long as its permissions stay the same.
    let permissions = caller.as_ref().map(Arc::downgrade).unwrap_or_default();
    let is_allowed = known.as_ref().is_some_and(|(.., earlier)| earlier.ptr_eq(&permissions));
    if let Some((reply, age, _)) = &known
        && is_allowed
        && fresh.max_age.is_some_and(|most| *age <= most)
    {
        return outcome(reply, CacheStatus::Hit(age.as_secs()));
    }
    let known = known.filter(|_| is_allowed || config.acl.down_policy == DownPolicy::Allow);
    match (call.discover(&options, question.op.clone()).await, known) {
        (Ok((reply, CacheStatus::Servers)), _) => {
            recent.put(question, clock.now(), &reply, permissions);
            outcome(&reply, CacheStatus::Miss)
        }
        (Ok((reply, status)), _) => outcome(&reply, status),
        (Err(ApiError::Rpc(error)), Some((reply, age, _)))
            if error.kind().is_outage() && age <= fresh.stale_if_error =>
        {
            outcome(&reply, CacheStatus::Hit(age.as_secs()))
        }
        (Err(error), _) => Err(error),
    }
}

fn outcome(reply: &Reply, status: CacheStatus) -> Result<ApiResponse, ApiError> {
    let Body::PreparedQueryOutcome(found) = &reply.body else { return Err(unexpected_reply()) };
    let answer = ApiResponse::json(query::outcome(found, &reply.meta));
    let answer = if found.protected { answer.protected() } else { answer };
    Ok(status.add_headers(answer.meta(&reply.meta)))
}

/// Parses the options of a read that never blocks.
fn unblocked(call: &Call) -> Result<Options, ApiError> {
    Ok(Options { min_index: LogIndex::ZERO, ..call.options()? })
}

/// Parses `limit`. Returns 0 if the number of results is not limited.
fn limit(call: &Call) -> Result<u32, ApiError> {
    let text = call.params.text("limit");
    if text.is_empty() {
        return Ok(0);
    }
    let quoted = model::text::duration::quote(&text);
    let number: i64 = text.parse().map_err(|_| {
        ApiError::Internal(format!("Bad limit: strconv.Atoi: parsing {quoted}: invalid syntax"))
    })?;
    Ok(u32::try_from(number.max(0)).unwrap_or(u32::MAX))
}

/// Parses `connect`, which is false if it has no value.
fn connect(call: &Call) -> Result<bool, ApiError> {
    let text = call.params.text("connect");
    let wrong = |why| ApiError::Internal(format!("Error parsing 'connect' value: {why}"));
    if text.is_empty() { Ok(false) } else { strconv::parse_bool(&text).map_err(wrong) }
}

/// Returns the client's address as a proxy in front of the agent reports it.
fn forwarded_for(headers: &HeaderMap) -> Option<IpAddr> {
    let header = headers.get("x-forwarded-for")?.to_str().ok()?;
    header.split(',').find_map(|address| address.trim().parse().ok())
}

async fn create(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let body = call.json()?;
    let (id, row) = query::definition(&body, &call.namespace)?;
    if !id.is_empty() {
        let text = "ID must be empty when creating a new prepared query";
        return Err(ApiError::Internal(text.to_owned()));
    }
    let id = write(&call, &options, QueryWrite::Create(row)).await?;
    Ok(ApiResponse::json(Json::build_object(|fields| fields.name("ID").plain(id))))
}

async fn update(call: Call) -> Result<ApiResponse, ApiError> {
    let id = writable_id(&call)?;
    let options = call.write_options()?;
    let body = if call.bytes()?.is_empty() { Value::Null } else { call.json()? };
    // Use the id in the path. An id in the body is ignored.
    let (_, row) = query::definition(&body, &call.namespace)?;
    write(&call, &options, QueryWrite::Update(PreparedQueryV1 { id, ..row })).await?;
    Ok(ApiResponse::empty())
}

async fn delete(call: Call) -> Result<ApiResponse, ApiError> {
    let id = writable_id(&call)?;
    write(&call, &call.write_options()?, QueryWrite::Delete(id)).await?;
    Ok(ApiResponse::empty())
}

/// Parses the id of the query to change.
fn writable_id(call: &Call) -> Result<QueryId, ApiError> {
    let rest = call.rest_text();
    match QueryTarget::new(&rest) {
        QueryTarget::Definition(id) => id.parse().map_err(|_| {
            ApiError::Internal(format!("Cannot modify non-existent prepared query: '{id}'"))
        }),
        QueryTarget::Execution(_) | QueryTarget::Explanation(_) => {
            Err(ApiError::Method { method: call.method.to_string(), allow: "GET".to_owned() })
        }
    }
}

async fn write(call: &Call, options: &Options, write: QueryWrite) -> Result<QueryId, ApiError> {
    call.send_for(options, Op::PreparedQueryWrite(Box::new(write))).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_the_path_names_the_operation() {
        use QueryTarget::{Definition, Execution, Explanation};
        for (rest, target) in [
            ("", Definition("")),
            ("a", Definition("a")),
            ("a/execute", Execution("a")),
            ("a/b.c/explain", Explanation("a/b.c")),
            ("explain/execute", Execution("explain")),
            ("execute", Execution("execute")),
            ("/execute", Execution("")),
            ("re-execute", Definition("re-execute")),
        ] {
            assert_eq!(QueryTarget::new(rest), target, "{rest}");
        }
    }

    #[test]
    fn the_first_address_that_a_proxy_names_is_the_client() {
        let mut headers = HeaderMap::new();
        assert_eq!(forwarded_for(&headers), None);
        for (value, address) in [
            ("10.0.0.7", Some("10.0.0.7")),
            ("unknown, fd00::1 , 10.0.0.7", Some("fd00::1")),
            ("", None),
        ] {
            headers.insert("x-forwarded-for", value.parse().expect("valid"));
            let address = address.map(|address| address.parse().expect("an address"));
            assert_eq!(forwarded_for(&headers), address, "{value}");
        }
    }
}
