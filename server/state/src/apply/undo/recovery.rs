//! Adds the content of an undo file, or a part of a snapshot, to the state.

use model::Name;
use model::command::{EnvelopeV1, NamespaceSettingsV1, Outcome};
use model::row::NamespaceV1;
use model::undo::{EffectV1, ItemKindV1, RecoveryV1};

use super::namespace::AgentServices;
use super::{keys, run, team};
use crate::apply::namespace::bring_back;
use crate::apply::silent;
use crate::change::Changes;
use crate::state::State;
use crate::undo::ReportBuilder;

/// Adds what `part` has in the namespace of the entry, and the objects of its team.
pub(super) fn recover(
    state: &mut State,
    envelope: &EnvelopeV1,
    part: &State,
    recovery: &RecoveryV1,
) -> (Outcome, Changes) {
    let index = match recovery {
        RecoveryV1::UndoFile { index, .. } if part.has_team_objects() => *index,
        _ => return recover_namespace(state, envelope, part, recovery),
    };

    let (mut report, mut changes) = match part.has_namespace(&envelope.namespace) {
        false => (ReportBuilder::default(), Vec::new()),
        true => match recover_namespace(state, envelope, part, recovery) {
            (Outcome::Undo(report), changes) => (ReportBuilder::from(*report), changes),
            rejected => return rejected,
        },
    };
    changes.extend(team::recover(state, envelope, part, index, &mut report));
    (Outcome::Undo(Box::new(report.finish())), changes)
}

/// Creates the namespace if it is missing and `part` has its settings, and adds the rows.
fn recover_namespace(
    state: &mut State,
    envelope: &EnvelopeV1,
    part: &State,
    recovery: &RecoveryV1,
) -> (Outcome, Changes) {
    let name = &envelope.namespace;
    let source = part.space(name);
    if let Err(rejection) = keys::require_recoverable(state, name, source, recovery) {
        return silent(Err(rejection));
    }

    let mut created = Vec::new();
    if let Some(row) = source.namespace.as_deref().filter(|_| !state.has_namespace(name)) {
        match bring_back(state, settings_of(name, row), row.create_index) {
            (Outcome::Rejected(rejection), _) => return silent(Err(rejection)),
            (_, changes) => created = changes,
        }
    }

    let is_new = !created.is_empty();
    let services =
        if is_new { agent_services(state, envelope, recovery) } else { AgentServices::Unknown };
    let (outcome, changes) = run(state, envelope, |work, kept, report| {
        if is_new {
            report.add(ItemKindV1::Namespace, EffectV1::Restored, &**name);
        }
        work.recover_keys(kept, source, recovery, report);
        work.recover_other_tables(source, envelope.wall_ms, services, report);
        Ok(())
    });
    created.extend(changes);
    (outcome, created)
}

/// Returns which services the agents register again, now that their namespace is back.
fn agent_services(state: &State, envelope: &EnvelopeV1, recovery: &RecoveryV1) -> AgentServices {
    let RecoveryV1::UndoFile { index, .. } = recovery else { return AgentServices::Unknown };

    match state.undoable_deletions(&envelope.namespace).find(|(at, _)| at == index) {
        Some((_, deletion)) if deletion.is_recent(envelope.wall_ms) => AgentServices::All,
        Some(_) => AgentServices::WithChecks,
        None => AgentServices::Unknown,
    }
}

fn settings_of(name: &Name, row: &NamespaceV1) -> NamespaceSettingsV1 {
    NamespaceSettingsV1 {
        name: name.clone(),
        description: row.description.clone(),
        meta: row.meta.clone(),
        appconfig_bytes_max: Some(row.limits.appconfig_bytes_max),
        appconfig_file_bytes_max: Some(row.limits.appconfig_file_bytes_max),
    }
}
