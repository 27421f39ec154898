//! Finds the heard clients that contradict the late ones (no I/O).
//!
//! A client is *heard* for a late one if it has renewed its lease since that one became late, and is not late
//! itself. To be not late is not enough: Eureka's clients stay so for two minutes after their last heartbeat.
//!
//! A round reads each service and each host once, so its work is linear in the number of their instances. It
//! takes several steps in a large catalog, because renewals wait for each step.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::Name;
use model::instance::names::node_name;
use model::row::{InstanceKeyV1, LeaseKeyV1, ServiceV1};
use model::text::case::fold;

use super::context::BrakeContext;
use super::late_clients::{LateClient, LateClients, has_one_host};
use crate::leader::client_leases::lease_timer::TimersByKey;

/// The instances of one host whose clients are not late, by port. Each has the time at which its client was
/// last heard, and its service in lower case. The latest comes first.
type HeardPorts = BTreeMap<u16, Vec<(u64, Name)>>;

/// Number of rows after which a step of a round ends. It takes some tens of milliseconds.
const STEP_ROWS_MAX: usize = if cfg!(test) { 16 } else { 16_384 };

/// One look at all late clients, which remembers what it has read.
#[derive(Debug, Default)]
pub(super) struct HearingRound {
    /// The last client that the earlier steps have handled.
    done: Option<LeaseKeyV1>,
    /// When each service's latest instance that callers may use was heard.
    services: BTreeMap<Name, Option<u64>>,
    hosts: BTreeMap<Name, HeardPorts>,
    /// The results of [`has_one_host`].
    single_hosts: BTreeMap<LeaseKeyV1, bool>,
}

/// One step of a round.
struct HeardClients<'a> {
    at: BrakeContext<'a>,
    timers: &'a TimersByKey,
    round: &'a mut HearingRound,
    /// Number of rows that this step has read.
    rows: usize,
}

impl HearingRound {
    /// Starts or clears the times since which heard clients contradict the next late ones. Returns whether
    /// the round is complete.
    pub(super) fn step(
        &mut self,
        at: BrakeContext<'_>,
        timers: &TimersByKey,
        clients: &mut LateClients,
    ) -> bool {
        let latest_ms = timers.values().filter_map(|it| it.heard_unless_late(at.now_ms)).max();
        let continued =
            |since_ms: Option<u64>, holds: bool| holds.then(|| since_ms.unwrap_or(at.now_ms));

        let remaining = clients.after_mut(self.done);
        let mut heard = HeardClients { at, timers, round: self, rows: 0 };
        for (key, client) in remaining {
            if heard.rows >= STEP_ROWS_MAX {
                return false;
            }
            // While the only load balancer is down, no client is heard, and the catalog need not be read.
            let late_ms = timers.get(&key).map(|timer| timer.late_ms);
            let late_ms = late_ms.filter(|late_ms| latest_ms > Some(*late_ms));

            let is_reused = late_ms.is_some_and(|late_ms| heard.has_address_of(client, late_ms));
            client.reused_since_ms = continued(client.reused_since_ms, is_reused);
            for instance in &mut client.instances {
                let is_heard = late_ms.is_some() && heard.latest_of(&instance.service) > late_ms;
                instance.heard_since_ms = continued(instance.heard_since_ms, is_heard);
            }
            heard.round.done = Some(key);
        }
        true
    }
}

/// Whether all instances of a service belong to late clients.
pub(super) fn are_all_late(at: BrakeContext<'_>, timers: &TimersByKey, service: &Name) -> bool {
    let other = at.state.find_instance(at.namespace, service, |row| {
        let timer = lease_of(at, row).and_then(|key| timers.get(&key));
        let is_late = timer.is_some_and(|timer| timer.is_late(at.now_ms));
        (row.name == *service && !is_late).then_some(())
    });
    other.is_none()
}

impl HeardClients<'_> {
    /// Whether a client that was heard after `late_ms` has the address and port of `client`, for a service
    /// that `client` does not have.
    fn has_address_of(&mut self, client: &LateClient, late_ms: u64) -> bool {
        if !client.has_one_host {
            return false;
        }
        let host = &client.address.host;
        if !self.round.hosts.contains_key(host) {
            let ports = self.read_host(host);
            self.round.hosts.insert(Name::clone(host), ports);
        }
        let found = self.round.hosts.get(host).and_then(|ports| ports.get(&client.address.port));
        let Some(found) = found else { return false };

        let own: BTreeSet<Name> = client.instances.iter().map(|it| fold(&it.service)).collect();
        let mut heard = found.iter().take_while(|(heard_ms, _)| *heard_ms > late_ms);
        heard.any(|(_, service)| !own.contains(service))
    }

    fn read_host(&mut self, host: &Name) -> HeardPorts {
        let at = self.at;
        let mut latest = BTreeMap::<(u16, Name), u64>::new();
        for row in at.state.services_of_node(at.namespace, &node_name(host)) {
            self.rows += 1;
            let Some((key, heard_ms)) = self.heard_lease(&row) else { continue };
            let is_single = self
                .round
                .single_hosts
                .entry(key)
                .or_insert_with(|| has_one_host(at.tables(), key));
            if *is_single && row.address == *host {
                let latest_ms = latest.entry((row.port, fold(&row.name))).or_default();
                *latest_ms = heard_ms.max(*latest_ms);
            }
        }

        let mut ports = HeardPorts::new();
        for ((port, service), heard_ms) in latest {
            ports.entry(port).or_default().push((heard_ms, service));
        }
        ports.values_mut().for_each(|all| all.sort_by_key(|(heard_ms, _)| Reverse(*heard_ms)));
        ports
    }

    /// Returns when an instance of a service was last heard that callers may use, and that is not late.
    fn latest_of(&mut self, service: &Name) -> Option<u64> {
        if let Some(latest_ms) = self.round.services.get(service) {
            return *latest_ms;
        }

        let mut latest_ms = None;
        // For Nacos, each spelling is a service of its own.
        let rows = self.at.state.instances(self.at.namespace, service);
        for row in rows.iter().filter(|row| row.name == *service) {
            self.rows += 1;
            let heard_ms = self.heard_lease(row).map(|(_, heard_ms)| heard_ms);
            if heard_ms > latest_ms && is_usable(self.at, row) {
                latest_ms = heard_ms;
            }
        }
        self.round.services.insert(Name::clone(service), latest_ms);
        latest_ms
    }

    /// Returns the lease of an instance and when its client was last heard, unless that client is late.
    fn heard_lease(&self, row: &ServiceV1) -> Option<(LeaseKeyV1, u64)> {
        let key = lease_of(self.at, row)?;
        Some((key, self.timers.get(&key)?.heard_unless_late(self.at.now_ms)?))
    }
}

fn key_of(row: &ServiceV1) -> InstanceKeyV1 {
    InstanceKeyV1 { node: fold(&row.node), id: fold(&row.id) }
}

fn lease_of(at: BrakeContext<'_>, row: &ServiceV1) -> Option<LeaseKeyV1> {
    let details = at.tables().details(&key_of(row))?;
    Some(LeaseKeyV1 { kind: details.kind, id: details.lease? })
}

fn is_usable(at: BrakeContext<'_>, row: &ServiceV1) -> bool {
    let instance = at.tables().instance(&key_of(row));
    instance.is_some_and(|it| it.is_healthy() && !it.is_taken_out() && it.weight() > 0.0)
}
