//! A context for the unit tests of adapters.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use cluster::WaiterLimit;
use cluster::fake::FakeMembership;
use model::Name;
use model::backend::Backend;
use model::rpc::ClientProtocol;
use rt::{Clock, ConnectionLimit, Rng, Tasks};

use crate::{AdapterContext, AdapterSettings, AgentServices, ListenerSettings};

impl AdapterContext {
    /// Returns the context of the server `n1` without ACLs, whose requests go to `backend`.
    pub fn fake(protocol: ClientProtocol, backend: Arc<dyn Backend>) -> Self {
        let (tasks, own) = (Tasks::new(), IpAddr::V4(Ipv4Addr::LOCALHOST));
        let agent = AgentServices {
            cluster: cluster::fake::cluster(backend, &tasks),
            members: FakeMembership::alone(),
            memory: crate::MemoryBudget::default(),
            connections: ConnectionLimit::new(usize::MAX, usize::MAX),
            waiters: Arc::new(WaiterLimit::new(usize::MAX)),
            node_name: "n1".into(),
            datacenter: "dc1".into(),
            advertise: own,
            acl_enabled: false,
            hold_ms: 7_000,
            trusted_proxies: Vec::new(),
            sources: Default::default(),
            hosts: listener::HostRule::default(),
        };
        let listener = ListenerSettings {
            addresses: vec![own],
            port: 8_000,
            namespace: "default".into(),
            token: Name::default(),
            tls: false,
        };
        let (settings, clock) = (AdapterSettings::default(), Clock::system());
        Self { protocol, settings, listener, agent, clock, rng: Rng::from_seed(1), tasks }
    }
}
