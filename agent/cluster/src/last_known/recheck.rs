//! Asks the leader regularly about all tokens and namespaces for which the agent keeps data. Otherwise
//! an outage would bring back those that were deleted while no client used them.

use std::sync::Arc;
use std::time::Duration;

use model::acl::{RECHECK_ITEMS_MAX, RecheckRequest};
use model::rpc::RpcError;
use model::{LogIndex, Name};
use rt::Tasks;
use tokio::time::sleep;

use super::LastKnown;
use super::read_key::{namespace_of, token_prefix};
use super::share::AnswerBudget;
use crate::acl::{OriginCluster, SharedTokens, TokenFile};
use crate::problems::SERVER_REQUESTS;
use crate::settings::ClusterSettings;
use crate::{link, record};

/// Name of the file with the permissions, in the data directory.
pub(crate) const FILE: &str = "last-known-permissions";

/// Shortest time between two checks.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// Time between two checks while the servers wait for a restore.
const RESTORE_LOOK: Duration = Duration::from_secs(5);

struct Rechecker {
    last_known: Arc<LastKnown>,
    tokens: Arc<SharedTokens>,
    interval: Duration,
    age_max_ms: u64,
}

/// Reads the stored permissions, and starts to check and to save them. Call this before the agent
/// answers requests.
pub async fn start_rechecks(last_known: &Arc<LastKnown>, config: &ClusterSettings, tasks: &Tasks) {
    let Some(path) = config.data_dir.as_ref().map(|folder| folder.join(FILE)) else { return };
    let file: TokenFile = record::load(path.clone()).await.unwrap_or_default();
    let age_max_ms = rt::millis(config.last_known_good_max_age);
    let tokens = Arc::clone(&last_known.authorizer.known);
    tokens.with(|known| {
        known.load(file);
        known.expire(last_known.clock.wall_ms(), age_max_ms);
        known.origin.on_servers_lost(last_known.clock.wall_ms());
    });
    let saved = Arc::clone(&tokens);
    record::keep_saved(path, &tokens.unsaved, tasks, move || saved.with(|known| known.encode()));
    let interval = recheck_interval(config);
    let rechecker = Rechecker { last_known: Arc::clone(last_known), tokens, interval, age_max_ms };
    tasks.spawn_until_stop("recheck", rechecker.run());
}

/// Returns the usual time between two checks.
pub(super) fn recheck_interval(config: &ClusterSettings) -> Duration {
    (config.acl.token_ttl / 3 * 2).max(PAUSE_MIN)
}

impl Rechecker {
    async fn run(self) {
        let LastKnown { contact, loaded, .. } = &*self.last_known;
        _ = loaded.subscribe().wait_for(|loaded| *loaded).await;

        let mut problem = SERVER_REQUESTS.handle();
        loop {
            self.remove_outdated();
            let status = contact.until(|it| it.link.leader_known || !it.link.connected).await;
            if !status.link.leader_known {
                self.change_origin(OriginCluster::on_servers_lost);
                contact.until_leader().await;
            }

            let round = async {
                let pause = self.check().await;
                problem.set(pause.as_ref().err().map(|error| format!("stored tokens: {error}")));
                self.remove_outdated();
                sleep(pause.unwrap_or(PAUSE_MIN)).await;
            };
            tokio::select! {
                biased;
                _ = contact.until(|status| !status.link.leader_known) => {}
                () = round => {}
            }
        }
    }

    /// Asks the leader once. Returns the pause until the next time.
    async fn check(&self) -> Result<Duration, RpcError> {
        let LastKnown { backend, authorizer, namespaces, acl, .. } = &*self.last_known;
        // A namespace is listed only after a token that can see it, so read them in this order.
        let namespaces = rt::lock(namespaces).keys().take(RECHECK_ITEMS_MAX).cloned().collect();
        let known = RecheckRequest { namespaces, tokens: self.tokens.with(|it| it.fingerprints()) };
        let reply = link::recheck(&**backend, known.clone()).await?;
        if reply.refuses_registrations {
            // No answer may come from the catalog alone until the outage is confirmed.
            self.last_known.contact.on_catalog_doubted();
            self.last_known.contact.on_alarm();
        }
        if self.is_other_cluster(reply.cluster_id) {
            return Ok(RESTORE_LOOK);
        }

        for (name, created) in known.namespaces.iter().zip(reply.namespaces) {
            self.on_namespace(name, created);
        }
        for (token, verdict) in known.tokens.iter().zip(reply.tokens) {
            authorizer.on_verdict(token.secret_hash, verdict).await;
        }
        if *acl {
            let own = authorizer.tokens().current();
            for secret in [own.dns.0, own.default.0, own.agent.0, Name::default()] {
                authorizer.store_unless_known(&secret).await;
            }
        }
        // A young cluster gets its id a moment after its first election.
        let has_id = self.tokens.with(|stored| stored.origin.cluster_id.is_some());
        let led = self.last_known.contact.link_age().max(PAUSE_MIN);
        Ok(if has_id { self.interval } else { self.interval.min(led) })
    }

    /// Follows the id that the leader reports. Returns whether the agent waits for a restore.
    fn is_other_cluster(&self, cluster_id: Option<Name>) -> bool {
        let (was_replaced, old_before, is_replaced) = self.change_origin(|origin, now_ms| {
            (origin.is_replaced(), origin.on_leader(cluster_id, now_ms), origin.is_replaced())
        });
        self.last_known.contact.on_cluster(is_replaced);
        if is_replaced && !was_replaced {
            tracing::warn!(
                "the servers are a new cluster: keeping the last known data that they lack until \
                 a snapshot is restored, for at most an hour"
            );
        }
        if !is_replaced {
            rt::lock(&self.last_known.recreated).clear();
        }
        if let Some(before_ms) = old_before {
            for share in AnswerBudget::ALL {
                self.last_known
                    .answers(share)
                    .remove_if(&[], &|_, it| it.confirmed_ms <= before_ms);
            }
            self.last_known.unsaved.notify_one();
        }
        is_replaced
    }

    fn change_origin<T>(&self, change: impl FnOnce(&mut OriginCluster, u64) -> T) -> T {
        self.last_known.change_origin(change)
    }

    /// Removes the answers from before the creation of a namespace, or all if it is gone.
    fn on_namespace(&self, name: &Name, created: Option<LogIndex>) {
        let before = match created {
            Some(index) => rt::lock(&self.last_known.namespaces).insert(Name::clone(name), index),
            None => rt::lock(&self.last_known.namespaces).remove(name),
        };
        for share in AnswerBudget::ALL.into_iter().filter(|_| before != created) {
            self.last_known.answers(share).remove_if(&[], &|key, info| {
                created.is_none_or(|created| info.index < created)
                    && key.ends_with(name.as_bytes())
                    && namespace_of(key).as_deref() == Some(&**name)
            });
            self.last_known.unsaved.notify_one();
        }
    }

    /// Removes the answers of tokens that are gone, or whose permissions have changed since.
    fn remove_outdated(&self) {
        let outdated = self.tokens.with(|stored| {
            stored.expire(self.last_known.clock.wall_ms(), self.age_max_ms);
            stored.take_outdated()
        });
        for (hash, before_ms) in outdated {
            for share in AnswerBudget::ALL {
                let prefix = token_prefix(share, &hash);
                self.last_known
                    .answers(share)
                    .remove_if(&prefix, &|_, it| it.confirmed_ms < before_ms);
            }
            self.last_known.unsaved.notify_one();
        }
    }
}
