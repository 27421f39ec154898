//! Creates the first Raft configuration. The decisions are made in `plan`.
//!
//! This module does not add servers to an existing cluster. The leader does that (see
//! [`crate::leader`]).

mod plan;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::Name;
use model::gossip::members::Membership;
use rt::{Clock, Rng};
use tokio::time::{sleep, timeout};

use self::plan::{BootstrapCandidate, BootstrapDecision, BootstrapReadiness, decide, view};
use crate::config::{BootstrapMode, Config};
use crate::consensus::Consensus;
use crate::peers::{Peers, ServerInfoRequest};
use crate::{open_port, problems};

/// Maximum pause before this server checks again whether it can create the cluster. A change in
/// gossip ends the pause early. But gossip does not report when another server becomes ready to
/// respond, or when an existing cluster adds this server.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Maximum time between the request for bootstrap promises and the creation of the Raft
/// configuration. It is shorter than the 5 s for which the promises of the other servers are valid.
const BOOTSTRAP_PROMISE_MAX: Duration = Duration::from_secs(3);

/// Everything that the bootstrapping task depends on.
pub(crate) struct BootstrapContext {
    pub(crate) config: Arc<Config>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) gossip: Arc<dyn Membership>,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
}

/// Runs until this server belongs to a cluster. Returns earlier if this server must not create a
/// cluster, because such a server can only wait until a leader adds it.
pub(crate) async fn run(context: BootstrapContext) {
    if !context.consensus.is_uninitialized() {
        return;
    }
    if context.config.bootstrap != BootstrapMode::Wait && open_port::bypasses_acls(&context.config)
    {
        let reason = open_port::explanation(&context.config);
        tracing::error!("this server can join a cluster, but creates no new one: {reason}");
    }

    match context.config.bootstrap {
        BootstrapMode::Wait => {}
        BootstrapMode::Alone => context.alone().await,
        BootstrapMode::Expect(number) => context.expect(number).await,
    }
}

impl BootstrapContext {
    async fn alone(&self) {
        let config = &self.config;
        while open_port::bypasses_acls(config) {
            sleep(LOOK_EVERY).await;
        }

        let us = (config.node_id, Name::from(config.node_name.as_str()), config.rpc_advertise);
        match self.consensus.initialize(vec![us]).await {
            Ok(()) => tracing::info!("created a new cluster of one server"),
            Err(error) => tracing::error!(%error,
                "cannot create a new cluster; restart this server to try again"),
        }
    }

    async fn expect(&self, number: u32) {
        let (us, datacenter) = (self.config.node_id, &self.config.datacenter);
        let mut said = BootstrapReadiness::Known(usize::MAX);
        let mut last_reason = String::new();
        let mut problem = problems::BOOTSTRAP.handle();
        while self.consensus.is_uninitialized() {
            let members = self.gossip.members();
            let seen = view(us, datacenter, number, &members);
            if seen != said {
                say(number, &seen);
            }

            match &seen {
                BootstrapReadiness::Ask(candidates) => match self.ask_all(number, candidates).await
                {
                    BootstrapDecision::Initialize => {}
                    BootstrapDecision::Joined(server) => {
                        tracing::info!(%server,
                            "not bootstrapping: found a server of an existing cluster; waiting \
                             until the leader of that cluster adds this server");
                        return;
                    }
                    BootstrapDecision::Later(reason) => {
                        if reason != last_reason {
                            tracing::info!(%reason, "not bootstrapping yet; trying again");
                        }
                        problem.fail(&reason);
                        last_reason = reason;
                    }
                },
                BootstrapReadiness::Contradiction { server, theirs } => {
                    problem.fail(format!(
                        "{server} has {theirs}, but it has bootstrap_expect={number}"
                    ));
                }
                BootstrapReadiness::Known(_) | BootstrapReadiness::WaitFor(_) => problem.succeed(),
            }
            said = seen;

            let pause = LOOK_EVERY / 2 + self.rng.jitter(LOOK_EVERY / 2);
            let _ = timeout(pause, self.gossip.changed(members.sequence)).await;
            // Membership changes come in bursts, so wait briefly for more.
            sleep(self.rng.jitter(LOOK_EVERY / 10)).await;
        }
    }

    /// Asks the candidates for their status and a promise. Creates the Raft configuration if their
    /// responses allow it.
    async fn ask_all(&self, number: u32, candidates: &[BootstrapCandidate]) -> BootstrapDecision {
        let began = self.clock.now();
        // This server is one of the candidates, so it also sends the request to itself over the
        // network. The request records this server's own promise, and proves that its address
        // works.
        let answers = join_all(candidates.iter().map(|candidate| async move {
            let question = ServerInfoRequest { bootstrap_promise: true };
            (candidate.clone(), self.peers.info(candidate.address, question).await)
        }));
        let decision = decide(number, &answers.await);
        let is_joined = matches!(decision, BootstrapDecision::Joined(_));
        if !is_joined && open_port::bypasses_acls(&self.config) {
            return BootstrapDecision::Later(open_port::explanation(&self.config));
        }
        if decision != BootstrapDecision::Initialize {
            return decision;
        }
        // If this process was paused, the promises of the other servers may have expired meanwhile.
        if self.clock.now() - began > BOOTSTRAP_PROMISE_MAX || !self.consensus.is_uninitialized() {
            return BootstrapDecision::Later("the servers responded too late".into());
        }
        let first = candidates.iter().take(usize::try_from(number).unwrap_or(usize::MAX));
        let voters = first.map(|c| (c.id, c.name.clone(), c.address)).collect();
        match self.consensus.initialize(voters).await {
            Ok(()) => {
                tracing::info!(servers = number, "created a new cluster");
                BootstrapDecision::Initialize
            }
            Err(error) => {
                BootstrapDecision::Later(format!("cannot create the configuration: {error}"))
            }
        }
    }
}

fn say(number: u32, seen: &BootstrapReadiness) {
    match seen {
        BootstrapReadiness::Known(known) => tracing::info!(
            known,
            bootstrap_expect = number,
            "not bootstrapping yet: waiting for more servers to join"
        ),
        BootstrapReadiness::Contradiction { server, theirs } => tracing::error!(
            %server,
            "not bootstrapping: another server has {theirs}, but this server has \
             bootstrap_expect={number}; set the same bootstrap_expect on all servers"
        ),
        BootstrapReadiness::WaitFor(server) => {
            tracing::info!(%server,
                "all expected servers found; waiting for the one with the lowest id to create the \
                 cluster");
        }
        BootstrapReadiness::Ask(_) => {
            tracing::info!("all expected servers found; asking each whether it already has data")
        }
    }
}
