//! The data that applied entries have destroyed, until it is in an undo file.

use std::collections::BTreeMap;
use std::sync::Mutex;

use model::LogIndex;
use model::undo::UndoEventV1;
use state::LostData;
use tokio::sync::Notify;

/// Passes the data from the state machine to the task that writes the files. Undo reads it here meanwhile.
#[derive(Default)]
pub struct UnsavedData {
    by_index: Mutex<BTreeMap<LogIndex, (UndoEventV1, LostData)>>,
    added: Notify,
    removed: Notify,
}

impl UnsavedData {
    pub(crate) fn add(&self, lost: Vec<(UndoEventV1, LostData)>) {
        if !lost.is_empty() {
            rt::lock(&self.by_index).extend(lost.into_iter().map(|entry| (entry.0.index, entry)));
            self.added.notify_one();
        }
    }

    pub(crate) fn get(&self, index: LogIndex) -> Option<LostData> {
        rt::lock(&self.by_index).get(&index).map(|(_, data)| data.clone())
    }

    /// Returns the events, oldest first.
    pub(crate) fn events(&self) -> Vec<UndoEventV1> {
        rt::lock(&self.by_index).values().map(|(event, _)| event.clone()).collect()
    }

    /// Freeing the returned data can take long.
    pub(crate) fn remove(&self, index: LogIndex) -> Option<LostData> {
        let removed = rt::lock(&self.by_index).remove(&index);
        self.removed.notify_waiters();
        removed.map(|(_, data)| data)
    }

    /// Waits until none of these entries has data here.
    pub(crate) async fn gone(&self, is_meant: impl Fn(LogIndex) -> bool) {
        loop {
            let removed = self.removed.notified();
            if !rt::lock(&self.by_index).keys().any(|index| is_meant(*index)) {
                return;
            }
            removed.await;
        }
    }

    /// Waits until data was added since the last call.
    pub(crate) async fn added(&self) {
        self.added.notified().await;
    }
}
