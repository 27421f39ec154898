//! Changes the settings of the history, and compacts it.

use std::sync::Arc;

use model::LogIndex;
use model::command::{Outcome, Rejection};
use model::history::{HistoryCommandV1, HistoryModeV1, TopicV1};
use model::range::RangeRejectionV1;

use super::ApplyContext;
use crate::change::Table;
use crate::table::TopicHistory;

impl ApplyContext<'_> {
    pub(super) fn history(&mut self, command: HistoryCommandV1) -> Result<Outcome, Rejection> {
        let topic = command.topic();
        let before = self.space.history.topic(topic).row;
        let last_change = self.space.last_change(topic);
        match command {
            HistoryCommandV1::Enable(_) if before.settings.mode == HistoryModeV1::Forbidden => {
                return Err(Rejection::Range(RangeRejectionV1::HistoryForbidden));
            }
            HistoryCommandV1::Enable(_) => self.enable_history(topic, last_change),
            HistoryCommandV1::Configure { mode, age_ms_max, bytes_max, .. } => {
                self.edit_history(topic, &|history| {
                    history.set_mode(mode.unwrap_or(before.settings.mode), last_change);
                    let settings = &mut history.row.settings;
                    settings.age_ms_max = age_ms_max.unwrap_or(settings.age_ms_max);
                    settings.bytes_max = bytes_max.unwrap_or(settings.bytes_max);
                });
            }
            HistoryCommandV1::ContinueAbove(_, revision) => {
                if topic == TopicV1::Kv && before.compacted <= revision {
                    let index = self.index;
                    self.raise(Table::Kv);
                    self.edit_history(topic, &|history| history.row.compacted = index);
                }
            }
            HistoryCommandV1::Compact(revision) => {
                let newest = self.space.revision(topic);
                if revision > newest {
                    return Err(Rejection::Range(RangeRejectionV1::Future { newest }));
                }
                if before.compacted > LogIndex::ZERO && revision <= before.compacted {
                    let oldest = LogIndex(before.compacted.0 + 1);
                    return Err(Rejection::Range(RangeRejectionV1::TooOld { oldest }));
                }
                self.edit_history(topic, &|history| history.row.compacted = revision);
            }
        }
        let has_begun =
            before.settings.mode != HistoryModeV1::On && self.space.history.topic(topic).is_on();
        if has_begun && topic == TopicV1::Kv {
            // The changes of the previous revision are unknown, so no watch could start at it.
            self.raise(Table::Kv);
        }
        Ok(Outcome::Done)
    }

    /// Turns the history on, unless it is forbidden. It begins after the index `last_change`.
    pub(super) fn enable_history(&mut self, topic: TopicV1, last_change: LogIndex) {
        if self.space.history.topic(topic).row.settings.mode == HistoryModeV1::Off {
            self.edit_history(topic, &|history| history.set_mode(HistoryModeV1::On, last_change));
        }
    }

    fn edit_history(&mut self, topic: TopicV1, edit: &dyn Fn(&mut TopicHistory)) {
        let history = Arc::make_mut(&mut self.space.history).topic_mut(topic);
        let before = history.row;
        edit(history);
        let after = history.row;
        if before != after {
            self.changed(Some(Arc::new(before)), Some(Arc::new(after)));
        }
    }
}
