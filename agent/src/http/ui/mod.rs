//! The web UI: the files that a browser loads from `/ui/`, or from another path (`ui_config`).
//!
//! | path, after `/ui/` | response |
//! |---|---|
//! | `@<version>/js/main.js` | the file, joined with what it imports (`join`). Browsers keep it for a year |
//! | `js/main.js` | the same file. Browsers ask each time whether it has changed |
//! | `@manual/…` | a page or a search of the manual (`manual`) |
//! | any other path | `index.html`. Its scripts read the path and show that page, so every page can be bookmarked |
//!
//! The version is a hash of all files together. `index.html` contains the current version, and the
//! other files refer to each other by relative paths, so a browser never mixes files of two
//! releases. If each file had its own version, a build step would have to write the versions into
//! the scripts.
//!
//! The files need no token. The scripts send the user's token to the API.

mod assets;
mod folder;
mod join;
mod manual;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Method, StatusCode};
use model::MUSTER_VERSION;
use sha2::{Digest as _, Sha256};

use self::assets::ASSETS;
use super::call::Call;
use super::context::RoutePermission;
use super::error::ApiError;
use super::reads::watch_groups::FormattedBodies;
use super::response::ApiResponse;
use super::route::Route;
use crate::config::{Config, DownPolicy, Manual, UiSettings};

/// The page that is returned for every path that is not a file.
const INDEX: &str = "index.html";

/// Headers of all files. The content security policy forbids everything except our own files and
/// requests to this agent, and browsers then also refuse to parse text as HTML. A header with the
/// same name in `http_config.response_headers` takes precedence.
const SECURITY_HEADERS: [(HeaderName, &str); 3] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src \
         'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
];

/// Returns the routes of the web UI; none if it is disabled.
pub(super) fn routes(config: &Config) -> Vec<Route> {
    let Some(settings) = &config.ui else { return Vec::new() };
    let ui = Arc::new(Ui::new(settings, config));
    // Routes exist until the process ends, so this memory never needs to be freed.
    let path: &'static str = settings.path.clone().leak();
    let route = |method| {
        let ui = Arc::clone(&ui);
        Route::new(method, path, move |call| Arc::clone(&ui).answer(call))
            .needs(RoutePermission::Open)
    };
    vec![route(Method::GET), route(Method::HEAD)]
}

/// The files of the web UI.
struct Ui {
    source: FileSource,
    manual: Manual,
    /// Texts that replace placeholders in `index.html`, by the name of the placeholder.
    values: [(&'static str, String); 8],
}

/// Where the files come from.
enum FileSource {
    /// The files in the program. `version` is the version of all these files, and `loaded` contains
    /// those that browsers have requested so far.
    Program { version: String, loaded: Mutex<BTreeMap<&'static str, UiFile>> },
    /// A folder. The files may change at any time, so they have no version.
    Folder(PathBuf),
}

/// A file as browsers get it.
#[derive(Clone)]
struct UiFile {
    body: Bytes,
    /// Value of the header `ETag`.
    tag: String,
    /// The compressed body, once a browser has asked for it.
    forms: Arc<FormattedBodies>,
}

impl Ui {
    fn new(settings: &UiSettings, config: &Config) -> Self {
        let path = settings.path.clone();
        let (source, assets) = match &settings.dir {
            Some(dir) => (FileSource::Folder(dir.clone()), path.clone()),
            None => {
                let files = ASSETS.iter().flat_map(|(name, file)| [name.as_bytes(), file]);
                // Include the joined script in the hash, because another release may join the same
                // files in another way.
                let main = join::script(ASSETS, join::MAIN);
                let version = hash(files.chain([main.as_bytes()]));
                let assets = format!("{path}@{version}/");
                (FileSource::Program { version, loaded: Mutex::default() }, assets)
            }
        };
        let acl = if config.acl.enabled { "on" } else { "off" };
        let denies = config.acl.enabled && config.acl.down_policy == DownPolicy::Deny;
        let last_known = match (denies, config.use_peers) {
            (false, true) => "peers",
            (false, false) if !config.last_known_good_max_age.is_zero() => "on",
            _ => "off",
        };
        // The navigation leaves out the sections of what is turned off.
        let sections = [
            ("znodes", config.adapters.contains(&"zookeeper")),
            ("intentions", config.connect_enabled),
            ("acls", config.acl.enabled),
        ];
        let off = sections.into_iter().filter(|(_, is_on)| !is_on).map(|(section, _)| section);
        let values = [
            ("{{path}}", path),
            ("{{assets}}", assets),
            ("{{datacenter}}", config.datacenter.clone()),
            ("{{node}}", config.node_name.clone()),
            ("{{acl}}", acl.to_owned()),
            ("{{last-known}}", last_known.to_owned()),
            ("{{off}}", off.collect::<Vec<_>>().join(" ")),
            ("{{version}}", MUSTER_VERSION.to_owned()),
        ];
        Self { source, manual: settings.manual, values }
    }

    async fn answer(self: Arc<Self>, call: Call) -> Result<ApiResponse, ApiError> {
        let path = call.rest_text();
        let versioned = path.strip_prefix('@').and_then(|path| path.split_once('/'));
        let (name, UiFile { body, tag, forms }) = match versioned {
            Some((manual::FOLDER, name)) => {
                let found = manual::read(self.manual, name, call.params.text("q").into()).await;
                found
                    .map(|(name, body)| (name, UiFile::new(body)))
                    .ok_or_else(|| not_found(&path))?
            }
            _ => self.file(&path, versioned).await?,
        };
        let caching = match versioned {
            Some((manual::FOLDER, _)) | None => "no-cache",
            Some(_) => "public, max-age=31536000, immutable",
        };

        let answer = match has_tag(&call.headers, &tag) {
            true => ApiResponse::missing().status(StatusCode::NOT_MODIFIED),
            false => {
                ApiResponse { forms: Some(forms), ..ApiResponse::custom(body, content_type(name)) }
            }
        };
        let mut answer = answer.header(header::CACHE_CONTROL, HeaderValue::from_static(caching));
        if let Ok(tag) = HeaderValue::from_str(&tag) {
            answer = answer.header(header::ETAG, tag);
        }
        let settings = Arc::clone(&call.context.reloadable.borrow());
        for (name, value) in SECURITY_HEADERS {
            let mut configured = settings.http_response_headers.keys();
            if !configured.any(|other| other.eq_ignore_ascii_case(name.as_str())) {
                answer = answer.header(name, HeaderValue::from_static(value));
            }
        }
        Ok(answer)
    }

    /// Returns the name and the content of the file for a path. `versioned` is its version and the rest.
    async fn file<'a>(
        &self,
        path: &'a str,
        versioned: Option<(&str, &'a str)>,
    ) -> Result<(&'a str, UiFile), ApiError> {
        let (is_file, name) = match (versioned, &self.source) {
            (Some((asked, name)), FileSource::Program { version, .. }) if asked == version => {
                (true, name)
            }
            // The page in the browser is from another release. Its scripts ask the user to reload
            // the page.
            (Some(_), _) => return Err(not_found(path)),
            (None, _) => (is_script_or_style(path), path),
        };

        let file = if name == INDEX { None } else { self.source.read(name).await };
        match file {
            Some(file) => Ok((name, file)),
            None if is_file => Err(not_found(path)),
            None => Ok((INDEX, UiFile::new(self.index().await?))),
        }
    }

    /// Returns `index.html` with the values of this agent.
    async fn index(&self) -> Result<Bytes, ApiError> {
        let file = self.source.read(INDEX).await.ok_or_else(|| not_found(INDEX))?;
        let mut page = String::from_utf8_lossy(&file.body).into_owned();
        for (placeholder, value) in &self.values {
            page = page.replace(placeholder, &escaped(value));
        }
        Ok(page.into())
    }
}

impl FileSource {
    /// Returns a file, or `None` if there is no such file.
    async fn read(&self, name: &str) -> Option<UiFile> {
        match self {
            FileSource::Program { loaded, .. } => {
                let &(name, content) = ASSETS.iter().find(|(asset, _)| *asset == name)?;
                let mut loaded = rt::lock(loaded);
                let file = loaded.entry(name).or_insert_with(|| {
                    UiFile::new(match name.rsplit_once('.') {
                        _ if name.starts_with(join::VENDOR) => Bytes::from_static(content),
                        Some((_, "js")) => join::script(ASSETS, name).into(),
                        Some((_, "css")) => join::style(ASSETS, name).into(),
                        _ => Bytes::from_static(content),
                    })
                });
                Some(file.clone())
            }
            FileSource::Folder(dir) => folder::read(dir, name).await.map(UiFile::new),
        }
    }
}

impl UiFile {
    fn new(body: Bytes) -> Self {
        let tag = format!("W/\"{}\"", hash([&*body]));
        Self { body, tag, forms: Arc::default() }
    }
}

fn not_found(path: &str) -> ApiError {
    ApiError::NotFound(format!("The web UI has no file {path}"))
}

/// Whether a path can only mean a script or style sheet. The name of a service may also end with
/// `.js`, and a datacenter may be called `js`.
fn is_script_or_style(path: &str) -> bool {
    path.starts_with("js/") && path.ends_with(".js")
        || path.starts_with("css/") && path.ends_with(".css")
}

/// Returns the first half of the SHA-256 hash of these parts, in hexadecimal digits.
fn hash<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut hasher = Sha256::new();
    for part in parts {
        hasher.update(part);
    }
    model::text::hex(&hasher.finalize()[..16])
}

/// Whether the browser already has the content with this tag (`If-None-Match`, RFC 9110 §13.1.2).
fn has_tag(headers: &HeaderMap, tag: &str) -> bool {
    let lists = headers.get_all(header::IF_NONE_MATCH).iter().filter_map(|list| list.to_str().ok());
    lists
        .flat_map(|list| list.split(','))
        .any(|known| matches!(known.trim(), "*") || known.trim() == tag)
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit_once('.').map_or("", |(_, extension)| extension) {
        "html" => "text/html; charset=utf-8",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "jpg" | "jpeg" => "image/jpeg",
        "ico" => "image/x-icon",
        "json" | "map" => "application/json",
        "txt" => "text/plain; charset=utf-8",
        "woff2" => "font/woff2",
        _ => "application/octet-stream",
    }
}

/// Escapes a text for an attribute of an HTML element.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('"', "&quot;").replace('<', "&lt;").replace('>', "&gt;")
}
