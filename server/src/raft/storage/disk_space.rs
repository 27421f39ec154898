//! Rejects writes before the disk is full. A server whose disk is full cannot take part in Raft.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use model::command::DataGrowth;
use model::rpc::RpcError;
use rt::Tasks;
use tokio::sync::Notify;

use crate::consensus::DiskStats;
use crate::raft::encoding::DiskSpaceV1;

/// Longest interval between checks of the free disk space.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The leader also checks after proposing this share of the reserve. A fast writer could otherwise fill a small
/// reserve between two checks.
const LOOK_AFTER_SHARE: u64 = 16;

/// Determines the free space at which writes are accepted again after disk space was low: the
/// reserve plus `reserve / SLACK`. Without this margin, the server would switch between accepting
/// and rejecting writes.
const SLACK: u64 = 8;

/// Tracks the free disk space of this server and of a majority of the voters.
#[derive(Debug, Clone, Default)]
pub(crate) struct DiskSpace(Arc<DiskSpaceState>);

#[derive(Debug, Default)]
struct DiskSpaceState {
    low: AtomicBool,
    free: AtomicU64,
    /// False until the first check, and always without a data directory.
    is_measured: AtomicBool,
    /// Size in bytes of the commands that were proposed since the last check.
    proposed: AtomicU64,
    look_wanted: Notify,
    reserve: u64,
    /// The level of free disk space that a majority of the voters has, as a number that stands for
    /// a [`SpaceLevel`]. It is only up to date while this server leads.
    quorum: AtomicU8,
    found_low: Notify,
}

/// A level of free disk space.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::raft) enum SpaceLevel {
    /// Less than half of the reserve is free.
    VeryLow,
    /// Less than the reserve is free. The level stays `Low` until free space has risen an eighth
    /// above the reserve.
    Low,
    /// More than the reserve is free.
    Enough,
}

impl SpaceLevel {
    /// Returns the level of this disk.
    pub(in crate::raft) fn of(disk: &DiskStats) -> Self {
        match disk {
            DiskStats { low: false, .. } => Self::Enough,
            DiskStats { free, reserve, .. } if *free < reserve / 2 => Self::VeryLow,
            DiskStats { .. } => Self::Low,
        }
    }
}

impl DiskSpace {
    /// Watches the free space of the data directory's file system. If `reserve` is 0 bytes, nothing
    /// is watched.
    pub(crate) fn watch(data_dir: Option<&Path>, reserve: u64, tasks: &Tasks) -> Self {
        let disk_space = Self(Arc::new(DiskSpaceState { reserve, ..DiskSpaceState::default() }));
        if let (Some(data_dir), 1..) = (data_dir, reserve) {
            let watching = disk_space.clone().run(data_dir.to_owned());
            tasks.spawn_until_stop("raft disk space", watching);
        }
        disk_space
    }

    async fn run(self, data_dir: PathBuf) {
        loop {
            let asked = data_dir.clone();
            self.0.proposed.store(0, Ordering::Relaxed);
            let free = tokio::task::spawn_blocking(move || free_bytes(&asked)).await;
            match free {
                Ok(Ok(free)) => self.note(free, &data_dir),
                Ok(Err(cause)) => tracing::warn!(
                    path = %data_dir.display(), %cause,
                    "cannot determine the free disk space; retrying"
                ),
                Err(_) => return,
            }
            let next_look = rt::tick_within(tokio::time::Instant::now(), LOOK_EVERY);
            _ = tokio::time::timeout_at(next_look, self.0.look_wanted.notified()).await;
        }
    }

    /// Counts a command of this size that is about to be written.
    pub(crate) fn on_proposal(&self, bytes: u64) {
        let before = self.0.proposed.fetch_add(bytes, Ordering::Relaxed);
        if (before..before.saturating_add(bytes)).contains(&(self.0.reserve / LOOK_AFTER_SHARE)) {
            self.0.look_wanted.notify_one();
        }
    }

    fn note(&self, free: u64, data_dir: &Path) {
        let DiskSpaceState { low, free: known, reserve, .. } = &*self.0;
        known.store(free, Ordering::Relaxed);
        metrics::gauge!("muster.raft.disk.free_bytes").set(free as f64);
        let was = low.load(Ordering::Relaxed);
        let enough = if was { reserve.saturating_add(reserve / SLACK) } else { *reserve };
        let is = free < enough;
        low.store(is, Ordering::Relaxed);
        self.0.is_measured.store(true, Ordering::Release);
        if is {
            self.0.found_low.notify_one();
        }
        let path = data_dir.display();
        if is && !was {
            tracing::error!(
                %path, free, reserve,
                "the disk is nearly full: free up space. This server refuses writes while it is \
                 the leader, and pauses when the disk is full"
            );
        } else if was && !is {
            tracing::info!(%path, free, "the disk has free space again: accepting writes");
        }
    }

    /// Waits for a check that finds disk space low. Only one task may call this.
    pub(super) async fn found_low(&self) {
        self.0.found_low.notified().await;
    }

    /// Returns the free bytes while disk space is low, and otherwise `None`.
    pub(super) fn free_if_low(&self) -> Option<u64> {
        self.stats().filter(|disk| disk.low).map(|disk| disk.free)
    }

    /// Rejects commands that add data while disk space is low.
    ///
    /// Registrations, which include health updates, may use half of the reserve. Deletions and the
    /// leader's own commands are always accepted, because they need little space and release locks
    /// and names.
    pub(crate) fn admit(&self, growth: DataGrowth) -> Result<(), RpcError> {
        let DiskSpaceState { free, reserve, quorum, .. } = &*self.0;
        if refuses(self.level(), growth) {
            let free = free.load(Ordering::Relaxed);
            return Err(RpcError::disk_full(&format!(
                "{free} bytes are free on the leader's disk, {reserve} are held in reserve; free \
                 space, then write again"
            )));
        }
        let quorum = match quorum.load(Ordering::Relaxed) {
            FEW => SpaceLevel::Low,
            VERY_FEW => SpaceLevel::VeryLow,
            _ => SpaceLevel::Enough,
        };
        if refuses(quorum, growth) {
            return Err(RpcError::disk_full(
                "the disks of too many servers are nearly full; free space on the servers, then \
                 write again",
            ));
        }
        Ok(())
    }

    fn level(&self) -> SpaceLevel {
        self.stats().map_or(SpaceLevel::Enough, |disk| SpaceLevel::of(&DiskStats::from(disk)))
    }

    /// Returns this server's disk space for its report to the leader. Returns `None` if no space is
    /// reserved, or the free space is not known.
    pub(in crate::raft) fn stats(&self) -> Option<DiskSpaceV1> {
        let DiskSpaceState { low, free, reserve, is_measured, .. } = &*self.0;
        let is_measured = is_measured.load(Ordering::Acquire);
        let (low, free) = (low.load(Ordering::Relaxed), free.load(Ordering::Relaxed));
        is_measured.then_some(DiskSpaceV1 { free, reserve: *reserve, low })
    }

    /// Records the level of disk space that a majority of the voters has.
    pub(in crate::raft) fn quorum_has(&self, level: SpaceLevel) {
        let code = match level {
            SpaceLevel::Enough => MANY,
            SpaceLevel::Low => FEW,
            SpaceLevel::VeryLow => VERY_FEW,
        };
        let before = self.0.quorum.swap(code, Ordering::Relaxed);
        if before == MANY && code != MANY {
            tracing::error!(
                "the disks of too many servers are nearly full: writes are refused until a \
                 majority of the servers has free space again"
            );
        } else if before != MANY && code == MANY {
            tracing::info!("a majority of the servers has disk space again: accepting writes");
        }
    }
}

/// Numbers that stand for each `SpaceLevel` in `DiskSpaceState::quorum`.
const MANY: u8 = 0;
const FEW: u8 = 1;
const VERY_FEW: u8 = 2;

fn refuses(level: SpaceLevel, growth: DataGrowth) -> bool {
    match level {
        SpaceLevel::Enough => false,
        SpaceLevel::Low => growth == DataGrowth::ClientData,
        SpaceLevel::VeryLow => growth != DataGrowth::Negligible,
    }
}

/// Returns the number of bytes that this process can still write to the file system.
pub(crate) fn free_bytes(directory: &Path) -> std::io::Result<u64> {
    Ok(rt::os::disk_space(directory)?.free)
}

#[cfg(test)]
mod tests {
    use model::command::{Command, KvCommandV1};
    use model::txn::{KvVerbV1, TxnOpV1};

    use super::*;

    fn admit(disk_space: &DiskSpace, command: &Command) -> Result<(), RpcError> {
        disk_space.admit(command.properties().growth)
    }

    fn set() -> Command {
        let put = model::command::KvPutV1 { key: "k".into(), value: "v".into(), flags: 0 };
        Command::KvV1(KvCommandV1::Set(put))
    }

    #[test]
    fn below_the_reserve_only_commands_that_add_data_are_rejected() {
        let disk_space =
            DiskSpace(Arc::new(DiskSpaceState { reserve: 800, ..DiskSpaceState::default() }));
        for (free, refused) in
            [(800, false), (799, true), (850, true), (900, false), (810, false), (0, true)]
        {
            disk_space.note(free, Path::new("/data"));
            assert_eq!(admit(&disk_space, &set()).is_err(), refused, "{free}");
            assert_eq!(admit(&disk_space, &Command::TickV1), Ok(()));
            let delete = Command::KvV1(KvCommandV1::Delete("k".into()));
            assert_eq!(admit(&disk_space, &delete), Ok(()));
        }
        let Err(RpcError::Rejected(why)) = admit(&disk_space, &set()) else { panic!("refused") };
        assert!(why.to_string().starts_with("disk space exhausted: 0 bytes"), "{why}");
    }

    #[test]
    fn a_disk_that_was_not_measured_yet_is_not_reported_as_empty() {
        let disk_space =
            DiskSpace(Arc::new(DiskSpaceState { reserve: 800, ..DiskSpaceState::default() }));
        assert!(disk_space.stats().is_none());

        disk_space.note(900, Path::new("/data"));
        assert_eq!(disk_space.stats().map(|disk| disk.free), Some(900));
    }

    #[test]
    fn transactions_and_restores_that_add_data_are_rejected() {
        let disk_space =
            DiskSpace(Arc::new(DiskSpaceState { reserve: 800, ..DiskSpaceState::default() }));
        disk_space.note(799, Path::new("/data"));
        let txn = |verb| {
            let op = model::txn::KvTxnV1 {
                verb,
                key: "k".into(),
                value: "v".into(),
                flags: 0,
                index: model::LogIndex::ZERO,
                session: "".into(),
            };
            Command::TxnV1(vec![TxnOpV1::Kv(op)])
        };
        assert!(admit(&disk_space, &txn(KvVerbV1::Set)).is_err());
        assert_eq!(admit(&disk_space, &txn(KvVerbV1::Delete)), Ok(()));
        let (id, bytes) = (model::NodeId([1; 16]), "x".into());
        let chunk = model::command::RestoreChunkV1 { id, offset: 0, bytes };
        assert!(admit(&disk_space, &Command::RestoreChunkV1(chunk)).is_err());
        assert_eq!(admit(&disk_space, &Command::RestoreAbortV1(id)), Ok(()));
    }

    #[test]
    fn registrations_may_use_half_of_the_reserve() {
        let disk_space =
            DiskSpace(Arc::new(DiskSpaceState { reserve: 800, ..DiskSpaceState::default() }));
        let register = Command::RegisterV1(model::command::RegisterV1 {
            node: crate::endpoint::fake::rows::node("n", 1),
            skip_node_update: false,
            services: Vec::new(),
            checks: Vec::new(),
        });
        for (free, refused) in [(799, false), (400, false), (399, true)] {
            disk_space.note(free, Path::new("/data"));
            let admitted = admit(&disk_space, &register);
            assert_eq!(admitted.is_err(), refused, "{free}");
        }
    }

    #[test]
    fn writes_are_rejected_if_a_majority_lacks_disk_space() {
        let disk_space =
            DiskSpace(Arc::new(DiskSpaceState { reserve: 800, ..DiskSpaceState::default() }));
        disk_space.note(5_000, Path::new("/data"));
        let register = Command::RegisterV1(model::command::RegisterV1 {
            node: crate::endpoint::fake::rows::node("n", 1),
            skip_node_update: false,
            services: Vec::new(),
            checks: Vec::new(),
        });
        for (level, sets, registers) in [
            (SpaceLevel::Enough, true, true),
            (SpaceLevel::Low, false, true),
            (SpaceLevel::VeryLow, false, false),
            (SpaceLevel::Enough, true, true),
        ] {
            disk_space.quorum_has(level);
            let admitted = |command| admit(&disk_space, command).is_ok();
            assert_eq!((admitted(&set()), admitted(&register)), (sets, registers), "{level:?}");
        }
    }

    #[test]
    fn free_space_is_read_from_the_file_system() {
        let directory = tempfile::tempdir().expect("a directory");
        assert!(free_bytes(directory.path()).expect("it is there") > 0);
        assert!(free_bytes(Path::new("/no/such/directory")).is_err());
    }
}
