//! [`Contact`]: the one value that says whether this agent is in an outage.
//!
//! [`ContactTracker`] decides. This module gives it the events, and tells the rest of the agent.
//! Each state has one name, and no other module defines its own:
//!
//! | state | meaning | begins |
//! |---|---|---|
//! | [`Contact::has_leader`] | a server that knows a leader responds | at once |
//! | [`Contact::is_connected`] | any server responds | at once |
//! | [`Contact::has_no_server`] | reads get their last known answers | 75 ms after the last connection has ended |
//! | [`ContactPhase::is_outage`] | the agent's changes do not reach the catalog, so peers correct its reads | after 0.5 s without a connection, 2 s without a leader, or when the leader's disk is full |
//! | [`Contact::is_unreachable`] | requests no longer wait for a server | after 1 s without a connection |
//! | [`ContactPhase::Returning`] | the leader is back, and peers still correct its catalog | at the end of an outage, for at least 90 s |

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use model::acl::RecheckRequest;
use model::backend::Backend;
use model::rpc::{Consistency, Op, Request, RpcError};
use peers::PeerHandle;
use peers::contact::ContactTracker;
pub use peers::contact::{ContactPhase, ContactStatus, OutageCause};
use rt::{Clock, Tasks};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::link::recheck;

/// How often the leader is asked whether it still refuses registrations. It does not report that itself.
const DISK_LOOK: Duration = Duration::from_secs(2);

/// Time limit of each request that tests the servers.
const PROBE_TIME: Duration = Duration::from_secs(1);

/// How long a read waits for a connection if the agent has none. An agent that loses only one of several
/// servers reconnects faster than this.
const RECONNECT_WAIT: Duration = Duration::from_millis(75);

/// How long a read waits for the first leader after a start. Joining the cluster and connecting to a
/// server usually takes less time.
const START_WAIT: Duration = Duration::from_millis(100);

/// An agent's contact with the servers. Clones share their state.
#[derive(Clone)]
pub struct Contact(Arc<SharedContact>);

struct SharedContact {
    tracker: Mutex<ContactTracker>,
    status: watch::Sender<ContactStatus>,
    /// This and the next field repeat the parts of `status` that nearly each request reads, without a lock.
    has_leader: AtomicBool,
    is_behind: AtomicBool,
    /// The peers change their mode together with the status, so that the two never disagree.
    peers: OnceLock<Arc<PeerHandle>>,
    new_deadline: Notify,
    wants_probe: Notify,
    clock: Clock,
    start: Instant,
}

impl Contact {
    /// Starts to follow the connection to the servers.
    pub fn start(backend: Arc<dyn Backend>, clock: Clock, tasks: &Tasks) -> Self {
        let tracker = ContactTracker::new(Duration::ZERO);
        let contact = Self(Arc::new(SharedContact {
            status: watch::Sender::new(tracker.status()),
            tracker: Mutex::new(tracker),
            has_leader: AtomicBool::new(false),
            is_behind: AtomicBool::new(false),
            peers: OnceLock::new(),
            new_deadline: Notify::new(),
            wants_probe: Notify::new(),
            start: clock.now(),
            clock,
        }));
        let link = backend.link();
        contact.change(|tracker, now| tracker.on_link(now, link));
        tasks.spawn_until_stop("contact", contact.clone().follow_link(Arc::clone(&backend)));
        tasks.spawn_until_stop("contact probes", contact.clone().probe(backend));
        contact
    }

    /// Lets the peers follow the status from now on.
    pub fn connect_peers(&self, peers: Arc<PeerHandle>) {
        let tracker = rt::lock(&self.0.tracker);
        self.0.peers.get_or_init(|| peers).set_contact(&tracker.status());
    }

    /// Returns the status.
    pub fn status(&self) -> ContactStatus {
        *self.0.status.borrow()
    }

    /// Returns the phase.
    pub fn phase(&self) -> ContactPhase {
        self.status().phase
    }

    /// Whether a server with a leader can be reached now. This costs one atomic load.
    #[inline]
    pub fn has_leader(&self) -> bool {
        self.0.has_leader.load(Ordering::Relaxed)
    }

    /// Whether this is a server whose own data may be older than its earlier answers. This costs one atomic load.
    #[inline]
    pub(crate) fn is_behind(&self) -> bool {
        self.0.is_behind.load(Ordering::Relaxed)
    }

    /// Whether an outage has just ended, and peers correct the servers' lists of instances.
    pub(crate) fn is_corrected_by_peers(&self) -> bool {
        self.0.peers.get().is_some() && self.phase() == ContactPhase::Returning
    }

    /// Whether a server can be reached now, with or without a leader.
    pub fn is_connected(&self) -> bool {
        self.has_leader() || self.status().link.connected
    }

    /// Whether the agent has had no server for so long that requests should not wait for one.
    #[inline]
    pub fn is_unreachable(&self) -> bool {
        !self.has_leader() && self.status().is_unreachable
    }

    /// Whether the agent has lost all servers, and has not yet found one again that knows a leader.
    /// `waited` is the time for which the caller has waited for them.
    pub fn has_no_server(&self, waited: Duration) -> bool {
        if self.has_leader() {
            return false;
        }

        let ContactStatus { phase, link, has_had_leader, is_unreachable, .. } = self.status();
        let is_failing = if has_had_leader { !link.connected } else { waited >= START_WAIT };
        phase == ContactPhase::Outage(OutageCause::NoServer)
            || is_unreachable
            || is_failing && self.link_age() >= RECONNECT_WAIT
    }

    /// Returns for how long the agent has had no leader; zero if it has one. Servers without a leader
    /// learn of no changes, so their data is at least this old.
    #[inline]
    pub fn leaderless(&self) -> Duration {
        if self.has_leader() {
            Duration::ZERO
        } else {
            self.link_age().max(Duration::from_millis(1))
        }
    }

    /// Like [`Contact::leaderless`], but does not begin again when the agent finds or loses a server that
    /// has no leader.
    pub(crate) fn unconfirmed_time(&self) -> Duration {
        let status = self.status();
        let is_cut_off = status.phase.is_outage() && !status.link.leader_known;
        let outage = if is_cut_off { self.elapsed(status.since) } else { Duration::ZERO };
        outage.max(self.leaderless())
    }

    /// Returns the time since the agent last found or lost the servers or their leader.
    pub fn link_age(&self) -> Duration {
        self.elapsed(self.status().link_since)
    }

    /// Returns how long ago a time in the status was.
    pub fn elapsed(&self, time: Duration) -> Duration {
        self.now().saturating_sub(time)
    }

    /// Returns as soon as the status is a wanted one.
    pub async fn until(&self, mut is_wanted: impl FnMut(&ContactStatus) -> bool) -> ContactStatus {
        // The wait cannot fail, because `self` has the sender.
        let found = self.0.status.subscribe().wait_for(&mut is_wanted).await.map(|status| *status);
        found.unwrap_or_else(|_| self.status())
    }

    /// Returns as soon as a server with a leader can be reached.
    pub async fn until_leader(&self) {
        self.until(|status| status.link.leader_known).await;
    }

    /// Pauses between two reads. Without a leader, the pause ends as soon as there is one: peers then stop
    /// to offer what the catalog has, so old rows would undo their changes.
    pub async fn pause_reads(&self, pause: Duration) {
        if self.has_leader() {
            sleep(pause).await;
        } else {
            _ = timeout(pause, self.until_leader()).await;
        }
    }

    /// Returns once the agent has had no leader for longer than `limit`.
    pub async fn until_leaderless(&self, limit: Duration) {
        loop {
            self.until(|status| !status.link.leader_known).await;
            let left = limit.saturating_sub(self.leaderless());
            if timeout(left + Duration::from_millis(1), self.until_leader()).await.is_err() {
                return;
            }
        }
    }

    /// Waits for a request whose caller has an answer of its own for an outage. Fails as soon as the
    /// servers [are unreachable](Contact::is_unreachable), also if the request began before.
    pub async fn unless_unreachable<T>(
        &self,
        asking: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, RpcError> {
        tokio::select! {
            biased;
            answer = asking => answer,
            _ = self.until(|status| status.is_unreachable) => Err(RpcError::NoServers),
        }
    }

    /// Reports that a peer has lost the servers, that renewals do not reach the leader, or that it has refused
    /// a registration for lack of disk space. The agent then tests the servers.
    pub fn on_alarm(&self) {
        if self.change(ContactTracker::on_alarm) {
            self.0.wants_probe.notify_one();
        }
    }

    /// Raises an alarm if a request still waits at this time. Having waited for a silent server, it must not
    /// also wait for a whole election.
    pub async fn alarm_at(&self, time: Instant) -> ! {
        self.0.clock.sleep_until(time).await;
        self.on_alarm();
        pending().await
    }

    /// Reports that rows of a server were older than what the peers say.
    pub(crate) fn on_catalog_behind(&self) {
        self.change(ContactTracker::on_catalog_behind);
    }

    /// Reports that the catalog may lack instances, although this run has seen no outage.
    pub(crate) fn on_catalog_doubted(&self) {
        self.change(ContactTracker::on_catalog_doubted);
    }

    /// Reports whether the servers are a new cluster that waits for a restore.
    pub(crate) fn on_cluster(&self, is_replaced: bool) {
        self.change(|tracker, now| tracker.on_cluster(now, is_replaced));
    }

    fn now(&self) -> Duration {
        self.0.clock.now().saturating_duration_since(self.0.start)
    }

    /// Gives the tracker an event and the time, and publishes the result.
    fn change<T>(&self, event: impl FnOnce(&mut ContactTracker, Duration) -> T) -> T {
        let SharedContact { tracker, status, has_leader, peers, new_deadline, .. } = &*self.0;
        let (tracker, now) = (&mut *rt::lock(tracker), self.now());
        let (before, deadline) = (tracker.status(), tracker.deadline());
        if before.phase.is_outage() && peers.get().is_some_and(|peers| peers.has_readers()) {
            tracker.on_readers();
        }
        let result = event(tracker, now);
        tracker.on_time(now);
        let after = tracker.status();
        if after != before {
            has_leader.store(after.link.leader_known, Ordering::Relaxed);
            self.0.is_behind.store(after.link.is_behind, Ordering::Relaxed);
            if let Some(peers) = peers.get() {
                peers.set_contact(&after);
            }
            status.send_replace(after);
        }
        if tracker.deadline() != deadline {
            new_deadline.notify_one();
        }
        result
    }

    async fn follow_link(self, backend: Arc<dyn Backend>) {
        loop {
            let link = backend.link();
            self.change(|tracker, now| tracker.on_link(now, link));
            let deadline = rt::lock(&self.0.tracker).deadline();
            let time = async {
                match deadline {
                    Some(deadline) => self.0.clock.sleep_until(self.0.start + deadline).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                () = backend.link_changed(link) => {}
                () = self.0.new_deadline.notified() => {}
                () = time => {}
            }
        }
    }

    /// Tests the servers after each alarm, and again and again while the leader's disk is full.
    async fn probe(self, backend: Arc<dyn Backend>) {
        loop {
            let is_disk_full = rt::lock(&self.0.tracker).is_disk_full();
            if is_disk_full {
                sleep(DISK_LOOK).await;
                self.until_leader().await;
            } else {
                self.0.wants_probe.notified().await;
            }
            if self.has_leader()
                && let Some(is_full) = refuses_registrations(&*backend).await
            {
                self.change(|tracker, now| tracker.on_disk_state(now, is_full));
            }
        }
    }
}

/// Returns whether the leader refuses registrations, if it answers.
async fn refuses_registrations(backend: &dyn Backend) -> Option<bool> {
    let (consistency, hold_ms) = (Consistency::Stale, rt::millis(PROBE_TIME));
    // The backend learns from the answer whether there is a leader.
    let status = Request { consistency, hold_ms, ..Request::new(Op::StatusLeader) };
    backend.ask(status).await.ok()?;
    let reply = timeout(PROBE_TIME, recheck(backend, RecheckRequest::default())).await.ok()?;
    Some(reply.ok()?.refuses_registrations)
}
