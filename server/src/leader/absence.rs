//! Decides for how long the services of a failed member stay in use, and for how long its sessions
//! last (no I/O).
//!
//! If only the agent of a machine has stopped, the services on the machine still run, and the agent
//! is usually back within seconds. If the machine itself does not respond, its services are taken
//! out of use at once, unless the agent has announced a restart: a pod returns at a new address.
//!
//! Sessions last for a grace period in both cases. A lock that is lost cannot be acquired again
//! before its lock-delay is over, so a short absence would otherwise cause a long outage.

use std::collections::BTreeMap;
use std::time::Duration;

use model::NodeId;
use model::gossip::members::{FailureKind, Member, MemberState, Members};
use tokio::time::Instant;

/// How long the leader waits for an agent that has announced its restart, or has crashed. The upgrade of a
/// package takes less time, and so does a supervisor.
const RESTART_MAX: Duration = Duration::from_secs(10);
/// How long a new leader waits for a member that had failed before.
const REUNION_MAX: Duration = Duration::from_secs(5);
/// How long the leader waits for members that gossip marked as failed while the leader itself was
/// isolated. The time begins when the leader sees another live member again. From then on, it takes
/// at most ten seconds to find all live members.
const RETURN_MAX: Duration = Duration::from_secs(30);
/// How long an isolated leader considers its own network to be at fault. After that, it waits for
/// [`RETURN_MAX`], and then takes the services of all failed members out of use.
const ISOLATION_MAX: Duration = Duration::from_secs(600);
/// How long the leader waits until gossip says how it noticed a failure.
const KIND_MAX: Duration = Duration::from_millis(200);

/// A failed member.
#[derive(Debug, Clone, Copy)]
struct Absence {
    /// When the leader noticed the failure.
    noticed: Instant,
    /// When the time `wait` begins.
    since: Instant,
    /// How long the leader waits for the member.
    wait: Duration,
    /// How long the member had been silent when the leader noticed the failure. It is never too
    /// long, so sessions never end early.
    silence: Duration,
    is_isolation: bool,
    /// Whether gossip has said how it noticed the failure.
    is_explained: bool,
    /// Whether the sessions of the node have been ended.
    is_noted: bool,
}

impl Absence {
    fn services_end(&self) -> Instant {
        self.since + self.wait
    }

    fn sessions_end(&self, grace: Duration) -> Instant {
        self.noticed + grace.saturating_sub(self.silence)
    }
}

/// The failed members, and how long the leader waits for each of them.
#[derive(Debug)]
pub(super) struct FailedMemberTimers {
    /// How long sessions last after the last sign of life of their member.
    session_grace: Duration,
    members: BTreeMap<NodeId, Absence>,
    /// When this leader first looked at the members.
    started: Option<Instant>,
}

impl FailedMemberTimers {
    pub(super) fn new(session_grace: Duration) -> Self {
        Self { session_grace, members: BTreeMap::new(), started: None }
    }

    /// Whether there are failed members about which [`FailedMemberTimers::update`] needs to know more.
    pub(super) fn needs_explanation(&self, members: &Members) -> bool {
        failed(members)
            .any(|member| self.members.get(&member.id).is_none_or(|one| !one.is_explained))
    }

    /// Updates the failed members from the current members. `failures` says how gossip noticed the
    /// failures.
    pub(super) fn update(
        &mut self,
        members: &Members,
        failures: &BTreeMap<NodeId, FailureKind>,
        now: Instant,
    ) {
        let before = std::mem::take(&mut self.members);
        let started = *self.started.get_or_insert(now);
        let is_alone = members.alive().nth(1).is_none();
        let new = Absence {
            noticed: now,
            since: now,
            wait: KIND_MAX,
            silence: Duration::ZERO,
            is_isolation: false,
            is_explained: false,
            is_noted: false,
        };
        for member in failed(members) {
            let mut absence = before.get(&member.id).copied().unwrap_or(new);
            if !absence.is_explained {
                let kind = failures.get(&member.id);
                absence.wait = match kind {
                    Some(FailureKind::Isolation) => RETURN_MAX,
                    _ if member.is_restarting() => RESTART_MAX,
                    Some(FailureKind::Process) => RESTART_MAX,
                    // A partition may just have ended, and gossip has yet to find the member again.
                    _ if absence.noticed == started => REUNION_MAX,
                    Some(FailureKind::Silence(_)) => Duration::ZERO,
                    None => KIND_MAX,
                };
                if let Some(FailureKind::Silence(silence)) = kind {
                    absence.silence = *silence;
                }
                absence.is_explained = kind.is_some() || now >= absence.since + KIND_MAX;
                absence.is_isolation = kind == Some(&FailureKind::Isolation);
            }
            // A closed port at a lost address belongs to another machine, and is no sign of a restart.
            if member.has_lost_address() {
                absence.wait = Duration::ZERO;
                absence.is_isolation = false;
            }
            if absence.is_isolation && is_alone && now < absence.noticed + ISOLATION_MAX {
                absence.since = now;
            }
            self.members.insert(member.id, absence);
        }
    }

    /// Whether the services of this failed member still stay in use.
    pub(super) fn is_awaited(&self, node: &NodeId, now: Instant) -> bool {
        self.members.get(node).is_some_and(|absence| now < absence.services_end())
    }

    /// Whether the sessions of this failed member still last.
    pub(super) fn keeps_sessions(&self, node: &NodeId, now: Instant) -> bool {
        self.members.get(node).is_some_and(|absence| now < absence.sessions_end(self.session_grace))
    }

    /// Returns true on the first call for the current failure of a member.
    pub(super) fn is_news(&mut self, node: &NodeId) -> bool {
        let absence = self.members.get_mut(node);
        absence.is_some_and(|absence| !std::mem::replace(&mut absence.is_noted, true))
    }

    /// Returns when the time for the services or for the sessions of a member next ends.
    pub(super) fn next_end(&self, now: Instant) -> Option<Instant> {
        let ends = |one: &Absence| [one.services_end(), one.sessions_end(self.session_grace)];
        self.members.values().flat_map(ends).filter(|end| *end > now).min()
    }
}

fn failed(members: &Members) -> impl Iterator<Item = &Member> {
    members.list.iter().map(|member| &**member).filter(|one| one.state == MemberState::Failed)
}

#[cfg(test)]
mod tests {
    use model::gossip::members::RESTARTING_TAG;

    use super::*;
    use crate::endpoint::fake::member;

    fn members(state: MemberState, tags: &[(&str, &str)]) -> Members {
        Members { sequence: 1, list: vec![member(2, state, false, tags)] }
    }

    #[tokio::test(start_paused = true)]
    async fn services_stay_in_use_while_only_the_agent_is_away() {
        const RESTARTING: &[(&str, &str)] = &[(RESTARTING_TAG, "true")];
        let (process, silence) =
            (Some(FailureKind::Process), Some(FailureKind::Silence(Duration::from_secs(3))));
        // Columns: tags of the member, what gossip says about the failure, after how many
        // milliseconds gossip says so, and for how many milliseconds the leader waits.
        for (tags, kind, after_ms, wait_ms) in [
            (RESTARTING, process, 0, 10_000),
            (RESTARTING, None, 0, 10_000),
            (RESTARTING, silence, 100, 10_000),
            (&[], process, 0, 10_000),
            (&[], process, 100, 10_000),
            (&[], silence, 0, 0),
            (&[], None, 0, 200),
        ] {
            let (start, members) = (Instant::now(), members(MemberState::Failed, tags));
            let mut absences = FailedMemberTimers::new(Duration::ZERO);
            absences.update(&Members::default(), &BTreeMap::new(), start - KIND_MAX);
            let mut waited_ms = 0;
            loop {
                let now = start + Duration::from_millis(waited_ms);
                let known = kind.filter(|_| waited_ms >= after_ms);
                let failures = known.map(|kind| (NodeId([2; 16]), kind)).into_iter().collect();
                absences.update(&members, &failures, now);
                if !absences.is_awaited(&NodeId([2; 16]), now) {
                    break;
                }
                waited_ms += 50;
            }
            assert_eq!(waited_ms, wait_ms, "{tags:?} {kind:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn new_leader_waits_for_members_that_had_failed_before() {
        let (start, node) = (Instant::now(), NodeId([2; 16]));
        let silent = [(node, FailureKind::Silence(Duration::from_secs(3)))].into();
        let mut absences = FailedMemberTimers::new(Duration::ZERO);
        absences.update(&members(MemberState::Failed, &[]), &silent, start);
        assert_eq!(absences.next_end(start), Some(start + REUNION_MAX));
    }

    #[tokio::test(start_paused = true)]
    async fn isolated_leader_waits_until_it_finds_members_again() {
        let (start, node) = (Instant::now(), NodeId([2; 16]));
        let isolated = [(node, FailureKind::Isolation)].into();
        let us = member(1, MemberState::Alive, true, &[]);
        let failed = member(2, MemberState::Failed, false, &[]);
        let other = member(3, MemberState::Alive, false, &[]);
        let alone = Members { sequence: 1, list: vec![us, failed] };
        let mut found = alone.clone();
        found.list.push(other);
        // Columns: second from which another member is alive, and second at which the wait ends.
        for (found_at, wanted) in [(0, 30), (120, 150), (u64::MAX, 630)] {
            let mut absences = FailedMemberTimers::new(Duration::ZERO);
            let awaited = (0..2_000).step_by(10).take_while(|second| {
                let now = start + Duration::from_secs(*second);
                let members = if *second >= found_at { &found } else { &alone };
                absences.update(members, &isolated, now);
                absences.is_awaited(&node, now)
            });
            let end = awaited.last().map(|second| second + 10);
            assert!(end.is_some_and(|end| end.abs_diff(wanted) <= 10), "{found_at}: {end:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_failure_is_counted_from_its_own_beginning() {
        let (start, node) = (Instant::now(), NodeId([2; 16]));
        let at = |seconds| start + Duration::from_secs(seconds);
        let crashed = [(node, FailureKind::Process)].into();
        let failed = members(MemberState::Failed, &[]);
        let mut absences = FailedMemberTimers::new(Duration::ZERO);
        assert!(absences.needs_explanation(&failed) && !absences.is_news(&node));
        absences.update(&failed, &crashed, at(0));
        assert!(!absences.needs_explanation(&failed));
        assert_eq!((absences.is_news(&node), absences.is_news(&node)), (true, false));
        assert_eq!(absences.next_end(at(1)), Some(at(10)));
        absences.update(&failed, &BTreeMap::new(), at(10));
        assert_eq!((absences.is_awaited(&node, at(10)), absences.next_end(at(10))), (false, None));
        absences.update(&members(MemberState::Alive, &[]), &BTreeMap::new(), at(60));
        absences.update(&failed, &crashed, at(90));
        assert!(absences.is_awaited(&node, at(92)) && absences.is_news(&node));
    }
}
