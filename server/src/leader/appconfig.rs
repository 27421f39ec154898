//! Cleans up after the configuration centre: removes the releases that are too old or too many,
//! and with them the data keys that nothing else needs.

use model::Name;
use model::appconfig::{AppChangeV1, AppCommandV1};
use model::command::Command;

use super::LeaderContext;

/// Maximum number of commands for one namespace in a round. Each removes a limited number of
/// releases, so that no entry delays other writes for long.
const COMMANDS_MAX: usize = 16;

/// One round. It writes no log entry unless there is something to remove.
pub(super) async fn clean_up(context: &LeaderContext) {
    context.duties.subscribers.expire(context.clock.now());
    let is_due = |namespace: &str| {
        let next_ms = context.consensus.state().appconfig(namespace).next_trim_ms();
        next_ms.is_some_and(|next_ms| next_ms <= context.clock.wall_ms())
    };
    let due: Vec<Name> =
        context.consensus.state().namespaces().filter(|name| is_due(name)).cloned().collect();
    for namespace in due {
        for _ in 0..COMMANDS_MAX {
            let trim = Command::AppConfigV1(Box::new(AppCommandV1::new(vec![AppChangeV1::Trim])));
            let trimmed = context.propose_in(Name::clone(&namespace), "retention", trim);
            if let Err(error) = trimmed.await {
                tracing::debug!(%namespace, %error, "cannot remove old releases; retrying later");
                break;
            }
            if !is_due(&namespace) {
                break;
            }
        }
    }
}
