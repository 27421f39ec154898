//! Stores and deletes traffic rules, and the drain of the datacenter.

use std::sync::Arc;

use model::command::{Outcome, Rejection};
use model::row::{DatacenterDrainV1, TrafficRulesV2};
use model::traffic::TrafficCommandV1;
use model::{DEFAULT_NAMESPACE, LogIndex, Name};

use super::ApplyContext;
use crate::table::TrafficTable;

impl ApplyContext<'_> {
    pub(super) fn traffic(&mut self, command: &TrafficCommandV1) -> Result<Outcome, Rejection> {
        match command {
            TrafficCommandV1::Put(row, cas) => self.set_rules(&row.service, Some(row.into()), *cas),
            TrafficCommandV1::PutV2(row, cas) => {
                self.set_rules(&row.service, Some(row.clone()), *cas)
            }
            TrafficCommandV1::Delete(service, cas) => self.set_rules(service, None, *cas),
            TrafficCommandV1::Drain(drain) => self.set_drain(drain.as_ref()),
        }
    }

    fn set_rules(
        &mut self,
        service: &Name,
        rules: Option<TrafficRulesV2>,
        cas: Option<LogIndex>,
    ) -> Result<Outcome, Rejection> {
        let stored = whole_rules(&self.space.traffic, service);
        let (create_index, modify_index) = match &stored {
            Some(row) => (row.create_index, row.modify_index),
            None => (self.index, LogIndex::ZERO),
        };
        if cas.is_some_and(|expected| expected != modify_index) {
            return Ok(Outcome::Bool(false));
        }
        let rules = rules.map(|rules| TrafficRulesV2 { create_index, modify_index, ..rules });
        if rules == stored {
            return Ok(Outcome::Bool(true));
        }

        let rules = rules.map(|rules| TrafficRulesV2 { modify_index: self.index, ..rules });
        let local = rules.as_ref().map(|rules| Arc::new(rules.local_part()));
        let regional = rules.filter(TrafficRulesV2::is_regional).map(Arc::new);
        let mut table = TrafficTable::clone(&self.space.traffic);
        let local_before = table.set(service, local.clone());
        let regional_before = table.set_regional(service, regional.clone());

        let most = TrafficCommandV1::NAMESPACE_BYTES_MAX;
        if local.is_some() && table.bytes() > most {
            let text = format!("the traffic rules of a namespace cannot exceed {most} bytes");
            return Err(Rejection::Other(text));
        }
        self.space.traffic = Arc::new(table);
        self.changed(local_before, local);
        self.changed(regional_before, regional);
        Ok(Outcome::Bool(true))
    }

    /// A drain that is repeated keeps its beginning.
    fn set_drain(&mut self, drain: Option<&DatacenterDrainV1>) -> Result<Outcome, Rejection> {
        if &*self.namespace != DEFAULT_NAMESPACE {
            return Err(Rejection::Other(
                "a datacenter is drained in the namespace default".into(),
            ));
        }

        let since_ms = self.space.traffic.drain.as_ref().map(|it| it.since_ms);
        self.replace_drain(drain.map(|drain| {
            Arc::new(DatacenterDrainV1 {
                since_ms: since_ms.unwrap_or(drain.since_ms),
                ..drain.clone()
            })
        }));
        Ok(Outcome::Bool(true))
    }

    pub(super) fn replace_drain(&mut self, after: Option<Arc<DatacenterDrainV1>>) {
        let before = self.space.traffic.drain.clone();
        if before != after {
            Arc::make_mut(&mut self.space.traffic).drain.clone_from(&after);
            self.changed(before, after);
        }
    }
}

/// Returns the rules of a service, with their regional parts.
pub(super) fn whole_rules(table: &TrafficTable, service: &str) -> Option<TrafficRulesV2> {
    match table.regional(service) {
        Some(whole) => Some(TrafficRulesV2::clone(whole)),
        None => table.get(service).map(|local| (&**local).into()),
    }
}
