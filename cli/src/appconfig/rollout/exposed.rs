//! Compares the hosts that have the release with what they had before (no I/O).

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use super::plan::{ClusterView, Host};

/// The hosts that have or may have the release.
#[derive(Debug, Default)]
pub(super) struct ExposedHosts(BTreeMap<IpAddr, HostBaseline>);

/// The clients and healthy instances that a host had before it got the release.
#[derive(Debug)]
struct HostBaseline {
    clients: usize,
    instances: Vec<SocketAddr>,
    /// Whether the list was incomplete since it last had all of these clients. Their agent may have
    /// stopped then, and some clients pause for long before they try another one.
    may_be_moving: bool,
}

/// What the cluster says about the exposed hosts.
#[derive(Debug, Default)]
pub(super) struct HostSigns {
    pub(super) harm: Vec<String>,
    /// Absences that can have another cause than the release.
    pub(super) doubts: Vec<String>,
}

impl ExposedHosts {
    pub(super) fn add(&mut self, address: IpAddr, host: &Host<'_>) {
        let instances = host.healthy_instances().map(|instance| instance.address).collect();
        let clients = host.clients.len();
        self.0.insert(address, HostBaseline { clients, instances, may_be_moving: false });
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.0.keys().copied()
    }

    pub(super) fn instances(&self) -> impl Iterator<Item = SocketAddr> {
        self.0.values().flat_map(|host| &host.instances).copied()
    }

    /// Judges the result of a sample, which is `None` without a complete list of clients.
    pub(super) fn on_view(&mut self, view: Option<&ClusterView>) -> HostSigns {
        let mut signs = HostSigns::default();
        let Some(hosts) = view.map(ClusterView::hosts) else {
            self.0.values_mut().for_each(|baseline| baseline.may_be_moving = true);
            return signs;
        };

        for (address, baseline) in &mut self.0 {
            let host = hosts.get(address);
            let has_doubt = host.is_some_and(|it| it.clients.iter().any(|it| it.doubt.is_some()));
            match host.filter(|host| host.clients.len() >= baseline.clients) {
                Some(host) => {
                    baseline.may_be_moving &= has_doubt;
                    signs
                        .harm
                        .extend(baseline.instances.iter().filter_map(|it| harm_to(*it, host)));
                }
                None if baseline.may_be_moving || has_doubt => {
                    signs.doubts.push(format!("a client at {address} has vanished, or is moving"));
                }
                None => signs.harm.push(format!("a client at {address} has vanished")),
            }
        }
        signs
    }
}

fn harm_to(watched: SocketAddr, host: &Host<'_>) -> Option<String> {
    let Some(instance) = host.instances.iter().find(|it| it.address == watched) else {
        return Some(format!("the instance {watched} has vanished"));
    };
    let check = instance.critical_check.as_ref()?;
    Some(format!("the check \"{check}\" of the instance {watched} is critical"))
}
