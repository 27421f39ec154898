//! Ends a session of ZooKeeper with the token that holds its ephemeral znodes.
//!
//! The listener's token attaches and renews a session, and an agent knows the client's own token only
//! for one connection. So the servers remember that token, and check it at both occasions.

use futures_util::future::try_join_all;
use model::client_lease::ClientLeaseCommandV1;
use model::command::Command;
use model::row::{AclTokenV1, LeaseKeyV1};
use model::rpc::RpcError;
use model::znode::{SessionLoginV1, ZnodeCommandV1, ZnodeStepV1, ZnodeWrites, password_hash};

use crate::acl::is_expired;
use crate::endpoint::Endpoint;
use crate::endpoint::write::WriteScope;

impl Endpoint {
    /// Returns the command that must precede these writes, if they give their session a new login.
    pub(super) fn new_session_login(
        &self,
        frame: &WriteScope<'_>,
        batch: &ZnodeWrites,
    ) -> Option<Command> {
        let (accessor, id) = (frame.accessor()?, batch.session.id);
        let state = self.parts.consensus.state();
        let stored = state.znodes(frame.namespace).login(id);
        let is_ephemeral = |step: &ZnodeStepV1| matches!(step, ZnodeStepV1::Create(new) if new.kind.owner().is_some());
        if stored.is_none() && !batch.writes.iter().flatten().any(is_ephemeral) {
            return None;
        }
        let owner = state.clients(frame.namespace).leases().get(LeaseKeyV1::zookeeper(id))?.owner;
        let token = state.acl().token(accessor).filter(|_| owner != Some(accessor))?;
        let login =
            SessionLoginV1 { accessor, secret_hash: password_hash(token.secret.0.as_bytes()) };
        (stored != Some(login))
            .then(|| Command::ZnodeV1(Box::new(ZnodeCommandV1::Bind(batch.session, login))))
    }

    /// Ends those of these sessions whose token was deleted, has expired, or has another secret.
    pub(in crate::endpoint) async fn end_revoked_sessions(
        &self,
        frame: &WriteScope<'_>,
        ids: &[u64],
    ) -> Result<(), RpcError> {
        let frame = &frame.without_retry();
        let (state, now_ms) = (self.parts.consensus.state(), self.parts.clock.wall_ms());
        let mut ends = Vec::new();
        for &id in ids {
            if let Some(login) = state.znodes(frame.namespace).login(id)
                && state.acl().token(login.accessor).is_none_or(|it| is_revoked(login, &it, now_ms))
            {
                let revoke = ClientLeaseCommandV1::Revoke(LeaseKeyV1::zookeeper(id));
                ends.push(self.propose(frame, Command::ClientLeaseV1(Box::new(revoke))));
            }
        }
        drop(state);
        try_join_all(ends).await.map(drop)
    }
}

fn is_revoked(login: SessionLoginV1, token: &AclTokenV1, now_ms: u64) -> bool {
    is_expired(token, now_ms) || password_hash(token.secret.0.as_bytes()) != login.secret_hash
}
