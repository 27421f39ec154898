//! Fills the groups of a route with instances of other datacenters (no I/O).

use std::ops::Range;

use model::Name;
use model::instance::CatalogInstance;
use model::row::{FailoverV1, TrafficRulesV2, UsableMinimumV1};
use model::rpc::RpcError;
use model::traffic::remote::{TargetState, refusal};
use model::traffic::{LocalSupply, Shortfall};

use super::breaker::TrippedBreakers;
use super::remote_services::{RemoteDemand, RemoteSnapshot, TargetKey};
use super::routing::{GroupDraft, GroupMembers, RouteChoice, RoutedList, RoutingCandidate};

/// Says which instances of other datacenters a caller can use.
#[derive(Clone, Copy)]
pub struct RemoteSelection<'f> {
    /// Whether the caller wants the mesh-capable instances.
    pub connect: bool,
    /// Whether the caller has named a tag. All its instances then come from one datacenter.
    pub is_by_tag: bool,
    /// Whether the service has usable local instances that are not among the caller's candidates.
    pub has_other_usable: bool,
    /// Returns whether an instance is healthy, and its weight. `None` if the caller does not want it.
    pub judge: &'f dyn Fn(&CatalogInstance) -> Option<(bool, f64)>,
}

impl RemoteSelection<'_> {
    /// Selects the instances of applications, with the health and weight that all adapters show.
    pub const APPLICATIONS: RemoteSelection<'static> = RemoteSelection {
        connect: false,
        is_by_tag: false,
        has_other_usable: false,
        judge: &|it| {
            it.is_application().then(|| (it.is_healthy() && !it.is_taken_out(), it.weight()))
        },
    };
}

/// Another datacenter at which routing has looked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsultedTarget {
    /// Name of the datacenter.
    pub datacenter: Name,
    /// `None` until the agent has read it.
    pub state: Option<TargetState>,
    /// Whether the agent knows its instances.
    pub is_known: bool,
    /// The positions of its instances in [`RoutedList::entries`].
    pub entries: Range<usize>,
}

/// Why a list without instances must not be given to a caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoutingGap {
    /// The agent is still reading another datacenter.
    Pending,
    /// Another datacenter may have instances, but cannot be read.
    Failed(RpcError),
}

/// The inputs of routing that concern other datacenters.
pub(super) struct FailoverRouting<'a, 'f> {
    pub(super) rules: &'f TrafficRulesV2,
    pub(super) choice: &'f RouteChoice,
    pub(super) tripped: Option<&'f TrippedBreakers>,
    /// The failover that applies, and whether it is the default of the namespace.
    pub(super) failover: Option<(&'f FailoverV1, bool)>,
    pub(super) home: &'f str,
    pub(super) is_drained: bool,
    pub(super) selection: RemoteSelection<'f>,
    pub(super) snapshot: &'a RemoteSnapshot,
    /// Gets everything that routing looks for in the snapshot.
    pub(super) demand: &'f dyn Fn(RemoteDemand),
}

impl<'a> FailoverRouting<'a, '_> {
    /// Routes among the local candidates and the instances that they lack.
    pub(super) fn route(
        &self,
        local: &mut dyn Iterator<Item = RoutingCandidate<'a>>,
    ) -> RoutedList<'a> {
        let mut list = RoutedList::of_candidates(self.rules, self.choice, self.tripped, local);
        let has_usable = (0..list.entries.len()).any(|at| list.is_usable(at));
        let mut groups =
            self.groups(&mut list, &mut |list, group| self.fill(list, group, has_usable));

        if !kept(&groups).any(|at| list.is_usable(at)) {
            let mut from = |state| {
                let groups =
                    self.groups(&mut list, &mut |list, group| self.fill_from(list, group, &state));
                Some(groups).filter(|groups| kept(groups).next().is_some())
            };
            let is_protected = kept(&groups).next().is_some();
            let others = from(TargetState::Drained)
                .or_else(|| if is_protected { None } else { from(TargetState::Silent) });
            groups = others.unwrap_or(groups);
        }

        if self.selection.is_by_tag {
            let first = kept(&groups).map(|at| list.target_of(at)).min();
            for group in &mut groups {
                group.kept.retain(|at| Some(list.target_of(*at)) == first);
            }
        }
        list.distribute(&groups, self.is_drained);
        list
    }

    fn groups(
        &self,
        list: &mut RoutedList<'a>,
        fill: &mut dyn FnMut(&mut RoutedList<'a>, &GroupDraft<'_>) -> Vec<usize>,
    ) -> Vec<GroupMembers> {
        list.groups(self.rules, self.choice, self.home, fill)
    }

    /// Returns the members of a group that get its calls. `has_usable` says whether any local candidate is usable.
    fn fill(
        &self,
        list: &mut RoutedList<'a>,
        group: &GroupDraft<'_>,
        has_usable: bool,
    ) -> Vec<usize> {
        let stays_for_tag = self.selection.is_by_tag && has_usable && !self.is_drained;
        let nearest = list.nearest(&group.local, self.rules.nearby.as_ref(), &self.choice.place);

        if group.datacenter == self.home {
            return if self.is_drained { Vec::new() } else { nearest.members };
        }
        if !group.datacenter.is_empty() {
            let target = (group.is_wanted && !stays_for_tag)
                .then(|| self.consult(list, group.datacenter, false));
            return target
                .map(|at| usable_in(list, at, &TargetState::Open, group))
                .unwrap_or_default();
        }

        let Some((failover, is_default)) = self.failover else { return nearest.members };
        let is_served = (has_usable || self.selection.has_other_usable) && !self.is_drained;
        if !group.is_wanted || stays_for_tag || is_default && is_served {
            return nearest.members;
        }

        let minimum =
            if self.selection.is_by_tag { UsableMinimumV1::default() } else { failover.minimum };
        let shortfall = |members: &[usize]| {
            let usable = members.iter().filter(|at| list.is_usable(**at)).count();
            let registered = members.iter().filter(|at| list.is_registered(**at)).count();
            Shortfall::new(minimum, LocalSupply { registered, usable, is_drained: self.is_drained })
        };
        let mut lacking = shortfall(&group.local);
        if !lacking.is_open() || nearest.place.as_deref().is_some_and(|it| !shortfall(it).is_open())
        {
            return nearest.members;
        }

        let mut added = Vec::new();
        for datacenter in self.datacenters(list, failover) {
            let target = self.consult(list, datacenter, is_default);
            let found = usable_in(list, target, &TargetState::Open, group);
            lacking.add(found.len());
            added.extend(found);
            // The later ones may not be needed once this one is read.
            if !lacking.is_open() || list.targets[target].state.is_none() {
                break;
            }
        }
        if added.is_empty() {
            return nearest.members;
        }
        if lacking.keeps_local() {
            added.extend(group.local.iter().filter(|at| list.is_usable(**at)));
        }
        added
    }

    /// Returns the healthy members of a group in the first datacenter with this state that has some.
    fn fill_from(
        &self,
        list: &RoutedList<'a>,
        group: &GroupDraft<'_>,
        state: &TargetState,
    ) -> Vec<usize> {
        if group.datacenter == self.home {
            let is_wanted = self.is_drained && *state == TargetState::Drained;
            return group
                .local
                .iter()
                .copied()
                .filter(|at| is_wanted && list.is_usable(*at))
                .collect();
        }

        let is_target = |at: &usize| match group.datacenter {
            "" => self.failover.is_some(),
            named => *list.targets[*at].datacenter == *named,
        };
        let mut found =
            (0..list.targets.len()).filter(is_target).map(|at| usable_in(list, at, state, group));
        found.find(|members| !members.is_empty()).unwrap_or_default()
    }

    /// Returns the targets of a failover in their order.
    fn datacenters<'n>(&self, list: &mut RoutedList<'a>, failover: &'n FailoverV1) -> Vec<&'n str>
    where
        'a: 'n,
    {
        if failover.nearest > 0 {
            (self.demand)(RemoteDemand::Nearest);
            list.lacks_nearest = self.snapshot.nearest.is_none();
        }

        failover.targets(self.home, self.snapshot.nearest.iter().flatten().map(|name| &**name))
    }

    /// Adds the instances of a datacenter to the list, unless it has them. Returns its position among the targets.
    fn consult(&self, list: &mut RoutedList<'a>, datacenter: &str, may_be_missing: bool) -> usize {
        if let Some(at) = list.targets.iter().position(|it| *it.datacenter == *datacenter) {
            return at;
        }

        let datacenter = Name::from(datacenter);
        let key = TargetKey {
            datacenter: Name::clone(&datacenter),
            connect: self.selection.connect,
            may_be_missing,
        };
        let service = self.snapshot.targets.get(&key);
        (self.demand)(RemoteDemand::Instances(key));

        let instances = service.and_then(|service| service.instances.as_ref());
        let candidates = instances.into_iter().flatten().filter_map(|instance| {
            let judge = self.selection.judge;
            let (is_healthy, weight) = judge(instance)?;
            let candidate = RoutingCandidate::new(&instance.rows, is_healthy);
            Some(RoutingCandidate { weight, borrowed: Some(instance), ..candidate })
        });
        let entries = list.append(self.rules, self.tripped, candidates);

        let state = service.map(|service| service.state.clone());
        list.targets.push(ConsultedTarget {
            datacenter,
            state,
            is_known: instances.is_some(),
            entries,
        });
        list.targets.len() - 1
    }
}

impl RoutedList<'_> {
    /// Returns why the list must not be used, if it is empty only for lack of knowledge.
    pub fn gap(&self) -> Option<RoutingGap> {
        if self.included().next().is_some() {
            return None;
        }
        if !self.is_settled() {
            return Some(RoutingGap::Pending);
        }

        let mut silent = Vec::new();
        for target in self.targets.iter().filter(|target| !target.is_known) {
            match &target.state {
                Some(TargetState::Refused(reason)) => {
                    return Some(RoutingGap::Failed(refusal(&target.datacenter, reason)));
                }
                _ => silent.push(&*target.datacenter),
            }
        }
        (!silent.is_empty()).then(|| RoutingGap::Failed(RpcError::partial_remote_outage(&silent)))
    }

    /// Whether the agent has read everything at which routing has looked. Otherwise the list must not be
    /// kept for later requests, unless a [`RoutingWatch`](super::RoutingWatch) is kept with it.
    pub fn is_settled(&self) -> bool {
        !self.lacks_nearest && self.targets.iter().all(|target| target.state.is_some())
    }

    /// Whether routing has looked at other datacenters.
    pub fn has_targets(&self) -> bool {
        self.lacks_nearest || !self.targets.is_empty()
    }

    /// Whether instances of other datacenters get calls.
    pub fn has_borrowed(&self) -> bool {
        self.has_targets() && self.included().any(|(candidate, _)| candidate.borrowed.is_some())
    }

    /// Returns the position of an entry's datacenter among the targets; `None` for a local entry.
    fn target_of(&self, entry: usize) -> Option<usize> {
        self.targets.iter().position(|target| target.entries.contains(&entry))
    }
}

fn kept(groups: &[GroupMembers]) -> impl Iterator<Item = usize> {
    groups.iter().flat_map(|group| &group.kept).copied()
}

/// Returns the usable members of a group in a target, or none if that has another state.
fn usable_in(
    list: &RoutedList<'_>,
    target: usize,
    state: &TargetState,
    group: &GroupDraft<'_>,
) -> Vec<usize> {
    let target = &list.targets[target];
    if target.state.as_ref() != Some(state) {
        return Vec::new();
    }
    let is_member = |at: &usize| (group.is_member)(list.entries[*at].0.rows);
    target.entries.clone().filter(|at| list.is_usable(*at)).filter(is_member).collect()
}
