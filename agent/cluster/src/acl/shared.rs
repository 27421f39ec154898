//! Shares the known tokens between the authorizer and the task that checks and saves them.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::acl::ParsedPolicyCache;
use rt::MemoryShare;
use tokio::sync::Notify;

use super::known::KnownTokens;

/// The one [`KnownTokens`] of an agent.
pub(crate) struct SharedTokens {
    tokens: Mutex<KnownTokens>,
    /// Notified when the file lacks a change.
    pub(crate) unsaved: Arc<Notify>,
}

impl SharedTokens {
    pub(super) fn new(ttl: Duration) -> Arc<Self> {
        let rules = ParsedPolicyCache::measured(
            MemoryShare::POLICIES.bytes(),
            rt::MemoryGauge::setter("policies"),
        );
        Arc::new(Self { tokens: KnownTokens::new(ttl, rules).into(), unsaved: Arc::default() })
    }

    pub(crate) fn with<T>(&self, act: impl FnOnce(&mut KnownTokens) -> T) -> T {
        let mut tokens = rt::lock(&self.tokens);
        let result = act(&mut tokens);
        if std::mem::take(&mut tokens.is_unsaved) {
            self.unsaved.notify_one();
        }
        result
    }
}
