//! Commands that take the services of a failed node out of use and end its sessions (no I/O).
//!
//! A critical `serfHealth` does both at once. The other commands do one of the two, because
//! services and sessions each have their own time (see `absence`).

use model::Name;
pub(super) use model::catalog::serf_health::check as health;
use model::command::{CatalogWriteV1, Command, DeregisterV1, NodeWriteV1, RegisterV1};
use model::row::{AGENT_ABSENT, CheckV1, NodeV1, SERF_HEALTH, SessionV1, Status};
use model::rpc::{Body, Op};
use model::txn::{CatalogVerbV1, TxnOpV1};
use state::State;

use super::NAMESPACE;

/// Returns the command that makes `serfHealth` critical, or `None` if it is critical already.
pub(super) fn critical(node: &NodeV1, state: &State) -> Option<Command> {
    match state.check(NAMESPACE, &node.name, SERF_HEALTH) {
        Some(known) if same_health(&known, Status::Critical) => None,
        // Replace one critical check by the other in one change, so that the services never seem
        // healthy in between.
        Some(known) if is_absent(node, state) => Some(Command::TxnV1(vec![
            critical_if_unchanged(&known),
            TxnOpV1::Check(CatalogVerbV1::Delete, absence(&node.name)),
        ])),
        _ => Some(set_checks(node, vec![health(&node.name, Status::Critical)])),
    }
}

/// Returns the command that takes the services of a node out of use and leaves its sessions alone.
/// `None` if this has been done.
pub(super) fn services_end(node: &NodeV1, state: &State) -> Option<Command> {
    // Only a critical check ends sessions. So `serfHealth` can be a warning, for clients that look
    // at no other check.
    let checks = || vec![health(&node.name, Status::Warning), absence(&node.name)];
    (!is_absent(node, state)).then(|| set_checks(node, checks()))
}

/// Returns the command that removes the check which [`services_end`] has added, if it exists.
pub(super) fn returned(node: &NodeV1, state: &State) -> Option<Command> {
    is_absent(node, state).then(|| remove_check(node, AGENT_ABSENT))
}

pub(super) fn remove_check(node: &NodeV1, id: &str) -> Command {
    let check =
        DeregisterV1 { node: node.name.clone(), service_id: None, check_id: Some(id.into()) };
    of_machine(node, CatalogWriteV1::Deregister(check))
}

/// Returns the command that ends the sessions of a healthy node and leaves the node healthy. `None`
/// if no session depends on the health of the node.
///
/// The services of the node may still run although its agent has stopped. But the programs that
/// hold locks may have stopped with the agent, so their locks must become free.
pub(super) fn sessions_end(node: &NodeV1, state: &State) -> Option<Command> {
    let known = state.check(NAMESPACE, &node.name, SERF_HEALTH)?;
    // A critical check ends the sessions. Nobody sees this status, because the transaction is one
    // change.
    has_sessions(&node.name, state).then(|| {
        let restore = TxnOpV1::Check(CatalogVerbV1::Set, health(&node.name, known.status));
        Command::TxnV1(vec![critical_if_unchanged(&known), restore])
    })
}

/// Whether any session depends on the `serfHealth` of this node. If so, that check is not critical.
pub(super) fn has_sessions(node: &Name, state: &State) -> bool {
    any_session(node, state, |session| session.check_ids().any(|id| **id == *SERF_HEALTH))
}

/// Whether the node has a session without checks, which is meant to outlast a failure of the node.
pub(super) fn has_unchecked_sessions(node: &Name, state: &State) -> bool {
    any_session(node, state, |session| session.check_ids().next().is_none())
}

fn any_session(node: &Name, state: &State, test: impl Fn(&SessionV1) -> bool) -> bool {
    state.namespaces_of_agent(node).any(|namespace| {
        let found = state::query(state, namespace, &Op::SessionsOfNode { node: node.clone() });
        let Some(Body::Sessions(sessions)) = found.map(|found| found.body) else { return false };
        sessions.iter().any(|session| test(session.as_ref()))
    })
}

fn is_absent(node: &NodeV1, state: &State) -> bool {
    state.check(NAMESPACE, &node.name, AGENT_ABSENT).is_some()
}

fn absence(node: &Name) -> CheckV1 {
    CheckV1 {
        id: AGENT_ABSENT.into(),
        name: "Agent Absent".into(),
        notes: "The sessions of this node end unless its agent is back soon.".into(),
        ..health(node, Status::Critical)
    }
}

fn critical_if_unchanged(known: &CheckV1) -> TxnOpV1 {
    let row = CheckV1 { modify_index: known.modify_index, ..health(&known.node, Status::Critical) };
    TxnOpV1::Check(CatalogVerbV1::Cas, row)
}

pub(super) fn set_checks(node: &NodeV1, checks: Vec<CheckV1>) -> Command {
    let register =
        RegisterV1 { node: node.clone(), skip_node_update: true, services: Vec::new(), checks };
    of_machine(node, CatalogWriteV1::Register(register))
}

/// Returns a write that is only applied if the node still has the same id. It has no effect if
/// another machine has taken over the name in the meantime.
pub(super) fn of_machine(node: &NodeV1, write: CatalogWriteV1) -> Command {
    match node.id {
        Some(id) => Command::NodeWriteV1(NodeWriteV1 { id, write }),
        None => write.into(),
    }
}

/// Whether a check `serfHealth` is as [`health`] would create it with this status.
pub(super) fn same_health(found: &CheckV1, status: Status) -> bool {
    let wanted = health(&found.node, status);
    found.status == status && found.output == wanted.output && found.service_id.is_empty()
}
