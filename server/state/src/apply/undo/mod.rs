//! Applies the command of undo, and previews it on a copy of the state.
//!
//! Each command makes all its changes in one log entry, with new indexes. It brings back nothing that belongs
//! to a session, a lock or a lease, and its report names what it has skipped.
//!
//! | module | purpose |
//! |---|---|
//! | `erased` | takes erased values out of undo files |
//! | `keys` | returns keys to earlier values |
//! | `namespace` | adds what else a namespace lacks |
//! | `recovery` | adds an undo file, or a part of a snapshot |
//! | `team` | brings back the objects of access control |

mod erased;
mod keys;
mod namespace;
mod recovery;
mod team;

use std::sync::Arc;

use model::command::{Command, EnvelopeV1, Outcome, Rejection};
use model::row::{ClientKindV1, LeaseKeyV1};
use model::undo::{RecoveryV1, UndoCommandV1};
use model::{LogIndex, Name, SessionId};

use self::recovery::recover;
use super::{ApplyContext, silent};
use crate::change::Changes;
use crate::state::{Space, State};
use crate::undo::{ErasedV1, LogPointV1, ReportBuilder, UndoRecords};

pub(super) fn apply(
    state: &mut State,
    envelope: &EnvelopeV1,
    command: &UndoCommandV1,
) -> (Outcome, Changes) {
    let now = LogPointV1 { index: state.applied, wall_ms: envelope.wall_ms };

    match command {
        UndoCommandV1::Configure(settings) => {
            let version = state.version;
            records(state).configure(*settings, now, version);
        }
        UndoCommandV1::Expire => state.expire_undo(now.wall_ms),
        UndoCommandV1::Erase => {
            records(state).erase(now);
            state.record_erasure(now, ErasedV1::All);
        }
        UndoCommandV1::EraseKeys(keys) => {
            if let Err(rejection) = state.admit_erasure(&envelope.namespace, keys) {
                return silent(Err(rejection));
            }
            records(state).erase_keys(&envelope.namespace, keys);
            state.record_erasure(now, ErasedV1::Keys(envelope.namespace.clone(), keys.clone()));
        }
        UndoCommandV1::TakeBack(index) => {
            return run(state, envelope, |work, kept, report| work.take_back(kept, *index, report));
        }
        UndoCommandV1::RollBack(to) => {
            return run(state, envelope, |work, kept, report| work.roll_back(kept, to, report));
        }
        UndoCommandV1::Recover(commit, recovery) => {
            return match state.take_staged(commit) {
                Ok(part) => recover(state, envelope, &part, recovery),
                Err(rejection) => silent(Err(rejection)),
            };
        }
    }
    silent(Ok(()))
}

fn records(state: &mut State) -> &mut UndoRecords {
    Arc::make_mut(&mut state.undo)
}

/// Changes the namespace of the entry. `change` must not fail after its first write.
fn run(
    state: &mut State,
    envelope: &EnvelopeV1,
    change: impl FnOnce(
        &mut ApplyContext<'_>,
        &UndoRecords,
        &mut ReportBuilder,
    ) -> Result<(), Rejection>,
) -> (Outcome, Changes) {
    let name = Name::clone(&envelope.namespace);
    if !state.has_namespace(&name) {
        return silent(Err(Rejection::missing_namespace(&name)));
    }

    let mut space = state.space(&name).clone();
    let now_ms = state.cluster_time_ms;
    let mut work = ApplyContext::new(&mut space, &state.names, name, state.applied, now_ms);
    let mut report = ReportBuilder::default();
    if let Err(rejection) = change(&mut work, &state.undo, &mut report) {
        return silent(Err(rejection));
    }

    let changes = work.finish(envelope, state.version);
    if !changes.is_empty() {
        state.spaces.insert(Name::clone(&envelope.namespace), Arc::new(space));
    }
    (Outcome::Undo(Box::new(report.finish())), changes)
}

impl State {
    /// Returns the outcome that a command would have as the next entry.
    pub fn preview_undo(&self, namespace: &Name, command: &UndoCommandV1) -> Outcome {
        let (mut copy, envelope) = self.next_entry(namespace);
        apply(&mut copy, &envelope, command).0
    }

    /// Like [`State::preview_undo`], for [`UndoCommandV1::Recover`] with the pieces of `part`.
    pub fn preview_recovery(
        &self,
        namespace: &Name,
        part: &State,
        how: &RecoveryV1,
        wall_ms: u64,
    ) -> Outcome {
        let (mut copy, envelope) = self.next_entry(namespace);
        recover(&mut copy, &EnvelopeV1 { wall_ms, ..envelope }, part, how).0
    }

    /// Ends the sessions and the leases of etcd that no longer exist in `current`, as if they had expired.
    /// Their programs have given up their locks.
    pub fn without_ended_sessions(mut self, current: &State) -> State {
        let (_, envelope) = self.next_entry(&Name::default());

        for name in self.namespaces().cloned().collect::<Vec<_>>() {
            let Some(space) = self.spaces.get_mut(&name).map(Arc::make_mut) else { continue };
            let (sessions, leases) = ended_holders(space, current.space(&name));
            let now_ms = self.cluster_time_ms;
            let mut work = ApplyContext::new(space, &self.names, name, self.applied, now_ms);
            sessions.into_iter().for_each(|id| work.end_session(id));
            leases.into_iter().for_each(|key| _ = work.end_client_lease(key));
            work.finish(&envelope, self.version);
        }
        self.copies_by_node = self.index_node_copies();
        self
    }

    fn next_entry(&self, namespace: &Name) -> (State, EnvelopeV1) {
        let envelope = EnvelopeV1 {
            namespace: Name::clone(namespace),
            retry: None,
            actor: Name::default(),
            reason: Name::default(),
            cluster_time_ms: self.cluster_time_ms,
            wall_ms: 0,
            command: Command::TickV1,
        };
        (State { applied: LogIndex(self.applied.0 + 1), ..self.clone() }, envelope)
    }
}

/// Returns the sessions and the leases of etcd that `earlier` has, and `current` lacks.
fn ended_holders(earlier: &Space, current: &Space) -> (Vec<SessionId>, Vec<LeaseKeyV1>) {
    let sessions = earlier.sessions.iter().map(|row| row.id);
    let leases = earlier.clients.leases.of_kind(ClientKindV1::Etcd, None).map(|row| row.key);

    let sessions = sessions.filter(|id| current.sessions.get(*id).is_none());
    let leases = leases.filter(|key| current.clients.leases.get(*key).is_none());
    (sessions.collect(), leases.collect())
}
