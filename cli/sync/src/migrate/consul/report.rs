//! `migrate -dry-run`: reports what a migration would copy, change and leave out.
//!
//! The report copies everything to a [`TrialServer`], and reads it back. So the checks are exactly
//! those of a real copy, also those that depend on other objects.

use std::collections::BTreeSet;

use client::ApiError;
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, Failure, out};

use super::trial::TrialServer;
use crate::migrate::cluster::ClusterClient;
use crate::migrate::copy::{self, CopyPlan};
use crate::migrate::inventory::{KeyContent, ObjectType, SkippedItem};
use crate::migrate::plan::nodes::{self, MirrorDirection};
use crate::migrate::plan::objects::{ObjectComparison, ObjectWrite};
use crate::migrate::plan::{DifferenceKind, keys, sight};
use crate::migrate::read::ClusterContents;
use crate::migrate::write;

pub(super) async fn run(given: &ParsedArgs, consul: &ClusterContents) -> CommandResult {
    let muster = read_muster(given).await?;
    let trial = TrialServer::start(consul.facts.datacenter.as_deref()).await?;
    let empty = ClusterContents::read(trial.client()).await?;
    let findings = rehearse(consul, &empty, trial.client()).await?;
    drop(trial);

    let muster = muster.unwrap_or(empty);
    let mut plan = CopyPlan::new(consul, &muster);
    let (refused, changed) = findings.into_iter().partition(SkippedItem::is_error);
    plan.take_refused(refused);
    plan.omissions.extend::<Vec<_>>(changed);
    plan.omissions.extend(new_ids(consul));

    out::lines(plan.objects.iter().map(ObjectWrite::line));
    out::lines(plan.keys.iter().map(|(name, _)| {
        let verb = if muster.keys.contains_key(*name) { "update" } else { "create" };
        format!("{verb} {}", keys::describe(name))
    }));
    out::lines(plan.nodes.iter().map(|change| format!("{} {}", change.verb, change.what())));
    plan.summarize(true);
    out::lines(sight::blind_tokens(&consul.objects.inventory, &consul.nodes, &consul.facts));
    match copy::report(&plan.omissions) {
        0 => Ok(()),
        errors => Err(format!("the copy would be incomplete; errors above: {errors}").into()),
    }
}

/// Reads Muster if there is one. Only `-http-addr` makes it necessary: the default address and the
/// environment often name Consul's agent.
async fn read_muster(given: &ParsedArgs) -> Result<Option<ClusterContents>, Failure> {
    match ClusterClient::target(given).await {
        Ok(muster) => Ok(Some(ClusterContents::read(&muster).await?)),
        Err(failure) if given.get("http-addr").is_some() => Err(failure),
        Err(_) => {
            let address = client::given_address(given, client::environment);
            let address = crate::address::public_form(&address);
            out::line(format!(
                "Cannot read a Muster at {address}, so this report is for an empty one"
            ));
            Ok(None)
        }
    }
}

/// Copies to an empty server, and mirrors all instances there. Returns what it refuses or changes.
async fn rehearse(
    consul: &ClusterContents,
    empty: &ClusterContents,
    trial: &ClusterClient,
) -> Result<Vec<SkippedItem>, ApiError> {
    let no_value = KeyContent::default();
    let mut plan = CopyPlan::new(consul, empty);
    // Only the size of a value can be refused, so the small ones need not fill the memory.
    for (_, content) in &mut plan.keys {
        *content = content.filter(|it| it.value.len() > write::BATCH_BYTES_MAX).or(Some(&no_value));
    }
    plan.nodes =
        nodes::mirrors(&consul.nodes, &empty.nodes, MirrorDirection::ToMuster, &mut Vec::new());
    let mut findings = plan.write(trial).await?;

    let stored = ClusterContents::read(trial).await?;
    let objects = ObjectComparison::new(&consul.objects, &stored.objects);
    let differences = objects.differences().chain(nodes::differences(&consul.nodes, &stored.nodes));
    let refused: BTreeSet<String> = findings.iter().map(|item| item.what.clone()).collect();
    let differences = differences.filter(|(what, _)| !refused.contains(what));
    findings.extend(differences.filter_map(|(what, difference)| {
        let DifferenceKind::Fields(names) = difference else { return None };
        Some(SkippedItem::changed(
            what,
            format!("Muster stores other values in {}", names.join(", ")),
        ))
    }));
    Ok(findings)
}

fn new_ids(consul: &ClusterContents) -> Option<SkippedItem> {
    let has_id =
        |kind| matches!(kind, ObjectType::Policy | ObjectType::Role | ObjectType::BindingRule);
    let why = "Muster gives them new ones; refer to them by name";
    let has_any = consul.objects.inventory.keys().any(|(kind, _)| has_id(*kind));
    has_any.then(|| SkippedItem::changed("the ids of policies, roles and binding rules", why))
}
