//! `maint -list`: the drains of the datacenter, and of all nodes and instances.

use std::collections::BTreeSet;

use client::{ApiResponse, ApiResult, BlockingClient, ReadOutcome};
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, out};
use model::catalog::maintenance::{drained_with, is_drain, request_ms};
use model::row::{CheckV1, Status};
use serde::Serialize;
use serde_json::json;

use super::catalog;
use crate::all_datacenters::{self, DatacenterResults};
use crate::failover::DatacenterState;
use crate::session::or_hyphen;

const TITLES: [&str; 6] = ["Namespace", "Node", "Instance", "Service", "State", "Reason"];

/// A drained datacenter, node or instance.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Drain {
    namespace: String,
    node: String,
    /// Empty for a whole node.
    #[serde(rename = "ServiceID")]
    service_id: String,
    service_name: String,
    notes: String,
    /// False while the node's agent has yet to confirm the drain.
    confirmed: bool,
    /// For a node that stands for an address: the drained node that has this address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) drained_with: Option<String>,
    /// True for the drain of the datacenter, which has no namespace and no node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    whole_datacenter: bool,
}

/// Returns the drains in all namespaces that the token sees. Warns once if some may be hidden.
pub(super) fn all(agent: &BlockingClient) -> ApiResult<Vec<Drain>> {
    let mut drains = Vec::new();
    let mut drained_in_default = BTreeSet::new();
    let mut most_hidden = None;
    for namespace in catalog::namespaces(agent)? {
        let read = agent.checks_with_status(Status::Critical);
        let read = catalog::current(agent, read, namespace.as_deref());
        let ReadOutcome { value: critical, response } = agent.run(read)?;
        most_hidden = most_hidden.filter(ApiResponse::is_filtered).or(Some(response));

        let namespace = namespace.unwrap_or_else(|| agent.run(agent.shown_namespace()));

        for check in critical.into_iter().map(CheckV1::from).filter(is_drain) {
            // Other namespaces have copies of an agent's node.
            if check.service_id.is_empty() && drained_with(&check).is_none() {
                let drain = (check.node.clone(), check.kind.clone(), check.notes.clone());
                if namespace == model::DEFAULT_NAMESPACE {
                    drained_in_default.insert(drain);
                } else if drained_in_default.contains(&drain) {
                    continue;
                }
            }
            drains.push(Drain::new(&namespace, &check));
        }
    }

    if let Some(response) = most_hidden {
        agent.warn_if_hidden(&[("node", ""), ("service", "")], &response);
    }
    Ok(drains)
}

/// Like [`all`], after the drain of the datacenter.
fn with_datacenter(agent: &BlockingClient) -> ApiResult<Vec<Drain>> {
    let mut drains = all(agent)?;
    let state = agent.run(DatacenterState::read(agent, &catalog::current_query(agent)))?;
    if let DatacenterState::Drained(notes) = state {
        let drain = Drain { notes, confirmed: true, whole_datacenter: true, ..Drain::default() };
        drains.insert(0, drain);
    }
    Ok(drains)
}

pub(super) fn list(given: &ParsedArgs, json: bool) -> CommandResult {
    if all_datacenters::are_wanted(given) {
        let results = DatacenterResults::read(given, |agent| Ok(with_datacenter(&agent)?))?;
        results.print(&TITLES, |drains| drains.iter().map(Drain::row).collect())?;
        return results.require_all();
    }

    let drains = with_datacenter(&BlockingClient::new(given)?)?;
    if json {
        out::value(&json!(drains));
    } else if !drains.is_empty() {
        out::print_table(&TITLES, drains.iter().map(Drain::row).collect());
    }
    Ok(())
}

impl Drain {
    fn new(namespace: &str, check: &CheckV1) -> Self {
        Self {
            namespace: namespace.to_owned(),
            node: check.node.to_string(),
            service_id: check.service_id.to_string(),
            service_name: check.service_name.to_string(),
            notes: check.notes.to_string(),
            confirmed: request_ms(check).is_none(),
            drained_with: drained_with(check).map(str::to_owned),
            whole_datacenter: false,
        }
    }

    fn row(&self) -> Vec<String> {
        let state = match &self.drained_with {
            Some(node) => format!("with {node}"),
            None if self.whole_datacenter => "whole datacenter".to_owned(),
            None if self.confirmed => "drained".to_owned(),
            None => "unconfirmed".to_owned(),
        };
        let cells = [
            &self.namespace,
            &self.node,
            &self.service_id,
            &self.service_name,
            &state,
            &self.notes,
        ];
        cells.map(|cell| or_hyphen(cell.clone())).into()
    }
}
