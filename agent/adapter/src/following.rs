//! Follows reads and traffic rules for a client, and decides when a failed read is repeated.

use std::time::Duration;

use cluster::problems::SERVER_REQUESTS;
use cluster::traffic::{RoutingWatch, TrafficScope};
use cluster::view::{ASK_HOLD, ViewSubscription};
use model::backend::BoxFuture;
use model::rpc::{Body, Op, RpcError};
use model::{DEFAULT_NAMESPACE, Name};
use tokio::time::sleep;

use crate::{AdapterContext, ErrorKind, Sender};

/// Pause after a failed read.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Pause after a read for which the token lacks a permission.
const DENIED_PAUSE: Duration = Duration::from_secs(10);

/// Pause after a missing namespace has appeared. The next server may not have it yet.
const NAMESPACE_PAUSE: Duration = Duration::from_millis(50);

impl AdapterContext {
    /// Follows a read through the view.
    pub fn follow(&self, sender: &Sender, op: Op) -> Result<ViewSubscription, RpcError> {
        Ok(self.agent.cluster.files.follow(self.question(sender, op), ASK_HOLD)?)
    }

    /// Follows the routing of a service.
    pub async fn routing(&self, sender: &Sender, service: &Name) -> RoutingWatch {
        let Sender { namespace, token, .. } = sender.clone();
        let scope = TrafficScope { dc: Name::default(), namespace, token };
        self.agent.cluster.traffic.watch(&scope, service).await
    }

    /// Waits until a read that has failed with this error is worth repeating. A temporary error is
    /// reported as a problem of the adapter with this title.
    pub fn pause_after(
        &self,
        title: &str,
        sender: &Sender,
        error: &RpcError,
    ) -> BoxFuture<'static, ()> {
        if error.kind().is_temporary() {
            SERVER_REQUESTS.fail(title, error);
        }

        let is_denied = ErrorKind::of(error) == ErrorKind::Denied;
        let namespace = error.is_missing_namespace().then(|| {
            let op = Op::Namespaces { name: Some(Name::clone(&sender.namespace)) };
            self.follow(&Sender { namespace: DEFAULT_NAMESPACE.into(), ..sender.clone() }, op)
        });

        Box::pin(async move {
            if let Some(Ok(mut namespace)) = namespace {
                while let Ok(answer) = namespace.answer().await {
                    if matches!(&answer.reply.body, Body::Namespaces(rows) if !rows.is_empty()) {
                        return sleep(NAMESPACE_PAUSE).await;
                    }
                }
            }
            sleep(if is_denied { DENIED_PAUSE } else { RETRY_PAUSE }).await;
        })
    }
}
