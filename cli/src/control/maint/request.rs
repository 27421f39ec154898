//! Asks the agent to begin or end the drain of one node or instance.

use client::{ApiError, BlockingClient};
use cmdline::Failure;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::json;

use super::confirmation::DrainTarget;

/// The beginning of an agent's response to a path that it does not know. A missing target has the same status.
const UNKNOWN_PATH: &[u8] = b"Invalid URL path";

/// What the command shall do.
pub(super) struct MaintenanceChange<'a> {
    pub(super) enable: bool,
    pub(super) reason: &'a str,
}

/// The response to a change that the catalog has stored.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct StoredChange {
    /// Whether the target has an agent, which must confirm the change.
    pub(super) awaits_agent: bool,
}

/// Why a target was not changed.
pub(super) enum ChangeError {
    /// The agent's release lacks the route.
    OldAgent,
    Api(ApiError),
}

impl MaintenanceChange<'_> {
    pub(super) fn send(
        &self,
        agent: &BlockingClient,
        target: &DrainTarget,
    ) -> Result<StoredChange, ChangeError> {
        let mut body = json!({"Node": target.node, "Enable": self.enable, "Reason": self.reason});
        if !target.service_id.is_empty() {
            body["ServiceID"] = json!(target.service_id);
        }

        let body = Some(body.to_string().into_bytes());
        let response = agent.call(Method::PUT, "/v1/catalog/drain", &[], body);
        let response = response.map_err(ChangeError::Api)?;
        if response.status == StatusCode::NOT_FOUND && response.body.starts_with(UNKNOWN_PATH) {
            return Err(ChangeError::OldAgent);
        }
        response.json().map_err(ChangeError::Api)
    }
}

impl From<ChangeError> for Failure {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::OldAgent => Self::from(
                "nothing was changed: -node and -service-name need an agent of 0.7.0 or later; \
                 upgrade this agent, or name another one with -http-addr",
            ),
            ChangeError::Api(error) => error.into(),
        }
    }
}
