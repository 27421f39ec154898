//! The routes of the clients.

use std::sync::Arc;

use adapter::AdapterContext;
use adapter::http::{HttpProtocol, HttpRequest, HttpResponse, Method, StatusCode, response};
use axum::Router;
use axum::extract::State;
use axum::http::Uri;
use axum::routing::{any, get};
use model::Name;
use model::backend::BoxFuture;

use crate::configs::{ConfigRequest, ResponseForm, ValueCache};
use crate::credentials::{AuthenticatedRequest, authorization, sent_token};
use crate::error::{ApolloError, ApolloResult, JSON, date};
use crate::notifications::LongPoll;
use crate::reader::FileReader;
use crate::{meta, openapi};

/// Answers the requests of one listener.
pub(crate) struct ApolloHandler {
    pub(crate) reader: FileReader,
    cache: ValueCache,
}

impl HttpProtocol for ApolloHandler {
    fn router(self: Arc<Self>) -> Router {
        let fixed = |body: &'static str| any(async move || response(StatusCode::OK, JSON, body));
        let meta = |name: &'static str| {
            any(async move |api: State<Arc<Self>>, request: HttpRequest| {
                meta::services(&api.reader.context, name, &request)
            })
        };
        let values = |form| get(move |call| values(call, form));
        openapi::router()
            .route("/health", fixed(r#"{"status":"UP"}"#))
            .route("/services/meta", fixed("[]"))
            .route("/services/config", meta("apollo-configservice"))
            .route("/services/admin", meta("apollo-adminservice"))
            .route("/notifications", get(async |it: AuthenticatedRequest| poll(&it).of_one().await))
            .route(
                "/notifications/v2",
                get(async |it: AuthenticatedRequest| poll(&it).of_many().await),
            )
            .route("/configs/{app}/{cluster}/{namespace}", values(ResponseForm::Config))
            .route("/configfiles/{app}/{cluster}/{namespace}", values(ResponseForm::Properties))
            .route("/configfiles/json/{app}/{cluster}/{namespace}", values(ResponseForm::Json))
            .route("/configfiles/raw/{app}/{cluster}/{namespace}", values(ResponseForm::Raw))
            .method_not_allowed_fallback(unknown)
            .fallback(unknown)
            .with_state(self)
    }

    /// An escape in its first part never leads to the open API, which a proxy may have closed.
    fn route_path(&self, request: &HttpRequest) -> ApolloResult<String> {
        let is_open_api = request.path().trim_start_matches('/').starts_with("openapi/");
        Ok(match request.path_below(&[]).unwrap_or_default() {
            path if is_open_api && path == "/openapi" => path + "/",
            path if is_open_api || path.starts_with("/config") => path,
            path if path.starts_with("/notifications") => path,
            _ => ["/", request.path().trim_matches('/')].concat(),
        })
    }

    fn probe_paths(&self) -> &'static [&'static str] {
        &["/health"]
    }

    fn own_token<'a>(&'a self, request: &'a HttpRequest) -> BoxFuture<'a, Option<Name>> {
        Box::pin(async move { sent_token(&self.reader.context, request).await.ok()? })
    }

    fn is_anonymous(&self, request: &HttpRequest) -> bool {
        authorization(&self.reader.context, request).is_none()
    }

    fn has_basic_auth(&self) -> bool {
        false
    }

    fn error_response(&self, error: ApolloError, uri: &Uri) -> HttpResponse {
        let now = date(self.reader.context.clock.wall_ms());
        response(error.status, JSON, error.spring_fields(uri.path(), now.into()).to_string())
    }
}

async fn values(call: AuthenticatedRequest, form: ResponseForm) -> ApolloResult {
    let AuthenticatedRequest { api, request, query, sender } = &call;
    let path = ["app", "cluster", "namespace"].map(|name| request.part(name));
    ConfigRequest { reader: &api.reader, cache: &api.cache, sender, query }.answer(form, path).await
}

fn poll(
    AuthenticatedRequest { api, request, query, sender }: &AuthenticatedRequest,
) -> LongPoll<'_> {
    LongPoll { reader: &api.reader, sender, query, connection: &request.connection }
}

async fn unknown(call: AuthenticatedRequest) -> ApolloError {
    match call.request.method {
        Method::GET | Method::HEAD => {
            ApolloError::not_found(format!("no such path. {}", rt::wrong_port::WHERE_HTTP_IS))
        }
        _ => ApolloError::new(StatusCode::METHOD_NOT_ALLOWED, "use GET"),
    }
}

impl ApolloHandler {
    pub(crate) fn new(context: &Arc<AdapterContext>) -> Self {
        Self { reader: FileReader::new(context), cache: ValueCache::default() }
    }
}
