//! Takes a change back, or previews that on a copy of the state. Runs on the leader.

use std::sync::Arc;

use model::backend::ByteStream;
use model::command::{Command, Outcome};
use model::rpc::{Request, RpcError};
use model::undo::{
    RecoveryV1, SavedFile, SnapshotPart, UndoAction, UndoCommandV1, UndoEventV1, UndoKindV1,
    UndoReportV1,
};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use state::State;

use super::files::filed_event;
use crate::acl::UndoCaller;
use crate::consensus::{Proposal, StagedState};
use crate::endpoint::family::acl::actor;
use crate::endpoint::family::diagnosis::on_thread;
use crate::endpoint::{Endpoint, rejected};

/// The index of the log entry, and what it has changed. For a preview, the index is that of the state.
type RunResult = Result<(LogIndex, UndoReportV1), RpcError>;

/// One request to change something.
pub(super) struct UndoRun<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) request: &'a Request,
    pub(super) caller: UndoCaller,
    pub(super) is_preview: bool,
}

impl UndoRun<'_> {
    /// `body` is that of the request.
    pub(super) async fn action(&self, action: &UndoAction, body: ByteStream) -> RunResult {
        match action {
            UndoAction::TakeBack(index) => self.take_back(*index).await,
            UndoAction::RollBack(rollback) => {
                self.command(&self.request.namespace, UndoCommandV1::RollBack(rollback.clone()))
                    .await
            }
            UndoAction::Restore { scheduled, part } => {
                self.restore(scheduled.as_ref(), part.as_ref(), body).await
            }
            UndoAction::Erase => {
                self.command(&DEFAULT_NAMESPACE.into(), UndoCommandV1::Erase).await
            }
            UndoAction::EraseKeys(keys) => {
                self.command(&self.request.namespace, UndoCommandV1::EraseKeys(keys.clone())).await
            }
        }
    }

    fn state(&self) -> Arc<State> {
        self.endpoint.parts.consensus.state()
    }

    async fn take_back(&self, index: LogIndex) -> RunResult {
        let state = self.state();
        let filed = filed_event(&state, index);
        let caller = self.caller.clone();
        let find_recent = move || {
            let event = state.undo().recent_event(index)?;
            Some(caller.require_keys(&event, &state).map(|()| event))
        };

        match (on_thread(find_recent).await?, filed) {
            (Some(event), _) => {
                self.command(&event?.namespace, UndoCommandV1::TakeBack(index)).await
            }
            (None, Some(event)) => self.take_back_with_file(&event).await,
            (None, None) => {
                self.caller.subject.clone()?;
                Err(rejected(format!(
                    "nothing is kept that takes back index {index}; muster undo lists what is"
                )))
            }
        }
    }

    async fn take_back_with_file(&self, event: &UndoEventV1) -> RunResult {
        self.caller.require_event(event, &self.state())?;
        let _turn = self.endpoint.undo_turn.acquire().await;
        let file = SavedFile::Undo(event.index);
        let saved = self.endpoint.load_file(self.request, &self.caller, &file).await?;

        let filed = event.clone();
        let current = self.state();
        let (saved, erased) =
            on_thread(move || saved.without_erased_values(&filed, &current)).await?;
        let (index, mut report) = self.bring_back(event, saved).await?;

        report.counts.extend(erased.counts);
        report.counts.sort_by_key(|it| (it.kind, it.effect));
        report.skipped.extend(erased.skipped);
        Ok((index, report))
    }

    /// `saved` is the content of the event's undo file.
    async fn bring_back(&self, event: &UndoEventV1, saved: State) -> RunResult {
        let current = self.state();
        if event.kind == UndoKindV1::Restore {
            return self
                .replace(on_thread(move || saved.without_ended_sessions(&current)).await?)
                .await;
        }
        let caller = self.caller.clone();
        let checked = event.clone();
        let check = move || match checked.kind {
            UndoKindV1::Namespace => {
                caller.require_rows(&checked.namespace, &saved, &current).map(|()| saved)
            }
            _ => Ok(saved),
        };
        let recovery = RecoveryV1::UndoFile { index: event.index, prefix: event.prefix.clone() };
        self.recover(&event.namespace, on_thread(check).await??, recovery).await
    }

    async fn restore(
        &self,
        scheduled: Option<&Name>,
        part: Option<&SnapshotPart>,
        body: ByteStream,
    ) -> RunResult {
        let _turn = self.endpoint.undo_turn.acquire().await;
        let snapshot = match scheduled.cloned().map(SavedFile::Snapshot) {
            Some(file) => self.endpoint.load_file(self.request, &self.caller, &file).await?,
            None => self.endpoint.parts.consensus.read_archive(body).await?,
        };
        let Some(SnapshotPart { namespace, prefix, overwrites }) = part.cloned() else {
            return self.replace(snapshot).await;
        };

        let name = Name::clone(&namespace);
        let cut = move || match prefix {
            _ if !snapshot.has_namespace(&name) => {
                Err(format!("the snapshot has no namespace {name}"))
            }
            None => Ok(snapshot.namespace_part(&name)),
            Some(prefix) => Some(snapshot.prefix_part(&name, &prefix))
                .filter(|part| part.sizes().keys > 0)
                .ok_or_else(|| {
                    format!("the snapshot has no key with this prefix in the namespace {name}")
                }),
        };
        let part = on_thread(cut).await?.map_err(rejected)?;
        self.recover(&namespace, part, RecoveryV1::Snapshot { overwrites }).await
    }

    /// Runs a command that needs no file.
    async fn command(&self, namespace: &Name, command: UndoCommandV1) -> RunResult {
        let namespace = Name::clone(namespace);
        if self.is_preview {
            return self.preview(move |state| state.preview_undo(&namespace, &command)).await;
        }

        let command = Command::UndoV1(Box::new(command));
        let proposal = Proposal {
            namespace,
            retry: None,
            actor: self.actor(),
            reason: Name::default(),
            command,
        };
        report_of(self.endpoint.parts.consensus.propose(proposal).await?)
    }

    /// Adds to a namespace what `part` has in it.
    async fn recover(&self, namespace: &Name, part: State, recovery: RecoveryV1) -> RunResult {
        let namespace = Name::clone(namespace);
        if self.is_preview {
            let now_ms = self.endpoint.parts.clock.wall_ms();
            return self
                .preview(move |state| state.preview_recovery(&namespace, &part, &recovery, now_ms))
                .await;
        }

        let staged =
            StagedState { state: part, actor: self.actor(), recovery: Some((namespace, recovery)) };
        report_of(self.endpoint.parts.consensus.restore_state(staged).await?)
    }

    /// Replaces all data.
    async fn replace(&self, state: State) -> RunResult {
        let restored = state.clone();
        let compare =
            move |current: &State| Outcome::Undo(Box::new(current.preview_restore(&restored)));
        let (applied, report) = self.preview(compare).await?;
        if self.is_preview {
            return Ok((applied, report));
        }

        let staged = StagedState { state, actor: self.actor(), recovery: None };
        let (index, _) = self.endpoint.parts.consensus.restore_state(staged).await?;
        Ok((index, report))
    }

    async fn preview(&self, outcome: impl FnOnce(&State) -> Outcome + Send + 'static) -> RunResult {
        let state = self.state();
        report_of(on_thread(move || (state.applied(), outcome(&state))).await?)
    }

    fn actor(&self) -> Name {
        self.caller.subject.as_ref().map(actor).unwrap_or_default()
    }
}

fn report_of((index, outcome): (LogIndex, Outcome)) -> RunResult {
    match outcome {
        Outcome::Rejected(rejection) => Err(RpcError::Rejected(rejection)),
        Outcome::Undo(report) => Ok((index, *report)),
        _ => Ok((index, UndoReportV1::default())),
    }
}
