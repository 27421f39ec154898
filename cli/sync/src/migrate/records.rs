//! The objects of a cluster as Consul's HTTP API shows them. A running cluster and a snapshot both
//! yield these, so that they are converted to an inventory in one place.

use std::collections::BTreeMap;

use serde_json::Value;

use super::inventory::KeyInventory;

/// Everything except keys and nodes. Empty fields may be missing.
#[derive(Debug, Clone, Default)]
pub(crate) struct ObjectRecords {
    /// With their rules, and with the built-in ones.
    pub(crate) policies: Vec<Value>,
    /// Links to policies need only an `ID`. Those to missing policies are dropped.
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
