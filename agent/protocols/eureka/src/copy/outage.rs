//! Corrects a copy of the registry with what other agents say, during an outage and just after it.

use std::time::Duration;

use cluster::merge::{DiscoveryMode, PeerSource};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use model::rpc::RpcError;
use model::{LogIndex, Name};
use tokio::sync::watch;
use tokio::time::timeout;

use super::follower::CatalogFollower;

/// Time between two looks at the permissions of the copy's token, which can expire.
const TOKEN_INTERVAL: Duration = Duration::from_secs(5);
/// Longest time that the first load of a copy waits for peers, if a server has answered.
const PEER_WAIT: Duration = Duration::from_secs(1);
/// The same if peers are the only source. They settle within 2.5 s.
const ONLY_PEERS_WAIT: Duration = Duration::from_secs(3);

impl CatalogFollower {
    /// Follows the peers in each outage. Returns only if the token is no longer valid.
    pub(super) async fn follow_peers(&self) -> RpcError {
        let Some(source) = self.context.agent.cluster.view.peers() else {
            return std::future::pending().await;
        };
        loop {
            source.until(|mode| mode != DiscoveryMode::Normal).await;
            tokio::select! {
                Err(error) = self.merge_reports(source) => return error,
                () = source.until(|mode| mode == DiscoveryMode::Normal) => {}
            }
            self.apply(LogIndex::ZERO, |rows| rows.forget_peers());
        }
    }

    /// Follows each service that the catalog or a peer has.
    async fn merge_reports(&self, source: &PeerSource) -> Result<(), RpcError> {
        let (namespace, clock) = (&self.sender.namespace, &self.context.clock);
        let Some(names) = source.follow_names(namespace) else { return Ok(()) };
        let (mut name_changes, mut reports) = (names.changes(), FuturesUnordered::new());
        let (mut loads, mut token_due) = (self.copy.progress.subscribe(), clock.now());
        loop {
            if clock.now() >= token_due {
                let caller = source.caller(&self.sender.token, namespace).await?;
                rt::lock(&self.rows).set_caller(caller);
                token_due = clock.now() + TOKEN_INTERVAL;
            }
            let (listed, is_settled) = names.names();
            rt::lock(&self.rows).follow(listed, &mut |name| {
                let reader = source.follow_service(namespace, name)?;
                reports.push(next_report(Name::clone(name), reader.changes()));
                Some(reader)
            });
            loop {
                self.apply(LogIndex::ZERO, |rows| rows.merge());
                let follows_all = !loads.has_changed().unwrap_or(false);
                if is_settled && follows_all && rt::lock(&self.rows).is_settled() {
                    self.has_heard_peers.send_replace(true);
                }
                tokio::select! {
                    Some((name, changes)) = reports.next() => {
                        rt::lock(&self.rows).on_report(Name::clone(&name));
                        reports.push(next_report(name, changes));
                    }
                    Ok(()) = name_changes.changed() => break,
                    Ok(()) = loads.changed() => break,
                    () = clock.sleep_until(token_due) => break,
                }
            }
        }
    }

    /// Waits briefly until a new copy has what peers say. During an outage and just after it, the
    /// catalog may have lost the old instances of a service before it gets the new ones.
    pub(super) async fn wait_for_peers(&self) {
        // The catalog's rows may have services that no peer has listed.
        self.has_heard_peers.send_replace(false);
        self.copy.progress.send_modify(|_| ());
        _ = timeout(PEER_WAIT, self.until_peers_are_heard()).await;
    }

    async fn until_peers_are_heard(&self) {
        let source = self.context.agent.cluster.view.peers();
        if source.is_some_and(|source| source.mode() != DiscoveryMode::Normal) {
            _ = self.has_heard_peers.subscribe().wait_for(|it| *it).await;
        }
    }

    /// Lets requests use a copy that no server has filled, once the peers have spoken. They get `error`
    /// if it is empty, because that would make clients forget all instances.
    pub(super) async fn load_from_peers(&self, error: RpcError) {
        _ = timeout(ONLY_PEERS_WAIT, self.until_peers_are_heard()).await;
        let has_instances = self.copy.registry().len() > 0;
        self.copy.registry().is_loaded = has_instances;
        let loaded = if has_instances { Ok(()) } else { Err(error) };
        self.copy.progress.send_modify(|progress| progress.loaded = Some(loaded));
    }
}

async fn next_report(name: Name, mut changes: watch::Receiver<()>) -> (Name, watch::Receiver<()>) {
    if changes.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
    (name, changes)
}
