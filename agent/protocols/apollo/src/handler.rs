//! Finds the route of a request, and answers those of the meta service.

use std::sync::Arc;

use adapter::AdapterContext;
use adapter::http::{HttpHandler, HttpRequest, HttpResponse, Method, StatusCode, response};
use model::backend::BoxFuture;
use serde_json::{Value, json};

use crate::configs::{ConfigRequest, ResponseForm, ValueCache};
use crate::credentials::Credentials;
use crate::error::{ApolloError, ApolloResult, JSON};
use crate::notifications::Poll;
use crate::openapi;
use crate::reader::FileReader;

/// Answers the requests of one listener.
pub(crate) struct ApolloHandler {
    reader: FileReader,
    cache: ValueCache,
}

impl HttpHandler for ApolloHandler {
    fn handle(self: Arc<Self>, mut request: HttpRequest) -> BoxFuture<'static, HttpResponse> {
        Box::pin(async move {
            let context = &self.reader.context;
            let credentials = Credentials::of(context, &request);
            let is_anonymous = matches!(credentials, Credentials::None);
            self.answer(&mut request, credentials).await.unwrap_or_else(|mut error| {
                if is_anonymous && error.is_denied() {
                    error.status = StatusCode::UNAUTHORIZED;
                }
                error.response(request.path(), context.clock.wall_ms())
            })
        })
    }
}

impl ApolloHandler {
    pub(crate) fn new(context: &Arc<AdapterContext>) -> Self {
        Self { reader: FileReader::new(context), cache: ValueCache::default() }
    }

    async fn answer(
        &self,
        request: &mut HttpRequest,
        credentials: Credentials,
    ) -> ApolloResult<HttpResponse> {
        if let Some(body) = self.meta(request) {
            return Ok(response(StatusCode::OK, JSON, body.to_string()));
        }
        let reader = &self.reader;
        let sender = &credentials.sender(&reader.context, request.client).await?;
        if request.path().trim_start_matches('/').starts_with("openapi/") {
            return Box::pin(openapi::answer(reader, sender, request)).await;
        }
        if !matches!(request.method, Method::GET | Method::HEAD) {
            return Err(ApolloError::new(StatusCode::METHOD_NOT_ALLOWED, "use GET"));
        }
        let (segments, query) = (request.segments(), &request.query());
        let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
        let poll = Poll { reader, sender, query, connection: &request.connection };
        let (form, names) = match segments[..] {
            ["notifications", "v2"] => return Box::pin(poll.of_many()).await,
            ["notifications"] => return Box::pin(poll.of_one()).await,
            ["configs", app, cluster, name] => (ResponseForm::Config, [app, cluster, name]),
            ["configfiles", app, cluster, name] => (ResponseForm::Properties, [app, cluster, name]),
            ["configfiles", "json", app, cluster, name] => {
                (ResponseForm::Json, [app, cluster, name])
            }
            ["configfiles", "raw", app, cluster, name] => (ResponseForm::Raw, [app, cluster, name]),
            _ => return Err(ApolloError::not_found("no such path")),
        };
        ConfigRequest { reader, cache: &self.cache, sender, query }.answer(form, names).await
    }

    /// Returns the response if the request is for the meta service, which needs no permission.
    fn meta(&self, request: &HttpRequest) -> Option<Value> {
        let name = match request.path().trim_matches('/') {
            "health" => return Some(json!({"status": "UP"})),
            "services/meta" => return Some(json!([])),
            "services/config" => "apollo-configservice",
            "services/admin" => "apollo-adminservice",
            _ => return None,
        };
        let context = &self.reader.context;
        // The client has reached this agent under that name, also through NAT or a load balancer.
        let host = request.header("host").filter(|host| !host.is_empty());
        let scheme = context.listener.scheme();
        let own = host.map_or_else(|| context.url(), |host| format!("{scheme}://{host}"));
        let mut urls = context.settings.texts("advertise");
        if urls.is_empty() {
            urls.push(&own);
        }
        let services = urls.into_iter().map(|url| {
            let url = url.trim_end_matches('/');
            json!({
                "appName": name.to_ascii_uppercase(),
                "instanceId": format!("{name}:{url}"),
                // One client removes the last character without looking at it.
                "homepageUrl": format!("{url}/"),
            })
        });
        Some(services.collect())
    }
}
