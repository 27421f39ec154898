//! The copy of an agent's node, which a namespace has while the node has something in it.
//!
//! The state machine makes copies by these rules, so they must never change.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::Name;
use crate::row::{AGENT_ABSENT, CheckV1, NODE_MAINTENANCE, SERF_HEALTH, ServiceV1};
use crate::text::case::{fold_str, same};

/// The checks that keep their ids in a copy, because clients look for them.
const WELL_KNOWN: [&str; 3] = [SERF_HEALTH, NODE_MAINTENANCE, AGENT_ABSENT];
/// Beginning of the ids of the other copied checks. It keeps them apart from a team's own.
const PREFIX: &str = "_node:";

/// Content of [`Body::NodeCopies`](crate::rpc::Body::NodeCopies).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCopies {
    /// The namespaces other than `default` in which the node has services or checks, or on request
    /// also sessions.
    pub namespaces: Vec<Name>,
    /// Whether the namespace that the request names exists.
    pub presence: NamespacePresence,
    /// The services of the node in that namespace.
    pub services: Vec<Arc<ServiceV1>>,
    /// The checks of the node in that namespace, including the copied ones.
    pub checks: Vec<Arc<CheckV1>>,
}

/// Whether a namespace exists.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamespacePresence {
    /// It exists.
    #[default]
    Present,
    /// The servers know nothing about it. It may not be created yet, or they may wait for a restore.
    Unknown,
    /// It was deleted.
    Deleted,
}

/// Returns the id that a check of an agent's node has in a copy.
pub fn check_id(original: &Name) -> Name {
    if is_well_known(original) {
        Name::clone(original)
    } else {
        format!("{PREFIX}{original}").into()
    }
}

/// Returns a check of an agent's node as a copy has it. Of the operator's own checks, teams see only
/// the name and the status.
pub fn check(original: &CheckV1) -> CheckV1 {
    if is_well_known(&original.id) {
        return original.clone();
    }
    CheckV1 {
        node: Name::clone(&original.node),
        id: check_id(&original.id),
        name: Name::clone(&original.name),
        status: original.status,
        ..CheckV1::default()
    }
}

/// Whether a copy reserves this id for the checks of the original.
pub fn is_copied_check(id: &str) -> bool {
    is_well_known(id) || fold_str(id).starts_with(PREFIX)
}

fn is_well_known(id: &str) -> bool {
    WELL_KNOWN.iter().any(|known| same(known, id))
}
