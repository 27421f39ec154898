//! Decides which undo files and default snapshots a server deletes. Does no I/O.

use std::path::PathBuf;

use model::undo::{
    DAY_MS, FILE_AGE_MS, FILES_PER_KIND_MAX, SnapshotOrigin, UndoEventV1, UndoKindV1,
};
use state::LogPointV1;

use crate::backups::ArchiveName;

/// Why a server has a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileKind {
    Undo(UndoKindV1),
    Snapshot(SnapshotOrigin),
}

/// The numbers of hourly and of daily snapshots that stay, however old they seem.
const HOURLY_MIN: usize = 22;
const DAILY_MIN: usize = 7;

/// The kinds that the limit in bytes applies to, in the order in which they yield on a full disk.
const LIMITED: [FileKind; 4] = [
    FileKind::DEFAULT_SNAPSHOT,
    FileKind::Undo(UndoKindV1::Keys),
    FileKind::Undo(UndoKindV1::Namespace),
    FileKind::Undo(UndoKindV1::Restore),
];

impl FileKind {
    pub(super) const DEFAULT_SNAPSHOT: Self = Self::Snapshot(SnapshotOrigin::Default);

    /// Returns this kind's share of the limit, so that the files of tests cannot push out that of a restore.
    pub(super) fn quota(self, bytes_max: u64) -> u64 {
        match self {
            Self::Snapshot(_) => bytes_max / 2,
            Self::Undo(UndoKindV1::Restore) => bytes_max / 4,
            Self::Undo(UndoKindV1::Keys | UndoKindV1::Namespace) => bytes_max / 8,
        }
    }
}

/// A complete file on a server's disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeptFile {
    pub(crate) kind: FileKind,
    pub(crate) name: ArchiveName,
    pub(crate) bytes: u64,
    pub(crate) path: PathBuf,
}

impl KeptFile {
    pub(super) fn is_of(&self, event: &UndoEventV1) -> bool {
        self.kind == FileKind::Undo(event.kind) && self.name == ArchiveName::of_event(event)
    }
}

impl ArchiveName {
    /// Returns the name of an event's undo file.
    pub(super) fn of_event(event: &UndoEventV1) -> Self {
        Self { wall_ms: event.wall_ms, index: event.index.0 }
    }
}

/// Everything that decides which files stay.
#[derive(Debug, Clone, Copy)]
pub(super) struct RetentionRules<'a> {
    /// This server's clock. It may be wrong, so it never expires a file by itself.
    pub(super) now_ms: u64,
    /// 0 if undo is off.
    pub(super) bytes_max: u64,
    /// The last entry that has erased everything.
    pub(super) erased: LogPointV1,
    /// The names of the undo files that the state lists.
    pub(super) listed: &'a [ArchiveName],
    /// The number of bytes by which the free space of the disk is too small.
    pub(super) missing_bytes: u64,
}

impl RetentionRules<'_> {
    /// Returns the files to delete. `files` must be sorted by name.
    pub(super) fn surplus<'a>(&self, files: &'a [KeptFile]) -> Vec<&'a KeptFile> {
        let (mut surplus, rest): (Vec<_>, Vec<_>) = files.iter().partition(|it| self.is_erased(it));
        let mut kept = Vec::new();

        for kind in LIMITED {
            let of_kind: Vec<_> = rest.iter().copied().filter(|file| file.kind == kind).collect();
            let (expired, mut wanted) = self.split_by_age(&of_kind);
            surplus.extend(expired);

            let mut bytes: u64 = wanted.iter().map(|file| file.bytes).sum();
            while !wanted.is_empty()
                && (bytes > kind.quota(self.bytes_max) || wanted.len() > FILES_PER_KIND_MAX)
            {
                let file = wanted.remove(0);
                bytes -= file.bytes;
                surplus.push(file);
            }
            kept.extend(wanted);
        }

        let mut freed: u64 = surplus.iter().map(|file| file.bytes).sum();
        for file in kept {
            if freed < self.missing_bytes {
                freed += file.bytes;
                surplus.push(file);
            }
        }
        surplus
    }

    fn is_erased(&self, file: &KeptFile) -> bool {
        match file.kind {
            FileKind::Snapshot(SnapshotOrigin::Configured) => false,
            // The indexes of another cluster say nothing.
            FileKind::Snapshot(SnapshotOrigin::EarlierCluster) => {
                file.name.wall_ms < self.erased.wall_ms
            }
            _ => file.name.index < self.erased.index.0,
        }
    }

    /// Returns the files of one kind that are too old, and the others in the order in which they yield.
    fn split_by_age<'a>(&self, files: &[&'a KeptFile]) -> (Vec<&'a KeptFile>, Vec<&'a KeptFile>) {
        let day_of = |file: &KeptFile| file.name.wall_ms / DAY_MS;
        let (mut expired, mut hourly, mut daily) = (Vec::new(), Vec::new(), Vec::new());

        for (position, &file) in files.iter().enumerate().rev() {
            let is_snapshot = file.kind == FileKind::DEFAULT_SNAPSHOT;
            let is_first_of_day = position == 0 || day_of(files[position - 1]) != day_of(file);
            let is_newest = position + 1 == files.len();
            let is_hourly = is_snapshot && !is_first_of_day && !is_newest;

            let is_needed = match (is_snapshot, is_hourly) {
                (true, true) => hourly.len() < HOURLY_MIN,
                (true, false) => daily.len() < DAILY_MIN,
                (false, _) => self.listed.contains(&file.name),
            };
            let age_ms = self.now_ms.saturating_sub(file.name.wall_ms);
            match is_hourly {
                true if is_needed || age_ms <= DAY_MS => hourly.push(file),
                false if is_needed || age_ms <= FILE_AGE_MS => daily.push(file),
                _ => expired.push(file),
            }
        }
        [&mut expired, &mut hourly, &mut daily].into_iter().for_each(|files| files.reverse());
        hourly.extend(daily);
        (expired, hourly)
    }
}

#[cfg(test)]
mod tests {
    use model::LogIndex;

    use super::*;

    const HOUR_MS: u64 = DAY_MS / 24;
    const EARLIER: FileKind = FileKind::Snapshot(SnapshotOrigin::EarlierCluster);
    const CONFIGURED: FileKind = FileKind::Snapshot(SnapshotOrigin::Configured);

    fn file(kind: FileKind, hour: u64) -> KeptFile {
        let name = ArchiveName { wall_ms: hour * HOUR_MS, index: hour };
        KeptFile { kind, name, bytes: 10, path: PathBuf::new() }
    }

    fn rules(hour: u64, bytes_max: u64) -> RetentionRules<'static> {
        let erased = LogPointV1::default();
        RetentionRules { now_ms: hour * HOUR_MS, bytes_max, erased, listed: &[], missing_bytes: 0 }
    }

    /// Saves a snapshot in each hour, and returns the hours of those that remain.
    fn hours_after_ten_days(bytes_max: u64) -> Vec<u64> {
        let mut files = Vec::new();
        for hour in 0..=245 {
            files.push(file(FileKind::DEFAULT_SNAPSHOT, hour));
            let surplus: Vec<_> =
                rules(hour, bytes_max).surplus(&files).into_iter().cloned().collect();
            files.retain(|file| !surplus.contains(file));
        }
        files.iter().map(|file| file.name.index).collect()
    }

    fn surplus_hours(rules: RetentionRules<'_>, files: &[KeptFile]) -> Vec<u64> {
        rules.surplus(files).iter().map(|file| file.name.index).collect()
    }

    #[test]
    fn hourly_snapshots_stay_for_a_day_and_daily_ones_for_a_week() {
        let expected: Vec<u64> = (96..=216).step_by(24).chain(221..=245).collect();
        assert_eq!(hours_after_ten_days(u64::MAX), expected);
    }

    #[test]
    fn hourly_snapshots_yield_to_the_limit_before_daily_ones() {
        assert_eq!(hours_after_ten_days(180), [96, 120, 144, 168, 192, 216, 240, 244, 245]);
        assert_eq!(hours_after_ten_days(40), [240, 245]);
    }

    #[test]
    fn a_clock_that_is_nine_days_ahead_expires_no_listed_file_and_no_recent_snapshot() {
        let mut files: Vec<_> =
            (30..50).map(|hour| file(FileKind::DEFAULT_SNAPSHOT, hour)).collect();
        files.extend([51, 52].map(|hour| file(LIMITED[1], hour)));

        let listed = [files[20].name];
        let rules = RetentionRules { listed: &listed, ..rules(53 + 9 * 24, u64::MAX) };
        assert_eq!(surplus_hours(rules, &files), [52]);
    }

    #[test]
    fn files_of_one_kind_do_not_push_out_another() {
        let mut files = vec![file(FileKind::Undo(UndoKindV1::Restore), 1)];
        files.extend((2..6).map(|hour| file(FileKind::Undo(UndoKindV1::Namespace), hour)));
        assert_eq!(surplus_hours(rules(6, 160), &files), [2, 3]);
    }

    #[test]
    fn a_full_disk_takes_snapshots_first_and_the_file_of_a_restore_last() {
        let kinds =
            [FileKind::Undo(UndoKindV1::Restore), LIMITED[1], LIMITED[0], EARLIER, CONFIGURED];
        let files: Vec<_> =
            kinds.into_iter().zip(1..).map(|(kind, hour)| file(kind, hour)).collect();

        for (missing_bytes, expected) in [(0, &[][..]), (1, &[3]), (11, &[3, 2]), (999, &[3, 2, 1])]
        {
            let rules = RetentionRules { missing_bytes, ..rules(6, 1_000) };
            assert_eq!(surplus_hours(rules, &files), expected);
        }
    }

    #[test]
    fn only_erasing_deletes_the_snapshots_of_an_earlier_cluster() {
        let files =
            [file(EARLIER, 1), file(CONFIGURED, 2), file(LIMITED[0], 3), file(LIMITED[1], 5)];
        assert_eq!(surplus_hours(rules(9_999, 0), &files), [3, 5]);

        let erased = LogPointV1 { index: LogIndex(4), wall_ms: 4 * HOUR_MS };
        assert_eq!(surplus_hours(RetentionRules { erased, ..rules(6, 1_000) }, &files), [1, 3]);
    }
}
