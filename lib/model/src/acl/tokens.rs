//! The tokens that an agent uses for its own requests.

use crate::row::SecretV1;

/// Secrets of the tokens that an agent uses for its own work, and for clients that send no token. A
/// token with an empty secret is not set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgentTokens {
    /// For requests of clients that send no token.
    pub default: SecretV1,
    /// For the agent's own work, such as anti-entropy. If it is not set, `default` is used.
    pub agent: SecretV1,
    /// Allows managing this agent, even while no server can be reached. Other agents and the
    /// servers do not accept this token.
    pub agent_recovery: SecretV1,
    /// For the replication from the primary datacenter. Only servers use it.
    pub replication: SecretV1,
    /// For registering services and checks that are defined in configuration files, if the
    /// definition contains no token.
    pub config_file_service_registration: SecretV1,
    /// For DNS queries. If it is not set, `default` is used.
    pub dns: SecretV1,
}

impl AgentTokens {
    /// Returns the token for the agent's own work.
    pub fn for_agent(&self) -> &SecretV1 {
        if self.agent.0.is_empty() { &self.default } else { &self.agent }
    }

    /// Returns the token for DNS queries.
    pub fn for_dns(&self) -> &SecretV1 {
        if self.dns.0.is_empty() { &self.default } else { &self.dns }
    }
}
