//! Whether a datacenter answers, and whether it is drained.

use std::time::Duration;

use client::{ApiClient, ApiError, ApiResult};
use model::rpc::FailureKind;
use reqwest::{Method, StatusCode};
use serde::Deserialize;

pub(crate) const DRAIN_PATH: &str = "/v1/traffic/drain";

/// Longest wait for an answer of another datacenter.
pub(crate) const REMOTE_MAX: Duration = Duration::from_secs(5);

/// The state of a datacenter that answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DatacenterState {
    Open,
    /// An operator has drained it, for this reason.
    Drained(String),
    /// The release of its servers, or that of the agent, knows no drain. It can still be a target.
    OldRelease,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DrainResponse {
    drained: bool,
    reason: String,
}

impl DatacenterState {
    /// Reads the state of another datacenter. One without a leader answers too, as it does for a failover.
    pub(crate) async fn of_target(client: &ApiClient) -> ApiResult<Self> {
        Self::read(client, &[("stale", "")]).await
    }

    /// Reads the state of the client's datacenter. `query` has the consistency mode.
    pub(crate) async fn read(client: &ApiClient, query: &[(&str, &str)]) -> ApiResult<Self> {
        let request = client.request(Method::GET, DRAIN_PATH).query(query);
        let response = request.within(REMOTE_MAX).await?;

        let failure = response.header(FailureKind::HEADER).and_then(FailureKind::named);
        if response.status == StatusCode::NOT_FOUND || failure == Some(FailureKind::Protocol) {
            return Ok(Self::OldRelease);
        }
        let DrainResponse { drained, reason } = response.json()?;
        Ok(if drained { Self::Drained(reason) } else { Self::Open })
    }
}

/// Whether a read without parameters has failed because its datacenter lacks the namespace.
pub(crate) fn is_missing_namespace(error: &ApiError) -> bool {
    error.is_refusal(StatusCode::BAD_REQUEST) || error.is_refusal(StatusCode::NOT_FOUND)
}
