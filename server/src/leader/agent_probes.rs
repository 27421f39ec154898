//! Tests whether the agents of catalog nodes run, if gossip has never known them. That is so for a node
//! that has died before all others have restarted.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::join_all;

use model::backend::BoxFuture;
use model::instance::checker::{InstanceCheckKind, InstanceProber};

/// Maximum number of probes in one round.
const ROUND_MAX: usize = 128;

/// The address at which the agent of a node would listen for gossip.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AgentProbe {
    /// Name of the node in lower case.
    pub(super) node: String,
    pub(super) address: SocketAddr,
}

/// The names of nodes, and whether their agents have accepted a connection.
type ProbeResults = Vec<(String, bool)>;

/// Runs one round of probes at a time.
pub(super) struct AgentProber {
    prober: Option<Arc<dyn InstanceProber>>,
    round: Option<BoxFuture<'static, ProbeResults>>,
}

impl AgentProber {
    pub(super) fn new(prober: Option<Arc<dyn InstanceProber>>) -> Self {
        Self { prober, round: None }
    }

    /// Returns the results of the running round, or of a new one with the first `due` probes. Never returns
    /// if there are none. Dropping the future keeps the round for the next call.
    pub(super) async fn run(&mut self, due: Vec<AgentProbe>) -> ProbeResults {
        if let Some(prober) =
            self.prober.as_ref().filter(|_| self.round.is_none() && !due.is_empty())
        {
            let probes = due.into_iter().take(ROUND_MAX).map(|it| connect(Arc::clone(prober), it));
            self.round = Some(Box::pin(join_all(probes)));
        }
        let Some(round) = &mut self.round else { return pending().await };
        let results = round.await;
        self.round = None;
        results
    }
}

async fn connect(prober: Arc<dyn InstanceProber>, probe: AgentProbe) -> (String, bool) {
    let (host, port) = (probe.address.ip().to_string(), probe.address.port());
    let result = prober.probe(&InstanceCheckKind::Tcp, &host, port).await;
    (probe.node, result.is_ok())
}
