//! Removes what has been kept long enough: old releases of configuration files with the data keys that
//! nothing else needs, the expired rows of namespaces without writes, and the old records of undo.
//!
//! It writes no log entry unless there is something to remove.

use model::Name;
use model::appconfig::{AppChangeV1, AppCommandV1};
use model::command::Command;
use model::undo::UndoCommandV1;
use state::State;

use super::LeaderContext;

/// Maximum number of commands of one kind for one namespace in a round. Each removes a limited number of
/// rows, so that no entry delays other writes for long.
const COMMANDS_MAX: usize = 16;
/// Time in milliseconds by which the records of undo may outlive their age, so that few entries remove them.
const UNDO_SLACK_MS: u64 = 10 * 60 * 1_000;

/// Removes the releases that are too old or too many.
pub(super) async fn remove_old_releases(context: &LeaderContext) {
    let trim = Command::AppConfigV1(Box::new(AppCommandV1::new(vec![AppChangeV1::Trim])));
    let next_ms = |state: &State, namespace: &str| state.appconfig(namespace).next_trim_ms();
    propose_while_due(context, trim, next_ms, context.clock.wall_ms()).await;
}

/// Removes the expired rows of each namespace that still has one from before this cluster time.
pub(super) async fn remove_expired_rows(context: &LeaderContext, before_ms: u64) {
    propose_while_due(context, Command::RemoveExpiredV1, State::next_expiry_ms, before_ms).await;
}

/// Makes the settings of undo those of this server, and removes its records when they are too old.
pub(super) async fn maintain_undo(context: &LeaderContext) {
    let state = context.consensus.state();
    let Some(stored) = state.undo().settings() else { return };
    let wanted = context.config.undo.replicated;
    let due_ms = context.clock.wall_ms().saturating_sub(UNDO_SLACK_MS);

    let command = match state.undo().next_expiry_ms() {
        _ if stored != wanted => UndoCommandV1::Configure(wanted),
        Some(expiry_ms) if expiry_ms <= due_ms => UndoCommandV1::Expire,
        _ => return,
    };
    drop(state);
    if let Err(error) = context.propose("retention", Command::UndoV1(Box::new(command))).await {
        tracing::debug!(%error, "cannot update the records of undo; retrying later");
    }
}

/// Proposes a command in each namespace, as long as `next_ms` returns a time up to `until_ms` for it.
async fn propose_while_due(
    context: &LeaderContext,
    command: Command,
    next_ms: fn(&State, &str) -> Option<u64>,
    until_ms: u64,
) {
    let is_due = |namespace: &str| {
        next_ms(&context.consensus.state(), namespace).is_some_and(|next_ms| next_ms <= until_ms)
    };
    let due: Vec<Name> =
        context.consensus.state().namespaces().filter(|name| is_due(name)).cloned().collect();

    for namespace in due {
        for _ in 0..COMMANDS_MAX {
            let removed = context.propose_in(Name::clone(&namespace), "retention", command.clone());
            if let Err(error) = removed.await {
                tracing::debug!(%namespace, %error, "cannot remove old rows; retrying later");
                break;
            }
            if !is_due(&namespace) {
                break;
            }
        }
    }
}
