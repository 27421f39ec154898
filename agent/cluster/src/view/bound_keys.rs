//! Finds out which keys are bound to the files of an app.
//!
//! Each token has its own list of bound prefixes, because servers hide those that it may not read.
//! Most namespaces have none at all. The list of one token then answers for all others, so that a new
//! token costs neither a request nor a blocking read.

use std::time::Duration;

use model::Name;
use model::appconfig::{AppRead, AppReply};
use model::rpc::{Body, Reply};

use super::{View, ViewQuery};

/// Longest time that the first read of the prefixes looks for a server.
const HOLD: Duration = Duration::from_millis(500);

impl View {
    /// Whether a key of our datacenter is known to begin with a bound prefix.
    pub async fn is_bound(&self, key: &[u8], namespace: &Name, token: &Name) -> bool {
        if self.has_no_bound_prefix(namespace) {
            return false;
        }

        let answer = self.hold(question(namespace, token), self.deadline(HOLD)).await;
        let Ok((_, answer)) = answer else { return false };
        if shows_no_binding(&answer.reply) {
            let bytes = namespace.len() + token.len();
            rt::lock(&self.table.unbound).put(Name::clone(namespace), Name::clone(token), bytes);
        }

        // Prefixes cannot overlap, so only the last one before the key can match.
        let prefixes = prefixes(&answer.reply).unwrap_or_default();
        let before = &prefixes[..prefixes.partition_point(|prefix| prefix.as_bytes() <= key)];
        before.last().is_some_and(|prefix| key.starts_with(prefix.as_bytes()))
    }

    /// Whether the cached list of some token shows that a namespace has no bound prefix.
    fn has_no_bound_prefix(&self, namespace: &Name) -> bool {
        let token = rt::lock(&self.table.unbound).get(namespace).cloned();
        let held = token.and_then(|token| self.held(&question(namespace, &token)));
        held.is_some_and(|(_, answer)| shows_no_binding(&answer.reply))
    }
}

fn question(namespace: &Name, token: &Name) -> ViewQuery {
    ViewQuery {
        namespace: Name::clone(namespace),
        token: Name::clone(token),
        ..ViewQuery::new(AppRead::BoundPrefixes.into())
    }
}

fn prefixes(reply: &Reply) -> Option<&[Name]> {
    let Body::AppConfig(reply) = &reply.body else { return None };
    let AppReply::BoundPrefixes(prefixes) = &**reply else { return None };
    Some(prefixes)
}

/// Whether a list is empty for every token. An answer from disk may be older than those of other tokens.
fn shows_no_binding(reply: &Reply) -> bool {
    reply.meta.known_leader
        && !reply.meta.filtered
        && prefixes(reply).is_some_and(<[Name]>::is_empty)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use model::LogIndex;
    use model::rpc::Meta;
    use rt::{Clock, Rng, Tasks};

    use super::*;
    use crate::fake::FakeServers;

    #[tokio::test(start_paused = true)]
    async fn tokens_share_one_read_until_a_prefix_is_bound() {
        let has_binding = Arc::new(AtomicBool::new(false));
        let current = Arc::clone(&has_binding);
        let servers = FakeServers::new(move |request| {
            let has_binding = current.load(Ordering::Relaxed);
            let is_visible = has_binding && &*request.token == "shop";
            let meta = Meta {
                index: LogIndex(1 + u64::from(has_binding)),
                known_leader: true,
                last_contact_ms: 0,
                consistency: request.consistency,
                filtered: has_binding && !is_visible,
            };
            let prefixes = Vec::from_iter(is_visible.then(|| "shop/".into()));
            Ok(Reply { meta, body: AppReply::BoundPrefixes(prefixes).into() })
        });
        let tasks = Tasks::new();
        let view = View::new(servers.backend(), Clock::system(), Rng::from_seed(7), &tasks);
        let is_bound =
            async |token: &str| view.is_bound(b"shop/a", &"default".into(), &token.into()).await;

        for token in ["first", "second", "shop"] {
            assert!(!is_bound(token).await);
        }
        let tokens: BTreeSet<Name> = servers.requests().into_iter().map(|it| it.token).collect();
        assert_eq!(tokens, ["first".into()].into());

        has_binding.store(true, Ordering::Relaxed);
        servers.notify();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!([is_bound("first").await, is_bound("shop").await], [false, true]);
    }
}
