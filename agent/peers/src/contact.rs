//! Decides whether an agent is in an outage. All parts of an agent follow this one decision.
//!
//! Times are durations since any fixed start.

use std::time::Duration;

use model::backend::ServerLinkState;

/// Time without a connection to any server after which an outage begins. An agent that loses only
/// some of the servers has another connection by then.
const DISCONNECTED_MAX: Duration = Duration::from_millis(500);

/// Time without a connection after which requests no longer wait for a server.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(1);

/// Time without a leader after which an outage begins. An election takes less time.
pub const LEADERLESS_MAX: Duration = Duration::from_secs(2);

/// Time that a new agent has to find its first leader.
const START_MAX: Duration = Duration::from_secs(3);

/// For this long after an alarm, an agent that has no leader does not wait any longer.
const ALARM_TIME: Duration = Duration::from_secs(3);

/// Length of [`ContactPhase::Returning`]. A new leader needs a minute to mark the nodes that have died
/// before it started, and anti-entropy needs less.
const RETURN_TIME: Duration = Duration::from_secs(90);

/// Maximum length of [`ContactPhase::Returning`], if the catalog continues to differ from the peers.
const RETURN_MAX: Duration = Duration::from_secs(300);

/// [`ContactPhase::Returning`] lasts at least this long after such a difference.
const RETURN_EXTENSION: Duration = Duration::from_secs(30);

/// An agent that had no readers in an outage shorter than this skips [`ContactPhase::Returning`].
const SHORT_OUTAGE: Duration = Duration::from_secs(10);

/// Where an agent stands with the servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContactPhase {
    /// It has a leader, whose catalog is current.
    Led,
    /// It has just started or just lost the leader, and expects one soon.
    Electing,
    /// Its changes do not reach the catalog. This is an outage.
    Outage(OutageCause),
    /// The outage is over, but the catalog may still be older than what the agents know.
    Returning,
    /// The servers are a new cluster that waits for a restore, which will undo what is written now.
    Replaced,
}

/// Why an agent is in an outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutageCause {
    /// It has lost all servers. This remains the cause until one of them has a leader again.
    NoServer,
    /// The servers that it reaches have no leader.
    NoLeader,
    /// The leader refuses registrations for lack of disk space.
    NoDiskSpace,
}

/// An agent's contact with the servers at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContactStatus {
    /// The phase.
    pub phase: ContactPhase,
    /// When the phase began. A change of the cause does not begin a new outage.
    pub since: Duration,
    /// The connection to the servers.
    pub link: ServerLinkState,
    /// When the agent last found or lost the servers or their leader.
    pub link_since: Duration,
    /// Whether the agent has had no server for so long that requests should not wait for one.
    pub is_unreachable: bool,
    /// Whether the agent has had a leader since its start.
    pub has_had_leader: bool,
    /// When the agent last found a leader after it had lost all servers.
    pub servers_back: Option<Duration>,
}

/// Follows the events that decide about the [`ContactStatus`]. Call [`ContactTracker::on_time`] after
/// each of them, and at the [`ContactTracker::deadline`].
#[derive(Debug)]
pub struct ContactTracker {
    status: ContactStatus,
    /// Since when the agent's changes do not reach the catalog.
    lost_since: Option<Duration>,
    is_disk_full: bool,
    is_replaced: bool,
    /// Whether the agent has lost all servers since it last had a leader.
    has_lost_servers: bool,
    /// Whether [`ContactPhase::Returning`] follows the outage.
    needs_return: bool,
    alarm_end: Duration,
    return_end: Duration,
}

impl ContactPhase {
    /// Whether this is an outage.
    pub fn is_outage(self) -> bool {
        matches!(self, Self::Outage(_))
    }

    /// Whether the catalog alone is good enough for answers.
    pub fn is_normal(self) -> bool {
        matches!(self, Self::Led | Self::Electing)
    }
}

impl ContactStatus {
    /// Whether this is a server in an outage whose clients may do better at the other servers.
    pub fn may_be_cut_off(&self) -> bool {
        self.phase.is_outage() && self.link.may_be_cut_off
    }
}

impl ContactTracker {
    /// Creates the tracker of an agent that starts now.
    pub fn new(now: Duration) -> Self {
        let status = ContactStatus {
            phase: ContactPhase::Electing,
            since: now,
            link: ServerLinkState::default(),
            link_since: now,
            is_unreachable: false,
            has_had_leader: false,
            servers_back: None,
        };
        Self {
            status,
            lost_since: Some(now),
            is_disk_full: false,
            is_replaced: false,
            has_lost_servers: false,
            needs_return: false,
            alarm_end: Duration::ZERO,
            return_end: Duration::ZERO,
        }
    }

    /// Returns the status as of the last [`ContactTracker::on_time`].
    pub fn status(&self) -> ContactStatus {
        self.status
    }

    /// Whether the leader was last found to refuse registrations.
    pub fn is_disk_full(&self) -> bool {
        self.is_disk_full
    }

    /// Records the state of the connection.
    pub fn on_link(&mut self, now: Duration, link: ServerLinkState) {
        let status = &mut self.status;
        let old = std::mem::replace(&mut status.link, link);
        if (old.connected, old.leader_known) != (link.connected, link.leader_known) {
            status.link_since = now;
        }
        // An agent that has never had a leader may be part of a new cluster, whose catalog cannot be
        // behind.
        self.needs_return |=
            status.phase.is_outage() && status.has_had_leader && now >= status.since + SHORT_OUTAGE;
        status.has_had_leader |= link.leader_known;
        if link.leader_known && std::mem::take(&mut self.has_lost_servers) {
            status.servers_back = Some(now);
        }
    }

    /// Records that a peer has lost the servers, or that the leader has refused a registration. Returns
    /// whether the servers should be tested, because an idle connection reveals neither.
    pub fn on_alarm(&mut self, now: Duration) -> bool {
        let is_new = !self.status.phase.is_outage() && now + ALARM_TIME / 3 * 2 >= self.alarm_end;
        if is_new {
            self.alarm_end = now + ALARM_TIME;
        }
        is_new
    }

    /// Records whether the leader refuses registrations for lack of disk space.
    pub fn on_disk_state(&mut self, now: Duration, is_full: bool) {
        self.on_link(now, self.status.link);
        self.is_disk_full = is_full;
    }

    /// Records that clients get answers from peers. After an outage, these must not be replaced by the
    /// catalog's older ones.
    pub fn on_readers(&mut self) {
        self.needs_return |= self.status.phase.is_outage();
    }

    /// Records that the catalog was older than what the peers say.
    pub fn on_catalog_behind(&mut self, now: Duration) {
        if self.status.phase == ContactPhase::Returning {
            let end = (now + RETURN_EXTENSION).min(self.status.since + RETURN_MAX);
            self.return_end = self.return_end.max(end);
        }
    }

    /// Records that the catalog may lack instances although this run has seen no outage.
    pub fn on_catalog_doubted(&mut self, now: Duration) {
        self.needs_return = true;
        if !self.status.phase.is_outage() {
            self.enter(now, self.after_outage());
        }
    }

    /// Records whether the servers are a new cluster that waits for a restore.
    pub fn on_cluster(&mut self, now: Duration, is_replaced: bool) {
        if std::mem::replace(&mut self.is_replaced, is_replaced) != is_replaced {
            self.on_catalog_doubted(now);
        }
    }

    /// Follows the time.
    pub fn on_time(&mut self, now: Duration) {
        let ContactStatus { phase, link, link_since, .. } = self.status;
        let is_failing = !link.leader_known || self.is_disk_full;
        self.lost_since = is_failing.then(|| self.lost_since.unwrap_or(now));
        self.status.is_unreachable = !link.connected && now >= link_since + UNREACHABLE_AFTER;
        let is_outage = self.lost_since.is_some_and(|since| {
            phase.is_outage() || now >= since + self.outage_delay() || now < self.alarm_end
        });
        self.has_lost_servers |= !link.connected && (is_outage || self.status.is_unreachable);
        let next = match phase {
            _ if is_outage && link.leader_known => ContactPhase::Outage(OutageCause::NoDiskSpace),
            _ if is_outage && self.has_lost_servers => ContactPhase::Outage(OutageCause::NoServer),
            _ if is_outage => ContactPhase::Outage(OutageCause::NoLeader),
            ContactPhase::Outage(_) if self.needs_return => self.after_outage(),
            ContactPhase::Returning if is_failing || now < self.return_end => phase,
            ContactPhase::Replaced => phase,
            _ if link.leader_known => ContactPhase::Led,
            _ => ContactPhase::Electing,
        };
        if phase.is_outage() && next.is_outage() {
            self.status.phase = next;
        } else if next != phase {
            self.enter(now, next);
        }
    }

    /// Returns the time at which the status changes if nothing else happens.
    pub fn deadline(&self) -> Option<Duration> {
        let ContactStatus { phase, link, link_since, is_unreachable, .. } = self.status;
        let of_phase = match self.lost_since {
            Some(since) => (!phase.is_outage()).then(|| since + self.outage_delay()),
            None => (phase == ContactPhase::Returning).then_some(self.return_end),
        };
        let of_link = (!link.connected && !is_unreachable).then(|| link_since + UNREACHABLE_AFTER);
        of_phase.into_iter().chain(of_link).min()
    }

    /// Returns how long the agent waits for a leader before an outage begins.
    fn outage_delay(&self) -> Duration {
        match (self.status.has_had_leader, self.status.link.connected) {
            // The last run has ended in an outage, which probably goes on.
            (false, _) if self.status.phase == ContactPhase::Returning => LEADERLESS_MAX,
            (false, _) if self.status.link.is_behind => LEADERLESS_MAX,
            (false, _) => START_MAX,
            _ if self.status.link.is_behind => Duration::ZERO,
            (true, false) => DISCONNECTED_MAX,
            (true, true) => LEADERLESS_MAX,
        }
    }

    fn after_outage(&self) -> ContactPhase {
        if self.is_replaced { ContactPhase::Replaced } else { ContactPhase::Returning }
    }

    fn enter(&mut self, now: Duration, phase: ContactPhase) {
        self.needs_return &= !phase.is_normal();
        (self.status.phase, self.status.since) = (phase, now);
        self.return_end = now + RETURN_TIME;
    }
}

#[cfg(test)]
mod tests {
    use super::ContactPhase::{Electing, Led, Outage, Replaced, Returning};
    use super::OutageCause::{NoDiskSpace, NoLeader, NoServer};
    use super::*;

    /// Plays events with their times in milliseconds, and compares the phase after each. The phase may
    /// change by itself only at a deadline.
    fn play(steps: &[(u64, &str, ContactPhase)]) -> ContactStatus {
        let mut tracker = ContactTracker::new(Duration::ZERO);
        for (ms, event, wanted) in steps {
            let now = Duration::from_millis(*ms);
            while let Some(deadline) = tracker.deadline().filter(|deadline| *deadline <= now) {
                tracker.on_time(deadline);
            }
            match *event {
                "leader" => tracker.on_link(now, ServerLinkState::new(true, true)),
                "no leader" => tracker.on_link(now, ServerLinkState::new(true, false)),
                "no server" => tracker.on_link(now, ServerLinkState::new(false, false)),
                "alarm" => assert!(tracker.on_alarm(now)),
                "doubted" => tracker.on_catalog_doubted(now),
                "readers" => tracker.on_readers(),
                "behind" => tracker.on_catalog_behind(now),
                "full" | "space" => tracker.on_disk_state(now, *event == "full"),
                "replaced" | "restored" => tracker.on_cluster(now, *event == "replaced"),
                _ => assert_eq!(tracker.status().phase, *wanted, "before {ms}"),
            }
            tracker.on_time(now);
            assert_eq!(tracker.status().phase, *wanted, "{event} at {ms}");
        }
        tracker.status()
    }

    #[test]
    fn election_is_no_outage() {
        let status = play(&[
            (2_999, "", Electing),
            (2_999, "leader", Led),
            (10_000, "no leader", Electing),
            (11_999, "leader", Led),
            (20_000, "no server", Electing),
            (20_499, "leader", Led),
        ]);
        assert!(!status.is_unreachable);
    }

    #[test]
    fn agent_that_restarts_in_an_outage_waits_only_for_an_election() {
        play(&[(0, "doubted", Returning), (1_999, "", Returning), (2_000, "", Outage(NoServer))]);
    }

    #[test]
    fn server_that_starts_with_no_leader_in_sight_waits_only_for_an_election() {
        let mut tracker = ContactTracker::new(Duration::ZERO);
        let link = ServerLinkState { is_behind: true, ..ServerLinkState::new(true, false) };
        tracker.on_link(Duration::ZERO, link);
        assert_eq!(tracker.deadline(), Some(Duration::from_secs(2)));
    }

    #[test]
    fn outage_lasts_until_a_server_has_a_leader() {
        let status = play(&[
            (0, "leader", Led),
            (1_000, "no leader", Electing),
            (3_000, "", Outage(NoLeader)),
            (4_000, "no server", Outage(NoServer)),
            (9_000, "no leader", Outage(NoServer)),
            (13_000, "leader", Returning),
            (100_000, "behind", Returning),
            (129_999, "", Returning),
            (130_000, "", Led),
        ]);
        assert_eq!(status.servers_back, Some(Duration::from_secs(13)));
    }

    #[test]
    fn short_outage_needs_no_return_unless_peers_have_answered() {
        play(&[
            (0, "leader", Led),
            (1_000, "no server", Electing),
            (1_500, "", Outage(NoServer)),
            (5_000, "leader", Led),
            (6_000, "no leader", Electing),
            (6_100, "alarm", Outage(NoLeader)),
            (6_200, "readers", Outage(NoLeader)),
            (7_000, "leader", Returning),
        ]);
    }

    #[test]
    fn full_disk_and_empty_servers_are_not_normal_although_there_is_a_leader() {
        play(&[
            (0, "leader", Led),
            (1_000, "alarm", Led),
            (1_100, "full", Outage(NoDiskSpace)),
            (20_000, "space", Returning),
            (21_000, "replaced", Replaced),
            (900_000, "no server", Replaced),
            (901_000, "leader", Replaced),
            (902_000, "restored", Returning),
            (992_000, "", Led),
        ]);
    }
}
