//! Stores and deletes traffic rules.

use std::sync::Arc;

use model::LogIndex;
use model::command::{Outcome, Rejection};
use model::row::TrafficRulesV1;
use model::traffic::TrafficCommandV1;

use super::ApplyContext;

impl ApplyContext<'_> {
    pub(super) fn traffic(&mut self, command: &TrafficCommandV1) -> Result<Outcome, Rejection> {
        let before = self.space.traffic.get(command.service()).cloned();
        let (create_index, modify_index) = match &before {
            Some(row) => (row.create_index, row.modify_index),
            None => (self.index, LogIndex::ZERO),
        };
        let (row, cas) = match command {
            TrafficCommandV1::Put(row, cas) => {
                (Some(TrafficRulesV1 { create_index, modify_index, ..row.clone() }), cas)
            }
            TrafficCommandV1::Delete(_, cas) => (None, cas),
        };
        if cas.is_some_and(|expected| expected != modify_index) {
            return Ok(Outcome::Bool(false));
        }
        if row.as_ref() == before.as_deref() {
            return Ok(Outcome::Bool(true));
        }
        let after = row.map(|row| Arc::new(TrafficRulesV1 { modify_index: self.index, ..row }));
        let most = TrafficCommandV1::NAMESPACE_BYTES_MAX;
        if after.as_ref().is_some_and(|row| self.space.traffic.bytes_with(row) > most) {
            let text = format!("the traffic rules of a namespace cannot exceed {most} bytes");
            return Err(Rejection::Other(text));
        }
        let table = Arc::make_mut(&mut self.space.traffic);
        match &after {
            Some(row) => table.put(Arc::clone(row)),
            None => table.remove(command.service()),
        };
        self.changed(before, after);
        Ok(Outcome::Bool(true))
    }
}
