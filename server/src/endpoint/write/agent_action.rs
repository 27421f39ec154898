//! Accepts what an agent reports about the removals and drains on its node.

use model::acl::Resource;
use model::catalog::agent_action::AgentAction;
use model::rpc::RpcError;
use model::timeline::CauseV1;
use model::{DEFAULT_NAMESPACE, NodeId};

use super::WriteScope;
use crate::acl::{RequiredPermission, TokenHolder};
use crate::audit::AuditLine;
use crate::endpoint::{Endpoint, rejected};

impl Endpoint {
    /// Writes the audit line of an action that a client has asked for. Fails unless the token of the batch
    /// is one for the node, because the line names another token.
    pub(super) fn accept_action(
        &self,
        frame: &WriteScope<'_>,
        agent: NodeId,
        action: &AgentAction,
    ) -> Result<(), RpcError> {
        let state = self.parts.consensus.state();
        let node = state.node_by_id(DEFAULT_NAMESPACE, agent);
        let node = node.ok_or_else(|| rejected("the node of this agent is not in the catalog"))?;
        let needed = RequiredPermission::WriteOnNode(Resource::Node, &node.name);
        needed.check(&frame.subject.in_default(), &state, DEFAULT_NAMESPACE)?;

        if let Some(sink) = &self.parts.config.audit
            && action.cause == CauseV1::AgentRequest
        {
            let now_ms = self.parts.clock.wall_ms();
            let mut line =
                AuditLine::of_action(sink.clone(), action, frame.namespace, &node.name, now_ms);
            line.identify(|| {
                let accessor = action.accessor?;
                let user = TokenHolder::name_of(&state, &accessor.to_string()).unwrap_or_default();
                Some(TokenHolder { accessor, user })
            });
        }
        Ok(())
    }
}
