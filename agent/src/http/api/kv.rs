//! `/v1/kv`: keys and locks. Parameters are checked in Consul's order, with Consul's error texts.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{self, HeaderName, HeaderValue};
use model::row::KvV1;
use model::rpc::{Body, KvWrite, Op};
use model::{LogIndex, Name, api};

use super::undo::with_write_index;
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::{Options, name};
use crate::http::request::params::parse_u64;
use crate::http::response::ApiResponse;
use crate::http::response::parts::PART_BYTES;
use crate::http::route::Route;

pub(crate) fn routes(value_bytes_max: usize) -> Vec<Route> {
    vec![
        Route::watch("/v1/kv/", get).meta_on_success().aborting_in_outage(loads_configuration),
        Route::put("/v1/kv/", put).body_max(value_bytes_max),
        Route::delete("/v1/kv/", delete),
    ]
}

/// Whether a request is like those with which Spring Cloud Consul loads its configuration. Its version 5
/// takes any error status for "no keys", but refuses to start after a broken connection.
fn loads_configuration(call: &Call) -> bool {
    let is_default = |options: Options| !options.mode_named && options.min_index == LogIndex::ZERO;

    call.params.has("recurse")
        && !["keys", "at-index"].iter().any(|name| call.params.has(name))
        && call.params.is_on("streamed") == Ok(false)
        && call.has_cached_prefix()
        && call.options().is_ok_and(is_default)
}

fn missing_key<T>() -> Result<T, ApiError> {
    Err(ApiError::BadRequest("Missing key name".into()))
}

async fn get(call: Call) -> Result<ApiResponse, ApiError> {
    let mut options = call.options()?;
    let past = at_index(&call)?;
    if past.is_some() {
        // The past does not change.
        options.min_index = LogIndex::ZERO;
    }
    if call.params.has("keys") {
        return keys(&call, &options, past).await;
    }
    if call.params.has("recurse") {
        return list(&call, &options, past).await;
    }
    if call.rest.is_empty() {
        return missing_key();
    }
    let (reply, source) = call.read_keys(&options, |key| read_at(past, Op::KvGet { key })).await?;
    let answer = call
        .encoded(reply.body, |row: Option<Arc<KvV1>>| match row {
            None => Ok(ApiResponse::missing()),
            Some(row) if call.params.has("raw") => Ok(raw(row.value.clone())),
            Some(row) => Ok(ApiResponse::json(api::kv::entries(&[row], &call.namespace))),
        })
        .await?;
    Ok(source.add_headers(answer.meta(&reply.meta)))
}

/// Parses the index at which a read wants the keys.
fn at_index(call: &Call) -> Result<Option<LogIndex>, ApiError> {
    let parse = |text: &str| parse_u64(text).filter(|index| *index > 0).map(LogIndex);
    call.params.parsed("at-index", "a number above 0", parse)
}

fn read_at(past: Option<LogIndex>, op: Op) -> Op {
    match past {
        Some(index) => Op::AtIndex { index, op: Box::new(op) },
        None => op,
    }
}

/// Returns a value as it was stored. The headers keep a browser from running it as a script or
/// page.
fn raw(value: Bytes) -> ApiResponse {
    const POLICY: HeaderName = header::CONTENT_SECURITY_POLICY;
    ApiResponse::custom(value, "text/plain")
        .header(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"))
        .header(POLICY, HeaderValue::from_static("sandbox"))
}

async fn list(
    call: &Call,
    options: &Options,
    past: Option<LogIndex>,
) -> Result<ApiResponse, ApiError> {
    let exact_keys = call.params.is_on("exact-keys")?;
    if call.params.is_on("streamed")?
        && past.is_none()
        && options.min_index == LogIndex::ZERO
        && !call.needs_outage_answer(options).await
        && let Some(response) =
            Box::pin(super::key_export::export(call, options, exact_keys)).await?
    {
        return Ok(response);
    }

    let (reply, source) =
        call.read_keys(options, |prefix| read_at(past, Op::KvList { prefix })).await?;
    let answer = call
        .encoded(reply.body, |rows: Vec<Arc<KvV1>>| {
            if rows.is_empty() {
                return Ok(ApiResponse::missing());
            }
            Ok(entries(rows, Name::clone(&call.namespace), exact_keys))
        })
        .await?;
    Ok(source.add_headers(answer.meta(&reply.meta)))
}

/// Minimum size in bytes of a list that is encoded while it is sent. If such a list were encoded
/// completely before it is sent, it would be in memory twice.
const PARTS_FROM: usize = 4 << 20;

fn entries(rows: Vec<Arc<KvV1>>, namespace: Name, exact_keys: bool) -> ApiResponse {
    // Estimated JSON size of a row in bytes: the key, the value in base64, and 160 for the rest.
    let size = |row: &Arc<KvV1>| row.key.len() + row.value.len() / 3 * 4 + 160;
    let all = rows.iter().map(size).sum();
    if all < PARTS_FROM {
        return ApiResponse::json(api::kv::entries_with(&rows, &namespace, exact_keys));
    }
    let mut at = 0;
    let parts = std::iter::from_fn(move || {
        let mut bytes = 0;
        let few = rows.get(at..)?.iter().take_while(|row| {
            let more = bytes < PART_BYTES;
            bytes += size(row);
            more
        });
        let end = at + few.count();
        let few = rows.get(at..end).filter(|few| !few.is_empty())?;
        let mut part = api::kv::entries_with(few, &namespace, exact_keys);
        continue_list(&mut part, at > 0, end < rows.len());
        at = end;
        Some(Bytes::from(part))
    });
    ApiResponse::json_parts(Box::new(parts), all)
}

/// Turns a JSON array into a part of a longer one: its opening bracket becomes a comma if it follows
/// another part, and its closing bracket is removed if more follow.
pub(super) fn continue_list(part: &mut Vec<u8>, follows: bool, has_more: bool) {
    if let Some(first) = part.first_mut().filter(|_| follows) {
        *first = b',';
    }
    if has_more {
        part.pop();
    }
}

async fn keys(
    call: &Call,
    options: &Options,
    past: Option<LogIndex>,
) -> Result<ApiResponse, ApiError> {
    // Consul also accepts the misspelled name `seperator`, and clients send it.
    let given = |name| call.params.bytes(name);
    let separator = given("separator").or_else(|| given("seperator")).unwrap_or(b"");
    let op = |prefix| Op::KvKeys { prefix, separator: Bytes::copy_from_slice(separator) };
    let (reply, source) = call.read_keys(options, |prefix| read_at(past, op(prefix))).await?;
    let answer = call
        .encoded(reply.body, |list: Vec<Bytes>| {
            if list.is_empty() && !call.rest.is_empty() {
                return Ok(ApiResponse::missing());
            }
            Ok(ApiResponse::json(api::kv::keys(&list)))
        })
        .await?;
    Ok(source.add_headers(answer.meta(&reply.meta)))
}

async fn put(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    if call.rest.is_empty() {
        return missing_key();
    }
    refuse_conflict(&call, &["cas", "acquire", "release"])?;
    let flags = call.params.consul_number("flags")?.unwrap_or(0);
    let cas = call.params.consul_number("cas")?;
    let key = call.rest.clone();
    let value = call.bytes()?;
    let write = if let Some(index) = cas {
        KvWrite::Cas { key, value, flags, index: LogIndex(index) }
    } else if call.params.has("acquire") {
        return Box::pin(super::lock::acquire(&call, &options, value, flags)).await;
    } else if call.params.has("release") {
        KvWrite::Release { key, value, flags, session: name(&call.params.text("release")) }
    } else {
        KvWrite::Set { key, value, flags }
    };
    send_write(&call, &options, write).await
}

async fn delete(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    refuse_conflict(&call, &["recurse", "cas"])?;
    let key = call.rest.clone();
    let write = if call.params.has("recurse") {
        KvWrite::DeleteTree { prefix: key }
    } else if key.is_empty() {
        return missing_key();
    } else if let Some(index) = call.params.consul_number("cas")? {
        KvWrite::DeleteCas { key, index: LogIndex(index) }
    } else {
        KvWrite::Delete { key }
    };
    send_write(&call, &options, write).await
}

async fn send_write(
    call: &Call,
    options: &Options,
    write: KvWrite,
) -> Result<ApiResponse, ApiError> {
    let is_tree = matches!(write, KvWrite::DeleteTree { .. });
    let reply = call.send(options, Op::Kv(write)).await?;
    let response = match reply.body {
        Body::Bool(held) => ApiResponse::bool(held),
        Body::Done => ApiResponse::bool(true),
        _ => return Err(unexpected_reply()),
    };
    Ok(if is_tree { with_write_index(response, reply.meta.index) } else { response })
}

fn refuse_conflict(call: &Call, names: &[&str]) -> Result<(), ApiError> {
    if names.iter().filter(|name| call.params.has(name)).count() < 2 {
        return Ok(());
    }
    Err(ApiError::BadRequest(format!("Conflicting flags: {}\n", call.params.sorted_query())))
}
