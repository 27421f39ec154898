//! Identity of the agent that a command talks to.

use std::time::Duration;

use reqwest::{Method, StatusCode};
use serde::Deserialize;

use super::{ApiClient, BlockingClient};
use crate::Failure;

/// Identity of an agent, as `/v1/agent/self` returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AgentIdentity {
    /// The agent's datacenter.
    pub datacenter: String,
    /// Name of the agent's node.
    pub node_name: String,
    /// Release of Consul whose interface the agent has.
    pub version: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Response {
    config: AgentIdentity,
}

impl AgentIdentity {
    /// Asks the agent for its identity.
    pub fn of(agent: &BlockingClient) -> Result<Self, String> {
        Ok(agent.get::<Response>("/v1/agent/self", &[])?.config)
    }
}

/// Checks that the agent responds. Used by commands that later tolerate failed requests.
pub(crate) async fn greet(agent: &ApiClient, limit: Duration) -> Result<(), Failure> {
    let error = match agent.request(Method::GET, "/v1/agent/self").within(limit).await {
        Ok(answer) if answer.status == StatusCode::OK => return Ok(()),
        // The command itself needs no `agent:read`.
        Ok(answer) if answer.body.starts_with(b"Permission denied") => return Ok(()),
        Ok(answer) => answer.error(),
        Err(error) => error,
    };
    Err(Failure::Verbatim(format!("Error querying Consul agent: {error}")))
}
