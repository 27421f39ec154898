//! Removes what has been kept long enough: old releases of configuration files with the data keys that
//! nothing else needs, the expired rows of namespaces without writes, and the old records of undo.
//!
//! It writes no log entry unless there is something to remove.

use model::Name;
use model::appconfig::{AppChangeV1, AppCommandV1};
use model::command::Command;
use model::undo::{UndoCommandV1, UndoSettingsV1};
use state::State;

use super::LeaderContext;
use crate::consensus::{DiskStats, PeerStats};

/// Maximum number of commands of one kind for one namespace in a round. Each removes a limited number of
/// rows, so that no entry delays other writes for long.
const COMMANDS_MAX: usize = 16;
/// Time in milliseconds after which a cluster without writes gets an entry, while undo keeps something. A new
/// leader continues from the cluster time of the last entry, so restarts could otherwise stop all ageing.
const UNDO_IDLE_MS: u64 = 60 * 60 * 1_000;
/// The history of keys takes at most this share of a server's free disk space. It is part of each snapshot,
/// and a snapshot must fit twice.
const FREE_SPACE_SHARE: u64 = 4;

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

/// Makes the settings of undo those of this server, and removes its records when they are too old at this
/// cluster time.
pub(super) async fn maintain_undo(context: &LeaderContext, now_ms: u64) {
    let state = context.consensus.state();
    let Some(stored) = state.undo().settings() else { return };
    let wanted = wanted_settings(context);
    let idle_ms = state.cluster_time_ms().saturating_add(UNDO_IDLE_MS);
    let is_due =
        state.undo().next_expiry_ms().is_some_and(|next_ms| next_ms.min(idle_ms) <= now_ms);
    drop(state);

    if stored != wanted {
        configure_undo(context, wanted).await;
    }
    if is_due {
        propose_for_undo(context, UndoCommandV1::Expire).await;
    }
}

/// Lowers the limit of the history of keys if a disk needs the room. [`maintain_undo`] raises it again.
pub(super) async fn yield_disk_space(context: &LeaderContext) {
    let Some(stored) = context.consensus.state().undo().settings() else { return };
    let wanted = wanted_settings(context);

    if wanted.history_bytes_max < stored.history_bytes_max {
        configure_undo(context, wanted).await;
    }
}

fn wanted_settings(context: &LeaderContext) -> UndoSettingsV1 {
    let own = context.config.undo.replicated;
    let room = room_for_history(&context.consensus.peer_stats().get());
    UndoSettingsV1 { history_bytes_max: own.history_bytes_max.min(room), ..own }
}

/// Returns the bytes for which all servers that answer have room. It is 0 or a power of two, so that it
/// seldom changes.
fn room_for_history(stats: &PeerStats) -> u64 {
    let room = |disk: DiskStats| if disk.low { 0 } else { disk.free / FREE_SPACE_SHARE };
    let disks = stats.reports.values().filter(|it| it.fresh).filter_map(|it| it.stats.disk);

    disks.map(room).min().map_or(u64::MAX, |bytes| bytes.checked_ilog2().map_or(0, |log| 1 << log))
}

async fn configure_undo(context: &LeaderContext, settings: UndoSettingsV1) {
    if settings.is_enabled && settings != context.config.undo.replicated {
        tracing::warn!(
            bytes = settings.history_bytes_max,
            "a server is short of disk space, so undo keeps less than undo.history_max_bytes"
        );
    }
    propose_for_undo(context, UndoCommandV1::Configure(settings)).await;
}

async fn propose_for_undo(context: &LeaderContext, command: UndoCommandV1) {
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
