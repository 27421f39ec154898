//! Copies the config entries of the primary datacenter. Only the leader of a secondary datacenter
//! does this.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::command::{Command, ConfigEntryCommandV1, ConfigEntryKeyV1};
use model::config_entry::ConfigEntryRead;
use model::row::ConfigEntryV1;
use model::rpc::{Op, Reply, RpcError, RpcResult};
use model::{LogIndex, Name};
use rt::Retry;

use crate::acl::{primary_datacenter, rejected};
use crate::leader::acl::replication::origin::CopyOrigin;
use crate::leader::acl::replication::{PAUSE_MIN, RETRY, log_deletions};
use crate::leader::{LeaderContext, NAMESPACE};
use crate::problems;

/// Name of the entries in the log, and in the stored note of their origin.
const PLURAL: &str = "config entries";
/// Maximum wait of a blocking read.
const WAIT: Duration = Duration::from_secs(60);
/// Minimum time between two reads, unless a forwarded write waits for one. Changes in quick
/// succession are copied together.
const ROUND_GAP: Duration = Duration::from_secs(1);
/// Target size of a command in bytes.
const COMMAND_BYTES_MAX: usize = 256 << 10;
/// Maximum number of entries that one command deletes.
const DELETED_MAX: usize = 4_096;
/// Estimated size of an entry in a command, in addition to its texts.
const ENTRY_BYTES: usize = 64;

/// Keeps the entries equal to those of the primary datacenter. Returns immediately if this is the
/// primary datacenter.
pub(crate) async fn run(context: LeaderContext) {
    let Some(primary) = primary_datacenter(&context.config) else { return };
    let mut retry = RETRY.retry(&problems::CONFIG_REPLICATION);
    loop {
        let Err(error) = follow(&context, &primary, &mut retry).await;
        let pause = retry.fail(&error) + context.rng.jitter(PAUSE_MIN);
        tracing::warn!(%primary, %error, retry_in = ?pause,
            "cannot copy config entries from the primary datacenter; retrying");
        let paused = context.clock.sleep_until(context.clock.now() + pause);
        context.duties.config_rounds.unless_requested(paused).await;
    }
}

/// Copies all entries, and then every change. Returns only if there is an error. Reports each
/// success to `retry`.
async fn follow(context: &LeaderContext, primary: &Name, retry: &mut Retry) -> Result<!, RpcError> {
    let rounds = &context.duties.config_rounds;
    let (mut changed, mut is_first) = (None, true);
    loop {
        let copied = match changed {
            Some(answer) => store(context, primary, Some(answer?), false).await?,
            None => rounds.serve(store(context, primary, None, is_first)).await?,
        };
        retry.succeed();
        is_first = false;
        let change = async {
            context.clock.sleep_until(context.clock.now() + ROUND_GAP).await;
            read(context, primary, copied).await
        };
        changed = rounds.unless_requested(change).await;
    }
}

/// Reads all entries. If `after` is not zero, first waits until one of them has changed after this
/// index, but at most for [`WAIT`].
async fn read(context: &LeaderContext, primary: &Name, after: LogIndex) -> RpcResult {
    context.ask_primary(primary, Op::ConfigEntryRead(ConfigEntryRead::All), after, WAIT).await
}

/// Makes our entries equal to those of the primary datacenter, and returns their index. `changed` has
/// them if they were already read. `is_first` says whether this is the first round since the start or
/// an error.
async fn store(
    context: &LeaderContext,
    primary: &Name,
    changed: Option<Reply>,
    is_first: bool,
) -> Result<LogIndex, RpcError> {
    let origin = CopyOrigin::read(context, primary).await?;
    let reply = match changed {
        Some(reply) => reply,
        None => read(context, primary, LogIndex::ZERO).await?,
    };
    // A filtered list is incomplete. Using it would delete the missing entries in this datacenter.
    if reply.meta.filtered {
        return Err(rejected("the replication token may not read all config entries"));
    }
    let theirs: Vec<Arc<ConfigEntryV1>> = reply.body.try_into()?;
    let ours = context.consensus.state().config_entries(NAMESPACE);
    let commands = changes(&ours, &theirs);

    let deletes = commands.iter().any(|command| {
        matches!(command, ConfigEntryCommandV1::Copy { deleted, .. } if !deleted.is_empty())
    });
    origin.admit(context, PLURAL, reply.meta.index, deletes).await?;

    for command in commands {
        if let ConfigEntryCommandV1::Copy { deleted, .. } = &command {
            let names = deleted.iter().map(|key| format!("{}/{}", key.kind, key.name));
            log_deletions(PLURAL, names.collect(), is_first);
        }
        let command = Command::ConfigEntryV1(command);
        context.propose("config-replication", command).await?;
    }
    Ok(reply.meta.index)
}

/// Returns the commands that make our entries equal to those of the primary datacenter.
pub(super) fn changes(
    ours: &[Arc<ConfigEntryV1>],
    theirs: &[Arc<ConfigEntryV1>],
) -> Vec<ConfigEntryCommandV1> {
    let key = |row: &Arc<ConfigEntryV1>| (Name::clone(&row.kind), row.name.to_lowercase());
    let known: BTreeMap<_, _> = ours.iter().map(|row| (key(row), row)).collect();
    let wanted: BTreeSet<_> = theirs.iter().map(key).collect();
    let deleted = ours.iter().filter(|row| !wanted.contains(&key(row)));
    let deleted: Vec<_> = deleted
        .map(|row| ConfigEntryKeyV1 { kind: row.kind.clone(), name: row.name.clone() })
        .collect();
    let mut commands: Vec<_> = deleted
        .chunks(DELETED_MAX)
        .map(|keys| ConfigEntryCommandV1::Copy { deleted: keys.to_vec(), stored: Vec::new() })
        .collect();
    let (mut stored, mut bytes) = (Vec::new(), 0);
    for row in theirs {
        if known.get(&key(row)).is_some_and(|our| our.json == row.json) {
            continue;
        }
        if bytes >= COMMAND_BYTES_MAX {
            let stored = std::mem::take(&mut stored);
            commands.push(ConfigEntryCommandV1::Copy { deleted: Vec::new(), stored });
            bytes = 0;
        }
        bytes += ENTRY_BYTES + row.name.len() + row.json.0.len();
        // Leave out the indexes of the primary datacenter, because this datacenter has its own.
        let (create_index, modify_index) = (LogIndex::ZERO, LogIndex::ZERO);
        stored.push(ConfigEntryV1 { create_index, modify_index, ..(**row).clone() });
    }
    if !stored.is_empty() {
        commands.push(ConfigEntryCommandV1::Copy { deleted: Vec::new(), stored });
    }
    commands
}
