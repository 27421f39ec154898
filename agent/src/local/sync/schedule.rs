//! Decides when to compare the whole local state with the catalog, and when to retry a failed push.

use std::time::Duration;

use tokio::time::Instant;

/// Minimum time between full comparisons, as in Consul. A random delay is added. Its maximum is
/// this value multiplied by [`scale`].
const INTERVAL: Duration = Duration::from_secs(60);
/// Minimum time until a retry after a failure. A random delay is added. Its maximum is this value
/// multiplied by [`scale`].
const RETRY: Duration = Duration::from_secs(15);
/// Like [`RETRY`], but after the servers have rejected a request because they received too many.
/// Such servers still work, so the results of checks should not have to wait for long.
const LIMITED: Duration = Duration::from_secs(2);
/// Maximum delay of a full comparison after a server joined or a leader was elected. This value is
/// multiplied by [`scale`].
const SERVER_UP: Duration = Duration::from_secs(3);
/// After an outage, changes wait for a random time up to this maximum. Otherwise, all nodes of a
/// large cluster would write at the same moment. The maximum is multiplied by [`scale`] minus one,
/// so small clusters have no delay.
const AFTER_OUTAGE: Duration = Duration::from_secs(1);
/// Pause before the first early comparison after the servers denied a change. The pause doubles
/// with each further early comparison. A random delay is added. Its maximum is the pause multiplied
/// by [`scale`].
const DENIED: Duration = Duration::from_secs(1);
/// Maximum number of early comparisons after denied changes. Later ones would rarely help, because
/// most tokens that lack a permission do not get it soon.
const DENIED_MAX: u32 = 4;
/// Maximum number of nodes for which [`scale`] is 1.
const SCALE_FROM: usize = 128;

/// Decides when the next full comparison and the next retry are due.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SyncSchedule {
    full: Instant,
    retry: Option<Instant>,
    /// Earliest time of the next push. `None` if changes may be pushed now.
    push_from: Option<Instant>,
    /// Number of early comparisons because of denied changes.
    denied: u32,
}

/// Returns the end of a pause that begins now. A random delay is added, which can be longer in a
/// large cluster.
fn after(pause: Duration, now: Instant, members: usize, draw: f64) -> Instant {
    now + pause + (pause * scale(members)).mul_f64(draw)
}

/// Returns the pause after a request that the servers could not handle.
fn retry_pause(is_limited: bool) -> Duration {
    if is_limited { LIMITED } else { RETRY }
}

/// Returns the factor by which the maximum random delays are multiplied in a cluster of this size.
pub(crate) fn scale(members: usize) -> u32 {
    if members <= SCALE_FROM {
        return 1;
    }
    // ceil(log2(members)) - log2(128) + 1
    members.next_power_of_two().ilog2() - SCALE_FROM.ilog2() + 1
}

impl SyncSchedule {
    /// Creates a schedule whose first full comparison is due at once.
    pub(crate) fn new(now: Instant) -> Self {
        Self { full: now, retry: None, push_from: None, denied: 0 }
    }

    /// Schedules the next full comparison after a successful one. Here and in the methods below,
    /// `draw` determines the random delay. It is a random number that is at least 0 and less than
    /// 1.
    pub(crate) fn on_full_done(&mut self, now: Instant, members: usize, draw: f64) {
        self.full = after(INTERVAL, now, members, draw);
        (self.retry, self.push_from) = (None, None);
    }

    /// Schedules the next full comparison after a failed one. Here and below, `is_limited` says
    /// whether the servers have rejected a request because they received too many.
    pub(crate) fn on_full_failed(
        &mut self,
        now: Instant,
        members: usize,
        draw: f64,
        is_limited: bool,
    ) {
        self.full = after(retry_pause(is_limited), now, members, draw);
        self.retry = None;
    }

    /// Schedules a retry after a push that the servers could not handle.
    pub(crate) fn on_push_failed(
        &mut self,
        now: Instant,
        members: usize,
        draw: f64,
        is_limited: bool,
    ) {
        let retry = after(retry_pause(is_limited), now, members, draw);
        self.retry = Some(self.retry.map_or(retry, |earlier| earlier.min(retry)));
    }

    /// Schedules a full comparison after the servers refused a change. The catalog may differ from
    /// what this node assumes, so the comparison comes before the next attempt.
    pub(crate) fn on_push_refused(&mut self, now: Instant, members: usize, draw: f64) {
        self.full = self.full.min(after(RETRY, now, members, draw));
    }

    /// Schedules an early comparison after the servers denied a change because of its token. The
    /// comparison also repeats the change. The permission may depend on another write that is about
    /// to happen. For example, a token for a service is sufficient once the leader has registered
    /// the node.
    pub(crate) fn on_denied(&mut self, now: Instant, members: usize, draw: f64) {
        if self.denied < DENIED_MAX {
            self.full = self.full.min(after(DENIED * (1 << self.denied), now, members, draw));
            self.denied += 1;
        }
    }

    /// Allows early comparisons again, after a comparison whose changes were all permitted.
    pub(crate) fn on_all_permitted(&mut self) {
        self.denied = 0;
    }

    /// Cancels the scheduled retry, because a push has just ended.
    pub(crate) fn on_pushed(&mut self) {
        self.retry = None;
    }

    /// Brings the next full comparison forward, because a server joined or a leader was elected.
    pub(crate) fn on_server_up(&mut self, now: Instant, members: usize, draw: f64) {
        self.full = self.full.min(now + (SERVER_UP * scale(members)).mul_f64(draw));
    }

    /// Delays the next push and brings the next full comparison forward, because the servers can be
    /// reached again.
    pub(crate) fn on_outage_end(&mut self, now: Instant, members: usize, draw: f64) {
        self.on_server_up(now, members, draw);
        let delay = (AFTER_OUTAGE * (scale(members) - 1)).mul_f64(draw);
        self.push_from = (!delay.is_zero()).then_some(now + delay);
    }

    /// Allows a push at once, because a client waits for it.
    pub(crate) fn on_client(&mut self) {
        self.push_from = None;
    }

    /// Makes a full comparison due at once.
    pub(crate) fn on_demand(&mut self, now: Instant) {
        self.full = now;
    }

    /// Returns whether changes may be pushed now.
    pub(crate) fn may_push(&mut self, now: Instant) -> bool {
        self.push_from = self.push_from.filter(|from| *from > now);
        self.push_from.is_none()
    }

    pub(crate) fn full_due(&self, now: Instant) -> bool {
        self.full <= now
    }

    /// Returns whether the retry of a failed push is due.
    pub(crate) fn retry_due(&self, now: Instant) -> bool {
        self.retry.is_some_and(|due| due <= now)
    }

    /// Returns the time at which the next full comparison, retry or delayed push is due.
    pub(crate) fn next(&self) -> Instant {
        // A retry is a push, too. If it is due earlier, it still has to wait for `push_from`.
        self.push_from.or(self.retry).map_or(self.full, |push| push.min(self.full))
    }

    /// Returns the time at which a change may be pushed that is due at this time.
    pub(crate) fn push_time(&self, due: Instant) -> Instant {
        self.push_from.map_or(due, |from| from.max(due))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn large_clusters_compare_more_rarely() {
        for (members, factor) in
            [(0, 1), (1, 1), (128, 1), (129, 2), (256, 2), (257, 3), (512, 3), (513, 4)]
        {
            assert_eq!(scale(members), factor, "{members}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn failures_and_new_servers_change_the_schedule() {
        let now = Instant::now();
        let mut schedule = SyncSchedule::new(now);
        assert!(schedule.full_due(now));
        schedule.on_full_failed(now, 1, 0.5, false);
        assert_eq!(schedule.next(), now + 22 * SECOND + SECOND / 2);
        schedule.on_server_up(now, 1, 0.5);
        assert_eq!(schedule.next(), now + SECOND + SECOND / 2);
        schedule.on_full_done(now, 1, 0.5);
        assert_eq!(schedule.next(), now + 90 * SECOND);
        schedule.on_push_failed(now, 1, 0.0, false);
        schedule.on_push_failed(now + 10 * SECOND, 1, 0.0, false);
        assert_eq!(schedule.next(), now + 15 * SECOND);
        assert!(schedule.retry_due(now + 15 * SECOND));
        schedule.on_pushed();
        assert_eq!(schedule.next(), now + 90 * SECOND);
        schedule.on_push_refused(now, 1, 0.0);
        assert!(schedule.full_due(now + 15 * SECOND));
        schedule.on_demand(now + SECOND);
        assert!(schedule.full_due(now + SECOND));
    }

    #[tokio::test(start_paused = true)]
    async fn rejected_requests_are_repeated_soon_but_not_together() {
        let now = Instant::now();
        for (members, draw, seconds) in
            [(1, 0.0, 2), (1, 0.5, 3), (10_000, 0.0, 2), (10_000, 0.5, 10)]
        {
            let mut schedule = SyncSchedule::new(now);
            schedule.on_full_failed(now, members, draw, true);
            assert_eq!(schedule.next(), now + seconds * SECOND, "{members}");
            schedule.on_full_done(now, members, 0.0);
            schedule.on_push_failed(now, members, draw, true);
            assert_eq!(schedule.next(), now + seconds * SECOND, "{members}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_of_large_clusters_push_one_after_another_after_an_outage() {
        let now = Instant::now();
        // Columns: members, random number, and the delays of the next push and the next comparison
        // in milliseconds.
        for (members, draw, push_ms, full_ms) in [
            (100, 0.9, 0, 2_700),
            (300, 0.0, 0, 0),
            (300, 0.5, 1_000, 4_500),
            (10_000, 0.5, 3_500, 12_000),
        ] {
            let mut schedule = SyncSchedule::new(now);
            schedule.on_full_done(now, members, 0.0);
            schedule.on_outage_end(now, members, draw);
            let (push, full) =
                (now + Duration::from_millis(push_ms), now + Duration::from_millis(full_ms));
            assert_eq!(schedule.next(), if push > now { push } else { full }, "{members}");
            assert_eq!(schedule.may_push(now), push == now, "{members}");
            assert!(schedule.may_push(push));
            assert_eq!(schedule.next(), full, "{members}");
            schedule.on_outage_end(now, members, draw);
            schedule.on_client();
            assert!(schedule.may_push(now));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_due_while_pushes_wait_after_an_outage() {
        let start = Instant::now();
        let mut schedule = SyncSchedule::new(start);
        schedule.on_full_done(start, 300, 0.5);
        schedule.on_push_failed(start, 300, 0.0, false);
        // The retry, and a deferred output of a check, have become due during the outage. A time
        // in the past would make the task of anti-entropy run without a pause.
        let now = start + 30 * SECOND;
        schedule.on_outage_end(now, 300, 0.5);
        assert_eq!([schedule.next(), schedule.push_time(start)], [now + SECOND; 2]);
        assert_eq!(schedule.push_time(now + 2 * SECOND), now + 2 * SECOND);
        assert!(schedule.may_push(now + SECOND) && schedule.retry_due(now + SECOND));
        assert_eq!(schedule.push_time(start), start);
    }

    #[tokio::test(start_paused = true)]
    async fn denied_changes_are_repeated_soon_but_only_a_few_times() {
        let now = Instant::now();
        let mut schedule = SyncSchedule::new(now);
        for round in 0..2 {
            for (draw, seconds) in [(0.0, 1), (0.5, 3), (0.0, 4), (0.5, 12), (0.0, 60), (0.0, 60)] {
                schedule.on_full_done(now, 1, 0.0);
                schedule.on_denied(now, 1, draw);
                assert_eq!(schedule.next(), now + seconds * SECOND, "{round}");
            }
            schedule.on_all_permitted();
        }
    }
}
