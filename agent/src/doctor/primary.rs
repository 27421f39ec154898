//! Judges whether the datacenters agree on the primary one, and what their replication holds back.

use std::collections::BTreeSet;

use model::Name;
use model::primary::{DatacenterStatus, Difference, PrimaryOverview};

use super::finding::{Finding, listed};
use super::kinds::*;

/// Maximum number of objects that one finding names.
const NAMED_MAX: usize = 10;

pub(super) fn judge_primary(overview: &PrimaryOverview, found: &mut Vec<Finding>) {
    let own = &overview.own;
    let answered = overview.others.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    let others = answered.filter(|other| own.is_related(other) || share_changes(own, other));
    let all: Vec<&DatacenterStatus> = std::iter::once(own).chain(others).collect();

    if all.iter().any(|status| status.primary != own.primary) {
        let opinions = all.iter().map(|status| format!("{}: {}", status.name, status.primary));
        found.push(PRIMARY_DISPUTED.with("values", listed(opinions)));
    }
    for status in &all {
        let about = |finding: Finding| finding.with("datacenter", &status.name);
        if status.choice.is_some() && !status.configured.eq_ignore_ascii_case(&status.primary) {
            let finding = PRIMARY_SETTING_OLD.with("configured", &status.configured);
            found.push(about(finding.with("primary", &status.primary)));
        }
        if let Some(next) = &status.handover {
            found.push(about(HANDOVER_UNFINISHED.with("next", &next.datacenter)));
        }
        if status.needs_token {
            found.push(about(REPLICATION_TOKEN_MISSING.found()));
        }
        if status.held > 0 {
            let differences =
                if status.name == own.name { &overview.differences.listed[..] } else { &[] };
            let names = differences.iter().take(NAMED_MAX).map(described);
            let more =
                (status.held > differences.len().min(NAMED_MAX) as u64).then(|| "…".to_owned());
            let finding = DIFFERENCES_HELD.with("count", status.held);
            found.push(about(finding.with("objects", listed(names.chain(more)))));
        }
    }

    let methods = |status: &DatacenterStatus| {
        Some(status.auth_methods.as_ref()?.iter().map(|(name, _)| Name::clone(name)).collect())
    };
    for (datacenter, names) in missing(&all, methods) {
        found.push(AUTH_METHODS_DIFFER.with("datacenter", datacenter).with("names", names));
    }
    for (datacenter, names) in missing(&all, |status| Some(status.namespaces.clone())) {
        found.push(NAMESPACES_DIFFER.with("datacenter", datacenter).with("names", names));
    }
}

/// Whether one datacenter has copied from the other, or both from a third.
fn share_changes(one: &DatacenterStatus, other: &DatacenterStatus) -> bool {
    let periods = |status: &DatacenterStatus| -> BTreeSet<_> {
        status.seen.iter().flat_map(|(_, seen)| &seen.0).map(|change| change.period).collect()
    };
    !periods(one).is_disjoint(&periods(other))
}

fn described(difference: &Difference) -> String {
    let Difference { kind, id, name, reason } = difference;
    match id.filter(|_| name.is_empty()) {
        Some(id) => format!("{kind} {id} ({})", reason.word()),
        None => format!("{kind} {name} ({})", reason.word()),
    }
}

/// Returns each datacenter that lacks names which another one has, with the first of these.
fn missing<'a>(
    all: &[&'a DatacenterStatus],
    names_of: impl Fn(&DatacenterStatus) -> Option<Vec<Name>>,
) -> Vec<(&'a Name, String)> {
    let known = all
        .iter()
        .filter_map(|status| Some((&status.name, BTreeSet::from_iter(names_of(status)?))));
    let known: Vec<_> = known.collect();
    let everywhere: BTreeSet<Name> = known.iter().flat_map(|(_, names)| names.clone()).collect();

    let lacking = known.iter().filter(|(_, names)| names.len() < everywhere.len());
    let first = |names: &BTreeSet<Name>| {
        let more = (everywhere.len() - names.len() > NAMED_MAX).then_some("…");
        listed(everywhere.difference(names).take(NAMED_MAX).map(|name| &**name).chain(more))
    };
    lacking.map(|(datacenter, names)| (*datacenter, first(names))).collect()
}
