//! `operator usage`: counts nodes, services and service instances.

use std::collections::BTreeMap;

use client::{ApiClient, BlockingClient};
use cmdline::flags::{Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use model::DEFAULT_NAMESPACE;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// Spaces between columns.
const GAP: usize = 6;

pub(crate) const COMMAND: Command = Command {
    name: "operator usage instances",
    summary: "Counts nodes, services and their instances.",
    arguments: "",
    flags: || {
        vec![
            flag("billable", Kind::Bool, "Show only billable service instances and nodes."),
            flag("connect", Kind::Bool, "Show only service mesh instances."),
            flag("all-datacenters", Kind::Bool, "Include all known datacenters."),
            FORMAT,
        ]
    },
    client: true,
    run: instances,
};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    /// The usage of each datacenter, by its name.
    usage: BTreeMap<String, Usage>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Usage {
    services: u64,
    billable_service_instances: u64,
    connect_service_instances: BTreeMap<String, u64>,
    nodes: u64,
    /// The usage of the other namespaces that have instances. The command adds it.
    #[serde(skip_deserializing, skip_serializing_if = "BTreeMap::is_empty")]
    other_namespaces: BTreeMap<String, Usage>,
}

fn instances(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let (billable, connect) = (given.is("billable"), given.is("connect"));
    if billable && connect {
        return Err(Failure::Verbatim("Cannot specify both -billable and -connect flags".into()));
    }
    let json = wants_json(given)?;
    let all = given.is("all-datacenters");
    let query: &[(&str, &str)] = if all { &[("global", "")] } else { &[] };
    let agent = BlockingClient::new(given)?;
    let found: Answer = agent
        .get("/v1/operator/usage", query)
        .map_err(|error| Failure::Verbatim(format!("Error fetching usage information: {error}")))?;
    let mut usage = found.usage;
    if agent.named_namespace().is_none() {
        let own = agent.run(agent.shown_namespace());
        for (datacenter, usage) in &mut usage {
            usage.other_namespaces = of_other_namespaces(&agent, datacenter, &own);
        }
    }
    if json {
        out::value(&json!(usage));
        return Ok(());
    }
    if !connect {
        let sum: u64 = usage.values().map(|usage| usage.billable_service_instances).sum();
        out::line(format!("Billable Service Instances Total: {sum}"));
        for (datacenter, usage) in &usage {
            let number = usage.billable_service_instances;
            out::line(format!("{datacenter} Billable Service Instances: {number}"));
        }
        let services = usage.iter().map(|(datacenter, usage)| {
            (vec![&**datacenter], vec![usage.services, usage.billable_service_instances])
        });
        // The column with the datacenter is left out if there is only one datacenter.
        let head = ["Datacenter", "Services", "Service instances"];
        out::lines(["", "Billable Services"]);
        out::lines(table(&head, services.collect(), all));
        let nodes =
            usage.iter().map(|(datacenter, usage)| (vec![&**datacenter], vec![usage.nodes]));
        out::lines(["", "Nodes"]);
        out::lines(table(&["Datacenter", "Count"], nodes.collect(), true));
    }
    if !billable {
        let kinds = usage.iter().flat_map(|(datacenter, usage)| {
            let kinds = usage.connect_service_instances.iter();
            kinds.map(move |(kind, number)| (vec![&**datacenter, &**kind], vec![*number]))
        });
        let head = ["Datacenter", "Type", "Service instances"];
        if !connect {
            out::line("");
        }
        out::line("Connect Services");
        out::lines(table(&head, kinds.collect(), all));
    }
    if !connect {
        print_other_namespaces(&usage, all);
    }
    Ok(())
}

/// Counts the namespaces of a datacenter that the token can see, except `own`. Leaves out those without
/// instances.
fn of_other_namespaces(agent: &BlockingClient, dc: &str, own: &str) -> BTreeMap<String, Usage> {
    let mut client = ApiClient::clone(agent);
    client.leave_datacenter();
    let count = |name: &str| {
        let request = client.request(Method::GET, "/v1/operator/usage");
        let response = agent.run(request.query(&[("dc", dc), ("ns", name)])).ok()?;
        let mut answer: Answer = response.json().ok()?;
        let usage = answer.usage.remove(dc).filter(|usage| usage.services > 0)?;
        Some((name.to_owned(), usage))
    };

    let read = client.namespaces().query(&[("dc", dc), ("ns", DEFAULT_NAMESPACE)]);
    let namespaces = agent.read(read).unwrap_or_default();
    let names = namespaces.iter().map(|namespace| namespace.name.as_str());
    names.filter(|name| *name != own).filter_map(count).collect()
}

fn print_other_namespaces(usage: &BTreeMap<String, Usage>, all: bool) {
    let mut rows = Vec::new();
    for (datacenter, usage) in usage {
        for (namespace, usage) in &usage.other_namespaces {
            let numbers = vec![usage.services, usage.billable_service_instances];
            rows.push((vec![&**datacenter, &**namespace], numbers));
        }
    }

    if !rows.is_empty() {
        out::lines(["", "Other Namespaces"]);
        out::lines(table(&["Datacenter", "Namespace", "Services", "Service instances"], rows, all));
    }
}

/// Formats a table. Each row consists of texts, beginning with the datacenter, and numbers. With
/// `all`, the table has the datacenter column and a line of totals.
fn table(head: &[&str], rows: Vec<(Vec<&str>, Vec<u64>)>, all: bool) -> Vec<String> {
    let mut lines = vec![head.iter().map(ToString::to_string).collect::<Vec<_>>()];
    let mut sums = vec![0; rows.first().map_or(0, |(_, numbers)| numbers.len())];
    for (texts, numbers) in rows {
        sums.iter_mut().zip(&numbers).for_each(|(sum, number)| *sum += number);
        let texts = texts.into_iter().map(str::to_owned);
        lines.push(texts.chain(numbers.iter().map(u64::to_string)).collect());
    }
    if all {
        let mut last = vec![String::new(); head.len() - sums.len()];
        last[0] = "Total".to_owned();
        last.extend(sums.iter().map(u64::to_string));
        lines.push(last);
    } else {
        lines.iter_mut().for_each(|line| drop(line.remove(0)));
    }
    out::table_with_gap(&lines, GAP)
}

#[cfg(test)]
mod tests {
    use super::table;

    #[test]
    fn one_datacenter_needs_no_name_and_several_have_a_sum() {
        let rows = || vec![(vec!["dc1"], vec![2, 3]), (vec!["dc2"], vec![1, 1])];
        let head = ["Datacenter", "A", "B"];
        let whole = table(&head, rows(), true).join("\n");
        let line = |number: usize| -> Vec<&str> {
            whole.lines().nth(number).into_iter().flat_map(str::split_whitespace).collect()
        };
        assert_eq!([line(0), line(3)], [vec!["Datacenter", "A", "B"], vec!["Total", "3", "4"]]);
        assert_eq!(
            table(&head, vec![(vec!["dc1"], vec![2, 3])], false).join("\n"),
            "A      B\n2      3"
        );
    }
}
