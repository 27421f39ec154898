//! Asks the leader regularly about all tokens and namespaces for which the agent keeps data. Otherwise
//! an outage would bring back those that were deleted while no client used them.

use std::sync::Arc;
use std::time::Duration;

use model::acl::{RECHECK_ITEMS_MAX, RecheckRequest, TokenVerdict};
use model::rpc::RpcError;
use model::{LogIndex, Name};
use rt::Tasks;
use tokio::time::sleep;

use super::LastKnown;
use super::read_key::{namespace_of, token_prefix};
use super::share::Share;
use crate::acl::{StoredTokens, TokenArchive};
use crate::settings::ClusterSettings;
use crate::{link, record};

/// Name of the file with the permissions, in the data directory.
pub(super) const FILE: &str = "last-known-permissions";

/// Shortest time between two checks.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// Time between two looks for a leader.
const LOOK: Duration = Duration::from_millis(50);

struct Rechecker {
    last_known: Arc<LastKnown>,
    archive: Arc<TokenArchive>,
    interval: Duration,
    age_max_ms: u64,
}

/// Reads the stored permissions, and starts to check and to save them. Call this before the agent
/// answers requests.
pub async fn start_rechecks(last_known: &Arc<LastKnown>, config: &ClusterSettings, tasks: &Tasks) {
    let Some(path) = config.data_dir.as_ref().map(|folder| folder.join(FILE)) else { return };
    let mut stored: StoredTokens = record::load(path.clone()).await.unwrap_or_default();
    let age_max_ms = rt::millis(config.last_known_good_max_age);
    stored.expire(last_known.clock.wall_ms(), age_max_ms);
    let archive = Arc::new(TokenArchive::new(stored));
    _ = last_known.authorizer.archive.set(Arc::clone(&archive));
    let saved = Arc::clone(&archive);
    record::keep_saved(path, &archive.unsaved, tasks, move || {
        saved.with(|it| record::encode(&*it))
    });
    let interval = (config.acl.token_ttl / 3 * 2).max(PAUSE_MIN);
    let rechecker = Rechecker { last_known: Arc::clone(last_known), archive, interval, age_max_ms };
    tasks.spawn_until_stop("recheck", rechecker.run());
}

impl Rechecker {
    async fn run(self) {
        let LastKnown { backend, loaded, .. } = &*self.last_known;
        _ = loaded.subscribe().wait_for(|loaded| *loaded).await;
        loop {
            self.remove_outdated();
            while !backend.link().leader_known {
                sleep(LOOK).await;
            }
            let round = async {
                let pause = self.check().await.unwrap_or(PAUSE_MIN);
                self.remove_outdated();
                sleep(pause).await;
            };
            tokio::select! {
                biased;
                () = backend.leader_lost() => {}
                () = round => {}
            }
        }
    }

    /// Asks the leader once. Returns the pause until the next time.
    async fn check(&self) -> Result<Duration, RpcError> {
        let LastKnown { backend, authorizer, namespaces, acl, .. } = &*self.last_known;
        // A namespace is listed only after a token that can see it, so read them in this order.
        let namespaces = rt::lock(namespaces).keys().take(RECHECK_ITEMS_MAX).cloned().collect();
        let known = RecheckRequest { namespaces, tokens: self.archive.with(|it| it.known()) };
        let (verdicts, creations) = match link::recheck(&**backend, known.clone()).await {
            Ok(reply) => (reply.tokens, reply.namespaces),
            Err(error) if error.is_foreign() => {
                (vec![TokenVerdict::Undecided; known.tokens.len()], Vec::new())
            }
            Err(error) => return Err(error),
        };
        for (name, created) in known.namespaces.iter().zip(creations) {
            self.on_namespace(name, created);
        }
        for (token, verdict) in known.tokens.iter().zip(verdicts) {
            authorizer.on_verdict(token.secret_hash, verdict).await;
        }
        if *acl {
            let own = authorizer.tokens().current();
            for secret in [own.dns.0, own.default.0, own.agent.0, Name::default()] {
                authorizer.store_unless_known(&secret).await;
            }
        }
        Ok(self.interval)
    }

    /// Removes the answers from before the creation of a namespace, or all if it is gone.
    fn on_namespace(&self, name: &Name, created: Option<LogIndex>) {
        let before = match created {
            Some(index) => rt::lock(&self.last_known.namespaces).insert(Name::clone(name), index),
            None => rt::lock(&self.last_known.namespaces).remove(name),
        };
        for share in Share::ALL.into_iter().filter(|_| before != created) {
            self.last_known.answers(share).remove_if(&[], &|key, info| {
                created.is_none_or(|created| info.index < created)
                    && key.ends_with(name.as_bytes())
                    && namespace_of(key) == Some(&**name)
            });
            self.last_known.unsaved.notify_one();
        }
    }

    /// Removes the answers of tokens that are gone, or whose permissions have changed since.
    fn remove_outdated(&self) {
        let outdated = self.archive.with(|stored| {
            stored.expire(self.last_known.clock.wall_ms(), self.age_max_ms);
            stored.take_outdated()
        });
        for (hash, before_ms) in outdated {
            for share in Share::ALL {
                let prefix = token_prefix(share, &hash);
                self.last_known
                    .answers(share)
                    .remove_if(&prefix, &|_, it| it.confirmed_ms < before_ms);
            }
            self.last_known.unsaved.notify_one();
        }
    }
}
