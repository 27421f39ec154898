//! Checks the writes of an agent in a namespace other than `default`.
//!
//! Such a write reaches only the copy of the agent's node, and never changes the node itself. So it needs
//! no permission for nodes there. An agent's own token usually has no rules for the namespace at all.

use model::acl::Resource;
use model::catalog::node_copy::is_copied_check;
use model::command::Rejection;
use model::row::SERF_HEALTH;
use model::rpc::{Op, RpcError};
use model::{DEFAULT_NAMESPACE, NodeId};
use state::State;

use super::register::only_reports_health;
use crate::acl::{AclSubject, RequiredPermission};
use crate::endpoint::table::need;

/// Fails unless the token may send this operation. `node:write` in `default` is enough to remove
/// something from the node, and to report the health of its checks.
pub(super) fn permit(
    subject: &AclSubject,
    state: &State,
    namespace: &str,
    op: &Op,
) -> Result<(), RpcError> {
    let is_agent_of = |node: &str| {
        let needed = RequiredPermission::WriteOnNode(Resource::Node, node);
        needed.check(&subject.in_default(), state, DEFAULT_NAMESPACE).is_ok()
    };

    let needed = match op {
        Op::Deregister { node, .. } if is_agent_of(node) => return Ok(()),
        Op::Register(asked)
            if only_reports_health(asked, state, namespace) && is_agent_of(&asked.node.name) =>
        {
            return Ok(());
        }
        Op::Register(asked) => RequiredPermission::RegisterOnNode(asked),
        op => need(op),
    };
    needed.check(subject, state, namespace)
}

/// Fails if a namespace has no room for the copy of this agent's node. An agent asks this before it accepts
/// a registration, by sending no writes.
pub(super) fn require_room(state: &State, namespace: &str, agent: NodeId) -> Result<(), RpcError> {
    match state.node_by_id(DEFAULT_NAMESPACE, agent) {
        Some(node) if has_own_node(state, namespace, &node.name) => {
            Err(RpcError::Rejected(Rejection::own_node(namespace, &node.name)))
        }
        _ => Ok(()),
    }
}

/// Replaces the error of a session that lacks a check of its agent, if the namespace's own node is the cause.
pub(super) fn explain_session_error(
    error: RpcError,
    state: &State,
    namespace: &str,
    node: &str,
) -> RpcError {
    match &error {
        RpcError::Rejected(Rejection::SessionCheck(check))
            if is_copied_check(check) && has_own_node(state, namespace, node) =>
        {
            RpcError::Rejected(Rejection::own_node(namespace, node))
        }
        _ => error,
    }
}

/// Whether an agent has this name, and the namespace has a node of the same name that is not its copy.
fn has_own_node(state: &State, namespace: &str, node: &str) -> bool {
    state.node(namespace, node).is_some()
        && state.check(DEFAULT_NAMESPACE, node, SERF_HEALTH).is_some()
        && !state.namespaces_of_agent(node).any(|with_agent| with_agent == namespace)
}
