//! Sends the requests below `/v1/appconfig/`, and explains their refusals.

use std::cell::Cell;
use std::time::Duration;

use archives::FileName;
use client::{ApiClient, ApiRequest, ApiResponse, BlockingClient, CONCURRENT_MAX, parse};
use cmdline::Failure;
use cmdline::escape::quoted;
use cmdline::flags::ParsedArgs;
use model::appconfig::attributes::FileAttributes;
use model::text::suggest;
use percent_encoding::percent_decode_str;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::display;

/// Longest wait for a response. An agent gives up much earlier if it finds no leader.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(120);
/// Time limit for each request that looks for a similar file.
const HINT_TIME_MAX: Duration = Duration::from_secs(5);
/// Maximum number of namespaces in which a similar file is looked for.
const HINT_NAMESPACES_MAX: usize = 20;

/// The parameters of a request.
pub(super) type QueryParams<'a> = [(&'a str, &'a str)];

/// The description of a file.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct FileDescription {
    #[serde(flatten)]
    pub(super) file: FileName,
    pub(super) format: String,
    pub(super) description: String,
    /// The current release, which can be a deletion; 0 if there is only a draft.
    pub(super) release: u64,
    pub(super) deleted: bool,
    pub(super) secret: bool,
    #[serde(default)]
    pub(super) public: bool,
    #[serde(default)]
    pub(super) labels: Vec<String>,
    #[serde(default)]
    pub(super) attributes: FileAttributes,
    /// The revision of the draft, or 0.
    pub(super) draft: u64,
    #[serde(default)]
    pub(super) rules: Vec<Value>,
}

impl FileDescription {
    /// Returns the current release, or 0 if clients get no content. This is the value for `cas`.
    pub(super) fn live_release(&self) -> u64 {
        if self.deleted { 0 } else { self.release }
    }
}

/// An entry of the history of a file.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Release {
    pub(super) release: u64,
    pub(super) kind: String,
    pub(super) secret: bool,
    pub(super) time: String,
}

/// The connection of one command to the configuration centre.
pub(super) struct AppConfigApi<'a> {
    pub(super) agent: BlockingClient,
    pub(super) given: &'a ParsedArgs,
    /// Whether a list has lacked something that the token may not read.
    pub(super) is_filtered: Cell<bool>,
    /// Longest wait for a response.
    pub(super) response_time_max: Duration,
}

impl<'a> AppConfigApi<'a> {
    pub(super) fn new(given: &'a ParsedArgs) -> Result<Self, Failure> {
        Ok(Self::with_agent(given, BlockingClient::new(given)?))
    }

    pub(super) fn with_agent(given: &'a ParsedArgs, agent: BlockingClient) -> Self {
        Self { agent, given, is_filtered: Cell::default(), response_time_max: RESPONSE_TIME_MAX }
    }

    /// Sends a request to `/v1/appconfig/<kind>/<object>`, and returns a response of any status.
    /// The flags `-comment` and `-override` become parameters of a write.
    pub(super) fn call(
        &self,
        method: Method,
        target: (&str, &str),
        query: &QueryParams,
        body: Option<Vec<u8>>,
    ) -> Result<ApiResponse, Failure> {
        Ok(self.agent.run(self.request(method, target, query).body(body))?)
    }

    fn request(
        &self,
        method: Method,
        (kind, object): (&str, &str),
        query: &QueryParams,
    ) -> ApiRequest<'_> {
        let folder = format!("/v1/appconfig/{kind}");
        let path = if object.is_empty() { folder } else { client::path(&folder, object) };
        let mut query = query.to_vec();
        if matches!(method, Method::PUT | Method::DELETE) {
            query.extend(self.flags(&["comment", "override"]));
        }
        self.agent.request(method, &path).query(&query).within(self.response_time_max)
    }

    /// Sends a read for each item, several at once. Holds only as many responses in memory.
    fn read_each<'s, T>(
        &'s self,
        items: &'s [T],
        request: impl Fn(&T) -> ApiRequest<'s> + 's,
    ) -> impl Iterator<Item = Result<ApiResponse, Failure>> + 's {
        items.chunks(CONCURRENT_MAX).flat_map(move |items| {
            let responses = self.agent.run_all(items.iter().map(&request));
            let checked = items.iter().zip(responses).map(|(item, response)| match response? {
                // The agent may allow fewer connections.
                busy if busy.status == StatusCode::TOO_MANY_REQUESTS => {
                    Ok(self.agent.run(request(item))?)
                }
                response => Ok(response),
            });
            checked.collect::<Vec<_>>()
        })
    }

    /// Like [`AppConfigApi::call`], for a request about a file.
    pub(super) fn call_file(
        &self,
        method: Method,
        (kind, file): (&str, &FileName),
        query: &QueryParams,
        body: Option<Vec<u8>>,
    ) -> Result<ApiResponse, Failure> {
        let mut query = query.to_vec();
        query.extend((!file.variant.is_empty()).then_some(("variant", file.variant.as_str())));
        self.call(method, (kind, &file.path()), &query, body)
    }

    /// Returns the flags with these names that the user has given, as parameters.
    pub(super) fn flags(&self, names: &[&'static str]) -> Vec<(&'a str, &'a str)> {
        let given = self.given;
        let parameter = |name: &'static str| if name == "type" { "format" } else { name };
        names.iter().filter_map(|name| Some((parameter(name), given.get(name)?))).collect()
    }

    /// Returns the description of a file, or `None` if it has neither a history nor a draft.
    pub(super) fn describe(&self, file: &FileName) -> Result<Option<FileDescription>, Failure> {
        let response = self.call_file(Method::GET, ("file", file), &[("meta", "")], None)?;
        if response.status == StatusCode::NOT_FOUND { Ok(None) } else { json(response).map(Some) }
    }

    /// Like [`AppConfigApi::describe`], but fails if the file is unknown.
    pub(super) fn existing(&self, file: &FileName) -> Result<FileDescription, Failure> {
        let response = self.call_file(Method::GET, ("file", file), &[("meta", "")], None)?;
        Ok(parse(&self.body_of_file(response, file)?)?)
    }

    /// Like [`body`]. For a missing file, the error names the namespace and a similar file.
    pub(super) fn body_of_file(
        &self,
        response: ApiResponse,
        file: &FileName,
    ) -> Result<Vec<u8>, Failure> {
        if response.status != StatusCode::NOT_FOUND || response.body.is_empty() {
            return body(response);
        }

        let reason = String::from_utf8_lossy(response.body.trim_ascii());
        let namespace = self.agent.run(self.agent.shown_namespace());
        let hint = self.similar_file(file, &namespace).map(|it| format!("; did you mean {it}?"));
        Err(format!("{reason} (namespace {namespace}){}", hint.unwrap_or_default()).into())
    }

    /// Returns the arguments for a readable file of the same app with a similar name. Looks in the
    /// namespace `own` first.
    fn similar_file(&self, file: &FileName, own: &str) -> Option<String> {
        let names_in = |namespace: &str, path: &str| -> Option<Vec<String>> {
            let mut client = ApiClient::clone(&self.agent);
            client.enter_namespace(namespace);
            let response = self.agent.run(client.request(Method::GET, path).within(HINT_TIME_MAX));
            let rows: Vec<Value> = response.ok()?.list().unwrap_or_default();
            Some(rows.iter().filter_map(|row| row["Name"].as_str()).map(str::to_owned).collect())
        };
        let files = client::path("/v1/appconfig/files", &file.app);
        let all = names_in(model::DEFAULT_NAMESPACE, "/v1/namespaces")?;
        let others = all.iter().map(String::as_str).filter(|name| *name != own);

        for namespace in [own].into_iter().chain(others).take(HINT_NAMESPACES_MAX) {
            let names = names_in(namespace, &files)?;
            let exact = names.contains(&file.name).then_some(file.name.as_str());
            let similar = || suggest::nearest(&file.name, names.iter().map(String::as_str));
            let Some(name) = exact.or_else(similar) else { continue };
            let path = quoted(&format!("{}/{name}", file.app));
            if namespace == own {
                // If the file exists, its release, draft or variant is what is missing.
                return exact.is_none().then_some(path);
            }
            return Some(format!("-namespace={namespace} {path}"));
        }
        None
    }

    /// Returns the content of a release.
    pub(super) fn content(&self, file: &FileName, release: u64) -> Result<Vec<u8>, Failure> {
        let query = [("release", &*release.to_string())];
        body(self.call_file(Method::GET, ("file", file), &query, None)?)
    }

    /// Returns the contents of these releases, in their order.
    pub(super) fn contents<'s>(
        &'s self,
        releases: &'s [(FileName, u64)],
    ) -> impl Iterator<Item = Result<Vec<u8>, Failure>> + 's {
        let request = move |(file, release): &(FileName, u64)| {
            let release = release.to_string();
            let mut query = vec![("release", release.as_str())];
            query.extend((!file.variant.is_empty()).then_some(("variant", file.variant.as_str())));
            self.request(Method::GET, ("file", &file.path()), &query)
        };
        self.read_each(releases, request).map(|response| body(response?))
    }

    /// Returns all pages of the list of apps, or of the files of an app.
    pub(super) fn list(&self, kind: &str, app: &str) -> Result<Vec<Value>, Failure> {
        self.list_from(None, kind, app)
    }

    /// Like [`AppConfigApi::list`], if the response with the `first` page may have arrived already.
    fn list_from(
        &self,
        first: Option<ApiResponse>,
        kind: &str,
        app: &str,
    ) -> Result<Vec<Value>, Failure> {
        let flags = self.flags(&["deleted"]);
        let first = Cell::new(first);
        all_pages("after", |page| {
            let response = match first.take() {
                Some(response) => response,
                None => self.call(Method::GET, (kind, app), &[&flags[..], page].concat(), None)?,
            };
            if !self.is_filtered.get() && self.may_be_filtered(&response, app)? {
                self.is_filtered.set(true);
                self.agent.warn("files that the token may not read are left out; see -token");
            }
            Ok(response)
        })
    }

    /// Whether a list about an app, or about all apps, can lack files because of the token.
    fn may_be_filtered(&self, response: &ApiResponse, app: &str) -> Result<bool, Failure> {
        if response.header("X-Consul-Results-Filtered-By-ACLs").is_some() {
            return Ok(true);
        }
        // A request without a token is not told that rows were left out.
        let prefix = if app.is_empty() { String::new() } else { format!("{app}/") };
        Ok(response.status == StatusCode::OK
            && !self.agent.has_token()
            && response.header("X-Consul-Default-Acl-Policy") == Some("deny")
            && self.agent.denies_read("appconfig", &prefix, &[])?)
    }

    /// Returns the descriptions of all files of an app.
    pub(super) fn files(&self, app: &str) -> Result<Vec<FileDescription>, Failure> {
        convert(self.list("files", app)?)
    }

    /// Like [`AppConfigApi::files`], for each of these apps.
    pub(super) fn files_of_each(
        &self,
        apps: &[String],
    ) -> Result<Vec<Vec<FileDescription>>, Failure> {
        let flags = self.flags(&["deleted"]);
        let first_pages =
            self.read_each(apps, move |app| self.request(Method::GET, ("files", app), &flags));
        let whole = |(app, first): (&String, Result<ApiResponse, Failure>)| {
            convert(self.list_from(Some(first?), "files", app)?)
        };
        apps.iter().zip(first_pages).map(whole).collect()
    }

    /// Returns the whole history of a file, newest first.
    pub(super) fn history(&self, file: &FileName) -> Result<Vec<Value>, Failure> {
        all_pages("before", |page| self.call_file(Method::GET, ("history", file), page, None))
    }

    /// Returns the entry of the history for a release, unless it has been removed.
    pub(super) fn release(&self, file: &FileName, number: u64) -> Result<Option<Value>, Failure> {
        let query = [("before", &*number.saturating_add(1).to_string()), ("limit", "1")];
        let response = self.call_file(Method::GET, ("history", file), &query, None)?;
        if response.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let page: Vec<Value> = json(response)?;
        Ok(page.into_iter().find(|entry| entry["Release"] == number))
    }

    /// Like [`AppConfigApi::history`], with the fields that commands decide on.
    pub(super) fn releases(&self, file: &FileName) -> Result<Vec<Release>, Failure> {
        convert(self.history(file)?)
    }

    /// Returns the outcome of a change of a file. Prints the problems of a refused content under
    /// the name `label`.
    pub(super) fn outcome(
        &self,
        response: ApiResponse,
        file: &FileName,
        label: &str,
    ) -> Result<Value, Failure> {
        let refusal: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        if response.status == StatusCode::UNPROCESSABLE_ENTITY && refusal.is_object() {
            display::problems(label, &refusal["Problems"]);
            return Err("nothing was published; correct the content, or use -force".into());
        }
        let (Some(expected), Some(current)) =
            (refusal["Expected"].as_u64(), refusal["Current"].as_u64())
        else {
            return json(response);
        };
        let reason = match (expected, current) {
            (_, 0) => format!("{file} does not exist"),
            (0, _) => format!("{file} exists already, with release {current}"),
            _ => format!("{file} has release {current}, not {expected}"),
        };
        Err(format!("{reason}; nothing was changed; see {}", self.advice("history", file)).into())
    }

    /// Returns a command about a file that the user can copy. It addresses the same namespace and
    /// datacenter as the running one.
    pub(super) fn advice(&self, command: &str, file: &FileName) -> String {
        let mut words = vec![format!("muster appconfig {command}")];
        for name in ["datacenter", "namespace"] {
            words.extend(self.given.get(name).map(|value| format!("-{name}={}", quoted(value))));
        }
        if !file.variant.is_empty() {
            words.push(format!("-variant={}", quoted(&file.variant)));
        }
        words.push(quoted(&file.path()));
        words.join(" ")
    }
}

/// Returns the body of a response with status 200, or else the agent's reason.
pub(super) fn body(response: ApiResponse) -> Result<Vec<u8>, Failure> {
    match response.status {
        StatusCode::OK => Ok(response.body),
        _ if response.body.trim_ascii().is_empty() => Err(response.error().into()),
        _ => {
            let reason = String::from_utf8_lossy(response.body.trim_ascii());
            Err(format!("{reason}{}", response.advice()).into())
        }
    }
}

/// Whether a write has certainly not taken effect, and would fail again.
pub(super) fn is_refusal(response: &ApiResponse) -> bool {
    response.status.is_client_error() && response.status != StatusCode::TOO_MANY_REQUESTS
}

/// Like [`body`], and parses it.
pub(super) fn json<T: DeserializeOwned>(response: ApiResponse) -> Result<T, Failure> {
    Ok(parse(&body(response)?)?)
}

fn convert<T: DeserializeOwned>(items: Vec<Value>) -> Result<Vec<T>, Failure> {
    let converted = serde_json::from_value(Value::Array(items));
    converted.map_err(|error| format!("cannot parse the agent's response: {error}").into())
}

/// Joins the pages of a list. `parameter` is the one that continues it.
fn all_pages(
    parameter: &str,
    read: impl Fn(&QueryParams) -> Result<ApiResponse, Failure>,
) -> Result<Vec<Value>, Failure> {
    let mut items = Vec::new();
    let mut response = read(&[])?;
    loop {
        let next = response.header("X-Muster-Next").and_then(unescape);
        items.extend(json::<Vec<Value>>(response)?);
        let Some(next) = next else { return Ok(items) };
        response = read(&[(parameter, &next)])?;
    }
}

/// Decodes the value of a parameter.
fn unescape(value: &str) -> Option<String> {
    percent_decode_str(value).decode_utf8().ok().map(String::from)
}
