//! The objects of a cluster as Consul's HTTP API shows them. A running cluster and a snapshot both
//! yield these, so that they are converted to an inventory in one place.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::inventory::KeyInventory;
use crate::fields::text;

/// Everything except keys and nodes. Empty fields may be missing.
#[derive(Debug, Clone, Default)]
pub(crate) struct ObjectRecords {
    /// With their rules, and with the built-in ones.
    pub(crate) policies: Vec<Value>,
    /// In a snapshot, links to policies need only an `ID`.
    pub(crate) roles: Vec<Value>,
    /// With their secrets. Links are as in roles.
    pub(crate) tokens: Vec<Value>,
    pub(crate) auth_methods: Vec<Value>,
    pub(crate) binding_rules: Vec<Value>,
    /// Of all kinds, each with its `Kind`.
    pub(crate) config_entries: Vec<Value>,
    /// As in `/v1/connect/intentions`. They count only where there is no config entry for them.
    pub(crate) intentions: Vec<Value>,
    pub(crate) queries: Vec<Value>,
    pub(crate) sessions: Vec<Value>,
    /// As in `/v1/operator/autopilot/configuration`.
    pub(crate) autopilot: Option<Value>,
    /// As in `/v1/connect/ca/configuration`. `None` if the service mesh is off.
    pub(crate) authority: Option<Value>,
}

impl ObjectRecords {
    /// Gives links the current names of their policies and roles, and drops those to deleted ones.
    /// A running cluster does this itself, but a snapshot has the links as they were written.
    pub(crate) fn resolve_links(&mut self) {
        let names = |objects: &[Value]| -> BTreeMap<String, Value> {
            let named = |it: &Value| (text(it, "ID").to_owned(), it["Name"].clone());
            objects.iter().map(named).collect()
        };
        let linked = [("Policies", names(&self.policies)), ("Roles", names(&self.roles))];

        for owner in self.roles.iter_mut().chain(&mut self.tokens) {
            for (field, names) in &linked {
                let Some(links) = owner.get_mut(field) else { continue };
                let ids = links.as_array().into_iter().flatten().map(|link| text(link, "ID"));
                let current = ids.filter_map(|id| Some(json!({"ID": id, "Name": names.get(id)?})));
                *links = current.collect();
            }
        }
    }
}

/// The contents of one of Consul's snapshots.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConsulSnapshot {
    /// Index of the last change.
    pub(crate) index: u64,
    pub(crate) objects: ObjectRecords,
    pub(crate) keys: KeyInventory,
    /// As in `/v1/internal/ui/nodes`: each node with its `Services` and `Checks`.
    pub(crate) nodes: Vec<Value>,
    /// The numbers of records that were not understood, by a name for their type.
    pub(crate) unknown: BTreeMap<String, usize>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_get_current_names_and_dead_ones_are_dropped() {
        let links = json!([{"ID": "1", "Name": "old"}, {"ID": "2", "Name": "deleted"}]);
        let mut records = ObjectRecords {
            policies: vec![json!({"ID": "1", "Name": "new"})],
            tokens: vec![json!({"Policies": links})],
            ..ObjectRecords::default()
        };
        records.resolve_links();
        assert_eq!(records.tokens, [json!({"Policies": [{"ID": "1", "Name": "new"}]})]);
    }
}
