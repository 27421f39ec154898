//! Keeps the member tables of all nodes equal.
//!
//! | file | purpose |
//! |---|---|
//! | `dial` | exchanges over streams: whom we contact and why, and what both sides send |
//! | `merge` | merging another node's table into ours |
//! | `own_id` | the questions of a node that has moved, and the loss of its id |
//! | `reconnect` | attempts to reach failed members |

pub(crate) mod dial;
pub(crate) mod merge;
mod own_id;
pub(crate) mod reconnect;

use std::collections::BTreeMap;
use std::time::Duration;

use model::NodeId;

use self::dial::PendingExchange;
use self::own_id::OwnIdClaim;

/// The part of the core that exchanges member tables.
#[derive(Debug, Default)]
pub(crate) struct TableSync {
    /// The exchanges that this node started and that are still open, by token.
    pending: BTreeMap<u64, PendingExchange>,
    last_token: u64,
    pub(crate) own_id: OwnIdClaim,
    /// Earliest time of the next exchange that settles differences between member tables.
    next_sync: Duration,
    /// Number of consecutive digests from other members that differed from ours.
    mismatches: u8,
    /// The member through which this node joined. `None` once this node has also compared its table
    /// with a second member.
    joined: Option<NodeId>,
    /// End of the period in which this node tries to reach more failed members than usual. Set when
    /// some failed members have returned.
    heal_until: Option<Duration>,
    /// Lamport time of the latest heal wave in which this node took part. A heal wave is a
    /// broadcast that makes all members try to reach failed ones.
    last_heal: u64,
    /// When this node next tries to reach failed members by datagram, and when it next tries one of
    /// them over a stream.
    next_round: Duration,
    next_stream: Duration,
}

impl TableSync {
    /// Returns whether the last digest that another member sent differed from ours.
    pub(crate) fn differs(&self) -> bool {
        self.mismatches > 0
    }
}
