//! Scheduled snapshots. The leader writes an archive of the state whenever the newest archive in
//! the directory is older than the interval. After that, it deletes the oldest archives if there
//! are too many. [`backups::pause`] says when it writes none.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use model::diagnosis::BackupPause;
use rt::os;
use tokio::time::sleep;

use super::{LeaderContext, LeaderState};
use crate::backups::{self, ArchiveName, on_disk, prepare};
use crate::config::SnapshotSchedule;
use crate::problems;

/// Maximum pause before the next attempt, if an archive could not be written.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// Time between two looks at a state that must not be saved yet.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Publishes why the last attempt has failed, and withdraws that when the leadership ends.
struct LastError<'a>(&'a LeaderState);

impl LastError<'_> {
    fn set(&self, error: Option<&str>) {
        backups::failing_gauge().set(f64::from(u8::from(error.is_some())));
        *rt::lock(&self.0.snapshot_error) = error.map(Into::into);
    }
}

impl Drop for LastError<'_> {
    fn drop(&mut self) {
        self.set(None);
    }
}

/// Returns the time until the next archive is due, which is at most `interval`. This limit matters
/// if a clock was wrong and the newest archive has a time in the future. Does no I/O.
fn due_in(newest: Option<ArchiveName>, interval: Duration, now_ms: u64) -> Duration {
    let Some(newest) = newest else { return Duration::ZERO };
    let age = Duration::from_millis(now_ms.saturating_sub(newest.wall_ms));
    interval.saturating_sub(age)
}

/// Returns the archives to delete, oldest first. Does no I/O.
fn surplus(mut names: Vec<ArchiveName>, retain: usize) -> Vec<ArchiveName> {
    names.sort_unstable();
    names.truncate(names.len().saturating_sub(retain));
    names
}

pub(super) async fn run(context: LeaderContext) {
    let Some(schedule) = context.config.snapshot_schedule.clone() else { return };
    let last_error = LastError(&context.duties);
    let mut problem = problems::SNAPSHOTS.handle();
    let mut restores = context.consensus.epoch();
    loop {
        restores.get_new();
        let result = round(&context, &schedule).await;
        last_error.set(result.as_ref().err().map(String::as_str));
        problem.set(result.as_ref().err());
        let pause = result.unwrap_or_else(|error| {
            tracing::warn!(
                path = %schedule.path.display(),
                %error,
                "scheduled snapshot failed; check that the directory is writable and has free \
                 space; retrying within a minute"
            );
            schedule.interval.min(RETRY_PAUSE)
        });
        // A restore ends the wait for one.
        tokio::select! {
            biased;
            Ok(_) = restores.changed() => {}
            () = sleep(pause) => {}
        }
    }
}

/// Writes an archive if one is due. Returns the time until the next archive is due.
async fn round(context: &LeaderContext, schedule: &SnapshotSchedule) -> Result<Duration, String> {
    let (directory, interval) = (schedule.path.clone(), schedule.interval);
    let names = on_disk(move || prepare(&directory)).await?;
    let newest = names.iter().max().copied();
    let now_ms = context.clock.wall_ms();
    let due = due_in(newest, interval, now_ms);
    if due > Duration::ZERO {
        return Ok(due);
    }
    // Confirm leadership, so that a leader without a quorum writes no archive.
    context.consensus.read_index().await.map_err(|error| error.to_string())?;
    match backups::pause(&context.consensus.state(), newest) {
        None => {}
        Some(BackupPause::Empty) => return Ok(LOOK_EVERY),
        Some(BackupPause::AwaitsRestore) => {
            return Err("the directory has snapshots of an earlier cluster; restore one, or move \
                        them away"
                .to_owned());
        }
    }
    let (index, archive) =
        context.consensus.archive(&context.config.datacenter).map_err(|error| error.to_string())?;
    // Never use an earlier time than that of the newest archive, even if the clock was set back.
    // This way, sorting the archives by name always gives the order in which they were written.
    let wall_ms = newest.map_or(now_ms, |newest| now_ms.max(newest.wall_ms.saturating_add(1)));
    let name = ArchiveName { wall_ms, index: index.0 };
    let path = schedule.path.join(name.text());
    let bytes = backups::write(&path, archive, u64::MAX).await?;
    tracing::info!(path = %path.display(), %index, bytes, "scheduled snapshot written");
    let (directory, retain) = (schedule.path.clone(), schedule.retain);
    on_disk(move || prune(&directory, retain)).await?;
    Ok(interval)
}

fn prune(directory: &Path, retain: usize) -> io::Result<()> {
    for name in surplus(prepare(directory)?, retain) {
        fs::remove_file(directory.join(name.text()))?;
    }
    os::sync_folder(directory)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use model::command::{Command, KvCommandV1, KvPutV1};
    use model::gossip::members::MemberState;
    use rt::{Clock, Rng, Tasks};

    use super::*;
    use crate::consensus::Proposal;
    use crate::endpoint::fake::{self, FakeConsensus, FakeMembership, member};

    const HOUR: Duration = Duration::from_secs(3_600);
    const HOUR_MS: u64 = 3_600_000;
    const START_MS: u64 = 1_700_000_000_000;

    fn name(wall_ms: u64, index: u64) -> ArchiveName {
        ArchiveName { wall_ms, index }
    }

    #[test]
    fn only_names_in_our_own_form_are_parsed() {
        assert_eq!(ArchiveName::parse("muster-17-9.snap"), Some(name(17, 9)));
        for other in [
            "muster-17-9.snap.tmp",
            "muster-17.snap",
            "muster-017-9.snap",
            "muster-+17-9.snap",
            "muster-17-9-1.snap",
            "muster-a-9.snap",
            "muster-17-99999999999999999999.snap",
            "backup.snap",
        ] {
            assert_eq!(ArchiveName::parse(other), None, "{other}");
        }
    }

    #[test]
    fn the_next_is_due_an_interval_after_the_newest() {
        for (newest, now_ms, due) in [
            (None, 5, Duration::ZERO),
            (Some(name(1_000, 1)), 1_000, HOUR),
            (Some(name(1_000, 1)), 1_000 + HOUR_MS - 1, Duration::from_millis(1)),
            (Some(name(1_000, 1)), 1_000 + HOUR_MS, Duration::ZERO),
            (Some(name(u64::MAX, 1)), 1_000, HOUR),
        ] {
            assert_eq!(due_in(newest, HOUR, now_ms), due);
        }
        let many = vec![name(3, 9), name(1, 9), name(2, 9)];
        assert_eq!(surplus(many.clone(), 2), [name(1, 9)]);
        assert_eq!(surplus(many, 3), []);
    }

    struct Stage {
        consensus: Arc<FakeConsensus>,
        wall: Arc<AtomicU64>,
        tasks: Tasks,
    }

    fn stage(path: &Path) -> Stage {
        let (consensus, tasks) = (FakeConsensus::new(), Tasks::new());
        // An empty state is not saved.
        let put = KvPutV1 { key: "a".into(), value: "1".into(), flags: 0 };
        consensus.apply(Proposal {
            namespace: model::DEFAULT_NAMESPACE.into(),
            retry: None,
            actor: "".into(),
            reason: "".into(),
            command: Command::KvV1(KvCommandV1::Set(put)),
        });
        let wall = Arc::new(AtomicU64::new(START_MS));
        let mut config = fake::config();
        config.snapshot_schedule =
            Some(SnapshotSchedule { interval: HOUR, retain: 2, path: path.to_owned() });
        let context = LeaderContext {
            config: Arc::new(config),
            consensus: consensus.clone(),
            gossip: FakeMembership::new(vec![member(1, MemberState::Alive, true, &[])]),
            datacenters: fake::no_datacenters(),
            duties: Arc::new(LeaderState::default()),
            clock: Clock::with_wall(Arc::clone(&wall)),
            rng: Rng::from_seed(1),
        };
        tasks.spawn("leader watch", crate::leader::run(context, tasks.clone()));
        Stage { consensus, wall, tasks }
    }

    impl Stage {
        async fn pass(&self, time: Duration) {
            for _ in 0..time.as_secs() / 10 {
                self.wall.fetch_add(10_000, Ordering::Relaxed);
                sleep(Duration::from_secs(10)).await;
            }
        }

        async fn end(self) {
            let stopped = self.tasks.stop_and_wait(Duration::from_secs(5)).await;
            assert!(stopped.unfinished.is_empty(), "{stopped:?}");
        }
    }

    fn files(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).expect("a directory");
        let names = entries.map(|entry| entry.expect("an entry").file_name());
        let mut names: Vec<String> =
            names.map(|name| name.into_string().expect("a name")).collect();
        names.sort_unstable();
        names
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_leader_writes_archives_and_deletes_the_oldest() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a/b");
        let stage = stage(&path);
        stage.pass(HOUR * 2).await;
        assert!(!path.exists(), "a follower wrote");

        fs::create_dir_all(&path).expect("made");
        for kept in ["backup.snap", "muster-1-1.snap.bak"] {
            fs::write(path.join(kept), "mine").expect("written");
        }
        for dropped in ["muster-5-1.snap", "muster-6-1.snap", "muster-7-1.snap.tmp"] {
            fs::write(path.join(dropped), "old").expect("written");
        }
        stage.consensus.lead(Some(1));
        stage.pass(Duration::from_secs(60)).await;
        let found = files(&path);
        assert_eq!(found.len(), 4, "{found:?}");
        assert_eq!((&found[0][..], &found[1][..]), ("backup.snap", "muster-1-1.snap.bak"));
        assert_eq!(found[3], "muster-6-1.snap");
        let first = ArchiveName::parse(&found[2]).expect("ours");
        assert!(first.wall_ms > START_MS + 2 * HOUR_MS - 1, "{first:?}");
        assert_eq!(fs::read(path.join(&found[2])).expect("read"), b"archive");

        // A change of leadership alone does not cause a new archive. The next archive follows when
        // the interval is over.
        stage.consensus.lead(Some(1));
        stage.pass(HOUR / 2).await;
        assert_eq!(files(&path), found);
        stage.pass(HOUR).await;
        let names: Vec<ArchiveName> =
            files(&path).iter().filter_map(|name| ArchiveName::parse(name)).collect();
        assert_eq!((names.len(), names[0]), (2, first));
        assert!(names[1].wall_ms >= first.wall_ms + HOUR_MS, "{names:?}");
        stage.pass(HOUR).await;
        let names: Vec<ArchiveName> =
            files(&path).iter().filter_map(|name| ArchiveName::parse(name)).collect();
        assert!(names.len() == 2 && !names.contains(&first), "{names:?}");
        stage.end().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_scheduled_snapshot_is_retried() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a");
        fs::write(&path, "a file stands in the way").expect("written");
        let stage = stage(&path);
        stage.consensus.lead(Some(1));
        stage.pass(Duration::from_secs(300)).await;
        fs::remove_file(&path).expect("removed");
        stage.pass(Duration::from_secs(120)).await;
        assert_eq!(files(&path).len(), 1);
        stage.end().await;
    }
}
