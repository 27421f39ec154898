//! The HTTP API. Version 1 has all routes. Versions 2 and 3 have mostly the same parameters, and
//! wrap their answers.
//!
//! | module | contents |
//! |---|---|
//! | `instances` | registrations, heartbeats, lists, and what operators set for instances |
//! | `udp` | pushes to the clients that have asked for a list |
//! | `services` | the settings and the names of services |
//! | `catalog` | services and instances as operators see them |
//! | `prometheus` | the targets for Prometheus |
//! | `configs` | reads, publishes and removes files |
//! | `descriptions` | files as operators see them, with their attributes |
//! | `search` | selects and lists files |
//! | `transfer` | exports and imports ZIP archives |
//! | `poll` | the long poll for changes of files |
//! | `history` | the releases of a file |
//! | `namespaces` | lists and changes namespaces |
//! | `probes` | the health and the state of the server |
//! | `call` | a request, and the forms of answers |

mod call;
mod catalog;
mod configs;
mod descriptions;
mod history;
mod instances;
mod namespaces;
mod poll;
mod probes;
mod prometheus;
mod search;
mod services;
mod transfer;
mod udp;

use std::sync::Arc;

use adapter::http::{
    HttpError, HttpParams, HttpProtocol, HttpRequest, HttpResult, StatusCode, router_of,
};
use axum::Router;
use axum::extract::State;
use axum::routing::MethodFilter as M;
use futures_util::{FutureExt as _, future};
use model::Name;
use model::backend::BoxFuture;
use model::text::shortened;
use rt::wrong_port::WHERE_HTTP_IS;
use serde_json::json;
use tokio::sync::Semaphore;

use self::call::{ApiVersion, HttpAnswer, HttpCall, lookup};
pub(crate) use self::poll::parse_listened;
use self::udp::UdpPusher;
use crate::access::ClusterAccess;
use crate::config::ConfigService;
use crate::credentials::Credentials;
use crate::error::{NacosError, NacosResult};
use crate::fields::{REQUEST_BYTES_MAX, RequestFields};
use crate::naming::NamingService;

/// Number of archives that a listener packs or unpacks at the same time. Further requests wait.
const TRANSFERS_MAX: usize = 2;

/// Time after which clients log in again, in seconds. The token itself does not expire then.
/// Java's client 1.4 does not log in after a refusal, so it would keep a replaced token this long.
const LOGIN_SECONDS: u64 = 30;

type RouteAction = for<'a> fn(&'a HttpApi, &'a HttpCall) -> BoxFuture<'a, NacosResult<HttpAnswer>>;

/// The routes that need no login.
const PUBLIC_ROUTES: &[(M, &[&str], RouteAction)] = &[
    (M::POST, &["/auth/login", "/auth/users/login"], |api, it| api.log_in(it).boxed()),
    (M::POST, &["/auth/user/login"], |api, it| api.log_in(it).boxed()),
    (M::GET, &["/"], |_, it| future::ok(probes::start_page(it)).boxed()),
    (M::GET, &["/ns/operator/metrics"], |_, it| future::ready(probes::metrics(it)).boxed()),
    (M::GET, &["/console/server/state", "/core/state"], |_, _| future::ok(probes::state()).boxed()),
    (M::GET, &["/console/health/liveness", "/core/state/liveness"], |_, it| {
        future::ok(HttpAnswer::Value(probes::ok(it))).boxed()
    }),
    (M::GET, &["/console/health/readiness", "/core/state/readiness"], |api, it| {
        api.if_ready(probes::ok(it)).boxed()
    }),
    (M::GET, &["/cs/health", "/core/cluster/node/self/health"], |api, _| {
        api.if_ready("UP".into()).boxed()
    }),
    (M::GET, &["/actuator/health"], |api, _| api.if_ready(json!({"status": "UP"})).boxed()),
];

const NAMESPACE: &[&str] = &["/console/namespaces", "/console/namespace", "/core/namespace"];

/// All versions of the API have these routes, below a prefix such as `/nacos/v1`.
const ROUTES: &[(M, &[&str], RouteAction)] = &[
    (M::GET, &["/ns/instance/list"], |api, it| api.list_instances(it).boxed()),
    (M::PUT, &["/ns/instance/beat"], |api, it| api.beat(it).boxed()),
    (M::GET, &["/ns/instance"], |api, it| api.get_instance(it).boxed()),
    (M::POST, &["/ns/instance"], |api, it| api.register(it).boxed()),
    (M::DELETE, &["/ns/instance"], |api, it| api.deregister(it).boxed()),
    (M::PUT, &["/ns/instance"], |api, it| api.set_override(it, true).boxed()),
    (M::PATCH, &["/ns/instance"], |api, it| api.set_override(it, false).boxed()),
    (M::PUT, &["/ns/instance/partial"], |api, it| api.set_override(it, false).boxed()),
    (M::PUT, &["/ns/instance/metadata/batch"], |api, it| api.change_metadata(it, true).boxed()),
    (M::DELETE, &["/ns/instance/metadata/batch"], |api, it| api.change_metadata(it, false).boxed()),
    (M::PUT, &["/ns/health/instance"], |api, it| api.set_health(it).boxed()),
    (M::GET, &["/ns/catalog/instances"], |api, it| api.catalog_instances(it).boxed()),
    (M::GET, &["/ns/catalog/services"], |api, it| api.catalog_services(it).boxed()),
    (M::GET, &["/ns/service"], |api, it| api.get_service(it).boxed()),
    (M::POST, &["/ns/service"], |api, it| api.put_service(it, true).boxed()),
    (M::PUT, &["/ns/service"], |api, it| api.put_service(it, false).boxed()),
    (M::DELETE, &["/ns/service"], |api, it| api.delete_service(it).boxed()),
    (M::GET, &["/ns/service/list"], |api, it| api.list_services(it).boxed()),
    (M::PUT, &["/ns/cluster"], |api, it| api.put_cluster(it).boxed()),
    (M::GET, &["/cs/configs", "/cs/config"], |api, it| api.get_config(it).boxed()),
    (M::POST, &["/cs/configs", "/cs/config"], |api, it| api.publish(it).boxed()),
    (M::DELETE, &["/cs/configs", "/cs/config"], |api, it| api.remove(it).boxed()),
    (M::GET, &["/cs/config/list"], |api, it| api.search(it).boxed()),
    (M::GET, &["/cs/config/beta"], |api, it| api.get_beta(it).boxed()),
    (M::DELETE, &["/cs/config/beta"], |api, it| api.end_beta(it).boxed()),
    (M::GET, &["/cs/config/export"], |api, it| api.export(it).boxed()),
    (M::POST, &["/cs/config/import"], |api, it| api.import(it).boxed()),
    (M::POST, &["/cs/configs/listener"], |api, it| api.long_poll(it).boxed()),
    (M::GET, &["/cs/configs/listener", "/cs/config/listener"], |api, it| {
        api.list_listeners(it).boxed()
    }),
    (M::GET, &["/cs/history", "/cs/history/list"], |api, it| api.history(it).boxed()),
    (M::GET, &["/cs/history/previous"], |api, it| api.last_change(it).boxed()),
    (M::GET, &["/cs/history/configs"], |api, it| api.list_files(it).boxed()),
    (M::GET, NAMESPACE, |api, it| api.get_namespace(it).boxed()),
    (M::POST, NAMESPACE, |api, it| api.create_namespace(it).boxed()),
    (M::PUT, NAMESPACE, |api, it| api.update_namespace(it).boxed()),
    (M::DELETE, NAMESPACE, |api, it| api.delete_namespace(it).boxed()),
    (M::GET, &["/console/namespace/list", "/core/namespace/list"], |api, it| {
        api.list_namespaces(it).boxed()
    }),
    (M::GET, &["/core/namespace/check"], |api, it| api.check_namespace(it).boxed()),
    (M::GET, prometheus::PATHS, |api, it| api.targets(it).boxed()),
];

impl HttpProtocol for HttpApi {
    fn router(self: Arc<Self>) -> Router {
        let handler = |action: RouteAction, is_public: bool| {
            async move |api: State<Arc<Self>>, request: HttpRequest| {
                let version = split_path(request.path()).map_or(ApiVersion::V1, |found| found.0);
                // The box keeps the state of the login out of the memory of long polls.
                version.respond(match Box::pin(api.call(version, request, is_public)).await {
                    Ok(ref call) => action(&api, call).await,
                    Err(error) => Err(error),
                })
            }
        };
        let mut table = Vec::new();
        for (routes, public) in [(PUBLIC_ROUTES, true), (ROUTES, false)] {
            for &(method, paths, run) in routes {
                let method = if method == M::GET { M::GET.or(M::HEAD) } else { method };
                table.extend(paths.iter().map(|&it| (method, it.to_owned(), handler(run, public))));
            }
        }
        let unknown: RouteAction = |_, call| {
            future::err(no_route(split_path(call.request.path()).map_or("", |it| it.1))).boxed()
        };
        router_of(table.into_iter(), handler(unknown, false)).with_state(self)
    }

    fn own_token<'a>(&'a self, request: &'a HttpRequest) -> BoxFuture<'a, Option<Name>> {
        Box::pin(async move {
            let context = &self.access.context;
            let query = request.query();
            let find = |name: &str| lookup(&request.headers, &query, name);

            match Credentials::find(context, &find, RequestFields::Form(&query)).ok()? {
                Credentials::None => request.token_of_password(context).await,
                credentials => Some(credentials.sender(context, request.client).await.ok()?.token),
            }
        })
    }

    fn route_path(&self, request: &HttpRequest) -> HttpResult<String> {
        let unknown = || HttpError::not_found(no_route(request.path()).message);
        Ok(["/", split_path(request.path()).ok_or_else(unknown)?.1].concat())
    }

    fn probe_paths(&self) -> &'static [&'static str] {
        &[
            "/console/health/liveness",
            "/console/health/readiness",
            "/core/state/liveness",
            "/core/state/readiness",
            "/cs/health",
            "/core/cluster/node/self/health",
            "/actuator/health",
        ]
    }
}

/// Serves the HTTP requests of a listener.
pub(crate) struct HttpApi {
    access: Arc<ClusterAccess>,
    naming: Arc<NamingService>,
    configs: Arc<ConfigService>,
    /// `None` if pushes over UDP are turned off.
    udp: Option<Arc<UdpPusher>>,
    transfers: Arc<Semaphore>,
}

impl HttpApi {
    pub(crate) fn new(
        access: Arc<ClusterAccess>,
        naming: Arc<NamingService>,
        configs: Arc<ConfigService>,
        udp_push: bool,
    ) -> Arc<Self> {
        let udp = udp_push.then(|| UdpPusher::new(&access.context, &naming));
        let transfers = Arc::new(Semaphore::new(TRANSFERS_MAX));
        Arc::new(Self { access, naming, configs, udp, transfers })
    }

    /// Reads the parameters. Unless the route is public, also checks the credentials among them.
    async fn call(
        &self,
        version: ApiVersion,
        mut request: HttpRequest,
        is_public: bool,
    ) -> NacosResult<HttpCall> {
        let params = request.read_params(REQUEST_BYTES_MAX).await?;
        let (context, fields) = (&self.access.context, RequestFields::Form(&params));
        let scope = if is_public {
            self.access.scope(&context.sender(None, None), "")?
        } else {
            let find = |name: &str| lookup(&request.headers, &params, name);
            let route = split_path(request.path()).map_or("", |found| found.1);
            let mut credentials = Credentials::find(context, &find, fields)?;
            // Nacos ignores this header on other routes, where it can be meant for a proxy.
            if route.starts_with("prometheus")
                && let Some((name, password)) = request.basic_auth()
            {
                credentials = Credentials::Password(name, password);
            }

            let sender = credentials.sender(context, request.client).await?;
            self.access.scope(&sender, named_namespace(version, route, &params))?
        };
        Ok(HttpCall { version, params, request, scope })
    }

    async fn log_in(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let fields = call.fields();
        let (name, password) = (fields.required("username")?, fields.required("password")?);
        let login = Credentials::Password(name.to_string(), password.into_owned());
        let token = login.sender(&self.access.context, call.request.client).await?.token;
        // Without ACLs there is no token, but some clients need one.
        let token = if token.is_empty() { "anonymous" } else { &*token };
        Ok(HttpAnswer::bare(&json!({"accessToken": token, "tokenTtl": LOGIN_SECONDS,
            "globalAdmin": false, "username": name})))
    }
}

/// Returns the id of the namespace that a request names. Scripts copy requests of the console, which
/// have several such parameters, so the one that Nacos reads must win.
fn named_namespace<'a>(version: ApiVersion, route: &str, params: &'a HttpParams) -> &'a str {
    let is_about_files = version == ApiVersion::V1 && route.starts_with("cs/");
    let own = match params.get("import") {
        Some("true") if is_about_files => "namespace",
        _ if is_about_files => "tenant",
        _ => "namespaceId",
    };
    let other = || params.filled("namespaceId").or(params.filled("tenant"));
    params.get(own).or_else(other).unwrap_or_default()
}

/// Splits a path such as `/nacos/v1/ns/instance` into the version and the route. Paths without a
/// version answer like version 1.
fn split_path(path: &str) -> Option<(ApiVersion, &str)> {
    let below = path.strip_prefix("/nacos");
    let path = below.unwrap_or(path).trim_matches('/');
    match path.split_once('/').unwrap_or((path, "")) {
        ("", _) => below.map(|_| (ApiVersion::V1, path)),
        ("actuator" | "prometheus", _) => Some((ApiVersion::V1, path)),
        (_, "") => None,
        ("v1", route) => Some((ApiVersion::V1, route)),
        ("v2", route) => Some((ApiVersion::V2, route)),
        ("v3", route) => Some(match route.strip_prefix("admin/") {
            Some(route) => (ApiVersion::V3Admin, route),
            None => (ApiVersion::V3, route.strip_prefix("client/").unwrap_or(route)),
        }),
        _ => None,
    }
}

fn no_route(route: &str) -> NacosError {
    let text = format!(
        "Muster does not offer this request of Nacos: {}. {WHERE_HTTP_IS}",
        shortened(route)
    );
    NacosError { status: StatusCode::NOT_FOUND, code: 30_000, message: text }
}
