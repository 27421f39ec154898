//! Tests of undo.

mod keys;
mod namespaces;
mod properties;
mod reach;

use std::collections::BTreeMap;

use model::LogIndex;
use model::command::{Command, EnvelopeV1, Outcome, Rejection, STATE_VERSION};
use model::undo::{
    EffectV1, PastPointV1, RecoveryV1, RollbackV1, UndoCommandV1, UndoEventV1, UndoReportV1,
    UndoSettingsV1,
};

use super::fixture::{Machine, bytes, envelope};
use super::restore::{commit, pieces};
use crate::snapshot::{SnapshotLoader, dump};
use crate::{State, apply};

/// The undo files that a server has saved, by their indexes.
type UndoFiles = BTreeMap<LogIndex, State>;

impl Machine {
    pub(super) fn with_undo() -> Self {
        let mut machine = Self::default();
        machine.run(Command::StateVersionV1(STATE_VERSION));
        machine
    }

    pub(super) fn run_there(&mut self, namespace: &str, command: Command) -> Outcome {
        self.index += 1;
        let envelope =
            EnvelopeV1 { namespace: namespace.into(), ..envelope(command, None, self.now_ms) };
        let (outcome, _) = apply(&mut self.state, &[(LogIndex(self.index), envelope)]).remove(0);
        self.state.verify().expect("invariants hold");
        outcome
    }

    /// Applies a command of a leader whose wall clock shows this time.
    pub(super) fn run_at(&mut self, wall_ms: u64, command: Command) {
        self.index += 1;
        let envelope = EnvelopeV1 { wall_ms, ..envelope(command, None, self.now_ms) };
        apply(&mut self.state, &[(LogIndex(self.index), envelope)]);
    }

    /// Applies a command of undo, and checks that its preview says the same.
    fn undo(&mut self, namespace: &str, command: UndoCommandV1) -> Outcome {
        let preview = self.state.preview_undo(&namespace.into(), &command);
        let outcome = self.run_there(namespace, Command::UndoV1(Box::new(command)));
        assert_eq!(outcome, preview);
        outcome
    }

    /// Sends a part of a state in pieces, and adds it to a namespace.
    fn recover(&mut self, namespace: &str, part: State, recovery: RecoveryV1) -> UndoReportV1 {
        report(self.try_to_recover(namespace, part, recovery))
    }

    fn try_to_recover(&mut self, namespace: &str, part: State, recovery: RecoveryV1) -> Outcome {
        part.verify().expect("a valid part");
        let preview = self.state.preview_recovery(&namespace.into(), &part, &recovery);
        let pieces = pieces(&Machine { state: part, ..Machine::default() }, 4_000);
        let command = UndoCommandV1::Recover(commit(&pieces), recovery);
        self.run_all(pieces.into_iter().map(Command::RestoreChunkV1).collect());

        let outcome = self.run_there(namespace, Command::UndoV1(Box::new(command)));
        assert_eq!(outcome, preview);
        outcome
    }

    fn save_files(&mut self, files: &mut UndoFiles) {
        let lost = self.state.take_lost_data().into_iter();
        files.extend(lost.map(|(event, data)| (event.index, data.to_state())));
    }

    /// Takes back an entry as a server does: from the history, or else from its file.
    fn take_back(&mut self, index: LogIndex, files: &UndoFiles) -> Outcome {
        if let Some(event) = self.state.undo().recent_event(index) {
            return self.undo(&event.namespace, UndoCommandV1::TakeBack(index));
        }
        let Some(event) = self.state.undo().filed_events().find(|it| it.index == index).cloned()
        else {
            self.run(Command::TickV1);
            return Outcome::Rejected(Rejection::Other("nothing is kept".into()));
        };

        let (saved, _) = files[&index].clone().without_erased_values(&event, &self.state);
        let recovery = RecoveryV1::UndoFile { index, prefix: event.prefix };
        self.try_to_recover(&event.namespace, saved, recovery)
    }

    /// Returns the last event that has got an undo file, with the content of that.
    pub(super) fn last_file(&mut self) -> (UndoEventV1, State) {
        let (event, data) = self.state.take_lost_data().pop().expect("an undo file");
        (event, data.to_state())
    }

    pub(super) fn undo_with_file(&mut self, (event, saved): (UndoEventV1, State)) -> UndoReportV1 {
        let recovery = RecoveryV1::UndoFile { index: event.index, prefix: event.prefix };
        self.recover(&event.namespace, saved, recovery)
    }

    /// Continues with the state of a snapshot, as after a restart.
    pub(super) fn reload(&mut self) {
        let mut loader = SnapshotLoader::new();
        dump(&self.state).for_each(|block| loader.push(&block).expect("a block"));
        self.state = loader.finish().expect("a state");
    }

    fn value(&self, namespace: &str, key: &str) -> Option<String> {
        let row = self.state.kv(namespace, key.as_bytes())?;
        Some(String::from_utf8_lossy(&row.value).into_owned())
    }
}

fn roll_back(key: &str, to: PastPointV1) -> UndoCommandV1 {
    UndoCommandV1::RollBack(RollbackV1 {
        key: bytes(key),
        is_prefix: key.ends_with('/'),
        to,
        cas: None,
    })
}

fn limit(history_bytes_max: u64) -> UndoCommandV1 {
    UndoCommandV1::Configure(UndoSettingsV1 { is_enabled: true, history_bytes_max })
}

fn report(outcome: Outcome) -> UndoReportV1 {
    match outcome {
        Outcome::Undo(report) => *report,
        other => panic!("{other:?}"),
    }
}

fn skipped(report: &UndoReportV1) -> Vec<(&str, EffectV1)> {
    report
        .skipped
        .iter()
        .map(|item| (str::from_utf8(&item.name).expect("text"), item.effect))
        .collect()
}
