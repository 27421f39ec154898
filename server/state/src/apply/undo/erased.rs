//! Takes erased values out of undo files, before these are sent through the log.

use std::sync::Arc;

use bytes::Bytes;
use model::undo::{EffectV1, ItemKindV1, UndoEventV1, UndoKindV1, UndoReportV1};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};

use crate::apply::ApplyContext;
use crate::kv_row::KvRow;
use crate::state::State;
use crate::undo::ReportBuilder;

impl State {
    /// Returns the undo file of an event without the values that `current` has erased since. Its undo then
    /// leaves those keys as they are. The report has those that the undo cannot list itself.
    pub fn without_erased_values(
        mut self,
        event: &UndoEventV1,
        current: &State,
    ) -> (State, UndoReportV1) {
        let is_restore = event.kind == UndoKindV1::Restore;
        let (_, envelope) = self.next_entry(&Name::default());
        let mut report = ReportBuilder::default();

        for name in self.namespaces().cloned().collect::<Vec<_>>() {
            let erased = self.erased_rows(&name, event.index, current);
            let space = self.spaces.get_mut(&name).filter(|_| !erased.is_empty());
            let Some(space) = space.map(Arc::make_mut) else { continue };
            let has_place = is_restore && &*name != DEFAULT_NAMESPACE;
            let place = if has_place { format!("{name}:") } else { String::new() };

            let (namespace, now_ms) = (Name::clone(&name), self.cluster_time_ms);
            let mut work = ApplyContext::new(space, &self.names, namespace, self.applied, now_ms);
            for row in erased {
                let key = row.key();
                match current.space(&name).kv.get(key).filter(|_| is_restore) {
                    Some(now) if now.value() == row.value() => continue,
                    Some(now) => work.set_value(key, now.value()),
                    // A bound key goes with its file, which would write it again.
                    None if is_restore || work.space.appconfig.binding_of(key).is_some() => {
                        work.delete_key(&Bytes::copy_from_slice(key));
                    }
                    None => {
                        work.space.kv.put(row.without_value());
                        continue;
                    }
                }
                report.add(ItemKindV1::Key, EffectV1::Erased, [place.as_bytes(), key].concat());
            }
            work.finish(&envelope, self.version);
        }
        (self, report.finish())
    }

    /// Returns the keys whose values from before the entry with this index `current` has erased.
    fn erased_rows(&self, namespace: &str, index: LogIndex, current: &State) -> Vec<KvRow> {
        let is_erased = |row: &&KvRow| current.undo.erasures.covers(namespace, row.key(), index);
        self.space(namespace).kv.iter().filter(is_erased).cloned().collect()
    }
}
