//! Removes releases: on request, by retention, and to keep a namespace within its budget.

use std::sync::Arc;

use model::appconfig::limits::TRIMMED_MAX;
use model::appconfig::{AppRejectionV1, OldReleasesV1};
use model::row::{AppFileIdV1, AppReleaseV1};

use super::{AppEditor, EditResult};
use crate::table::{FileHistory, ReviewKey};

/// Maximum number of expired releases of a file that a new release removes. It is more than one, so
/// that a file in use catches up by itself. All servers must agree on it, so it never changes.
const EXPIRED_PER_RELEASE: usize = 4;

impl AppEditor<'_, '_> {
    pub(super) fn expire_releases_of(&mut self, id: &AppFileIdV1) {
        for _ in 0..EXPIRED_PER_RELEASE {
            let is_due =
                |file: &&FileHistory| file.times.expiry_ms.is_some_and(|at| at <= self.wall_ms);
            let file = self.tables().file(id).filter(is_due);
            let Some(release) = file.and_then(|file| file.removable().next()).cloned() else {
                return;
            };
            self.remove_release(&release);
        }
    }

    pub(super) fn trim(&mut self) {
        for _ in 0..TRIMMED_MAX {
            let tables = self.tables();
            let expired = tables.next_expiry().filter(|(at, _)| *at <= self.wall_ms);
            let is_over_budget = tables.bytes() > self.context.space.limits().appconfig_bytes_max;
            let surplus = || tables.oldest_removable().filter(|_| is_over_budget);
            let Some(release) = expired.map(|(_, row)| row).or_else(surplus).cloned() else {
                return;
            };
            self.remove_release(&release);
        }
    }

    /// Removes the oldest releases until the tables have their allowed size. Returns false if that
    /// is impossible.
    pub(super) fn make_room(&mut self) -> bool {
        while self.tables().bytes() > self.bytes_max {
            let Some(release) = self.tables().oldest_removable().cloned() else { return false };
            self.remove_release(&release);
        }
        true
    }

    pub(super) fn remove_old_releases(
        &mut self,
        id: &AppFileIdV1,
        old: OldReleasesV1,
    ) -> EditResult {
        let is_selected = |release: &&Arc<AppReleaseV1>| match old {
            OldReleasesV1::Before(number) => release.info.number < number,
            OldReleasesV1::Unencrypted => FileHistory::is_unencrypted(release),
        };
        let file = self.tables().file(id).ok_or_else(|| AppRejectionV1::NoFile(id.clone()))?;
        let selected: Vec<_> = file.removable().filter(is_selected).cloned().collect();
        for release in &selected {
            self.remove_release(release);
        }
        let deleted = self.tables().file(id).filter(|it| it.row.deleted && it.releases.len() == 1);
        if let Some(deletion) = deleted.and_then(FileHistory::current).cloned() {
            self.remove_release(&deletion);
        }
        Ok(())
    }

    /// Removes a release. If it is the last one of its file, also removes the file.
    fn remove_release(&mut self, release: &AppReleaseV1) {
        let id = &release.file;
        let before = self.tables_mut().remove_release(id, release.info.number);
        self.context.changed(before, None);
        self.remove_review(&ReviewKey::Release(id.clone(), release.info.number));
        self.outcome.removed_releases += 1;
        self.remove_unused_data_key(release.content.data_key);
        if self.tables().file(id).is_some_and(|file| file.releases.is_empty()) {
            let before = self.tables_mut().remove_file(id);
            self.context.changed(before, None);
            self.context.space.indexes.file_extinction = self.context.index;
            if self.tables().draft_row(id).is_some_and(|draft| draft.content.is_none()) {
                self.store_draft(id, None);
            }
        }
    }
}
