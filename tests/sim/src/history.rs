//! Records what clients observed, and checks whether a correct cluster could have given the
//! recorded responses.

mod releases;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::command::RetryV1;
use model::row::KvV1;
use model::{LogIndex, SessionId};

pub(crate) use self::releases::KnownContent;
use self::releases::Releases;
use crate::client::{LOCKS, REGISTERS, group_key, lock_key, register_key};
use crate::invariants::restores::Tables;
use crate::invariants::{Invariants, TtlHolder};
use crate::linear::{Event, Object, Verdict, check};
use crate::objects::{GROUP, Group, GroupOp, Lock, LockOp, Register, RegisterOp};

/// An event. For a write, also contains the number that identifies the write if it is sent again.
type Stamped<T> = (Event<T>, Option<RetryV1>);

/// The observations of all clients.
#[derive(Default)]
pub(crate) struct History {
    registers: BTreeMap<Bytes, Vec<Stamped<RegisterOp>>>,
    locks: BTreeMap<Bytes, Vec<Stamped<LockOp>>>,
    group: Vec<Stamped<GroupOp>>,
    holds: Vec<Hold>,
    /// Numbers that identify the acknowledged writes.
    acknowledged: Vec<RetryV1>,
    /// The last index that stale reads of a key returned. The map's key consists of the server, the
    /// number of the server's start, and the key that was read.
    stale: BTreeMap<(u8, u64, Bytes), LogIndex>,
    /// Key-value entries that stale reads returned, each with the server that returned it. They are
    /// checked at the end of the run.
    rows: Vec<(u8, Bytes, KvV1)>,
    /// For each watcher and key, the versions that the watcher saw.
    watched: BTreeMap<(usize, Bytes), Vec<Option<u64>>>,
    /// Highest index that a default or consistent read returned for each key.
    reported: BTreeMap<Bytes, LogIndex>,
    /// Archives that were saved with default consistency. Each has the positions of the request and
    /// the response in the order of all events, and the archive's index.
    saves: Vec<(u64, u64, LogIndex)>,
    restores: Vec<Restore>,
    pub(crate) releases: Releases,
    pub(crate) counts: Counts,
}

/// An attempt to restore an archive.
#[derive(Debug, Clone)]
pub(crate) struct Restore {
    pub(crate) called: u64,
    pub(crate) end: RestoreEnd,
    /// Index of the state that the archive contains.
    pub(crate) archive: LogIndex,
}

/// The outcome of a restore, as its client saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RestoreEnd {
    /// The restore succeeded, with the log entry at `index`.
    Done { returned: u64, index: LogIndex },
    /// The restore was refused.
    Refused,
    /// There was no response, so the restore may have taken effect.
    Lost,
}

/// A lock that a client acquired. The client's session has a TTL and a lock-delay.
#[derive(Debug, Clone)]
pub(crate) struct Hold {
    pub(crate) key: Bytes,
    pub(crate) session: SessionId,
    /// When the client sent the request to acquire the lock, and when it got the response; in
    /// microseconds.
    pub(crate) asked_us: u64,
    pub(crate) told_us: u64,
    /// When the client asked to release the lock, in microseconds. `None` if it never did.
    pub(crate) left_us: Option<u64>,
    /// Lock-delay in microseconds of real time, measured by the fastest clock. So this is the
    /// shortest time that the delay can take.
    pub(crate) delay_us: u64,
}

/// Numbers of requests by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Number of acknowledged writes.
    pub acknowledged: u64,
    /// Number of writes without a response.
    pub unknown: u64,
    /// Number of reads with a response.
    pub reads: u64,
    /// Number of requests that were refused and certainly had no effect.
    pub refused: u64,
    /// Number of saved archives.
    pub archives: u64,
    /// Number of acknowledged restores.
    pub restores: u64,
    /// Number of acknowledged transactions.
    pub transactions: u64,
    /// Number of acquired locks whose session has a lock-delay, or that are Curator's.
    pub holds: u64,
    /// Number of acknowledged releases of configuration files.
    pub releases: u64,
    /// Number of log entries that streams have delivered.
    pub streamed: u64,
    /// Number of acknowledged renewals of client leases.
    pub renewals: u64,
    /// Number of replies that ZooKeeper's clients have got.
    pub znode_replies: u64,
    /// Number of their events.
    pub znode_events: u64,
}

/// Parses the number in a value that a client wrote.
pub(crate) fn parse(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}

impl History {
    pub(crate) fn register(&mut self, key: &Bytes, event: Event<RegisterOp>, by: Option<RetryV1>) {
        self.registers.entry(key.clone()).or_default().push((event, by));
    }

    pub(crate) fn lock(&mut self, key: &Bytes, event: Event<LockOp>, by: Option<RetryV1>) {
        self.locks.entry(key.clone()).or_default().push((event, by));
    }

    pub(crate) fn group(&mut self, event: Event<GroupOp>, by: Option<RetryV1>) {
        self.group.push((event, by));
    }

    pub(crate) fn hold(&mut self, hold: Hold) {
        self.counts.holds += 1;
        self.holds.push(hold);
    }

    /// Records that a client asks to release all locks of a session.
    pub(crate) fn leave(&mut self, session: SessionId, now_us: u64) {
        for hold in self.holds.iter_mut().filter(|hold| hold.session == session) {
            hold.left_us.get_or_insert(now_us);
        }
    }

    /// Checks that no client acquires a lock while another client may still believe that it holds
    /// the lock. If the other client did not release the lock itself, the lock-delay must have
    /// passed as well.
    fn judge_holds(&self, invariants: &Invariants) -> Result<(), String> {
        // Skip this check after a restore, because restores bring back old sessions and lock
        // holders.
        if !invariants.restores.happened().is_empty() {
            return Ok(());
        }
        for hold in &self.holds {
            let alive_us = invariants.expiry.alive_until(TtlHolder::Session(hold.session));
            let end_us =
                hold.left_us.unwrap_or(alive_us + hold.delay_us).min(alive_us + hold.delay_us);
            let other = self.holds.iter().find(|other| {
                other.key == hold.key
                    && other.session != hold.session
                    && other.asked_us >= hold.told_us
                    && other.told_us < end_us
            });
            if let Some(other) = other {
                return Err(format!(
                    "a lock has two holders: {hold:?}, alive until {alive_us} at least, and {other:?}"
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn acknowledge(&mut self, stamp: Option<RetryV1>) {
        self.counts.acknowledged += 1;
        self.acknowledged.extend(stamp);
    }

    /// Records a stale read. The read's index must not be lower than the index of earlier stale
    /// reads from the same start of the server.
    pub(crate) fn stale(
        &mut self,
        server: u8,
        start: u64,
        key: &Bytes,
        index: LogIndex,
        row: Option<&KvV1>,
    ) -> Result<(), String> {
        let before = self.stale.entry((server, start, key.clone())).or_default();
        if index < *before {
            return Err(format!(
                "stale reads of {key:?} went back on server {server}: from {before} to {index}"
            ));
        }
        *before = index;
        if let Some(row) = row {
            self.rows.push((server, key.clone(), row.clone()));
        }
        Ok(())
    }

    /// Returns the highest index reported for a key so far.
    pub(crate) fn reported(&self, key: &Bytes) -> LogIndex {
        self.reported.get(key).copied().unwrap_or(LogIndex::ZERO)
    }

    /// Records the index that a default or consistent read returned. `floor` is the value of
    /// [`Self::reported`] when the read was sent.
    pub(crate) fn report(
        &mut self,
        key: &Bytes,
        floor: LogIndex,
        index: LogIndex,
    ) -> Result<(), String> {
        if index < floor {
            return Err(format!("the index of {key:?} went back: from {floor} to {index}"));
        }
        let reported = self.reported.entry(key.clone()).or_default();
        *reported = index.max(*reported);
        Ok(())
    }

    pub(crate) fn save(&mut self, called: u64, returned: u64, index: LogIndex) {
        self.saves.push((called, returned, index));
    }

    pub(crate) fn restore(&mut self, restore: Restore) {
        if matches!(restore.end, RestoreEnd::Done { .. }) {
            self.counts.restores += 1;
        }
        self.restores.push(restore);
    }

    pub(crate) fn watch(&mut self, watcher: usize, key: &Bytes, version: Option<u64>) {
        self.watched.entry((watcher, key.clone())).or_default().push(version);
    }

    /// Returns whether all watchers of this key saw this version.
    pub(crate) fn all_saw(&self, key: &Bytes, version: u64) -> bool {
        let mut watchers = self.watched.iter().filter(|((_, watched), _)| watched == key);
        watchers.all(|(_, seen)| seen.contains(&Some(version)))
    }

    /// Checks everything at the end of the run.
    pub(crate) fn judge(&self, invariants: &Invariants) -> Result<(), String> {
        self.releases.judge(invariants.reference.state())?;
        for stamp in &self.acknowledged {
            if !invariants.ledger.holds(stamp) {
                return Err(format!("an acknowledged write is in no log: {stamp:?}"));
            }
        }
        for (server, key, row) in &self.rows {
            let known = invariants.reference.version(key, row.modify_index);
            if known.is_none_or(|known| **known != *row) {
                return Err(format!(
                    "a stale read of {key:?} at server {server} returned an entry that was never \
                     committed: {row:?}"
                ));
            }
        }
        self.judge_holds(invariants)?;
        let (mut registers, mut locks) = (self.registers.clone(), self.locks.clone());
        let mut group = self.group.clone();
        self.with_archives(&mut registers, &mut locks, &mut group, invariants)?;
        judge(&Group::default(), &"transactions", &group, invariants)?;
        for (key, events) in &registers {
            judge(&Register::default(), key, events, invariants)?;
        }
        for (key, events) in &locks {
            judge(&Lock::default(), key, events, invariants)?;
        }
        Ok(())
    }

    /// Adds the archives to the histories of all objects: each saved archive as a read, and each
    /// restore as a write. The values are those that the objects had at the archive's index,
    /// according to the log. A restore may end sessions, so its locks are those after its own entry.
    fn with_archives(
        &self,
        registers: &mut BTreeMap<Bytes, Vec<Stamped<RegisterOp>>>,
        locks: &mut BTreeMap<Bytes, Vec<Stamped<LockOp>>>,
        group: &mut Vec<Stamped<GroupOp>>,
        invariants: &Invariants,
    ) -> Result<(), String> {
        let tables = |index: LogIndex| {
            let tables = invariants.restores.tables(index);
            tables.ok_or_else(|| format!("an archive is of index {index}, which no server applied"))
        };
        let mut add = |called, returned, index: LogIndex, restored_at: Option<LogIndex>| {
            let restores = restored_at.is_some();
            let with_locks = tables(restored_at.unwrap_or(index))?;
            let tables = tables(index)?;
            for key in (0..REGISTERS).map(register_key) {
                let found = tables.value(&key).and_then(|row| parse(&row.value));
                let op =
                    if restores { RegisterOp::Restore(found) } else { RegisterOp::Get { found } };
                let event = Event { called, returned, op };
                registers.entry(key).or_default().push((event, None));
            }
            for key in (0..LOCKS).map(lock_key) {
                let holder = with_locks.value(&key).and_then(|row| row.session);
                let op = match restores {
                    true => LockOp::Restore { holder, live: live(with_locks) },
                    false => LockOp::Look { holder },
                };
                locks.entry(key).or_default().push((Event { called, returned, op }, None));
            }
            let value = |at| tables.value(&group_key(at)).and_then(|row| parse(&row.value));
            let found = std::array::from_fn::<_, GROUP, _>(value);
            let op = if restores { GroupOp::Restore(found) } else { GroupOp::Get { found } };
            group.push((Event { called, returned, op }, None));
            Ok::<(), String>(())
        };
        for (called, returned, index) in &self.saves {
            add(*called, Some(*returned), *index, None)?;
        }
        let mut happened = invariants.restores.happened().clone();
        for restore in &self.restores {
            let RestoreEnd::Done { returned, index } = restore.end else { continue };
            if happened.remove(&index) != Some(restore.archive) {
                return Err(format!("an acknowledged restore is in no log: {restore:?}"));
            }
            add(restore.called, Some(returned), restore.archive, Some(index))?;
        }
        for (index, archive) in happened {
            let lost =
                |restore: &&Restore| restore.archive == archive && restore.end == RestoreEnd::Lost;
            let Some(restore) = self.restores.iter().find(lost) else {
                return Err(format!(
                    "entry {index} restored the archive of index {archive}, but no client sent \
                     this restore, or it was refused"
                ));
            };
            add(restore.called, None, archive, Some(index))?;
        }
        Ok(())
    }
}

/// Returns the sessions without a TTL. Only these can hold the locks that are checked here.
fn live(tables: &Tables) -> BTreeSet<model::SessionId> {
    let lasting = tables.sessions.iter().filter(|session| session.ttl_ms == 0);
    lasting.map(|session| session.id).collect()
}

/// Checks whether the history of one object is linearizable. A write without a response is left out
/// if no server committed it.
fn judge<O: Object>(
    start: &O,
    key: &dyn std::fmt::Debug,
    events: &[Stamped<O::Op>],
    invariants: &Invariants,
) -> Result<(), String>
where
    O::Op: Clone,
{
    let happened = |(event, stamp): &&Stamped<O::Op>| {
        event.returned.is_some() || stamp.is_none_or(|stamp| invariants.ledger.holds(&stamp))
    };
    let mut history: Vec<Event<O::Op>> =
        events.iter().filter(happened).map(|(event, _)| event.clone()).collect();
    history.sort_by_key(|event| event.called);
    match check(start, &history) {
        Verdict::Linearizable => Ok(()),
        Verdict::Broken(border) => Err(format!("{key:?} is not linearizable: {border}")),
        Verdict::Undecided => {
            Err(format!("{key:?}: {} operations were too many to judge", history.len()))
        }
    }
}
