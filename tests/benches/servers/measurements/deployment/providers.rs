//! Registers and replaces the instances of a deployment.

use std::net::{Ipv4Addr, SocketAddr};

use serde_json::{Value, json};
use support::nacos::NacosConnection;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{Deployment, STEPS};
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::nacos::registration;
use crate::protocols::nacos::{acknowledge, session};

/// All instances of a deployment, numbered so that the new ones follow the old ones.
pub(super) struct Providers {
    deployment: Deployment,
    registry: Registry,
}

enum Registry {
    Catalog(Http),
    /// A connection for each instance, and the tasks that keep them open.
    Nacos {
        connections: Vec<NacosConnection>,
        _streams: JoinSet<()>,
    },
}

impl Providers {
    pub(super) async fn in_catalog(to: SocketAddr, deployment: Deployment) -> Result<Self, String> {
        let http = Http::connect(to).await.map_err(|cause| cause.to_string())?;
        Self::start(deployment, Registry::Catalog(http)).await
    }

    pub(super) async fn over_nacos(to: SocketAddr, deployment: Deployment) -> Result<Self, String> {
        let (mut connections, mut streams) = (Vec::new(), JoinSet::new());
        for _ in 0..deployment.size + u64::from(STEPS) {
            let (connection, stream) = session(to).await?;
            streams.spawn(acknowledge(stream));
            connections.push(connection);
        }
        Self::start(deployment, Registry::Nacos { connections, _streams: streams }).await
    }

    async fn start(deployment: Deployment, registry: Registry) -> Result<Self, String> {
        let mut providers = Self { deployment, registry };
        for number in 0..deployment.size {
            providers.write(number, true).await?;
        }
        Ok(providers)
    }

    /// Deregisters an old instance and registers a new one. Returns when the registration began.
    pub(super) async fn replace(&mut self, step: u8) -> Result<Instant, String> {
        self.write(step.into(), false).await?;
        let sent = Instant::now();
        self.write(self.deployment.size + u64::from(step), true).await?;
        Ok(sent)
    }

    async fn write(&mut self, number: u64, is_registered: bool) -> Result<(), String> {
        let Deployment { number: service, size } = self.deployment;
        let ([a, b, c], [.., high, low]) = (self.deployment.new_network(), number.to_be_bytes());
        let address = match number.checked_sub(size) {
            Some(step) => Ipv4Addr::new(a, b, c, step as u8),
            None => Ipv4Addr::new(10, service, high, low),
        };
        match &mut self.registry {
            Registry::Catalog(http) => {
                let entry = catalog_entry(&self.deployment.service(), address);
                let (path, body) = match is_registered {
                    true => ("/v1/catalog/register", entry),
                    false => ("/v1/catalog/deregister", json!({"Node": entry["Node"]})),
                };
                asked(http, "PUT", path, body.to_string().as_bytes()).await.map(drop)
            }
            Registry::Nacos { connections, .. } => {
                let mut request = registration(service.into(), number, 1);
                request["instance"]["ip"] = json!(address);
                if !is_registered {
                    request["type"] = json!("deregisterInstance");
                }
                connections[number as usize].ok("InstanceRequest", &request).await.map(drop)
            }
        }
    }
}

/// Describes an instance with a check on a node of its own.
fn catalog_entry(service: &str, address: Ipv4Addr) -> Value {
    json!({"Node": format!("node-{:x}", address.to_bits()), "Address": address,
        "Service": {"Service": service, "Port": 8080, "Tags": ["bench", "v1"],
            "Meta": {"zone": "a", "version": "1.2.3"}},
        "Check": {"Name": "bench", "ServiceID": service, "Status": "passing"}})
}
