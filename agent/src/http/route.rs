//! The route table: finds the handler for a method and path, and holds the requirements of each
//! route.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, OnceLock};

use http::Method;
use metrics::{Counter, Histogram};
use model::backend::BoxFuture;

use super::call::Call;
use super::context::RoutePermission;
use super::error::ApiError;
use super::request::namespace::NamespaceUse;
use super::response::ApiResponse;

/// Maximum size of a JSON body in bytes. Consul has no limit here. The largest sensible
/// registration is far smaller.
pub(crate) const JSON_BODY_MAX: usize = 2 << 20;

/// The beginnings of the patterns of routes that Consul does not have.
const OWN_PATTERNS: &[&str] = &[
    "/v1/acl/login/password",
    "/v1/acl/members/",
    "/v1/acl/password",
    "/v1/acl/team/",
    "/v1/acl/user",
    "/v1/agent/containers",
    "/v1/agent/gossip",
    "/v1/agent/profile",
    "/v1/agent/templates",
    "/v1/appconfig/",
    "/v1/catalog/drain",
    "/v1/catalog/history",
    "/v1/catalog/instances/",
    "/v1/catalog/lease/",
    "/v1/catalog/metadata/",
    "/v1/catalog/override",
    "/v1/catalog/threshold/",
    "/v1/client-leases",
    "/v1/doctor/",
    "/v1/internal/acl/check",
    "/v1/internal/acl/explain",
    "/v1/internal/acl/namespace",
    "/v1/internal/acl/preview",
    "/v1/internal/nacos/",
    "/v1/internal/ui/health-summary",
    "/v1/internal/ui/ldap-auth-methods",
    "/v1/internal/ui/locks",
    "/v1/internal/ui/ports",
    "/v1/kv-history/",
    "/v1/lock/",
    "/v1/openapi.json",
    "/v1/operator/history",
    "/v1/operator/primary",
    "/v1/operator/keys",
    "/v1/operator/znodes",
    "/v1/search",
    "/v1/snapshot/",
    "/v1/stream",
    "/v1/traffic/",
    "/v1/undo",
    "/v1/znodes/",
];

/// The future that a handler returns.
pub trait RouteFuture: Future<Output = Result<ApiResponse, ApiError>> + Send + 'static {}
impl<F: Future<Output = Result<ApiResponse, ApiError>> + Send + 'static> RouteFuture for F {}

/// A function that handles the requests of a route.
pub trait RouteFn<F>: Fn(Call) -> F + Send + Sync + 'static {}
impl<F, H: Fn(Call) -> F + Send + Sync + 'static> RouteFn<F> for H {}

pub(crate) type RouteHandler =
    Arc<dyn Fn(Call) -> BoxFuture<'static, Result<ApiResponse, ApiError>> + Send + Sync>;

/// The handler for one method and path, with its requirements and limits.
#[derive(Clone)]
pub struct Route {
    pub(crate) method: Method,
    pub(crate) pattern: &'static str,
    /// Whether Consul lacks the route, so that it also reads the shared parameters strictly.
    pub(crate) is_own: bool,
    pub(crate) permission: RoutePermission,
    pub(crate) namespace_use: NamespaceUse,
    pub(crate) body_max: usize,
    pub(crate) blocking: bool,
    /// Whether the response is an endless stream of changes. It counts as a waiting request.
    pub(crate) follows_changes: bool,
    /// Whether the route changes nothing, so that clients who may not write can use it.
    pub(crate) only_reads: bool,
    /// Whether responses are compressed for clients that accept it.
    pub(crate) compresses: bool,
    /// Whether the handler reads the body as a stream.
    pub(crate) uploads: bool,
    /// Whether error responses also have the headers of a read, such as the index. In an error
    /// response, these headers say that the state of the servers is unknown.
    pub(crate) meta_always: bool,
    /// Selects the requests that get no response if no server answers, because their clients would take
    /// an error for an empty result.
    pub(crate) aborts_in_outage: Option<fn(&Call) -> bool>,
    pub(crate) handler: RouteHandler,
}

impl Route {
    /// Creates a route. If the pattern ends in `/`, the route matches all paths that begin with it.
    /// The rest of the path is then the parameter, including slashes. Any other pattern must match
    /// exactly.
    pub fn new<F: RouteFuture>(
        method: Method,
        pattern: &'static str,
        handler: impl RouteFn<F>,
    ) -> Self {
        Self {
            only_reads: method == Method::GET,
            method,
            pattern,
            is_own: OWN_PATTERNS.iter().any(|start| pattern.starts_with(start)),
            permission: RoutePermission::ByServer,
            namespace_use: NamespaceUse::Refused,
            body_max: 0,
            blocking: false,
            follows_changes: false,
            compresses: true,
            uploads: false,
            meta_always: false,
            aborts_in_outage: None,
            handler: Arc::new(move |call| Box::pin(handler(call))),
        }
    }

    /// Creates a route for `GET` without a body.
    pub fn get<F: RouteFuture>(pattern: &'static str, handler: impl RouteFn<F>) -> Self {
        Self::new(Method::GET, pattern, handler)
    }

    /// Marks a route whose response is an endless stream of changes.
    pub(crate) fn following_changes(self) -> Self {
        Self { follows_changes: true, ..self }
    }

    /// Creates a route for `GET` that supports blocking queries. If the client sends an index, the
    /// request waits for a change. The handler gets only those headers that `dispatcher` keeps for
    /// reads.
    pub fn watch<F: RouteFuture>(pattern: &'static str, handler: impl RouteFn<F>) -> Self {
        Self { blocking: true, meta_always: true, ..Self::new(Method::GET, pattern, handler) }
    }

    /// Creates a route for `POST` that changes nothing. It has this method only for its body.
    pub fn query<F: RouteFuture>(pattern: &'static str, handler: impl RouteFn<F>) -> Self {
        Self { only_reads: true, ..Self::new(Method::POST, pattern, handler) }
    }

    /// Creates a route for `PUT` whose handler reads the body as a stream, with [`Call::upload`].
    pub fn upload<F: RouteFuture>(pattern: &'static str, handler: impl RouteFn<F>) -> Self {
        Self { uploads: true, ..Self::new(Method::PUT, pattern, handler) }
    }

    /// Creates a route for `PUT` with a JSON body.
    pub fn put<F: RouteFuture>(pattern: &'static str, handler: impl RouteFn<F>) -> Self {
        Self { body_max: JSON_BODY_MAX, ..Self::new(Method::PUT, pattern, handler) }
    }

    /// Creates a route for `POST` with a JSON body.
    pub fn post<F: RouteFuture>(pattern: &'static str, handler: impl RouteFn<F>) -> Self {
        Self { body_max: JSON_BODY_MAX, ..Self::new(Method::POST, pattern, handler) }
    }

    /// Creates a route for `DELETE` without a body.
    pub fn delete<F: RouteFuture>(pattern: &'static str, handler: impl RouteFn<F>) -> Self {
        Self::new(Method::DELETE, pattern, handler)
    }

    /// Omits the headers of a read, such as the index, from error responses. Consul omits them only
    /// for reads of keys.
    #[must_use]
    pub fn meta_on_success(mut self) -> Self {
        self.meta_always = false;
        self
    }

    /// Closes the connection of the requests that `selects` chooses, if no server answers them.
    pub(crate) fn aborting_in_outage(self, selects: fn(&Call) -> bool) -> Self {
        Self { aborts_in_outage: Some(selects), ..self }
    }

    /// Lets requests choose a namespace, which the handler finds in [`Call::namespace`] and in its
    /// options. Without this, all namespaces except `default` are refused.
    #[must_use]
    pub fn namespaced(mut self) -> Self {
        self.namespace_use = NamespaceUse::Selected;
        self
    }

    /// Like [`Route::namespaced`], for a route that any token can use in `default`. A request without a
    /// namespace therefore stays there.
    #[must_use]
    pub fn in_named_namespace(mut self) -> Self {
        self.namespace_use = NamespaceUse::Named;
        self
    }

    /// Ignores the namespace of requests, because the route is about the agent or the whole cluster.
    #[must_use]
    pub fn in_any_namespace(mut self) -> Self {
        self.namespace_use = NamespaceUse::Ignored;
        self
    }

    /// Never compresses responses. A compressor takes hundreds of kilobytes, which is too much for
    /// streams that thousands of clients keep open.
    #[must_use]
    pub fn uncompressed(mut self) -> Self {
        self.compresses = false;
        self
    }

    /// Sets the largest body, in bytes.
    #[must_use]
    pub fn body_max(mut self, bytes: usize) -> Self {
        self.body_max = bytes;
        self
    }

    /// Sets the permission that the token must have.
    #[must_use]
    pub fn needs(mut self, permission: RoutePermission) -> Self {
        self.permission = permission;
        self
    }

    /// Returns the method and the pattern, such as `GET /v1/kv/`.
    #[cfg(test)]
    pub(crate) fn name(&self) -> String {
        format!("{} {}", self.method, self.pattern)
    }
}

/// A route with its metrics.
pub(crate) struct MeteredRoute {
    pub(crate) route: Route,
    metrics: OnceLock<RouteMetrics>,
}

/// The metrics of one route.
pub(crate) struct RouteMetrics {
    /// Response times, including the wait of blocking reads.
    pub(crate) time: Histogram,
    /// Number of requests that took long. Blocking reads that waited for a change are not counted.
    pub(crate) slow: Counter,
}

impl MeteredRoute {
    /// Returns the metrics, which the first call creates. Each route has ten series, and most routes are never
    /// used.
    pub(crate) fn metrics(&self) -> &RouteMetrics {
        self.metrics.get_or_init(|| {
            // As in Consul, `/v1/kv/` becomes `v1_kv_`.
            let path = self.pattern().trim_start_matches('/').replace('/', "_");
            let labels = [("method", self.route.method.to_string()), ("path", path)];
            RouteMetrics {
                time: metrics::histogram!("api.http", &labels),
                slow: metrics::counter!("muster.http.slow", &labels),
            }
        })
    }

    /// Returns the path of the route, without the parameter.
    pub(crate) fn pattern(&self) -> &'static str {
        self.route.pattern
    }
}

/// All routes of one path.
struct Methods {
    pattern: &'static str,
    /// Positions in [`RouteTable::routes`].
    routes: Vec<usize>,
    allow: String,
}

/// Result of looking up a path.
pub(crate) enum RouteMatch<'a> {
    /// The path has a route for this method. Contains the number of the route, and the length of
    /// the path before the parameter.
    Route(usize, usize),
    /// The path exists, but not with this method. Contains the value of the response header
    /// `Allow`.
    Method(&'a str),
    /// The path is a subtree without its final slash.
    NeedsSlash,
    /// The path does not exist.
    Nothing,
}

impl Methods {
    fn matches(&self, path: &[u8]) -> bool {
        let pattern = self.pattern.as_bytes();
        path == pattern || (pattern.ends_with(b"/") && path.starts_with(pattern))
    }
}

/// All routes.
pub(crate) struct RouteTable {
    /// Sorted by pattern.
    paths: Vec<Methods>,
    routes: Vec<MeteredRoute>,
}

impl RouteTable {
    /// Creates the table. Panics if two routes have the same method and pattern.
    pub(crate) fn new(routes: impl IntoIterator<Item = Route>) -> Self {
        let mut all: BTreeMap<&'static str, Methods> = BTreeMap::new();
        let mut served: Vec<MeteredRoute> = Vec::new();
        for route in routes {
            let pattern = route.pattern;
            let methods = all.entry(pattern).or_insert_with(|| Methods {
                pattern,
                routes: Vec::new(),
                allow: "OPTIONS".to_owned(),
            });
            assert!(
                methods.routes.iter().all(|other| served[*other].route.method != route.method),
                "two routes for {} {pattern}",
                route.method,
            );
            methods.allow.push(',');
            methods.allow.push_str(route.method.as_str());
            methods.routes.push(served.len());
            served.push(MeteredRoute { route, metrics: OnceLock::new() });
        }
        Self { paths: all.into_values().collect(), routes: served }
    }

    /// Returns the route with this number, from [`RouteMatch::Route`].
    pub(crate) fn route(&self, number: usize) -> &MeteredRoute {
        &self.routes[number]
    }

    /// Looks up a decoded path.
    pub(crate) fn find(&self, method: &Method, path: &[u8]) -> RouteMatch<'_> {
        // A pattern that matches the path sorts before it, or equals it. So the last pattern that
        // matches is the most specific one: the path itself, or else the longest subtree.
        let upto = self.paths.partition_point(|methods| methods.pattern.as_bytes() <= path);
        let mut nearest_first = self.paths.iter().take(upto).rev();
        let Some(methods) = nearest_first.find(|methods| methods.matches(path)) else {
            let slash =
                self.paths.iter().any(|m| m.pattern.as_bytes().strip_suffix(b"/") == Some(path));
            return if slash { RouteMatch::NeedsSlash } else { RouteMatch::Nothing };
        };
        let mut routes = methods.routes.iter().copied();
        match routes.find(|number| self.route(*number).route.method == *method) {
            Some(number) => RouteMatch::Route(number, methods.pattern.len()),
            None => RouteMatch::Method(&methods.allow),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> RouteTable {
        let nothing = |_: Call| async { Ok(ApiResponse::empty()) };
        RouteTable::new([
            Route::get("/v1/agent/service/", nothing),
            Route::put("/v1/agent/service/register", nothing),
            Route::get("/v1/kv/", nothing),
            Route::put("/v1/kv/", nothing),
            Route::new(Method::DELETE, "/v1/kv/", nothing),
            Route::get("/v1/catalog/nodes", nothing),
        ])
    }

    fn word(table: &RouteTable, found: &RouteMatch<'_>) -> String {
        match found {
            RouteMatch::Route(number, at) => {
                let served = table.route(*number);
                format!("{} {} {at}", served.route.method, served.pattern())
            }
            RouteMatch::Method(allow) => format!("allow {allow}"),
            RouteMatch::NeedsSlash => "slash".into(),
            RouteMatch::Nothing => "nothing".into(),
        }
    }

    #[test]
    fn exact_paths_shadow_subtrees_and_methods_are_listed() {
        let table = table();
        for (method, path, found) in [
            (Method::GET, "/v1/agent/service/web", "GET /v1/agent/service/ 18"),
            (Method::GET, "/v1/agent/service/register", "allow OPTIONS,PUT"),
            (Method::PUT, "/v1/agent/service/register", "PUT /v1/agent/service/register 26"),
            (Method::GET, "/v1/agent/service/registered", "GET /v1/agent/service/ 18"),
            (Method::GET, "/v1/kv/a/b", "GET /v1/kv/ 7"),
            (Method::GET, "/v1/kv/", "GET /v1/kv/ 7"),
            (Method::POST, "/v1/kv/a", "allow OPTIONS,GET,PUT,DELETE"),
            (Method::HEAD, "/v1/kv/a", "allow OPTIONS,GET,PUT,DELETE"),
            (Method::GET, "/v1/kv", "slash"),
            (Method::GET, "/v1/catalog/nodes/", "nothing"),
            (Method::GET, "/v1/nope", "nothing"),
        ] {
            let route = word(&table, &table.find(&method, path.as_bytes()));
            assert_eq!(route, found, "{method} {path}");
        }
    }
}
