//! `migrate -follow` and `-cleanup`: keeps both clusters usable while machines move.
//!
//! Objects, keys and instances are followed side by side, so that none of them waits for another.
//! `rounds` runs each when its data has changed. All that must last is in the clusters, so the
//! command can be stopped at any moment. A round whose reads fail writes nothing.

mod keys;
mod nodes;
mod objects;
mod rounds;

use std::time::Duration;

use client::ApiError;
use cmdline::CommandResult;
use cmdline::flags::ParsedArgs;
use reqwest::Method;
use tokio::time::sleep;

use self::keys::KeyFollower;
use self::nodes::{NodeFollower, change_nodes};
use self::objects::ObjectFollower;
pub(super) use self::rounds::ProblemLog;
use super::cluster::{ClusterClient, ClusterPair};
use super::copy::report;
use super::inventory::{KeyRange, SkippedItem};
use super::plan::keys::KeyChange;
use super::plan::record::{CopyRecord, RECORD_PREFIX};
use super::{plan, read, write};

/// Pause between two comparisons of the clusters' indexes.
const INDEX_PAUSE: Duration = Duration::from_secs(60);

/// Runs until a signal ends the process.
pub(super) async fn run(given: &ParsedArgs) -> CommandResult {
    let pair = &ClusterPair::connect(given).await?;
    raise_index(pair).await?;
    let objects = ObjectFollower::new(&pair.target).await?;

    let (never, ..) = tokio::join!(
        keep_index_above(pair),
        rounds::repeat(pair, objects),
        rounds::repeat(pair, KeyFollower::default()),
        rounds::repeat(pair, NodeFollower::default()),
    );
    match never {}
}

async fn raise_index(pair: &ClusterPair) -> Result<(), ApiError> {
    write::index_above(&pair.target, read::newest_index(&pair.source).await?).await
}

async fn keep_index_above(pair: &ClusterPair) -> ! {
    let mut problems = ProblemLog::default();
    loop {
        sleep(INDEX_PAUSE).await;
        let error = raise_index(pair).await.err();
        problems.update(error.map(|error| format!("cannot follow the index; retrying: {error}")));
    }
}

/// Fails if a token has lost permissions, because the last reads may then have been incomplete.
async fn confirm_reads(pair: &ClusterPair) -> Result<(), ApiError> {
    pair.source.management_secret().await?;
    pair.target.management_secret().await.map(drop)
}

/// Writes a record, and returns its refused parts. It is the last write of a round: if the command
/// stops before, the next run finds the clusters equal.
async fn save(
    muster: &ClusterClient,
    record: &mut CopyRecord,
) -> Result<Vec<SkippedItem>, ApiError> {
    let parts = record.unsaved_parts();
    let changes: Vec<KeyChange<'_>> =
        parts.iter().map(|(name, part)| (name.as_str(), Some(part))).collect();
    let refused = write::keys(muster, &changes, drop).await?;
    if refused.is_empty() {
        record.mark_saved();
    }
    Ok(refused.into_iter().map(plan::keys::refusal).collect())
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
        let changes = plan::nodes::cleanup(&read::nodes(cluster).await?);
        errors += report(&change_nodes(cluster, &changes).await?);
    }

    // Nothing would delete these keys any more.
    let keys = read::keys(&target, &KeyRange::ALL).await?;
    let deletions = plan::keys::session_copies(&CopyRecord::new(RECORD_PREFIX, &keys), &keys);
    let refused = write::keys(&target, &deletions, drop).await?;
    errors += report(&refused.into_iter().map(plan::keys::refusal).collect::<Vec<_>>());

    let records = client::kv::path(RECORD_PREFIX);
    target.write_bytes(Method::DELETE, &records, &[("recurse", "")], Vec::new()).await?;
    match errors {
        0 => Ok(()),
        _ => Err("some changes were refused; stop -follow, and run this again".into()),
    }
}
