//! Finds the route and the token of a request, and answers reads.

use std::sync::Arc;

use adapter::http::{
    HeaderValue, HttpHandler, HttpRequest, HttpResponse, Method, Params, StatusCode, empty, gzip,
    header, response, text,
};
use adapter::{AdapterContext, Sender};
use bytes::Bytes;
use cluster::acl::{Caller, LoginClient};
use model::Name;
use model::acl::{Access, Resource};
use model::backend::BoxFuture;
use model::instance::aliases::group_alias;
use model::rpc::RpcError;

use crate::codec::{Action, DocumentWriter, Encoding, read_registration};
use crate::copy::{CopyTable, Selection};
use crate::error::{EurekaError, EurekaResult};
use crate::instance::app_name;
use crate::writes::InstanceCall;

/// Maximum size of a registration in bytes.
const BODY_BYTES_MAX: usize = 256 << 10;

/// Answers the requests of one listener.
pub(crate) struct EurekaHandler {
    context: Arc<AdapterContext>,
    copies: Arc<CopyTable>,
}

impl HttpHandler for EurekaHandler {
    fn handle(self: Arc<Self>, mut request: HttpRequest) -> BoxFuture<'static, HttpResponse> {
        Box::pin(async move {
            let mut has_credentials = false;
            self.answer(&mut request, &mut has_credentials).await.unwrap_or_else(|mut error| {
                let may_log_in = self.context.agent.acl_enabled && !has_credentials;
                if may_log_in && error.0 == StatusCode::FORBIDDEN {
                    error.0 = StatusCode::UNAUTHORIZED;
                }
                error.into_response()
            })
        })
    }
}

/// The facts about a request that are known once its token is checked.
struct CheckedRequest {
    sender: Sender,
    caller: Arc<Caller>,
    encoding: Encoding,
}

impl EurekaHandler {
    pub(crate) fn new(context: &Arc<AdapterContext>) -> Self {
        Self { context: Arc::clone(context), copies: CopyTable::new(context) }
    }

    async fn answer(
        &self,
        request: &mut HttpRequest,
        has_credentials: &mut bool,
    ) -> EurekaResult<HttpResponse> {
        if request.path() == "/" {
            return Ok(text(StatusCode::OK, "Muster serves Eureka's API below /eureka/\n"));
        }
        if matches!(
            request.path().strip_prefix("/actuator/health"),
            Some("" | "/liveness" | "/readiness")
        ) {
            let body = Bytes::from_static(br#"{"status":"UP"}"#);
            return Ok(response(StatusCode::OK, "application/json", body));
        }
        let token = self.token(request).await?;
        *has_credentials = token.is_some();
        let sender = self.context.sender(token, Some(request.client));
        let caller = self.context.agent.cluster.authorizer.resolve(&sender.token).await?;
        let caller = caller.in_namespace(&sender.namespace);
        let checked = CheckedRequest { sender, caller, encoding: encoding(request) };
        let body = match request.method {
            Method::POST => Box::pin(request.read_body(BODY_BYTES_MAX)).await?,
            _ => Bytes::new(),
        };
        let segments = request.segments();
        let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
        let (["eureka", "v2", path @ ..] | ["eureka" | "v2", path @ ..]) = &segments[..] else {
            return Err(EurekaError::NOT_FOUND);
        };
        if request.header("x-netflix-discovery-replication") == Some("true")
            || path.first() == Some(&"peerreplication")
        {
            return Err(EurekaError::forbidden("replication not accepted"));
        }
        let (method, query) = (request.method.as_str(), request.query());
        match (method, path) {
            ("GET" | "HEAD", _) => Box::pin(self.read(&checked, path)).await,
            ("POST", ["apps", app]) => {
                let is_from_java =
                    request.header("discoveryidentity-name") == Some("DefaultClient");
                let instance =
                    read_registration(&body, app, is_from_java).map_err(EurekaError::invalid)?;
                let (app, id) = (Name::clone(&instance.app), Name::clone(&instance.id));
                Box::pin(self.call(&checked, &app, &id, query).register(instance)).await?;
                Ok(empty(StatusCode::NO_CONTENT))
            }
            ("PUT" | "DELETE", ["apps", app, id, rest @ ..]) => {
                let app = app_name(app);
                let call = self.call(&checked, &app, id, query);
                match (method, rest) {
                    ("PUT", []) => call.renew().await?,
                    ("DELETE", []) => Box::pin(call.cancel()).await?,
                    ("PUT", ["status"]) => Box::pin(call.override_status()).await?,
                    ("DELETE", ["status"]) => Box::pin(call.remove_override()).await?,
                    ("PUT", ["metadata"]) => Box::pin(call.add_metadata()).await?,
                    _ => return Err(EurekaError::NOT_FOUND),
                }
                Ok(empty(StatusCode::OK))
            }
            (_, ["apps", ..]) => Err(EurekaError(StatusCode::METHOD_NOT_ALLOWED, String::new())),
            _ => Err(EurekaError::NOT_FOUND),
        }
    }

    /// Returns the token that the request presents, or that belongs to its user and password.
    async fn token(&self, request: &mut HttpRequest) -> EurekaResult<Option<Name>> {
        if !self.context.agent.acl_enabled {
            return Ok(None);
        }
        if let Some(token) = request.header("x-consul-token").or(request.bearer_token()) {
            return Ok(Some(token.into()));
        }
        let Some((user, password)) = request.basic_auth() else { return Ok(None) };
        let client = LoginClient { address: Some(request.client), protocol: self.context.protocol };
        let authorizer = &self.context.agent.cluster.authorizer;
        Ok(Some(Box::pin(authorizer.log_in(&user, &password, client)).await?))
    }

    fn call<'a>(
        &'a self,
        CheckedRequest { sender, caller, .. }: &'a CheckedRequest,
        app: &'a str,
        id: &'a str,
        query: Params,
    ) -> InstanceCall<'a> {
        let copy = if reads_some(caller) { self.copies.get(sender, caller).ok() } else { None };
        InstanceCall { context: &self.context, sender, caller, copy, app, id, query }
    }

    async fn read(&self, checked: &CheckedRequest, path: &[&str]) -> EurekaResult<HttpResponse> {
        let CheckedRequest { sender, caller, encoding } = checked;
        let view = &self.context.agent.cluster.view;
        if view.is_withheld() {
            return Err(RpcError::NoServers.into());
        }
        // After a restart in an outage, the agent cannot check tokens. It then has only the answers
        // that the servers gave to the same token.
        if !reads_some(caller) && !view.outage() {
            caller.require(Resource::Service, Access::Read, Some(""))?;
        }
        let copy = self.copies.get(sender, caller)?;
        if !copy.is_current() {
            copy.wait_until_current().await?;
        }
        // A service in a group is also found under its name in the catalog.
        let named = path.get(1).copied().unwrap_or_default();
        let alias = group_alias(named).filter(|_| !copy.registry().has_app(&app_name(named)));
        let app = || app_name(alias.as_deref().unwrap_or(named));
        let selection = match *path {
            ["apps"] => Selection::All,
            ["apps", "delta"] => Selection::Delta,
            ["apps", _] => Selection::App(app()),
            ["vips", vip] => Selection::Vip(vip.into(), false),
            ["svips", vip] => Selection::Vip(vip.into(), true),
            _ => {
                let registry = copy.registry();
                let found = match *path {
                    ["apps", _, id] => registry.get(&app(), id),
                    ["instances", id] => registry.find(id),
                    _ => None,
                };
                let instance = Arc::clone(&found.ok_or(EurekaError::NOT_FOUND)?.instance);
                drop(registry);
                let mut writer = DocumentWriter::new(*encoding);
                writer.instance(&instance, Action::Added);
                let plain = writer.finish();
                let body = if encoding.is_gzip { gzip(&plain) } else { plain.into() };
                return Ok(document(body, *encoding));
            }
        };
        match copy.body(selection, *encoding).await {
            body if body.is_empty() => Err(EurekaError::NOT_FOUND),
            body => Ok(document(body, *encoding)),
        }
    }
}

fn reads_some(caller: &Caller) -> bool {
    caller.authority().allows_some(Resource::Service, Access::Read)
}

/// A client that does not ask for JSON gets XML.
fn encoding(request: &HttpRequest) -> Encoding {
    let header = |name: &str| request.header(name).unwrap_or_default();
    Encoding {
        is_json: header("accept").contains("json"),
        is_compact: header("x-eureka-accept").eq_ignore_ascii_case("compact"),
        is_gzip: request.accepts_gzip(),
    }
}

fn document(body: Bytes, encoding: Encoding) -> HttpResponse {
    let content_type = if encoding.is_json { "application/json" } else { "application/xml" };
    let mut response = response(StatusCode::OK, content_type, body);
    if encoding.is_gzip {
        response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}
