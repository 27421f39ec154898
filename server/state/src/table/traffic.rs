//! Traffic rules, and the drain of the datacenter.

use std::sync::Arc;

use imbl::OrdMap;
use model::row::{DatacenterDrainV1, TrafficRulesV1, TrafficRulesV2};
use model::wire::encoded_length;
use model::{DEFAULT_NAMESPACE, LogIndex, Name};

use super::record::{Rows, TableRecord, cap_both};
use crate::change::Table;
use crate::fold::{fold, fold_str};
use crate::hash::RunningHash;
use crate::state::{Space, State};

/// Rows by the lower-case name of their service.
#[derive(Debug, Clone, Default)]
pub(crate) struct TrafficTable {
    rows: OrdMap<Name, Arc<TrafficRulesV1>>,
    /// The whole rules of those rows that are only a local part.
    regional: OrdMap<Name, Arc<TrafficRulesV2>>,
    /// Size of all encoded rows of both kinds, in bytes.
    bytes: usize,
    pub(crate) drain: Option<Arc<DatacenterDrainV1>>,
}

impl State {
    /// Returns the traffic rules of a service, without regard to the case of its name.
    pub fn traffic_rules(&self, namespace: &str, service: &str) -> Option<Arc<TrafficRulesV1>> {
        self.space(namespace).traffic.get(service).cloned()
    }

    /// Whether the traffic rules of a service name other datacenters.
    pub fn has_regional_rules(&self, namespace: &str, service: &str) -> bool {
        self.space(namespace).traffic.regional(service).is_some()
    }

    /// Returns the drain of this datacenter, if there is one.
    pub fn datacenter_drain(&self) -> Option<Arc<DatacenterDrainV1>> {
        self.space(DEFAULT_NAMESPACE).traffic.drain.clone()
    }
}

impl TrafficTable {
    pub(crate) fn get(&self, service: &str) -> Option<&Arc<TrafficRulesV1>> {
        self.rows.get(&fold_str(service))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<TrafficRulesV1>> {
        self.rows.values()
    }

    pub(crate) fn regional(&self, service: &str) -> Option<&Arc<TrafficRulesV2>> {
        self.regional.get(&fold_str(service))
    }

    pub(crate) fn all_regional(&self) -> impl Iterator<Item = &Arc<TrafficRulesV2>> {
        self.regional.values()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Stores or removes the local part of a service's rules. Returns the earlier one.
    pub(crate) fn set(
        &mut self,
        service: &Name,
        row: Option<Arc<TrafficRulesV1>>,
    ) -> Option<Arc<TrafficRulesV1>> {
        replace(&mut self.rows, &mut self.bytes, service, row)
    }

    /// Like [`Self::set`], for the whole rules.
    pub(crate) fn set_regional(
        &mut self,
        service: &Name,
        row: Option<Arc<TrafficRulesV2>>,
    ) -> Option<Arc<TrafficRulesV2>> {
        replace(&mut self.regional, &mut self.bytes, service, row)
    }
}

fn replace<T: serde::Serialize>(
    rows: &mut OrdMap<Name, Arc<T>>,
    bytes: &mut usize,
    service: &Name,
    row: Option<Arc<T>>,
) -> Option<Arc<T>> {
    let old = match row {
        Some(row) => {
            *bytes += encoded_length(&*row);
            rows.insert(fold(service), row)
        }
        None => rows.remove(&fold(service)),
    };
    old.inspect(|old| *bytes -= encoded_length(&**old))
}

impl TableRecord for Arc<TrafficRulesV1> {
    fn type_name(&self) -> &'static str {
        "TrafficRules"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(fold(&self.service).as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        encoded_length(&**self)
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn put(self, space: &mut Space) -> bool {
        let service = Name::clone(&self.service);
        Arc::make_mut(&mut space.traffic).set(&service, Some(self)).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.traffic.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    fn verify(space: &Space) -> Result<(), String> {
        let mut bytes: usize = space.traffic.all_regional().map(|row| encoded_length(&**row)).sum();
        for row in space.traffic.iter() {
            space.indexes.verify_row(Table::TrafficRules, row.create_index, row.modify_index)?;
            bytes += encoded_length(&**row);
        }
        match bytes == space.traffic.bytes {
            true => Ok(()),
            false => Err("the size of the traffic rules does not follow from their rows".into()),
        }
    }
}

impl TableRecord for Arc<TrafficRulesV2> {
    fn type_name(&self) -> &'static str {
        "RegionalRules"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(fold(&self.service).as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        encoded_length(&**self)
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        space.traffic.get(&self.service).map(drop).ok_or("traffic rules lack their local part")
    }

    fn put(self, space: &mut Space) -> bool {
        let service = Name::clone(&self.service);
        Arc::make_mut(&mut space.traffic).set_regional(&service, Some(self)).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.traffic.regional.clone().into_iter().map(|(_, row)| row.into()))
    }

    fn verify(space: &Space) -> Result<(), String> {
        let has_part = |row: &Arc<TrafficRulesV2>| {
            space.traffic.get(&row.service).is_some_and(|part| **part == row.local_part())
        };
        match space.traffic.all_regional().all(has_part) {
            true => Ok(()),
            false => Err("traffic rules differ from their local part".into()),
        }
    }
}

impl TableRecord for Arc<DatacenterDrainV1> {
    fn type_name(&self) -> &'static str {
        "DatacenterDrain"
    }

    fn hash_key(&self, _hash: &mut RunningHash) {}

    fn snapshot_bytes(&self) -> usize {
        encoded_length(&**self)
    }

    fn cap_indexes(&mut self, _cap: LogIndex) {}

    fn put(self, space: &mut Space) -> bool {
        Arc::make_mut(&mut space.traffic).drain.replace(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.traffic.drain.clone().into_iter().map(Into::into))
    }

    fn verify(_space: &Space) -> Result<(), String> {
        Ok(())
    }
}
