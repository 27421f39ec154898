//! Starts the protocol adapters.

use std::sync::Arc;

use adapter::{AgentServices, BoundListener, EnabledAdapter, WaiterLimit};
use agent::Agent;
use agent::config::Config;
use model::Name;
use model::gossip::members::Membership;
use rt::{Clock, ConnectionLimit, Rng, Tasks};

/// Maximum size of the tags of all adapters, in bytes. The other tags need the rest of a record.
const TAG_BYTES_MAX: usize = 450;

/// Returns the tags that a server publishes for its listeners, as many as fit into gossip.
pub(crate) fn server_tags(config: &Config, enabled: &[EnabledAdapter]) -> Vec<(Name, Name)> {
    let (mut tags, mut bytes) = (Vec::new(), 0);
    for EnabledAdapter { adapter, settings, listener, .. } in enabled {
        let tag = adapter.server_tag(settings, listener, listener.address(config.advertise));
        let Some((name, value)) = tag.filter(|_| config.server) else { continue };
        bytes += name.len() + value.len();
        if bytes <= TAG_BYTES_MAX {
            tags.push((name.into(), value.into()));
        } else {
            tracing::warn!(tag = %name, "too many listeners: other servers do not list this one");
        }
    }
    tags
}

/// The listeners of all adapters, after their ports were bound.
pub(crate) struct BoundAdapters {
    listeners: Vec<BoundListener>,
    connections_max: usize,
}

impl BoundAdapters {
    /// Binds all ports, so that one that is in use prevents the start before anything is served.
    pub(crate) async fn bind(
        enabled: &[EnabledAdapter],
        connections_max: usize,
    ) -> Result<Self, String> {
        let mut listeners = Vec::new();
        for one in enabled {
            listeners.push(one.clone().bind().await?);
        }
        Ok(Self { listeners, connections_max })
    }

    /// Serves the clients of the adapters. Returns the limit of their connections.
    pub(crate) fn start(
        self,
        config: &Config,
        agent: &Agent,
        members: Arc<dyn Membership>,
        clock: &Clock,
        rng: &Rng,
        tasks: &Tasks,
    ) -> Result<ConnectionLimit, String> {
        let per_client = config.reloadable.http_max_conns_per_client;
        let services = AgentServices {
            cluster: agent.cluster().clone(),
            members,
            memory: adapter::MemoryBudget::default(),
            connections: ConnectionLimit::new(self.connections_max, per_client),
            waiters: Arc::new(WaiterLimit::new(self.connections_max)),
            node_name: config.node_name.as_str().into(),
            datacenter: config.datacenter.as_str().into(),
            advertise: config.advertise,
            acl_enabled: config.acl.enabled,
            hold_ms: rt::millis(config.rpc_hold_timeout),
            trusted_proxies: config.http_access.trusted_proxies.clone(),
            sources: config.http_access.sources.clone(),
            hosts: config.http_access.hosts.clone(),
        };

        let tls = agent.tls();
        for listener in self.listeners {
            listener.start(services.clone(), &tls, clock.clone(), rng.clone(), tasks)?;
        }
        Ok(services.connections)
    }
}
