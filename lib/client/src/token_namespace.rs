//! The namespace of requests that name none, which the agent chooses by their token.

use std::sync::Once;
use std::time::Duration;

use cmdline::out;
use model::DEFAULT_NAMESPACE;
use reqwest::{Method, StatusCode};
use serde::Deserialize;

use super::{ApiClient, ApiResponse, ApiResult};

/// Longest wait for the agent's answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// Part of each refusal of a token that does not exist.
const UNKNOWN_TOKEN: &str = "ACL not found";

#[derive(Deserialize)]
struct RequestNamespace {
    #[serde(rename = "Namespace")]
    name: String,
}

impl ApiClient {
    /// Returns the namespace in which the requests run, in lower case: the one that they name, or else
    /// that of their token. Fails if the agent cannot check the token now, or finds it invalid.
    pub async fn namespace(&self) -> ApiResult<String> {
        if let Some(named) = self.named_namespace() {
            return Ok(named.to_ascii_lowercase());
        }

        let chosen = if self.has_token() { self.ask_for_namespace().await? } else { None };
        Ok(chosen.unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned()))
    }

    /// Like [`ApiClient::namespace`], for a text that must not fail. It then says `default`.
    pub async fn shown_namespace(&self) -> String {
        self.namespace().await.unwrap_or_else(|_| DEFAULT_NAMESPACE.to_owned())
    }

    /// Lets the following requests name the namespace of their token, so that they stay there if it moves.
    ///
    /// Do not use this for a lock whose other users follow their tokens: it would get a second holder.
    pub async fn pin_namespace(&mut self) -> ApiResult<()> {
        let namespace = self.namespace().await?;
        if self.named_namespace().is_none() && namespace != DEFAULT_NAMESPACE {
            self.enter_namespace(&namespace);
        }
        Ok(())
    }

    /// Returns `None` if tokens choose no namespace there: the agent is Consul's, has no access control,
    /// or blocks the endpoint.
    async fn ask_for_namespace(&self) -> ApiResult<Option<String>> {
        let request = self.request(Method::GET, "/v1/internal/acl/namespace");
        let response = request.within(ANSWER_TIME_MAX).await?;

        // The token may become valid later, with any home.
        let is_invalid = || String::from_utf8_lossy(&response.body).contains(UNKNOWN_TOKEN);
        match response.status {
            StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED => return Ok(None),
            StatusCode::FORBIDDEN if !is_invalid() => return Ok(None),
            _ => {}
        }
        Ok(Some(response.json::<RequestNamespace>()?.name))
    }
}

impl ApiResponse {
    /// Returns the namespaces of a token that has several, no home and no rights in `default`, if the
    /// request has named none of them.
    pub fn namespace_choices(&self) -> Option<&str> {
        self.header("X-Muster-Namespace-Choices")
    }

    /// Prints a hint about [`ApiResponse::namespace_choices`], at most once for each command.
    pub(super) fn hint_at_namespaces(&self) {
        static PRINTED: Once = Once::new();
        if let Some(choices) = self.namespace_choices() {
            PRINTED.call_once(|| {
                out::error(format!(
                    "hint: your token has no rights in the namespace default; name one of its \
                     namespaces with -namespace: {choices}"
                ));
            });
        }
    }
}
