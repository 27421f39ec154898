//! Extends the drain of a node to the instances of Nacos, Eureka and Polaris at its address.
//!
//! These instances belong to an *address node*, such as `external-10-0-0-7`. While an address is drained,
//! its address nodes in all namespaces have a maintenance check. The log entry that creates such a node also
//! adds the check, so a program that starts on a drained machine never gets a call.
//!
//! A node that leaves for a reboot takes its checks with it. So `default` remembers each drained address, as
//! a kept override whose key has no node, and has the address for an id. That row expires like all others.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use model::catalog::maintenance::{ADDRESS_TYPE, address_output};
use model::command::{CatalogWriteV1, Command, EnvelopeV1, NodeWriteV1};
use model::instance::names::is_node_of;
use model::row::{
    CheckV1, InstanceKeyV1, InstanceOverrideV1, KeptOverrideV1, NODE_MAINTENANCE, NodeV1,
    SERF_HEALTH, Status,
};
use model::{DEFAULT_NAMESPACE, Name};

use super::ApplyContext;
use crate::change::{Change, Changes, Row};
use crate::fold::{fold, fold_str, ip, same};
use crate::state::{Space, State};
use crate::versions;

/// Time for which an address stays drained after its node has failed or left, in milliseconds.
const GONE_MS: u64 = 3_600_000;
/// The same after the node has returned without its drain. It exceeds the time that an agent needs from
/// joining to its first write.
const RETURNED_MS: u64 = 30_000;

/// The drain of an address.
#[derive(Debug, Clone, PartialEq, Eq)]
struct AddressDrain {
    /// Name of the drained node.
    node: Name,
    reason: Name,
    /// Cluster time in milliseconds at which the drain ends.
    until_ms: u64,
}

/// What a log entry has done that concerns the drains of addresses.
#[derive(Debug, Default)]
struct DrainEvents {
    /// The addresses whose rows may be outdated.
    addresses: BTreeSet<IpAddr>,
    /// The nodes whose drain it has begun, in lower case.
    begun: BTreeSet<Name>,
    /// The nodes whose drain it has ended, in lower case.
    ended: BTreeSet<Name>,
}

/// Updates the addresses that a command concerns, and adds what has changed to `changes`.
pub(super) fn follow(state: &mut State, envelope: &EnvelopeV1, changes: &mut Changes) {
    if state.version < versions::ADDRESS_DRAINS {
        return;
    }

    let mut events = DrainEvents::default();
    changes.iter().for_each(|change| events.add_change(state, change));
    if let Some(node) = undrained_node(envelope) {
        events.ended.insert(fold(node));
        events.addresses.extend(drained_addresses(state.space(DEFAULT_NAMESPACE)));
    }
    update(state, envelope, &events, changes);
}

/// Updates all addresses. This catches up after a restore, and with drains from an earlier state version.
pub(super) fn follow_all(state: &mut State, envelope: &EnvelopeV1) -> Changes {
    let mut changes = Changes::new();
    if state.version < versions::ADDRESS_DRAINS {
        return changes;
    }

    let mut events = DrainEvents::default();
    events.addresses.extend(drained_addresses(state.space(DEFAULT_NAMESPACE)));
    for space in state.spaces.values() {
        let drains = space.checks.with_status(Status::Critical).filter(|it| is_node_drain(it));
        let nodes = drains.filter_map(|check| space.nodes.get(&fold(&check.node)));
        events.addresses.extend(nodes.filter_map(|node| own_address(state, node)));
    }
    update(state, envelope, &events, &mut changes);
    changes
}

fn update(state: &mut State, envelope: &EnvelopeV1, events: &DrainEvents, changes: &mut Changes) {
    for &address in &events.addresses {
        let default = state.space(DEFAULT_NAMESPACE);
        let old = AddressDrain::stored(default, address);
        let new = events.decide(state, address, old.as_ref());
        if new != old {
            let store = |work: &mut ApplyContext<'_>| work.store_drain(address, new.as_ref());
            changes.extend(write_in(state, DEFAULT_NAMESPACE.into(), envelope, store));
        }

        let mut outdated = Vec::new();
        for (namespace, space) in &state.spaces {
            let nodes = nodes_at(state, space, address).filter(|node| is_address_node(node));
            let nodes = nodes.filter(|node| !shows(space, node, new.as_ref()));
            outdated.extend(nodes.map(|node| (Name::clone(namespace), Name::clone(&node.name))));
        }
        for (namespace, node) in outdated {
            let show = |work: &mut ApplyContext<'_>| work.show_drain(&node, new.as_ref());
            changes.extend(write_in(state, namespace, envelope, show));
        }
    }
}

fn write_in(
    state: &mut State,
    namespace: Name,
    envelope: &EnvelopeV1,
    write: impl FnOnce(&mut ApplyContext<'_>),
) -> Changes {
    let Some(space) = state.spaces.get_mut(&namespace) else { return Changes::new() };
    let space = Arc::make_mut(space);
    let now_ms = state.cluster_time_ms;
    let mut work = ApplyContext::new(space, &state.names, namespace, state.applied, now_ms);
    write(&mut work);
    work.finish(envelope, state.version)
}

impl DrainEvents {
    fn add_change(&mut self, state: &State, change: &Change) {
        for row in change.rows() {
            match row {
                Row::Node(node) => self.add_node(state, &change.namespace, node),
                Row::Check(check) if is_node_drain(check) => self.add_drain(state, change, check),
                Row::Check(check) if &*check.id == SERF_HEALTH => {
                    if let Some(node) = state.node(&change.namespace, &check.node) {
                        self.add_node(state, &change.namespace, &node);
                    }
                }
                Row::KeptOverride(kept) if kept.key.node.is_empty() => {
                    self.addresses.extend(ip(&kept.key.id));
                }
                _ => {}
            }
        }
    }

    /// Records that a node has come, gone, moved, failed or returned.
    fn add_node(&mut self, state: &State, namespace: &str, node: &NodeV1) {
        let default = state.space(DEFAULT_NAMESPACE);
        let Some(address) = own_address(state, node) else { return };
        let is_machine = namespace == DEFAULT_NAMESPACE && !is_address_node(node);

        let is_drained = is_machine && drain_of(default, node).is_some();
        if is_drained || AddressDrain::stored(default, address).is_some() {
            self.addresses.insert(address);
        }
    }

    fn add_drain(&mut self, state: &State, change: &Change, check: &CheckV1) {
        // A check that has gone with its node ends nothing.
        let Some(node) = state.node(&change.namespace, &check.node) else { return };
        self.addresses.extend(own_address(state, &node));

        if &*change.namespace == DEFAULT_NAMESPACE {
            let is_drained = drain_of(state.space(DEFAULT_NAMESPACE), &node).is_some();
            let nodes = if is_drained { &mut self.begun } else { &mut self.ended };
            nodes.insert(fold(&node.name));
        }
    }

    /// Returns the drain that an address must have now.
    fn decide(
        &self,
        state: &State,
        address: IpAddr,
        old: Option<&AddressDrain>,
    ) -> Option<AddressDrain> {
        let default = state.space(DEFAULT_NAMESPACE);
        let now_ms = state.cluster_time_ms;
        let machines = || nodes_at(state, default, address).filter(|node| !is_address_node(node));
        let has_failed = |node: &NodeV1| health(default, node) == Some(Status::Critical);
        let is_taken_from =
            |name: &str| machines().any(|node| !same(&node.name, name) && !has_failed(node));
        let gone_ms = now_ms.saturating_add(GONE_MS);

        for node in machines() {
            let Some(check) = drain_of(default, node) else { continue };
            let until_ms = match health(default, node) {
                // Its agent still answers at this address.
                Some(Status::Passing | Status::Warning) => u64::MAX,
                _ if is_taken_from(&node.name) => continue,
                None => u64::MAX,
                Some(Status::Critical) if self.begun.contains(&fold(&node.name)) => gone_ms,
                Some(Status::Critical) => continue,
            };
            let reason = Name::clone(&check.notes);
            return Some(AddressDrain { node: Name::clone(&node.name), reason, until_ms });
        }

        let old = old?;
        let key = fold(&old.node);
        let end_ms = match default.nodes.get(&key) {
            _ if self.ended.contains(&key) || is_taken_from(&old.node) => return None,
            Some(node) if own_address(state, node) != Some(address) => return None,
            Some(node) if !has_failed(node) => now_ms.saturating_add(RETURNED_MS),
            _ => gone_ms,
        };
        Some(AddressDrain { until_ms: old.until_ms.min(end_ms), ..old.clone() })
    }
}

impl AddressDrain {
    fn stored(default: &Space, address: IpAddr) -> Option<Self> {
        let kept = &default.clients.kept_overrides;
        let row = kept.has_addresses().then(|| kept.get(&key_of(address)))??;
        let text = |key: &str| row.overrides.metadata.get(key).cloned().unwrap_or_default();
        Some(Self { node: text("node"), reason: text("reason"), until_ms: row.until_ms })
    }

    fn row(&self, address: IpAddr) -> KeptOverrideV1 {
        let node = ("node".into(), Name::clone(&self.node));
        let reason = ("reason".into(), Name::clone(&self.reason));
        let overrides =
            InstanceOverrideV1 { metadata: [node, reason].into(), ..Default::default() };
        KeptOverrideV1 { key: key_of(address), overrides, until_ms: self.until_ms }
    }

    fn check(&self) -> CheckV1 {
        CheckV1 {
            id: NODE_MAINTENANCE.into(),
            name: "Node Maintenance Mode".into(),
            status: Status::Critical,
            notes: Name::clone(&self.reason),
            output: address_output(&self.node).into(),
            kind: ADDRESS_TYPE.into(),
            ..CheckV1::default()
        }
    }
}

impl ApplyContext<'_> {
    fn store_drain(&mut self, address: IpAddr, drain: Option<&AddressDrain>) {
        let kept = &mut self.space.clients_mut().kept_overrides;
        let before = kept.remove(&key_of(address));
        let after = drain.map(|drain| Arc::new(drain.row(address)));
        if let Some(row) = &after {
            kept.put(Arc::clone(row));
        }
        self.changed(before, after);
    }

    fn show_drain(&mut self, node: &Name, drain: Option<&AddressDrain>) {
        match drain {
            Some(drain) => _ = self.register_check(node, &drain.check()),
            None => {
                self.remove_check(&fold(node), &NODE_MAINTENANCE.into());
                self.remove_node_if_unused(&fold(node));
            }
        }
    }
}

/// Whether an address node is as this drain wants it. A drain of the address node itself comes first.
fn shows(space: &Space, node: &NodeV1, drain: Option<&AddressDrain>) -> bool {
    match (drain_of(space, node), drain.map(AddressDrain::check)) {
        (Some(check), _) if &*check.kind != ADDRESS_TYPE => true,
        (Some(check), Some(wanted)) => check.notes == wanted.notes && check.output == wanted.output,
        (check, wanted) => check.is_none() && wanted.is_none(),
    }
}

/// Returns the node whose maintenance check the command deregisters. That ends the drain of its address,
/// also if the check has already gone with the node.
fn undrained_node(envelope: &EnvelopeV1) -> Option<&Name> {
    let (Command::DeregisterV1(gone)
    | Command::NodeWriteV1(NodeWriteV1 { write: CatalogWriteV1::Deregister(gone), .. })) =
        &envelope.command
    else {
        return None;
    };
    let is_drain = gone.service_id.is_none() && gone.check_id.as_deref() == Some(NODE_MAINTENANCE);
    (is_drain && &*envelope.namespace == DEFAULT_NAMESPACE).then_some(&gone.node)
}

fn drained_addresses(default: &Space) -> impl Iterator<Item = IpAddr> {
    default.clients.kept_overrides.of_addresses().filter_map(|row| ip(&row.key.id))
}

fn key_of(address: IpAddr) -> InstanceKeyV1 {
    InstanceKeyV1 { node: Name::default(), id: address.to_string().into() }
}

/// Returns the address of a node, unless all machines have it.
fn own_address(state: &State, node: &NodeV1) -> Option<IpAddr> {
    let counts = state.version >= versions::ADDRESS_SPELLINGS || !node.address.contains(['[', '%']);
    ip(&node.address).filter(|address| counts && !address.is_loopback())
}

fn nodes_at<'a>(
    state: &'a State,
    space: &'a Space,
    address: IpAddr,
) -> impl Iterator<Item = &'a Arc<NodeV1>> {
    space.nodes.at(address).filter(|node| own_address(state, node).is_some())
}

fn is_address_node(node: &NodeV1) -> bool {
    is_node_of(&node.name, &node.address)
}

fn is_node_drain(check: &CheckV1) -> bool {
    check.service_id.is_empty() && &*check.id == NODE_MAINTENANCE
}

fn drain_of<'a>(space: &'a Space, node: &NodeV1) -> Option<&'a Arc<CheckV1>> {
    let check = space.checks.get(&fold(&node.name), &NODE_MAINTENANCE.into());
    check.filter(|check| is_node_drain(check) && check.status != Status::Passing)
}

/// Returns the status of a node in gossip; `None` if it has no agent.
fn health(default: &Space, node: &NodeV1) -> Option<Status> {
    default.checks.get(&fold(&node.name), &fold_str(SERF_HEALTH)).map(|check| check.status)
}
