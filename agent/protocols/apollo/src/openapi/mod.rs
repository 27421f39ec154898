//! The open API, with which programs edit and publish namespaces. It always asks the leader.
//!
//! Items are the draft of a file. Apollo also has objects that exist before anything is published.
//! They are drafts too, in variants that are never published:
//!
//! | variant | contents |
//! |---|---|
//! | `@declared` | the JSON with which the namespace was created; for `application`, that of the app |
//! | `CLUSTER@branch` | the items and rules of a branch. This is also the name of the branch |
//!
//! | module | contents |
//! |---|---|
//! | `apps` | apps, clusters and namespaces |
//! | `items` | the items of a namespace or a branch |
//! | `item_type` | keeps the type of an item in its comment (no I/O) |
//! | `releases` | publishing and rolling back |
//! | `release_id` | the numbers by which requests name releases (no I/O) |
//! | `branches` | grey releases |
//! | `grey_release` | publishes a branch again after a release of its namespace |
//! | `rules` | translates the rules of a branch (no I/O) |
//! | `working_copy` | reads and saves the unpublished state of a namespace or a branch |
//! | `location` | finds the file that a path names |
//! | `call` | a request with its access to the servers |

mod apps;
mod branches;
mod call;
mod grey_release;
mod item_type;
mod items;
mod location;
mod release_id;
mod releases;
mod rules;
mod working_copy;

use std::time::Duration;

use adapter::Sender;
use adapter::http::{HttpRequest, HttpResponse, StatusCode, count_values, empty, response};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use self::call::Call;
use self::location::Location;
use crate::error::{ApolloError, ApolloResult, JSON};
use crate::names;
use crate::reader::FileReader;

/// Maximum size of a body in bytes.
const BODY_BYTES_MAX: usize = 8 << 20;
/// Maximum number of JSON values in a body.
const VALUES_MAX: usize = 100_000;
/// Maximum number of times that a request starts again, because another one has changed the same
/// namespace. Each time, one of the competing requests has succeeded.
const ATTEMPTS_MAX: u32 = 64;
/// Longest pause before the second attempt. It grows with each further one.
const RETRY_PAUSE: Duration = Duration::from_millis(2);

pub(crate) async fn answer(
    reader: &FileReader,
    sender: &Sender,
    request: &mut HttpRequest,
) -> ApolloResult<HttpResponse> {
    let bytes = request.read_body(BODY_BYTES_MAX).await?;
    if count_values(&bytes) > VALUES_MAX {
        return Err(ApolloError::invalid(format!("the body has more than {VALUES_MAX} values")));
    }
    let body = match bytes.trim_ascii() {
        [] => Value::Null,
        json => serde_json::from_slice(json)
            .map_err(|error| ApolloError::invalid(format!("invalid JSON: {error}")))?,
    };
    let (segments, query) = (request.segments(), request.query());
    let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
    let ["openapi", "v1", path @ ..] = &segments[..] else { return Err(no_route()) };
    let call = Call { reader, sender: sender.clone(), query: &query, body: &body };
    let (method, mut attempts) = (request.method.as_str(), 1);
    loop {
        match route(&call, method, path).await {
            Err(error) if error.is_conflict() && attempts < ATTEMPTS_MAX => attempts += 1,
            Err(error) => return Err(error),
            Ok(Value::Null) => return Ok(empty(StatusCode::OK)),
            Ok(body) => return Ok(response(StatusCode::OK, JSON, body.to_string())),
        }
        tokio::time::sleep(reader.context.rng.jitter(RETRY_PAUSE * attempts)).await;
    }
}

fn no_route() -> ApolloError {
    ApolloError::not_found("Muster does not offer this method and path of the open API")
}

/// Returns the body of the response; `null` if it has none.
async fn route(call: &Call<'_>, method: &str, path: &[&str]) -> ApolloResult<Value> {
    let (call, path) = match (method, path) {
        ("GET", ["apps"] | ["apps", "authorized"]) => return apps::list(call).await,
        ("POST", ["apps"]) => return apps::create(call).await,
        ("GET", ["apps", app, "envclusters"]) => return apps::clusters(call, app).await,
        ("POST", ["apps", app, "appnamespaces"]) => return apps::create_namespace(call, app).await,
        (_, ["envs", env, rest @ ..]) => (&call.in_env(env)?, rest),
        _ => return Err(no_route()),
    };
    match (method, path) {
        ("PUT", ["releases", id, "rollback"]) => releases::roll_back(call, id).await,
        ("POST", ["apps", app, "clusters"]) => apps::create_cluster(call, app).await,
        ("GET", ["apps", app, "clusters", cluster]) => apps::cluster(call, app, cluster).await,
        ("GET", ["apps", app, "clusters", cluster, "namespaces"]) => {
            apps::namespaces(call, app, cluster).await
        }
        (_, ["apps", app, "clusters", cluster, "namespaces", namespace, rest @ ..]) => {
            let location = Location::find(call, app, cluster, namespace).await?;
            route_in_namespace(call, &location, method, rest).await
        }
        _ => Err(no_route()),
    }
}

async fn route_in_namespace(
    call: &Call<'_>,
    location: &Location,
    method: &str,
    path: &[&str],
) -> ApolloResult<Value> {
    match (method, path) {
        ("GET", []) => apps::namespace(call, location).await,
        // All editors share a draft, so nothing is ever locked.
        ("GET", ["lock"]) => {
            Ok(json!({"namespaceName": names::namespace(&location.file.name), "isLocked": false}))
        }
        ("GET", ["instances"]) => releases::count_clients(call, location).await,
        ("GET", ["items"]) => items::page(call, location).await,
        ("POST", ["items"]) => items::create(call, location).await,
        ("GET" | "PUT" | "DELETE", [kind @ ("items" | "encodedItems"), key]) => {
            let key = if *kind == "items" { (*key).to_owned() } else { decoded(key)? };
            match method {
                "GET" => items::get(call, location, &key).await,
                "PUT" => items::update(call, location, &key).await,
                _ => items::remove(call, location, &key).await,
            }
        }
        ("GET", ["releases", "latest"]) => releases::latest(call, location).await,
        _ if location.is_branch => Err(no_route()),
        ("POST", ["releases"]) => releases::publish(call, location, &[]).await,
        ("GET", ["branches"]) => branches::get(call, location).await,
        ("POST", ["branches"]) => branches::create(call, location).await,
        (_, ["branches", name, rest @ ..]) => {
            let branch = &location.named_branch(name)?;
            match (method, rest) {
                ("DELETE", []) => branches::remove(call, branch).await,
                ("GET", ["rules"]) => branches::rules(call, branch).await,
                ("PUT", ["rules"]) => branches::set_rules(call, branch).await,
                ("POST", ["releases" | "gray-del-releases"]) => {
                    branches::publish(call, branch).await
                }
                ("POST", ["merge"]) => branches::merge(call, branch).await,
                _ => Err(no_route()),
            }
        }
        _ => Err(no_route()),
    }
}

/// Decodes a key in Base64 of either alphabet. Clients encode keys that contain slashes.
fn decoded(key: &str) -> ApolloResult<String> {
    let key = key.trim_end_matches('=').replace('+', "-").replace('/', "_");
    let text = BASE64_URL_SAFE_NO_PAD.decode(key).ok().and_then(|key| String::from_utf8(key).ok());
    text.ok_or_else(|| ApolloError::invalid("the key is not a text in Base64"))
}
