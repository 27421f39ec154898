//! Tells the servers that this agent still runs while it receives no gossip, or reaches a server only through
//! another agent. Gossip then depends on that agent too, and may lose this one while its requests still
//! arrive. An agent that has lost its address sends no reports, because they keep its services in use.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::sleep;

use super::ClientInner;
use crate::{Channel, DEAF_REPORT_EVERY, method};

/// Reports to the leader. After a failure, also reports to other servers, which pass that on.
pub(super) async fn report(client: Arc<ClientInner>) {
    let mut asked_max = 1;
    loop {
        tokio::select! {
            biased;
            () = client.gossip.deafness() => {}
            () = client.pool.until_detour() => {}
        }
        let pause = sleep(DEAF_REPORT_EVERY);
        if client.gossip.has_lost_address() {
            pause.await;
            continue;
        }

        let servers = client.with_servers(|servers| servers.preferred());
        let calls = servers.iter().take(asked_max).map(|server| {
            let (to, limit) = (server.address, DEAF_REPORT_EVERY);
            client.pool.call(to, Channel::Rpc, method::DEAF, Bytes::new(), limit)
        });
        let has_arrived = join_all(calls).await.first().is_some_and(Result::is_ok);
        asked_max = if has_arrived { 1 } else { usize::MAX };
        pause.await;
    }
}
