//! The timers of client leases on the leader (no I/O).
//!
//! A timer restarts whenever its lease is renewed or its row is stored. A command that expires a
//! lease names the row for which the timer ran out. So a renewal that comes too late for the timer
//! stores the row again, and the order in the log decides.
//!
//! The work depends on the leases that change or become due, not on the number of all leases. Only the
//! brake counts all of them, at most four times a second, while instances are due.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use model::client_lease::ClientLeaseCommandV1;
use model::instance::checker::PortState;
use model::row::{ClientKindV1, ClientLeaseV1, LeaseKeyV1};
use model::rpc::RpcError;
use model::{LogIndex, Name};
use state::{ClientLeases, ClientTablesReader, State};
use tokio::time::Instant;

use super::brake::{BrakeContext, LeaseVerdict, RemovalBrake};
use super::lease_timer::{LeaseTimer, TimersByKey};
use crate::leader::probing::{PortProbe, ProbeRange};
use crate::leader::timers::{TICK, TimerClock};
use crate::planted::{Bug, planted};

/// Time that a new leader adds for instances, and after an outage for sessions of ZooKeeper, in
/// milliseconds. Agents need a few seconds to find the servers again.
pub(super) const RECONNECT_MS: u64 = 10_000;

/// Time that a new leader adds otherwise, in milliseconds, for renewals that still wait for the old
/// one. It is short, because these leases hold locks.
const ELECTION_MS: u64 = 1_000;

/// Time that a new leader waits although all owners of a lease report silence, in milliseconds. The
/// client may have moved to an agent that has yet to find the leader.
pub(super) const MOVED_MS: u64 = 5_000;

/// A longer time between two calls of [`LeaseTimers::note_leader`] is an outage, not an election.
const LEADERLESS_MAX: Duration = Duration::from_secs(4);

/// Time after which a lease is expired again if the command had no effect, in milliseconds.
const RETRY_MS: u64 = 3_000;

/// Maximum number of rows that one command removes, unless a single lease has more.
const COMMAND_ROWS_MAX: usize = 1_024;

/// Maximum number of rows that the commands of one tick remove.
const TICK_ROWS_MAX: usize = 4 * COMMAND_ROWS_MAX;

/// A lease with keys or znodes needs a command of its own, because its end is one revision. It counts
/// as this many rows, which limits the commands of a tick to 256.
const OWN_COMMAND_ROWS: usize = TICK_ROWS_MAX / 256;

/// A lease is late in the last two fifths of its TTL, but at most this many milliseconds before its end.
/// Clients renew three times in a TTL, so all that fall silent together are late before the first expires.
const LATE_AHEAD_MS: u64 = 60_000;

/// Interval at which the brake decides again about a lease that it keeps, in milliseconds.
const KEPT_STEP_MS: u64 = 1_000;

/// Timers of all client leases. A server that does not lead has none and rejects renewals.
#[derive(Debug, Default)]
pub(crate) struct LeaseTimers {
    running: Mutex<Option<RunningTimers>>,
    /// When this server first and last knew a leader since the latest outage.
    led: Mutex<Option<(Instant, Instant)>>,
}

/// The result of [`LeaseTimers::tick`].
#[derive(Debug, Default)]
pub(super) struct DueLeases {
    /// The commands to propose, with their namespaces.
    pub(super) commands: Vec<(Name, ClientLeaseCommandV1)>,
    /// Number of leases that these commands expire.
    pub(super) count: usize,
    /// Number of leases that only the brake keeps.
    pub(super) kept: usize,
    /// Time until the next tick. `None` if there are no timers.
    pub(super) pause: Option<Duration>,
    /// Estimate of the rows that the commands change.
    rows: usize,
}

#[derive(Debug)]
struct RunningTimers {
    clock: TimerClock,
    /// All leases that were stored up to this index have a timer.
    seen: LogIndex,
    spaces: BTreeMap<Name, SpaceTimers>,
}

/// The timers of one namespace. Those of ended leases stay until they are due.
#[derive(Debug, Default)]
struct SpaceTimers {
    by_key: TimersByKey,
    /// Each timer once, by [`LeaseTimer::queued_ms`].
    due: BTreeSet<(u64, LeaseKeyV1)>,
    brake: RemovalBrake,
    /// The leases that the brake has kept when they were last due.
    kept: BTreeSet<LeaseKeyV1>,
    /// The owners that have reported silence, for timers with time that this leader has added.
    silent_owners: BTreeMap<LeaseKeyV1, BTreeSet<Name>>,
}

impl LeaseTimers {
    /// Records that this server knows a leader, which it must do every second. Returns the time since
    /// the latest outage.
    pub(in crate::leader) fn note_leader(&self, now: Instant) -> Duration {
        let mut led = rt::lock(&self.led);
        let first = led.filter(|(_, last)| now - *last <= LEADERLESS_MAX).map_or(now, |it| it.0);
        *led = Some((first, now));
        now - first
    }

    /// Gives every lease its full time, after this server has become leader.
    pub(crate) fn begin(&self, state: &State, now: Instant) {
        let steady = self.note_leader(now);
        let mut spaces = BTreeMap::<Name, SpaceTimers>::new();
        for namespace in state.namespaces() {
            for row in state.clients(namespace).leases().changed_after(LogIndex::ZERO) {
                let reconnect_ms = extra_ms(row.key.kind, steady);
                // The client of an overdue lease may have returned during the outage.
                let start_ms = reconnect_ms + if row.is_overdue { row.ttl_ms } else { 0 };
                spaces.entry(Name::clone(namespace)).or_default().start(row, start_ms);
            }
        }
        for timer in spaces.values_mut().flat_map(|timers| timers.by_key.values_mut()) {
            timer.heard_ms = None;
            if !timer.is_overdue {
                timer.promised_ms = 0;
            }
        }
        let running = RunningTimers { clock: TimerClock::new(now), seen: state.applied(), spaces };
        *rt::lock(&self.running) = Some(running);
    }

    /// Drops all timers after losing leadership.
    pub(in crate::leader) fn end(&self) {
        *rt::lock(&self.running) = None;
    }

    /// Whether this server leads, and has given all leases their time.
    pub(crate) fn are_running(&self) -> bool {
        rt::lock(&self.running).is_some()
    }

    /// Restarts the timers of these leases. Returns those that are overdue, kept or about to expire, for
    /// which the caller must propose [`ClientLeaseCommandV1::Revive`].
    pub(crate) fn renew(
        &self,
        state: &State,
        namespace: &Name,
        rows: &[&ClientLeaseV1],
        now: Instant,
    ) -> Result<Vec<LeaseKeyV1>, RpcError> {
        let mut running = rt::lock(&self.running);
        let running = running.as_mut().ok_or(RpcError::NotReady)?;
        let now_ms = running.clock.advance(now);
        let timers = running.spaces.entry(Name::clone(namespace)).or_default();
        let tables = state.clients(namespace);
        Ok(rows
            .iter()
            .filter(|row| !timers.renew(row, tables, now_ms))
            .map(|row| row.key)
            .collect())
    }

    /// Makes a lease late at once, and lets it run out after `grace_ms` at the latest.
    pub(crate) fn on_disconnect(
        &self,
        namespace: &Name,
        row: &ClientLeaseV1,
        grace_ms: u64,
        now: Instant,
    ) -> Result<(), RpcError> {
        let mut running = rt::lock(&self.running);
        let running = running.as_mut().ok_or(RpcError::NotReady)?;
        let now_ms = running.clock.advance(now);

        let timers = running.spaces.entry(Name::clone(namespace)).or_default();
        timers.start(row, now_ms);
        timers.on_disconnect(row.key, grace_ms, now_ms);
        Ok(())
    }

    /// Returns up to `limit` probes that the brakes need. The namespaces take turns.
    pub(super) fn start_probes(
        &self,
        limit: usize,
        now: Instant,
    ) -> Vec<PortProbe<(Name, LeaseKeyV1)>> {
        let mut probes = Vec::new();
        let mut running = rt::lock(&self.running);
        let Some(RunningTimers { clock, spaces, .. }) = running.as_mut() else { return probes };
        let now_ms = clock.advance(now);

        loop {
            let before = probes.len();
            let round = spaces.iter_mut().filter_map(|(namespace, timers)| {
                let (key, address) = timers.brake.start_probe(now_ms)?;
                Some(PortProbe { target: (Name::clone(namespace), key), address })
            });
            probes.extend(round.take(limit - before));
            if probes.len() == before {
                return probes;
            }
        }
    }

    /// Records how the port of a late client has answered.
    pub(super) fn on_probe(&self, namespace: &str, key: LeaseKeyV1, port: PortState, now: Instant) {
        let mut running = rt::lock(&self.running);
        let Some(RunningTimers { clock, spaces, .. }) = running.as_mut() else { return };
        if let Some(timers) = spaces.get_mut(namespace) {
            timers.brake.on_probe(key, port, clock.advance(now));
        }
    }

    /// Records that an agent has not heard the client of a lease for a whole TTL. Once all the `owners`
    /// have said so, the lease loses the time that this leader has given it at its start.
    pub(crate) fn on_silence(
        &self,
        namespace: &str,
        key: LeaseKeyV1,
        owner: &Name,
        owners: &[&str],
        now: Instant,
    ) {
        let mut running = rt::lock(&self.running);
        let Some(RunningTimers { clock, spaces, .. }) = running.as_mut() else { return };
        if let Some(timers) = spaces.get_mut(namespace) {
            timers.on_silence(key, owner, owners, clock.advance(now).max(MOVED_MS));
        }
    }

    /// Returns for each lease the milliseconds until it is overdue or ends, rounded down.
    pub(crate) fn remaining_ms(
        &self,
        namespace: &str,
        rows: &[&ClientLeaseV1],
        now: Instant,
    ) -> Result<Vec<u64>, RpcError> {
        let mut running = rt::lock(&self.running);
        let running = running.as_mut().ok_or(RpcError::NotReady)?;
        let now_ms = running.clock.advance(now);
        let timers = running.spaces.get(namespace);
        let remaining = rows.iter().map(|row| {
            let timer = timers.and_then(|timers| timers.by_key.get(&row.key));
            let timer = timer.filter(|timer| timer.stamp >= row.modify_index);
            timer.map_or(deadline(row, now_ms), |it| it.deadline_ms).saturating_sub(now_ms + 2)
        });
        Ok(remaining.collect())
    }

    /// Starts the timers of the leases that were stored since the last call, and returns what must
    /// be expired now.
    pub(super) fn tick(&self, state: &State, range: ProbeRange, now: Instant) -> DueLeases {
        let mut due = DueLeases::default();
        let mut running = rt::lock(&self.running);
        let Some(RunningTimers { clock, seen, spaces }) = running.as_mut() else { return due };
        let now_ms = clock.advance(now);
        for namespace in state.namespaces() {
            for row in state.clients(namespace).leases().changed_after(*seen) {
                spaces.entry(Name::clone(namespace)).or_default().start(row, now_ms);
            }
        }
        *seen = state.applied();
        for (namespace, timers) in spaces.iter_mut() {
            timers.sweep(state.clients(namespace).leases());
            timers.take_due(BrakeContext { state, namespace, range, now_ms }, &mut due);
            due.kept += timers.kept.len();
        }
        spaces.retain(|_, timers| !timers.by_key.is_empty());
        let next_ms = spaces.values().filter_map(|it| it.due.first()).map(|(ms, _)| *ms).min();
        // The clock must be read often enough to notice that the process was suspended.
        due.pause = next_ms.map(|ms| Duration::from_millis(ms.saturating_sub(now_ms)).min(TICK));
        due
    }
}

impl SpaceTimers {
    /// Starts the timer of a row, unless it already runs for this row or a newer one.
    fn start(&mut self, row: &ClientLeaseV1, now_ms: u64) {
        let old = self.by_key.get(&row.key).copied();
        if old.is_some_and(|old| old.stamp >= row.modify_index) {
            return;
        }
        if let Some(old) = old.filter(|old| old.closed_ms.is_some()) {
            self.by_key.insert(row.key, LeaseTimer { stamp: row.modify_index, ..old });
            return;
        }
        if let Some(old) = old {
            self.due.remove(&(old.queued_ms, row.key));
            self.kept.remove(&row.key);
        }
        let deadline_ms = deadline(row, now_ms);
        let late_ms = match row.is_overdue {
            true => old.map_or(0, |old| old.late_ms),
            false => late_from(row, deadline_ms),
        };
        let timer = LeaseTimer {
            stamp: row.modify_index,
            ttl_ms: row.ttl_ms,
            deadline_ms,
            queued_ms: deadline_ms,
            late_ms,
            // The leader itself stores a lease as overdue. All other writes come from its client.
            heard_ms: (!row.is_overdue).then_some(now_ms),
            closed_ms: None,
            is_overdue: row.is_overdue,
            is_expiring: false,
            promised_ms: deadline_ms,
        };
        self.by_key.insert(row.key, timer);
        self.due.insert((deadline_ms, row.key));
    }

    /// Returns false if restarting the timer is not enough to keep the lease.
    fn renew(&mut self, row: &ClientLeaseV1, tables: ClientTablesReader<'_>, now_ms: u64) -> bool {
        match self.by_key.get_mut(&row.key).filter(|timer| timer.stamp >= row.modify_index) {
            Some(timer) if timer.closed_ms.is_some() => true,
            Some(timer) if timer.is_overdue || timer.is_expiring => false,
            // An earlier leader has kept it.
            Some(timer) if timer.promised_ms == 0 && tables.is_marked_kept(row.key) => false,
            Some(_) if planted(Bug::RenewalIgnored) => true,
            Some(timer) => {
                timer.promised_ms = deadline(row, now_ms);
                timer.deadline_ms = timer.deadline_ms.max(timer.promised_ms);
                timer.late_ms = late_from(row, timer.deadline_ms);
                timer.heard_ms = Some(now_ms);
                true
            }
            None => {
                self.start(row, now_ms);
                !row.is_overdue
            }
        }
    }

    fn on_disconnect(&mut self, key: LeaseKeyV1, grace_ms: u64, now_ms: u64) {
        // Clients that were heard before this moment say nothing about this one.
        let Some(late_ms) = self.by_key.get(&key).map(|it| it.late_ms.min(now_ms)) else { return };
        let Some(timer) = self.shorten(key, now_ms.saturating_add(grace_ms)) else { return };
        timer.late_ms = late_ms;

        if timer.closed_ms.is_none() {
            timer.closed_ms = Some(now_ms);
            self.brake.on_disconnect(key);
        }
    }

    fn on_silence(&mut self, key: LeaseKeyV1, owner: &Name, owners: &[&str], end_ms: u64) {
        let Some(timer) = self.by_key.get(&key) else { return };
        let end_ms = end_ms.max(timer.promised_ms);
        if end_ms >= timer.queued_ms {
            return;
        }
        let silent = self.silent_owners.entry(key).or_default();
        silent.extend(owners.contains(&&**owner).then(|| Name::clone(owner)));
        if owners.iter().all(|owner| silent.contains(*owner)) {
            self.shorten(key, end_ms);
        }
    }

    /// Lets a timer run out at `end_ms` at the latest.
    fn shorten(&mut self, key: LeaseKeyV1, end_ms: u64) -> Option<&mut LeaseTimer> {
        let timer = self.by_key.get_mut(&key)?;
        // The lease must be late for as long before its end as it would have been.
        let lost_ms = timer.deadline_ms.saturating_sub(end_ms);
        timer.deadline_ms -= lost_ms;
        timer.late_ms = timer.late_ms.saturating_sub(lost_ms);

        self.due.remove(&(timer.queued_ms, key));
        timer.queued_ms = timer.queued_ms.min(end_ms);
        self.due.insert((timer.queued_ms, key));
        Some(timer)
    }

    /// Drops the timers of ended leases once they are the majority. Those with long TTLs would
    /// otherwise accumulate.
    fn sweep(&mut self, leases: &ClientLeases) {
        if self.by_key.len() > 2 * leases.total() {
            self.by_key.retain(|key, _| leases.get(*key).is_some());
            self.due.retain(|(_, key)| leases.get(*key).is_some());
            self.silent_owners.retain(|key, _| leases.get(*key).is_some());
            self.kept.retain(|key| leases.get(*key).is_some());
        }
    }

    fn take_due(&mut self, at: BrakeContext<'_>, due: &mut DueLeases) {
        let BrakeContext { namespace, now_ms, .. } = at;
        let tables = at.state.clients(namespace);
        self.brake.on_tick(at, &self.by_key);

        let mut shared = Vec::new();
        let mut shared_rows = 0;
        let mut marked = Vec::new();
        let next_step_ms = (now_ms + 1).next_multiple_of(KEPT_STEP_MS);
        let rows_of = |key| tables.instances_of(key).take(COMMAND_ROWS_MAX).count().max(1);
        let expire = |leases| (Name::clone(namespace), ClientLeaseCommandV1::Expire(leases));
        while due.rows < TICK_ROWS_MAX
            && let Some((_, key)) = self.due.first().copied().filter(|(ms, _)| *ms <= now_ms)
        {
            self.due.pop_first();
            self.silent_owners.remove(&key);
            let was_kept = self.kept.remove(&key);
            let timer = self.by_key.get(&key).filter(|_| tables.leases().get(key).is_some());
            let Some(mut timer) = timer.copied() else {
                self.by_key.remove(&key);
                continue;
            };
            let has_run_out = timer.deadline_ms <= now_ms;
            match has_run_out.then(|| self.brake.decide(at, &self.by_key, key)) {
                None => timer.queued_ms = timer.deadline_ms,
                Some(LeaseVerdict::AwaitsReconnection) => timer.queued_ms = next_step_ms,
                Some(LeaseVerdict::Kept) => {
                    timer.queued_ms = next_step_ms;
                    self.kept.insert(key);
                    // Most leases are only kept until their first probe has ended.
                    if was_kept && !timer.is_expiring {
                        timer.is_expiring = true;
                        due.rows += rows_of(key);
                        marked.push((key, timer.stamp));
                    }
                }
                Some(LeaseVerdict::Expires) => {
                    (timer.is_expiring, timer.queued_ms) = (true, now_ms + RETRY_MS);
                    due.count += 1;
                    if tables.keys_of(key).next().is_some() {
                        due.rows += OWN_COMMAND_ROWS;
                        due.commands.push(expire(vec![(key, timer.stamp)]));
                    } else {
                        let rows = rows_of(key);
                        (due.rows, shared_rows) = (due.rows + rows, shared_rows + rows);
                        shared.push((key, timer.stamp));
                    }
                    if shared_rows >= COMMAND_ROWS_MAX {
                        shared_rows = 0;
                        due.commands.push(expire(std::mem::take(&mut shared)));
                    }
                }
            }
            self.by_key.insert(key, timer);
            self.due.insert((timer.queued_ms, key));
        }

        if !shared.is_empty() {
            due.commands.push(expire(shared));
        }
        if !marked.is_empty() {
            due.commands.push((Name::clone(namespace), ClientLeaseCommandV1::MarkKept(marked)));
        }
    }
}

/// Returns the time that a new leader adds to a lease, if the latest outage ended `steady` ago.
pub(super) fn extra_ms(kind: ClientKindV1, steady: Duration) -> u64 {
    match kind {
        ClientKindV1::Etcd => ELECTION_MS,
        ClientKindV1::ZooKeeper => RECONNECT_MS.saturating_sub(rt::millis(steady)).max(ELECTION_MS),
        ClientKindV1::Nacos | ClientKindV1::Eureka | ClientKindV1::Polaris => RECONNECT_MS,
    }
}

/// Returns when a timer that starts now runs out. The clock rounds down, so this adds 1 ms.
fn deadline(row: &ClientLeaseV1, now_ms: u64) -> u64 {
    let lasts_ms = if row.is_overdue { row.grace_ms } else { row.ttl_ms };
    now_ms.saturating_add(lasts_ms).saturating_add(1)
}

fn late_from(row: &ClientLeaseV1, deadline_ms: u64) -> u64 {
    deadline_ms.saturating_sub((row.ttl_ms / 5 * 2).min(LATE_AHEAD_MS))
}
