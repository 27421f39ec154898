//! The recent erasures. Servers and agents read them, and remove the erased values from their disks.

use std::sync::Arc;

use imbl::Vector;
use model::undo::ErasedKeysV1;
use model::{LogIndex, Name};
use serde::{Deserialize, Serialize};

use super::LogPointV1;
use crate::state::State;
use crate::versions;

/// One log entry that has erased something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ErasureV1 {
    at: LogPointV1,
    what: ErasedV1,
}

/// The earlier values that an erasure has dropped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ErasedV1 {
    All,
    /// Those of some keys of this namespace.
    Keys(Name, ErasedKeysV1),
}

/// The recent erasures, oldest first. A clone is O(1).
#[derive(Debug, Clone, Default)]
pub(crate) struct Erasures(Vector<ErasureV1>);

impl Erasures {
    /// Whether the value that a key had before the entry with this index was erased later.
    pub(crate) fn covers(&self, namespace: &str, key: &[u8], index: LogIndex) -> bool {
        let mut later = self.0.iter().rev().take_while(|erasure| erasure.at.index > index);
        later.any(|erasure| match &erasure.what {
            ErasedV1::All => true,
            ErasedV1::Keys(name, keys) => **name == *namespace && keys.contains(key),
        })
    }

    pub(super) fn items(&self) -> impl Iterator<Item = ErasureV1> + Send + use<> {
        self.0.clone().into_iter()
    }

    pub(super) fn load(&mut self, erasure: ErasureV1) {
        self.0.push_back(erasure);
    }
}

impl State {
    pub(crate) fn record_erasure(&mut self, at: LogPointV1, what: ErasedV1) {
        if self.version >= versions::ERASURES {
            Arc::make_mut(&mut self.undo).erasures.0.push_back(ErasureV1 { at, what });
        }
    }
}
