//! A response that has arrived whole.

use model::command::Rejection;
use model::rpc::{FailureKind, RpcError};
use reqwest::StatusCode;
use reqwest::header::{self, HeaderMap};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{ApiError, ApiResult};

/// Parts of the texts with which Consul reports a broken connection to a server.
/// Their common beginning, `rpc error making call`, is no sign: Consul puts it before refusals too.
const BROKEN_TEXTS: [&str; 9] = [
    "leadership lost while committing log",
    "rpc error getting client",
    "rpc error making call: EOF",
    "rpc error making call: stream closed",
    "rpc error making call: session shutdown",
    "i/o deadline reached",
    "i/o timeout",
    "connection reset by peer",
    "broken pipe",
];

/// Part of the text with which Consul, and a cluster without namespaces, refuse a namespace.
const NO_NAMESPACES: &str = "Namespaces are a Consul Enterprise feature";

/// Response of the agent, with its whole body.
pub struct ApiResponse {
    /// The HTTP status.
    pub status: StatusCode,
    /// Value of `X-Consul-Index`, or 0 if the header is missing.
    pub index: u64,
    headers: HeaderMap,
    /// The whole body.
    pub body: Vec<u8>,
}

impl ApiResponse {
    pub(super) fn new(status: StatusCode, headers: HeaderMap, body: Vec<u8>) -> Self {
        let mut response = Self { status, index: 0, headers, body };
        if status.is_redirection() {
            let to = response.headers.get(header::LOCATION);
            let to =
                to.map_or("an unknown URL".into(), |to| String::from_utf8_lossy(to.as_bytes()));
            response.body = format!("redirected to {to}, which is not followed").into_bytes();
        } else if let Some(Ok(index)) = response.header("X-Consul-Index").map(str::parse) {
            response.index = index;
        }
        response
    }

    /// Returns the value of a header, if the response has it.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns whether the response lacks something that the token may not read.
    pub fn is_filtered(&self) -> bool {
        self.header("X-Consul-Results-Filtered-By-ACLs") == Some("true")
    }

    /// Returns the response if its status is 200.
    pub fn accepted(self) -> ApiResult<Self> {
        if self.status == StatusCode::OK { Ok(self) } else { Err(self.error()) }
    }

    /// Returns the body if the status is 200, and `None` if it is 404.
    pub fn found(&self) -> ApiResult<Option<&[u8]>> {
        match self.status {
            StatusCode::OK => Ok(Some(self.body.as_slice())),
            StatusCode::NOT_FOUND => Ok(None),
            _ => Err(self.error()),
        }
    }

    /// Parses the body if the status is 200.
    pub fn json<T: DeserializeOwned>(&self) -> ApiResult<T> {
        self.optional()?.ok_or_else(|| self.error())
    }

    /// Like [`ApiResponse::json`], but returns `None` for the status 404.
    pub fn optional<T: DeserializeOwned>(&self) -> ApiResult<Option<T>> {
        self.found()?.map(parse).transpose().map_err(ApiError::Malformed)
    }

    /// Parses the body as a list. The status 404 means that the list is empty.
    pub fn list<T: DeserializeOwned>(&self) -> ApiResult<Vec<T>> {
        self.optional().map(Option::unwrap_or_default)
    }

    /// Returns the error for a status that the caller does not expect, in the wording of Consul's Go
    /// client.
    pub fn error(&self) -> ApiError {
        // A list of errors has a line for each, but a command prints its error as one line.
        let text = String::from_utf8_lossy(&self.body).replace("\n\t* ", " * ");
        let advice = self.advice();
        let code = self.status.as_u16();
        let text = format!("Unexpected response code: {code} ({}){advice}", text.trim());

        match self.failure() {
            FailureKind::NoLeader => ApiError::NoLeader(text),
            kind if kind.is_temporary() => ApiError::Unavailable(text),
            _ => ApiError::Refused(self.status, text),
        }
    }

    /// Returns what a user can do about this response, as the end of its error; often nothing. Consul's API
    /// has no codes for errors, so the body decides.
    pub fn advice(&self) -> &'static str {
        let text = String::from_utf8_lossy(&self.body);

        if text.contains(NO_NAMESPACES) {
            "; create it with muster namespace create"
        } else if text.trim() == RpcError::AclNotFound.to_string() {
            "; give the SecretID of a current token, not its AccessorID"
        } else {
            ""
        }
    }

    /// Replaces Consul's refusal of all namespaces by the text for a missing one.
    pub(super) fn name_missing_namespace(&mut self, namespace: &str) {
        if self.status == StatusCode::BAD_REQUEST
            && String::from_utf8_lossy(&self.body).contains(NO_NAMESPACES)
        {
            let error = RpcError::Rejected(Rejection::missing_namespace(namespace));
            self.body = error.to_string().into_bytes();
        }
    }

    /// Whether the request has failed for a reason that says nothing about the request itself.
    pub(super) fn is_unavailable(&self) -> bool {
        self.failure().is_temporary()
    }

    /// Returns what has failed, if this response is an error.
    fn failure(&self) -> FailureKind {
        let named = self.header(FailureKind::HEADER).and_then(FailureKind::named);
        named.unwrap_or_else(|| match self.status.as_u16() {
            429 => FailureKind::Limited,
            500 => failure_in(&String::from_utf8_lossy(&self.body)),
            502..=504 => FailureKind::Broken,
            _ => FailureKind::Refused,
        })
    }
}

/// Returns the failure that the body of a response with status 500 reports. Consul
/// sends this status for outages and for invalid requests, and no header that tells them apart.
fn failure_in(text: &str) -> FailureKind {
    let outages = [
        RpcError::NoLeader,
        RpcError::NoServers,
        RpcError::NoPathToDatacenter,
        RpcError::NotReady,
        RpcError::remote_outage(),
    ];
    // Consul may put other text around its errors.
    match outages.iter().find(|outage| text.contains(&outage.to_string())) {
        Some(outage) => outage.kind(),
        None if BROKEN_TEXTS.iter().any(|part| text.contains(part)) => FailureKind::Broken,
        None => FailureKind::Refused,
    }
}

/// Parses JSON from the agent.
pub fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    serde_json::from_slice(body)
        .map_err(|error| format!("cannot parse the agent's response: {error}"))
}

/// Returns the id from the response to a request that has created something.
pub fn created_id(body: &[u8]) -> Result<String, String> {
    #[derive(Deserialize)]
    struct Created {
        #[serde(rename = "ID")]
        id: String,
    }
    Ok(parse::<Created>(body)?.id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_leader_is_told_from_other_errors() {
        for (status, body, has_no_leader) in [
            (500, "No cluster leader", true),
            (500, "rpc error making call: No cluster leader", true),
            (500, "No known Consul servers", false),
            (400, "invalid name \"No cluster leader\"", false),
        ] {
            let status = StatusCode::from_u16(status).expect("a status");
            let error = ApiResponse::new(status, HeaderMap::new(), body.into()).error();
            assert_eq!(matches!(error, ApiError::NoLeader(_)), has_no_leader, "{error}");
        }
    }

    #[test]
    fn header_decides_instead_of_the_text() {
        for (kind, body, is_outage) in [
            ("broken", "a text that no list has", true),
            ("remote-unreachable", "", true),
            ("refused", "invalid session \"No cluster leader\"", false),
            ("protocol", "rpc error making call: a message exceeds the frame", false),
            ("of-a-later-release", "No cluster leader", true),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(FailureKind::HEADER, header::HeaderValue::from_static(kind));
            let response =
                ApiResponse::new(StatusCode::INTERNAL_SERVER_ERROR, headers, body.into());
            assert_eq!(response.error().is_outage(), is_outage, "{kind}");
        }
    }

    #[test]
    fn outages_are_told_from_refusals() {
        for (status, body, is_outage) in [
            (500, "No cluster leader", true),
            (500, "rpc error making call: No known Consul servers", true),
            (500, "rpc error making call: EOF", true),
            (500, "Remote DC has no server currently reachable", true),
            (500, "rpc error making call: Missing node registration", false),
            (429, "", true),
            (503, "", true),
            (500, "Invalid session", false),
            (400, "invalid name \"No cluster leader\"", false),
            (403, "ACL not found", false),
        ] {
            let status = StatusCode::from_u16(status).expect("a status");
            let error = ApiResponse::new(status, HeaderMap::new(), body.into()).error();
            assert_eq!(
                (error.is_outage(), error.is_refusal(status)),
                (is_outage, !is_outage),
                "{error}"
            );
        }
    }
}
