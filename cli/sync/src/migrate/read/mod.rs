//! Reads the contents of a cluster through Consul's HTTP API, which Muster has too.

mod contents;
mod keys;
mod listing;
mod nodes;
mod objects;

pub(super) use self::contents::{ClusterContents, ClusterFacts, ClusterObjects, newest_index};
pub(super) use self::keys::{ONE_LEVEL, key_names, keys, session_keys, sessions};
#[cfg(test)]
pub(super) use self::nodes::nodes_of;
pub(super) use self::nodes::{
    FAILING, FailingChecks, NO_NODES, NODES_PATH, failing_checks, node, nodes, nodes_index,
};
pub(super) use self::objects::{AUTHORITY_PATH, AUTOPILOT_PATH, ObjectReader, object_paths};
