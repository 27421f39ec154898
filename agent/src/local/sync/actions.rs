//! Tells the leader who has asked for removals and drains, and why.
//!
//! An action travels with the write that it explains, if that has the agent's own token. So the timeline
//! gets its cause without a further log entry. The other actions follow by themselves, for the audit log.

use model::catalog::agent_action::AgentAction;
use model::rpc::{Body, Op, RpcError};

use super::diff::BATCH_OPS_MAX;
use super::{CatalogSyncer, stops_all_pushes};

impl CatalogSyncer {
    /// Sends writes in one request, and returns their results.
    pub(super) async fn write_with_actions(
        &self,
        writes: Vec<Op>,
        token: &str,
    ) -> Result<Vec<Result<Body, RpcError>>, RpcError> {
        let is_own_token = *self.local.state().tokens.for_agent().0 == *token;
        let actions =
            self.take_actions(|it| is_own_token && writes.iter().any(|write| it.explains(write)));
        self.send_batch(writes, actions, token).await
    }

    /// Sends the actions that no write has taken along.
    pub(super) async fn report_actions(&self) -> Result<(), RpcError> {
        let token = self.local.state().tokens.for_agent().0.to_string();
        loop {
            let actions = self.take_actions(|_| true);
            if actions.is_empty() {
                return Ok(());
            }
            match self.send_batch(Vec::new(), actions, &token).await {
                Err(error) if stops_all_pushes(&error) => return Err(error),
                // Other requests with this token fail too, and report it.
                Err(_) | Ok(_) => {}
            }
        }
    }

    fn take_actions(&self, is_wanted: impl Fn(&AgentAction) -> bool) -> Vec<Op> {
        self.local.state().activity.take_unreported(BATCH_OPS_MAX, is_wanted)
    }

    async fn send_batch(
        &self,
        mut ops: Vec<Op>,
        actions: Vec<Op>,
        token: &str,
    ) -> Result<Vec<Result<Body, RpcError>>, RpcError> {
        let writes = ops.len();
        ops.extend(actions.iter().cloned());
        let count = ops.len();

        match self.ask(Op::AgentWrites { id: self.node_id, ops }, token).await {
            Ok(Body::Batch(mut results)) if results.len() == count => {
                results.truncate(writes);
                Ok(results)
            }
            Ok(_) => Err(RpcError::unexpected_reply()),
            Err(error) => {
                if stops_all_pushes(&error) {
                    self.local.state().activity.put_back(actions);
                }
                Err(error)
            }
        }
    }
}
