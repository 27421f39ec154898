//! The changes that a takeover makes to Muster's agent, and how a running agent gets them.

use std::collections::{BTreeMap, BTreeSet};

use client::{BlockingClient, Credential};
use serde_json::{Value, json};

/// One change of an agent. Definitions have the form of the HTTP API.
#[derive(Debug, Clone, PartialEq)]
#[expect(missing_docs, reason = "each is the request of the HTTP API that its name suggests")]
pub enum AgentChange {
    RegisterService(Value),
    RegisterCheck(Value),
    DeregisterService(String),
    DeregisterCheck(String),
    /// Begins maintenance if there is a reason, and ends it otherwise. An empty id means the node.
    Maintenance {
        service: String,
        reason: Option<String>,
    },
    Heartbeat {
        check: String,
        status: String,
        output: String,
    },
}

/// The ids of what an agent has.
#[derive(Debug, Default)]
pub struct AgentContents {
    /// Its services.
    pub services: BTreeSet<String>,
    /// Its checks, each with whether it has a TTL.
    pub checks: BTreeMap<String, bool>,
}

/// Muster's agent on this machine, whether it runs or not.
pub trait TargetAgent {
    /// Returns what the agent has now.
    fn contents(&mut self) -> Result<AgentContents, String>;

    /// Makes a change. The agent stores `token`, which may be empty, with a registration. It is `None`
    /// for a change that stores no token, and may therefore use the operator's.
    fn apply(&mut self, change: &AgentChange, token: Option<&str>) -> Result<(), String>;
}

/// An agent that is reached over HTTP, by a client with the operator's token.
pub struct RunningAgent(pub BlockingClient);

impl TargetAgent for RunningAgent {
    fn contents(&mut self) -> Result<AgentContents, String> {
        let list = |path| {
            self.0.get::<BTreeMap<String, Value>>(path, &[]).map_err(|error| error.to_string())
        };
        let checks = list("/v1/agent/checks")?.into_iter();
        Ok(AgentContents {
            services: list("/v1/agent/services")?.into_keys().collect(),
            checks: checks.map(|(id, check)| (id, check["Type"] == "ttl")).collect(),
        })
    }

    fn apply(&mut self, change: &AgentChange, token: Option<&str>) -> Result<(), String> {
        let credential = token.map(|token| match token {
            "" => Credential::default(),
            token => Credential::fixed(token),
        });
        let operators = credential.map(|credential| self.0.replace_token(credential));

        let sent = self.send(change);
        if let Some(operators) = operators {
            self.0.replace_token(operators);
        }
        sent
    }
}

impl RunningAgent {
    fn send(&self, change: &AgentChange) -> Result<(), String> {
        let put = |path: &str, query: &[(&str, &str)], body: Option<&Value>| {
            let body = body.map(|body| body.to_string().into_bytes());
            self.0.put(path, query, body).map(drop).map_err(|error| error.to_string())
        };

        match change {
            AgentChange::RegisterService(body) => {
                put("/v1/agent/service/register", &[], Some(body))
            }
            AgentChange::RegisterCheck(body) => put("/v1/agent/check/register", &[], Some(body)),
            AgentChange::DeregisterService(id) => {
                put(&client::path("/v1/agent/service/deregister", id), &[], None)
            }
            AgentChange::DeregisterCheck(id) => {
                put(&client::path("/v1/agent/check/deregister", id), &[], None)
            }
            AgentChange::Maintenance { service, reason } => {
                let path = match service.as_str() {
                    "" => "/v1/agent/maintenance".to_owned(),
                    id => client::path("/v1/agent/service/maintenance", id),
                };
                match reason {
                    Some(reason) => put(&path, &[("enable", "true"), ("reason", reason)], None),
                    None => put(&path, &[("enable", "false")], None),
                }
            }
            AgentChange::Heartbeat { check, status, output } => {
                let body = json!({"Status": status, "Output": output});
                put(&client::path("/v1/agent/check/update", check), &[], Some(&body))
            }
        }
    }
}
