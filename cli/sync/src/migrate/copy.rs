//! The plain `migrate` and its `-dry-run`: copies everything once.

use client::ApiError;
use cmdline::progress::Progress;
use cmdline::{CommandResult, out};
use model::AclId;

use super::cluster::{ClusterClient, ClusterPair};
use super::inventory::{KeyInventory, NodeOwner, SkippedItem};
use super::plan::keys::{self, CopiedKeyHashes};
use super::plan::nodes;
use super::plan::objects::ObjectComparison;
use super::read::{self, ObjectListing};
use super::write;

pub(super) async fn run(pair: &ClusterPair, dry_run: bool) -> CommandResult {
    let mut errors = report(&copy_objects(pair, dry_run).await?);
    errors += report(&copy_keys(pair, dry_run).await?);
    errors += report(&copy_nodes(pair, dry_run).await?);
    verdict(errors)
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
        omissions.iter().partition(|omission| omission.is_error);
    out::lines(notes.iter().map(|note| note.line()));
    out::errors(errors.iter().map(|error| error.line()));
    errors.len()
}

fn summary(what: &str, total: usize, written: usize, dry_run: bool) {
    summary_for("Consul", what, total, written, dry_run);
}

/// Prints how many objects the source with this name has, and how many were written.
pub(super) fn summary_for(source: &str, what: &str, total: usize, written: usize, dry_run: bool) {
    let verb = if dry_run { "to write" } else { "written" };
    out::line(format!("{what}: {total} in {source}, {written} {verb}"));
}

/// The objects of both clusters, without the token that is used for Muster.
pub(super) struct ObjectSurvey {
    pub(super) comparison: ObjectComparison,
    pub(super) omissions: Vec<SkippedItem>,
    /// Secret of the token that is used for Consul, unless it is also used for Muster.
    pub(super) source_secret: Option<String>,
}

impl ObjectSurvey {
    pub(super) async fn read(pair: &ClusterPair) -> Result<Self, ApiError> {
        let source_secret = pair.source.management_secret().await?;
        let target_secret = pair.target.management_secret().await?;
        let with_acls = source_secret.is_some() && target_secret.is_some();
        let ObjectListing { objects, mut omissions } =
            ObjectListing::read(&pair.source, with_acls).await?;
        if source_secret.is_some() && !with_acls {
            let why = "Consul uses ACLs, but Muster does not; set acl.enabled";
            omissions.push(SkippedItem::error("policies, roles and tokens", why));
        }
        let target = ObjectListing::read(&pair.target, with_acls).await?.objects;
        let mut comparison = ObjectComparison::new(objects, target);
        if let Some(secret) = &target_secret {
            comparison.ignore_token(secret);
        }
        let source_secret = source_secret.filter(|secret| Some(secret) != target_secret.as_ref());
        Ok(Self { comparison, omissions, source_secret })
    }
}

/// Copies everything except keys and nodes.
pub(super) async fn copy_objects(
    pair: &ClusterPair,
    dry_run: bool,
) -> Result<Vec<SkippedItem>, ApiError> {
    let ObjectSurvey { mut comparison, mut omissions, source_secret } =
        ObjectSurvey::read(pair).await?;
    // Only a token from the configuration can have such a secret, in Consul as in Muster.
    if let Some(secret) = source_secret.filter(|secret| secret.parse::<AclId>().is_err()) {
        comparison.ignore_token(&secret);
        let why = "its secret is not a UUID; to keep it, set it as acl.tokens.initial_management";
        omissions.push(SkippedItem::note("the token of -from-token", why));
    }
    let writes = comparison.writes(&mut omissions);
    let mut refused = Vec::new();
    if dry_run {
        out::lines(writes.iter().map(|write| {
            let verb = if write.existing.is_some() { "update" } else { "create" };
            format!("{verb} {}", write.kind.describe(&write.name))
        }));
    } else {
        let progress =
            Progress::count("Copying ACLs, queries and config entries", writes.len() as u64);
        refused = write::objects(&pair.target, &writes, |done| progress.add(done)).await?;
    }
    let written = writes.len() - refused.len();
    summary("ACLs, queries and config entries", comparison.source_count(), written, dry_run);
    omissions.extend(refused);
    Ok(omissions)
}

/// Returns the keys of the source and of the target, and the record of `-follow`.
pub(super) async fn read_keys(
    pair: &ClusterPair,
) -> Result<(KeyInventory, KeyInventory, CopiedKeyHashes), ApiError> {
    let (mut source, mut target) =
        (read::keys(&pair.source).await?, read::keys(&pair.target).await?);
    CopiedKeyHashes::take_from(&mut source);
    let record = CopiedKeyHashes::take_from(&mut target);
    Ok((source, target, record))
}

async fn copy_keys(pair: &ClusterPair, dry_run: bool) -> Result<Vec<SkippedItem>, ApiError> {
    let (source, target, _) = read_keys(pair).await?;
    let mut omissions = Vec::new();
    for (name, _) in source.iter().filter(|(_, content)| content.session.is_some()) {
        let what = format!("the lock on {}", keys::describe(name));
        omissions.push(SkippedItem::note(what, "its program must acquire it again"));
    }
    let written = write_keys(&pair.target, &source, &target, dry_run, &mut omissions).await?;
    summary("Keys", source.len(), written, dry_run);
    Ok(omissions)
}

/// Gives Muster, which has the keys `target`, all keys of the source. Returns the number of writes.
async fn write_keys(
    muster: &ClusterClient,
    source: &KeyInventory,
    target: &KeyInventory,
    dry_run: bool,
    omissions: &mut Vec<SkippedItem>,
) -> Result<usize, ApiError> {
    let mut changes = keys::copies(source, target);
    for name in keys::take_locked(&mut changes, target) {
        omissions.push(SkippedItem::error(keys::describe(name), "a session in Muster holds it"));
    }
    let mut refused = Vec::new();
    if dry_run {
        out::lines(changes.iter().map(|(name, _)| {
            let verb = if target.contains_key(*name) { "update" } else { "create" };
            format!("{verb} {}", keys::describe(name))
        }));
    } else {
        let progress = Progress::count("Copying keys", changes.len() as u64);
        refused = write::keys(muster, &changes, |done| progress.add(done)).await?;
    }
    let written = changes.len() - refused.len();
    omissions.extend(
        refused.into_iter().map(|(name, why)| SkippedItem::error(keys::describe(name), why)),
    );
    Ok(written)
}

async fn copy_nodes(pair: &ClusterPair, dry_run: bool) -> Result<Vec<SkippedItem>, ApiError> {
    let (source, target) = (read::nodes(&pair.source).await?, read::nodes(&pair.target).await?);
    let mut omissions = Vec::new();
    let changes = nodes::copies(&source, &target, &mut omissions);
    let mut refused = Vec::new();
    if dry_run {
        out::lines(changes.iter().map(|change| format!("{} {}", change.verb, change.what())));
    } else {
        let progress = Progress::count("Copying external nodes", changes.len() as u64);
        refused = write::nodes(&pair.target, &changes, |done| progress.add(done)).await?;
    }
    let total = source.values().filter(|node| node.owner == NodeOwner::External).count();
    let is_complete = |what: &String| !refused.iter().any(|omission| omission.what.ends_with(what));
    let written = changes.iter().map(|change| change.what()).filter(is_complete).count();
    summary("External nodes", total, written, dry_run);
    omissions.extend(refused);
    Ok(omissions)
}
