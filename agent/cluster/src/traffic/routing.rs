//! Turns instances, rules, the place of the caller and the breakers into a weighted list (no I/O).

use std::ops::Range;
use std::sync::Arc;

use model::Name;
use model::catalog::protection::in_maintenance;
use model::instance::CatalogInstance;
use model::row::{InstanceGroupV2, LocalityV1, NearbyRoutingV1, Status, TrafficRulesV2, WeightsV1};
use model::rpc::Instance;

use super::breaker::{BreakerState, TrippedBreakers, instance_key};
use super::failover::ConsultedTarget;
use super::labels::{CallerLabels, stable_hash};
use super::sequence::fraction;

/// The part of its weight that an instance has while its breaker is half open.
const TRIAL_PART: f64 = 0.1;

/// The computed weights of up to 100 instances add up to about this. With more, they add up to more.
const WEIGHT_SUM: f64 = 10_000.0;

/// An instance that a caller could get.
#[derive(Debug, Clone, Copy)]
pub struct RoutingCandidate<'a> {
    /// The instance with its node and checks.
    pub rows: &'a Instance,
    /// Whether an answer without rules would contain it.
    pub is_healthy: bool,
    /// Whether such an answer would contain it only for lack of better ones. A failover does not count it.
    pub is_last_resort: bool,
    /// Its own weight.
    pub weight: f64,
    /// The whole instance, if it belongs to another datacenter.
    pub borrowed: Option<&'a CatalogInstance>,
}

impl<'a> RoutingCandidate<'a> {
    /// Creates a candidate with the weight that is registered for its status.
    pub fn new(rows: &'a Instance, is_healthy: bool) -> Self {
        let WeightsV1 { passing, warning } = rows.service.weights;
        let has_warning = rows.checks.iter().any(|check| check.status == Status::Warning);
        let weight = f64::from(if has_warning { warning } else { passing });
        Self { rows, is_healthy, is_last_resort: false, weight, borrowed: None }
    }

    /// Replaces the weight.
    #[must_use]
    pub fn with_weight(self, weight: f64) -> Self {
        Self { weight, ..self }
    }

    /// Applies the protection threshold. `is_admitted` says whether that lets an answer contain the instance.
    #[must_use]
    pub fn admitted(self, is_admitted: bool) -> Self {
        let is_last_resort = is_admitted && !self.is_healthy;
        Self { is_healthy: self.is_healthy || is_admitted, is_last_resort, ..self }
    }
}

/// All that routing takes from the labels of a caller. Callers with equal choices get equal lists.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RouteChoice {
    /// Position of the first route that matches.
    pub route: Option<usize>,
    /// The caller's label for each level of nearby routing.
    pub place: Vec<Option<Name>>,
}

impl RouteChoice {
    pub(super) fn new(rules: &TrafficRulesV2, labels: CallerLabels<'_>) -> Self {
        let levels = rules.nearby.iter().flat_map(|nearby| &nearby.levels);
        let label = |key: &Name| labels.get(key).filter(|value| !value.is_empty()).cloned();
        Self {
            route: rules.routes.iter().position(|route| labels.meet(&route.when)),
            place: levels.map(label).collect(),
        }
    }
}

/// Why an instance is left out. The variants are in the order of the steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExclusionReason {
    /// Its checks fail, or it is in maintenance mode.
    Unhealthy,
    /// Its own weight is 0.
    NoWeight,
    /// Its breaker is open.
    BreakerOpen,
    /// It is in no group of the route.
    NotInRoute,
    /// Its group has the weight 0.
    Isolated,
    /// A group with a better priority has instances.
    LowerPriority,
    /// It is too far from the caller.
    NotNearby,
    /// This datacenter is drained, and others have enough instances.
    Drained,
    /// It belongs to another datacenter, which is not needed or cannot take calls.
    NotBorrowed,
}

/// The decision of routing about an instance.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct RoutingDecision {
    /// `None` if the instance is in the answer.
    pub exclusion: Option<ExclusionReason>,
    /// Its share of the calls, from 0 to 1.
    pub share: f64,
    /// The share as a weight for clients; 0 only if it is left out.
    pub weight: u16,
    /// Position of its group in the route. `None` if no group was used.
    pub group: Option<usize>,
    /// The narrowest level of nearby routing that it shares with the caller.
    pub level: Option<usize>,
    /// State of its breaker.
    pub breaker: BreakerState,
}

/// The result of routing.
#[derive(Debug, Clone)]
pub struct RoutedList<'a> {
    /// All candidates in their order, also those that are left out. Those of other datacenters follow.
    pub entries: Vec<(RoutingCandidate<'a>, RoutingDecision)>,
    /// The other datacenters at which routing has looked, in that order.
    pub targets: Vec<ConsultedTarget>,
    /// Whether routing needs the order of the datacenters, and lacks it.
    pub(super) lacks_nearest: bool,
    local_count: usize,
}

/// A group of the route, or else all instances.
pub(super) struct GroupMembers {
    position: Option<usize>,
    weight: f64,
    priority: u32,
    /// The local members.
    local: Vec<usize>,
    /// The members that get calls if the group does.
    pub(super) kept: Vec<usize>,
}

/// A group whose members are being chosen.
pub(super) struct GroupDraft<'g> {
    /// Empty for this datacenter with its failover.
    pub(super) datacenter: &'g str,
    /// Its local members. There are none if it names another datacenter.
    pub(super) local: Vec<usize>,
    /// False if a group with a better priority has instances.
    pub(super) is_wanted: bool,
    pub(super) is_member: &'g dyn Fn(&Instance) -> bool,
}

/// The result of nearby routing in a group.
pub(super) struct NearestMembers {
    pub(super) members: Vec<usize>,
    /// All members in the place that was chosen, also unusable ones. `None` if calls go everywhere.
    pub(super) place: Option<Vec<usize>>,
}

impl<'a> RoutedList<'a> {
    /// Routes among local instances. `home` is the name of their datacenter.
    pub(super) fn new(
        rules: &TrafficRulesV2,
        (choice, home): (&RouteChoice, &str),
        tripped: Option<&TrippedBreakers>,
        candidates: &mut dyn Iterator<Item = RoutingCandidate<'a>>,
    ) -> Self {
        let mut list = Self::of_candidates(rules, choice, tripped, candidates);
        let groups = list.groups(rules, choice, home, &mut |list, group| {
            list.nearest(&group.local, rules.nearby.as_ref(), &choice.place).members
        });
        list.distribute(&groups, false);
        list
    }

    /// Takes the steps that come before the groups.
    pub(super) fn of_candidates(
        rules: &TrafficRulesV2,
        choice: &RouteChoice,
        tripped: Option<&TrippedBreakers>,
        candidates: &mut dyn Iterator<Item = RoutingCandidate<'a>>,
    ) -> Self {
        let levels = rules.nearby.as_ref().map_or(&[][..], |nearby| &nearby.levels);
        let entry = |candidate: RoutingCandidate<'a>| {
            let exclusion = (!candidate.is_healthy).then_some(ExclusionReason::Unhealthy);
            let level = shared_level(candidate.rows, levels, &choice.place);
            (candidate, RoutingDecision { exclusion, level, ..RoutingDecision::default() })
        };
        let entries: Vec<_> = candidates.map(entry).collect();
        let local_count = entries.len();

        let mut list = Self { entries, targets: Vec::new(), lacks_nearest: false, local_count };
        list.exclude_weightless();
        if let (Some(rule), Some(tripped)) = (rules.breaker, tripped) {
            list.exclude_open(0, tripped, rule.excluded_max);
        }
        list
    }

    /// Adds the instances of another datacenter, and returns their positions.
    pub(super) fn append(
        &mut self,
        rules: &TrafficRulesV2,
        tripped: Option<&TrippedBreakers>,
        candidates: impl Iterator<Item = RoutingCandidate<'a>>,
    ) -> Range<usize> {
        let start = self.entries.len();
        self.entries.extend(candidates.map(|candidate| {
            let exclusion = match candidate.is_healthy {
                true => (candidate.weight <= 0.0).then_some(ExclusionReason::NoWeight),
                false => Some(ExclusionReason::Unhealthy),
            };
            (candidate, RoutingDecision { exclusion, ..RoutingDecision::default() })
        }));

        if let (Some(rule), Some(tripped)) = (rules.breaker, tripped) {
            self.exclude_open(start, tripped, rule.excluded_max);
        }
        start..self.entries.len()
    }

    /// Whether a failover counts an entry as one that takes calls.
    pub(super) fn is_usable(&self, at: usize) -> bool {
        let (candidate, placement) = &self.entries[at];
        placement.exclusion.is_none() && !candidate.is_last_resort
    }

    /// Whether no operator has taken out an entry. Those that were say nothing about the health of a place.
    pub(super) fn is_registered(&self, at: usize) -> bool {
        let (candidate, placement) = &self.entries[at];
        placement.exclusion != Some(ExclusionReason::NoWeight) && !in_maintenance(candidate.rows)
    }

    /// Returns the entries that are in the answer.
    pub fn included(&self) -> impl Iterator<Item = &(RoutingCandidate<'a>, RoutingDecision)> {
        self.entries.iter().filter(|(_, placement)| placement.exclusion.is_none())
    }

    /// Returns the instances of the answer, with the computed weights in place of their own.
    pub fn weighted_instances(&self) -> Vec<Instance> {
        self.included().map(with_weight).collect()
    }

    /// Returns the instance whose part of the calls contains `turn`, a number from 0 to 1.
    pub fn pick(&self, turn: f64) -> Option<Instance> {
        let mut sum = 0.0;
        let reached = self.included().find(|(_, placement)| {
            sum += placement.share;
            turn < sum
        });
        reached.or_else(|| self.included().last()).map(with_weight)
    }

    /// Returns the same instance for the same key on all agents. If another instance comes or goes,
    /// most keys keep theirs (weighted rendezvous hashing).
    pub fn pick_by_key(&self, key: &str) -> Option<Instance> {
        let scored = self.included().map(|entry| {
            let (node, id) = instance_key(entry.0.rows);
            let hash = stable_hash(&[key, &node, &id]);
            (fraction(hash).ln() / entry.1.share, entry)
        });
        scored.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, entry)| with_weight(entry))
    }

    /// Leaves out instances with the weight 0, unless all have it.
    fn exclude_weightless(&mut self) {
        let has_weights = self.included().any(|(candidate, _)| candidate.weight > 0.0);
        for (candidate, placement) in &mut self.entries {
            if !has_weights {
                candidate.weight = 1.0;
                candidate.is_last_resort = true;
            } else if candidate.weight <= 0.0 {
                placement.exclusion.get_or_insert(ExclusionReason::NoWeight);
            }
        }
    }

    /// Leaves out the instances from `start` on that have an open breaker, the oldest first, as far as the
    /// limit allows.
    fn exclude_open(&mut self, start: usize, tripped: &TrippedBreakers, excluded_max: u32) {
        let entries = &mut self.entries[start..];
        let usable = entries.iter().filter(|(_, placement)| placement.exclusion.is_none()).count();
        let mut open = Vec::new();
        for (candidate, placement) in entries {
            let Some((state, since)) = tripped.get(&instance_key(candidate.rows)) else { continue };
            placement.breaker = *state;
            if *state == BreakerState::Open && placement.exclusion.is_none() {
                candidate.is_last_resort = true;
                open.push((*since, placement));
            }
        }

        open.sort_by_key(|(since, _)| *since);
        let most = usable as u64 * u64::from(excluded_max) / u64::from(TrafficRulesV2::WHOLE);
        for (_, placement) in open.into_iter().take((most as usize).min(usable.saturating_sub(1))) {
            placement.exclusion = Some(ExclusionReason::BreakerOpen);
        }
    }

    /// Returns the groups of the route. Adds a group of the remaining instances if there is no
    /// route, or if its groups have no instances. `fill` chooses the members that get a group's calls.
    pub(super) fn groups(
        &mut self,
        rules: &TrafficRulesV2,
        choice: &RouteChoice,
        home: &str,
        fill: &mut dyn FnMut(&mut Self, &GroupDraft<'_>) -> Vec<usize>,
    ) -> Vec<GroupMembers> {
        let route = choice.route.and_then(|at| rules.routes.get(at));
        let to = route.map_or(&[][..], |route| &route.to);
        let mut by_priority: Vec<_> = to.iter().enumerate().collect();
        by_priority.sort_by_key(|(_, group)| group.priority);

        let mut groups: Vec<GroupMembers> = Vec::with_capacity(to.len() + 1);
        for (at, group) in by_priority {
            let is_member = |rows: &Instance| belongs(rows, group);
            let draft = GroupDraft {
                datacenter: &group.datacenter,
                local: if is_local(group, home) {
                    self.local_members(&is_member)
                } else {
                    Vec::new()
                },
                is_wanted: groups
                    .iter()
                    .all(|it| it.kept.is_empty() || it.priority == group.priority),
                is_member: &is_member,
            };
            let kept = if group.weight == 0 { Vec::new() } else { fill(self, &draft) };
            let InstanceGroupV2 { weight, priority, .. } = *group;
            groups.push(GroupMembers {
                position: Some(at),
                weight: weight.into(),
                priority,
                local: draft.local,
                kept,
            });
        }
        groups.sort_by_key(|group| group.position);

        if groups.iter().all(|it| it.kept.is_empty()) && route.is_none_or(|it| !it.is_strict) {
            let isolated = || to.iter().filter(|it| it.weight == 0 && is_local(it, home));
            let is_member = |rows: &Instance| !isolated().any(|it| belongs(rows, it));
            let local = self.local_members(&is_member);
            let draft =
                GroupDraft { datacenter: "", local, is_wanted: true, is_member: &is_member };
            let kept = fill(self, &draft);
            groups.push(GroupMembers {
                position: None,
                weight: 1.0,
                priority: 0,
                local: draft.local,
                kept,
            });
        }
        groups
    }

    fn local_members(&self, is_member: &dyn Fn(&Instance) -> bool) -> Vec<usize> {
        (0..self.local_count).filter(|at| is_member(self.entries[*at].0.rows)).collect()
    }

    /// Returns the usable members of the narrowest place that is healthy enough.
    pub(super) fn nearest(
        &self,
        members: &[usize],
        nearby: Option<&NearbyRoutingV1>,
        place: &[Option<Name>],
    ) -> NearestMembers {
        let usable = |members: &[usize]| -> Vec<usize> {
            members.iter().copied().filter(|at| self.entries[*at].1.exclusion.is_none()).collect()
        };
        let everywhere = || NearestMembers { members: usable(members), place: None };
        let Some(nearby) = nearby else { return everywhere() };

        let mut widest = None;
        for level in (0..place.len()).filter(|level| place[*level].is_some()) {
            let is_here = |at: &usize| self.entries[*at].1.level.is_some_and(|own| own <= level);
            let here: Vec<usize> = members.iter().copied().filter(is_here).collect();
            let registered = here.iter().filter(|at| self.is_registered(**at)).count();
            let found = NearestMembers { members: usable(&here), place: Some(here) };

            let needed = registered as u64 * u64::from(nearby.healthy_min);
            if found.members.len() as u64 * u64::from(TrafficRulesV2::WHOLE) >= needed.max(1) {
                return found;
            }
            widest = Some(found);
        }
        widest.filter(|_| nearby.is_strict).unwrap_or_else(everywhere)
    }

    /// Divides the calls among the groups with the best priority, and within each of them.
    pub(super) fn distribute(&mut self, groups: &[GroupMembers], is_drained: bool) {
        let best = groups.iter().filter(|it| !it.kept.is_empty()).map(|it| it.priority).min();
        let mut reasons = vec![ExclusionReason::NotInRoute; self.local_count];
        reasons.resize(self.entries.len(), ExclusionReason::NotBorrowed);
        let mut total = 0.0;
        for group in groups {
            let is_worse = best.is_some_and(|best| group.priority > best);
            let has_left = group.kept.iter().all(|at| *at >= self.local_count);
            let reason = if group.weight <= 0.0 {
                ExclusionReason::Isolated
            } else if is_worse && !group.kept.is_empty() {
                ExclusionReason::LowerPriority
            } else if is_drained && has_left {
                ExclusionReason::Drained
            } else {
                ExclusionReason::NotNearby
            };

            let has_borrowed = group.kept.iter().any(|at| *at >= self.local_count);
            for at in &group.local {
                let (candidate, placement) = &self.entries[*at];
                reasons[*at] = match placement.breaker {
                    _ if !(has_borrowed && candidate.is_last_resort) => reason,
                    BreakerState::Open => ExclusionReason::BreakerOpen,
                    _ => ExclusionReason::Unhealthy,
                };
            }
            if !is_worse && !group.kept.is_empty() {
                total += self.give(group);
            }
        }

        let (mut count, mut largest) = (0.0, 0.0_f64);
        for ((_, placement), reason) in self.entries.iter_mut().zip(reasons) {
            if placement.share > 0.0 {
                placement.share /= total;
                (count, largest) = (count + 1.0, largest.max(placement.share));
            } else {
                placement.exclusion.get_or_insert(reason);
            }
        }
        let scale = WEIGHT_SUM.max(count * 100.0).min(f64::from(u16::MAX) / largest);
        for (_, placement) in self.entries.iter_mut().filter(|(_, it)| it.exclusion.is_none()) {
            placement.weight = ((placement.share * scale).round() as u16).max(1);
        }
    }

    /// Adds the weight of a group to the shares of its members, and returns that weight.
    fn give(&mut self, group: &GroupMembers) -> f64 {
        let is_on_trial = |it: &RoutingDecision| it.breaker == BreakerState::HalfOpen;
        let own = |(candidate, placement): &(RoutingCandidate<'_>, RoutingDecision)| {
            candidate.weight * if is_on_trial(placement) { TRIAL_PART } else { 1.0 }
        };
        let sum: f64 = group.kept.iter().map(|at| own(&self.entries[*at])).sum();
        let are_all_on_trial = group.kept.iter().all(|at| is_on_trial(&self.entries[*at].1));
        let weight = group.weight * if are_all_on_trial { TRIAL_PART } else { 1.0 };
        for at in &group.kept {
            let entry = &mut self.entries[*at];
            entry.1.share += weight * own(entry) / sum;
            entry.1.group = entry.1.group.or(group.position);
        }
        weight
    }
}

fn with_weight((candidate, placement): &(RoutingCandidate<'_>, RoutingDecision)) -> Instance {
    let mut instance = candidate.rows.clone();
    let weights = WeightsV1 { passing: placement.weight, warning: placement.weight };
    Arc::make_mut(&mut instance.service).weights = weights;
    instance
}

/// Whether a group has instances of the datacenter `home`.
pub(super) fn is_local(group: &InstanceGroupV2, home: &str) -> bool {
    group.datacenter.is_empty() || *group.datacenter == *home
}

fn belongs(instance: &Instance, group: &InstanceGroupV2) -> bool {
    group.meta.iter().all(|(key, value)| property(instance, key) == Some(value))
}

/// Returns the narrowest level at which an instance is in the caller's place. Zones with the same
/// name in different regions are different places.
fn shared_level(instance: &Instance, levels: &[Name], place: &[Option<Name>]) -> Option<usize> {
    let mut shared = None;
    for (level, (key, own)) in levels.iter().zip(place).enumerate().rev() {
        match own.as_ref().zip(property(instance, key)) {
            Some((own, other)) if own == other => shared = Some(level),
            Some(_) => break,
            None => {}
        }
    }
    shared
}

/// Looks up a key in the metadata and the locality of an instance, and then in those of its node.
pub fn property<'a>(instance: &'a Instance, key: &str) -> Option<&'a Name> {
    let (service, node) = (&*instance.service, &*instance.node);
    let of_locality = |locality: Option<&'a LocalityV1>| match key {
        "zone" => locality.map(|it| &it.zone).filter(|zone| !zone.is_empty()),
        "region" => locality.map(|it| &it.region).filter(|region| !region.is_empty()),
        _ => None,
    };
    (service.meta.as_ref().and_then(|meta| meta.get(key)))
        .or_else(|| of_locality(service.locality.as_deref()))
        .or_else(|| node.meta.as_ref()?.get(key))
        .or_else(|| of_locality(node.locality.as_deref()))
}
