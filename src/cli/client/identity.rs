//! Identity of the agent that a command talks to.

use serde::Deserialize;

use super::Agent;

/// Identity of an agent, as `/v1/agent/self` returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct AgentIdentity {
    pub(crate) datacenter: String,
    /// Name of the agent's node.
    pub(crate) node_name: String,
    /// Release of Consul whose interface the agent has.
    pub(crate) version: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Response {
    config: AgentIdentity,
}

impl AgentIdentity {
    /// Asks the agent for its identity.
    pub(crate) fn of(agent: &Agent) -> Result<Self, String> {
        Ok(agent.get::<Response>("/v1/agent/self", &[])?.config)
    }
}
