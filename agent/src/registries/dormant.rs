//! Keeps the services of a deleted namespace while the deletion can be undone, and wakes them after the undo.
//!
//! One blocking read follows all namespaces in which this agent has anything. Its reply has their whole state,
//! so an agent that was off or cut off needs no events. A namespace that is brought back has its old create
//! index. So a new one with the same name gets no dormant service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::namespace::{NamespaceLife, NamespaceState};
use model::{LogIndex, Name};

use super::LocalRegistries;
use crate::local::{CHECKS_MAX, DormantKey, LocalRegistry, SERVICES_MAX, Transfer};

/// Shortest pause after a read that has failed for a passing reason. A random delay of up to as much is added.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Like [`RETRY_PAUSE`], after the servers have refused the read.
const REFUSAL_PAUSE: Duration = Duration::from_secs(15);

/// What the last reply said about each namespace.
type KnownStates = BTreeMap<Name, NamespaceState>;

impl LocalRegistries {
    /// Returns the dormant registries, beginning with that of the latest deletion.
    pub(crate) fn dormant_registries(&self) -> Vec<(DormantKey, Arc<LocalRegistry>)> {
        let all = rt::lock(&self.dormant);
        all.iter().rev().map(|(key, registry)| (key.clone(), Arc::clone(registry))).collect()
    }

    /// Follows the deletions and returns of namespaces, until the future is dropped.
    pub(crate) async fn follow_namespaces(self: Arc<Self>) {
        let mut known = KnownStates::new();
        let mut index = LogIndex::ZERO;

        loop {
            tokio::select! {
                biased;
                () = self.opened.notified() => index = LogIndex::ZERO,
                reply = self.next_lives(index) => match reply {
                    Some((next, lives)) => {
                        index = next;
                        known = self.on_lives(&lives, &known);
                    }
                    None => index = LogIndex::ZERO,
                },
            }
        }
    }

    /// Waits for the next reply. Returns `None` some time after a failure.
    async fn next_lives(&self, index: LogIndex) -> Option<(LogIndex, Vec<NamespaceLife>)> {
        // A reload opens its registries before it fills them.
        self.default.resumed().await;
        let mut names: BTreeSet<Name> = rt::lock(&self.others).keys().cloned().collect();
        names.extend(rt::lock(&self.dormant).keys().map(|key| Name::clone(&key.namespace)));
        if names.is_empty() {
            return std::future::pending().await;
        }

        let link = self.backend.link();
        if !(link.connected && link.leader_known) {
            _ = tokio::time::timeout(RETRY_PAUSE, self.backend.link_changed(link)).await;
            return None;
        }

        match self.default.read_lives(&*self.backend, Vec::from_iter(names), index).await {
            Ok(reply) => Some(reply),
            Err(error) => {
                tracing::debug!(%error, "cannot follow the deletions of namespaces; retrying");
                let pause = if error.kind().is_temporary() { RETRY_PAUSE } else { REFUSAL_PAUSE };
                tokio::time::sleep(pause + self.default.rng().jitter(pause)).await;
                None
            }
        }
    }

    fn on_lives(self: &Arc<Self>, lives: &[NamespaceLife], known: &KnownStates) -> KnownStates {
        for life in lives {
            if let NamespaceState::Deleted(Some(deletion)) = life.state {
                self.set_aside(DormantKey { deletion, namespace: Name::clone(&life.name) });
            }
            // The namespace may have gone and returned between two replies.
            let has_changed = known.get(&life.name).is_some_and(|before| *before != life.state);
            if let Some(registry) = self.get(&life.name).filter(|_| has_changed) {
                registry.compare_now();
            }
        }

        let by_name: BTreeMap<_, _> = lives.iter().map(|life| (&life.name, life)).collect();
        let mut kept = (0, 0);
        for (key, registry) in self.dormant_registries() {
            let Some(life) = by_name.get(&key.namespace) else { continue };
            let (services, checks) = registry.counts();
            let has_room = kept.0 + services <= SERVICES_MAX && kept.1 + checks <= CHECKS_MAX;

            match life.state {
                NamespaceState::Present { created, .. } if created == key.deletion.created => {
                    self.wake(&key, &registry);
                }
                _ if registry.is_empty() => self.forget(&key, &registry),
                _ if has_room && life.undoable.contains(&key.deletion) => {
                    kept = (kept.0 + services, kept.1 + checks);
                }
                _ => {
                    let reason = match has_room {
                        true => "the deletion of their namespace can no longer be undone",
                        false => "later deletions have left too many",
                    };
                    tracing::info!(namespace = %key.namespace, services, reason, "dormant services removed");
                    self.forget(&key, &registry);
                }
            }
        }
        lives.iter().map(|life| (Name::clone(&life.name), life.state)).collect()
    }

    /// Makes the running services of a deleted namespace dormant.
    fn set_aside(&self, key: DormantKey) {
        // Under this lock, no new registry of the namespace can store rows that the old one then drops.
        let mut others = rt::lock(&self.others);
        let Some(running) = others.remove(&key.namespace) else { return };
        running.closed.cancel();

        let mut all = rt::lock(&self.dormant);
        let dormant = all.entry(key).or_insert_with_key(|key| self.default.dormant_sibling(key));
        let (services, _) = running.registry.counts();
        if running.registry.close_into(dormant, Transfer::SetAside).is_ok() && services > 0 {
            tracing::info!(namespace = %dormant.namespace(), services,
                "services are dormant, because their namespace was deleted; they return if that is undone");
        }
    }

    /// Runs dormant services again. If that fails, the next reply tries again.
    fn wake(self: &Arc<Self>, key: &DormantKey, dormant: &LocalRegistry) {
        let with_unchecked = key.deletion.is_recent(self.default.clock().wall_ms());
        let transfer = Transfer::Wake { with_unchecked };

        match self.open(&key.namespace).and_then(|running| dormant.close_into(&running, transfer)) {
            Ok(()) => {
                tracing::info!(namespace = %key.namespace, with_unchecked,
                    "the namespace is back; its services return when their checks pass");
                self.forget(key, dormant);
            }
            Err(error) => tracing::warn!(namespace = %key.namespace, %error,
                "cannot wake the services of a namespace that is back; retrying"),
        }
    }

    fn forget(&self, key: &DormantKey, dormant: &LocalRegistry) {
        rt::lock(&self.dormant).remove(key);
        dormant.discard();
    }
}

#[cfg(test)]
mod tests;
