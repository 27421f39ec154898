//! An entry of the setting `watches`: a watch and its handler.

use std::time::Duration;

use cmdline::config_file::{LISTED_MAX, shortened};
use model::text::duration::GoDuration;
use model::text::remark::expected;
use model::text::suggest::nearest_key;
use reqwest::Url;
use serde_json::Value;

use super::spec::{WatchParameters, WatchSpec, object, switch, text, texts};

/// A watch that the agent itself runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchDefinition {
    /// The data to watch.
    pub spec: WatchSpec,
    /// The datacenter to ask, if it is not the agent's own.
    pub datacenter: Option<String>,
    /// ACL token for the watch's requests. If it is `None`, the tokens of the agent are used.
    pub token: Option<String>,
    /// Receives the data after each change.
    pub handler: WatchHandler,
}

/// The program or HTTP endpoint that receives a watch's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchHandler {
    /// A program with its arguments. With `shell`, a shell runs the words as one line.
    Program {
        /// The program and its arguments.
        words: Vec<String>,
        /// Whether a shell runs the words as one command line.
        shell: bool,
    },
    /// Sends an HTTP request.
    Http(WatchHttpCall),
}

/// HTTP request to send for each change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchHttpCall {
    /// Where the data is sent.
    pub url: Url,
    /// The HTTP method.
    pub method: String,
    /// Names and values of additional headers.
    pub headers: Vec<(String, String)>,
    /// Time limit of the request.
    pub timeout: Duration,
    /// Whether to accept every certificate.
    pub tls_skip_verify: bool,
}

/// Default time limit of an HTTP handler.
const CALL_MAX: Duration = Duration::from_secs(10);

/// The keys of watches of all types.
const KEYS: [&str; 18] = [
    "type",
    "datacenter",
    "namespace",
    "token",
    "handler_type",
    "handler",
    "args",
    "http_handler_config",
    "key",
    "prefix",
    "service",
    "tag",
    "passingonly",
    "state",
    "app",
    "name",
    "filter",
    "stale",
];

/// The keys of `http_handler_config`.
const CALL_KEYS: [&str; 5] = ["path", "method", "header", "timeout", "tls_skip_verify"];

impl WatchDefinition {
    /// Reads a watch from a configuration file. Unknown keys are errors.
    pub fn new(value: &Value) -> Result<Self, String> {
        let Value::Object(found) = value else {
            return Err(expected("an object", value));
        };
        let mut from = found.clone();
        from.retain(|_, value| !value.is_null());
        let hint = suggestion(&from, &KEYS);
        Self::read(from).map_err(|error| error + &hint)
    }

    fn read(mut from: WatchParameters) -> Result<Self, String> {
        let (datacenter, token) = (text(&mut from, "datacenter")?, text(&mut from, "token")?);
        let handler = handler(&mut from)?;
        Ok(Self { spec: WatchSpec::new(from)?, datacenter, token, handler })
    }
}

/// Returns the end of an error that corrects the first mistyped key, or an empty text. A mistyped
/// key often causes an error about a missing one.
fn suggestion(given: &WatchParameters, known: &[&'static str]) -> String {
    let mut unknown = given.keys().filter(|key| !known.contains(&key.as_str())).take(LISTED_MAX);
    let meant = |key: &String| {
        let meant = nearest_key(key, known.iter().copied())?;
        Some(format!("; did you mean \"{meant}\" instead of {:?}?", shortened(key)))
    };
    unknown.find_map(meant).unwrap_or_default()
}

fn handler(from: &mut WatchParameters) -> Result<WatchHandler, String> {
    let kind = text(from, "handler_type")?.unwrap_or_else(|| "script".to_owned());
    let line = text(from, "handler")?;
    let words = texts(from, "args")?;
    let call = object(from, "http_handler_config")?;
    let many = "Only one watch handler allowed".to_owned();
    match (kind.as_str(), line, words.is_empty(), call) {
        ("http", None, true, Some(call)) => {
            let hint = suggestion(&call, &CALL_KEYS);
            WatchHttpCall::new(call).map(WatchHandler::Http).map_err(|error| error + &hint)
        }
        ("http", None, true, None) => {
            Err("Handler type 'http' requires 'http_handler_config' to be set".to_owned())
        }
        ("script", Some(line), true, None) => {
            Ok(WatchHandler::Program { words: vec![line], shell: true })
        }
        ("script", None, false, None) => Ok(WatchHandler::Program { words, shell: false }),
        ("script", None, true, None) => Err("Must define a watch handler".to_owned()),
        ("script" | "http", ..) => Err(many),
        (other, ..) => Err(format!("Handler type '{other}' not recognized")),
    }
}

impl WatchHttpCall {
    fn new(mut from: WatchParameters) -> Result<Self, String> {
        let url =
            text(&mut from, "path")?.ok_or("http_handler_config requires 'path' to be set")?;
        let url = parse_url(&url)?;
        let timeout = match text(&mut from, "timeout")? {
            None => CALL_MAX,
            Some(text) => GoDuration::parse(&text)
                .map_err(|error| format!("http_handler_config.timeout: {error}"))?
                .to_std(),
        };
        let call = Self {
            url,
            method: text(&mut from, "method")?.unwrap_or_else(|| "POST".to_owned()),
            headers: headers(&mut from)?,
            timeout: if timeout.is_zero() { CALL_MAX } else { timeout },
            tls_skip_verify: switch(&mut from, "tls_skip_verify")?,
        };
        match from.keys().next() {
            None => Ok(call),
            Some(name) => Err(format!("http_handler_config.{name} is not known")),
        }
    }
}

/// Parses the URL of a handler. A URL without a host, such as `http://:9000/`, refers to this
/// machine. Errors do not quote the URL, because it may contain a password.
fn parse_url(text: &str) -> Result<Url, String> {
    let (scheme, rest) = match text.split_once("://") {
        Some((scheme @ ("http" | "https"), rest)) => (scheme, rest),
        _ => {
            return Err(
                "http_handler_config.path: expected a URL that begins with http:// or https://"
                    .to_owned(),
            );
        }
    };
    let host = if rest.starts_with(':') { "localhost" } else { "" };
    Url::parse(&format!("{scheme}://{host}{rest}"))
        .map_err(|error| format!("http_handler_config.path is not a URL: {error}"))
}

/// Reads `header`: a list of values for each name.
fn headers(from: &mut WatchParameters) -> Result<Vec<(String, String)>, String> {
    let mut found = object(from, "header")?.unwrap_or_default();
    let names: Vec<String> = found.keys().cloned().collect();
    let mut all = Vec::new();
    for name in names {
        let values = texts(&mut found, &name)?;
        all.extend(values.into_iter().map(|value| (name.clone(), value)));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn urls_without_a_host_point_to_this_machine() {
        for (text, url) in [
            ("http://:9000/hook", "http://localhost:9000/hook"),
            ("https://:9000", "https://localhost:9000/"),
            ("http://h/?next=http://:80/", "http://h/?next=http://:80/"),
        ] {
            assert_eq!(parse_url(text).map(String::from).as_deref(), Ok(url), "{text}");
        }
        for text in ["ftp://h/", "h:80", "http://", "/hook"] {
            parse_url(text).expect_err(text);
        }
    }

    #[test]
    fn handlers_are_programs_lines_or_requests() {
        let with = |more: Value| {
            let mut all = json!({"type": "key", "key": "a"});
            let more = more.as_object().expect("an object").clone();
            all.as_object_mut().expect("an object").extend(more);
            WatchDefinition::new(&all).map(|definition| definition.handler)
        };
        let program = |words: &[&str], shell| WatchHandler::Program {
            words: words.iter().map(|word| (*word).to_owned()).collect(),
            shell,
        };
        assert_eq!(with(json!({"args": ["a", "b c"]})), Ok(program(&["a", "b c"], false)));
        assert_eq!(with(json!({"args": ["a"], "token": null})), Ok(program(&["a"], false)));
        assert_eq!(with(json!({"args": "a"})), Ok(program(&["a"], false)));
        assert_eq!(with(json!({"handler": "a b"})), Ok(program(&["a b"], true)));
        let call = json!({"handler_type": "http", "http_handler_config": {"path": "http://h/x",
            "method": "PUT", "timeout": "5s", "header": {"A": ["1", "2"]}}});
        let expected = WatchHttpCall {
            url: Url::parse("http://h/x").expect("a URL"),
            method: "PUT".to_owned(),
            headers: vec![("A".into(), "1".into()), ("A".into(), "2".into())],
            timeout: Duration::from_secs(5),
            tls_skip_verify: false,
        };
        assert_eq!(with(call), Ok(WatchHandler::Http(expected.clone())));
        let listed = json!({"handler_type": "http", "http_handler_config": [{"path": "http://h/x",
            "method": "PUT", "timeout": "5s", "header": [{"A": ["1", "2"]}]}]});
        assert_eq!(with(listed), Ok(WatchHandler::Http(expected)), "as tools turn HCL into JSON");
        for secret in [
            json!({"args": ["a"], "token": ["s3cret"]}),
            json!({"handler_type": "http", "http_handler_config": "s3cret"}),
            json!({"handler_type": "http", "http_handler_config": {"path": "http:s3cret@h"}}),
            json!({"handler_type": "http",
                "http_handler_config": {"path": "http://h", "header": ["s3cret"]}}),
            json!({"handler_type": "http", "http_handler_config": {"path": "http://h:s3cret/"}}),
        ] {
            let error = with(secret).expect_err("a mistake");
            assert!(!error.contains("s3cret"), "{error}");
        }
        for (more, said) in [
            (json!({}), "Must define a watch handler"),
            (json!({"args": ["a"], "handler": "b"}), "Only one watch handler allowed"),
            (
                json!({"handler_type": "http"}),
                "Handler type 'http' requires 'http_handler_config' to be set",
            ),
            (json!({"handler_type": "x"}), "Handler type 'x' not recognized"),
            (json!({"args": ["a"], "prefix": "b"}), "Invalid parameters: [prefix]"),
            (
                json!({"handler_type": "http", "http_handler_config": {}}),
                "http_handler_config requires 'path' to be set",
            ),
        ] {
            assert_eq!(with(more).expect_err("a mistake"), said);
        }
    }
}
