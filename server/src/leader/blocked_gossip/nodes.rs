//! Decides which nodes are blocked, and which checks they have in the catalog (no I/O).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::catalog::blocked_gossip;
use model::command::Command;
use model::gossip::members::{Member, MemberState, Members};
use model::instance::checker::PortState;
use model::row::{CheckV1, NodeV1, SERF_HEALTH, Status};
use model::{Name, NodeId};
use net::DEAF_REPORT_EVERY;
use state::State;
use tokio::time::Instant;

use super::port::WatchedPort;
use crate::leader::probing::{PortAddress, PortProbe, ProbeSchedule};
use crate::leader::{NAMESPACE, failed_node};

/// Time after its last report for which an agent counts as talking to the servers. Gossip needs as
/// long to detect a dead machine.
const REPORT_LIFE: Duration = DEAF_REPORT_EVERY.saturating_mul(4);
/// How long an agent must have reported before a node that is out of use returns as blocked. After
/// a partition, the reports can arrive that much earlier than gossip.
const RETURN_AFTER: Duration = Duration::from_secs(10);

/// The reports of one agent since their last gap.
#[derive(Debug, Clone, Copy)]
struct ReportSeries {
    first: Instant,
    last: Instant,
}

/// The deaf agents, and the ports of the blocked nodes.
#[derive(Debug, Default)]
pub(in crate::leader) struct BlockedNodes {
    /// Up to this time, a new leader waits for the reports of the nodes that it finds blocked.
    takeover_end: Option<Instant>,
    reports: BTreeMap<NodeId, ReportSeries>,
    /// The members whose address does not lead to them.
    displaced: BTreeSet<NodeId>,
    /// For each blocked node, its ports by their service.
    ports: BTreeMap<NodeId, BTreeMap<ServiceKey, WatchedPort>>,
    /// The planned commands for namespaces other than `default`.
    for_copies: Vec<(Name, Command)>,
}

/// The namespace and the id of a service.
type ServiceKey = (Name, Name);

impl BlockedNodes {
    /// Records that these agents have reported now.
    pub(in crate::leader) fn on_reports(&mut self, nodes: BTreeSet<NodeId>, now: Instant) {
        for node in nodes {
            let new = ReportSeries { first: now, last: now };
            let series = self.reports.entry(node).or_insert(new);
            let has_gap = now >= series.last + REPORT_LIFE;
            *series = if has_gap { new } else { ReportSeries { last: now, ..*series } };
        }
    }

    /// Finds the displaced members: those that have announced the loss of their address, and deaf ones whose
    /// address another live member has. Returns the members with these marked failed, because gossip finds
    /// them alive whenever they connect to another member.
    pub(in crate::leader) fn fail_displaced(
        &mut self,
        members: Arc<Members>,
        now: Instant,
    ) -> Arc<Members> {
        let holders: BTreeSet<(SocketAddr, NodeId)> = match self.reports.is_empty() {
            true => BTreeSet::new(),
            false => members.alive().map(|member| (member.address, member.id)).collect(),
        };
        let is_taken = |member: &Member| {
            let all = (member.address, NodeId([0; 16]))..=(member.address, NodeId([u8::MAX; 16]));
            holders.range(all).any(|(_, id)| *id != member.id)
        };
        let is_deaf = |id| self.reports.get(id).is_some_and(|it| now < it.last + REPORT_LIFE);

        let all = members.list.iter();
        let displaced = all.filter(|it| it.has_lost_address() || is_deaf(&it.id) && is_taken(it));
        self.displaced = displaced.map(|member| member.id).collect();
        if self.displaced.is_empty() {
            return members;
        }

        self.ports.retain(|node, _| !self.displaced.contains(node));
        let mut members = Arc::unwrap_or_clone(members);
        for member in &mut members.list {
            if member.state == MemberState::Alive && self.displaced.contains(&member.id) {
                Arc::make_mut(member).state = MemberState::Failed;
            }
        }
        Arc::new(members)
    }

    /// Forgets the agents that no longer report. Must precede each round of [`BlockedNodes::plan`].
    pub(in crate::leader) fn expire(&mut self, now: Instant) {
        self.reports.retain(|_, series| now < series.last + REPORT_LIFE);
        if now >= *self.takeover_end.get_or_insert(now + REPORT_LIFE) {
            self.ports.retain(|node, _| self.reports.contains_key(node));
        }
    }

    /// Whether the plan can change although neither gossip nor the catalog does.
    pub(in crate::leader) fn is_active(&self) -> bool {
        !self.ports.is_empty() || self.displaced.iter().any(|node| self.reports.contains_key(node))
    }

    /// Returns the commands for the node of a live or failed member, or `None` unless it is blocked.
    ///
    /// Gossip finds a deaf agent alive for some seconds whenever the agent exchanges members over
    /// TCP. So a node stays blocked for as long as its agent reports, whatever gossip says.
    pub(in crate::leader) fn plan(
        &mut self,
        member: &Member,
        node: &NodeV1,
        state: &State,
        now: Instant,
    ) -> Option<Vec<Command>> {
        let reports = self.reports.get(&member.id);
        let is_silent = reports.is_none() && self.takeover_end.is_none_or(|end| now >= end);
        if is_silent || self.displaced.contains(&member.id) {
            return None;
        }

        let health = state.check(NAMESPACE, &node.name, SERF_HEALTH)?;
        let is_in_use = health.status == Status::Passing;
        let begins = |series: &ReportSeries| {
            member.state == MemberState::Failed && (is_in_use || now >= series.first + RETURN_AFTER)
        };
        let is_blocked = self.ports.contains_key(&member.id) || blocked_gossip::is_blocked(&health);
        if !is_blocked && !reports.is_some_and(begins) {
            return None;
        }

        let mut before = self.ports.remove(&member.id).unwrap_or_default();
        let mut plan = Vec::new();
        for namespace in state.namespaces_of_agent(&node.name) {
            let mut outdated: BTreeMap<Name, Arc<CheckV1>> =
                unreachable_checks(node, namespace, state)
                    .map(|check| (Name::clone(&check.service_id), check))
                    .collect();
            let ports = self.ports.entry(member.id).or_default();
            let mut wanted = Vec::new();
            for service in state.services_of_node(namespace, &node.name) {
                let key = (Name::from(namespace), Name::clone(&service.id));
                let was_in_use = is_in_use && !outdated.contains_key(&service.id);
                let port = PortAddress::of(&service, node).map(|address| {
                    let known = before.remove(&key).filter(|port| port.address == address);
                    known.unwrap_or_else(|| WatchedPort::new(address, was_in_use, now))
                });
                let is_reachable = port.as_ref().is_some_and(|port| port.is_reachable(now));
                if !is_reachable && outdated.remove(&service.id).is_none() {
                    wanted.push(blocked_gossip::unreachable(&service, member.address));
                }
                ports.extend(port.map(|port| (key, port)));
            }

            // One write has all new checks, so that an unreachable instance is never in use in between.
            let blocked = blocked_gossip::health(&node.name, member.address);
            if namespace == NAMESPACE && (!is_in_use || health.output != blocked.output) {
                wanted.insert(0, blocked);
            }
            let added = (!wanted.is_empty()).then(|| failed_node::set_checks(node, wanted));
            let removed = outdated.values().map(|it| failed_node::remove_check(node, &it.id));
            self.add_commands(&mut plan, namespace, added.into_iter().chain(removed));
        }

        plan.extend(failed_node::returned(node, state));
        Some(plan)
    }

    /// Returns the commands that remove the checks of unreachable instances from a node that is no
    /// longer blocked. If they are lost, the node's agent removes the checks.
    pub(in crate::leader) fn reachable_again(
        &mut self,
        node: &NodeV1,
        state: &State,
    ) -> Vec<Command> {
        let mut plan = Vec::new();
        for namespace in state.namespaces_of_agent(&node.name) {
            let checks = unreachable_checks(node, namespace, state);
            let removed = checks.map(|it| failed_node::remove_check(node, &it.id));
            self.add_commands(&mut plan, namespace, removed);
        }
        plan
    }

    /// Returns the commands that were planned for other namespaces. They must be proposed before those
    /// for `default`, which may bring the node back into use.
    pub(in crate::leader) fn take_for_copies(&mut self) -> Vec<(Name, Command)> {
        std::mem::take(&mut self.for_copies)
    }

    fn add_commands(
        &mut self,
        for_default: &mut Vec<Command>,
        namespace: &str,
        commands: impl Iterator<Item = Command>,
    ) {
        if namespace == NAMESPACE {
            for_default.extend(commands);
        } else {
            self.for_copies.extend(commands.map(|command| (namespace.into(), command)));
        }
    }
}

impl ProbeSchedule for BlockedNodes {
    /// A node, and one of its services.
    type Target = (NodeId, ServiceKey);

    /// Starts the probes that have waited longest.
    fn start_probes(&mut self, limit: usize, now: Instant) -> Vec<PortProbe<Self::Target>> {
        let mut due: Vec<_> = self
            .ports
            .iter_mut()
            .flat_map(|(node, ports)| ports.iter_mut().map(move |(id, port)| (node, id, port)))
            .filter(|(_, _, port)| port.due.is_some_and(|due| due <= now))
            .collect();
        due.sort_by_key(|(_, _, port)| port.due);
        let start = |(node, id, port): (&NodeId, &ServiceKey, &mut WatchedPort)| {
            port.due = None;
            PortProbe { target: (*node, id.clone()), address: port.address.clone() }
        };
        due.into_iter().take(limit).map(start).collect()
    }

    fn on_result(&mut self, probe: &PortProbe<Self::Target>, state: PortState, now: Instant) {
        let (node, service_id) = &probe.target;
        let port = self.ports.get_mut(node).and_then(|it| it.get_mut(service_id));
        if let Some(port) = port.filter(|port| port.address == probe.address) {
            port.on_result(state == PortState::Accepting, now);
        }
    }
}

fn unreachable_checks(
    node: &NodeV1,
    namespace: &str,
    state: &State,
) -> impl Iterator<Item = Arc<CheckV1>> {
    let all = state.checks_of_node(namespace, &node.name);
    all.into_iter().filter(|check| blocked_gossip::is_unreachable(check))
}
