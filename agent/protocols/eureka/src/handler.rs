//! The routes. Finds the token of a request, and answers reads.

use std::sync::Arc;

use adapter::http::{
    HeaderValue, HttpProtocol, HttpRequest, HttpResponse, Method, StatusCode, gzip, header,
    response, text,
};
use adapter::{AdapterContext, Sender};
use axum::Router;
use axum::extract::{FromRequest, Request};
use axum::http::Uri;
use axum::routing::{any, delete, get, put};
use bytes::Bytes;
use cluster::acl::Caller;
use futures_util::FutureExt as _;
use model::Name;
use model::acl::{Access, Resource};
use model::backend::BoxFuture;
use model::instance::aliases::group_alias;
use model::rpc::RpcError;

use crate::codec::{DeltaAction, DocumentWriter, Encoding, read_registration};
use crate::copy::{CopyTable, InstanceFilter, RegistryCopy};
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

type InstanceWrite = for<'a> fn(&'a InstanceCall<'a>) -> BoxFuture<'a, EurekaResult<()>>;

impl HttpProtocol for EurekaHandler {
    fn router(self: Arc<Self>) -> Router {
        let write = |run: InstanceWrite| {
            async move |call: CheckedRequest| {
                let (app, id) = (app_name(call.request.part("app")), call.request.part("id"));
                run(&call.instance_call(&app, id)).await
            }
        };
        let health =
            any(async || response(StatusCode::OK, "application/json", r#"{"status":"UP"}"#));
        let greeting = async || {
            text(
                StatusCode::OK,
                format!(
                    "Muster serves Eureka's API below /eureka/. {}\n",
                    rt::wrong_port::WHERE_HTTP_IS
                ),
            )
        };
        Router::new()
            .route("/", any(greeting))
            .route("/actuator/health", health.clone())
            .route("/actuator/health/liveness", health.clone())
            .route("/actuator/health/readiness", health)
            .route("/eureka/apps", get(list))
            .route("/eureka/apps/{app}", get(list).post(register))
            .route("/eureka/vips/{vip}", get(list))
            .route("/eureka/svips/{secure_vip}", get(list))
            .route("/eureka/instances/{id}", get(instance))
            .route("/eureka/apps/{app}/{id}", get(instance).put(write(|it| it.renew().boxed())))
            .route("/eureka/apps/{app}/{id}", delete(write(|it| it.cancel().boxed())))
            .route("/eureka/apps/{app}/{id}/status", put(write(|it| it.override_status().boxed())))
            .route(
                "/eureka/apps/{app}/{id}/status",
                delete(write(|it| it.remove_override().boxed())),
            )
            .route("/eureka/apps/{app}/{id}/metadata", put(write(|it| it.add_metadata().boxed())))
            .method_not_allowed_fallback(unknown)
            .fallback(unknown)
            .with_state(self)
    }

    fn route_path(&self, request: &HttpRequest) -> EurekaResult<String> {
        let prefixes: [&[&str]; 3] = [&["eureka", "v2"], &["eureka"], &["v2"]];
        let rest = prefixes.iter().find_map(|prefix| request.path_below(prefix));
        Ok(rest.map_or_else(|| request.path().to_owned(), |rest| ["/eureka", &rest].concat()))
    }

    fn probe_paths(&self) -> &'static [&'static str] {
        &["/actuator/health", "/actuator/health/liveness", "/actuator/health/readiness"]
    }

    fn own_token<'a>(&'a self, request: &'a HttpRequest) -> BoxFuture<'a, Option<Name>> {
        match token(request) {
            Some(secret) => std::future::ready(Some(secret.into())).boxed(),
            None => request.token_of_password(&self.context).boxed(),
        }
    }

    fn is_anonymous(&self, request: &HttpRequest) -> bool {
        self.context.agent.acl_enabled && token(request).is_none() && request.basic_auth().is_none()
    }
}

impl EurekaHandler {
    pub(crate) fn new(context: &Arc<AdapterContext>) -> Self {
        Self { context: Arc::clone(context), copies: CopyTable::new(context) }
    }
}

async fn register(call: CheckedRequest) -> EurekaResult<StatusCode> {
    let is_from_java = call.request.header("discoveryidentity-name") == Some("DefaultClient");
    let instance = read_registration(&call.body, call.request.part("app"), is_from_java);
    let instance = instance.map_err(EurekaError::invalid)?;
    let (app, id) = (Name::clone(&instance.app), Name::clone(&instance.id));
    call.instance_call(&app, &id).register(instance).await.map(|()| StatusCode::NO_CONTENT)
}

async fn list(call: CheckedRequest) -> EurekaResult {
    let (copy, encoding) = (call.current_copy().await?, encoding(&call.request));
    let selection = match ["app", "vip", "secure_vip"].map(|name| call.request.part(name)) {
        ["", "", ""] => InstanceFilter::All,
        ["", "", vip] => InstanceFilter::Vip(vip.into(), true),
        ["", vip, _] => InstanceFilter::Vip(vip.into(), false),
        ["delta", ..] => InstanceFilter::Delta,
        [app, ..] => InstanceFilter::App(listed_name(&copy, app)),
    };
    let (has_answer, subject) = (selection == InstanceFilter::Delta, call.request.path());
    call.api.context.agent.cluster.dismissal.admit_read(
        call.sender.address,
        subject,
        has_answer,
    )?;
    let body = copy.body(selection, encoding).await;
    if body.is_empty() { Err(EurekaError::NOT_FOUND) } else { Ok(document(body, encoding)) }
}

async fn instance(call: CheckedRequest) -> EurekaResult {
    let (copy, encoding) = (call.current_copy().await?, encoding(&call.request));
    let (named, id) = (call.request.part("app"), call.request.part("id"));
    let (app, registry) = (listed_name(&copy, named), copy.registry());
    let found = if named.is_empty() { registry.find(id) } else { registry.get(&app, id) };
    let instance = Arc::clone(&found.ok_or(EurekaError::NOT_FOUND)?.instance);
    drop(registry);
    let mut writer = DocumentWriter::new(encoding);
    writer.instance(&instance, DeltaAction::Added);
    let plain = writer.finish();
    Ok(document(if encoding.is_gzip { gzip(&plain) } else { plain.into() }, encoding))
}

async fn unknown(route: Uri, call: CheckedRequest) -> EurekaResult<StatusCode> {
    let parts: Vec<&str> = route.path().split('/').skip(2).collect();
    match (call.request.method.as_str(), &parts[..]) {
        ("GET" | "HEAD", _) => call.current_copy().await.and(Ok(StatusCode::NOT_FOUND)),
        ("PUT" | "DELETE", ["apps", _, _, ..]) => Ok(StatusCode::NOT_FOUND),
        (_, ["apps", ..]) => Ok(StatusCode::METHOD_NOT_ALLOWED),
        _ => Ok(StatusCode::NOT_FOUND),
    }
}

/// A request below `/eureka` whose token is checked.
struct CheckedRequest {
    api: Arc<EurekaHandler>,
    request: HttpRequest,
    body: Bytes,
    sender: Sender,
    caller: Arc<Caller>,
}

impl FromRequest<Arc<EurekaHandler>> for CheckedRequest {
    type Rejection = EurekaError;

    async fn from_request(request: Request, api: &Arc<EurekaHandler>) -> EurekaResult<Self> {
        let route = request.uri().clone();
        let has = |place: usize, part: &str| route.path().split('/').nth(place) == Some(part);
        let mut request = HttpRequest::from_request(request, api).await?;
        let (context, client) = (&api.context, Some(request.client));
        let sender = match (token(&request), request.basic_auth()) {
            _ if !context.agent.acl_enabled => context.sender(None, client),
            (None, Some((user, secret))) => context.log_in(&user, &secret, client).boxed().await?,
            (token, _) => context.sender(token.map(Into::into), client),
        };
        let caller = context.agent.cluster.authorizer.resolve(&sender.token).await?;
        let caller = caller.in_namespace(&sender.namespace);
        let body = match request.method {
            Method::POST => Box::pin(request.read_body(BODY_BYTES_MAX)).await?,
            _ => Bytes::new(),
        };
        let is_copy = request.header("x-netflix-discovery-replication") == Some("true");
        match is_copy || has(2, "peerreplication") {
            _ if !has(1, "eureka") => Err(EurekaError::NOT_FOUND),
            true => Err(EurekaError::forbidden("replication not accepted")),
            false => Ok(Self { api: Arc::clone(api), request, body, sender, caller }),
        }
    }
}

impl CheckedRequest {
    fn instance_call<'a>(&'a self, app: &'a str, id: &'a str) -> InstanceCall<'a> {
        let (Self { api, sender, caller, .. }, query) = (self, self.request.query());
        let copy = if reads_some(caller) { api.copies.get(sender, caller).ok() } else { None };
        InstanceCall { context: &api.context, sender, caller, copy, app, id, query }
    }

    async fn current_copy(&self) -> EurekaResult<Arc<RegistryCopy>> {
        let Self { api, sender, caller, .. } = self;
        let view = &api.context.agent.cluster.view;
        if view.is_withheld() {
            return Err(RpcError::NoServers.into());
        }
        // After a restart in an outage, the agent cannot check tokens. It then has only the answers
        // that the servers gave to the same token.
        if !reads_some(caller) && !view.contact().is_unreachable() {
            caller.require(Resource::Service, Access::Read, Some(""))?;
        }
        let copy = api.copies.get(sender, caller)?;
        if !copy.is_current(None) {
            copy.wait_until_current(None).await?;
        }
        Ok(copy)
    }
}

/// A service in a group is also found under its name in the catalog.
fn listed_name(copy: &RegistryCopy, named: &str) -> Name {
    let alias = group_alias(named).filter(|_| !copy.registry().has_app(&app_name(named)));
    app_name(alias.as_deref().unwrap_or(named))
}

fn token(request: &HttpRequest) -> Option<&str> {
    request.header("x-consul-token").or(request.bearer_token())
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
