//! Handles members that have just joined or returned. Gossip knows about these members slightly
//! earlier than the catalog does.
//!
//! A program that starts together with its agent may request a session immediately. The request
//! must therefore wait until the catalog contains the agent's node. Otherwise the request would
//! fail because the node is unknown, although the node is registered moments later.
//!
//! For the same reason, requests that depend on whether a node has an agent wait until the leader
//! has added the node's `serfHealth` check.

use std::time::Duration;

use model::command::Rejection;
use model::row::{SERF_HEALTH, SessionV1, Status};
use model::rpc::{Op, RpcError};
use model::{DEFAULT_NAMESPACE, Name};
use state::{State, watch_keys};
use tokio::time::timeout;

use crate::endpoint::Endpoint;

/// Maximum time to wait for the leader to register a member, or to free the name of a replaced
/// machine. On an idle machine, this takes tens of milliseconds.
///
/// An agent waits 3 s for one server. The limit is shorter, so that the agent gets the catalog's
/// error and not a timeout.
const RECONCILED_MAX: Duration = Duration::from_millis(2_500);

impl Endpoint {
    /// Waits until the catalog lists the session's node as alive.
    pub(super) async fn await_session_node(&self, session: &SessionV1) {
        // In all namespaces, the node of an agent follows the one in `default`.
        let is_there = |state: &State| is_there(state, DEFAULT_NAMESPACE, session);
        self.await_member(DEFAULT_NAMESPACE, &session.node, is_there).await;
    }

    /// Fails unless a session in this namespace can belong to the node. The state machine does not check
    /// this for a session that lives by its TTL, because that may come from another datacenter.
    pub(super) async fn require_session_node(
        &self,
        namespace: &str,
        node: &Name,
    ) -> Result<(), RpcError> {
        // A new leader may not have applied the node yet.
        self.parts.consensus.confirm_lease().await?;

        let state = self.parts.consensus.state();
        let has_agent = state.check(DEFAULT_NAMESPACE, node, SERF_HEALTH).is_some();
        if has_agent || state.node(namespace, node).is_some() {
            return Ok(());
        }
        Err(RpcError::Rejected(Rejection::SessionNode))
    }

    /// Waits until the catalog knows whether a node has an agent.
    pub(super) async fn await_health(&self, namespace: &str, node: &Name) {
        let is_known = |state: &State| state.check(namespace, node, SERF_HEALTH).is_some();
        self.await_member(namespace, node, is_known).await;
    }

    /// Waits until the leader has registered a member as `is_there` requires. Does not wait if
    /// gossip has no live member with the node's name.
    async fn await_member(&self, namespace: &str, node: &Name, is_there: impl Fn(&State) -> bool) {
        let has_members = namespace == DEFAULT_NAMESPACE;
        if !has_members || is_there(&self.parts.consensus.state()) || !self.lives(node) {
            return;
        }
        if !self.await_catalog(namespace, node, is_there).await {
            tracing::debug!(%node,
                "the leader did not register this live node in time; handling a request for the \
                 node anyway");
        }
    }

    /// Waits until a node's rows in the catalog fulfil `is_done`. Returns false if this takes
    /// longer than [`RECONCILED_MAX`].
    pub(super) async fn await_catalog(
        &self,
        namespace: &str,
        node: &Name,
        is_done: impl Fn(&State) -> bool,
    ) -> bool {
        let ops = [Op::NodeServices { node: node.clone() }, Op::HealthNode { node: node.clone() }];
        let keys: Vec<_> = ops.iter().flat_map(|op| watch_keys(namespace, op)).collect();
        let reconciled = async {
            loop {
                // Register before loading the state, so that changes in between wake this task.
                let waiter = self.parts.consensus.registry().register(&keys);
                if is_done(&self.parts.consensus.state()) {
                    break;
                }
                waiter.await;
            }
        };
        timeout(RECONCILED_MAX, reconciled).await.is_ok()
    }

    fn lives(&self, node: &str) -> bool {
        let members = self.parts.gossip.members();
        let datacenter = &self.parts.config.datacenter;
        members
            .alive()
            .any(|member| member.name.eq_ignore_ascii_case(node) && member.tag("dc") == *datacenter)
    }
}

/// Whether the node is registered and, if the session depends on `serfHealth`, alive.
fn is_there(state: &State, namespace: &str, session: &SessionV1) -> bool {
    let alive = || {
        let check = state.check(namespace, &session.node, SERF_HEALTH);
        check.is_some_and(|check| check.status != Status::Critical)
    };
    state.node(namespace, &session.node).is_some()
        && (session.check_ids().all(|id| &**id != SERF_HEALTH) || alive())
}
