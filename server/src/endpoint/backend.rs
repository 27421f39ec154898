//! Gives the agent in the same process access to the endpoint.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::backend::{Backend, BackendControl, BoxFuture, ByteStream, ServerLinkState};
use model::diagnosis::{ClusterSurvey, GossipFacts};
use model::problem_report::AgentProblems;
use model::rpc::{Op, Reply, Request, RpcError, RpcResult};
use model::timeline::ServiceCounts;
use model::{Name, NodeId};
use net::{OpenWriteGuard, RetryLedger};
use tokio::time::timeout;

use super::{Caller, Endpoint};
use crate::config::BootstrapMode;

/// Maximum time for transferring leadership. Raft itself allows one second.
const HAND_OVER_MAX: Duration = Duration::from_secs(3);
/// Maximum time for the leader to remove this server; 5 s as in Consul.
const REMOVAL_MAX: Duration = Duration::from_secs(5);

/// Backend of the agent in a server process. Clones share their state.
#[derive(Clone)]
pub(crate) struct LocalBackend(Arc<Inner>);

struct Inner {
    endpoint: Arc<Endpoint>,
    ledger: Arc<RetryLedger>,
}

impl LocalBackend {
    /// Creates a backend. `boot_id` identifies this process as the sender of its writes, so that
    /// the log can recognise retries. The id must be new at each start.
    pub(crate) fn new(endpoint: Arc<Endpoint>, boot_id: NodeId) -> Self {
        Self(Arc::new(Inner { endpoint, ledger: Arc::new(RetryLedger::new(boot_id)) }))
    }

    /// Transfers leadership if necessary, then removes this server from the Raft configuration.
    async fn depart(&self) -> Result<(), RpcError> {
        let parts = &self.0.endpoint.parts;
        let us = parts.config.node_id;
        let member = || parts.consensus.configuration().1.iter().any(|server| server.id == us);
        let servers = parts.consensus.configuration().1;
        if !member() || !servers.iter().any(|server| server.voter && server.id != us) {
            return Ok(());
        }
        self.hand_over().await;
        let mut request = Request::new(Op::RemovePeer { id: us });
        request.hold_ms = rt::millis(REMOVAL_MAX);
        match timeout(REMOVAL_MAX, self.ask_now(&mut request, Caller::Itself)).await {
            Ok(Ok(_)) => Ok(()),
            // The request failed, but this server was removed anyway. Either the leader's
            // reconciliation removed it, or only the reply was lost.
            _ if !member() => Ok(()),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(RpcError::Broken("not removed from Raft in time".to_owned())),
        }
    }

    /// Transfers leadership if this server leads and there are other voters.
    async fn hand_over(&self) {
        let parts = &self.0.endpoint.parts;
        let us = parts.config.node_id;
        let others = parts.consensus.configuration().1;
        let others = others.iter().any(|server| server.voter && server.id != us);
        if !others || !parts.consensus.leadership().get().is_leader {
            return;
        }
        let began = self.0.endpoint.now();
        match timeout(HAND_OVER_MAX, parts.consensus.transfer(None)).await {
            Ok(Ok(())) => {
                let took = self.0.endpoint.now() - began;
                tracing::info!(?took, "leadership transferred before stopping");
            }
            Ok(Err(error)) => tracing::warn!(%error,
                "leadership not transferred before stopping; the other servers elect a new leader"),
            Err(_) => tracing::warn!(
                "leadership not transferred in time before stopping; the other servers elect a new \
                 leader"
            ),
        }
    }

    async fn ask_now(&self, request: &mut Request, caller: Caller) -> RpcResult {
        request.agent = Some(self.0.endpoint.parts.config.node_id);
        let needed = request.op.is_write() && request.retry.is_none();
        let retry = needed.then(|| self.0.ledger.open()).transpose()?;
        let restamp = || retry.as_ref().map(OpenWriteGuard::stamp);
        self.0.endpoint.ask(request, caller, restamp).await
    }
}

impl Inner {
    /// Returns once the link differs from `known`; never if the server stops first.
    async fn link_changed(&self, known: ServerLinkState) {
        let parts = &self.endpoint.parts;
        let (mut leadership, mut search) = (parts.consensus.leadership(), parts.search.watch());
        loop {
            _ = (leadership.get_new(), search.get_new());
            if self.link() != known {
                return;
            }
            tokio::select! {
                biased;
                Ok(()) = leadership.changed() => {}
                Ok(()) = search.changed() => {}
                else => std::future::pending().await,
            }
        }
    }

    fn link(&self) -> ServerLinkState {
        let search = self.endpoint.parts.search.result();
        let leader_known =
            self.endpoint.leadership.get().leader.is_some() || search.relay.is_some();
        ServerLinkState {
            connected: true,
            leader_known,
            may_be_cut_off: search.may_be_cut_off,
            is_behind: search.has_relayed || search.is_last_resort,
        }
    }
}

impl Backend for LocalBackend {
    fn ask(&self, mut request: Request) -> BoxFuture<'static, RpcResult> {
        let this = self.clone();
        Box::pin(async move { this.ask_now(&mut request, Caller::Agent).await })
    }

    fn stream(
        &self,
        request: Request,
        body: ByteStream,
    ) -> BoxFuture<'static, Result<(Reply, ByteStream), RpcError>> {
        let endpoint = Arc::clone(&self.0.endpoint);
        Box::pin(async move { endpoint.exchange(request, Caller::Agent, body).await })
    }

    fn link(&self) -> ServerLinkState {
        self.0.link()
    }

    fn link_changed(&self, known: ServerLinkState) -> BoxFuture<'static, ()> {
        let inner = Arc::clone(&self.0);
        Box::pin(async move { inner.link_changed(known).await })
    }
}

impl BackendControl for LocalBackend {
    fn own_survey(&self) -> BoxFuture<'static, Option<(ClusterSurvey, GossipFacts)>> {
        let endpoint = Arc::clone(&self.0.endpoint);
        Box::pin(async move { endpoint.own_survey().await.ok() })
    }

    fn service_counts(&self) -> BoxFuture<'static, Option<Arc<[ServiceCounts]>>> {
        let endpoint = Arc::clone(&self.0.endpoint);
        Box::pin(async move { endpoint.service_counts().await })
    }

    fn agent_problems(&self) -> Option<AgentProblems> {
        self.0.endpoint.all_agent_problems()
    }

    fn leave(&self) -> BoxFuture<'static, Result<(), RpcError>> {
        let this = self.clone();
        Box::pin(async move {
            let departed = this.depart().await;
            this.0.endpoint.begin_leaving();
            departed.inspect_err(|error| {
                tracing::warn!(%error,
                    "this server leaves, but is still in the Raft configuration; a leader removes \
                     it later");
            })
        })
    }

    fn resign(&self) -> BoxFuture<'static, ()> {
        let this = self.clone();
        Box::pin(async move { this.hand_over().await })
    }

    fn stopped_servers(&self) -> Vec<Name> {
        let parts = &self.0.endpoint.parts;
        if !parts.search.result().is_only_server {
            return Vec::new();
        }
        let (_, servers) = parts.consensus.configuration();
        servers.into_iter().filter(|it| it.id != parts.config.node_id).map(|it| it.node).collect()
    }

    fn stays_out(&self) -> bool {
        self.0.endpoint.parts.consensus.has_other_lineage()
    }

    fn stats(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        let parts = &self.0.endpoint.parts;
        let leadership = parts.consensus.leadership().get();
        let leader = leadership.leader.map_or(String::new(), |(_, at)| at.to_string());
        let known = self.0.endpoint.datacenters().len();
        let consul = [
            ("acl", if parts.config.acl.enabled { "enabled" } else { "disabled" }.to_owned()),
            ("bootstrap", (parts.config.bootstrap == BootstrapMode::Alone).to_string()),
            ("known_datacenters", known.to_string()),
            ("leader", leadership.is_leader.to_string()),
            ("leader_addr", leader),
            ("server", "true".to_owned()),
        ];
        let mut consul = BTreeMap::from(consul.map(|(key, value)| (key.to_owned(), value)));
        consul.extend(model::diagnosis::indirect_servers(parts.peers.indirect()));
        let raft = parts.consensus.stats().into_iter().collect();
        BTreeMap::from([("consul".to_owned(), consul), ("raft".to_owned(), raft)])
    }
}
