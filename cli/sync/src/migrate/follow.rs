//! `migrate -follow` and `-cleanup`: keeps both clusters usable while machines move.
//!
//! Each round reads both clusters and writes the difference. All state is in the clusters, so the
//! command can be stopped at any moment. A round whose reads fail writes nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use client::ApiError;
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, out};
use reqwest::Method;
use tokio::time::sleep;

use super::cluster::{ClusterClient, ClusterPair};
use super::copy::{copy_objects, read_keys, report};
use super::inventory::SkippedItem;
use super::plan::keys::{self, KeyChange, RECORD_PREFIX};
use super::plan::nodes::{self, MirrorDirection, NodeChange};
use super::{read, write};

/// Pause between two looks at the indexes.
const POLL: Duration = Duration::from_millis(500);
/// Number of such pauses after which refused changes are tried again.
const POLLS_UNTIL_RETRY: u32 = 10;

type RoundResult = Result<Vec<SkippedItem>, ApiError>;

/// Runs until a signal ends the process. Objects, keys and instances are followed side by side, so
/// that a large number of keys does not delay the health of instances.
pub(super) async fn run(given: &ParsedArgs) -> CommandResult {
    let pair = &ClusterPair::connect(given).await?;
    let indexes = async || {
        Ok((read::nodes_index(&pair.source).await?, read::nodes_index(&pair.target).await?))
    };
    let ((), _, never) = tokio::join!(
        copy_objects_once(pair),
        repeat(
            "keys",
            async || read::keys_index(&pair.source).await,
            async || mirror_keys(pair).await
        ),
        repeat("instances", indexes, async || mirror_nodes(pair).await),
    );
    match never {}
}

async fn copy_objects_once(pair: &ClusterPair) {
    let mut problems = ProblemLog::default();
    loop {
        match copy_objects(pair, false).await {
            Ok(omissions) => {
                report(&omissions);
                return;
            }
            Err(error) => problems.update([format!("cannot copy ACLs; retrying: {error}")]),
        }
        sleep(POLL * POLLS_UNTIL_RETRY).await;
    }
}

/// Runs `round` whenever `index` has changed.
async fn repeat<T: PartialEq>(
    what: &str,
    index: impl AsyncFn() -> Result<T, ApiError>,
    round: impl AsyncFn() -> RoundResult,
) -> ! {
    let mut problems = ProblemLog::default();
    // The index before the last complete round, and the polls left until that round is repeated.
    let (mut seen, mut retry): (Option<T>, Option<u32>) = (None, None);
    loop {
        retry = retry.map(|polls| polls.saturating_sub(1));
        let result = match index().await {
            Ok(now) if seen.as_ref() == Some(&now) && retry != Some(0) => Ok(None),
            Ok(now) => round().await.map(|refused| Some((now, refused))),
            Err(error) => Err(error),
        };
        match result {
            Ok(None) => {}
            Ok(Some((now, refused))) => {
                if seen.replace(now).is_none() {
                    out::line(format!("Following {what}"));
                }
                retry = (!refused.is_empty()).then_some(POLLS_UNTIL_RETRY);
                problems.update(refused.iter().map(SkippedItem::line));
            }
            Err(error) => {
                seen = None;
                problems.update([format!("cannot follow {what}; retrying: {error}")]);
            }
        }
        sleep(POLL).await;
    }
}

/// Prints each problem once for as long as it lasts.
#[derive(Default)]
pub(super) struct ProblemLog {
    current: BTreeSet<String>,
}

impl ProblemLog {
    pub(super) fn update(&mut self, problems: impl IntoIterator<Item = String>) {
        let problems: BTreeSet<String> = problems.into_iter().collect();
        out::errors(problems.difference(&self.current));
        self.current = problems;
    }
}

/// Fails if a token has lost permissions, because the last reads may then have been incomplete.
async fn confirm_reads(pair: &ClusterPair) -> Result<(), ApiError> {
    pair.source.management_secret().await?;
    pair.target.management_secret().await.map(drop)
}

async fn mirror_nodes(pair: &ClusterPair) -> RoundResult {
    let (consul, muster) = (read::nodes(&pair.source).await?, read::nodes(&pair.target).await?);
    confirm_reads(pair).await?;
    let mut refused = Vec::new();
    for (from, to, direction, cluster) in [
        (&consul, &muster, MirrorDirection::ToMuster, &pair.target),
        (&muster, &consul, MirrorDirection::ToConsul, &pair.source),
    ] {
        let changes = nodes::mirrors(from, to, direction, &mut refused);
        refused.extend(change_nodes(cluster, &changes).await?);
    }
    Ok(refused)
}

pub(super) async fn change_nodes(cluster: &ClusterClient, changes: &[NodeChange]) -> RoundResult {
    let mut refused = Vec::new();
    for change in changes {
        let failures = write::nodes(cluster, std::slice::from_ref(change), drop).await?;
        if failures.is_empty() {
            out::line(format!("{}: {} {}", cluster.name, change.verb, change.what()));
        }
        refused.extend(failures);
    }
    Ok(refused)
}

async fn mirror_keys(pair: &ClusterPair) -> RoundResult {
    let (source, target, old) = read_keys(pair).await?;
    confirm_reads(pair).await?;
    let (mut changes, mut record) = old.follow(&source, &target);
    let locked = keys::take_locked(&mut changes, &target);
    let mut refused = write::keys(&pair.target, &changes, drop).await?;
    if changes.len() > refused.len() {
        out::line(format!("Muster: keys changed: {}", changes.len() - refused.len()));
    }
    refused
        .extend(locked.into_iter().map(|name| (name, "a session in Muster holds it".to_owned())));
    refused.iter().for_each(|(name, _)| record.restore(name, &old));
    // The record is written last. If the command stops before, the next run finds the keys equal.
    let parts = record.changed_parts(&old);
    let parts: Vec<KeyChange<'_>> =
        parts.iter().map(|(name, part)| (name.as_str(), Some(part))).collect();
    refused.extend(write::keys(&pair.target, &parts, drop).await?);
    Ok(refused
        .into_iter()
        .map(|(name, why)| SkippedItem::error(keys::describe(name), why))
        .collect())
}

/// Removes what `-follow` has left in the clusters. Consul may be gone by now, so it is optional.
pub(super) async fn clean_up(given: &ParsedArgs) -> CommandResult {
    let target = ClusterClient::target(given).await?;
    let source = match given.get("from") {
        Some(_) => Some(ClusterClient::source(given).await?),
        None => None,
    };
    let mut errors = 0;
    for cluster in source.iter().chain([&target]) {
        errors +=
            report(&change_nodes(cluster, &nodes::cleanup(&read::nodes(cluster).await?)).await?);
    }
    let record = format!("/v1/kv/{RECORD_PREFIX}");
    target.write_bytes(Method::DELETE, &record, &[("recurse", "")], Vec::new()).await?;
    match errors {
        0 => Ok(()),
        _ => Err("some nodes were not changed; stop -follow, and run this again".into()),
    }
}
