//! Runs a round of work whenever its data has changed.

use std::collections::BTreeSet;
use std::time::Duration;

use client::ApiError;
use cmdline::out;
use futures_util::stream::{self, LocalBoxStream, select_all};
use futures_util::{FutureExt as _, StreamExt as _};
use reqwest::StatusCode;
use rt::Backoff;
use tokio::time::{sleep, timeout};

use crate::migrate::cluster::{ClusterClient, ClusterPair, lacks_feature};
use crate::migrate::inventory::SkippedItem;

/// Shortest pause between two rounds, and between two requests of one watch.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// Pauses after which refused changes are tried again. A lasting refusal must not keep both clusters busy.
const REFUSALS: Backoff = Backoff::from_millis(2_000, 30_000);
/// Pause after which a failed round is tried again, and a read that cannot block.
const RETRY_PAUSE: Duration = Duration::from_secs(3);
/// Longest time between two rounds.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// After a read of everything, the next one waits this many times its duration.
pub(super) const PAUSE_FACTOR: u32 = 10;

/// Yields whenever a response may have changed.
pub(super) type Changes<'a> = LocalBoxStream<'a, ()>;

/// Keeps one kind of data current.
pub(super) trait Follower {
    /// The data, for messages.
    const WHAT: &'static str;

    fn watches(pair: &ClusterPair) -> Vec<Changes<'_>>;

    async fn round(&mut self, pair: &ClusterPair) -> Result<RoundOutcome, ApiError>;
}

#[derive(Default)]
pub(super) struct RoundOutcome {
    pub(super) refused: Vec<SkippedItem>,
    /// The next round begins no sooner.
    pub(super) pause: Duration,
    /// The next round begins after this time even without a change.
    pub(super) unfinished: Option<Duration>,
}

pub(super) async fn repeat<F: Follower>(pair: &ClusterPair, mut follower: F) -> ! {
    let mut changes = select_all(F::watches(pair));
    let mut problems = ProblemLog::default();
    let mut is_following = false;
    let mut retry = Duration::ZERO;
    loop {
        let outcome = match follower.round(pair).await {
            Ok(outcome) => {
                problems.update(outcome.refused.iter().map(SkippedItem::line));
                if !std::mem::replace(&mut is_following, true) {
                    out::line(format!("Following {}", F::WHAT));
                }
                outcome
            }
            Err(error) => {
                is_following = false;
                problems.update([format!("cannot follow {}; retrying: {error}", F::WHAT)]);
                RoundOutcome { unfinished: Some(RETRY_PAUSE), ..RoundOutcome::default() }
            }
        };

        sleep(outcome.pause.max(PAUSE_MIN)).await;
        retry = if outcome.refused.is_empty() { Duration::ZERO } else { REFUSALS.after(retry) };
        let idle = if retry.is_zero() { IDLE_MAX } else { retry };
        let _ = timeout(idle.min(outcome.unfinished.unwrap_or(idle)), changes.next()).await;
        // One round covers all changes so far.
        while let Some(Some(())) = changes.next().now_or_never() {}
    }
}

/// Watches a read with blocking queries. It yields after its first response too, so no change
/// between a round and the start of the watch is lost.
pub(super) fn watch<'a>(
    cluster: &'a ClusterClient,
    path: String,
    query: &'static [(&'static str, &'static str)],
) -> Changes<'a> {
    // A refusal or a response without an index is known by its body. An outage counts as one more response.
    let last: Option<(u64, Vec<u8>)> = None;
    let changes = stream::unfold((path, last), move |(path, last)| async move {
        loop {
            let index = last.as_ref().map_or(0, |(index, _)| *index);
            if last.is_some() {
                sleep(if index == 0 { RETRY_PAUSE } else { PAUSE_MIN }).await;
            }
            let seen = match cluster.read_after(&path, query, index).await {
                Ok(response) if response.index > 0 && response.found().is_ok() => {
                    (response.index, Vec::new())
                }
                // Consul logs each such request as an error.
                Ok(response)
                    if lacks_feature(&response) || response.status == StatusCode::UNAUTHORIZED =>
                {
                    sleep(IDLE_MAX).await;
                    (0, response.body)
                }
                Ok(response) => (0, response.body),
                Err(_) => Default::default(),
            };
            if last.as_ref() != Some(&seen) {
                return Some(((), (path, Some(seen))));
            }
        }
    });
    changes.boxed_local()
}

/// Prints each problem once for as long as it lasts.
#[derive(Default)]
pub(in crate::migrate) struct ProblemLog {
    current: BTreeSet<String>,
}

impl ProblemLog {
    pub(in crate::migrate) fn update(&mut self, problems: impl IntoIterator<Item = String>) {
        let problems: BTreeSet<String> = problems.into_iter().collect();
        out::errors(problems.difference(&self.current));
        self.current = problems;
    }
}
