//! Identity of the agent that a command talks to.

use std::time::Duration;

use cmdline::flags::ParsedArgs;
use cmdline::out;
use reqwest::StatusCode;

use super::agent::AgentIdentity;
use super::{ApiClient, ApiResult, BlockingClient, address};

/// Time limit for asking an agent for its name.
const NAME_MAX: Duration = Duration::from_secs(5);

impl AgentIdentity {
    /// Asks the agent for its identity.
    pub fn of(agent: &BlockingClient) -> Result<Self, String> {
        Ok(agent.read(agent.agent_self())?.config)
    }
}

/// Which of several addresses a command about one agent uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TargetAgent {
    /// The command changes the agent, so no other one can stand in.
    First,
    /// The command only reads.
    FirstThatResponds,
}

impl TargetAgent {
    /// Creates the command's client. With several addresses, names the chosen agent on stderr.
    pub fn connect(self, given: &ParsedArgs) -> Result<BlockingClient, String> {
        let agent = BlockingClient::new(given)?;
        if agent.has_several_addresses() {
            out::error(format!("Using {}; choose another with -http-addr", self.describe(&agent)));
        }
        Ok(agent)
    }

    /// Returns the address of the agent, and its node if the token may read that.
    pub fn describe(self, agent: &BlockingClient) -> String {
        let mut client = ApiClient::clone(agent);
        client.leave_namespace();
        client.leave_datacenter();
        let identity = agent.read(client.agent_self().within(NAME_MAX)).map(|it| it.config);

        let responder = client.current_address();
        let target = if self == Self::First { client.connections.base(0) } else { responder };
        let shown = address::without_login(target);
        match identity {
            Ok(config) if target == responder => {
                format!("the node {} in {} at {shown}", config.node_name, config.datacenter)
            }
            _ => format!("the agent at {shown}"),
        }
    }
}

/// Checks that the agent responds. Used by commands that later tolerate failed requests.
pub async fn greet(agent: &ApiClient, limit: Duration) -> ApiResult<()> {
    let error = match agent.agent_self().into_request().within(limit).await {
        Ok(answer) if answer.status == StatusCode::OK => return Ok(()),
        // The command itself needs no `agent:read`.
        Ok(answer) if answer.body.starts_with(b"Permission denied") => return Ok(()),
        Ok(answer) => answer.error(),
        Err(error) => error,
    };
    Err(error.reworded(|text| format!("Error querying Consul agent: {text}")))
}
