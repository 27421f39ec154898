//! Finds out which keys are bound to the files of an app.

use std::time::Duration;

use model::Name;
use model::appconfig::{AppRead, AppReply};
use model::rpc::Body;

use super::{View, ViewQuery};

/// Longest time that the first read of the prefixes looks for a server.
const HOLD: Duration = Duration::from_millis(500);

impl View {
    /// Whether a key of our datacenter is known to begin with a bound prefix.
    pub async fn is_bound(&self, key: &[u8], namespace: &Name, token: &Name) -> bool {
        let question = ViewQuery {
            namespace: Name::clone(namespace),
            token: Name::clone(token),
            ..ViewQuery::new(AppRead::BoundPrefixes.into())
        };
        let answer = self.hold(question, self.deadline(HOLD)).await;
        let Ok((_, answer)) = answer else { return false };
        let Body::AppConfig(reply) = &answer.reply.body else { return false };
        let AppReply::BoundPrefixes(prefixes) = &**reply else { return false };
        // Prefixes cannot overlap, so only the last one before the key can match.
        let before = &prefixes[..prefixes.partition_point(|prefix| prefix.as_bytes() <= key)];
        before.last().is_some_and(|prefix| key.starts_with(prefix.as_bytes()))
    }
}
