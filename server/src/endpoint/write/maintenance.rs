//! Writes of clients to the checks of maintenance mode, see [`model::catalog::maintenance`].

use model::Name;
use model::catalog::maintenance::{drained_with, is_request, request_output};
use model::command::DeregisterV1;
use model::row::{CheckV1, NODE_MAINTENANCE, SERF_HEALTH};
use model::rpc::RpcError;
use model::text::shell::quoted;

use super::WriteScope;
use crate::endpoint::{Endpoint, rejected};

impl Endpoint {
    /// Gives each request among a client's checks its time, by which the agent orders it among the
    /// commands that it got while it was cut off. Returns the nodes whose agents must be told.
    pub(super) fn stamp_requests<'a>(
        &self,
        frame: &WriteScope<'_>,
        checks: impl Iterator<Item = &'a mut CheckV1>,
    ) -> Vec<Name> {
        let mut nodes = Vec::new();
        for check in checks.filter(|check| frame.agent.is_none() && is_request(check)) {
            let state = self.parts.consensus.state();
            // The service of a server is the leader's, and not its agent's.
            let is_of_agent = &*check.service_id != "consul"
                && state.check(frame.namespace, &check.node, SERF_HEALTH).is_some();
            if !is_of_agent {
                continue;
            }

            if check.output.is_empty() {
                check.output = request_output(self.parts.clock.wall_ms()).into();
            }
            nodes.push(Name::clone(&check.node));
        }
        nodes
    }

    /// Refuses to remove a check that belongs to the drain of another node, which would add it again.
    pub(super) fn protect_address_drain(
        &self,
        frame: &WriteScope<'_>,
        gone: &DeregisterV1,
    ) -> Result<(), RpcError> {
        if gone.service_id.is_some() || gone.check_id.as_deref() != Some(NODE_MAINTENANCE) {
            return Ok(());
        }

        let check =
            self.parts.consensus.state().check(frame.namespace, &gone.node, NODE_MAINTENANCE);
        match check.as_deref().and_then(drained_with) {
            Some(node) => Err(rejected(format!(
                "this address is drained with its machine; end that with \
                 `muster maint -disable -node={}`",
                quoted(node)
            ))),
            None => Ok(()),
        }
    }
}
