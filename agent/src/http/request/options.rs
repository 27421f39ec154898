//! Parses the options that all requests share: datacenter, token, consistency and wait.

use std::time::Duration;

use http::header::{AUTHORIZATION, HeaderMap, HeaderName};
use model::rpc::{ClientProtocol, Consistency, Op, Request};
use model::text::duration::{GoDuration, quote};
use model::{LogIndex, Name};

use super::params::{QueryParams, parse_u64};
use crate::http::error::ApiError;

/// A blocking read waits up to a sixteenth longer than the client asked for. So reads that began
/// together do not end together (Consul API docs, "Blocking Queries").
pub(crate) const JITTER_FRACTION: u32 = 16;

thread_local! {
    // Each request clones this name several times. Each thread has its own copy, because
    // threads that change the reference count of the same name slow each other down.
    static EMPTY: Name = "".into();
}

/// Returns the empty name, without allocation.
pub(crate) fn empty_name() -> Name {
    EMPTY.with(Name::clone)
}

/// Converts a text to a name, without allocation if it is empty.
pub(crate) fn name(text: &str) -> Name {
    if text.is_empty() { empty_name() } else { text.into() }
}

/// Options of a request: where to send it, how fresh the answer must be, and how long to wait.
#[derive(Debug, Clone)]
pub struct Options {
    /// Datacenter to ask; empty for ours.
    pub dc: Name,
    /// Namespace of the data.
    pub namespace: Name,
    /// Secret of the caller's token; empty for an anonymous caller.
    pub token: Name,
    /// Consistency mode.
    pub consistency: Consistency,
    /// Whether the request specifies a consistency mode. If so, `discovery_max_stale` does not
    /// apply.
    pub mode_named: bool,
    /// Maximum age of a stale answer. If the answer is older, the leader is asked.
    pub max_stale: Option<Duration>,
    /// For a blocking read: wait until the index of the data is above this one.
    pub min_index: LogIndex,
    /// Longest wait of a blocking read, without jitter.
    pub wait: Duration,
    /// Longest time to wait for a leader.
    pub hold: Duration,
}

impl Options {
    /// Builds the request to the servers. `jitter` is added to the wait.
    pub(crate) fn request(&self, op: Op, jitter: Duration, trace_id: u64) -> Request {
        let wait_ms =
            if self.min_index == LogIndex::ZERO { 0 } else { rt::millis(self.wait + jitter) };
        Request {
            token: Name::clone(&self.token),
            dc: Name::clone(&self.dc),
            namespace: Name::clone(&self.namespace),
            consistency: self.consistency,
            min_index: self.min_index,
            wait_ms,
            hold_ms: rt::millis(self.hold),
            retry: None,
            trace_id,
            op,
            client: None,
            protocol: ClientProtocol::HTTP,
            known: None,
            agent: None,
            if_index: None,
            is_for_server: false,
        }
    }
}

/// Returns the token from the parameter, the header `X-Consul-Token` or the bearer authorization:
/// the first that is not empty.
pub(crate) fn token(params: &QueryParams, headers: &HeaderMap) -> Name {
    static TOKEN: HeaderName = HeaderName::from_static("x-consul-token");
    let given = params.text("token");
    if !given.is_empty() {
        return given.as_ref().into();
    }
    let header = |name: &HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(token) = header(&TOKEN).filter(|token| !token.is_empty()) {
        return token.into();
    }
    let mut words = header(&AUTHORIZATION).unwrap_or("").split_ascii_whitespace();
    match words.next() {
        Some(scheme) if scheme.eq_ignore_ascii_case("bearer") => name(words.next().unwrap_or("")),
        _ => empty_name(),
    }
}

/// Parses `index`; 0 if it is absent.
pub(crate) fn min_index(params: &QueryParams) -> Result<LogIndex, ApiError> {
    let text = params.text("index");
    if text.is_empty() {
        return Ok(LogIndex::ZERO);
    }
    parse_u64(&text).map(LogIndex).ok_or_else(|| ApiError::BadRequest("Invalid index".into()))
}

/// Parses `wait`, at most `max`. Returns `default` if the parameter is absent or not positive.
pub(crate) fn wait(
    params: &QueryParams,
    default: Duration,
    max: Duration,
) -> Result<Duration, ApiError> {
    let text = params.text("wait");
    if text.is_empty() {
        return Ok(default.min(max));
    }
    let wait = GoDuration::parse(&text)
        .map_err(|_| ApiError::BadRequest("Invalid wait time".into()))?
        .to_std();
    Ok(if wait.is_zero() { default } else { wait }.min(max))
}

/// Returns the consistency mode, whether the request specifies it, and `max_stale`.
pub(crate) fn consistency(
    params: &QueryParams,
) -> Result<(Consistency, bool, Option<Duration>), ApiError> {
    let bad = |text: &str| Err(ApiError::BadRequest(text.into()));
    let (stale, consistent) = (params.has("stale"), params.has("consistent"));
    let leader = params.has("leader");
    let text = params.text("max_stale");
    let mut max_stale = None;
    if !text.is_empty() {
        match GoDuration::parse(&text) {
            Ok(limit) => max_stale = Some(limit.to_std()).filter(|limit| !limit.is_zero()),
            Err(_) => return bad(&format!("Invalid max_stale value {}", quote(&text))),
        }
    }
    // `max_stale` implies `stale`.
    let stale = stale || max_stale.is_some();
    if stale && consistent {
        return bad("Cannot specify ?stale with ?consistent, conflicting semantics.");
    }
    if params.has("cached") && consistent {
        return bad("Cannot specify ?cached with ?consistent, conflicting semantics.");
    }
    let mode = match (stale, consistent) {
        (true, _) => Consistency::Stale,
        (_, true) => Consistency::Consistent,
        _ => Consistency::Default,
    };
    Ok((mode, stale || consistent || leader, max_stale))
}

/// Rejects a `Cache-Control` header with an invalid number in `max-age` or `stale-if-error`. As in
/// Consul, the number may have a sign but no quotes, and a directive without `=` is skipped.
pub(crate) fn cache_control(headers: &HeaderMap) -> Result<(), ApiError> {
    let Some(value) = headers.get(http::header::CACHE_CONTROL) else { return Ok(()) };
    let text = String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase();
    let readable = text.split(',').all(|directive| match directive.trim().split_once('=') {
        Some(("max-age" | "stale-if-error", seconds)) => seconds.parse::<i64>().is_ok(),
        _ => true,
    });
    if readable {
        Ok(())
    } else {
        Err(ApiError::BadRequest("Invalid Cache-Control header.".into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(query: &str) -> QueryParams {
        QueryParams::parse(Some(query)).expect("decodable")
    }

    #[test]
    fn waits_are_defaulted_and_capped() {
        let (default, max) = (Duration::from_secs(300), Duration::from_secs(600));
        for (query, seconds) in [
            ("", 300),
            ("wait=", 300),
            ("wait=0", 300),
            ("wait=-5s", 300),
            ("wait=10s", 10),
            ("wait=11m", 600),
        ] {
            assert_eq!(wait(&params(query), default, max), Ok(Duration::from_secs(seconds)));
        }
        for query in ["wait=abc", "wait=10", "wait=1d"] {
            let error = wait(&params(query), default, max).expect_err(query);
            assert_eq!(error, ApiError::BadRequest("Invalid wait time".into()));
        }
    }

    #[test]
    fn modes_and_their_conflicts() {
        for (query, mode, named) in [
            ("", Consistency::Default, false),
            ("leader", Consistency::Default, true),
            ("stale=false", Consistency::Stale, true),
            ("consistent", Consistency::Consistent, true),
            ("max_stale=5s", Consistency::Stale, true),
            ("max_stale=0s", Consistency::Default, false),
            ("max_stale=0s&consistent", Consistency::Consistent, true),
        ] {
            let (found, is_named, _) = consistency(&params(query)).expect(query);
            assert_eq!((found, is_named), (mode, named), "{query}");
        }
        for (query, text) in [
            ("stale&consistent", "Cannot specify ?stale with ?consistent, conflicting semantics."),
            (
                "max_stale=1s&consistent&cached",
                "Cannot specify ?stale with ?consistent, conflicting semantics.",
            ),
            (
                "cached&consistent",
                "Cannot specify ?cached with ?consistent, conflicting semantics.",
            ),
            ("max_stale=x", "Invalid max_stale value \"x\""),
        ] {
            let error = consistency(&params(query)).expect_err(query);
            assert_eq!(error.to_string(), text);
        }
    }

    #[test]
    fn the_first_token_that_is_not_empty_wins() {
        let mut headers = HeaderMap::new();
        assert_eq!(&*token(&params(""), &headers), "");
        headers.insert("authorization", "bEaReR c d".parse().expect("valid"));
        assert_eq!(&*token(&params("token="), &headers), "c");
        headers.insert("x-consul-token", "b".parse().expect("valid"));
        assert_eq!(&*token(&params(""), &headers), "b");
        assert_eq!(&*token(&params("token=a"), &headers), "a");
        headers.clear();
        headers.insert("authorization", "Basic c".parse().expect("valid"));
        assert_eq!(&*token(&params(""), &headers), "");
    }

    #[test]
    fn cache_control_must_be_readable() {
        let mut headers = HeaderMap::new();
        for (value, readable) in [
            ("max-age=5, must-revalidate", true),
            ("no-cache", true),
            ("stale-if-error=60", true),
            ("max-age", true),
            ("max-age=-1", true),
            ("MAX-AGE=x", false),
            ("max-age=", false),
            ("no-cache, max-age=\"1\"", false),
            ("stale-if-error=x", false),
        ] {
            headers.insert("cache-control", value.parse().expect("valid"));
            assert_eq!(cache_control(&headers).is_ok(), readable, "{value}");
        }
    }
}
