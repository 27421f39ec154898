//! The open API, with which programs edit and publish namespaces. It always asks the leader.
//!
//! Items are the draft of a file. Apollo also has objects that exist before anything is published.
//! They are drafts too, in variants that are never published:
//!
//! | variant | contents |
//! |---|---|
//! | `@declared` | the JSON with which the namespace was created; for `application`, that of the app. Also its environment |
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
//! | `environment` | keeps environments from sharing a namespace |
//! | `call` | a request with its access to the servers |

mod apps;
mod branches;
mod call;
mod environment;
mod grey_release;
mod item_type;
mod items;
mod location;
mod release_id;
mod releases;
mod rules;
mod working_copy;

use std::sync::Arc;
use std::time::Duration;

use adapter::http::{StatusCode, count_values, empty, response, router_of};
use axum::Router;
use axum::routing::{MethodFilter as M, any};
use futures_util::{FutureExt as _, future};
use model::backend::BoxFuture;
use serde_json::Value;

use self::RouteAction::{Clusters, Main, Namespace, Root};
use self::call::OpenApiCall;
use self::location::NamespaceLocation;
use crate::credentials::AuthenticatedRequest;
use crate::error::{ApolloError, ApolloResult, JSON};
use crate::handler::ApolloHandler;

/// Maximum size of a body in bytes.
const BODY_BYTES_MAX: usize = 8 << 20;
/// Maximum number of JSON values in a body.
const VALUES_MAX: usize = 100_000;
/// Maximum number of times that a request starts again, because another one has changed the same
/// namespace. Each time, one of the competing requests has succeeded.
const ATTEMPTS_MAX: u32 = 64;
/// Longest pause before the second attempt. It grows with each further one.
const RETRY_PAUSE: Duration = Duration::from_millis(2);

const CLUSTERS: &str = "/openapi/v1/envs/{env}/apps/{app}/clusters";

/// The body of a response; `null` if it has none.
type FutureBody<'a> = BoxFuture<'a, ApolloResult<Value>>;

/// The work of a route. The variant says below which path the route is.
#[derive(Clone, Copy)]
enum RouteAction {
    Root(for<'a> fn(&'a OpenApiCall<'a>) -> FutureBody<'a>),
    Clusters(for<'a> fn(&'a OpenApiCall<'a>) -> FutureBody<'a>),
    /// Below a namespace, whose cluster can be a branch.
    Namespace(for<'a> fn(&'a OpenApiCall<'a>, &'a NamespaceLocation) -> FutureBody<'a>),
    /// Below a namespace, whose cluster cannot be a branch. Gets the `{branch}` if there is one.
    Main(for<'a> fn(&'a OpenApiCall<'a>, &'a NamespaceLocation) -> FutureBody<'a>),
}

const ROUTES: &[(M, &str, RouteAction)] = &[
    (M::GET, "/apps", Root(|it| apps::list(it).boxed())),
    (M::GET, "/apps/authorized", Root(|it| apps::list(it).boxed())),
    (M::POST, "/apps", Root(|it| apps::create(it).boxed())),
    (M::GET, "/apps/{app}/envclusters", Root(|it| apps::clusters(it).boxed())),
    (M::POST, "/apps/{app}/appnamespaces", Root(|it| apps::create_namespace(it).boxed())),
    (M::PUT, "/envs/{env}/releases/{id}/rollback", Root(|it| releases::roll_back(it).boxed())),
    (M::POST, "", Clusters(|it| apps::create_cluster(it).boxed())),
    (M::GET, "/{cluster}", Clusters(|it| apps::cluster(it).boxed())),
    (M::GET, "/{cluster}/namespaces", Clusters(|it| apps::namespaces(it).boxed())),
    (M::GET, "", Namespace(|it, at| apps::namespace(it, at).boxed())),
    (M::GET, "/lock", Namespace(|_, at| apps::lock(at).boxed())),
    (M::GET, "/instances", Namespace(|it, at| releases::count_clients(it, at).boxed())),
    (M::GET, "/items", Namespace(|it, at| items::page(it, at).boxed())),
    (M::POST, "/items", Namespace(|it, at| items::create(it, at).boxed())),
    (M::GET, "/items/{key}", Namespace(|it, at| items::get(it, at).boxed())),
    (M::POST, "/items/{key}", Namespace(|it, at| items::run_batch(it, at).boxed())),
    (M::PUT, "/items/{key}", Namespace(|it, at| items::update(it, at).boxed())),
    (M::DELETE, "/items/{key}", Namespace(|it, at| items::remove(it, at).boxed())),
    (M::GET, "/encodedItems/{encoded}", Namespace(|it, at| items::get(it, at).boxed())),
    (M::PUT, "/encodedItems/{encoded}", Namespace(|it, at| items::update(it, at).boxed())),
    (M::DELETE, "/encodedItems/{encoded}", Namespace(|it, at| items::remove(it, at).boxed())),
    (M::GET, "/releases/latest", Namespace(|it, at| releases::latest(it, at).boxed())),
    (M::POST, "/releases", Main(|it, at| releases::publish(it, at, &[]).boxed())),
    (M::GET, "/branches", Main(|it, at| branches::get(it, at).boxed())),
    (M::POST, "/branches", Main(|it, at| branches::create(it, at).boxed())),
    (M::DELETE, "/branches/{branch}", Main(|it, at| branches::remove(it, at).boxed())),
    (M::GET, "/branches/{branch}/rules", Main(|it, at| branches::rules(it, at).boxed())),
    (M::PUT, "/branches/{branch}/rules", Main(|it, at| branches::set_rules(it, at).boxed())),
    (M::POST, "/branches/{branch}/releases", Main(|it, at| branches::publish(it, at).boxed())),
    (
        M::POST,
        "/branches/{branch}/gray-del-releases",
        Main(|it, at| branches::publish(it, at).boxed()),
    ),
    (M::POST, "/branches/{branch}/merge", Main(|it, at| branches::merge(it, at).boxed())),
];

pub(crate) fn router() -> Router<Arc<ApolloHandler>> {
    let namespace = format!("{CLUSTERS}/{{cluster}}/namespaces/{{namespace}}");
    let handler = |action| move |request| answer(request, action);
    let table = ROUTES.iter().map(|&(method, path, action)| match action {
        Root(_) => (method, format!("/openapi/v1{path}"), handler(action)),
        Clusters(_) => (method, format!("{CLUSTERS}{path}"), handler(action)),
        Namespace(_) | Main(_) => (method, format!("{namespace}{path}"), handler(action)),
    });
    // An unknown path first gets the errors of the environment, namespace and branch that it names.
    let unknown = handler(Main(|_, _| future::err(no_route()).boxed()));
    router_of(table, unknown)
        .route("/openapi/", any(unknown))
        .route("/openapi/{*rest}", any(unknown))
        .route("/openapi/v1/envs/{env}", any(unknown))
        .route("/openapi/v1/envs/{env}/{*rest}", any(unknown))
        .route(&format!("{namespace}/{{*rest}}"), any(unknown))
        .route(&format!("{namespace}/branches/{{branch}}/{{*rest}}"), any(unknown))
}

async fn answer(checked: AuthenticatedRequest, action: RouteAction) -> ApolloResult {
    let AuthenticatedRequest { api, mut request, query, sender } = checked;
    let bytes = request.read_body(BODY_BYTES_MAX).await?;
    if count_values(&bytes) > VALUES_MAX {
        return Err(ApolloError::invalid(format!("the body has more than {VALUES_MAX} values")));
    }
    let body = match bytes.trim_ascii() {
        [] => Value::Null,
        json => serde_json::from_slice(json)
            .map_err(|error| ApolloError::invalid(format!("invalid JSON: {error}")))?,
    };
    let (reader, mut attempts) = (&api.reader, 1);
    let call = OpenApiCall {
        reader,
        sender,
        request: &request,
        query: &query,
        body: &body,
        unmapped_env: None,
    };
    loop {
        match attempt(&call, action).await {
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

async fn attempt(call: &OpenApiCall<'_>, action: RouteAction) -> ApolloResult<Value> {
    let [env, app, cluster, namespace, branch] =
        ["env", "app", "cluster", "namespace", "branch"].map(|name| call.request.part(name));
    let call = &if env.is_empty() { call.clone() } else { call.in_env(env)? };
    let run = match action {
        Root(run) | Clusters(run) => return run(call).await,
        _ if namespace.is_empty() => return Err(no_route()),
        Namespace(run) | Main(run) => run,
    };
    let location = NamespaceLocation::find(call, app, cluster, namespace).await?;
    if location.is_branch && matches!(action, Main(_)) {
        return Err(no_route());
    }
    run(call, &if branch.is_empty() { location } else { location.named_branch(branch)? }).await
}
