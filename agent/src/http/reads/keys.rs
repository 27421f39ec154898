//! Reads of keys. Those that hold the configuration of applications are answered during an outage,
//! like configuration files. All others fail then, because programs coordinate through them.

use bytes::Bytes;
use model::row::{KvV1, is_lock_key};
use model::rpc::{Body, Consistency, Op, Reply};

use super::cached::CacheStatus;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;

impl Call {
    /// Reads the key or prefix in the path. `op` builds the operation for it; a ready operation would
    /// stay in memory while the read waits for a change.
    pub(crate) async fn read_keys(
        &self,
        options: &Options,
        op: impl Fn(Bytes) -> Op + Sync,
    ) -> Result<(Reply, CacheStatus), ApiError> {
        if self.is_configuration(options).await {
            return Box::pin(self.read_configuration(options, &op)).await;
        }
        let asking = self.ask(options, op(self.rest.clone()));
        Ok((asking.await?, CacheStatus::Servers))
    }

    /// Whether there is no leader, and [`Call::read_keys`] may answer without one.
    pub(crate) async fn needs_outage_answer(&self, options: &Options) -> bool {
        !self.context.view.contact().has_leader() && Box::pin(self.is_configuration(options)).await
    }

    /// Whether the path begins with one of `appconfig.cache_key_prefixes`.
    pub(crate) fn has_cached_prefix(&self) -> bool {
        let prefixes = &self.context.config.cache_key_prefixes;
        prefixes.iter().any(|prefix| self.rest.starts_with(prefix.as_bytes()))
    }

    async fn is_configuration(&self, options: &Options) -> bool {
        let (config, view) = (&self.context.config, &self.context.view);
        if options.consistency == Consistency::Consistent || config.cache_key_prefixes.is_empty() {
            return false;
        }
        if self.has_cached_prefix() {
            return true;
        }
        // A server stores no answers, so it need not know the bound prefixes while it has a leader.
        (view.last_known().is_some() || config.server && !view.contact().has_leader())
            && options.dc.is_empty()
            && Box::pin(view.is_bound(&self.rest, &options.namespace, &options.token)).await
    }

    async fn read_configuration(
        &self,
        options: &Options,
        op: &(dyn Fn(Bytes) -> Op + Sync),
    ) -> Result<(Reply, CacheStatus), ApiError> {
        let began = self.context.clock.now();
        let (reply, status) = self.discover(options, op(self.rest.clone())).await?;
        let is_as_asked =
            status == CacheStatus::Servers && reply.meta.consistency == options.consistency;
        if is_as_asked || !has_lock(&reply.body) {
            return Ok((reply, status));
        }
        let wait = options.wait.saturating_sub(self.context.clock.now() - began);
        let options = Options { wait, ..options.clone() };
        Ok((self.ask(&options, op(self.rest.clone())).await?, CacheStatus::Servers))
    }
}

/// Whether an answer has a key that is or was used as a lock.
fn has_lock(body: &Body) -> bool {
    let is_lock = |row: &KvV1| is_lock_key(row.flags, row.lock_index, row.lease);
    match body {
        Body::KvEntry(row) => row.as_deref().is_some_and(is_lock),
        Body::KvEntries(rows) => rows.iter().any(|row| is_lock(row)),
        _ => false,
    }
}
