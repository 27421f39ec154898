//! TTLs of sessions and catalog leases on the leader (no I/O).
//!
//! As in Consul, a session ends after two TTLs without a renewal. A catalog lease ends after one.
//! Both may end slightly later, but never earlier. A new leader gives all of them their full time
//! again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use model::rpc::RpcError;
use model::{LeaseId, SessionId};
use tokio::time::Instant;

use crate::planted::{Bug, planted};

/// Interval at which the leader checks the timers.
///
/// The timers use their own clock, which advances by at most two such intervals per check. Clients
/// cannot renew their sessions and leases while the process is suspended, so most of the suspension
/// does not count.
pub(crate) const TICK: Duration = Duration::from_millis(500);
const STEP_MAX: Duration = Duration::from_secs(1);
/// Maximum number of sessions or leases that are ended in one batch.
pub(super) const ENDING_MAX: usize = 256;
/// Pause in milliseconds after a failed attempt to end a session or lease. The pause doubles with
/// each further failure: 10 s, 20 s, 40 s and so on, as in Consul.
const RETRY_PAUSE_MS: u64 = 10_000;
/// Maximum number of times that the pause doubles.
const RETRY_DOUBLINGS_MAX: u32 = 5;

/// Id of a session or catalog lease, which ends unless clients renew it.
pub(crate) trait RenewableId: Copy + Ord {
    /// The session or lease ends this many TTLs after its last renewal.
    const TTLS: u64;
}

impl RenewableId for SessionId {
    const TTLS: u64 = 2;
}

impl RenewableId for LeaseId {
    const TTLS: u64 = 1;
}

/// Timers of all sessions with a TTL, or of all catalog leases. A server that does not lead has no
/// timers and rejects renewals.
#[derive(Debug)]
pub(crate) struct TtlTimers<Id>(Mutex<Option<Timers<Id>>>);

#[derive(Debug)]
struct Timers<Id> {
    clock: TimerClock,
    by_id: BTreeMap<Id, Timer>,
    /// Timers by deadline. Leaves out sessions and leases that are already being ended.
    due: BTreeSet<(u64, Id)>,
}

#[derive(Debug, Clone, Copy)]
struct Timer {
    deadline_ms: u64,
    failures: u32,
    /// Whether the command that ends the session or lease has been proposed.
    ending: bool,
}

/// The clock of timers: milliseconds since this server became leader. Excludes the time for which
/// the process was suspended, if it is read at least once in each [`TICK`].
#[derive(Debug)]
pub(super) struct TimerClock {
    ms: u64,
    last: Instant,
}

impl TimerClock {
    pub(super) fn new(now: Instant) -> Self {
        Self { ms: 0, last: now }
    }

    /// Advances the clock and returns its time.
    pub(super) fn advance(&mut self, now: Instant) -> u64 {
        let step = now.saturating_duration_since(self.last).min(STEP_MAX);
        let step_ms = rt::millis(step);
        self.ms += step_ms;
        // Keep fractions of a millisecond for the next call. Otherwise frequent calls would slow
        // down the clock.
        self.last = if step == STEP_MAX { now } else { self.last + Duration::from_millis(step_ms) };
        self.ms
    }
}

impl<Id> Default for TtlTimers<Id> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<Id: RenewableId> TtlTimers<Id> {
    /// Starts the timers after this server has become leader. `all` contains the sessions or leases
    /// with their TTLs in milliseconds. Each gets its full time again.
    pub(crate) fn begin(&self, all: &[(Id, u64)], now: Instant) {
        let mut timers =
            Timers { clock: TimerClock::new(now), by_id: BTreeMap::new(), due: BTreeSet::new() };
        for (id, ttl_ms) in all {
            timers.start(*id, *ttl_ms);
        }
        *self.lock() = Some(timers);
    }

    /// Drops all timers after losing leadership.
    pub(crate) fn end(&self) {
        *self.lock() = None;
    }

    /// Restarts a timer. Returns false if the leader has already proposed to end the session or
    /// lease.
    pub(crate) fn renew(&self, id: Id, ttl_ms: u64, now: Instant) -> Result<bool, RpcError> {
        let mut timers = self.lock();
        let timers = timers.as_mut().ok_or(RpcError::NotReady)?;
        timers.clock.advance(now);
        if timers.by_id.get(&id).is_some_and(|timer| timer.ending) {
            return Ok(false);
        }
        timers.start(id, ttl_ms);
        Ok(true)
    }

    /// Updates the timers to match the tables: starts missing ones, and removes those of sessions
    /// or leases that have ended.
    pub(crate) fn sync(&self, all: &[(Id, u64)], now: Instant) {
        let mut timers = self.lock();
        let Some(timers) = timers.as_mut() else { return };
        timers.clock.advance(now);
        let there: BTreeMap<Id, u64> = all.iter().copied().collect();
        let gone: Vec<Id> =
            timers.by_id.keys().filter(|id| !there.contains_key(id)).copied().collect();
        gone.into_iter().for_each(|id| timers.remove(id));
        for (id, ttl_ms) in there {
            if !timers.by_id.contains_key(&id) {
                timers.start(id, ttl_ms);
            }
        }
    }

    /// Advances the timers' clock and returns what must be ended now.
    pub(crate) fn tick(&self, now: Instant) -> Vec<Id> {
        let mut timers = self.lock();
        let Some(timers) = timers.as_mut() else { return Vec::new() };
        timers.clock.advance(now);
        let mut ending = Vec::new();
        while ending.len() < ENDING_MAX
            && let Some((deadline, id)) = timers.due.first().copied()
            && deadline <= timers.clock.ms
        {
            timers.due.pop_first();
            if let Some(timer) = timers.by_id.get_mut(&id) {
                timer.ending = true;
                ending.push(id);
            }
        }
        ending
    }

    /// Records whether the command that ends a session or lease was applied. If it was not, `tick`
    /// returns the id again after a pause.
    pub(crate) fn ended(&self, id: Id, applied: bool) {
        let mut timers = self.lock();
        let Some(timers) = timers.as_mut() else { return };
        if applied {
            timers.remove(id);
        } else if let Some(timer) = timers.by_id.get_mut(&id) {
            let pause = RETRY_PAUSE_MS << timer.failures.min(RETRY_DOUBLINGS_MAX);
            timer.failures += 1;
            timer.ending = false;
            timer.deadline_ms = timers.clock.ms + pause;
            timers.due.insert((timer.deadline_ms, id));
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Timers<Id>>> {
        rt::lock(&self.0)
    }
}

impl<Id: RenewableId> Timers<Id> {
    fn start(&mut self, id: Id, ttl_ms: u64) {
        self.remove(id);
        let mut life_ms = ttl_ms.saturating_mul(Id::TTLS);
        if planted(Bug::SessionEndedEarly) {
            life_ms = ttl_ms / 2;
        }
        let deadline_ms = self.clock.ms.saturating_add(life_ms);
        self.by_id.insert(id, Timer { deadline_ms, failures: 0, ending: false });
        self.due.insert((deadline_ms, id));
    }

    fn remove(&mut self, id: Id) {
        if let Some(timer) = self.by_id.remove(&id) {
            self.due.remove(&(timer.deadline_ms, id));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ONE: SessionId = SessionId([1; 16]);
    const TTL_MS: u64 = 10_000;

    /// Checks the timers at regular intervals. Returns the times in milliseconds at which the
    /// timers reported something as expired.
    fn run<Id: RenewableId>(
        timers: &TtlTimers<Id>,
        start: Instant,
        from_ms: u64,
        to_ms: u64,
    ) -> Vec<u64> {
        (from_ms..=to_ms)
            .step_by(500)
            .filter(|ms| !timers.tick(start + Duration::from_millis(*ms)).is_empty())
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_ends_after_twice_its_ttl_unless_renewed() {
        let start = Instant::now();
        let timers = TtlTimers::default();
        assert_eq!(timers.renew(ONE, TTL_MS, start), Err(RpcError::NotReady));
        timers.begin(&[(ONE, TTL_MS)], start);
        assert_eq!(run(&timers, start, 0, 19_500), [0_u64; 0]);
        assert_eq!(timers.renew(ONE, TTL_MS, start + Duration::from_millis(19_600)), Ok(true));
        assert_eq!(run(&timers, start, 20_000, 50_000), [40_000]);
        // The end of the session has been proposed, so a renewal must fail: the client must learn
        // that the session is ending.
        assert_eq!(timers.renew(ONE, TTL_MS, start + Duration::from_secs(51)), Ok(false));
        timers.ended(ONE, true);
        assert_eq!(run(&timers, start, 51_000, 120_000), [0_u64; 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_ends_after_its_ttl_unless_renewed() {
        let start = Instant::now();
        let timers = TtlTimers::default();
        let one = LeaseId([1; 16]);
        timers.begin(&[(one, TTL_MS)], start);
        assert_eq!(run(&timers, start, 0, 9_500), [0_u64; 0]);
        assert_eq!(timers.renew(one, TTL_MS, start + Duration::from_millis(9_600)), Ok(true));
        assert_eq!(run(&timers, start, 10_000, 50_000), [20_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_term_restarts_all_ttls() {
        let start = Instant::now();
        let timers = TtlTimers::default();
        timers.begin(&[(ONE, TTL_MS)], start);
        assert_eq!(run(&timers, start, 0, 19_000), [0_u64; 0]);
        timers.end();
        assert_eq!(run(&timers, start, 19_500, 40_000), [0_u64; 0]);
        let again = start + Duration::from_secs(40);
        timers.begin(&[(ONE, TTL_MS)], again);
        assert_eq!(run(&timers, again, 0, 30_000), [20_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn time_in_which_the_process_was_paused_does_not_count() {
        let start = Instant::now();
        let timers = TtlTimers::default();
        timers.begin(&[(ONE, TTL_MS)], start);
        assert_eq!(run(&timers, start, 0, 15_000), [0_u64; 0]);
        // The process was suspended for one minute. The timers' clock advances by only 1 s for this
        // time.
        let ended = run(&timers, start, 75_000, 90_000);
        assert_eq!(ended, [79_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_end_is_retried_with_growing_pauses() {
        let start = Instant::now();
        let timers = TtlTimers::default();
        timers.begin(&[(ONE, 0)], start);
        let mut tries = Vec::new();
        for second in 0..200_u64 {
            if !timers.tick(start + Duration::from_secs(second)).is_empty() {
                tries.push(second);
                timers.ended(ONE, false);
            }
        }
        assert_eq!(tries, [0, 10, 30, 70, 150]);
    }

    #[tokio::test(start_paused = true)]
    async fn timers_follow_the_existing_sessions() {
        let start = Instant::now();
        let timers = TtlTimers::default();
        timers.begin(&[(ONE, TTL_MS)], start);
        let two = SessionId([2; 16]);
        timers.sync(&[(two, TTL_MS)], start + Duration::from_millis(900));
        assert_eq!(run(&timers, start, 1_000, 20_500), [0_u64; 0]);
        assert_eq!(timers.tick(start + Duration::from_millis(20_900)), [two]);
    }

    /// Events in the life of a session, with pauses in milliseconds of real time.
    #[derive(Debug, Clone)]
    enum Event {
        /// The leader checks the timers after this pause.
        Look(u64),
        /// A client renews the session after this pause.
        Renew(u64),
        /// Leadership is lost and regained after this pause.
        NewTerm(u64),
        /// The command to end the session could not be proposed.
        Failed,
    }

    fn event() -> impl Strategy<Value = Event> {
        prop_oneof![
            30 => (1_u64..=500).prop_map(Event::Look),
            // The process was suspended for a long time before this check.
            2 => (500_u64..60_000).prop_map(Event::Look),
            3 => (0_u64..9_000).prop_map(Event::Renew),
            1 => (0_u64..30_000).prop_map(Event::NewTerm),
            1 => Just(Event::Failed),
        ]
    }

    proptest! {
        #[test]
        fn no_session_ends_before_twice_its_ttl_whatever_happens(
            events in prop::collection::vec(event(), 1..400),
        ) {
            let start = Duration::ZERO;
            let zero = Instant::now();
            let at = |now: Duration| zero + now;
            let timers = TtlTimers::default();
            timers.begin(&[(ONE, TTL_MS)], at(start));
            let (mut now, mut renewed) = (start, start);
            // Time since the last renewal, without the time for which the process was suspended.
            let mut awake_ms = 0;
            let mut ending = false;
            for event in events {
                match event {
                    Event::Look(ms) => {
                        now += Duration::from_millis(ms);
                        awake_ms += ms.min(500);
                        let due = timers.tick(at(now)) == [ONE];
                        if due {
                            let lived = now - renewed;
                            prop_assert!(lived >= Duration::from_millis(2 * TTL_MS), "{:?}", lived);
                        }
                        ending |= due;
                        prop_assert!(ending || awake_ms <= 2 * TTL_MS + 500, "{}", awake_ms);
                    }
                    Event::Renew(ms) => {
                        now += Duration::from_millis(ms);
                        let alive = timers.renew(ONE, TTL_MS, at(now)).expect("it leads");
                        prop_assert_eq!(alive, !ending, "only an ending session cannot be renewed");
                        if alive {
                            (renewed, awake_ms) = (now, 0);
                        }
                    }
                    Event::NewTerm(ms) => {
                        now += Duration::from_millis(ms);
                        timers.end();
                        timers.begin(&[(ONE, TTL_MS)], at(now));
                        (renewed, awake_ms, ending) = (now, 0, false);
                    }
                    Event::Failed if ending => {
                        timers.ended(ONE, false);
                        // The next attempt to end the session follows only after a pause. The
                        // session has already lived longer than its minimum time, so there is
                        // nothing left to check.
                        break;
                    }
                    Event::Failed => {}
                }
            }
        }
    }
}
