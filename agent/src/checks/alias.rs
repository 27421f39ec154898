//! Watches the targets of alias checks. The status of a target on this node comes from the agent's
//! own state, and the status of a target on another node from the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{AbortHandle, Abortable, BoxFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use model::backend::Backend;
use model::row::{CheckV1, Status};
use model::rpc::{Body, Consistency, NodeWithServices, Op, Request, RpcError};
use model::{LogIndex, Name};
use rt::{Backoff, Clock, Rng};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout_at};

use crate::definition::{CheckDefinition, Probe};
use crate::local::LocalRegistry;
use crate::local::status::alias::{self, AliasHealth};
use crate::local::status::output;
use crate::problems;

/// Pause between two updates of the alias checks whose targets are on this node. Changes in between
/// take effect together.
const UPDATE_PAUSE: Duration = Duration::from_millis(100);
/// After this time without a change, alias checks whose targets are on this node are updated
/// anyway, as in Consul.
const UPDATE_INTERVAL: Duration = Duration::from_secs(60);

/// Maximum wait time of a blocking read that returns the checks of another node.
const WAIT: Duration = Duration::from_secs(60);
/// Minimum pause between two reads.
const READ_PAUSE: Duration = Duration::from_millis(100);
/// Up to this many errors in a row, the pause before the next read is only [`READ_PAUSE`].
const QUICK_RETRIES: u32 = 3;
/// Pauses after failed reads.
const RETRY: Backoff = Backoff::from_millis(1_000, 60_000);
/// Maximum number of reads that wait at the servers. If there are more alias checks with targets on
/// other nodes, they take turns. A connection to a server can carry 16,384 calls.
const READS_MAX: usize = 4_096;

/// The alias checks of this node.
pub(super) struct AliasChecks {
    local: Arc<LocalRegistry>,
    backend: Arc<dyn Backend>,
    rng: Rng,
    clock: Clock,
    /// Alias checks whose targets are on this node.
    here: BTreeSet<Name>,
    changed: watch::Receiver<u64>,
    /// When the checks in `here` were last updated.
    updated: Instant,
    /// The handles that cancel the futures in `following`, by the id of the check.
    elsewhere: BTreeMap<Name, AbortHandle>,
    /// One future for each alias check whose target is on another node.
    following: FuturesUnordered<Abortable<BoxFuture<'static, ()>>>,
    permits: Arc<Semaphore>,
}

/// An alias check whose target is on another node.
struct RemoteAlias {
    local: Arc<LocalRegistry>,
    backend: Arc<dyn Backend>,
    rng: Rng,
    permits: Arc<Semaphore>,
    id: Name,
    generation: u64,
    node: Name,
    service: String,
    output_bytes_max: usize,
}

impl AliasChecks {
    pub(super) fn new(
        local: &Arc<LocalRegistry>,
        backend: Arc<dyn Backend>,
        clock: Clock,
        rng: Rng,
    ) -> Self {
        Self {
            local: Arc::clone(local),
            backend,
            rng,
            here: BTreeSet::new(),
            changed: local.changed(),
            updated: clock.now(),
            clock,
            elsewhere: BTreeMap::new(),
            following: FuturesUnordered::new(),
            permits: Arc::new(Semaphore::new(READS_MAX)),
        }
    }

    /// Begins to follow the target of an alias check.
    pub(super) fn follow(&mut self, generation: u64, definition: &CheckDefinition) {
        let Probe::Alias { node, service } = &definition.probe else { return };
        let id = &definition.check.id;
        if self.local.is_here(node) {
            self.here.insert(Name::clone(id));
            // The next call of `run` updates the check.
            self.changed.mark_changed();
            return;
        }
        let follower = RemoteAlias {
            local: Arc::clone(&self.local),
            backend: Arc::clone(&self.backend),
            rng: self.rng.clone(),
            permits: Arc::clone(&self.permits),
            id: Name::clone(id),
            generation,
            node: node.as_str().into(),
            service: service.clone(),
            output_bytes_max: self.local.output_limit(definition),
        };
        let (handle, registration) = AbortHandle::new_pair();
        self.elsewhere.insert(Name::clone(id), handle);
        self.following.push(Abortable::new(follower.run().boxed(), registration));
    }

    /// Stops following the target of a check.
    pub(super) fn forget(&mut self, id: &str) {
        self.here.remove(id);
        if let Some(handle) = self.elsewhere.remove(id) {
            handle.abort();
        }
    }

    /// Updates the checks whose targets are on this node.
    pub(super) fn update(&mut self) {
        if !self.here.is_empty() {
            self.changed.mark_unchanged();
            self.local.update_aliases();
            self.updated = self.clock.now();
        }
    }

    /// Updates alias checks until the caller drops the future. `run` can be called again later.
    pub(super) async fn run(&mut self) {
        loop {
            tokio::select! {
                biased;
                Some(_) = self.following.next() => {}
                () = due(&mut self.changed, self.updated), if !self.here.is_empty() => {
                    self.update();
                }
                else => std::future::pending().await,
            }
        }
    }
}

/// Waits until the alias checks must be updated. `updated` is the time of the last update.
async fn due(changed: &mut watch::Receiver<u64>, updated: Instant) {
    tokio::time::sleep_until(updated + UPDATE_PAUSE).await;
    // `changed.changed()` marks a change as seen only when it returns, and no other await follows.
    // So no change is lost if this future is dropped earlier.
    let _ = timeout_at(updated + UPDATE_INTERVAL, changed.changed()).await;
}

impl RemoteAlias {
    /// Reads the checks of the node again and again. Ends only if the agent stops.
    async fn run(self) {
        let mut index = LogIndex::ZERO;
        let mut failures = 0;
        let mut problem = problems::ALIAS_CHECK.handle();
        loop {
            let Ok(permit) = self.permits.acquire().await else { return };
            let found = self.read(index).await;
            drop(permit);
            problem.set(found.as_ref().err());
            match found {
                Ok((new_index, (status, output))) => {
                    // If the index went back, the next read starts at 0 (Consul API docs, "Blocking
                    // Queries").
                    index = if new_index < index { LogIndex::ZERO } else { new_index };
                    failures = 0;
                    self.report(status, &output);
                    tokio::time::sleep(READ_PAUSE).await;
                }
                Err(error) => {
                    failures += 1;
                    // While no server answers, or the servers are overloaded, nothing is known
                    // about the target. So the check keeps its status.
                    if failures > 1 && !error.kind().is_outage() {
                        let text = format!("cannot read the checks of node {}: {error}", self.node);
                        self.report(Status::Critical, &text);
                    }
                    let pause = retry_pause(failures);
                    tokio::time::sleep(pause + self.rng.jitter(pause / 4)).await;
                }
            }
        }
    }

    fn report(&self, status: Status, text: &str) {
        let output = output::head(text, self.output_bytes_max);
        self.local.check_result(&self.id, self.generation, status, output);
    }

    /// Waits until the checks of the node have changed, and judges the target by them.
    async fn read(&self, after: LogIndex) -> Result<(LogIndex, AliasHealth), RpcError> {
        let op = Op::HealthNode { node: Name::clone(&self.node) };
        let (index, body) = self.ask(op, Consistency::Stale, after).await?;
        let checks: Vec<Arc<CheckV1>> = body.try_into()?;
        if let Some(health) = alias::judge_remote(&checks, &self.service) {
            return Ok((index, health));
        }
        // The target has no checks, or does not exist. Only the leader knows for certain: a server
        // that was just started may not have the target yet.
        let op = Op::NodeServices { node: Name::clone(&self.node) };
        let (_, body) = self.ask(op, Consistency::Default, LogIndex::ZERO).await?;
        let found: Option<NodeWithServices> = body.try_into()?;
        let exists = found.is_some_and(|(_, services)| {
            self.service.is_empty()
                || services.iter().any(|one| one.id.eq_ignore_ascii_case(&self.service))
        });
        let health = match exists {
            true => alias::judge_checks(&checks, &self.service),
            false => alias::missing(&self.node, &self.service),
        };
        Ok((index, health))
    }

    async fn ask(
        &self,
        op: Op,
        consistency: Consistency,
        after: LogIndex,
    ) -> Result<(LogIndex, Body), RpcError> {
        let request = Request {
            token: self.local.token_of(&self.id),
            namespace: Name::clone(self.local.namespace()),
            consistency,
            min_index: after,
            wait_ms: if after == LogIndex::ZERO { 0 } else { rt::millis(WAIT) },
            ..Request::new(op)
        };
        let reply = self.backend.ask(request).await?;
        Ok((reply.meta.index, reply.body))
    }
}

/// Returns the pause after this many errors in a row.
fn retry_pause(failures: u32) -> Duration {
    match failures.checked_sub(QUICK_RETRIES) {
        None | Some(0) => READ_PAUSE,
        Some(more) => RETRY.nth(more),
    }
}

#[cfg(test)]
mod tests;
