//! The marks of sessions.

use std::sync::Arc;

use imbl::OrdMap;
use model::row::SessionMarkV1;
use model::{LogIndex, SessionId};

use super::record::{Rows, TableRecord, extension_bytes};
use crate::hash::RunningHash;
use crate::state::Space;

/// Rows by the id of their session.
pub(crate) type SessionMarks = OrdMap<SessionId, Arc<SessionMarkV1>>;

impl TableRecord for Arc<SessionMarkV1> {
    fn type_name(&self) -> &'static str {
        "SessionMark"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(&self.session.0);
    }

    fn snapshot_bytes(&self) -> usize {
        32 + extension_bytes(&self.extensions)
    }

    fn cap_indexes(&mut self, _cap: LogIndex) {}

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        space.sessions.get(self.session).map(drop).ok_or("a missing session is marked")
    }

    fn put(self, space: &mut Space) -> bool {
        space.session_marks.insert(self.session, self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.session_marks.clone().into_iter().map(|(_, row)| row.into()))
    }

    fn verify(space: &Space) -> Result<(), String> {
        let mut rows = space.session_marks.values();
        rows.try_for_each(|row| row.admit(space).map_err(|what| format!("{what}: {}", row.session)))
    }
}
