//! What traffic rules do with the current instances of a service: the share of each group, the targets of
//! the failover, and the parts of the rules that match nothing. It leaves out what differs between callers,
//! which are their places and their breakers.

use std::collections::BTreeSet;

use client::{ApiResult, BlockingClient};
use cmdline::out;
use model::row::{FailoverV1, InstanceGroupV2, LabelConditionV1, TrafficRouteV2, TrafficRulesV2};

use super::instances::PreviewInstance;
use super::target::PreviewTarget;
use crate::failover::KnownDatacenters;
use crate::unmatched;

/// The instances of a service, against which rules are tried.
pub(super) struct RulesPreview<'a> {
    rules: &'a TrafficRulesV2,
    pub(super) datacenters: KnownDatacenters,
    /// The local instances.
    instances: Vec<PreviewInstance>,
    /// The other datacenters that the rules name.
    targets: Vec<PreviewTarget>,
}

impl<'a> RulesPreview<'a> {
    pub(super) fn read(agent: &BlockingClient, rules: &'a TrafficRulesV2) -> ApiResult<Self> {
        let datacenters = KnownDatacenters::read(agent)?;
        let home = agent.in_datacenter(&datacenters.home);
        let instances = match &*rules.service {
            TrafficRulesV2::NAMESPACE_DEFAULT => Vec::new(),
            service => agent.run(PreviewInstance::read_all(&home, service, &[]))?,
        };

        let of_groups = rules.groups().map(|group| group.datacenter.to_string());
        let of_failover = rules.failover.iter().flat_map(|it| datacenters.targets(it));
        let mut names = BTreeSet::from_iter(of_groups.chain(of_failover));
        names.retain(|name| !name.is_empty() && *name != datacenters.home);
        let read = |name| PreviewTarget::read(agent, &datacenters, &rules.service, name);
        let targets = agent.run_all(names.into_iter().map(read));

        Ok(Self { rules, datacenters, instances, targets })
    }

    /// Whether the rules are for a service that has no instances, here or in a target.
    pub(super) fn lacks_service(&self) -> bool {
        !self.is_default()
            && self.instances.is_empty()
            && self.targets.iter().all(|target| target.instances.is_empty())
    }

    /// Returns the lines of a table with the groups of all routes, and of one with the failover.
    pub(super) fn tables(&self) -> Vec<String> {
        if self.is_default() || self.lacks_service() {
            return Vec::new();
        }

        let mut tables = Vec::new();
        if !self.rules.routes.is_empty() {
            let mut rows = vec![["Route", "Group", "Healthy", "Share"].map(str::to_owned).to_vec()];
            rows.extend(self.rules.routes.iter().flat_map(|route| self.rows(route)));
            tables.push(out::table(&rows));
        }
        tables.extend(self.failover().map(|failover| out::table(&self.failover_rows(failover))));
        tables.join(&String::new())
    }

    /// Returns the parts of the rules that match nothing, each as the path of its field and a text.
    pub(super) fn warnings(&self) -> Vec<(String, String)> {
        let mut found = Vec::new();
        for (at, route) in self.rules.routes.iter().enumerate() {
            let mut earlier = self.rules.routes.iter().take(at);
            if let Some(other) = earlier.find(|other| covers(&other.when, &route.when)) {
                let text = format!("never applies: {:?} takes its callers first", &*other.name);
                found.push((format!("Routes[{at}]"), text));
            }
            for (position, group) in route.to.iter().enumerate() {
                let field = |name: &str| format!("Routes[{at}].To[{position}].{name}");
                let problem = self.target(&group.datacenter).and_then(|it| self.problem(it));
                found.extend(problem.map(|text| (field("Datacenter"), text)));
                found.extend(self.unmatched(group).map(|text| (field("Meta"), text)));
            }
        }

        if let Some(nearby) = self.rules.nearby.as_ref().filter(|_| !self.instances.is_empty())
            && !nearby.levels.iter().any(|level| has_key(&self.instances, level))
        {
            let text = format!("no instance has the metadata {}", nearby.levels.join(" or "));
            found.push(("Nearby".to_owned(), text));
        }
        found.extend(self.failover_warnings().into_iter().map(|it| ("Failover".to_owned(), it)));
        found
    }

    fn failover_warnings(&self) -> Vec<String> {
        let Some(failover) = self.rules.failover.as_ref().filter(|it| it.has_targets()) else {
            return Vec::new();
        };
        if self.failover().is_none() {
            return vec!["never applies, because Nearby.Strict forbids it".to_owned()];
        }

        let names = self.datacenters.targets(failover);
        if names.is_empty() {
            return vec![format!("names no other datacenter than {}", self.datacenters.home)];
        }
        names.iter().filter_map(|name| self.problem(self.target(name)?)).collect()
    }

    /// Returns why a target cannot take calls.
    fn problem(&self, target: &PreviewTarget) -> Option<String> {
        if let Some(problem) = &target.problem {
            return Some(problem.warning.clone());
        }
        let PreviewTarget { name, instances, .. } = target;
        let service = &*self.rules.service;
        (instances.is_empty() && !self.is_default())
            .then(|| format!("{name} has no instance of {service:?} that you may read"))
    }

    /// Returns a warning if the datacenter of a group has instances, and none belongs to it.
    fn unmatched(&self, group: &InstanceGroupV2) -> Option<String> {
        let instances = self.target(&group.datacenter).map_or(&self.instances, |it| &it.instances);
        let is_unmatched = !instances.is_empty() && !instances.iter().any(|it| it.belongs(group));
        is_unmatched.then(|| format!("no instance has {}{}", title(group), meant(instances, group)))
    }

    /// Divides the calls among the groups with the best priority that have usable instances.
    fn rows(&self, route: &TrafficRouteV2) -> Vec<Vec<String>> {
        let usable = || self.instances.iter().filter(|it| it.is_usable);
        let count = |group: &InstanceGroupV2| match self.target(&group.datacenter) {
            Some(target) => target.usable().filter(|it| it.belongs(group)).count(),
            None => usable().filter(|it| it.belongs(group)).count(),
        };
        let is_open = |group: &&InstanceGroupV2| {
            group.weight > 0 && (count(group) > 0 || self.borrows(group))
        };
        let best = route.to.iter().filter(is_open).map(|group| group.priority).min();
        let weight = |group: &InstanceGroupV2| match Some(group.priority) == best {
            true if is_open(&group) => f64::from(group.weight),
            _ => 0.0,
        };
        let total: f64 = route.to.iter().map(weight).sum();

        let row = |group: String, count: usize, share: f64| {
            let share = if share > 0.0 { format!("{:.1}%", share * 100.0) } else { "-".to_owned() };
            vec![route.name.to_string(), group, count.to_string(), share]
        };
        let of_group =
            |it: &InstanceGroupV2| row(title(it), count(it), weight(it) / total.max(1.0));
        let mut rows: Vec<Vec<String>> = route.to.iter().map(of_group).collect();

        let local = || route.to.iter().filter(|group| self.target(&group.datacenter).is_none());
        let others = usable().filter(|it| !local().any(|group| it.belongs(group))).count();
        if others > 0 {
            let share = if best.is_none() && !route.is_strict { 1.0 } else { 0.0 };
            rows.push(row("(in no group)".to_owned(), others, share));
        }
        rows
    }

    /// Lists this datacenter, and then the targets in their order.
    fn failover_rows(&self, failover: &FailoverV1) -> Vec<Vec<String>> {
        let usable = self.instances.iter().filter(|it| it.is_usable).count();
        let mut rows = vec![
            vec!["Failover".to_owned(), "Usable".to_owned()],
            vec![format!("{} (home)", self.datacenters.home), usable.to_string()],
        ];

        for target in self.datacenters.targets(failover).iter().filter_map(|it| self.target(it)) {
            let usable = match &target.problem {
                Some(problem) => problem.state.to_owned(),
                None => target.usable().count().to_string(),
            };
            rows.push(vec![target.name.clone(), usable]);
        }
        rows
    }

    /// Whether the failover can fill a group.
    fn borrows(&self, group: &InstanceGroupV2) -> bool {
        let failover = self.failover().filter(|_| group.datacenter.is_empty());
        let names = failover.map(|it| self.datacenters.targets(it)).unwrap_or_default();
        let mut targets = names.iter().filter_map(|name| self.target(name));
        targets.any(|target| target.usable().any(|it| it.belongs(group)))
    }

    /// Returns the failover of the rules, if it can apply.
    fn failover(&self) -> Option<&FailoverV1> {
        self.rules.failover_or(None).map(|(failover, _)| failover)
    }

    /// Returns `None` for the empty name, and for that of this datacenter.
    fn target(&self, name: &str) -> Option<&PreviewTarget> {
        self.targets.iter().find(|target| target.name == name)
    }

    fn is_default(&self) -> bool {
        &*self.rules.service == TrafficRulesV2::NAMESPACE_DEFAULT
    }
}

fn has_key(instances: &[PreviewInstance], key: &str) -> bool {
    instances.iter().any(|it| it.property(key).is_some())
}

/// Suggests a key for the first one of a group that no instance has.
fn meant(instances: &[PreviewInstance], group: &InstanceGroupV2) -> String {
    let maps = instances.iter().flat_map(|it| [&it.entry.service.meta, &it.entry.node.meta]);
    let known: BTreeSet<&str> = maps.flatten().flatten().map(|(key, _)| &**key).collect();
    let unknown = group.meta.keys().find(|key| !has_key(instances, key));
    unknown.map(|key| unmatched::suggestion(key, known.into_iter())).unwrap_or_default()
}

/// Whether all callers that meet `narrow` also meet `wide`.
fn covers(wide: &LabelConditionV1, narrow: &LabelConditionV1) -> bool {
    wide.iter().all(|(key, values)| {
        narrow.get(key).is_some_and(|own| own.iter().all(|value| values.contains(value)))
    })
}

fn title(group: &InstanceGroupV2) -> String {
    let pairs: Vec<String> =
        group.meta.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let members = if pairs.is_empty() { "(all)".to_owned() } else { pairs.join(",") };
    match &*group.datacenter {
        "" => members,
        datacenter => format!("{members} in {datacenter}"),
    }
}
