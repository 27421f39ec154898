//! Connects the protocol between agents (crate `peers`) with gossip, the servers and this node's
//! services. While the servers answer, the driver only waits.
//!
//! | module | contents |
//! |---|---|
//! | `backups` | keeps the unwritten changes of other agents, and writes those of lost ones |
//! | `grants` | gets grants from the servers if access control is on |
//! | `grant_store` | decides which grants to ask for and to keep (no I/O) |

mod backups;
mod grant_store;
mod grants;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use cluster::acl::Authorizer;
use cluster::contact::Contact;
use cluster::leases::InstanceRegistrar;
use gossip::{Gossip, MemberMessage};
use model::backend::{Backend, BackendControl};
use model::gossip::members::MemberState;
use model::gossip::members::Membership as _;
use peers::{MemberRing, PeerCore, PeerHandle, PeerSettings};
use rt::{Clock, Rng, Tasks};
use tokio::sync::{mpsc, watch};

use self::backups::BackupKeeper;
pub(crate) use self::backups::FILE as BACKUPS_FILE;
pub(crate) use self::grants::FILE as GRANTS_FILE;
use crate::config::Config;
use crate::registries::LocalRegistries;

/// Pause between two rounds of the driver. Events that arrive in it are handled together.
const ROUND_GAP: Duration = Duration::from_millis(20);

/// Maximum number of messages that are handled in one round.
const ROUND_MESSAGES: usize = 1_024;

/// The parts that the driver connects.
#[derive(Clone)]
pub(crate) struct PeerDependencies {
    pub(crate) gossip: Arc<Gossip>,
    /// The servers, without the limits for clients.
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) backend_control: Arc<dyn BackendControl>,
    pub(crate) contact: Contact,
    pub(crate) local: Arc<LocalRegistries>,
    pub(crate) instances: Arc<InstanceRegistrar>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
}

struct Driver {
    peers: Arc<PeerHandle>,
    sources: PeerDependencies,
    backups: Arc<BackupKeeper>,
    inbox: mpsc::Receiver<MemberMessage>,
    received: Vec<MemberMessage>,
    local_changes: watch::Receiver<u64>,
    is_deaf: watch::Receiver<bool>,
    /// The sequence number of the members that the core has. `None` while the core rests.
    members_given: Option<u64>,
    /// Whether the core has the current services of this node.
    is_offer_given: bool,
}

/// Creates the agent's part in the protocol, unless the settings turn that off.
pub(crate) fn create(
    config: &Config,
    contact: &Contact,
    clock: &Clock,
    rng: &Rng,
) -> Option<Arc<PeerHandle>> {
    if !config.use_peers {
        return None;
    }
    let needs_evidence = config.acl.enabled && !config.trust_peers;
    let settings = PeerSettings { node: config.node_id, needs_evidence };
    let peers = PeerHandle::new(settings, clock.clone(), rng.clone());
    contact.connect_peers(Arc::clone(&peers));
    Some(peers)
}

/// Starts the protocol.
pub(crate) async fn start(
    config: &Config,
    peers: Arc<PeerHandle>,
    sources: PeerDependencies,
    tasks: &Tasks,
) {
    if config.acl.enabled {
        // An agent that trusts its peers needs grants too, because they may not trust it.
        let path = config.data_dir.as_ref().map(|folder| folder.join(grants::FILE));
        // The first statements must already be signed and verified with the keys of the last run.
        let saved = grants::restore(&peers, path.clone(), &sources.rng).await;
        let task = grants::run(
            Arc::clone(&peers),
            sources.clone(),
            config.node_id,
            saved,
            path,
            config.trust_peers,
        );
        tasks.spawn_until_stop("peer grants", task);
    }
    let backups = Arc::<BackupKeeper>::default();
    let path = config.data_dir.as_ref().map(|folder| folder.join(backups::FILE));
    tasks.spawn_until_stop(
        "peer backups",
        Arc::clone(&backups).run(sources.clone(), path, tasks.clone()),
    );
    let driver = Driver {
        peers,
        backups,
        inbox: sources.gossip.messages(),
        received: Vec::new(),
        local_changes: sources.local.of_default().changed(),
        is_deaf: sources.gossip.watch_deafness(),
        members_given: None,
        is_offer_given: false,
        sources,
    };
    tasks.spawn_until_stop("peers", driver.run());
}

impl Driver {
    async fn run(mut self) {
        loop {
            let deadline = self.round().await;
            tokio::time::sleep(ROUND_GAP).await;
            self.wait(deadline).await;
        }
    }

    /// Passes on what has happened, and sends the core's messages. Returns the core's deadline.
    async fn round(&mut self) -> Option<Duration> {
        let PeerDependencies { gossip, backend_control, contact, local, instances, .. } =
            &self.sources;
        let members = gossip.members();
        let has_failed = || members.list.iter().any(|it| it.state == MemberState::Failed);
        let has_new_failures = self.members_given != Some(members.sequence) && has_failed();
        let (failures, ages, confirmed) = match has_new_failures {
            true => {
                tokio::join!(gossip.failures(), gossip.failure_ages(), gossip.confirmed_failures())
            }
            false => Default::default(),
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
        for (owner, backup) in self.peers.drive(PeerCore::take_backups) {
            self.backups.store(owner, backup);
        }
        if self.peers.drive(PeerCore::take_alarm) {
            contact.on_alarm();
        }
        // A statement that lacks an instance says that this agent does not hear it, so they come first.
        instances.set_asked(self.peers.drive(|core| core.is_active()));
        let is_deaf = *self.is_deaf.borrow_and_update();
        let stopped = backend_control.stopped_servers();
        let (messages, is_active, deadline) = self.peers.drive(|core| {
            core.set_deaf(is_deaf && core.is_active());
            core.set_stopped_servers(&stopped);
            if core.is_active() && self.members_given != Some(members.sequence) {
                self.members_given = Some(members.sequence);
                let roster =
                    MemberRing::new(members, &failures, ages, confirmed, core.leaderless());
                core.set_roster(Arc::new(roster));
            }
            if core.is_active()
                && !self.is_offer_given
                && let Some((offers, is_incomplete)) = local.offers()
            {
                self.is_offer_given = !is_incomplete;
                core.set_local(offers);
            }
            let messages = core.turn();
            if !core.is_active() {
                (self.members_given, self.is_offer_given) = (None, false);
            }
            (messages, core.is_active(), core.deadline())
        });
        instances.set_asked(is_active);
        if !messages.is_empty() {
            let bytes: usize = messages.iter().map(|(_, body)| body.len()).sum();
            metrics::counter!("muster.peers.sent_bytes").increment(bytes as u64);
            gossip.send_messages(messages);
        }
        deadline
    }

    /// Waits until another round is needed.
    async fn wait(&mut self, deadline: Option<Duration>) {
        let PeerDependencies { gossip, contact, local, clock, .. } = &self.sources;
        let wake = deadline.map(|deadline| self.peers.instant(deadline));
        let time = async {
            match wake {
                Some(wake) => clock.sleep_until(wake).await,
                None => pending().await,
            }
        };
        let is_active = self.members_given.is_some();
        let local = local.of_default();
        let mut local_changes = self.local_changes.clone();
        tokio::select! {
            Some(message) = self.inbox.recv() => self.received.push(message),
            () = time => {}
            () = local.catalog_full() => contact.on_alarm(),
            () = self.peers.wants_turn() => {}
            _ = gossip.changed(self.members_given.unwrap_or(0)), if is_active => {}
            Ok(()) = local_changes.changed(), if is_active => {}
            Ok(()) = self.is_deaf.changed(), if is_active => {}
            () = local.resumed(), if is_active && !self.is_offer_given => {}
        }
        while self.received.len() < ROUND_MESSAGES
            && let Ok(message) = self.inbox.try_recv()
        {
            self.received.push(message);
        }
    }
}
