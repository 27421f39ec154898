//! Sends a request on to the leader, or to the relay of a server that cannot reach the leader.

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use model::LogIndex;
use model::rpc::{Request, RpcError, RpcResult};
use tokio::time::sleep;

use super::Endpoint;
use super::route::TimeLimits;
use super::table::{OpRule, RetryPolicy};

/// Extra time for the network when a request is forwarded to the leader. A client agent waits for
/// 500 ms longer than the request's time. This server must give up earlier, so that the agent
/// receives its error. Otherwise the agent would treat this server as failed.
pub(super) const ANSWER_GRACE: Duration = Duration::from_millis(300);

/// Time after a change of leadership during which a reply of the previous leader is still accepted.
const DEPOSED_GRACE: Duration = Duration::from_millis(250);

impl Endpoint {
    /// Forwards a request to the leader, or to the relay if `server` is that. Gives up if another
    /// server takes its place before the reply.
    pub(super) async fn forward(
        &self,
        server: SocketAddr,
        request: &Request,
        rule: &OpRule,
        time: &TimeLimits,
    ) -> RpcResult {
        let is_leader = self.leadership.get().leader.is_some_and(|(_, at)| at == server);
        let is_relay = !is_leader && self.parts.search.result().relay == Some(server);
        let mut request = request.clone();
        let (wait_ms, hold_ms) = time.left_ms(self.now());
        let blocking = request.min_index > LogIndex::ZERO;
        (request.wait_ms, request.hold_ms) = (if blocking { wait_ms } else { 0 }, hold_ms);
        let limit = Duration::from_millis(request.wait_ms.saturating_add(hold_ms)) + ANSWER_GRACE;
        let answer = match is_relay {
            true => self.parts.peers.relay(server, request, limit),
            false => self.parts.peers.ask(server, request, limit),
        };
        let replaced = async {
            if rule.again == RetryPolicy::Never || !self.until_replaced(server, is_relay).await {
                pending::<()>().await;
            }
            sleep(DEPOSED_GRACE).await;
        };
        let answer = tokio::select! {
            biased;
            answer = answer => answer,
            () = replaced => return Err(RpcError::Broken(format!("{server} no longer leads"))),
        };
        if !is_relay && matches!(answer, Err(RpcError::NoLeader | RpcError::Broken(_))) {
            self.parts.search.on_forward_failed();
        }
        answer
    }

    /// Waits until requests no longer go to a server. Returns false if this server stops.
    async fn until_replaced(&self, server: SocketAddr, is_relay: bool) -> bool {
        if is_relay {
            return self.parts.search.watch().until(|now| now.relay != Some(server)).await.is_ok();
        }
        let mut leadership = self.leadership.clone();
        leadership.until(|now| now.leader.is_none_or(|(_, at)| at != server)).await.is_ok()
    }
}
