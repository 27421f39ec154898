//! [`PeerHandle`]: the handle through which the parts of an agent share the core.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use model::instance::CatalogInstance;
use model::{LogIndex, Name};
use rt::{Clock, Rng};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::contact::ContactStatus;
use crate::core::{PeerCore, PeerSettings, PeerStats};
use crate::evidence::GrantKeys;
use crate::mode::DiscoveryMode;
use crate::offer::ClientOffer;
use crate::report::PeerReport;
use crate::topic::DiscoverySubject;

/// The modes, by their numbers.
const MODES: [DiscoveryMode; 3] =
    [DiscoveryMode::Normal, DiscoveryMode::Outage, DiscoveryMode::Returning];

/// An agent's access to its peers. The agent's driver passes on messages, members and the node's own
/// services.
#[derive(Debug)]
pub struct PeerHandle {
    state: Mutex<SharedState>,
    /// The number of the mode, for reading it without a lock.
    mode: AtomicU8,
    modes: watch::Sender<DiscoveryMode>,
    /// Notified when any report changes, and for each new subscription.
    all_changes: watch::Sender<()>,
    work: Notify,
    clock: Clock,
    start: Instant,
}

#[derive(Debug)]
struct SharedState {
    core: PeerCore,
    subjects: BTreeMap<DiscoverySubject, FollowedSubject>,
    /// The id of the latest subscription.
    last_id: u64,
}

/// What the subscriptions to one subject share.
#[derive(Debug, Default)]
struct FollowedSubject {
    subscriptions: usize,
    changes: watch::Sender<()>,
    /// The newest rows of the servers that one of them has.
    rows: SharedRows,
    /// The [`Subscription::id`] of the one that keeps these rows current.
    sharer: u64,
}

/// Rows of the servers that one subscription has given to the others.
#[derive(Debug, Clone, Default)]
pub struct SharedRows {
    /// The rows have all changes up to this index; 0 if none were shared.
    pub index: LogIndex,
    /// All instances of the service. The list is empty if the last one has left.
    pub instances: Arc<[CatalogInstance]>,
    /// For rows that no leader has confirmed: when they were shared, and their age at that time.
    unconfirmed: Option<(Instant, Duration)>,
}

/// Follows a subject until it is dropped. Subscriptions to the same subject share their messages.
///
/// A subscription sends nothing in [`DiscoveryMode::Normal`]. Keep it for some minutes after its last use:
/// a new one needs a round trip, and does not know what the old one has seen of failed owners.
#[derive(Debug)]
pub struct Subscription {
    peers: Arc<PeerHandle>,
    /// Differs between all subscriptions, and is above 0.
    id: u64,
    subject: DiscoverySubject,
    changes: watch::Receiver<()>,
    /// The index of the subscriber's own rows at the last call of [`Self::shared_rows`].
    own_index: AtomicU64,
}

impl PeerHandle {
    /// Creates the handle and its core, in the normal mode.
    pub fn new(settings: PeerSettings, clock: Clock, rng: Rng) -> Arc<Self> {
        let core = PeerCore::new(settings, rng);
        let state = SharedState { core, subjects: BTreeMap::new(), last_id: 0 };
        Arc::new(Self {
            state: Mutex::new(state),
            mode: AtomicU8::new(DiscoveryMode::Normal as u8),
            modes: watch::Sender::new(DiscoveryMode::Normal),
            all_changes: watch::Sender::new(()),
            work: Notify::new(),
            start: clock.now(),
            clock,
        })
    }

    /// Returns the mode. This costs one atomic load.
    #[inline]
    pub fn mode(&self) -> DiscoveryMode {
        MODES[usize::from(self.mode.load(Ordering::Relaxed))]
    }

    /// Returns a receiver that is notified when the mode changes.
    pub fn modes(&self) -> watch::Receiver<DiscoveryMode> {
        self.modes.subscribe()
    }

    /// Returns a receiver that is notified when any report changes, and for each new subscription.
    pub fn all_changes(&self) -> watch::Receiver<()> {
        self.all_changes.subscribe()
    }

    /// Begins to follow a subject. `None` if the agent follows 65,536 already, or if the name is
    /// longer than 1,024 bytes.
    pub fn subscribe(self: &Arc<Self>, subject: DiscoverySubject) -> Option<Subscription> {
        let (id, changes) = self.change(|state| {
            if !state.subjects.contains_key(&subject) && !state.core.watch(&subject) {
                return None;
            }
            let followed = state.subjects.entry(subject.clone()).or_default();
            followed.subscriptions += 1;
            state.last_id += 1;
            Some((state.last_id, followed.changes.subscribe()))
        })?;
        self.all_changes.send_replace(());
        Some(Subscription { peers: Arc::clone(self), id, subject, changes, own_index: 0.into() })
    }

    /// Replaces what clients of Nacos and Eureka have changed in a service through this agent. The
    /// offer stays until it is replaced by an empty one, which should happen some seconds after the
    /// catalog has the changes. This agent's own reports contain it at once.
    ///
    /// The caller has checked the client's permission. If evidence is needed, peers believe the
    /// changes only if this agent has a grant for the service in this namespace.
    pub fn offer_clients(&self, namespace: &Name, service: &str, offer: ClientOffer) {
        self.change(|state| state.core.set_clients(namespace, service, offer));
    }

    /// Replaces what some other agents keep for this one, whose node has this name. An empty content
    /// withdraws it.
    pub fn offer_backup(&self, node: &str, content: Bytes) {
        self.change(|state| state.core.set_backup(node, content));
    }

    /// See [`PeerCore::on_client_refused`].
    pub fn on_client_refused(&self) {
        self.change(|state| state.core.on_client_refused());
    }

    /// Passes on the agent's contact with the servers.
    pub fn set_contact(&self, contact: &ContactStatus) {
        self.change(|state| state.core.set_contact(contact));
    }

    /// See [`PeerCore::may_miss_servers`].
    pub fn may_miss_servers(&self) -> bool {
        rt::lock(&self.state).core.may_miss_servers()
    }

    /// Whether this agent follows any subject.
    pub fn has_readers(&self) -> bool {
        rt::lock(&self.state).core.has_readers()
    }

    /// Notifies all subscriptions, because the rows that they merge have changed.
    pub fn wake_subscriptions(&self) {
        rt::lock(&self.state).subjects.values().for_each(|it| it.changes.send_replace(()));
        self.all_changes.send_replace(());
    }

    /// Returns the size of this agent's part in the protocol.
    pub fn stats(&self) -> PeerStats {
        rt::lock(&self.state).core.stats()
    }

    /// Replaces the keys and grants of this agent.
    pub fn set_credentials(&self, credentials: GrantKeys) {
        self.change(|state| state.core.set_credentials(credentials));
    }

    /// For the driver: sets the core's time, lets `drive` pass on events, and notifies subscriptions
    /// and the receivers of the mode.
    pub fn drive<T>(&self, drive: impl FnOnce(&mut PeerCore) -> T) -> T {
        self.locked(|state| drive(&mut state.core))
    }

    /// For the driver: waits until another part of the agent has given the core work.
    pub async fn wants_turn(&self) {
        self.work.notified().await;
    }

    /// For the driver: converts a time of the core.
    pub fn instant(&self, time: Duration) -> Instant {
        self.start + time
    }

    /// Changes the core, and wakes the driver unless the protocol rests.
    fn change<T>(&self, change: impl FnOnce(&mut SharedState) -> T) -> T {
        self.locked(|state| {
            let was_active = state.core.is_active();
            let result = change(state);
            if was_active || state.core.is_active() {
                self.work.notify_one();
            }
            result
        })
    }

    fn locked<T>(&self, act: impl FnOnce(&mut SharedState) -> T) -> T {
        let mut state = rt::lock(&self.state);
        let now = self.clock.now().saturating_duration_since(self.start);
        state.core.set_time(now, self.clock.wall_ms());
        let result = act(&mut state);
        self.notify(&mut state);
        result
    }

    fn notify(&self, state: &mut SharedState) {
        let mode = state.core.mode();
        if self.mode.swap(mode as u8, Ordering::Relaxed) != mode as u8 {
            self.modes.send_replace(mode);
        }
        for subject in state.core.take_changed() {
            if let Some(followed) = state.subjects.get(&subject) {
                followed.changes.send_replace(());
                self.all_changes.send_replace(());
            }
        }
    }
}

impl Subscription {
    /// Returns what is known now. `known` are the names of the nodes in the rows that the caller is
    /// about to merge. Only these nodes and those with statements are looked up in gossip, and the
    /// silent ones among them are asked. So call this function right after subscribing, and again
    /// whenever the known rows or the report have changed.
    pub fn report<'a>(&self, known: impl IntoIterator<Item = &'a Name>) -> PeerReport {
        let mut known = known.into_iter();
        self.peers.change(|state| state.core.report(&self.subject, &mut known))
    }

    /// Gives the servers' rows to the other subscriptions to the subject, unless these have newer ones.
    /// The caller must do so after each change, also if no rows are left. `age` is that of rows that no
    /// leader has confirmed.
    pub fn share_rows(&self, index: LogIndex, rows: &[CatalogInstance], age: Option<Duration>) {
        let subjects = &mut rt::lock(&self.peers.state).subjects;
        let Some(followed) = subjects.get_mut(&self.subject) else { return };
        let shared = &mut followed.rows;
        if index < shared.index || index == LogIndex::ZERO {
            return;
        }

        // Eureka's copy can get the index of a change before it gets the change.
        if index > shared.index || *shared.instances != *rows {
            let unconfirmed = age.map(|age| (self.peers.clock.now(), age));
            *shared = SharedRows { index, instances: rows.into(), unconfirmed };
        } else if age.is_none() {
            shared.unconfirmed = None;
        }
        followed.sharer = self.id;
    }

    /// Returns the age of shared rows; zero if a leader has confirmed them until the agent lost it.
    pub fn age_of(&self, rows: &SharedRows) -> Duration {
        let now = self.peers.clock.now();
        rows.unconfirmed.map_or(Duration::ZERO, |(at, age)| age + now.saturating_duration_since(at))
    }

    /// Returns the newest rows that any subscription to the subject has shared.
    /// `own_index` is that of the caller's own rows. If it has gone back, the servers have been
    /// replaced, and the shared rows are dropped: their index cannot be compared with new ones.
    pub fn shared_rows(&self, own_index: LogIndex) -> SharedRows {
        let subjects = &mut rt::lock(&self.peers.state).subjects;
        let Some(followed) = subjects.get_mut(&self.subject) else { return Default::default() };
        if own_index.0 < self.own_index.swap(own_index.0, Ordering::Relaxed) {
            followed.rows = Default::default();
        }
        followed.rows.clone()
    }

    /// Returns a receiver that is notified whenever the report changes from now on. Get it before the
    /// report.
    pub fn changes(&self) -> watch::Receiver<()> {
        let mut changes = self.changes.clone();
        changes.mark_unchanged();
        changes
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.peers.change(|state| {
            let Some(followed) = state.subjects.get_mut(&self.subject) else { return };
            followed.subscriptions -= 1;
            if followed.subscriptions == 0 {
                state.subjects.remove(&self.subject);
                state.core.unwatch(&self.subject);
            } else if followed.sharer == self.id && state.core.mode() != DiscoveryMode::Outage {
                // The catalog goes on changing, and nothing would update these rows.
                followed.rows = SharedRows::default();
            }
        });
    }
}
