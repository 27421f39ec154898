//! Creates and ends sessions. When a session ends, its keys are released or deleted, and its
//! prepared queries are deleted.

use std::sync::Arc;

use bytes::Bytes;
use model::command::{Outcome, Rejection};
use model::row::{SessionBehavior, SessionV1, Status};
use model::{Name, SessionId};

use super::ApplyContext;
use crate::fold::fold;
use crate::versions;

/// Maximum effective lock-delay in milliseconds. As in Consul, a session can be created with a
/// longer lock-delay, but the delay is shortened to this maximum when it starts.
pub(crate) const LOCK_DELAY_MS_MAX: u64 = 60_000;

impl ApplyContext<'_> {
    pub(super) fn session_create(
        &mut self,
        session: &SessionV1,
        version: u32,
    ) -> Result<Outcome, Rejection> {
        if self.space.sessions.get(session.id).is_some() {
            return Err(Rejection::Other(format!("session {} exists already", session.id)));
        }
        let node = fold(&session.node);
        let needs_node = version < versions::SESSIONS_WITHOUT_NODE || !session.lives_by_ttl();
        if needs_node && self.space.nodes.get(&node).is_none() {
            return Err(Rejection::SessionNode);
        }
        for id in session.check_ids() {
            match self.space.checks.get(&node, &fold(id)) {
                None => return Err(Rejection::SessionCheck(id.to_string())),
                Some(check) if check.status == Status::Critical => {
                    return Err(Rejection::SessionCheckCritical(id.to_string()));
                }
                Some(_) => {}
            }
        }
        let (create_index, modify_index) = (self.index, self.index);
        let row = self.interned(SessionV1 { create_index, modify_index, ..session.clone() });
        self.space.sessions.put(Arc::clone(&row));
        self.changed(None, Some(row));
        Ok(Outcome::Done)
    }

    /// Removes a session with its prepared queries, and releases or deletes its keys. No session
    /// can lock these keys until the lock-delay is over. Does nothing if the session does not
    /// exist.
    pub(super) fn end_session(&mut self, id: SessionId) {
        let Some(session) = self.space.sessions.remove(id) else { return };
        self.changed(Some(Arc::clone(&session)), None);
        self.leave_all_queues(id);

        let keys: Vec<Bytes> = self.space.kv.held_by(id).cloned().collect();
        let delay_ms = lock_delay_ms(&session);
        for key in &keys {
            match session.behavior {
                SessionBehavior::Release => self.release_key(key),
                SessionBehavior::Delete => self.delete_key(key),
            }
            if delay_ms > 0 {
                let until_ms = self.now_ms.saturating_add(delay_ms);
                self.space.lock_delays.put(key.clone(), until_ms);
            }
        }
        self.delete_queries_of_session(id);
        self.free_leased_node(&fold(&session.node));
    }

    /// Ends the sessions that depend on a check.
    pub(super) fn end_sessions_of_check(&mut self, node: &Name, check: &Name) {
        let ids: Vec<SessionId> = self.space.sessions.on_check(node, check).collect();
        ids.into_iter().for_each(|id| self.end_session(id));
    }

    /// Ends the sessions of a node.
    pub(super) fn end_sessions_of_node(&mut self, node: &Name) {
        let ids: Vec<SessionId> = self.space.sessions.on_node(node).map(|row| row.id).collect();
        ids.into_iter().for_each(|id| self.end_session(id));
    }
}

/// Returns the time in milliseconds for which the keys of a session cannot be locked after its end.
pub(super) fn lock_delay_ms(session: &SessionV1) -> u64 {
    // Round up, so that a short delay does not become zero.
    session.lock_delay_ns.div_ceil(1_000_000).min(LOCK_DELAY_MS_MAX)
}
