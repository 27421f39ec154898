//! `snapshot_schedule`: snapshots that the leader saves at regular intervals.

use std::path::PathBuf;
use std::time::Duration;

use server::SnapshotSchedule;

use crate::config::tree::SettingsTree;

/// Minimum and maximum interval between two snapshots.
const INTERVAL_MIN: Duration = Duration::from_secs(60);
const INTERVAL_MAX: Duration = Duration::from_secs(31 * 24 * 3_600);
/// Default and maximum number of snapshots to keep.
const RETAIN_DEFAULT: i64 = 30;
const RETAIN_MAX: i64 = 10_000;

/// Reads and checks the block `snapshot_schedule`. Returns `None` if no snapshots are scheduled.
pub(super) fn read(tree: &SettingsTree, server: bool) -> Result<Option<SnapshotSchedule>, String> {
    let interval = tree.duration("snapshot_schedule.interval");
    let path = tree.filled("snapshot_schedule.path");
    let retain = tree.int("snapshot_schedule.retain");
    if interval.is_none() && path.is_none() && retain.is_none() {
        return Ok(None);
    }
    if !server {
        return Err("'snapshot_schedule' requires 'server = true'".to_owned());
    }
    let (Some(interval), Some(path)) = (interval, path) else {
        return Err(
            "snapshot_schedule needs both interval, such as \"1h\", and path, a directory \
             for the snapshots"
                .to_owned(),
        );
    };
    if !(INTERVAL_MIN..=INTERVAL_MAX).contains(&interval) {
        return Err(format!(
            "snapshot_schedule.interval {interval:?} must be between 1m and 744h (31 days)"
        ));
    }
    let retain = retain.unwrap_or(RETAIN_DEFAULT);
    let retain =
        usize::try_from(retain).ok().filter(|_| (1..=RETAIN_MAX).contains(&retain)).ok_or_else(
            || format!("snapshot_schedule.retain {retain} must be between 1 and {RETAIN_MAX}"),
        )?;
    Ok(Some(SnapshotSchedule { interval, retain, path: PathBuf::from(path) }))
}

/// Returns a warning if the folder cannot be written. It is no error, because the server is useful
/// without snapshots, and `validate` may run as another user.
pub(super) fn folder_warning(schedule: &SnapshotSchedule) -> Option<String> {
    let error = server::check_snapshot_folder(&schedule.path).err()?;
    Some(format!(
        "snapshot_schedule.path {} cannot be written by this process: {error}; under systemd, a \
         folder outside of /var/lib/muster needs ReadWritePaths",
        schedule.path.display()
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn given(block: Value, server: bool) -> Result<Option<SnapshotSchedule>, String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &json!({"snapshot_schedule": block}))?;
        read(&tree, server)
    }

    #[test]
    fn snapshots_need_interval_and_path() {
        assert_eq!(read(&SettingsTree::default(), true), Ok(None));
        let schedule = given(json!({"interval": "1h", "path": "/a"}), true);
        let expected = SnapshotSchedule {
            interval: Duration::from_secs(3_600),
            retain: 30,
            path: PathBuf::from("/a"),
        };
        assert_eq!(schedule, Ok(Some(expected)));
        let schedule = given(json!({"interval": "1m", "path": "/a", "retain": 2}), true);
        assert_eq!(schedule.map(|found| found.map(|found| found.retain)), Ok(Some(2)));
    }

    #[test]
    fn mistakes_name_the_setting() {
        for (block, server, said) in [
            (json!({"interval": "1h", "path": "/a"}), false, "requires 'server = true'"),
            (json!({"interval": "1h"}), true, "needs both"),
            (json!({"path": "/a"}), true, "needs both"),
            (json!({"retain": 3}), true, "needs both"),
            (json!({"interval": "59s", "path": "/a"}), true, "interval 59s must be between"),
            (json!({"interval": "745h", "path": "/a"}), true, "must be between 1m and 744h"),
            (json!({"interval": "1h", "path": "/a", "retain": 0}), true, "retain 0 must be"),
            (json!({"interval": "1h", "path": "/a", "retain": -1}), true, "retain -1 must be"),
            (json!({"interval": "1h", "path": "/a", "retain": 10_001}), true, "retain 10001"),
            (json!({"interval": "1h", "path": "/a", "keep": 1}), true, "snapshot_schedule.keep"),
            (json!({"interval": 5, "path": "/a"}), true, "snapshot_schedule.interval"),
        ] {
            let error = given(block, server).expect_err(said);
            assert!(error.contains(said), "{error}");
        }
    }
}
