//! Registers a proxy that has no definition of its own, with the same names as Consul's proxy.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::address::Address;
use crate::api::{AgentRequest, ProxyContext};

/// Time between two heartbeats, a third of the check's TTL.
const HEARTBEAT: Duration = Duration::from_secs(10);

/// The service under which a proxy registers itself.
#[derive(Debug, Clone)]
pub struct OwnRegistration {
    id: String,
    definition: Value,
}

impl OwnRegistration {
    /// Describes a proxy for `service` that listens on `listen`. `suffix` distinguishes several
    /// proxies on one node, and may be empty.
    pub fn new(service: &str, suffix: &str, listen: &Address) -> Self {
        let name = format!("{service}-proxy");
        let id = if suffix.is_empty() { name.clone() } else { format!("{name}-{suffix}") };
        let mut definition = json!({
            "Kind": "connect-proxy",
            "ID": id,
            "Name": name,
            "Proxy": {"DestinationServiceName": service},
            "Check": {
                "CheckID": format!("{id}-ttl"),
                "Name": "proxy heartbeat",
                "TTL": "30s",
                "Status": "passing",
            },
        });
        if let Address::Tcp(host, port) = listen {
            definition["Port"] = json!(port);
            // Without an address, clients use that of the node.
            if !host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified()) {
                definition["Address"] = json!(host);
            }
        }
        Self { id, definition }
    }

    pub(crate) async fn register(&self, context: &ProxyContext) -> Result<(), String> {
        let request = AgentRequest::put("/v1/agent/service/register", "", Some(&self.definition));
        let sent = context.send(request).await;
        sent.map_err(|error| format!("cannot register the proxy: {}", error.text))?;
        tracing::info!(id = self.id.as_str(), "proxy registered");
        Ok(())
    }

    /// Sends heartbeats. Registers again if the agent has lost the registration.
    pub(crate) async fn keep(self, context: Arc<ProxyContext>) {
        let check = format!("{}-ttl", self.id);
        loop {
            tokio::time::sleep(HEARTBEAT).await;
            if context.send(AgentRequest::put("/v1/agent/check/pass", &check, None)).await.is_err()
                && let Err(error) = self.register(&context).await
            {
                tracing::warn!(error, "heartbeat failed; retrying");
            }
        }
    }

    pub(crate) async fn deregister(&self, context: &ProxyContext) {
        let request = AgentRequest::put("/v1/agent/service/deregister", &self.id, None);
        if let Err(error) = context.send(request).await {
            tracing::warn!(error = error.text, "cannot deregister the proxy; its check will fail");
        }
    }
}
