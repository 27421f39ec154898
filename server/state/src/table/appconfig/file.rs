//! A file with its releases, and which of them may be removed when.

use std::sync::Arc;

use imbl::OrdMap;
use model::row::{AppFileV1, AppReleaseKindV1, AppReleaseV1, AppRetentionV1};

use crate::table::record::{count_down, count_up};

/// A file with its releases.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct FileHistory {
    pub(crate) row: Arc<AppFileV1>,
    /// Releases by number.
    pub(crate) releases: OrdMap<u64, Arc<AppReleaseV1>>,
    /// Number of releases whose content is not encrypted, without deletions.
    pub(crate) unencrypted: u64,
    pub(crate) times: RemovalTimes,
    /// Number of tags that name each release. Has no entry for a release without a tag.
    tagged: OrdMap<u64, u64>,
}

/// Times of the first removable release of a file, in Unix milliseconds. Both are `None` if no
/// release may be removed.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct RemovalTimes {
    /// Time of its creation.
    pub(super) oldest_ms: Option<u64>,
    /// Time at which retention removes it. `None` while it is one of the newest releases.
    pub(crate) expiry_ms: Option<u64>,
}

impl FileHistory {
    pub(super) fn new(row: Arc<AppFileV1>) -> Self {
        let (releases, tagged) = (OrdMap::new(), OrdMap::new());
        Self { row, releases, unencrypted: 0, times: RemovalTimes::default(), tagged }
    }

    pub(crate) fn release(&self, number: u64) -> Option<&Arc<AppReleaseV1>> {
        self.releases.get(&number)
    }

    pub(crate) fn current(&self) -> Option<&Arc<AppReleaseV1>> {
        self.release(self.row.current)
    }

    /// The releases that may be removed, lowest number first.
    pub(crate) fn removable(&self) -> impl Iterator<Item = &Arc<AppReleaseV1>> {
        self.releases.values().filter(|release| !self.is_needed(release.info.number))
    }

    /// Whether a release must be kept. A deletion is the last release of its file to be removed.
    fn is_needed(&self, number: u64) -> bool {
        let is_last_trace = self.row.deleted && self.releases.len() == 1;
        (number == self.row.current && !is_last_trace)
            || self.row.rules.iter().any(|rule| rule.release == number)
            || self.tagged.contains_key(&number)
    }

    pub(super) fn update_times(&mut self, retention: &AppRetentionV1) {
        let mut releases = self.releases.values().enumerate();
        let Some((older, release)) = releases.find(|(_, row)| !self.is_needed(row.info.number))
        else {
            self.times = RemovalTimes::default();
            return;
        };
        let newer = (self.releases.len() - 1 - older) as u64;
        let expiry_ms = if newer >= u64::from(retention.releases_max) {
            Some(0)
        } else {
            let is_surplus = newer >= u64::from(retention.releases_min);
            is_surplus.then(|| release.info.time_ms.saturating_add(retention.age_ms))
        };
        self.times = RemovalTimes { oldest_ms: Some(release.info.time_ms), expiry_ms };
    }

    pub(super) fn put(&mut self, release: Arc<AppReleaseV1>) -> Option<Arc<AppReleaseV1>> {
        self.unencrypted += u64::from(Self::is_unencrypted(&release));
        let before = self.releases.insert(release.info.number, release);
        self.unencrypted -= u64::from(before.as_deref().is_some_and(Self::is_unencrypted));
        before
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Arc<AppReleaseV1>> {
        let before = self.releases.remove(&number)?;
        self.unencrypted -= u64::from(Self::is_unencrypted(&before));
        Some(before)
    }

    pub(super) fn tag(&mut self, number: u64) {
        count_up(&mut self.tagged, number);
    }

    pub(super) fn untag(&mut self, number: u64) {
        count_down(&mut self.tagged, &number);
    }

    /// Whether a release has content, and that content is not encrypted.
    pub(crate) fn is_unencrypted(release: &AppReleaseV1) -> bool {
        release.content.data_key.is_none() && release.info.kind != AppReleaseKindV1::Delete
    }
}
