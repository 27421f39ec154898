//! Decides how the catalog must change to match gossip's members (no I/O).
//!
//! The catalog is authoritative. Gossip only gives hints whether a node is alive. Directly after a
//! start, gossip knows only a few members. A catalog node that gossip does not know is therefore
//! not marked as failed at once.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::command::{CatalogWriteV1, Command, DeregisterV1, RegisterV1};
use model::gossip::members::{Member, MemberState, Members};
use model::row::{NameMap, NodeV1, SERF_HEALTH, ServiceV1, Status};
use model::txn::{CatalogVerbV1, TxnOpV1};
use model::{CONSUL_VERSION, LogIndex, Name, NodeId};
use state::State;
use tokio::time::Instant;

use super::NAMESPACE;
use super::absence::FailedMemberTimers;
use super::blocked_gossip::BlockedNodes;
use super::failed_node::{self, critical, health, of_machine, same_health};
use super::unknown_nodes::{UnknownNode, UnknownNodes, typical_address};

/// Time after which a catalog node is deregistered, if gossip does not know the node. It is shorter
/// if `reconnect_timeout` is shorter.
const UNKNOWN_GONE_AFTER: Duration = Duration::from_secs(600);
/// Time within which the agent of a new machine should register itself, if the catalog still has an
/// old machine under the same name. After that, the leader registers the new machine. An agent
/// whose registration was rejected retries within 30 s.
const REPLACE_MAX: Duration = Duration::from_secs(60);

/// Time for which a failed node with services stays failed after its agent has returned. Its programs may
/// have ended meanwhile, and the agent needs a moment to find the leader and to say so.
const RETURN_TIME: Duration = Duration::from_secs(2);

/// Compares gossip's members with the catalog's nodes.
#[derive(Debug)]
pub(super) struct CatalogReconcile {
    us: NodeId,
    datacenter: String,
    /// Time after which a catalog node that gossip does not know is deregistered.
    gone_after: Duration,
    /// The failed members, some of which may soon be back.
    pub(super) absences: FailedMemberTimers,
    /// The members that only gossip cannot reach.
    pub(super) blocked: BlockedNodes,
    /// The servers of Raft that do not answer the leader.
    pub(super) silent_servers: Vec<NodeId>,
    /// The catalog nodes that gossip does not know.
    pub(super) unknown: UnknownNodes,
    /// Lower-case names and ids of the members that gossip knew in the previous pass.
    known: BTreeMap<String, NodeId>,
    /// Catalog nodes whose name now belongs to a live member with another id: their lower-case
    /// names, and when this was first seen. If the member has another address, the health check of
    /// such a node stays critical until the member's agent has registered itself.
    replaced: BTreeMap<String, Instant>,
    /// The live members whose services are still out of use, each with the end of its [`RETURN_TIME`].
    returning: BTreeMap<NodeId, Instant>,
}

impl CatalogReconcile {
    /// `reconnect_timeout` is the time for which gossip remembers failed members. `session_grace`
    /// is the time for which sessions last after the last sign of life of their node.
    pub(super) fn new(
        us: NodeId,
        datacenter: String,
        reconnect_timeout: Duration,
        session_grace: Duration,
    ) -> Self {
        Self {
            us,
            datacenter,
            gone_after: reconnect_timeout.min(UNKNOWN_GONE_AFTER),
            absences: FailedMemberTimers::new(session_grace),
            blocked: BlockedNodes::default(),
            silent_servers: Vec::new(),
            unknown: UnknownNodes::default(),
            known: BTreeMap::new(),
            replaced: BTreeMap::new(),
            returning: BTreeMap::new(),
        }
    }

    /// Returns the catalog nodes whose name now belongs to another machine that has not registered
    /// itself yet. The next pass should follow as soon as one of these nodes changes.
    pub(super) fn awaited(&self) -> Vec<Name> {
        self.replaced.keys().map(|name| name.as_str().into()).collect()
    }

    /// Returns the next time after `now` at which a node that gossip does not know needs attention, or
    /// one that has returned becomes healthy.
    pub(super) fn next_end(&self, now: Instant) -> Option<Instant> {
        let returns = self.returning.values().copied().filter(|end| *end > now);
        returns.chain(self.unknown.next_end(now)).min()
    }

    /// Returns the commands that make the catalog match gossip.
    ///
    /// `voters` are the voters of Raft. A leader is in contact with a quorum of them. If gossip
    /// nevertheless reports fewer than a quorum as alive, only the gossip of this server has lost
    /// contact. In this case, live members are still registered, but no node is marked as failed
    /// or removed.
    pub(super) fn plan(
        &mut self,
        members: &Members,
        voters: &[NodeId],
        state: &State,
        now: Instant,
    ) -> Vec<Command> {
        let ours: Vec<&Member> = members
            .list
            .iter()
            .map(|member| &**member)
            .filter(|member| member.tag("dc") == self.datacenter)
            .collect();
        self.blocked.expire(now);
        self.follow_returns(&ours, state, now);
        let blind = self.is_blind(&ours, voters);
        let before = std::mem::take(&mut self.replaced);
        let mut plan = Vec::new();
        for member in &ours {
            let Some(old) = replaced_by(member, state) else {
                if !blind || member.state != MemberState::Failed {
                    plan.extend(self.of_member(member, &ours, state, now));
                }
                continue;
            };
            if blind {
                continue;
            }
            let key = old.name.to_ascii_lowercase();
            let since = before.get(&key).copied().unwrap_or(now);
            // Repeat this command in each pass, because an earlier attempt may have been rejected.
            match renewed(member, &old, state) {
                Some(command) => plan.push(command),
                None => plan.extend(critical(&old, state)),
            }
            if now.saturating_duration_since(since) >= REPLACE_MAX {
                plan.extend(alive(member, Some(&old), state));
            }
            self.replaced.insert(key, since);
        }
        if blind {
            // Gossip is unreliable now, so forget for how long each node has been unknown to
            // gossip. This time starts from zero after gossip has recovered.
            self.unknown = UnknownNodes::default();
        } else {
            plan.extend(self.of_unknown(&ours, state, now));
        }
        plan
    }

    fn follow_returns(&mut self, ours: &[&Member], state: &State, now: Instant) {
        let is_out_of_use = |name: &str| {
            let health = state.check(NAMESPACE, name, SERF_HEALTH);
            let has_services = |namespace: &str| {
                state.services_of_node(namespace, name).iter().any(|it| &*it.id != "consul")
            };
            health.is_some_and(|it| it.status == Status::Critical)
                && state.namespaces_of_agent(name).any(has_services)
        };
        let back =
            ours.iter().filter(|it| it.state == MemberState::Alive && is_out_of_use(&it.name));
        let end = |id| self.returning.get(id).copied().unwrap_or(now + RETURN_TIME);
        self.returning = back.map(|member| (member.id, end(&member.id))).collect();
    }

    fn is_blind(&self, ours: &[&Member], voters: &[NodeId]) -> bool {
        let alive = |id: &NodeId| {
            let says = |member: &&Member| member.id == *id && member.state == MemberState::Alive;
            *id == self.us || ours.iter().any(says)
        };
        let seen = voters.iter().filter(|id| alive(id)).count();
        seen < voters.len() / 2 + usize::from(!voters.is_empty())
    }

    fn of_member(
        &mut self,
        member: &Member,
        all: &[&Member],
        state: &State,
        now: Instant,
    ) -> Vec<Command> {
        let node = state.node(NAMESPACE, &member.name);
        let its = || node.as_deref().filter(|node| is_of(node, member, state));
        let lives_on = || {
            all.iter().any(|other| {
                other.state == MemberState::Alive && other.name.eq_ignore_ascii_case(&member.name)
            })
        };
        let may_be_blocked = match member.state {
            MemberState::Alive => true,
            MemberState::Failed => !lives_on(),
            MemberState::Leaving | MemberState::Left => false,
        };
        let own = its().filter(|_| may_be_blocked);
        if let Some(plan) = own.and_then(|node| self.blocked.plan(member, node, state, now)) {
            return plan;
        }
        match member.state {
            MemberState::Alive if self.returning.get(&member.id).is_some_and(|end| now < *end) => {
                Vec::new()
            }
            MemberState::Alive => {
                let mut plan = alive(member, node.as_deref(), state);
                if let Some(node) = own.filter(|_| !plan.is_empty()) {
                    plan.extend(self.blocked.reachable_again(node, state));
                }
                plan.extend(its().and_then(|node| failed_node::returned(node, state)));
                plan
            }
            MemberState::Failed => {
                Vec::from_iter(own.and_then(|node| self.of_failed(&member.id, node, state, now)))
            }
            // If the leader itself has left, the next leader deregisters its node.
            MemberState::Left => {
                let node = its().filter(|_| !lives_on() && member.id != self.us);
                Vec::from_iter(node.map(gone))
            }
            // A leaving member needs no change yet. Gossip reports when the member has left.
            MemberState::Leaving => Vec::new(),
        }
    }

    /// Takes the services of a failed member out of use and ends its sessions, each in its time.
    fn of_failed(
        &mut self,
        id: &NodeId,
        node: &NodeV1,
        state: &State,
        now: Instant,
    ) -> Option<Command> {
        match (self.absences.is_awaited(id, now), self.absences.keeps_sessions(id, now)) {
            (true, true) => None,
            (true, false) => {
                failed_node::sessions_end(node, state).filter(|_| self.absences.is_news(id))
            }
            (false, true) if failed_node::has_sessions(&node.name, state) => {
                failed_node::services_end(node, state)
            }
            (false, _) => critical(node, state),
        }
    }

    /// Handles the catalog nodes that gossip does not know. Considers only nodes with a
    /// `serfHealth` check. A member with the same name but another id is a different machine.
    fn of_unknown(&mut self, ours: &[&Member], state: &State, now: Instant) -> Vec<Command> {
        let known: BTreeMap<String, NodeId> =
            ours.iter().map(|member| (member.name.to_ascii_lowercase(), member.id)).collect();
        let before = std::mem::replace(&mut self.known, known);
        let mut unknown_before = std::mem::take(&mut self.unknown);
        let typical = LazyCell::new(|| typical_address(ours));
        let mut plan = Vec::new();
        for node in state.nodes(NAMESPACE) {
            let key = node.name.to_ascii_lowercase();
            let is_in = |known: &BTreeMap<String, NodeId>| {
                known.get(&key).is_some_and(|id| node.id.is_none_or(|its| its == *id))
            };
            if is_in(&self.known)
                || self.replaced.contains_key(&key)
                || state.check(NAMESPACE, &key, SERF_HEALTH).is_none()
            {
                continue;
            }
            let mut entry = unknown_before
                .remove(&key)
                .unwrap_or_else(|| UnknownNode::new(now, is_in(&before)));
            entry.locate(&node, *typical);
            let is_silent_server = node.id.is_some_and(|id| self.silent_servers.contains(&id));
            if entry.reaped || now.saturating_duration_since(entry.since) >= self.gone_after {
                plan.push(gone(&node));
            } else if entry.has_failed(is_silent_server, now) {
                plan.extend(critical(&node, state));
            }
            self.unknown.insert(key, entry);
        }
        plan
    }
}

/// Returns the catalog node that has this live member's name but belongs to another machine. Only
/// considers nodes with a `serfHealth` check.
///
/// Names are unique among members, so the other machine no longer uses this name. Either its disk
/// was lost, or the catalog was restored from another cluster.
fn replaced_by(member: &Member, state: &State) -> Option<Arc<NodeV1>> {
    let node = state.node(NAMESPACE, &member.name)?;
    let of_another = node.id.is_some_and(|id| id != member.id);
    let is_fed = || state.check(NAMESPACE, &node.name, SERF_HEALTH).is_some();
    (member.state == MemberState::Alive && of_another && is_fed()).then_some(node)
}

/// If a live member has replaced a healthy catalog node at the same address, returns the command
/// that gives the node the id of the member. Otherwise returns `None`.
///
/// This is nearly always the same machine, whose agent has lost its data. The services on it still
/// run, so they stay healthy until the agent has registered them again.
fn renewed(member: &Member, old: &NodeV1, state: &State) -> Option<Command> {
    let check = state.check(NAMESPACE, &old.name, SERF_HEALTH);
    let is_healthy = check.is_some_and(|check| check.status != Status::Critical);
    if !is_healthy || *old.address != *member.address.ip().to_string() {
        return None;
    }
    // The state refuses to give the name of a healthy node to another id. So the transaction first
    // marks the node as critical, which also ends the sessions of the old agent. Nobody sees this
    // status, because the transaction is one change.
    let set_health = |status| TxnOpV1::Check(CatalogVerbV1::Set, health(&old.name, status));
    let row = NodeV1 { id: Some(member.id), ..old.clone() };
    Some(Command::TxnV1(vec![
        set_health(Status::Critical),
        TxnOpV1::Node(CatalogVerbV1::Cas, row),
        set_health(Status::Passing),
    ]))
}

/// Whether this catalog node describes the member itself, and not another machine with the same
/// name.
fn is_of(node: &NodeV1, member: &Member, state: &State) -> bool {
    match node.id {
        Some(id) => id == member.id,
        None => state.check(NAMESPACE, &node.name, SERF_HEALTH).is_some(),
    }
}

/// Returns the commands that register a live member whose catalog entries are missing or wrong.
///
/// The member's own agent also registers the node, with details that gossip does not know, such as
/// metadata. The agent may register after this pass has read the catalog and before the commands
/// are applied. An existing node is therefore only overwritten if it has not changed since.
fn alive(member: &Member, node: Option<&NodeV1>, state: &State) -> Vec<Command> {
    let address: Name = member.address.ip().to_string().into();
    let service = consul_service(member);
    let healthy = state
        .check(NAMESPACE, &member.name, SERF_HEALTH)
        .is_some_and(|check| same_health(&check, Status::Passing));
    let served = service.as_ref().is_none_or(|wanted| {
        let found = state.service(NAMESPACE, &member.name, "consul");
        found.is_some_and(|found| is_up_to_date(&found, wanted))
    });
    let is_its = node.is_some_and(|node| node.id == Some(member.id));
    let right = is_its && node.is_some_and(|node| node.address == address);
    if right && healthy && served {
        return Vec::new();
    }
    // The member's node may still be registered under another name.
    let before = node
        .filter(|node| node.id.is_none_or(|id| id == member.id))
        .cloned()
        .or_else(|| state.node_by_id(NAMESPACE, member.id).map(|node| (*node).clone()));
    let new = node.is_none() && before.is_none();
    let modify_index = before.as_ref().map_or(LogIndex::ZERO, |before| before.modify_index);
    let tagged_addresses = before.as_ref().and_then(|before| moved_tags(before, &address));
    let NodeV1 { meta, locality, .. } = before.unwrap_or_default();
    let meta = meta.or_else(|| Some([("consul-version".into(), version(member))].into()));
    let row = NodeV1 {
        name: member.name.clone(),
        id: Some(member.id),
        address,
        tagged_addresses,
        meta,
        locality,
        modify_index,
        ..NodeV1::default()
    };
    let moved = (is_its && !right)
        .then(|| Command::TxnV1(vec![TxnOpV1::Node(CatalogVerbV1::Cas, row.clone())]));
    let register = Command::RegisterV1(RegisterV1 {
        node: row,
        skip_node_update: new || is_its,
        services: service.into_iter().collect(),
        checks: vec![health(&member.name, Status::Passing)],
    });
    moved.into_iter().chain([register]).collect()
}

/// Returns the tagged addresses of a node whose address is now `address`. DNS prefers the tags, so none
/// may keep the old address until the agent has registered itself.
fn moved_tags(node: &NodeV1, address: &Name) -> Option<NameMap> {
    let tags = node.tagged_addresses.as_ref()?.iter();
    let moved = tags.map(|(tag, old)| (tag, if *old == node.address { address } else { old }));
    Some(moved.map(|(tag, address)| (Name::clone(tag), Name::clone(address))).collect())
}

fn gone(node: &NodeV1) -> Command {
    let gone = DeregisterV1 { node: node.name.clone(), service_id: None, check_id: None };
    of_machine(node, CatalogWriteV1::Deregister(gone))
}

/// Returns the `consul` service that the catalog should contain for a server.
fn consul_service(member: &Member) -> Option<ServiceV1> {
    let port = member.rpc_address()?.port();
    let tag = |key: &str, default: &str| -> Name {
        let value = member.tag(key);
        if value.is_empty() { default.into() } else { Name::from(&*value) }
    };
    let voter = |key: &str| -> Name { (member.tags.contains_key(key)).to_string().into() };
    let meta = [
        ("grpc_port", tag("grpc_port", "0")),
        ("grpc_tls_port", tag("grpc_tls_port", "0")),
        ("non_voter", voter("nonvoter")),
        ("raft_version", tag("raft_vsn", "3")),
        ("read_replica", voter("read_replica")),
        ("serf_protocol_current", "2".into()),
        ("serf_protocol_max", "5".into()),
        ("serf_protocol_min", "1".into()),
        ("version", version(member)),
    ];
    Some(ServiceV1 {
        node: member.name.clone(),
        id: "consul".into(),
        name: "consul".into(),
        port,
        meta: Some(meta.into_iter().map(|(key, value)| (key.into(), value)).collect()),
        ..ServiceV1::default()
    })
}

/// Returns whether the `consul` service in the catalog (`found`) matches everything that gossip
/// knows about the server (`wanted`). Ignores fields that clients may change, such as the weights.
fn is_up_to_date(found: &ServiceV1, wanted: &ServiceV1) -> bool {
    found.name == wanted.name
        && found.port == wanted.port
        && found.meta == wanted.meta
        && found.tags == wanted.tags
        && found.address == wanted.address
}

/// Returns the release that a member runs, from its `build` tag `version:revision`.
fn version(member: &Member) -> Name {
    match member.tag("build").split(':').next() {
        None | Some("") => CONSUL_VERSION.into(),
        Some(version) => version.into(),
    }
}

#[cfg(test)]
mod tests;
