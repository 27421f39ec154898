//! Applies the command for znodes, and keeps ZooKeeper's sessions. `steps` changes the tree.

mod steps;

use std::sync::Arc;

use model::command::Outcome;
use model::history::TopicV1;
use model::row::{ClientKindV1, LeaseKeyV1, ZnodeSessionV1};
use model::znode::{
    SessionErrorV1, SessionTicketV1, WriteOutcomeV1, ZnodeCommandV1, ZnodeOutcomeV1,
};
use model::{AclId, LogIndex, Name};

use self::steps::ZnodeWriter;
use super::ApplyContext;
use crate::change::Table;
use crate::intern::Interner;
use crate::state::Space;
use crate::table::disposable_from;
use crate::versions;

/// The id of a session is the index of its first log entry with this bit. ZooKeeper's tools take the
/// top byte for the number of a server.
const SESSION_ID_BIT: u64 = 1 << 56;

/// Ends all sessions in restored tables. Their clients may still run, and would not notice that the
/// restore has deleted or brought back their ephemeral znodes.
pub(super) fn end_restored_sessions(
    restored: &mut Space,
    names: &Interner,
    index: LogIndex,
    now_ms: u64,
) {
    let leases = restored.clients.leases.of_kind(ClientKindV1::ZooKeeper, None);
    let keys: Vec<LeaseKeyV1> = leases.map(|lease| lease.key).collect();
    let mut context = ApplyContext::new(restored, names, Name::default(), index, now_ms);
    for key in keys {
        context.end_client_lease(key);
    }
    context.remove_vacated();
}

impl ApplyContext<'_> {
    pub(super) fn znodes(
        &mut self,
        command: &ZnodeCommandV1,
        wall_ms: u64,
        version: u32,
    ) -> Outcome {
        let outcome = match command {
            ZnodeCommandV1::Open { timeout_ms, password_hash, owner } => {
                self.enable_history(TopicV1::Znodes, self.space.last_change(TopicV1::Znodes));
                let (id, password_hash) = (SESSION_ID_BIT | self.index.0, *password_hash);
                let new = ZnodeSessionV1 { id, password_hash, generation: 0, next_write: 0 };
                Ok(self.attach_session(new, *timeout_ms, *owner))
            }
            ZnodeCommandV1::Attach { id, timeout_ms, password_hash, owner } => {
                let found = self.space.znodes.session(*id).copied();
                let found = found.filter(|session| session.password_hash == *password_hash);
                let found = found.ok_or(SessionErrorV1::Expired);
                found.map(|session| self.attach_session(session, *timeout_ms, *owner))
            }
            ZnodeCommandV1::Close(ticket) => self.session_of(*ticket).map(|session| {
                self.end_client_lease(LeaseKeyV1::zookeeper(session.id));
                ZnodeOutcomeV1::Closed
            }),
            ZnodeCommandV1::Write { session, number, caller, steps } => {
                self.count_write(*session, *number).map(|()| {
                    let writer = ZnodeWriter { session: session.id, caller, wall_ms };
                    let results = self.write_znodes(&writer, steps);
                    let revision = self.space.revision(TopicV1::Znodes);
                    ZnodeOutcomeV1::Written(WriteOutcomeV1 { revision, results })
                })
            }
            ZnodeCommandV1::Import(znodes) => Ok(ZnodeOutcomeV1::Imported(
                self.import_znodes(znodes, version >= versions::IMPORT_KEEPS_NUMBERS),
            )),
            ZnodeCommandV1::Bind(ticket, login) => self.session_of(*ticket).map(|session| {
                self.space.znodes_mut().logins.insert(session.id, *login);
                ZnodeOutcomeV1::Attached(*ticket)
            }),
            ZnodeCommandV1::Reap(znodes) => {
                znodes.iter().for_each(|(path, seen)| self.reap_znode(path, *seen));
                return Outcome::Done;
            }
        };
        Outcome::Znode(Box::new(outcome.unwrap_or_else(ZnodeOutcomeV1::Lost)))
    }

    /// Stores a session for its next connection. Storing the lease restarts its timer.
    fn attach_session(
        &mut self,
        session: ZnodeSessionV1,
        ttl_ms: u64,
        owner: Option<AclId>,
    ) -> ZnodeOutcomeV1 {
        let (id, generation) = (session.id, session.generation.wrapping_add(1));
        self.grant_client_lease(LeaseKeyV1::zookeeper(id), ttl_ms, 0, owner);
        let after = ZnodeSessionV1 { generation, next_write: 0, ..session };
        let before = self.space.znodes_mut().sessions.insert(id, after);
        self.changed(before.map(Arc::new), Some(Arc::new(after)));
        ZnodeOutcomeV1::Attached(SessionTicketV1 { id, generation })
    }

    fn session_of(&self, ticket: SessionTicketV1) -> Result<ZnodeSessionV1, SessionErrorV1> {
        match self.space.znodes.session(ticket.id) {
            None => Err(SessionErrorV1::Expired),
            Some(session) if session.generation != ticket.generation => Err(SessionErrorV1::Moved),
            Some(session) => Ok(*session),
        }
    }

    /// Uses up the number of a write. This is not listed as a change, because no read depends on it,
    /// and the outcome already says whether the number was right.
    fn count_write(&mut self, ticket: SessionTicketV1, number: u64) -> Result<(), SessionErrorV1> {
        if self.session_of(ticket)?.next_write != number {
            return Err(SessionErrorV1::OutOfOrder);
        }
        if let Some(session) = self.space.znodes_mut().sessions.get_mut(&ticket.id) {
            session.next_write = number.wrapping_add(1);
        }
        Ok(())
    }

    /// Removes a session whose lease has ended, and its ephemeral znodes.
    pub(super) fn remove_znode_session(&mut self, id: u64) {
        let tree = &self.space.znodes;
        let owned = tree.ephemerals_of(id).filter_map(|it| tree.get(str::from_utf8(it).ok()?));
        let owned: Vec<_> = owned.cloned().collect();
        for row in owned {
            self.remove_znode(&row.path(), row);
            self.raise(Table::Znodes);
        }
        self.space.znodes_mut().logins.remove(&id);
        let before = self.space.znodes_mut().sessions.remove(&id);
        self.raise(Table::ZnodeSessions);
        self.list_change(before.map(Arc::new), None, None);
    }

    fn reap_znode(&mut self, path: &str, seen: LogIndex) {
        let Some(row) = self.space.znodes.get(path).cloned() else { return };
        let stat = row.stat();
        if disposable_from(&stat).is_some() && stat.modify_index.max(stat.children_index) <= seen {
            self.remove_znode(path, row);
            self.raise(Table::Znodes);
        }
    }
}
