//! Keeps the certificate authority. The first leader creates the first root. After that, the leader
//! of the primary datacenter removes replaced roots, and the other leaders follow it (`secondary`).
//! A promoted datacenter first needs a root of its own (`promoted`). [`tls::authority`] makes the certificates.

mod promoted;
pub(super) mod renewal;
mod secondary;
#[cfg(test)]
mod tests;

use std::time::Duration;

use model::command::Command;
use model::row::{ConnectCaV1, ServiceCaV1};
use model::rpc::RpcError;
use model::{LogIndex, Name, NodeId};
use state::{Table, WatchKey, WatchedData};
use tokio::time::sleep;

use super::{LeaderContext, NAMESPACE};
use crate::acl::rejected;
use crate::config::ConnectCaSettings;
use crate::problems;

/// Pause before another attempt to create the authority.
const AGAIN: Duration = Duration::from_millis(200);
/// Pause after an error that will persist for a while, for example because a server still runs an
/// older release.
const LATER: Duration = Duration::from_secs(10);
/// Maximum time between two looks at the wall clock while a root waits for its removal.
const LOOK_MAX: Duration = Duration::from_secs(600);

/// `source` is the primary datacenter, unless that is this one.
pub(super) async fn run(context: LeaderContext, source: Option<Name>) {
    let Some(connect) = &context.config.connect else { return };
    seed(&context, connect).await;
    match source {
        Some(primary) => secondary::run(&context, connect, &primary).await,
        None => {
            promoted::run(&context).await;
            remove_old_roots(&context).await;
        }
    }
}

/// Creates the first root if there is none.
pub(super) async fn seed(context: &LeaderContext, connect: &ConnectCaSettings) {
    let mut problem = problems::CA_CREATION.handle();
    while context.consensus.state().connect().is_none() {
        let id = connect.cluster_id.unwrap_or_else(|| NodeId::from_random(context.rng.bytes16()));
        let (config, now_ms) = (connect.config.clone(), context.clock.wall_ms());
        let create = move || tls::authority::first_root(&id.to_string(), &config, now_ms);
        let stored = async {
            let root = rt::spawn_blocking(create).await.map_err(|_| RpcError::Leaving)?;
            let made = ConnectCaV1 {
                cluster_id: id.to_string().into(),
                roots: vec![root.map_err(rejected)?],
                create_index: LogIndex::ZERO,
                modify_index: LogIndex::ZERO,
            };
            context.propose("connect", Command::ConnectCaSeedV1(Box::new(made))).await
        };
        match stored.await {
            Ok(_) => {}
            Err(RpcError::Rejected(reason)) => {
                problem.fail(&reason);
                tracing::warn!(%reason,
                    "cannot create the certificate authority of the service mesh (Connect) yet; \
                     retrying");
                sleep(LATER).await;
            }
            Err(_) => sleep(AGAIN).await,
        }
    }
}

/// Removes each replaced root when its time is over.
async fn remove_old_roots(context: &LeaderContext) {
    let watched = WatchedData::Table(Table::ServiceCa);
    let keys = [WatchKey { namespace: NAMESPACE.into(), watched }];
    loop {
        let changed = context.consensus.registry().register(&keys);
        let stored = context.consensus.state().service_ca();
        let Some((due_ms, stored)) = stored.and_then(|row| Some((row.next_removal_ms()?, row)))
        else {
            changed.await;
            continue;
        };
        let now_ms = context.clock.wall_ms();
        if due_ms <= now_ms {
            let mut authority = ServiceCaV1::clone(&stored);
            authority.remove_old_roots(now_ms);
            match store(context, authority).await {
                Ok(_) => tracing::info!("removed a replaced root of the certificate authority"),
                Err(error) => tracing::debug!(%error, "cannot remove a replaced root; retrying"),
            }
        }
        let left = Duration::from_millis(due_ms.saturating_sub(now_ms));
        let _ = tokio::time::timeout(left.clamp(LATER, LOOK_MAX), changed).await;
    }
}

/// Stores the authority, unless it has changed since it was read.
async fn store(context: &LeaderContext, authority: ServiceCaV1) -> Result<LogIndex, RpcError> {
    context.propose("connect", Command::ServiceCaV1(Box::new(authority))).await
}
