//! Finds the nodes and instances that the flags name, has the agent change them, and reports the results.

use std::collections::{BTreeMap, BTreeSet};

use client::catalog::NodeServices;
use client::health::HealthEntry;
use client::{ApiResult, BlockingClient};
use cmdline::{CommandResult, Failure, out};
use model::catalog::maintenance::drained_with;
use model::catalog::protection::is_maintenance_check;
use model::instance::names::node_name;
use model::row::{CheckV1, Status};
use model::text::duration::quote;
use reqwest::Method;

use super::catalog;
use super::confirmation::{self, DrainTarget, RequestState, TargetChecks};
use super::drains;
use super::request::{ChangeError, MaintenanceChange};

/// Exit code if a change holds in the catalog, but an agent has not confirmed it.
const UNCONFIRMED: u8 = 2;

/// Chooses among the instances of a service.
pub(super) struct InstanceChoice<'a> {
    pub(super) node: Option<&'a str>,
    pub(super) id: Option<&'a str>,
}

impl MaintenanceChange<'_> {
    pub(super) fn of_node(&self, agent: &BlockingClient, name: &str) -> CommandResult {
        let Some(found) = find_node(agent, name, None)? else {
            return self.of_missing_node(agent, name);
        };
        let target = DrainTarget { node: found.node.name.to_string(), service_id: String::new() };
        let read = || {
            let checks = catalog::checks_of_node(agent, name, None)?;
            Ok(TargetChecks::from([(target.clone(), checks)]))
        };

        let stored = self.send(agent, &target)?;
        let awaited = Vec::from_iter(stored.awaits_agent.then(|| target.clone()));
        let states = confirmation::wait(agent, awaited, self.enable, read);
        let result = self.report(std::slice::from_ref(&target), &states);
        if self.enable && !matches!(result, Err(Failure::Code(1))) {
            match drained_instances(agent, &target.node, &found.node.address) {
                Ok(instances) => out::lines(instances),
                Err(error) => out::error(format!("Cannot list its instances: {error}")),
            }
        }
        result
    }

    /// A node that has left for a reboot still keeps the instances at its address out.
    fn of_missing_node(&self, agent: &BlockingClient, name: &str) -> CommandResult {
        let drains = if self.enable { Vec::new() } else { drains::all(agent)? };
        let mut nodes = drains.into_iter().filter_map(|drain| drain.drained_with);
        let node =
            nodes.find(|node| node.eq_ignore_ascii_case(name)).ok_or_else(|| no_node(name))?;

        let target = DrainTarget { node, service_id: String::new() };
        self.send(agent, &target)?;
        self.report(&[target], &BTreeMap::new())
    }

    pub(super) fn of_instance(
        &self,
        agent: &BlockingClient,
        node: &str,
        id: &str,
    ) -> CommandResult {
        let found = find_node(agent, node, None)?.ok_or_else(|| no_node(node))?;
        let mut services = found.services.iter();
        let Some((_, service)) = services.find(|(other, _)| other.eq_ignore_ascii_case(id)) else {
            let instance = format!("instance with the id {} on {}", quote(id), quote(node));
            return Err(format!("the token sees no {instance}; -service-name takes a name").into());
        };

        let choice = InstanceChoice { node: Some(node), id: Some(id) };
        self.of_service(agent, &service.name, &choice)
    }

    pub(super) fn of_service(
        &self,
        agent: &BlockingClient,
        name: &str,
        choice: &InstanceChoice<'_>,
    ) -> CommandResult {
        let targets = choice.instances(agent, name)?;
        let read = || checks_of_instances(agent, name);

        let mut changed = Vec::new();
        let mut awaited = Vec::new();
        let mut has_failed = false;
        for target in targets {
            match self.send(agent, &target) {
                Ok(stored) => {
                    awaited.extend(stored.awaits_agent.then(|| target.clone()));
                    changed.push(target);
                }
                Err(error @ ChangeError::OldAgent) => return Err(error.into()),
                Err(ChangeError::Api(error)) => {
                    out::error(format!("Not changed: {}: {error}", target.described()));
                    has_failed = true;
                    if error.is_outage() {
                        out::error("The remaining instances were not tried.");
                        break;
                    }
                }
            }
        }

        let states = confirmation::wait(agent, awaited, self.enable, read);
        let result = self.report(&changed, &states);
        if !self.enable {
            mention_other_causes(&changed, &read().unwrap_or_default());
        }
        if has_failed { Err(Failure::Code(1)) } else { result }
    }

    /// Prints what has become of each target. `states` has those with an agent.
    fn report(
        &self,
        targets: &[DrainTarget],
        states: &BTreeMap<DrainTarget, RequestState>,
    ) -> CommandResult {
        let mode = if self.enable { "enabled" } else { "disabled" };
        let mut codes = BTreeSet::new();
        for target in targets {
            let state = states.get(target).copied().unwrap_or(RequestState::Confirmed);
            let name = target.described();
            if !matches!(state, RequestState::Overruled | RequestState::Gone) {
                out::line(format!("{} maintenance is now {mode} for {name}", kind_of(target)));
            }

            let (code, remark) = match state {
                RequestState::Confirmed => continue,
                RequestState::Pending => (
                    UNCONFIRMED,
                    "its agent has not confirmed this; if it leaves now, the change is lost",
                ),
                RequestState::AgentDown => (
                    UNCONFIRMED,
                    "its agent is down, and has not confirmed this; it follows when it returns",
                ),
                RequestState::Overruled => (1, "a later command has replaced this one"),
                RequestState::Gone => (1, "it has left before its agent confirmed this"),
            };
            out::error(format!("{name}: {remark}"));
            codes.insert(code);
        }
        codes.first().map_or(Ok(()), |code| Err(Failure::Code(*code)))
    }
}

impl InstanceChoice<'_> {
    /// Returns the chosen instances of a service. Fails if there is none.
    fn instances(
        &self,
        agent: &BlockingClient,
        service: &str,
    ) -> Result<Vec<DrainTarget>, Failure> {
        let mut query: Vec<(&str, &str)> = catalog::current_query(agent);
        query.extend(self.node.map(|node| ("node", node)));
        query.extend(self.id.map(|id| ("id", id)));
        let path = client::path("/v1/catalog/instances", service);
        let response = agent.call(Method::GET, &path, &query, None)?;

        if response.is_filtered() && self.id.is_none() {
            out::error("The token may not read all instances, and the others stay as they are.");
        }
        let instances: Vec<DrainTarget> = response.json()?;
        if instances.is_empty() {
            return Err(format!("the token sees no such instance of {}", quote(service)).into());
        }
        Ok(instances)
    }
}

/// Returns a node with its services. The catalog also finds nodes by a prefix of their id, which is not meant.
fn find_node(
    agent: &BlockingClient,
    name: &str,
    namespace: Option<&str>,
) -> ApiResult<Option<NodeServices>> {
    let found = agent.read(catalog::current(agent, agent.node(name), namespace))?;
    Ok(found.filter(|found| found.node.name.eq_ignore_ascii_case(name)))
}

fn checks_of_instances(agent: &BlockingClient, service: &str) -> ApiResult<TargetChecks> {
    let instances = agent.read(catalog::current(agent, agent.instances(service), None))?;
    let entry = |HealthEntry { service, node, checks }| {
        let target =
            DrainTarget { node: node.name.to_string(), service_id: service.id.to_string() };
        (target, checks.into_iter().map(CheckV1::from).collect())
    };
    Ok(instances.into_iter().map(entry).collect())
}

/// Returns a line for each instance that the drain of a node takes out, in all namespaces.
fn drained_instances(agent: &BlockingClient, node: &str, address: &str) -> ApiResult<Vec<String>> {
    let address_node = node_name(address);
    let mut lines = Vec::new();
    for namespace in catalog::namespaces(agent)? {
        let namespace = namespace.as_deref();
        let checks = catalog::checks_of_node(agent, &address_node, namespace)?;
        let is_included = checks.iter().any(|check| drained_with(check) == Some(node));

        let elsewhere = namespace.filter(|name| *name != model::DEFAULT_NAMESPACE);
        let place = elsewhere.map(|name| format!(" in the namespace {name}")).unwrap_or_default();
        for name in std::iter::once(node).chain(is_included.then_some(&*address_node)) {
            // A team can have a node of its own with this name.
            let found =
                find_node(agent, name, namespace)?.filter(|it| &*it.node.address == address);
            let ids = found.iter().flat_map(|found| found.services.keys());
            lines.extend(ids.map(|id| format!("  {id} on {name}{place}")));
        }
    }
    Ok(lines)
}

/// Names the instances that are still taken out, although their own drain has ended.
fn mention_other_causes(targets: &[DrainTarget], checks: &TargetChecks) {
    for target in targets {
        let mut checks = checks.get(target).into_iter().flatten();
        let cause = checks.find(|it| is_maintenance_check(&it.id) && it.status != Status::Passing);
        let cause = match cause {
            Some(check) if check.service_id.is_empty() => "Its node is drained",
            Some(check) => &check.notes,
            None => continue,
        };
        out::error(format!("{} stays out of use: {cause}", target.described()));
    }
}

fn kind_of(target: &DrainTarget) -> &'static str {
    if target.service_id.is_empty() { "Node" } else { "Service" }
}

fn no_node(name: &str) -> String {
    format!("the token sees no node {}; see `muster catalog nodes`", quote(name))
}
