//! Connects the protocol between agents (crate `peers`) with gossip, the servers and this node's
//! services. While the servers answer, the driver only waits.
//!
//! | module | contents |
//! |---|---|
//! | `grants` | gets grants from the servers if access control is on |
//! | `grant_store` | decides which grants to ask for and to keep (no I/O) |

mod grant_store;
mod grants;

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use cluster::acl::Authorizer;
use gossip::{Gossip, MemberMessage};
use model::acl::RecheckRequest;
use model::backend::{Backend, BoxFuture, ServerLinkState};
use model::gossip::members::Membership as _;
use model::rpc::{Consistency, Op, Request};
use peers::{MemberRing, PeerHandle, PeerSettings};
use rt::{Clock, Rng, Tasks};
use tokio::sync::{mpsc, watch};

use crate::config::Config;
use crate::local::LocalRegistry;

/// Pause between two rounds of the driver. Events that arrive in it are handled together.
const ROUND_GAP: Duration = Duration::from_millis(20);

/// How often the connection to the servers is checked while no leader is known.
const LOOK: Duration = Duration::from_millis(200);

/// How often the leader is asked whether it still refuses registrations.
const FULL_LOOK: Duration = Duration::from_secs(2);

/// Time limit of each request that tests the servers.
const PROBE_TIME: Duration = Duration::from_secs(1);

/// Maximum number of messages that are handled in one round.
const ROUND_MESSAGES: usize = 1_024;

/// The parts that the driver connects.
#[derive(Clone)]
pub(crate) struct PeerDependencies {
    pub(crate) gossip: Arc<Gossip>,
    /// The servers, without the limits for clients.
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) local: Arc<LocalRegistry>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
}

struct Driver {
    peers: Arc<PeerHandle>,
    sources: PeerDependencies,
    inbox: mpsc::Receiver<MemberMessage>,
    received: Vec<MemberMessage>,
    local_changes: watch::Receiver<u64>,
    /// The sequence number of the members that the core has. `None` while the core rests.
    members_given: Option<u64>,
    /// Whether the core has the current services of this node.
    is_offer_given: bool,
    /// The running request that tests the connection to the servers.
    probe: Option<BoxFuture<'static, Option<bool>>>,
    /// Whether the leader refuses registrations. The core then acts as if there were no leader.
    is_catalog_full: bool,
}

/// Starts the protocol, unless the settings turn it off.
pub(crate) fn start(
    config: &Config,
    sources: PeerDependencies,
    tasks: &Tasks,
) -> Option<Arc<PeerHandle>> {
    if !config.use_peers {
        return None;
    }
    let needs_evidence = config.acl.enabled && !config.trust_peers;
    let settings = PeerSettings { node: config.node_id, needs_evidence };
    let peers = PeerHandle::new(settings, sources.clock.clone(), sources.rng.clone());
    if config.acl.enabled {
        // An agent that trusts its peers needs grants too, because they may not trust it.
        let path = config.data_dir.as_ref().map(|folder| folder.join(grants::FILE));
        let task = grants::run(Arc::clone(&peers), sources.clone(), config.node_id, path);
        tasks.spawn_until_stop("peer grants", task);
    }
    let driver = Driver {
        peers: Arc::clone(&peers),
        inbox: sources.gossip.messages(),
        received: Vec::new(),
        local_changes: sources.local.changed(),
        members_given: None,
        is_offer_given: false,
        probe: None,
        is_catalog_full: false,
        sources,
    };
    tasks.spawn_until_stop("peers", driver.run());
    Some(peers)
}

impl Driver {
    async fn run(mut self) {
        loop {
            let (has_leader, deadline) = self.round().await;
            tokio::time::sleep(ROUND_GAP).await;
            self.wait(has_leader, deadline).await;
        }
    }

    /// Passes on what has happened, and sends the core's messages. Returns whether a leader is known,
    /// and the core's deadline.
    async fn round(&mut self) -> (bool, Option<Duration>) {
        let PeerDependencies { gossip, backend, local, .. } = &self.sources;
        let members = gossip.members();
        let failures = match self.members_given {
            Some(given) if given != members.sequence => gossip.failures().await,
            _ => BTreeMap::new(),
        };
        if self.local_changes.has_changed().unwrap_or(false) {
            self.local_changes.mark_unchanged();
            self.is_offer_given = false;
        }
        // Each message takes the lock by itself, because verifying its signatures takes time.
        for message in self.received.drain(..) {
            metrics::counter!("muster.peers.received_bytes").increment(message.body.len() as u64);
            self.peers.drive(|core| core.on_message(message.from, &message.body));
        }
        let link = backend.link();
        let (messages, wants_probe, deadline) = self.peers.drive(|core| {
            core.on_link(ServerLinkState {
                leader_known: link.leader_known && !self.is_catalog_full,
                ..link
            });
            if core.is_active() && self.members_given != Some(members.sequence) {
                self.members_given = Some(members.sequence);
                core.set_roster(Arc::new(MemberRing::new(members, &failures)));
            }
            if core.is_active()
                && !self.is_offer_given
                && let Some((offer, is_incomplete)) = local.offer()
            {
                self.is_offer_given = !is_incomplete;
                core.set_local(offer);
            }
            let messages = core.turn();
            if !core.is_active() {
                (self.members_given, self.is_offer_given) = (None, false);
            }
            (messages, core.take_probe_request(), core.deadline())
        });
        if !messages.is_empty() {
            let bytes: usize = messages.iter().map(|(_, body)| body.len()).sum();
            metrics::counter!("muster.peers.sent_bytes").increment(bytes as u64);
            gossip.send_messages(messages);
        }
        if (wants_probe || self.is_catalog_full) && link.leader_known && self.probe.is_none() {
            let pause = if self.is_catalog_full { FULL_LOOK } else { Duration::ZERO };
            self.probe = Some(Box::pin(probe(Arc::clone(backend), pause)));
        }
        (link.leader_known, deadline)
    }

    /// Waits until another round is needed.
    async fn wait(&mut self, has_leader: bool, deadline: Option<Duration>) {
        let PeerDependencies { gossip, backend, local, clock, .. } = &self.sources;
        let look = (!has_leader).then(|| clock.now() + LOOK);
        let wake =
            deadline.map(|deadline| self.peers.instant(deadline)).into_iter().chain(look).min();
        let time = async {
            match wake {
                Some(wake) => clock.sleep_until(wake).await,
                None => pending().await,
            }
        };
        let is_active = self.members_given.is_some();
        let mut local_changes = self.local_changes.clone();
        let (probe, is_full) = (&mut self.probe, &mut self.is_catalog_full);
        let probed = async move {
            let Some(request) = probe.as_mut() else { return pending().await };
            *is_full = request.await.unwrap_or(*is_full);
            *probe = None;
        };
        tokio::select! {
            Some(message) = self.inbox.recv() => self.received.push(message),
            () = time => {}
            () = probed => {}
            () = local.catalog_full.notified() => self.peers.catalog_is_full(),
            () = self.peers.wants_turn() => {}
            () = backend.leader_lost(), if has_leader => {}
            _ = gossip.changed(self.members_given.unwrap_or(0)), if is_active => {}
            Ok(()) = local_changes.changed(), if is_active => {}
            () = local.resumed(), if is_active && !self.is_offer_given => {}
        }
        while self.received.len() < ROUND_MESSAGES
            && let Ok(message) = self.inbox.try_recv()
        {
            self.received.push(message);
        }
    }
}

/// Tests the servers after a pause. Returns whether the leader refuses registrations, if it answers.
async fn probe(backend: Arc<dyn Backend>, pause: Duration) -> Option<bool> {
    tokio::time::sleep(pause).await;
    let (consistency, hold_ms) = (Consistency::Stale, rt::millis(PROBE_TIME));
    // The backend learns from the answer whether there is a leader.
    let status = backend.ask(Request { consistency, hold_ms, ..Request::new(Op::StatusLeader) });
    status.await.ok().filter(|reply| reply.meta.known_leader)?;
    let asking = cluster::recheck(&*backend, RecheckRequest::default());
    match tokio::time::timeout(PROBE_TIME, asking).await.ok()? {
        Ok(reply) => Some(reply.refuses_registrations),
        Err(error) => error.is_foreign().then_some(false),
    }
}
