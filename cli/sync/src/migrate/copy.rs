//! The plain `migrate`: copies everything once.

use std::collections::BTreeSet;

use client::ApiError;
use cmdline::progress::Progress;
use cmdline::{CommandResult, out};
use rt::Clock;

use super::cluster::ClusterClient;
use super::inventory::{NodeOwner, SkippedItem};
use super::plan::keys::{self, KeyChange};
use super::plan::nodes::{self, NodeChange};
use super::plan::objects::{ObjectComparison, ObjectWrite};
use super::plan::record::CopyRecord;
use super::read::ClusterContents;
use super::write;

pub(super) async fn run(consul: &ClusterContents, muster: &ClusterClient) -> CommandResult {
    write::index_above(muster, consul.index).await?;
    let mut plan = CopyPlan::new(consul, &ClusterContents::read(muster).await?);
    let refused = plan.write(muster).await?;
    plan.take_refused(refused);
    plan.summarize(false);
    verdict(report(&plan.omissions))
}

/// The writes that give Muster all that can be copied.
pub(super) struct CopyPlan<'a> {
    consul: &'a ClusterContents,
    object_count: usize,
    pub(super) objects: Vec<ObjectWrite>,
    pub(super) keys: Vec<KeyChange<'a>>,
    pub(super) nodes: Vec<NodeChange>,
    pub(super) omissions: Vec<SkippedItem>,
}

impl<'a> CopyPlan<'a> {
    pub(super) fn new(consul: &'a ClusterContents, muster: &ClusterContents) -> Self {
        let mut comparison = ObjectComparison::new(&consul.objects, &muster.objects);
        let objects = comparison.writes(&CopyRecord::default(), Clock::system().wall_ms());
        let object_count = comparison.source_count();
        let mut omissions = comparison.omissions;

        for (name, _) in consul.keys.iter().filter(|(_, content)| content.session.is_some()) {
            let key = keys::describe(name);
            omissions.push(match consul.session_keys.contains(name) {
                true => SkippedItem::note(
                    key,
                    "it ends with its session; its program must write it again",
                ),
                false => SkippedItem::note(
                    format!("the lock on {key}"),
                    "its program must acquire it again",
                ),
            });
        }
        let mut keys = keys::copies(&consul.keys, &consul.session_keys, &muster.keys);
        let locked = keys::take_locked(&mut keys, &muster.keys).into_iter();
        omissions.extend(locked.map(|name| keys::refusal((name, keys::LOCKED))));

        let nodes = nodes::copies(&consul.nodes, &muster.nodes, &mut omissions);
        Self { consul, object_count, objects, keys, nodes, omissions }
    }

    /// Carries out the writes, and returns what was refused.
    pub(super) async fn write(&self, muster: &ClusterClient) -> Result<Vec<SkippedItem>, ApiError> {
        let progress =
            Progress::count("Copying ACLs, queries and config entries", self.objects.len() as u64);
        let objects = write::objects(muster, &self.objects, |_| progress.add(1)).await?;
        let mut refused: Vec<SkippedItem> =
            objects.into_iter().map(|(write, why)| SkippedItem::error(write.what(), why)).collect();
        drop(progress);

        let progress = Progress::count("Copying keys", self.keys.len() as u64);
        let keys = write::keys(muster, &self.keys, |done| progress.add(done)).await?;
        refused.extend(keys.into_iter().map(keys::refusal));
        drop(progress);

        let progress = Progress::count("Copying external nodes", self.nodes.len() as u64);
        refused.extend(write::nodes(muster, &self.nodes, |done| progress.add(done)).await?);
        Ok(refused)
    }

    /// Turns refused writes into omissions. A node counts as refused if one of its instances is.
    pub(super) fn take_refused(&mut self, refused: Vec<SkippedItem>) {
        let named: BTreeSet<&str> = refused.iter().map(|item| item.what.as_str()).collect();
        self.objects.retain(|write| !named.contains(write.what().as_str()));
        self.keys.retain(|(name, _)| !named.contains(keys::describe(name).as_str()));

        let owners =
            named.iter().map(|what| what.rsplit_once(" of ").map_or(*what, |(_, node)| node));
        let owners: BTreeSet<&str> = owners.collect();
        self.nodes.retain(|change| !owners.contains(change.what().as_str()));
        self.omissions.extend(refused);
    }

    pub(super) fn summarize(&self, dry_run: bool) {
        let external = self.consul.nodes.values().filter(|node| node.owner == NodeOwner::External);
        for (what, total, written) in [
            ("ACLs, queries, config entries and settings", self.object_count, self.objects.len()),
            ("Keys", self.consul.keys.len(), self.keys.len()),
            ("External nodes", external.count(), self.nodes.len()),
        ] {
            summary_for("Consul", what, total, written, dry_run);
        }
    }
}

/// Fails if a copy had errors.
pub(super) fn verdict(errors: usize) -> CommandResult {
    match errors {
        0 => Ok(()),
        _ => Err(format!("the copy is incomplete; errors above: {errors}").into()),
    }
}

/// Prints omissions, and returns the number of errors among them.
pub(super) fn report(omissions: &[SkippedItem]) -> usize {
    let (errors, notes): (Vec<&SkippedItem>, Vec<&SkippedItem>) =
        omissions.iter().partition(|omission| omission.is_error());
    out::lines(notes.iter().map(|note| note.line()));
    out::errors(errors.iter().map(|error| error.line()));
    errors.len()
}

/// Prints how many objects the source with this name has, and how many were written.
pub(super) fn summary_for(source: &str, what: &str, total: usize, written: usize, dry_run: bool) {
    let verb = if dry_run { "to write" } else { "written" };
    out::line(format!("{what}: {total} in {source}, {written} {verb}"));
}
