//! Decides how long the leader keeps log entries for followers that lag.
//!
//! openraft purges no entries that it is sending to a follower. A follower whose disk hangs never
//! acknowledges them, so the leader's log would grow without limit. [`FollowerLag::leave_behind`]
//! therefore ends the transfer of entries. openraft then sends the newest snapshot instead.
//!
//! After a snapshot, a follower needs the log entries that follow the snapshot. If these had been
//! purged in the meantime, the follower would need another snapshot, and might never catch up while
//! there are many writes. [`FollowerLag::oldest_snapshot`] says which entries to keep for this
//! reason.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rt::Clock;
use tokio::time::Instant;

use crate::watched::ValueSender;

/// How long the log entries that follow a snapshot are still kept after its transfer has ended.
/// openraft begins to send these entries within this time, and then keeps them by itself.
const AFTER_TRANSFER: Duration = Duration::from_secs(1);

/// Followers that lag. Clones share their content.
#[derive(Clone, Default)]
pub(in crate::raft) struct FollowerLag {
    /// Followers that lack the entry with this index get no further entries.
    left_behind: ValueSender<u64>,
    /// Snapshots that followers receive or have just received, by the number of the transfer.
    snapshots: Arc<Mutex<BTreeMap<u64, SentSnapshot>>>,
}

struct SentSnapshot {
    /// Last log index that the snapshot covers.
    covers: u64,
    /// When the transfer ended. `None` while it is in progress.
    ended: Option<Instant>,
}

/// The transfer of a snapshot to a follower. It ends when this value is dropped.
pub(in crate::raft) struct SnapshotTransfer {
    lag: FollowerLag,
    number: u64,
}

impl FollowerLag {
    /// Records that a follower begins to receive a snapshot, which covers the log up to this index.
    pub(in crate::raft) fn begin_transfer(&self, covers: u64) -> SnapshotTransfer {
        let mut snapshots = rt::lock(&self.snapshots);
        let number = snapshots.last_key_value().map_or(0, |(last, _)| last + 1);
        snapshots.insert(number, SentSnapshot { covers, ended: None });
        SnapshotTransfer { lag: self.clone(), number }
    }

    /// Returns the last index of the oldest snapshot that a follower is receiving or has just
    /// received. The entries after this index should be kept.
    pub(in crate::raft) fn oldest_snapshot(&self, now: Instant) -> Option<u64> {
        let mut snapshots = rt::lock(&self.snapshots);
        snapshots.retain(|_, sent| {
            sent.ended.is_none_or(|ended| now.saturating_duration_since(ended) < AFTER_TRANSFER)
        });
        snapshots.values().map(|sent| sent.covers).min()
    }

    /// Ends the transfer of entries to all followers that lack the entry with this index.
    pub(in crate::raft) fn leave_behind(&self, index: u64) {
        self.left_behind.set_if_new(index);
    }

    /// Waits until the leader no longer keeps log entries for a follower. `acknowledged` is the
    /// index of the last entry that this follower has.
    pub(in crate::raft) async fn until_left_behind(self, acknowledged: Arc<AtomicU64>) {
        let mut left_behind = self.left_behind.watch();
        let lacks = |index: &u64| acknowledged.load(Ordering::Relaxed) < *index;
        // This cannot fail, because the watched value only ends when its sender is dropped, and
        // `self` holds the sender.
        let _ = left_behind.until(lacks).await;
    }
}

impl Drop for SnapshotTransfer {
    fn drop(&mut self) {
        if let Some(sent) = rt::lock(&self.lag.snapshots).get_mut(&self.number) {
            sent.ended = Some(Clock::system().now());
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn entries_after_a_snapshot_are_kept_until_shortly_after_its_transfer() {
        let (lag, clock) = (FollowerLag::default(), Clock::system());
        let oldest = || lag.oldest_snapshot(clock.now());
        assert_eq!(oldest(), None);
        let first = lag.begin_transfer(100);
        let second = lag.begin_transfer(200);
        tokio::time::sleep(Duration::from_secs(3_600)).await;
        assert_eq!(oldest(), Some(100));
        drop(first);
        assert_eq!(oldest(), Some(100), "openraft has not begun to send the entries yet");
        tokio::time::sleep(AFTER_TRANSFER).await;
        assert_eq!(oldest(), Some(200));
        drop(second);
        tokio::time::sleep(AFTER_TRANSFER).await;
        assert_eq!(oldest(), None);
    }

    #[tokio::test]
    async fn only_followers_that_lack_the_entry_are_left_behind() {
        let lag = FollowerLag::default();
        let [behind, ahead] = [6, 7].map(|index| Arc::new(AtomicU64::new(index)));
        let mut waiting = [&behind, &ahead]
            .map(|index| Box::pin(lag.clone().until_left_behind(Arc::clone(index))));
        let mut left = || waiting.each_mut().map(|waiting| waiting.now_or_never().is_some());
        assert_eq!(left(), [false, false]);
        lag.leave_behind(7);
        assert_eq!(left(), [true, false]);
    }
}
