//! Estimates the memory of the tables that can become large.
//!
//! The sizes of rows are typical ones, and include their entries in the indexes.

use model::history::TopicV1;

use crate::state::{Space, State};

const NODE_BYTES: usize = 600;
const INSTANCE_BYTES: usize = 600;
const CHECK_BYTES: usize = 500;
/// What an instance of Nacos, Eureka, Polaris or ZooKeeper has in addition to its other rows.
const DETAILS_BYTES: usize = 500;
const VERSION_BYTES: usize = 400;
/// Without the key and the value.
const KEY_BYTES: usize = 120;
const TOMBSTONE_BYTES: usize = 200;
const TOKEN_BYTES: usize = 600;
/// What a change of the catalog takes beyond its counted size, which has its row only in encoded form.
const CATALOG_CHANGE_BYTES: usize = 190;

impl State {
    /// Returns the names of groups of tables, each with its estimated bytes in all namespaces. Takes the
    /// same time for small and large tables.
    pub fn memory(&self) -> [(&'static str, usize); 9] {
        let sum = |bytes: fn(&Space) -> usize| self.spaces.values().map(|it| bytes(it)).sum();
        [
            ("catalog", sum(catalog_bytes)),
            ("keys", sum(|it| it.kv.bytes() + it.kv.count() * KEY_BYTES)),
            ("files", sum(|it| it.appconfig.bytes() as usize)),
            ("znodes", sum(|it| it.znodes.totals().bytes as usize)),
            ("tokens", sum(|it| it.acl.tokens.count() * TOKEN_BYTES)),
            ("history", sum(history_bytes)),
            ("timeline", self.timeline.bytes() as usize),
            ("deleted_keys", sum(|it| it.tombstones.count() * TOMBSTONE_BYTES)),
            ("registration_times", sum(|it| it.clients.versions.count() * VERSION_BYTES)),
        ]
    }
}

fn history_bytes(space: &Space) -> usize {
    let catalog_changes = space.history.topic(TopicV1::Catalog).log.len() as usize;
    space.history.bytes() as usize + catalog_changes * CATALOG_CHANGE_BYTES
}

fn catalog_bytes(space: &Space) -> usize {
    let (_, instances) = space.services.counts();
    space.nodes.count() * NODE_BYTES
        + instances * INSTANCE_BYTES
        + space.checks.count() * CHECK_BYTES
        + space.clients.details.count() * DETAILS_BYTES
}
