//! Creates the config entries that the settings contain. Only the leader of the primary datacenter
//! does this. It never changes an entry that exists.

#[cfg(test)]
mod tests;

use std::time::Duration;

use model::LogIndex;
use model::command::{Command, ConfigEntryCommandV1};
use model::config_entry::ConfigEntry;
use model::row::ConfigEntryV1;
use model::rpc::RpcError;
use rt::ProblemHandle;
use tokio::time::sleep;

use crate::acl::rejected;
use crate::config_entry::check_references;
use crate::leader::{LeaderContext, NAMESPACE};
use crate::problems;

/// Pause before another attempt to create the entries that could not be created.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Creates the missing entries. Does so again whenever a reload has changed the settings.
pub(crate) async fn run(context: LeaderContext) {
    let mut configured = context.config.config_entries.watch();
    let mut problem = problems::CONFIG_BOOTSTRAP.handle();
    loop {
        let left = create_missing(&context, configured.get_new(), &mut problem).await;
        tokio::select! {
            biased;
            changed = configured.changed() => if changed.is_err() { return },
            () = sleep(RETRY_PAUSE), if !left.is_empty() => {}
        }
    }
}

/// Creates each entry that does not exist. Returns the entries that could not be created.
async fn create_missing(
    context: &LeaderContext,
    mut rows: Vec<ConfigEntryV1>,
    problem: &mut ProblemHandle,
) -> Vec<ConfigEntryV1> {
    loop {
        let before = rows.len();
        let mut failed = Vec::new();
        for row in rows {
            if let Err(error) = create(context, &row).await {
                failed.push((row, error));
            }
        }
        // An entry may depend on a later one in the list. So try again until a round creates no
        // further entry.
        let is_stuck = failed.len() == before;
        if is_stuck {
            problem.set(failed.first().map(|(row, error)| format!("{}: {error}", row.name)));
            for (row, error) in &failed {
                tracing::warn!(kind = %row.kind, name = %row.name, %error,
                    "cannot create a config entry from the settings yet; retrying");
            }
        }
        rows = failed.into_iter().map(|(row, _)| row).collect();
        if is_stuck {
            return rows;
        }
    }
}

async fn create(context: &LeaderContext, row: &ConfigEntryV1) -> Result<(), RpcError> {
    let _turn = context.duties.config_changes.next().await?;
    let state = context.consensus.state();
    if state.config_entry(NAMESPACE, &row.kind, &row.name).is_some() {
        return Ok(());
    }
    let entry = ConfigEntry::stored(row).ok_or_else(|| rejected("the entry cannot be read"))?;
    check_references(&state, NAMESPACE, entry.kind(), entry.name(), Some(&entry))?;
    drop(state);
    let command = ConfigEntryCommandV1::Put(Box::new(row.clone()), Some(LogIndex::ZERO));
    context.propose("config-entries", Command::ConfigEntryV1(command)).await?;
    tracing::info!(kind = %row.kind, name = %row.name, "created a config entry from the settings");
    Ok(())
}
