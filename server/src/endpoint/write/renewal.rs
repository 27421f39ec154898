//! Renewals of sessions, and the confirmation of leadership that all renewals need.

use std::time::Duration;

use model::client_lease::LeaseOp;
use model::rpc::{Body, Op, RpcError};
use model::{Name, SessionId};
use tokio::time::timeout;

use crate::endpoint::{Endpoint, WriteResult};

/// Longest time for which a renewal waits for committed entries to be applied. The shortest TTL is 1 s.
const APPLY_WAIT: Duration = Duration::from_millis(200);

impl Endpoint {
    /// Confirms that this server still leads. Otherwise, it must not tell a client that its lock exists.
    ///
    /// One entry can take seconds to apply, such as the last one of a restore, and the timers run on meanwhile.
    /// So a renewal then goes before the waiting entries. These have not been acknowledged, and no other client
    /// can get the lock before this server has applied them.
    pub(in crate::endpoint) async fn confirm_for_renewal(&self) -> Result<(), RpcError> {
        let consensus = &self.parts.consensus;
        if consensus.lease_holds() {
            return Ok(());
        }

        let mut confirming = consensus.confirm_lease();
        loop {
            match timeout(APPLY_WAIT, &mut confirming).await {
                Ok(result) => return result,
                Err(_) if consensus.is_sole_leader() => return Ok(()),
                Err(_) => {}
            }
        }
    }

    /// Restarts the TTL of a session.
    pub(super) async fn renew_session(&self, namespace: &str, text: &Name) -> WriteResult {
        let unknown = || RpcError::NotFound(format!("Session id '{text}' not found"));
        self.confirm_for_renewal().await?;

        let id: SessionId = text.parse().map_err(|_| unknown())?;
        let state = self.parts.consensus.state();
        let session = state.session(namespace, id).ok_or_else(unknown)?;
        if session.ttl_ms > 0 && !self.parts.duties.timers.renew(id, session.ttl_ms, self.now())? {
            // The leader has already proposed to end this session.
            return Err(unknown());
        }

        // Check the session again. If it has ended since the first check, the renewal has started a
        // new timer for a session that no longer exists.
        let state = self.parts.consensus.state();
        let session = state.session(namespace, id).ok_or_else(unknown)?;
        Ok((state.applied(), Body::Sessions(vec![session])))
    }
}

/// Whether an operation needs only [`Endpoint::confirm_for_renewal`]. That includes the reports of closed
/// connections: if some came late, the leader would not know that many have closed together.
pub(in crate::endpoint) fn only_moves_timers(op: &Op) -> bool {
    op.is_renewal() || matches!(op, Op::ClientLease(op) if matches!(**op, LeaseOp::Disconnect(..)))
}
