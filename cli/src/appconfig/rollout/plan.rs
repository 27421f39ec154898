//! Matches the clients of a file with the instances of a service, and chooses the addresses of each
//! step (no I/O). Clients have no port, so all programs at one address move together.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};

use super::options::RolloutOptions;
use crate::appconfig::display::count;
use crate::appconfig::subscribers::{Subscriber, Subscribers};

/// Number of items that a message names before it counts the rest.
const NAMED_MAX: usize = 10;

const SPRING_CLIENTS: &str = "clients of Spring Cloud Config read only at their start or refresh, so \
                              a rollout can neither push to them nor take a release back";

/// What the cluster has said at one time.
#[derive(Debug, Clone, Default)]
pub(super) struct ClusterView {
    /// The current release of the file; 0 if it does not exist.
    pub(super) release: u64,
    /// The grey release from which the current one was promoted, if any.
    pub(super) promoted_from: Option<u64>,
    /// The id and the release of each grey rule.
    pub(super) rules: Vec<(String, u64)>,
    pub(super) subscribers: Subscribers,
    /// The instances of the service that have an IP address.
    pub(super) instances: Vec<Instance>,
}

/// An instance of the service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Instance {
    pub(super) address: SocketAddr,
    /// Whether an agent runs a check of the instance. Heartbeats only show that its process runs.
    pub(super) has_real_check: bool,
    /// The name of a check that is critical, if any.
    pub(super) critical_check: Option<String>,
}

/// The clients and instances at one address.
#[derive(Debug, Default)]
pub(super) struct Host<'a> {
    pub(super) clients: Vec<&'a Subscriber>,
    pub(super) instances: Vec<&'a Instance>,
}

/// The addresses that have the release after a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reach {
    Addresses(BTreeSet<IpAddr>),
    All,
}

impl ClusterView {
    /// Returns the hosts that have clients. An address that is the same on all machines names no host.
    pub(super) fn hosts(&self) -> BTreeMap<IpAddr, Host<'_>> {
        let mut hosts: BTreeMap<_, Host<'_>> = BTreeMap::new();
        for client in &self.subscribers.clients {
            if let Some(address) = host_address(client) {
                hosts.entry(address).or_default().clients.push(client);
            }
        }
        for instance in &self.instances {
            if let Some(host) = hosts.get_mut(&instance.address.ip().to_canonical()) {
                host.instances.push(instance);
            }
        }
        hosts
    }
}

/// Returns the address of a client, unless it could mean another machine to each program.
pub(super) fn host_address(client: &Subscriber) -> Option<IpAddr> {
    let address = client.address.parse::<IpAddr>().ok()?.to_canonical();
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    (!address.is_loopback() && !address.is_unspecified() && !is_link_local).then_some(address)
}

impl Host<'_> {
    /// Returns the instances whose failure would be news.
    pub(super) fn healthy_instances(&self) -> impl Iterator<Item = &Instance> {
        self.instances.iter().copied().filter(|instance| instance.critical_check.is_none())
    }

    /// Whether a rollout would notice that the release does harm here.
    fn can_be_judged(&self, options: &RolloutOptions) -> bool {
        let is_watched = |instance: &Instance| options.probe.is_some() || instance.has_real_check;
        options.check.is_some() || self.healthy_instances().any(is_watched)
    }
}

/// Returns the next step that reaches more than the addresses `reached`. `step` is the position of the
/// first step to consider, and is moved past the chosen one.
pub(super) fn next_reach(
    options: &RolloutOptions,
    view: &ClusterView,
    reached: &BTreeSet<IpAddr>,
    step: &mut usize,
) -> Reach {
    let hosts = view.hosts();
    let mut candidates: Vec<_> = hosts
        .iter()
        .filter(|(address, host)| !reached.contains(address) && host.can_be_judged(options))
        .collect();
    candidates.sort_by_key(|(_, host)| host.healthy_instances().next().is_none());

    while let Some(size) = options.steps.get(*step) {
        *step += 1;
        // Only the last step reaches every host.
        let wanted = size.of(hosts.len()).min(hosts.len().saturating_sub(1));
        let added = candidates.iter().take(wanted.saturating_sub(reached.len()));
        if added.len() > 0 {
            return Reach::Addresses(
                added.map(|(address, _)| *address).chain(reached).copied().collect(),
            );
        }
    }
    Reach::All
}

/// The steps that a rollout would take now, and what it cannot watch.
#[derive(Debug)]
pub(super) struct RolloutPlan {
    /// The addresses after each step but the last. Never empty.
    pub(super) steps: Vec<BTreeSet<IpAddr>>,
    pub(super) warnings: Vec<String>,
}

impl RolloutPlan {
    /// Fails with the reason if a rollout must not start.
    pub(super) fn new(options: &RolloutOptions, view: &ClusterView) -> Result<Self, String> {
        check_file_and_clients(view)?;
        let hosts = view.hosts();
        if let Some(service) = &options.service
            && hosts.values().all(|host| host.instances.is_empty())
        {
            return Err(match view.instances.is_empty() {
                true => format!("the service {service} has no instances that the token may read"),
                false => format!(
                    "no instance of {service} has the address of a client of the file; {SPRING_CLIENTS}; \
                     if the addresses only differ, give -check without -service"
                ),
            });
        }

        let mut steps: Vec<BTreeSet<IpAddr>> = Vec::new();
        let mut step = 0;
        while let Reach::Addresses(next) =
            next_reach(options, view, steps.last().unwrap_or(&BTreeSet::new()), &mut step)
        {
            steps.push(next);
        }
        if steps.is_empty() {
            return Err(why_no_canary(view).to_owned());
        }
        Ok(Self { steps, warnings: warnings(options, view) })
    }
}

fn check_file_and_clients(view: &ClusterView) -> Result<(), String> {
    let clients = &view.subscribers.clients;
    if view.release == 0 {
        Err("the file does not exist yet, so there is nothing to return to; publish it without -rollout".into())
    } else if let Some((id, _)) = view.rules.first() {
        Err(format!("the file has the grey rule {id}; end or promote it first"))
    } else if clients.is_empty() {
        Err(format!("no client follows the file; publish it without -rollout; {SPRING_CLIENTS}"))
    } else if view.hosts().len() < 2 {
        Err("a rollout needs clients at two or more addresses, and loopback addresses do not count; \
             publish the file without -rollout"
            .into())
    } else if let Some(client) = clients.iter().find(|client| !client.error.is_empty()) {
        Err(format!("a template fails already: {}", client.shortfall()))
    } else {
        Ok(())
    }
}

fn why_no_canary(view: &ClusterView) -> &'static str {
    if view.hosts().values().all(|host| host.healthy_instances().next().is_none()) {
        "all instances of the service are critical already"
    } else {
        "nothing can judge this rollout: the instances have no check that an agent runs, and heartbeats \
         go on in a program that is broken; give -probe or -check"
    }
}

fn warnings(options: &RolloutOptions, view: &ClusterView) -> Vec<String> {
    let hosts = view.hosts();
    let is_judged = |client: &&Subscriber| {
        host_address(client)
            .and_then(|it| hosts.get(&it))
            .is_some_and(|it| it.can_be_judged(options))
    };
    let late: Vec<_> = view.subscribers.clients.iter().filter(|it| !is_judged(it)).collect();
    let addresses = view.instances.iter().map(|instance| instance.address);
    let unmatched: Vec<_> =
        addresses.filter(|it| !hosts.contains_key(&it.ip().to_canonical())).collect();

    let mut warnings = Vec::new();
    if !late.is_empty() {
        warnings.push(format!(
            "the last step also reaches {} that cannot be judged, because of a loopback address or the \
             lack of a checked instance: {}",
            count(late.len(), "client"),
            some_of(late)
        ));
    }
    if !unmatched.is_empty() {
        warnings.push(format!(
            "these instances have no client of the file at their address, and are not watched: {}; \
             {SPRING_CLIENTS}",
            some_of(unmatched)
        ));
    }
    warnings
}

/// Joins the first few items, and counts the rest.
pub(super) fn some_of(items: impl IntoIterator<Item: Display>) -> String {
    let mut items = items.into_iter();
    let named: Vec<String> = items.by_ref().take(NAMED_MAX).map(|item| item.to_string()).collect();
    match items.count() {
        0 => named.join(", "),
        rest => format!("{} and {rest} more", named.join(", ")),
    }
}
