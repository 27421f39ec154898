//! The members that an earlier run of this node knew.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use model::NodeId;
use serde::{Deserialize, Serialize};

use crate::wire::identity::Id;

/// The addresses and ids of members, as they are saved. An address may belong to another machine by
/// the next start, so it counts only if one of these ids answers there.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct KnownPeers {
    /// Their gossip addresses.
    pub(crate) members: Vec<SocketAddr>,
    /// The id of the node at each address. Files of releases up to 0.4.0 have none, so any node may
    /// answer at their addresses.
    #[serde(default)]
    pub(crate) ids: BTreeMap<SocketAddr, NodeId>,
}

impl KnownPeers {
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether one of the members had this id, at whichever address.
    pub(super) fn has_id(&self, node: NodeId) -> bool {
        self.ids.values().any(|id| *id == node)
    }
}

impl FromIterator<Id> for KnownPeers {
    fn from_iter<T: IntoIterator<Item = Id>>(members: T) -> Self {
        let ids: BTreeMap<_, _> = members.into_iter().map(|id| (id.addr, id.node)).collect();
        Self { members: ids.keys().copied().collect(), ids }
    }
}
