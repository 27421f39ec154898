//! Collects the facts about other datacenters: which get the calls of a service, and whether they could.

use std::net::IpAddr;
use std::time::Duration;

use cluster::traffic::{ConsultedTarget, RoutedList, RoutingCandidate, ServiceRouter};
use futures_util::future::join_all;
use model::instance::checker::{InstanceProber as _, PortState};
use model::row::{DatacenterDrainV1, TrafficRouteV2};
use model::rpc::{Body, Consistency, Instance, Op, RpcError};
use model::text::network::ip_address;
use model::traffic::remote::{RemoteRead, RemoteService, TargetState};
use model::traffic::{RuleList, TrafficOp};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use tokio::time::timeout;

use super::in_time;
use crate::InstanceProbes;
use crate::doctor::{RemoteCalls, TargetTrial, TrialOutcome};
use crate::exact_weights::ExactWeights;
use crate::http::api::traffic::selection::InstanceSelection;
use crate::http::call::Call;
use crate::http::request::options::Options;

/// Longest wait for another datacenter. One that takes longer counts as silent.
pub(super) const REMOTE_MAX: Duration = Duration::from_secs(3);
/// Time limit of a connection to an instance.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// Maximum number of datacenters that one diagnosis tries. A failover can list this many.
const TARGETS_MAX: usize = 64;
/// Largest difference between two shares that count as equal.
const ROUNDING_MAX: f64 = 1e-6;

/// Tries the datacenters that the rules of a service name.
pub(super) struct TargetProber<'a> {
    pub(super) call: &'a Call,
    pub(super) options: &'a Options,
    pub(super) selection: &'a InstanceSelection,
    pub(super) probes: &'a InstanceProbes,
}

impl TargetProber<'_> {
    /// Tries all targets at the same time.
    pub(super) async fn try_all(&self, router: &ServiceRouter) -> Vec<TargetTrial> {
        let may_be_missing = router.failover().is_some_and(|(_, is_default)| is_default);
        let trial = async |datacenter: Name| {
            let outcome = self.try_one(&datacenter, may_be_missing).await;
            TargetTrial { datacenter, outcome }
        };
        let trials: Vec<_> = self.targets(router).await.into_iter().map(trial).collect();
        join_all(trials).await
    }

    /// Returns the targets of the failover in their order, and then those of the groups.
    async fn targets(&self, router: &ServiceRouter) -> Vec<Name> {
        let mut named = Vec::new();
        if let Some((failover, _)) = router.failover() {
            named.extend(self.nearest(failover.nearest as usize).await);
            named.extend(failover.datacenters.iter().cloned());
        }
        named.extend(router.rules().groups().map(|group| Name::clone(&group.datacenter)));

        let mut targets = Vec::new();
        for name in named {
            let is_other = !name.is_empty() && *name != *self.call.context.config.datacenter;
            if is_other && targets.len() < TARGETS_MAX && !targets.contains(&name) {
                targets.push(name);
            }
        }
        targets
    }

    async fn nearest(&self, count: usize) -> Vec<Name> {
        if count == 0 {
            return Vec::new();
        }

        // Other findings report that no server answers.
        let options = stale_in_default(self.options);
        let Ok(Ok(reply)) = timeout(REMOTE_MAX, self.call.ask(&options, Op::Datacenters)).await
        else {
            return Vec::new();
        };
        let Body::Names(names) = reply.body else { return Vec::new() };

        let home = &*self.call.context.config.datacenter;
        names.iter().filter(|name| ***name != *home).take(count).cloned().collect()
    }

    async fn try_one(&self, datacenter: &Name, may_be_missing: bool) -> TrialOutcome {
        let service = match timeout(REMOTE_MAX, self.read(datacenter, may_be_missing)).await {
            Ok(Ok(service)) => service,
            Ok(Err(reason)) => return TrialOutcome::Unread(reason),
            Err(_) => return TrialOutcome::Closed(TargetState::Silent),
        };
        if service.state != TargetState::Open {
            return TrialOutcome::Closed(service.state);
        }

        let mut rows = Vec::from_iter(service.instances.into_iter().flatten().map(|it| it.rows));
        if self.call.context.config.federation.translate_wan_addrs {
            rows.iter_mut().for_each(cluster::wan_address::translate_instance);
        }
        let usable = self.usable(&rows, datacenter);
        let Some(first) = usable.first() else { return TrialOutcome::NoneUsable(rows.len()) };

        let own = self.call.context.config.advertise;
        let Some(chosen) = usable.iter().find(|it| may_connect(own, host(it), it.service.port))
        else {
            return TrialOutcome::NotTried(address(first));
        };
        let connecting = self.probes.connect(host(chosen), chosen.service.port);
        let port = timeout(CONNECT_MAX, connecting).await.unwrap_or(PortState::Silent);
        TrialOutcome::Tried { address: address(chosen), port, usable: usable.len() }
    }

    /// Reads the service as a failover does.
    async fn read(&self, datacenter: &Name, may_be_missing: bool) -> Result<RemoteService, String> {
        let service = Name::clone(&self.selection.service);
        let read = RemoteRead { service, connect: self.selection.connect, may_be_missing };
        let options = Options {
            dc: Name::clone(datacenter),
            namespace: Name::clone(&self.options.namespace),
            ..stale_in_default(self.options)
        };

        let reply = self.call.send(&options, TrafficOp::Remote(read).into()).await;
        match reply.map_err(|error| error.to_string())?.body {
            Body::RemoteService(service) => Ok(*service),
            _ => Err(RpcError::unexpected_reply().to_string()),
        }
    }

    /// Returns the instances that the caller selects, and that can take calls.
    fn usable<'r>(&self, rows: &'r [Instance], datacenter: &str) -> Vec<&'r Instance> {
        let threshold = self.call.context.protection_threshold();
        let selected =
            self.selection.candidates((rows, &ExactWeights::default()), datacenter, threshold);

        let is_usable =
            |it: &&RoutingCandidate<'_>| self.selection.is_healthy(it.rows) && it.weight > 0.0;
        selected.iter().filter(is_usable).map(|it| it.rows).collect()
    }
}

/// Returns the calls that the other datacenters of a list get. `route` is that of the caller.
pub(super) fn remote_calls(
    list: &RoutedList<'_>,
    route: Option<&TrafficRouteV2>,
) -> Vec<RemoteCalls> {
    let calls = |target: &ConsultedTarget| {
        let decisions = list.entries[target.entries.clone()].iter().map(|(_, decision)| decision);
        let included = Vec::from_iter(decisions.filter(|it| it.exclusion.is_none()));
        let first = included.first()?;
        let share: f64 = included.iter().map(|it| it.share).sum();

        // An instance can be in a group that names its datacenter, and also fill one that lacks instances.
        let planned = route.zip(first.group).map_or(0.0, |(route, at)| {
            planned_share(route, route.to[at].priority, &target.datacenter)
        });
        Some(RemoteCalls {
            datacenter: Name::clone(&target.datacenter),
            is_by_group: planned > 0.0 && share <= planned + ROUNDING_MAX,
            share,
            instances: included.len(),
        })
    };
    list.targets.iter().filter_map(calls).collect()
}

/// Returns the largest share that the groups of one priority give a datacenter while the local ones have instances.
fn planned_share(route: &TrafficRouteV2, priority: u32, datacenter: &str) -> f64 {
    let weight = |name: &str| -> f64 {
        let groups =
            route.to.iter().filter(|it| it.priority == priority && *it.datacenter == *name);
        groups.map(|group| f64::from(group.weight)).sum()
    };
    weight(datacenter) / (weight(datacenter) + weight("")).max(1.0)
}

/// Returns the drain of the request's datacenter. Other findings report an outage, and a datacenter of the
/// previous release has no drain.
pub(super) async fn read_drain(call: &Call, options: &Options) -> Option<DatacenterDrainV1> {
    let options = stale_in_default(options);
    let reply = in_time(call.send(&options, TrafficOp::Drain.into())).await.ok()?;
    RuleList::of(&reply.body).ok()?.drain.as_deref().cloned()
}

/// Returns options for a read that any server answers at once.
fn stale_in_default(options: &Options) -> Options {
    Options {
        namespace: DEFAULT_NAMESPACE.into(),
        consistency: Consistency::Stale,
        max_stale: None,
        min_index: LogIndex::ZERO,
        ..options.clone()
    }
}

/// Applies the rule of the leader's probes: a loopback address of another machine would lead to the agent's
/// own, and an agent on a loopback address must send nothing to the network.
fn may_connect(own: IpAddr, host: &str, port: u16) -> bool {
    let is_loopback = match ip_address(host).map(|ip| ip.to_canonical()) {
        Some(ip) => ip.is_loopback() || ip.is_unspecified(),
        None => host.is_empty() || host.eq_ignore_ascii_case("localhost"),
    };
    port != 0 && is_loopback == own.to_canonical().is_loopback()
}

fn host(Instance { node, service, .. }: &Instance) -> &str {
    if service.address.is_empty() { &node.address } else { &service.address }
}

fn address(instance: &Instance) -> String {
    let host = host(instance);
    let port = instance.service.port;
    match host.contains(':') && !host.starts_with('[') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_never_cross_between_loopback_and_the_network() {
        for (host, from_loopback, from_network) in [
            ("127.0.0.9", true, false),
            ("[::1]", true, false),
            ("::ffff:127.0.0.1", true, false),
            ("0.0.0.0", true, false),
            ("LocalHost", true, false),
            ("192.0.2.7", false, true),
            ("db.example", false, true),
        ] {
            assert_eq!(may_connect([127, 0, 0, 1].into(), host, 80), from_loopback, "{host}");
            assert_eq!(may_connect([192, 0, 2, 1].into(), host, 80), from_network, "{host}");
        }
        assert!(!may_connect([127, 0, 0, 1].into(), "127.0.0.9", 0));
    }
}
