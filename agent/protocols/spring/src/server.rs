//! The routes. Answers requests for configuration.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use adapter::http::{
    self, HeaderValue, HttpProtocol, HttpRequest, HttpResponse, Method, StatusCode, header,
};
use adapter::{AdapterContext, Sender};
use axum::Router;
use axum::extract::State;
use axum::http::Uri;
use axum::routing::{get, post};
use bytes::Bytes;
use model::Name;
use model::appconfig::AppClient;
use model::backend::BoxFuture;
use model::text::shortened;
use rt::{BoundedCache, MemoryShare};
use serde_json::{Value, json};

use crate::cache::BodyCacheKey;
use crate::encryption;
use crate::error::{SpringError, SpringResult};
use crate::render::{self, LoadedFile, RenderInput};
use crate::repository::{ChosenFile, Repository};
use crate::route::{self, ConfigQuery, OutputFormat, WITH_ORIGINS};
use crate::selection::{self, ChosenFiles};
use crate::settings::SpringSettings;

/// Length of the periods in which one incomplete configuration is logged, in milliseconds.
const WARNING_PERIOD_MS: u64 = 10_000;

/// Maximum size of the body of `/monitor`, in bytes.
const MONITOR_BYTES_MAX: usize = 64 << 10;

/// Serves one listener.
pub(crate) struct ConfigServer {
    pub(crate) context: Arc<AdapterContext>,
    pub(crate) settings: Arc<SpringSettings>,
    repository: Repository,
    bodies: Mutex<BoundedCache<BodyCacheKey, Bytes>>,
    /// Number of the period of the last warning.
    warned: AtomicU64,
}

impl HttpProtocol for ConfigServer {
    fn router(self: Arc<Self>) -> Router {
        let health = async || http::json(StatusCode::OK, &json!({"status": "UP"}));
        Router::new()
            .route("/encrypt", post(encryption::encrypt))
            .route("/encrypt/{app}/{profiles}", post(encryption::encrypt))
            .route("/encrypt/status", get(encryption::status))
            .route("/decrypt", post(encryption::decrypt))
            .route("/decrypt/{app}/{profiles}", post(encryption::decrypt))
            .route("/key", get(encryption::no_public_key))
            .route("/key/{app}/{profiles}", get(encryption::no_public_key))
            .route("/monitor", post(monitor))
            .route("/actuator/health", get(health))
            // Any other path names configuration, also that of an application called `encrypt`.
            .method_not_allowed_fallback(configuration)
            .fallback(configuration)
            .with_state(self)
    }

    fn route_path(&self, request: &HttpRequest) -> SpringResult<String> {
        let prefix: Vec<&str> = self.settings.prefix.iter().map(String::as_str).collect();
        let health = || request.path_below(&[]).filter(|path| path == "/actuator/health");
        let outside = || SpringError::not_found(format!("use /{}/", prefix.join("/")));
        request.path_below(&prefix).or_else(health).ok_or_else(outside)
    }

    fn probe_paths(&self) -> &'static [&'static str] {
        &["/actuator/health"]
    }

    fn own_token<'a>(&'a self, request: &'a HttpRequest) -> BoxFuture<'a, Option<Name>> {
        match request.bearer_token().or(config_token(request)) {
            Some(secret) => Box::pin(std::future::ready(Some(secret.into()))),
            None => Box::pin(request.token_of_password(&self.context)),
        }
    }

    fn is_anonymous(&self, request: &HttpRequest) -> bool {
        request.header("authorization").or(config_token(request)).is_none()
    }

    fn error_response(&self, error: SpringError, uri: &Uri) -> HttpResponse {
        let now = self.context.clock.wall_ms().into();
        http::json(error.status, &error.spring_fields(uri.path(), now))
    }
}

async fn configuration(server: State<Arc<ConfigServer>>, request: HttpRequest) -> SpringResult {
    if !matches!(request.method, Method::GET | Method::HEAD) {
        let text = "this API only reads; publish files with `muster appconfig publish`";
        return Err(SpringError::new(StatusCode::METHOD_NOT_ALLOWED, text));
    }
    let parts: Vec<_> = request.segments().skip(server.settings.prefix.len()).collect();
    let parts: Vec<&str> = parts.iter().map(|part| &**part).collect();
    let accept = request.header("accept").unwrap_or_default();
    server.read(&request, route::query(&parts, &request.query(), accept)?).await
}

/// Hooks of git servers announce changes here. Muster knows them already.
async fn monitor(mut request: HttpRequest) -> SpringResult {
    let params = request.read_params(MONITOR_BYTES_MAX).await?;
    let paths = params.iter().filter(|(name, _)| *name == "path");
    Ok(http::json(StatusCode::OK, &Value::from_iter(paths.map(|(_, path)| path))))
}

impl ConfigServer {
    pub(crate) fn new(context: Arc<AdapterContext>, settings: SpringSettings) -> Self {
        Self {
            repository: Repository::new(Arc::clone(&context), !settings.accept_incomplete),
            context,
            settings: Arc::new(settings),
            bodies: Mutex::new(BoundedCache::new("spring_bodies", MemoryShare(32))),
            warned: AtomicU64::new(0),
        }
    }

    pub(crate) async fn sender(&self, request: &HttpRequest) -> SpringResult<Sender> {
        let (context, address) = (&self.context, Some(request.client));
        if let Some((user, password)) = request.basic_auth() {
            let sender = context.log_in(&user, &password, address).await?;
            return Ok(context.in_team_namespace(sender).await?);
        }
        let own = config_token(request).filter(|_| request.header("authorization").is_none());
        let token = own.or(request.bearer_token()).filter(|_| context.agent.acl_enabled);
        Ok(context.in_team_namespace(context.sender(token.map(Into::into), address)).await?)
    }

    async fn read(&self, request: &HttpRequest, query: ConfigQuery) -> SpringResult<HttpResponse> {
        let sender = self.sender(request).await?;
        let app = query.apps.last().map(|app| app.as_str().into()).unwrap_or_default();
        let client = AppClient { app, ..self.context.app_client(&sender) };
        let paths = &self.settings.search_paths;
        let files = selection::choose(&self.repository, &sender, &client, &query, paths).await?;
        if let Some(refusal) = files.withheld.as_ref().filter(|_| !self.settings.accept_incomplete)
        {
            let is_needed = match &files.plain {
                Some(file) => {
                    render::has_placeholders(&Box::pin(self.load(&sender, file)).await?.content)
                }
                None => !matches!(query.output, OutputFormat::File { .. }),
            };
            if is_needed {
                return Err(self.refuse_incomplete(refusal));
            }
        }
        let is_empty = files.sources.is_empty() && self.settings.overrides.is_empty();
        match &query.output {
            OutputFormat::File { name, .. } if files.plain.is_none() => {
                return Err(SpringError::not_found(format!("Not found: {}", shortened(name))));
            }
            OutputFormat::File { .. } => {}
            _ if is_empty && !self.settings.accept_empty => {
                return Err(SpringError::not_found("the application has no files"));
            }
            _ => {}
        }
        let modified = last_modified(&files, self.context.clock.wall_ms());
        // A date in the future does not count, because the end of a grey rule leads to an older one.
        let mut response = match &modified {
            Some(date) if request.headers.get(header::IF_MODIFIED_SINCE) == Some(date) => {
                http::empty(StatusCode::NOT_MODIFIED)
            }
            _ => {
                let (key, content_type) =
                    (BodyCacheKey::of(&query, &files), content_type(&query.output));
                let cached = rt::lock(&self.bodies).get(&key).cloned();
                let body = match cached {
                    Some(body) => body,
                    None => Box::pin(self.render(&sender, query, &files, key)).await?,
                };
                http::response(StatusCode::OK, content_type, body)
            }
        };
        let headers = response.headers_mut();
        if let Some(date) = modified {
            headers.insert(header::LAST_MODIFIED, date);
            headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        }
        if files.is_filtered {
            headers.insert("x-muster-filtered", HeaderValue::from_static("true"));
        }
        if self.context.agent.cluster.contact.is_unreachable() {
            headers.insert("x-muster-source", HeaderValue::from_static("last-known-good"));
        }
        Ok(response)
    }

    /// Also logs the refusal, because a client with an optional import starts nevertheless.
    fn refuse_incomplete(&self, refusal: &str) -> SpringError {
        let period = self.context.clock.wall_ms() / WARNING_PERIOD_MS;
        if self.warned.swap(period, Ordering::Relaxed) != period {
            tracing::warn!(refusal, "refusing an incomplete configuration of Spring Cloud Config");
        }
        SpringError::forbidden(format!("the configuration would be incomplete: {refusal}"))
    }

    /// Reads the contents, renders the body on a blocking thread, and caches it.
    async fn render(
        &self,
        sender: &Sender,
        query: ConfigQuery,
        files: &ChosenFiles,
        key: BodyCacheKey,
    ) -> SpringResult<Bytes> {
        let (namespace, profiles) = (sender.namespace.to_string(), files.profiles.clone());
        let mut input =
            RenderInput { query, namespace, profiles, sources: Vec::new(), plain: None };
        for file in &files.sources {
            input.sources.push(self.load(sender, file).await?);
        }
        if let Some(file) = &files.plain {
            input.plain = Some(self.load(sender, file).await?);
        }
        let permit = Arc::clone(&self.repository.parsing).acquire_owned().await;
        // Many instances of an application start together.
        if let Some(body) = rt::lock(&self.bodies).get(&key).cloned() {
            return Ok(body);
        }
        let settings = Arc::clone(&self.settings);
        let work = tokio::task::spawn_blocking(move || (render::body(&input, &settings), permit));
        let (body, _permit) = work.await.map_err(|error| SpringError::broken(error.to_string()))?;
        body.inspect(|body| rt::lock(&self.bodies).put(key, body.clone(), body.len()))
    }

    async fn load(&self, sender: &Sender, file: &ChosenFile) -> SpringResult<LoadedFile> {
        let content = self.repository.content(sender, file).await?;
        let hash = file.release.content.hash;
        Ok(LoadedFile { id: file.id.clone(), hash, part: file.part.clone(), content })
    }
}

/// Returns the token in `spring.cloud.config.token`.
fn config_token(request: &HttpRequest) -> Option<&str> {
    request.header("x-config-token")
}

/// Returns the time of the newest release behind a plain file; `None` for other responses.
///
/// Dates have whole seconds. So there is none until that second has ended, because a further release
/// would have the same date.
fn last_modified(files: &ChosenFiles, now_ms: u64) -> Option<HeaderValue> {
    let all = files.sources.iter().chain([files.plain.as_ref()?]);
    let newest = all.map(|file| file.release.info.time_ms / 1_000).max();
    let newest = Duration::from_secs(newest.filter(|second| *second < now_ms / 1_000)?);
    HeaderValue::try_from(httpdate::fmt_http_date(UNIX_EPOCH + newest)).ok()
}

fn content_type(output: &OutputFormat) -> &'static str {
    match output {
        OutputFormat::Environment { origins: true } => WITH_ORIGINS,
        OutputFormat::Environment { origins: false } | OutputFormat::Json => "application/json",
        OutputFormat::File { is_binary: true, .. } => "application/octet-stream",
        OutputFormat::File { name, .. } if name.ends_with(".json") => "application/json",
        OutputFormat::File { .. } | OutputFormat::Properties | OutputFormat::Yaml => {
            "text/plain;charset=UTF-8"
        }
    }
}
