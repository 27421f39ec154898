//! Copies of changes that no client repeats. Other agents write them if the agent that has accepted them
//! without a leader is lost.

use model::instance::{InstanceChangeV1, InstanceOp, InstanceStatementV1};
use model::rpc::Request;
use model::{AclId, Name};
use serde::{Deserialize, Serialize};
use tls::SignedChange;

use super::ClientScope;
use crate::merge::PeerSource;

/// Longest time that the request for such a change looks for the leader, in milliseconds. Its age does not
/// grow meanwhile.
const HOLD_MS: u64 = 500;

/// The registration of a persistent instance, or the removal of an instance, as other agents get it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupChange {
    /// Has a stand-in for the client's token.
    scope: ClientScope,
    service: Name,
    change: InstanceChangeV1,
    /// When the client has made the change, in Unix milliseconds.
    pub accepted_ms: u64,
}

impl BackupChange {
    /// Creates the copy of a client's change. If the agent knows no accessor for the token of `scope`, as
    /// without ACLs, the stand-in proves nothing, and only tells the leader that this is a copy.
    pub(super) async fn new(
        source: &PeerSource,
        mut scope: ClientScope,
        service: Name,
        change: InstanceChangeV1,
        accepted_ms: u64,
    ) -> Self {
        let (secret, kind, namespace) =
            (std::mem::take(&mut scope.token), scope.kind, &scope.namespace);
        let caller = source.caller(&secret, namespace).await.ok().flatten();
        let (accessor, secret) = match caller.and_then(|caller| caller.accessor()) {
            Some(accessor) => (accessor, &*secret),
            None => (AclId([0; 16]), ""),
        };
        let signed = SignedChange {
            accessor,
            accepted_ms,
            kind,
            namespace,
            service: &service,
            change: &change,
        };
        scope.token = signed.token(secret).into();
        Self { scope, service, change, accepted_ms }
    }

    /// Returns the request that writes the change at this time, in Unix milliseconds.
    pub fn request(&self, now_ms: u64) -> Request {
        let statement = InstanceStatementV1 {
            age_ms: Some(now_ms.saturating_sub(self.accepted_ms)),
            ..InstanceStatementV1::new(Name::clone(&self.service), self.change.clone())
        };
        let op = InstanceOp::State(self.scope.kind, vec![statement], vec![None]);
        Request { hold_ms: HOLD_MS, ..self.scope.request(op.into()) }
    }
}
