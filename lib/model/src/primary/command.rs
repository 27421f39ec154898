//! The changes of a datacenter's part in replication.

use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::id::{AclId, LogIndex, Name};
use crate::row::{CopyRecordV1, GroupProgressV1, ObjectGroupV1, PeriodId, PrimaryChoiceV1};

/// The rejection of a change of a global object during a handover. It is a replicated outcome, so it must
/// not change.
pub const HANDING_OVER: &str = "the primary datacenter is handing its role over to another one; if this \
                                lasts, repeat `muster operator primary promote` there";

/// Body of [`Command::PrimaryV1`]. The first such command puts the objects that exist by then into a
/// period of their own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PrimaryCommandV1 {
    /// End the open period, and begin another one if this datacenter is the primary one.
    Turn {
        /// Id of the next period. Also the source of the first period's id, if the state has no other.
        id: PeriodId,
        /// Whether a period begins.
        is_primary: bool,
        /// The last index of the open period, unless that of this entry is lower.
        after: LogIndex,
    },
    /// Store a choice, unless the stored one is at least as high, and turn to the role that it gives.
    Choose {
        /// The choice.
        choice: PrimaryChoiceV1,
        /// As in [`Self::Turn`].
        id: PeriodId,
        /// Whether the choice names this datacenter.
        is_primary: bool,
    },
    /// End the open period, and reject changes of global objects until a choice is stored.
    HandOver {
        /// The choice that the next primary datacenter is about to make.
        next: PrimaryChoiceV1,
        /// The token with which this datacenter will replicate, if its settings have none.
        token: Option<AclId>,
    },
    /// Store these records, or remove those that are empty.
    Records(Vec<CopyRecordV1>),
    /// Complete a round of replication.
    Copied(Vec<(ObjectGroupV1, GroupProgressV1)>),
    /// Set [`trusted_root`](crate::row::PrimaryStateV1::trusted_root).
    TrustedRoot(Option<(Name, u64)>),
}

impl From<PrimaryCommandV1> for Command {
    fn from(command: PrimaryCommandV1) -> Self {
        Command::PrimaryV1(Box::new(command))
    }
}
