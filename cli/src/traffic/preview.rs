//! What traffic rules do with the current instances of a service: the share of each group, and the
//! parts of the rules that match nothing. It leaves out what differs between callers, which are their
//! places and their breakers.

use std::collections::BTreeSet;

use client::BlockingClient;
use client::catalog::{Locality, OptionalPairs};
use client::health::HealthEntry;
use cmdline::out;
use model::row::{InstanceGroupV2, LabelConditionV1, TrafficRouteV2, TrafficRulesV2};
use serde_json::Value;

use super::{items, text};
use crate::unmatched;

/// The instances of a service, against which rules are tried.
pub(super) struct RulesPreview<'a> {
    rules: &'a TrafficRulesV2,
    instances: Vec<PreviewInstance>,
}

struct PreviewInstance {
    entry: HealthEntry,
    /// Whether its health and its own weight let it get calls.
    is_usable: bool,
}

impl<'a> RulesPreview<'a> {
    pub(super) fn read(agent: &BlockingClient, rules: &'a TrafficRulesV2) -> Result<Self, String> {
        let entries = agent.read(agent.instances(&rules.service))?;
        // These two steps come before the stored rules, and know the weights of all protocols.
        let explained: Value =
            agent.get(&client::path("/v1/traffic/explain", &rules.service), &[])?;
        let unusable: BTreeSet<(String, String)> = items(&explained["Instances"])
            .iter()
            .filter(|it| it["Step"] == "health" || it["Step"] == "weight")
            .map(|it| (text(&it["Node"]), text(&it["ID"])))
            .collect();
        let instance = |entry: HealthEntry| {
            let key = (entry.node.name.to_string(), entry.service.id.to_string());
            PreviewInstance { is_usable: !unusable.contains(&key), entry }
        };
        Ok(Self { rules, instances: entries.into_iter().map(instance).collect() })
    }

    pub(super) fn has_instances(&self) -> bool {
        !self.instances.is_empty()
    }

    /// Returns the lines of a table with the groups of all routes. There are none without routes.
    pub(super) fn shares(&self) -> Vec<String> {
        if self.rules.routes.is_empty() || !self.has_instances() {
            return Vec::new();
        }
        let mut rows = vec![["Route", "Group", "Healthy", "Share"].map(str::to_owned).to_vec()];
        rows.extend(self.rules.routes.iter().flat_map(|route| self.rows(route)));
        out::table(&rows)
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
                if self.has_instances() && !self.instances.iter().any(|it| it.belongs(group)) {
                    let text = format!("no instance has {}{}", title(group), self.meant(group));
                    found.push((format!("Routes[{at}].To[{position}].Meta"), text));
                }
            }
        }
        if let Some(nearby) = self.rules.nearby.as_ref().filter(|_| self.has_instances())
            && !nearby.levels.iter().any(|level| self.has_key(level))
        {
            let text = format!("no instance has the metadata {}", nearby.levels.join(" or "));
            found.push(("Nearby".to_owned(), text));
        }
        found
    }

    /// Divides the calls among the groups with the best priority that have usable instances.
    fn rows(&self, route: &TrafficRouteV2) -> Vec<Vec<String>> {
        let usable = || self.instances.iter().filter(|it| it.is_usable);
        let count = |group: &InstanceGroupV2| usable().filter(|it| it.belongs(group)).count();
        let is_open = |group: &&InstanceGroupV2| group.weight > 0 && count(group) > 0;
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
        let others = usable().filter(|it| !route.to.iter().any(|group| it.belongs(group))).count();
        if others > 0 {
            let share = if best.is_none() && !route.is_strict { 1.0 } else { 0.0 };
            rows.push(row("(in no group)".to_owned(), others, share));
        }
        rows
    }

    fn has_key(&self, key: &str) -> bool {
        self.instances.iter().any(|it| it.property(key).is_some())
    }

    /// Suggests a key for the first one of a group that no instance has.
    fn meant(&self, group: &InstanceGroupV2) -> String {
        let maps =
            self.instances.iter().flat_map(|it| [&it.entry.service.meta, &it.entry.node.meta]);
        let known: BTreeSet<&str> = maps.flatten().flatten().map(|(key, _)| &**key).collect();
        let unknown = group.meta.keys().find(|key| !self.has_key(key));
        unknown.map(|key| unmatched::suggestion(key, known.into_iter())).unwrap_or_default()
    }
}

impl PreviewInstance {
    /// Looks up a key in the same order as `cluster::traffic::property`.
    fn property(&self, key: &str) -> Option<&str> {
        let HealthEntry { node, service, .. } = &self.entry;
        property(key, &service.meta, service.locality.as_deref())
            .or_else(|| property(key, &node.meta, node.locality.as_deref()))
    }

    fn belongs(&self, group: &InstanceGroupV2) -> bool {
        group.meta.iter().all(|(key, value)| self.property(key) == Some(&**value))
    }
}

/// Looks up a key in the metadata of an instance or a node, and then in its locality.
fn property<'a>(
    key: &str,
    meta: &'a OptionalPairs,
    locality: Option<&'a Locality>,
) -> Option<&'a str> {
    let place = match key {
        "zone" => locality.map(|it| &it.zone),
        "region" => locality.map(|it| &it.region),
        _ => None,
    };
    let own = meta.as_ref().and_then(|meta| meta.get(key));
    own.or(place.filter(|place| !place.is_empty())).map(|value| &**value)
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
    if pairs.is_empty() { "(all)".to_owned() } else { pairs.join(",") }
}
