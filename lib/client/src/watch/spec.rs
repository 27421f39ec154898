//! The data that can be watched. Converts a watch's parameters to an HTTP request, and the response
//! to the data for the handler.

use cmdline::config_file::LISTED_MAX;
use model::row::Status;
use model::text::remark::expected;
use serde_json::{Map, Value, json};

/// Parameters by name, from flags or files.
pub type WatchParameters = Map<String, Value>;

/// Why a request returned no data.
#[derive(Debug, PartialEq, Eq)]
pub enum WatchError {
    /// A later attempt may succeed.
    Temporary(String),
    /// No later attempt can succeed.
    Permanent(String),
}

/// A watch: the request to send, and how to convert its response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchSpec {
    /// Path of the request, escaped.
    pub path: String,
    /// Query parameters, except `index`, `wait` and `dc`.
    pub query: Vec<(&'static str, String)>,
    shape: Shape,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// One entry of the KV store.
    Pair,
    /// A list of KV entries.
    Pairs,
    /// A list of events. The handler gets only the events that it has not received before.
    Events,
    /// A list of releases. Each request asks for those that the handler has not received yet.
    Releases,
    /// A service of the agent. It has a hash of its content in place of an index.
    AgentService,
    /// Any other response, passed on unchanged.
    Answer,
}

impl WatchSpec {
    /// Reads the parameters of a watch. Unknown parameters are errors. If Consul has the same
    /// error, its text is the same, too.
    pub fn new(mut parameters: WatchParameters) -> Result<Self, String> {
        let from = &mut parameters;
        let kind = text(from, "type")?.ok_or("Watch type must be specified")?;
        let mut query = Vec::new();
        let (path, shape) = match kind.as_str() {
            "key" => {
                let key = text(from, "key")?.ok_or("Must specify a single key to watch")?;
                (crate::path("/v1/kv", without_slash(&key)), Shape::Pair)
            }
            "keyprefix" => {
                let prefix =
                    text(from, "prefix")?.ok_or("Must specify a single prefix to watch")?;
                query.push(("recurse", String::new()));
                (crate::path("/v1/kv", without_slash(&prefix)), Shape::Pairs)
            }
            "services" | "nodes" => {
                filter(from, &mut query)?;
                (crate::path("/v1/catalog", &kind), Shape::Answer)
            }
            "service" => {
                let service =
                    text(from, "service")?.ok_or("Must specify a single service to watch")?;
                query.extend(texts(from, "tag")?.into_iter().map(|tag| ("tag", tag)));
                if switch(from, "passingonly")? {
                    query.push(("passing", "1".to_owned()));
                }
                filter(from, &mut query)?;
                (crate::path("/v1/health/service", &service), Shape::Answer)
            }
            "checks" => {
                let (service, state) = (text(from, "service")?, text(from, "state")?);
                filter(from, &mut query)?;
                // Reject unknown states. No check ever has such a state, so the watch would wait
                // forever.
                if let Some(state) = &state
                    && state != "any"
                    && Status::parse(state).is_none()
                {
                    return Err(format!(
                        "state {state:?} is not one of \"any\", \"passing\", \"warning\", \"critical\""
                    ));
                }
                let path = match (&service, &state) {
                    (Some(_), Some(_)) => {
                        return Err("Cannot specify service and state".to_owned());
                    }
                    (Some(service), None) => crate::path("/v1/health/checks", service),
                    (None, state) => {
                        crate::path("/v1/health/state", state.as_deref().unwrap_or("any"))
                    }
                };
                (path, Shape::Answer)
            }
            "connect_roots" => ("/v1/agent/connect/ca/roots".to_owned(), Shape::Answer),
            "connect_leaf" => {
                let service = text(from, "service")?.ok_or("Must specify a service to watch")?;
                (crate::path("/v1/agent/connect/ca/leaf", &service), Shape::Answer)
            }
            "agent_service" => {
                let id = text(from, "service_id")?.ok_or("Must specify a service_id to watch")?;
                (crate::path("/v1/agent/service", &id), Shape::AgentService)
            }
            "approvals" => ("/v1/appconfig/approvals".to_owned(), Shape::Answer),
            "appconfig" => {
                query.extend(text(from, "app")?.map(|app| ("app", app)));
                query.extend(text(from, "name")?.map(|name| ("name", name)));
                ("/v1/appconfig/releases".to_owned(), Shape::Releases)
            }
            "event" => {
                query.extend(text(from, "name")?.map(|name| ("name", name)));
                ("/v1/event/list".to_owned(), Shape::Events)
            }
            _ => return Err(format!("Unsupported watch type: {kind}")),
        };
        if shape != Shape::Events && switch(from, "stale")? {
            query.push(("stale", String::new()));
        }
        if shape != Shape::Events {
            query.extend(text(from, "namespace")?.map(|namespace| ("ns", namespace)));
        }
        if !parameters.is_empty() {
            let mut names: Vec<&str> = parameters.keys().map(String::as_str).collect();
            names.sort_unstable();
            if names.len() > LISTED_MAX {
                names.truncate(LISTED_MAX);
                names.push("…");
            }
            return Err(format!("Invalid parameters: [{}]", names.join(" ")));
        }
        Ok(Self { path, query, shape })
    }

    /// Returns whether this is a watch of user events.
    pub fn is_of_events(&self) -> bool {
        self.shape == Shape::Events
    }

    /// Returns whether this is a watch of the releases of configuration files.
    pub fn is_of_releases(&self) -> bool {
        self.shape == Shape::Releases
    }

    /// Returns whether this watch waits with a hash, and not with an index.
    pub fn uses_hash(&self) -> bool {
        self.shape == Shape::AgentService
    }

    /// Returns the index and the data of the agent's response. An `index` of 0 means that the
    /// response has no index.
    pub fn answered(
        &self,
        status: u16,
        index: u64,
        body: &[u8],
    ) -> Result<(u64, Value), WatchError> {
        let found = match status {
            200 => Some(serde_json::from_slice(body).map_err(|error| {
                WatchError::Temporary(format!("cannot parse the agent's response: {error}"))
            })?),
            404 if index > 0 => None,
            // The service may still be registered.
            404 if self.uses_hash() => None,
            _ => {
                let text = String::from_utf8_lossy(body);
                let why = format!("Unexpected response code: {status} ({})", text.trim());
                let forever = (400..500).contains(&status) && status != 429;
                return Err(if forever {
                    WatchError::Permanent(why)
                } else {
                    WatchError::Temporary(why)
                });
            }
        };
        if index == 0 && !self.uses_hash() {
            let why = "the response has no X-Consul-Index, so it cannot be watched".to_owned();
            return Err(WatchError::Permanent(why));
        }
        Ok((index, self.data(found).map_err(WatchError::Permanent)?))
    }

    /// Returns the data for the handler. For the KV store, this is the object that Consul's Go
    /// client creates from the agent's JSON. For everything else, it is the agent's JSON. `answer`
    /// is `None` if the agent found nothing.
    fn data(&self, answer: Option<Value>) -> Result<Value, String> {
        match (self.shape, answer) {
            (Shape::Pair | Shape::Pairs | Shape::AgentService, None) => Ok(Value::Null),
            (Shape::Answer | Shape::Events | Shape::Releases, None) => {
                Err("the agent has no data at this path".to_owned())
            }
            (Shape::Pair, Some(Value::Array(mut pairs))) if pairs.len() == 1 => {
                Ok(pairs.pop().map_or(Value::Null, pair))
            }
            (Shape::Pairs, Some(Value::Array(pairs))) => Ok(pairs.into_iter().map(pair).collect()),
            (Shape::Answer | Shape::Releases | Shape::AgentService, Some(answer)) => Ok(answer),
            (Shape::Events, Some(events @ Value::Array(_))) => Ok(events),
            (Shape::Events, Some(_)) => {
                Err("the agent's response is not a list of events".to_owned())
            }
            (_, Some(_)) => Err("the agent's response is not a list of keys".to_owned()),
        }
    }
}

/// Returns an entry with all fields, in the order of Consul's Go client.
fn pair(mut found: Value) -> Value {
    let mut take = |name: &str| found.get_mut(name).map(Value::take).unwrap_or_default();
    let mut pair = json!({
        "Key": take("Key"),
        "CreateIndex": take("CreateIndex"),
        "ModifyIndex": take("ModifyIndex"),
        "LockIndex": take("LockIndex"),
        "Flags": take("Flags"),
        "Value": take("Value"),
        "Session": match take("Session") {
            Value::Null => json!(""),
            session => session,
        },
    });
    if let namespace @ Value::String(_) = take("Namespace") {
        pair["Namespace"] = namespace;
    }
    pair
}

fn without_slash(key: &str) -> &str {
    key.strip_prefix('/').unwrap_or(key)
}

fn filter(
    from: &mut WatchParameters,
    query: &mut Vec<(&'static str, String)>,
) -> Result<(), String> {
    query.extend(text(from, "filter")?.map(|filter| ("filter", filter)));
    Ok(())
}

/// Removes a text parameter and returns it. An empty text counts as absent.
pub(super) fn text(from: &mut WatchParameters, name: &str) -> Result<Option<String>, String> {
    match from.remove(name) {
        None => Ok(None),
        Some(Value::String(text)) => Ok(Some(text).filter(|text| !text.is_empty())),
        Some(other) => Err(format!("{name}: {}", expected("a string", &other))),
    }
}

/// Removes a list of texts and returns it. A single text counts as a list with one element.
pub(super) fn texts(from: &mut WatchParameters, name: &str) -> Result<Vec<String>, String> {
    let wrong =
        |other: &Value| format!("{name}: {}", expected("a string or a list of strings", other));
    match from.remove(name) {
        None => Ok(Vec::new()),
        Some(Value::String(text)) => Ok(vec![text]),
        Some(Value::Array(list)) => list
            .iter()
            .map(|item| item.as_str().map(str::to_owned).ok_or_else(|| wrong(item)))
            .collect(),
        Some(other) => Err(wrong(&other)),
    }
}

/// Removes an object and returns it. The objects of a list are merged, because HCL joins repeated
/// blocks to a list, and tools that convert HCL to JSON put even a single block into a list.
pub(super) fn object(
    from: &mut WatchParameters,
    name: &str,
) -> Result<Option<WatchParameters>, String> {
    let wrong = |other: &Value| Err(format!("{name}: {}", expected("an object", other)));
    match from.remove(name) {
        None => Ok(None),
        Some(Value::Object(found)) => Ok(Some(found)),
        Some(Value::Array(list)) => {
            let mut merged = WatchParameters::new();
            for block in list {
                match block {
                    Value::Object(found) => merged.extend(found),
                    other => return wrong(&other),
                }
            }
            Ok(Some(merged))
        }
        Some(other) => wrong(&other),
    }
}

/// Removes a boolean and returns it. The boolean may be written as a text.
pub(super) fn switch(from: &mut WatchParameters, name: &str) -> Result<bool, String> {
    match from.remove(name) {
        None => Ok(false),
        Some(Value::Bool(on)) => Ok(on),
        Some(other) => {
            let on = other.as_str().and_then(cmdline::flags::parse_bool);
            on.ok_or_else(|| format!("{name}: {}", expected("true or false", &other)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(parameters: Value) -> Result<WatchSpec, String> {
        let Value::Object(parameters) = parameters else { panic!("an object") };
        WatchSpec::new(parameters)
    }

    #[test]
    fn each_type_has_its_own_request() {
        for (parameters, path, query) in [
            (json!({"type": "key", "key": "/a/b"}), "kv/a/b", vec![]),
            (json!({"type": "keyprefix", "prefix": "a"}), "kv/a", vec![("recurse", "")]),
            (json!({"type": "keyprefix", "prefix": "a//"}), "kv/a%2F%2F", vec![("recurse", "")]),
            (json!({"type": "services", "stale": true}), "catalog/services", vec![("stale", "")]),
            (json!({"type": "nodes", "filter": "x"}), "catalog/nodes", vec![("filter", "x")]),
            (
                json!({"type": "service", "service": "w", "tag": ["a", "b"], "passingonly": "true"}),
                "health/service/w",
                vec![("tag", "a"), ("tag", "b"), ("passing", "1")],
            ),
            (json!({"type": "checks"}), "health/state/any", vec![]),
            (json!({"type": "checks", "state": "warning"}), "health/state/warning", vec![]),
            (json!({"type": "checks", "service": "w"}), "health/checks/w", vec![]),
            (json!({"type": "connect_roots"}), "agent/connect/ca/roots", vec![]),
            (json!({"type": "connect_leaf", "service": "w"}), "agent/connect/ca/leaf/w", vec![]),
            (json!({"type": "agent_service", "service_id": "w1"}), "agent/service/w1", vec![]),
            (json!({"type": "event"}), "event/list", vec![]),
            (json!({"type": "event", "name": "a"}), "event/list", vec![("name", "a")]),
        ] {
            let spec = spec(parameters.clone()).unwrap_or_else(|error| panic!("{error}"));
            assert_eq!(spec.path, format!("/v1/{path}"), "{parameters}");
            let found: Vec<_> =
                spec.query.iter().map(|(name, value)| (*name, value.as_str())).collect();
            assert_eq!(found, query, "{parameters}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (parameters, said) in [
            (json!({}), "Watch type must be specified"),
            (json!({"type": "x"}), "Unsupported watch type: x"),
            (json!({"type": "key"}), "Must specify a single key to watch"),
            (json!({"type": "keyprefix"}), "Must specify a single prefix to watch"),
            (json!({"type": "service"}), "Must specify a single service to watch"),
            (json!({"type": "key", "key": "a", "tag": "t"}), "Invalid parameters: [tag]"),
            (
                json!({"type": "key", "key": 1}),
                "key: expected a string, got a number; put it in quotes",
            ),
            (
                json!({"type": "checks", "state": "Critical"}),
                "state \"Critical\" is not one of \"any\", \"passing\", \"warning\", \"critical\"",
            ),
            (json!({"type": "event", "stale": true}), "Invalid parameters: [stale]"),
            (
                json!({"type": "checks", "service": "a", "state": "any"}),
                "Cannot specify service and state",
            ),
        ] {
            assert_eq!(spec(parameters).expect_err("a mistake"), said);
        }
    }

    #[test]
    fn responses_contain_data_or_an_error() {
        let key = spec(json!({"type": "key", "key": "a"})).expect("valid");
        assert_eq!(key.answered(404, 7, b""), Ok((7, Value::Null)));
        let later = |why: &str| Err(WatchError::Temporary(why.to_owned()));
        let never = |why: &str| Err(WatchError::Permanent(why.to_owned()));
        let code = "Unexpected response code";
        assert_eq!(key.answered(500, 0, b"No\n"), later(&format!("{code}: 500 (No)")));
        assert_eq!(key.answered(429, 0, b""), later(&format!("{code}: 429 ()")));
        assert_eq!(key.answered(403, 0, b"no"), never(&format!("{code}: 403 (no)")));
        let why = "the response has no X-Consul-Index, so it cannot be watched";
        assert_eq!(key.answered(200, 0, b"[]"), never(why));
        assert!(matches!(key.answered(200, 7, b"["), Err(WatchError::Temporary(_))));
    }

    #[test]
    fn pairs_look_as_those_of_the_go_client() {
        let key = spec(json!({"type": "key", "key": "a"})).expect("valid");
        let found = json!([{"LockIndex": 1, "Key": "a", "Flags": 18_446_744_073_709_551_615_u64,
            "Value": null, "CreateIndex": 4, "ModifyIndex": 5}]);
        let data = key.data(Some(found)).expect("a pair").to_string();
        assert_eq!(
            data,
            r#"{"Key":"a","CreateIndex":4,"ModifyIndex":5,"LockIndex":1,"Flags":18446744073709551615,"Value":null,"Session":""}"#
        );
        assert_eq!(key.data(None), Ok(Value::Null));
        let prefix = spec(json!({"type": "keyprefix", "prefix": "a"})).expect("valid");
        assert_eq!(prefix.data(None), Ok(Value::Null));
    }
}
