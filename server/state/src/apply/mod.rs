//! Applies log entries. Each entry results in an outcome and a list of the changes it made.
//!
//! Invariant: the result depends only on the state and the entries. A rejected command changes no
//! table and no index. Most commands check all their conditions before their first write. Writes to
//! access control and to the configuration centre are undone if a later condition fails.

mod acl;
mod address_drains;
mod appconfig;
mod catalog;
mod clients;
mod cluster;
mod condition;
mod config_entry;
mod coordinate;
mod etcd_auth;
mod expiry;
mod history;
mod kv;
mod lease;
mod live_nodes;
mod lock_delay;
mod lock_queue;
mod migration;
mod namespace;
mod node_copies;
mod prepared_query;
mod primary;
mod range_txn;
mod register;
mod removed_service;
mod restore;
mod restored_locks;
mod session;
mod session_checks;
mod traffic;
mod txn;
mod undo;
mod znodes;

use std::sync::Arc;

use model::command::{AclCommandV1, Command, EnvelopeV1, Outcome, Rejection};
use model::history::HistoryCommandV1;
use model::row::InstanceDetailsV1;
use model::{DEFAULT_NAMESPACE, LeaseId, LogIndex, Name};

pub use self::clients::{ChangeVerdict, StatementVerdict};
pub(crate) use self::clients::{judge, judge_statement};
pub(crate) use self::primary::restore as restore_periods;
pub(crate) use self::restore::RestoreEntry;
use crate::change::{Change, Changes, RaisedIndexes, Row, Table};
use crate::hash::{RunningHash, encoded_content};
use crate::intern::Interner;
use crate::retries::{KeptOutcome, RetryDecision};
use crate::state::{Space, State};
use crate::table::TableRecord;

/// Applies entries in order, each given with its position in the Raft log. Returns the outcome and
/// the changes of each.
///
/// # Panics
/// If the index of an entry is not above the previous index. In that case, the log was delivered
/// incorrectly, and continuing would damage the state further.
pub fn apply(state: &mut State, batch: &[(LogIndex, EnvelopeV1)]) -> Vec<(Outcome, Changes)> {
    batch.iter().map(|(position, envelope)| apply_one(state, *position, envelope)).collect()
}

fn apply_one(state: &mut State, position: LogIndex, envelope: &EnvelopeV1) -> (Outcome, Changes) {
    let index = LogIndex(position.0.saturating_add(state.index_offset));
    assert!(
        index > state.applied,
        "log entry {index} was given after {} had been applied",
        state.applied
    );
    state.applied = index;
    // Cluster time never goes back, whatever timestamp a leader sends.
    state.cluster_time_ms = state.cluster_time_ms.max(envelope.cluster_time_ms);
    state.retries.expire(state.cluster_time_ms);
    let expired = state.expire_stage();

    let decision = match &envelope.retry {
        None => RetryDecision::Apply,
        Some(retry) => state.retries.admit(retry, state.cluster_time_ms),
    };
    let is_new = decision == RetryDecision::Apply;
    let (outcome, changes) = match decision {
        RetryDecision::Answer(outcome) => (outcome, Vec::new()),
        RetryDecision::Apply => match &envelope.command {
            Command::IfIndexV1(seen, command) => {
                condition::apply_if(state, envelope, *seen, command)
            }
            _ => run_for_undo(state, index, envelope),
        },
    };
    let mut content = encoded_content(&outcome);
    // The leader makes such a command again, with the same stamp.
    let is_outdated =
        matches!(&outcome, Outcome::Rejected(Rejection::AppConfig(why)) if why.is_outdated());
    if let Some(retry) = envelope.retry.as_ref().filter(|_| is_new && !is_outdated) {
        state.retries.record(retry, KeptOutcome::new(&outcome, &content));
    }

    let mut hash = RunningHash::new(state.hash);
    hash.number(index.0);
    hash.number(state.cluster_time_ms);
    hash.outcome(&outcome, &content);
    if let Some(id) = expired {
        hash.bytes(&id.0);
    }
    for change in &changes {
        hash.change(change, &mut content);
    }
    if !changes.is_empty() {
        state.space(&envelope.namespace).history.hash(&mut hash);
        if state.undo.is_on() {
            hash.number(state.undo.bytes());
        }
        if state.timeline.bytes() > 0 {
            hash.number(state.timeline.bytes());
        }
    }
    match &envelope.command {
        Command::StateVersionV1(_)
        | Command::AutopilotV1(_)
        | Command::ConnectCaSeedV1(_)
        | Command::PrimaryV1(_)
        | Command::ConnectCaRenewV1(..)
        | Command::AclV1(AclCommandV1::Bootstrap { .. } | AclCommandV1::RecordSecret { .. }) => {
            cluster::hash(state, &mut hash);
        }
        Command::RestoreChunkV1(chunk) => hash.bytes(&chunk.bytes),
        Command::RestoreCommitV1(commit) => hash.bytes(&commit.sha256),
        Command::RestoreAbortV1(id) => hash.bytes(&id.0),
        _ => {}
    }
    state.hash = hash.value();
    (outcome, changes)
}

/// Runs a command, and records its events and what is needed to take it back.
fn run_for_undo(state: &mut State, index: LogIndex, envelope: &EnvelopeV1) -> (Outcome, Changes) {
    let before = state.copy_for_undo(envelope);
    let epoch = state.epoch;
    let (outcome, changes) = run(state, index, envelope);
    state.mark_time(envelope.wall_ms);
    state.record_timeline(envelope, &changes, epoch);
    state.record_for_undo(envelope, &changes, before);
    state.record_implied_erasures(envelope, &outcome);
    (outcome, changes)
}

fn run(state: &mut State, index: LogIndex, envelope: &EnvelopeV1) -> (Outcome, Changes) {
    if matches!(envelope.command, Command::AclV1(_) | Command::ConfigEntryV1(_))
        && let Err(rejection) = primary::admit(state, &envelope.command)
    {
        return silent(Err(rejection));
    }

    match &envelope.command {
        Command::PrimaryV1(command) => return primary::apply(state, index, command),
        Command::TickV1 => return (Outcome::Done, address_drains::follow_all(state, envelope)),
        // Reaping tombstones raises no index and wakes no blocking read. The leader's timer
        // triggers it for all servers.
        Command::TombstoneReapV1(up_to) => {
            let names: Vec<Name> = state.spaces.keys().cloned().collect();
            for name in names {
                if let Some(space) = state.spaces.get_mut(&name) {
                    Arc::make_mut(space).tombstones.reap(*up_to);
                }
            }
            return (Outcome::Done, Vec::new());
        }
        Command::StateVersionV1(version) => return cluster::raise(state, *version),
        Command::AutopilotV1(command) => return cluster::autopilot(state, index, command),
        Command::ConnectCaSeedV1(made) => return cluster::connect(state, index, made),
        Command::ConnectCaRenewV1(seen, roots) => {
            return cluster::renew(state, index, *seen, roots);
        }
        Command::NamespaceV1(command) => return namespace::apply(state, index, command),
        Command::UndoV1(command) => {
            let (outcome, mut changes) = undo::apply(state, envelope, command);
            if !changes.is_empty() {
                address_drains::follow(state, envelope, &mut changes);
            }
            node_copies::update_index(state, &changes);
            return (outcome, changes);
        }
        Command::RestoreChunkV1(chunk) => return silent(state.stage_piece(chunk)),
        // A restore replaces all tables, so it lists no changes. It starts a new epoch, which wakes
        // all blocking reads.
        Command::RestoreCommitV1(commit) => return silent(state.restore(commit, index, envelope)),
        Command::HistoryV1(HistoryCommandV1::ContinueAbove(_, revision)) => {
            return match state.begin_migration(*revision) {
                Ok(()) => in_namespace(state, state.applied, envelope),
                refused => silent(refused),
            };
        }
        Command::RestoreAbortV1(id) => {
            state.abort_restore(*id);
            return (Outcome::Done, Vec::new());
        }
        Command::AclV1(AclCommandV1::Bootstrap { reset, .. }) => {
            return acl::bootstrap(state, index, envelope, *reset);
        }
        Command::AclV1(AclCommandV1::RecordSecret { hash, epoch }) => {
            acl::record_secret(state, *hash, *epoch);
            return (Outcome::Done, Vec::new());
        }
        _ => {}
    }

    let (outcome, mut changes) = in_namespace(state, index, envelope);
    if &*envelope.namespace == DEFAULT_NAMESPACE && !state.copies_by_node.is_empty() {
        node_copies::follow_originals(state, envelope, &mut changes);
    }
    if !matches!(outcome, Outcome::Rejected(_)) {
        address_drains::follow(state, envelope, &mut changes);
    }
    node_copies::update_index(state, &changes);
    (outcome, changes)
}

/// Applies a command that only changes the tables of its namespace.
fn in_namespace(state: &mut State, index: LogIndex, envelope: &EnvelopeV1) -> (Outcome, Changes) {
    let original = match node_copies::needed_copy(state, envelope) {
        Ok(original) => original,
        Err(rejection) => return silent(Err(rejection)),
    };

    let now_ms = state.cluster_time_ms;
    let mut namespace = Name::clone(&envelope.namespace);
    if let Some((known, space)) = state.spaces.get_key_value_mut(&envelope.namespace) {
        let namespace = Name::clone(known);
        let space = Arc::make_mut(space);
        let work = ApplyContext::new(space, &state.names, namespace, index, now_ms);
        return match original {
            Some(original) => work.command_with_copy(&original, envelope, state.version),
            None => work.command(envelope, state.version),
        };
    }
    if &*namespace != DEFAULT_NAMESPACE {
        return silent(Err(Rejection::missing_namespace(&namespace)));
    }
    let mut space = Space::default();
    state.names.name(&mut namespace);
    let work = ApplyContext::new(&mut space, &state.names, Name::clone(&namespace), index, now_ms);
    let done = work.command(envelope, state.version);
    if space.touched() {
        state.spaces.insert(namespace, Arc::new(space));
    }
    done
}

fn silent(done: Result<(), Rejection>) -> (Outcome, Changes) {
    (done.map_or_else(Outcome::Rejected, |()| Outcome::Done), Vec::new())
}

/// Context for applying one entry to one namespace.
struct ApplyContext<'a> {
    space: &'a mut Space,
    names: &'a Interner,
    namespace: Name,
    index: LogIndex,
    now_ms: u64,
    changes: Changes,
    /// Catalog leases to which nothing belongs any more. They end after the command.
    empty_leases: Vec<LeaseId>,
    /// Details that were removed or moved to another lease. Their leases and nodes may be empty now.
    left_details: Vec<Arc<InstanceDetailsV1>>,
}

impl<'a> ApplyContext<'a> {
    fn new(
        space: &'a mut Space,
        names: &'a Interner,
        namespace: Name,
        index: LogIndex,
        now_ms: u64,
    ) -> Self {
        let (changes, empty_leases) = (Vec::new(), Vec::new());
        Self {
            space,
            names,
            namespace,
            index,
            now_ms,
            changes,
            empty_leases,
            left_details: Vec::new(),
        }
    }

    fn command(mut self, envelope: &EnvelopeV1, version: u32) -> (Outcome, Changes) {
        let outcome = self.run_command(envelope, version).unwrap_or_else(Outcome::Rejected);
        (outcome, self.finish(envelope, version))
    }

    fn run_command(&mut self, envelope: &EnvelopeV1, version: u32) -> Result<Outcome, Rejection> {
        self.space.lock_delays.expire(self.now_ms);
        self.space.marked_delays.expire(self.now_ms);
        match &envelope.command {
            Command::RegisterV1(register) => self.register(register),
            Command::DeregisterV1(deregister) => self.deregister(deregister),
            Command::NodeWriteV1(write) => self.node_write(write),
            Command::KvV1(command) => self.kv(command),
            Command::SessionCreateV1(session) => self.session_create(session, version),
            Command::MarkedSessionCreateV1(session) => self.marked_session_create(session, version),
            Command::SessionDestroyV1(id) => {
                self.end_session(*id);
                Ok(Outcome::Done)
            }
            Command::TxnV1(ops) => Ok(self.transaction(ops)),
            Command::CoordinatesV1(rows) => {
                rows.iter().for_each(|row| self.put_coordinate(row));
                Ok(Outcome::Done)
            }
            Command::PreparedQueryV1(command) => self.prepared_query(command),
            Command::AclV1(command) => self.acl(command, version),
            Command::EtcdAuthV1(command) => self.etcd_auth(command),
            Command::ServiceCaV1(row) => Ok(self.service_ca(row)),
            Command::ConfigEntryV1(command) => Ok(self.config_entry(command)),
            Command::LeaseV1(command) => self.lease(command),
            Command::DeregisterEverywhereV1(gone) => self.deregister_everywhere(gone),
            Command::RangeTxnV1(txn) => self.range_txn(txn),
            Command::TrafficV1(command) => self.traffic(command),
            Command::HistoryV1(command) => self.history(*command),
            Command::ClientLeaseV1(command) => Ok(self.client_lease(command)),
            Command::InstancesV1(command) => Ok(self.instances(command, envelope.wall_ms, version)),
            Command::InstancesV2(command) => {
                Ok(self.instance_statements(command, envelope.wall_ms, version))
            }
            Command::ZnodeV1(command) => Ok(self.znodes(command, envelope.wall_ms, version)),
            Command::AppConfigV1(command) => self.appconfig(command, envelope.wall_ms, version),
            Command::RemoveExpiredV1 => Ok(self.remove_expired(version)),
            Command::TombstoneReapV1(_)
            | Command::TickV1
            | Command::StateVersionV1(_)
            | Command::AutopilotV1(_)
            | Command::ConnectCaSeedV1(_)
            | Command::ConnectCaRenewV1(..)
            | Command::NamespaceV1(_)
            | Command::PrimaryV1(_)
            | Command::UndoV1(_)
            | Command::IfIndexV1(..)
            | Command::RestoreChunkV1(_)
            | Command::RestoreCommitV1(_)
            | Command::RestoreAbortV1(_) => Ok(Outcome::Done),
        }
    }

    /// Does what follows from the changes so far, and returns all changes.
    fn finish(mut self, envelope: &EnvelopeV1, version: u32) -> Changes {
        if version >= crate::versions::SESSION_CHECKS {
            self.update_session_checks();
        }
        self.end_empty_leases();
        if !self.left_details.is_empty() {
            self.remove_vacated();
        }
        if !self.space.node_copies.is_empty() {
            self.remove_unused_copies();
        }
        if !self.space.lock_waiters.is_empty() {
            self.pass_freed_locks();
        }
        if self.space.appconfig.has_bindings() {
            self.release_bound_keys(envelope, version);
        }
        if self.space.history.is_on() && !self.changes.is_empty() {
            Arc::make_mut(&mut self.space.history).record(
                &self.changes,
                self.index,
                self.now_ms,
                version,
            );
        }
        self.changes
    }

    fn raise(&mut self, table: Table) {
        self.space.indexes.raise(table, self.index);
    }

    /// Returns the row as tables store it, with names that it shares with other rows.
    fn interned<R>(&self, row: R) -> Arc<R>
    where
        Arc<R>: TableRecord,
    {
        let mut row = Arc::new(row);
        row.intern(self.names);
        row
    }

    /// Adds a row to the list of changes, and raises the index of its table. `before` is `None` for
    /// a new row, and `after` is `None` for a deleted row.
    fn changed<R: Into<Row>>(&mut self, before: Option<R>, after: Option<R>) {
        if let Some(table) = self.list_change(before, after, None) {
            self.raise(table);
        }
    }

    /// Like [`Self::changed`], for callers that raise the indexes themselves. Returns the table of
    /// the row.
    fn list_change<R: Into<Row>>(
        &mut self,
        before: Option<R>,
        after: Option<R>,
        raised: Option<RaisedIndexes>,
    ) -> Option<Table> {
        let (before, after) = (before.map(Into::into), after.map(Into::into));
        let table = after.as_ref().or(before.as_ref())?.table();
        self.changes.push(Change {
            namespace: Name::clone(&self.namespace),
            index: self.index,
            table,
            before,
            after,
            raised: raised.map(Box::new),
        });
        Some(table)
    }
}
