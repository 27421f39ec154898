//! Prints what the drain of a datacenter will do.

use std::collections::BTreeMap;

use cmdline::out;

use super::forecast::{CallerForecast, FailoverOrigin, FailoverSubject, TargetSupply};
use super::survey::{DrainSurvey, NamespaceSurvey};
use crate::failover::{DatacenterState, KnownDatacenters, listed};
use crate::session::or_hyphen;

const TITLES: [&str; 6] = ["Namespace", "Name", "Failover", "Usable", "Targets", "Callers"];

/// The callers that stay in every cluster.
const ALWAYS_STAYING: [&str; 5] = [
    "plain reads of health and the catalog, such as those of Spring Cloud Consul without routed",
    "templates, unless they use a prepared query",
    "callers that name a datacenter",
    "clients of etcd and ZooKeeper",
    "clients of Eureka, for services without a Failover of their own",
];

pub(super) fn print(survey: &DrainSurvey, datacenters: &KnownDatacenters) {
    let mut rows = Vec::new();
    for namespace in &survey.namespaces {
        rows.extend(namespace.subjects.iter().map(|it| row(survey, namespace, it, datacenters)));
    }
    if rows.is_empty() {
        out::line("No service and no prepared query has a failover, so no caller will leave.");
    } else {
        out::print_table(&TITLES, rows);
    }

    out::line("");
    out::line(format!("These callers stay in {}:", datacenters.home));
    let staying = ALWAYS_STAYING.map(str::to_owned).into_iter().chain(staying(survey));
    out::lines(staying.map(|text| format!("  - {text}")));
    out::line("");

    out::errors(warnings(survey, datacenters).iter().map(|text| format!("warning: {text}")));
}

fn row(
    survey: &DrainSurvey,
    namespace: &NamespaceSurvey,
    subject: &FailoverSubject,
    datacenters: &KnownDatacenters,
) -> Vec<String> {
    let origin = match subject.origin {
        FailoverOrigin::Rules => "service",
        FailoverOrigin::NamespaceDefault => "namespace",
        FailoverOrigin::Query => "query",
    };
    let mut row = vec![namespace.name.clone(), subject.name.clone(), origin.to_owned()];

    let targets = datacenters.targets(&subject.failover);
    if subject.service.is_none() {
        let callers = "leave if the targets have enough of the service that they name";
        row.extend(["-".to_owned(), or_hyphen(targets.join(", ")), callers.to_owned()]);
        return row;
    }

    let local = namespace.local(subject);
    let supplies = Vec::from_iter(targets.iter().map(|it| survey.supply(namespace, subject, it)));
    let callers = match CallerForecast::of(subject.failover.minimum, local.registered(), &supplies)
    {
        CallerForecast::Leave if subject.selects_some => {
            "leave if enough of these have the tags and metadata that they need"
        }
        CallerForecast::Leave => "leave",
        CallerForecast::LeavePartly => "some stay: the targets have too few",
        CallerForecast::Stay => "stay: no target has a usable instance",
        CallerForecast::Unknown => "unknown",
    };

    let cells = Vec::from_iter(targets.iter().zip(supplies).map(|(name, it)| target(name, it)));
    row.push(local.usable(subject.accepts_warnings).to_string());
    row.extend([or_hyphen(cells.join(", ")), callers.to_owned()]);
    row
}

fn target(name: &str, supply: TargetSupply) -> String {
    match supply {
        TargetSupply::Usable(count) => format!("{name}: {count}"),
        TargetSupply::Drained => format!("{name}: drained"),
        TargetSupply::Silent => format!("{name}: silent"),
        TargetSupply::Unknown => format!("{name}: unknown"),
        TargetSupply::Unreadable => format!("{name}: unreadable"),
    }
}

/// Returns the callers that stay in this cluster, by name.
fn staying(survey: &DrainSurvey) -> Vec<String> {
    let mut found = Vec::new();
    for NamespaceSurvey { name, staying, .. } in &survey.namespaces {
        if !staying.is_empty() {
            let services = listed(staying);
            found.push(format!("callers of services without a failover in {name}: {services}"));
        }
    }

    match &survey.old_agents {
        Ok(names) if names.is_empty() => {}
        Ok(names) => found.push(format!("callers at agents before 0.7.0: {}", listed(names))),
        Err(reason) => found.push(format!("callers at agents before 0.7.0, if any: {reason}")),
    }

    let old = survey.states.iter().filter(|(_, state)| **state == Ok(DatacenterState::OldRelease));
    let old = Vec::from_iter(old.map(|(name, _)| name.clone()));
    if !old.is_empty() {
        let names = listed(&old);
        found.push(format!("queries that fail over from datacenters before 0.7.0: {names}"));
    }
    found
}

/// Returns the reasons for which the table may be wrong or incomplete.
fn warnings(survey: &DrainSurvey, datacenters: &KnownDatacenters) -> Vec<String> {
    let states = survey.states.iter().filter_map(|(name, it)| Some((name, it.as_ref().err()?)));
    let summaries = survey.namespaces.iter().flat_map(|namespace| &namespace.remote);
    let summaries = summaries.filter_map(|(name, it)| Some((name, it.as_ref().err()?)));
    let errors = BTreeMap::from_iter(states.chain(summaries));
    let mut found =
        Vec::from_iter(errors.iter().map(|(name, error)| format!("cannot read {name}: {error}")));

    if survey.is_filtered {
        found.push(
            "the table has only what your token may read, but the drain holds for all".into(),
        );
    }
    let mut subjects = survey.namespaces.iter().flat_map(|namespace| &namespace.subjects);
    if !datacenters.has_agent && subjects.any(|subject| subject.failover.nearest > 0) {
        let home = &datacenters.home;
        found.push(format!("for NearestN, the table has the order of this agent, not of {home}"));
    }
    found
}
