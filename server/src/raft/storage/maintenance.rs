//! Background tasks of Raft. They take snapshots and purge the log when necessary, and end the
//! process if openraft has failed.

use std::sync::Arc;
use std::time::Duration;

use openraft::errors::Fatal;
use rt::{Clock, Tasks, Tunable};
use tokio::time::{Instant, sleep_until, timeout};

use super::disk_space::DiskSpace;
use super::log::{LogHandle, ThreadMode};
use super::machine::{PublishedState, off_runtime};
use super::policy::{DiskUse, SnapshotInputs, can_compact, is_too_long, purge_upto};
use super::snapshot::{SnapshotStore, StoredSnapshot};
use crate::raft::fault::StorageFaultHandler;
use crate::raft::metrics::{RaftMetrics, RaftMetricsWatch, RoleMetrics};
use crate::raft::replication::inbound::RaftRequestHandler;
use crate::raft::replication::lag::FollowerLag;
use crate::raft::types::LogId;
use crate::raft::{Core, RaftConfig};

/// If openraft has not taken the requested snapshot within this time, it is asked again. It ignores
/// requests while it writes another snapshot. That snapshot may be outdated when it is complete,
/// because this server may have received a newer one from the leader.
const SNAPSHOT_AGAIN: Duration = Duration::from_secs(60);

/// Minimum time between two checks whether a snapshot or a purge is due. Each check adds up the
/// sizes of the parts of the log since the last snapshot, which may be thousands. Meanwhile,
/// openraft's core cannot append entries. Without this pause, there would be a check after each
/// write.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// After the size of the state was measured, the next measurement waits this many times as long as
/// it took. So a disk that stays nearly full costs little processor time.
const MEASURE_PAUSE_FACTOR: u32 = 20;

/// Starts the background tasks.
pub(in crate::raft) fn start(
    inbound: &RaftRequestHandler,
    config: &RaftConfig,
    lag: FollowerLag,
    tasks: &Tasks,
) {
    let core = &inbound.raft;
    let maintenance = Maintenance {
        core: core.clone(),
        published: Arc::clone(&inbound.published),
        log: inbound.log.clone(),
        snapshots: inbound.snapshots.clone(),
        threshold: config.snapshot_threshold.clone(),
        trailing: config.trailing_logs.clone(),
        lag_bytes_max: config.lag_bytes_max.clone(),
        lag,
        purge_requested: 0,
        disk_space: inbound.disk_space.clone(),
        stepping: inbound.stepping,
        compacted: 0,
        next_measurement: Instant::now(),
    };
    tasks.spawn_until_stop("raft snapshots", async move {
        // This ends only if openraft's core has stopped. `report_failure` reports that.
        let _ = maintenance.run().await;
    });
    let failure = report_failure(core.clone(), inbound.on_fault.clone());
    tasks.spawn_until_stop("raft failure", failure);
}

/// Takes snapshots and purges the log. openraft's own snapshots and purges are turned off (see
/// `timing`), because their limits could not be changed while it runs.
///
/// Only entries that the newest snapshot covers are purged. openraft counts a snapshot as taken
/// when its file and the file's name are synced. So a crash at any moment leaves the snapshot, the
/// entries, or both.
struct Maintenance {
    core: Core,
    published: Arc<PublishedState>,
    log: LogHandle,
    snapshots: SnapshotStore,
    threshold: Tunable,
    trailing: Tunable,
    lag_bytes_max: Tunable,
    lag: FollowerLag,
    /// Index up to which openraft was asked to purge the log. openraft waits until it is sending
    /// none of these entries to a follower.
    purge_requested: u64,
    disk_space: DiskSpace,
    stepping: ThreadMode,
    /// Index up to which the log was purged when its file was last compacted.
    compacted: u64,
    /// Earliest time at which the size of the state is measured again.
    next_measurement: Instant,
}

/// openraft's core has stopped.
pub(super) struct CoreStopped;

impl Maintenance {
    async fn run(mut self) -> Result<(), CoreStopped> {
        let mut applied = self.published.watch_applied();
        let mut metrics = RaftMetricsWatch::of(&self.core);
        loop {
            let next_check = Instant::now() + CHECK_EVERY;
            let (snapshot, purged) =
                metrics.look_new(|metrics| (taken(metrics), index(metrics.purged)));
            let snapshot_bytes = self.snapshots.current().as_ref().map_or(0, StoredSnapshot::bytes);
            self.purge(snapshot, purged, snapshot_bytes).await?;
            let facts = SnapshotInputs {
                applied: index(applied.get_new()),
                snapshot,
                bytes_since: self.log.bytes_after(snapshot),
                snapshot_bytes,
                threshold: self.threshold.get(),
            };
            if facts.is_due() {
                take_snapshot(&self.core, &mut metrics, snapshot).await?;
            } else {
                tokio::select! {
                    biased;
                    () = self.disk_space.found_low() => self.free_space(&mut metrics).await?,
                    changed = applied.changed() => changed.map_err(|_| CoreStopped)?,
                }
                // A timer costs more than a check, so only use one if writes follow each other
                // quickly.
                if Instant::now() < next_check {
                    sleep_until(next_check).await;
                }
            }
        }
    }

    /// Gives disk space back while it is low. One call takes a snapshot, after which the log is
    /// purged, and the next call compacts the log's file.
    async fn free_space(&mut self, metrics: &mut RaftMetricsWatch) -> Result<(), CoreStopped> {
        let Some(free) = self.disk_space.free_if_low() else { return Ok(()) };
        let purged = index(self.log.bounds().last_purged_log_id);
        if purged < self.purge_requested {
            self.lag.leave_behind(self.purge_requested);
        }
        if purged > self.compacted && can_compact(self.log.bytes_after(purged), free) {
            self.compacted = purged;
            tracing::info!(free, "disk space is low: shrinking the file of the Raft log");
            return self.log.compact().await.map_err(|_| CoreStopped);
        }
        let (snapshot, started) = (metrics.look_new(taken), Instant::now());
        if index(self.published.applied()) <= snapshot || started < self.next_measurement {
            return Ok(());
        }
        let is_useful = self.is_snapshot_useful(snapshot, free).await;
        self.next_measurement = Instant::now() + started.elapsed() * MEASURE_PAUSE_FACTOR;
        if is_useful { take_snapshot(&self.core, metrics, snapshot).await } else { Ok(()) }
    }

    /// Returns whether another snapshot would fit on the disk and free space. Encodes the state to
    /// find its size, because a snapshot that does not fit would fill the disk.
    async fn is_snapshot_useful(&self, snapshot: u64, free: u64) -> bool {
        let (state, snapshots) = (self.published.state(), self.snapshots.clone());
        let new_log = self.log.bytes_after(snapshot);
        let measure = move || {
            let newest_snapshot = snapshots.current().as_ref().map_or(0, StoredSnapshot::bytes);
            let older_snapshot = snapshots.bytes_on_disk().saturating_sub(newest_snapshot);
            let disk = DiskUse { free, new_log, newest_snapshot, older_snapshot };
            let mut sizes = state::snapshot::dump(&state).map(|block| block.len() as u64);
            sizes.try_fold(disk.useful_snapshot_bytes(), u64::checked_sub).is_some()
        };
        off_runtime(self.stepping, "raft-measure", measure).await.unwrap_or(false)
    }

    /// Purges the entries that the snapshot covers, except for those that followers may need.
    async fn purge(
        &mut self,
        snapshot: u64,
        purged: u64,
        snapshot_bytes: u64,
    ) -> Result<(), CoreStopped> {
        let is_too_long = || {
            let log_bytes = self.log.bytes_after(purged);
            is_too_long(log_bytes, self.lag_bytes_max.get(), snapshot_bytes)
        };
        if purged < self.purge_requested && is_too_long() {
            self.lag.leave_behind(self.purge_requested);
        }
        let done = purged.max(self.purge_requested);
        let keeping = |bytes_max| self.log.index_keeping(bytes_max);
        let trailing =
            if self.disk_space.free_if_low().is_some() { 0 } else { self.trailing.get() };
        let Some(upto) = purge_upto(snapshot, done, trailing, keeping) else {
            return Ok(());
        };
        let needed = self.lag.oldest_snapshot(Clock::system().now()).filter(|_| !is_too_long());
        let upto = needed.map_or(upto, |needed| upto.min(needed));
        if upto > done {
            self.purge_requested = upto;
            self.core.trigger().purge_log(upto).await.map_err(|_| CoreStopped)?;
        }
        Ok(())
    }
}

/// Takes a snapshot, and waits until the newest snapshot covers entries after the index
/// `before`.
pub(super) async fn take_snapshot(
    core: &Core,
    metrics: &mut RaftMetricsWatch,
    before: u64,
) -> Result<(), CoreStopped> {
    loop {
        core.trigger().snapshot().await.map_err(|_| CoreStopped)?;
        let newer = async {
            while metrics.look_new(taken) <= before {
                metrics.changed().await.map_err(|_| CoreStopped)?;
            }
            Ok::<_, CoreStopped>(())
        };
        if let Ok(done) = timeout(SNAPSHOT_AGAIN, newer).await {
            return done;
        }
    }
}

pub(super) fn index(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index)
}

/// Returns the last log index that the newest snapshot covers.
pub(super) fn taken(metrics: &RaftMetrics) -> u64 {
    index(metrics.snapshot)
}

/// Ends the process if openraft's core has failed. Otherwise the server would continue to run, but
/// could not do anything.
async fn report_failure(core: Core, on_fault: StorageFaultHandler) {
    let mut metrics = RoleMetrics::of(&core);
    while metrics.changed().await.is_ok() {}
    // The core has ended. Its last metrics contain the reason.
    match metrics.look_new(|metrics| metrics.running_state.clone()) {
        Err(Fatal::Stopped) => {}
        Err(fatal) => {
            let what = format!("Raft has stopped: {fatal}");
            let remedy = "remove the cause named here, then start again";
            on_fault.raise(&what, "raft", remedy);
        }
        // A regular shutdown ends this task before it ends openraft's core. If this line is
        // reached, the core has therefore panicked.
        Ok(()) => {
            let what = "Raft has stopped: its core has panicked";
            on_fault.raise(what, "raft", "report the panic above, then start again");
        }
    }
}
