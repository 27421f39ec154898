//! Reads of what an agent knows about itself and the members of its cluster.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::read::nullable;
use super::{ApiClient, ApiResponse, Read};

/// An agent's description of itself.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AgentDescription {
    /// The names of the agent.
    pub config: AgentIdentity,
    /// Its other settings.
    #[serde(default, deserialize_with = "nullable")]
    pub debug_config: AgentSettings,
    /// Its statistics, by group and name.
    #[serde(default, deserialize_with = "nullable")]
    pub stats: BTreeMap<String, BTreeMap<String, String>>,
}

/// Identity of an agent.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AgentIdentity {
    /// The agent's datacenter.
    pub datacenter: String,
    /// Name of the agent's node.
    pub node_name: String,
    /// Release of Consul whose interface the agent has.
    #[serde(default)]
    pub version: String,
}

/// The settings of an agent that commands depend on.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AgentSettings {
    #[serde(rename = "ACLTokens")]
    tokens: TokenSettings,
    /// The names of the other protocols that the agent serves.
    #[serde(deserialize_with = "nullable")]
    pub protocol_adapters: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct TokenSettings {
    enable_persistence: bool,
}

impl AgentSettings {
    /// Returns whether tokens that are set through the API outlast a restart.
    pub fn stores_tokens(&self) -> bool {
        self.tokens.enable_persistence
    }
}

/// A member of a gossip pool.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct Member {
    pub name: String,
    #[serde(rename = "Addr")]
    pub address: String,
    #[serde(default)]
    pub port: u16,
    #[serde(default, deserialize_with = "nullable")]
    pub tags: BTreeMap<String, String>,
    status: u8,
}

impl Member {
    /// Returns the value of a tag, or `""` if it is missing.
    pub fn tag(&self, name: &str) -> &str {
        self.tags.get(name).map_or("", String::as_str)
    }

    /// Returns the name of the status, which the API reports as a number.
    pub fn status(&self) -> &'static str {
        match self.status {
            1 => "alive",
            2 => "leaving",
            3 => "left",
            4 => "failed",
            _ => "none",
        }
    }

    /// Returns whether the member runs a server.
    pub fn is_server(&self) -> bool {
        self.tag("role") == "consul"
    }
}

impl ApiClient {
    /// Reads the agent's description of itself.
    pub fn agent_self(&self) -> Read<'_, AgentDescription> {
        self.typed("/v1/agent/self", ApiResponse::json)
    }

    /// Reads the members. With the parameter `wan`, an agent without a server returns `None`.
    pub fn members(&self) -> Read<'_, Option<Vec<Member>>> {
        self.typed("/v1/agent/members", ApiResponse::json)
    }
}
