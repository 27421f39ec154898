//! Asks the servers regularly for their last erasure, and after a new one, which stored values it has erased.
//!
//! Any server answers from its own state. An agent asks only the datacenters whose values it has stored.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::LogIndex;
use model::erasure::{CHECKED_VALUES_MAX, ErasureCheck, ErasureVerdicts, ValueId};
use model::rpc::{Body, Consistency, Request, RpcError};
use model::undo::UndoOp;
use model::wire;
use rt::Tasks;
use tokio::time::sleep;

use super::LastKnown;
use super::erasure::ErasedValues;
use super::recheck::recheck_interval;
use super::share::AnswerBudget;
use super::values::ValueScope;
use crate::settings::ClusterSettings;
use crate::{problems, record};

/// Longest time between two questions. They come as often as those about tokens, if that is more often.
const INTERVAL_MAX: Duration = Duration::from_secs(20);

/// Size in bytes from which a request takes no further values.
const REQUEST_BYTES: usize = 1 << 20;

impl LastKnown {
    /// Starts to remove the values that the servers erase.
    pub fn follow_erasures(self: &Arc<Self>, config: &ClusterSettings, tasks: &Tasks) {
        let interval = recheck_interval(config).min(INTERVAL_MAX);
        tasks.spawn_until_stop("last-known erasures", Arc::clone(self).check_every(interval));
    }

    async fn check_every(self: Arc<Self>, interval: Duration) {
        _ = self.loaded.subscribe().wait_for(|loaded| *loaded).await;

        loop {
            self.contact.until_leader().await;
            let due = rt::lock(&self.erasures).due_checks(self.clock.now());
            let mut checks = Vec::new();
            for (dc, handled) in due {
                checks.push(self.check_erasures(dc, handled));
            }

            // Servers of the previous release refuse the request, and other datacenters may be away.
            for error in join_all(checks).await.into_iter().filter_map(Result::err) {
                tracing::debug!(%error, "cannot ask the servers about erased values; retrying");
            }
            sleep(interval).await;
        }
    }

    async fn check_erasures(&self, dc: String, handled: LogIndex) -> Result<(), RpcError> {
        let last = self.ask_about(&dc, ErasureCheck::default()).await?.last;
        if last == handled {
            return Ok(());
        }
        // The indexes of a cluster that was replaced say nothing.
        let handled = if last < handled { LogIndex::ZERO } else { handled };

        rt::lock(&self.erasures).begin_check(&dc, self.clock.wall_ms());
        let mut stored = self.stored_values(&dc).await?;
        stored.retain(|value| value.index < last);
        let mut stored = stored.into_iter();

        let mut erased = ErasedValues { last, values: BTreeSet::new() };
        while let Some(values) = next_request(&mut stored) {
            let check = ErasureCheck { handled, values: values.clone() };
            let verdicts = self.ask_about(&dc, check).await?;
            // Another server, which lags, may have answered.
            if verdicts.last < last || verdicts.are_erased.len() != values.len() {
                return Err(RpcError::NotReady);
            }
            let judged = values.into_iter().zip(verdicts.are_erased);
            erased
                .values
                .extend(judged.filter_map(|(value, is_erased)| is_erased.then_some(value)));
        }

        rt::lock(&self.erasures).on_checked(&dc, erased);
        self.unsaved.notify_one();
        Ok(())
    }

    async fn ask_about(&self, dc: &str, check: ErasureCheck) -> Result<ErasureVerdicts, RpcError> {
        let request = Request {
            dc: dc.into(),
            consistency: Consistency::Stale,
            ..Request::new(UndoOp::Erasures(check).into())
        };
        let reply = self.backend.ask(request).await?;
        if reply.meta.known_leader { reply.body.try_into() } else { Err(RpcError::NoLeader) }
    }

    /// Returns the values of a datacenter in all answers, in memory and on disk.
    async fn stored_values(&self, dc: &str) -> Result<BTreeSet<ValueId>, RpcError> {
        // An answer leaves the memory only once it is on disk, so look there first.
        let held = self.answers(AnswerBudget::Configuration).in_memory();
        let file = Arc::clone(&self.file);
        let dc = dc.to_owned();

        let collect = move || {
            let scope_of = |key: &[u8]| ValueScope::of(key).filter(|scope| scope.dc == dc);
            let mut values = BTreeSet::new();
            for (key, body) in &held {
                if let Some(scope) = scope_of(key) {
                    values.extend(scope.values(body));
                }
            }

            let read = file.for_each_record(&mut |key, record| {
                if let Some(scope) = scope_of(key)
                    && let Ok(body) = record::decode::<Body>(record)
                {
                    values.extend(scope.values(&body));
                }
            });
            problems::OUTAGE_FILES.note("last known answers with erased values", &read);
            read.ok().map(|()| values)
        };
        rt::spawn_blocking(collect).await.ok().flatten().ok_or(RpcError::NotReady)
    }
}

/// Takes as many values as one request may have. Returns `None` if none is left.
fn next_request(stored: &mut impl Iterator<Item = ValueId>) -> Option<Vec<ValueId>> {
    let mut values = Vec::new();
    let mut bytes = 0;
    while values.len() < CHECKED_VALUES_MAX
        && bytes < REQUEST_BYTES
        && let Some(value) = stored.next()
    {
        bytes += wire::encoded_length(&value);
        values.push(value);
    }
    (!values.is_empty()).then_some(values)
}
