//! `migrate -compare`: lists the differences between the clusters.

use cmdline::{CommandResult, Failure, out};

use super::cluster::ClusterClient;
use super::inventory::SkippedItem;
use super::plan::objects::ObjectComparison;
use super::plan::{DifferenceKind, keys, nodes};
use super::read::{self, ClusterContents};

pub(super) async fn run(consul: &ClusterContents, cluster: &ClusterClient) -> CommandResult {
    let muster = ClusterContents::read(cluster).await?;
    let mut lines = setting_differences(consul, &muster);
    let (of_keys, _) = read::key_names(cluster, "").await?;
    if read::nodes_index(cluster).await?.min(of_keys) <= consul.index {
        lines.push("different: the index: Muster's is not above Consul's".to_owned());
    }

    let line = |(what, difference): (String, DifferenceKind)| difference.line(&what);
    let objects = ObjectComparison::new(&consul.objects, &muster.objects);
    lines.extend(objects.differences().map(line));
    lines.extend(objects.omissions.iter().filter(|it| it.is_error()).map(SkippedItem::line));
    lines.extend(keys::differences(&consul.keys, &consul.session_keys, &muster.keys));
    lines.extend(nodes::differences(&consul.nodes, &muster.nodes).into_iter().map(line));
    report(lines)
}

/// Compares the settings of the agents that decide what the same request returns.
fn setting_differences(consul: &ClusterContents, muster: &ClusterContents) -> Vec<String> {
    fn differ<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
        one.zip(other).is_some_and(|(one, other)| one != other)
    }
    // Without ACLs, everything is allowed.
    let allows = |it: &ClusterContents| {
        it.facts.allows_by_default.map(|allows| allows || !it.objects.has_acls)
    };

    let difference = DifferenceKind::in_marked(&[
        ("datacenter", differ(consul.facts.datacenter.as_ref(), muster.facts.datacenter.as_ref())),
        ("acl.default_policy", differ(allows(consul), allows(muster))),
    ]);
    difference.iter().map(|difference| difference.line("the configuration")).collect()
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
