//! Tests of undo.

mod keys;
mod namespaces;
mod properties;

use model::LogIndex;
use model::command::{Command, EnvelopeV1, Outcome, STATE_VERSION};
use model::undo::{EffectV1, RecoveryV1, UndoCommandV1, UndoEventV1, UndoReportV1};

use super::fixture::{Machine, envelope};
use super::restore::{commit, pieces};
use crate::snapshot::{SnapshotLoader, dump};
use crate::{State, apply};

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

    /// Applies a command of undo, and checks that its preview says the same.
    fn undo(&mut self, namespace: &str, command: UndoCommandV1) -> Outcome {
        let preview = self.state.preview_undo(&namespace.into(), &command);
        let outcome = self.run_there(namespace, Command::UndoV1(Box::new(command)));
        assert_eq!(outcome, preview);
        outcome
    }

    /// Sends a part of a state in pieces, and adds it to a namespace.
    fn recover(&mut self, namespace: &str, part: State, recovery: RecoveryV1) -> UndoReportV1 {
        part.verify().expect("a valid part");
        let preview = self.state.preview_recovery(&namespace.into(), &part, &recovery);
        let pieces = pieces(&Machine { state: part, ..Machine::default() }, 4_000);
        let command = UndoCommandV1::Recover(commit(&pieces), recovery);
        self.run_all(pieces.into_iter().map(Command::RestoreChunkV1).collect());

        let outcome = self.run_there(namespace, Command::UndoV1(Box::new(command)));
        assert_eq!(outcome, preview);
        report(outcome)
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
