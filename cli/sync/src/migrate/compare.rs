//! `migrate -compare`: lists the differences between the clusters.

use cmdline::{CommandResult, Failure, out};

use super::cluster::ClusterPair;
use super::copy::{ObjectSurvey, read_keys};
use super::inventory::SkippedItem;
use super::plan::{keys, nodes};
use super::read;

pub(super) async fn run(pair: &ClusterPair) -> CommandResult {
    let ObjectSurvey { mut comparison, omissions, source_secret } =
        ObjectSurvey::read(pair).await?;
    if let Some(secret) = source_secret {
        comparison.ignore_token(&secret);
    }
    let mut lines = comparison.differences();
    lines.extend(omissions.iter().filter(|omission| omission.is_error).map(SkippedItem::line));
    let (source, target, _) = read_keys(pair).await?;
    lines.extend(keys::differences("Consul", &source, &target));
    lines.extend(nodes::differences(
        &read::nodes(&pair.source).await?,
        &read::nodes(&pair.target).await?,
    ));
    report(lines)
}

/// Prints the differences, and fails if there are any.
pub(super) fn report(lines: Vec<String>) -> CommandResult {
    if lines.is_empty() {
        out::line("No differences");
        return Ok(());
    }
    out::lines(lines);
    Err(Failure::Code(1))
}
