//! Logs why a client has got `NoAuth`, which is the same error for Muster's rules and for the ACL of a znode.

use std::net::SocketAddr;

use adapter::Sender;
use model::acl::Resource;
use model::text::shortened;
use zookeeper_core::RefusedRequest;

use crate::port::ListenerState;

/// Logs the cause of a refusal. Each cause is logged only from time to time.
pub(crate) async fn explain(
    port: &ListenerState,
    sender: Sender,
    client: SocketAddr,
    request: RefusedRequest,
) {
    let authorizer = &port.context.agent.cluster.authorizer;
    let Ok(caller) = authorizer.resolve(&sender.token).await else { return };
    let caller = caller.in_namespace(&sender.namespace);

    let path = shortened(&request.path);
    if !caller.allows(Resource::Znode, request.access, &request.path) {
        if port.may_warn("rules") {
            let access = request.access.word();
            let has_logged_in = sender.token != port.context.listener.token;
            tracing::warn!(
                %client, %path, access, has_logged_in,
                "NoAuth for a ZooKeeper client: its token has no znode rule that allows the request"
            );
        }
    } else if port.may_warn("znode acl") {
        tracing::warn!(
            %client, %path,
            "NoAuth for a ZooKeeper client: its token allows the request, but the ACL of the znode or \
             of its parent does not. An ACL for only the creator names one token, unless the znode was \
             created at a port with zookeeper.creator_means_rules"
        );
    }
}
