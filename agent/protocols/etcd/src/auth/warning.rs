//! Tells operators that etcd's logins do not protect the keys while ACLs are off.

use std::sync::Arc;
use std::time::Duration;

use adapter::AdapterContext;
use model::etcd_auth::{EtcdAuthOp, EtcdAuthRead, EtcdAuthReply};
use model::rpc::Body;

/// Pause before the servers are asked again.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Asks the servers once after the start whether clients must log in, and warns if they must.
pub(crate) async fn warn_if_enabled(context: Arc<AdapterContext>) {
    if context.agent.acl_enabled {
        return;
    }
    loop {
        let op = EtcdAuthOp::Read(EtcdAuthRead::Status).into();
        if let Ok(reply) = context.ask(&context.sender(None, None), op).await {
            if let Body::EtcdAuth(reply) = reply.body
                && matches!(&*reply, EtcdAuthReply::Status(status) if status.enabled)
            {
                warn_without_acls(&context);
            }
            return;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

pub(super) fn warn_without_acls(context: &AdapterContext) {
    if !context.agent.acl_enabled {
        tracing::warn!(
            namespace = %context.listener.namespace,
            "etcd's clients must log in, but the HTTP API can still read and write their keys; \
             enable ACLs to protect them"
        );
    }
}
