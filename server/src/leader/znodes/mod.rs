//! The leader's tasks for znodes: deletes containers and znodes whose TTL has passed, and shows the
//! registrations of Dubbo and Curator in the catalog.
//!
//! | module | purpose |
//! |---|---|
//! | `registration` | turns a znode into an instance (no I/O) |
//! | `mirror` | finds the changes that make the catalog follow the znodes (no I/O) |

mod mirror;
mod registration;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use model::command::Command;
use model::instance::InstanceCommandV1;
use model::row::ClientKindV1;
use model::timeline::duty;
use model::znode::ZnodeCommandV1;
use model::{LogIndex, Name};
use state::{Table, WatchKey};
use tokio::time::sleep;

use self::mirror::CatalogMirror;
#[cfg(any(test, fuzzing))]
pub(crate) use self::registration::registration;
use super::LeaderContext;

/// Interval at which containers and znodes with a TTL are checked.
const REAP_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of znodes or instances in one command.
const COMMAND_ROWS_MAX: usize = 256;

/// Maximum number of znodes that one round deletes in a namespace.
const ROUND_ROWS_MAX: usize = 256 * COMMAND_ROWS_MAX;

/// Minimum time between two updates of the catalog, in which further znodes change.
const MIRROR_GAP: Duration = Duration::from_millis(100);

/// Pause after an update of the catalog has failed.
const MIRROR_RETRY: Duration = Duration::from_secs(1);

/// Interval at which all registrations are compared with the catalog. This brings back instances
/// that were removed through Consul's API.
const COMPARE_INTERVAL: Duration = Duration::from_secs(300);

/// Deletes the znodes whose time has come. Sleeps until the table changes while there are none.
pub(super) async fn reap(context: LeaderContext) {
    let keys = WatchKey::in_all_namespaces(Table::Znodes);
    loop {
        let changed = context.consensus.registry().register(&keys);
        let (state, now_ms) = (context.consensus.state(), context.clock.wall_ms());
        let (mut commands, mut is_waiting) = (Vec::new(), false);
        for namespace in state.namespaces() {
            let tree = state.znodes(namespace);
            is_waiting |= tree.disposable().next().is_some();
            let due = tree.disposable().take_while(|(from_ms, _)| *from_ms <= now_ms);
            let due =
                due.take(ROUND_ROWS_MAX).map(|(_, path)| (Name::clone(path), state.applied()));
            for rows in due.collect::<Vec<_>>().chunks(COMMAND_ROWS_MAX) {
                commands.push((Name::clone(namespace), ZnodeCommandV1::Reap(rows.to_vec())));
            }
        }
        drop(state);
        for (namespace, command) in commands {
            let command = Command::ZnodeV1(Box::new(command));
            let proposed = context.propose_in(namespace, "znode-reaper", command);
            if let Err(error) = proposed.await {
                tracing::warn!(%error, "cannot delete empty containers and expired znodes; retrying");
                break;
            }
        }
        if !is_waiting {
            changed.await;
        }
        sleep(REAP_INTERVAL).await;
    }
}

/// Makes the catalog follow the znodes that the setting `znode_services` names. Without the setting,
/// removes the instances of earlier leaders and ends.
pub(super) async fn mirror(context: LeaderContext) {
    let mut mirrors = BTreeMap::<Name, CatalogMirror>::new();
    let state = context.consensus.state();
    let is_used = |namespace: &&Name| state.table_index(namespace, Table::Znodes) > LogIndex::ZERO;
    for namespace in state.namespaces().filter(is_used) {
        mirrors.insert(Name::clone(namespace), CatalogMirror::default());
    }
    drop(state);
    for source in &context.config.znode_services {
        mirrors.entry(Name::clone(&source.namespace)).or_default().sources.push(source.clone());
    }
    let keys = WatchKey::in_all_namespaces(Table::Znodes);
    let mut next_comparison = context.clock.now() + COMPARE_INTERVAL;
    loop {
        let changed = context.consensus.registry().register(&keys);
        if context.clock.now() >= next_comparison {
            next_comparison = context.clock.now() + COMPARE_INTERVAL;
            mirrors.values_mut().for_each(CatalogMirror::forget);
        }
        let mut is_current = true;
        for (namespace, mirror) in &mut mirrors {
            is_current &= update_catalog(&context, namespace, mirror).await;
        }
        if !is_current {
            sleep(MIRROR_RETRY).await;
            continue;
        }
        mirrors.retain(|_, mirror| !mirror.sources.is_empty());
        if mirrors.is_empty() {
            return;
        }
        sleep(MIRROR_GAP).await;
        tokio::select! {
            biased;
            () = changed => {}
            () = context.clock.sleep_until(next_comparison) => {}
        }
    }
}

/// Proposes the changes that a mirror needs. Returns whether all were applied.
async fn update_catalog(
    context: &LeaderContext,
    namespace: &Name,
    mirror: &mut CatalogMirror,
) -> bool {
    let changes = mirror.changes(&context.consensus.state(), namespace);
    for changes in changes.chunks(COMMAND_ROWS_MAX) {
        let (kind, changes) = (Some(ClientKindV1::ZooKeeper), changes.to_vec());
        let command = Command::InstancesV1(InstanceCommandV1 { kind, owner: None, changes }.into());
        let proposed = context.propose_in(Name::clone(namespace), duty::ZNODE_SERVICES, command);
        if let Err(error) = proposed.await {
            tracing::warn!(%error, "cannot copy registrations from znodes to the catalog; retrying");
            mirror.forget();
            return false;
        }
    }
    true
}
