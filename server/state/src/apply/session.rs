//! Creates and ends sessions. When a session ends, its keys are released or deleted, and its
//! prepared queries are deleted.

use std::sync::Arc;

use bytes::Bytes;
use model::command::{Outcome, Rejection};
use model::row::{SessionBehavior, SessionMarkV1, SessionV1, Status};
use model::{Name, SessionId};

use super::ApplyContext;
use super::session_checks::follows;
use crate::fold::fold;
use crate::versions;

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
                Some(check) if version >= versions::SESSION_CHECKS && follows(check, session) => {}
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

    pub(super) fn marked_session_create(
        &mut self,
        session: &SessionV1,
        version: u32,
    ) -> Result<Outcome, Rejection> {
        let outcome = self.session_create(session, version)?;

        let mark = Arc::new(SessionMarkV1 { session: session.id, extensions: Vec::new() });
        self.space.session_marks.insert(session.id, Arc::clone(&mark));
        self.changed(None, Some(mark));
        Ok(outcome)
    }

    /// Removes a session with its prepared queries, and releases or deletes its keys. No session
    /// can lock these keys until the lock-delay is over. Does nothing if the session does not
    /// exist.
    pub(super) fn end_session(&mut self, id: SessionId) {
        let Some(session) = self.space.sessions.remove(id) else { return };
        self.changed(Some(Arc::clone(&session)), None);
        self.leave_all_queues(id);

        let keys: Vec<Bytes> = self.space.kv.held_by(id).cloned().collect();
        for key in &keys {
            match session.behavior {
                SessionBehavior::Release => self.release_key(key),
                SessionBehavior::Delete => self.delete_key(key),
            }
            self.start_lock_delay(key, &session);
        }
        if let Some(mark) = self.space.session_marks.remove(&id) {
            self.changed(Some(mark), None);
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
