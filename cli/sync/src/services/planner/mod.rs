//! Decides which copies to write in one direction (no I/O). It has all rules about loops, ownership
//! and mass removal.
//!
//! A change of a service costs as much as the instances of that service, however many others exist.

mod scope;
mod service;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use model::Name;
use model::diagnosis::SYNC_SERVICE;
use rt::Backoff;
use tokio::time::Instant;

pub(crate) use self::scope::CopyScope;
use self::service::ServiceState;
use super::connector::{Connector, Coverage};
use super::record::{CopyMark, Instance, ObservedInstances, ServiceChange};
use crate::pattern::NamePatterns;

/// Time for which copies stay if their source seems to have lost its instances in a restart. The
/// clients of Eureka need this long to register again.
pub(crate) const RESTART_TIME: Duration = Duration::from_secs(90);
/// If a source that had this many instances lists none, it has restarted between two reads.
const MASS_REMOVAL: usize = 10;
/// Pauses before a service is written again after a failure.
const RETRY: Backoff = Backoff::from_millis(250, 30_000);

/// The part of a [`Connector`] that the planner needs of its target.
pub(crate) trait TargetRules {
    fn name_for(&self, service: &str) -> Name;
    fn copy_for(&self, service: &str, copy: Instance) -> Result<Option<Instance>, String>;
    fn backlog_max(&self) -> usize;
}

impl TargetRules for dyn Connector + '_ {
    fn name_for(&self, service: &str) -> Name {
        self.service_name(service)
    }

    fn copy_for(&self, service: &str, copy: Instance) -> Result<Option<Instance>, String> {
        self.stored_form(service, copy)
    }

    fn backlog_max(&self) -> usize {
        self.unseen_writes_max()
    }
}

/// Plans the copies that one sync makes in one target.
pub(crate) struct CopyPlanner<'a, T: TargetRules + ?Sized> {
    target: &'a T,
    selection: NamePatterns,
    mark: CopyMark,
    scope: CopyScope<'a>,
    /// The longest time until the target shows a write.
    lag: Duration,
    /// The time for which copies outlast a restart of the source.
    restart_time: Duration,
    /// By their names in the target.
    services: BTreeMap<Name, ServiceState>,
    /// The services that may need a change, oldest first.
    queue: VecDeque<Name>,
    timers: BTreeSet<(Instant, Name)>,
    /// The services that the target has not reported since they were written.
    backlog: BTreeSet<Name>,
    /// The services that have copies outside of the scope, and those with copies of unreadable places.
    outside: BTreeSet<Name>,
    unreadable: BTreeSet<Name>,
    /// For each service that has any, the result of [`ServiceState::namesakes`].
    namesakes: BTreeMap<Name, BTreeSet<Name>>,
    is_source_listed: bool,
    is_target_listed: bool,
    may_have_restarted: bool,
    held_until: Option<Instant>,
    writes_running: usize,
}

impl<'a, T: TargetRules + ?Sized> CopyPlanner<'a, T> {
    pub(crate) fn new(
        target: &'a T,
        selection: NamePatterns,
        mark: CopyMark,
        lag: Duration,
        restart_time: Duration,
    ) -> Self {
        Self {
            target,
            selection,
            mark,
            scope: CopyScope::default(),
            lag,
            restart_time,
            services: BTreeMap::new(),
            queue: VecDeque::new(),
            timers: BTreeSet::new(),
            backlog: BTreeSet::new(),
            outside: BTreeSet::new(),
            unreadable: BTreeSet::new(),
            namesakes: BTreeMap::new(),
            is_source_listed: false,
            is_target_listed: false,
            may_have_restarted: false,
            held_until: None,
            writes_running: 0,
        }
    }

    /// Limits the copies that the planner removes.
    pub(crate) fn set_scope(&mut self, scope: CopyScope<'a>) {
        self.scope = scope;
    }

    /// Whether a service of the source is copied.
    pub(crate) fn selects(&self, service: &str) -> bool {
        let is_internal = |name: &str| name.eq_ignore_ascii_case(service);
        self.selection.matches(service) && !is_internal("consul") && !is_internal(SYNC_SERVICE)
    }

    /// Takes note of a service of the source. Returns a line for each instance that cannot be copied.
    pub(crate) fn on_source(&mut self, service: &Name, seen: Option<&[Instance]>) -> Vec<String> {
        let mut problems = Vec::new();
        if !self.selects(service) {
            return problems;
        }
        let name = self.target.name_for(service);
        let copy = |original: &Instance| {
            let copy = Instance { mark: Some(self.mark.clone()), ..original.clone() };
            self.target.copy_for(&name, copy).unwrap_or_else(|why| {
                problems.push(format!("cannot copy instance {} of {service}: {why}", original.id));
                None
            })
        };
        // A copy is not copied again, so nothing returns to its origin.
        let originals = seen.map(|all| all.iter().filter(|it| it.mark.is_none()));
        let copies = originals.map(|all| sorted(all.filter_map(copy).collect()));
        let state = self.services.entry(Name::clone(&name)).or_default();
        state.was_wanted |= copies.as_ref().is_some_and(|copies| !copies.is_empty());
        let place = state.wanted.binary_search_by(|(other, _)| other.cmp(service));
        copies.iter().flatten().for_each(|copy| _ = state.held.remove(&copy.id));
        match (place, copies.as_ref().is_some_and(Vec::is_empty)) {
            (Ok(at), false) if state.wanted[at].1 == copies => return problems,
            (Ok(at), false) => state.wanted[at].1 = copies,
            (Ok(at), true) => drop(state.wanted.remove(at)),
            (Err(at), false) => state.wanted.insert(at, (Name::clone(service), copies)),
            (Err(_), true) => {}
        }
        self.enqueue(&name);
        problems
    }

    /// Takes note of all services of the source. Returns the results of [`CopyPlanner::on_source`].
    pub(crate) fn on_source_list(
        &mut self,
        all: &BTreeMap<Name, ObservedInstances>,
    ) -> BTreeMap<Name, Vec<String>> {
        let before = self.wanted_count();
        let known = self.services.values().flat_map(|state| &state.wanted).map(|(name, _)| name);
        let gone: Vec<Name> = known.filter(|name| !all.contains_key(*name)).cloned().collect();
        gone.iter().for_each(|name| drop(self.on_source(name, Some(&[]))));
        let mut problems = BTreeMap::new();
        for (name, seen) in all {
            problems.insert(Name::clone(name), self.on_source(name, seen.instances.as_deref()));
        }
        self.unreadable.clone().iter().for_each(|name| self.enqueue(name));
        self.may_have_restarted |=
            !self.is_source_listed || (before >= MASS_REMOVAL && self.wanted_count() == 0);
        self.is_source_listed = true;
        problems
    }

    /// Stops all changes until the source is listed again.
    pub(crate) fn on_source_failure(&mut self) {
        self.is_source_listed = false;
    }

    /// Takes note of a service of the target.
    pub(crate) fn on_target(&mut self, service: &Name, seen: Option<Vec<Instance>>) {
        let state = self.services.entry(Name::clone(service)).or_default();
        self.backlog.remove(service);
        let was_unknown = std::mem::replace(&mut state.is_unknown, seen.is_none());
        match seen.map(sorted) {
            Some(seen) if was_unknown || seen != state.present || seen.is_empty() => {
                state.present = seen;
                self.enqueue(service);
            }
            _ => {}
        }
    }

    /// Takes note of all services of the target.
    pub(crate) fn on_target_list(&mut self, all: BTreeMap<Name, ObservedInstances>) {
        let known = self.services.iter().filter(|(_, it)| it.is_unknown || !it.present.is_empty());
        let known = known.map(|(name, _)| name);
        let gone: Vec<Name> = known.filter(|name| !all.contains_key(*name)).cloned().collect();
        gone.iter().for_each(|name| self.on_target(name, Some(Vec::new())));
        all.into_iter().for_each(|(name, seen)| self.on_target(&name, seen.instances));
        self.is_target_listed = true;
    }

    /// Stops all changes until the target is listed again.
    pub(crate) fn on_target_failure(&mut self) {
        self.is_target_listed = false;
    }

    /// Takes note that the target has lost a copy, although it may still list it.
    pub(crate) fn on_lost(&mut self, service: &Name, id: &Name, now: Instant) {
        let Some(state) = self.services.get_mut(service) else { return };
        state.unseen.insert(Name::clone(id), (None, now + self.lag));
        self.timers.insert((now + self.lag, Name::clone(service)));
        self.enqueue(service);
    }

    /// Takes note of the result of a change from [`CopyPlanner::next_change`].
    pub(crate) fn on_written(&mut self, change: ServiceChange, is_done: bool, now: Instant) {
        let ServiceChange { service, put, remove, .. } = change;
        let Some(state) = self.services.get_mut(&service) else { return };
        (state.is_being_written, self.writes_running) = (false, self.writes_running - 1);
        let pause = RETRY.after(state.retry.take().map_or(Duration::ZERO, |(pause, _)| pause));
        let until = now + if is_done { self.lag } else { pause };
        if is_done {
            state.unseen.extend(remove.into_iter().map(|it| (it.id, (None, until))));
            state.unseen.extend(put.into_iter().map(|it| (Name::clone(&it.id), (Some(it), until))));
            state.forget_seen(&self.mark.owner, now);
            self.backlog.extend((!state.unseen.is_empty()).then(|| Name::clone(&service)));
        } else {
            // Any part of the change may have taken effect, so only the target can tell.
            put.iter().chain(&remove).for_each(|it| drop(state.unseen.remove(&it.id)));
            state.retry = Some((pause, until));
        }
        self.timers.insert((until, Name::clone(&service)));
        self.enqueue(&service);
    }

    /// Forgets a service whose change was only planned, so that the target will never show it.
    pub(crate) fn skip(&mut self, service: &Name) {
        self.backlog.remove(service);
        self.services.remove(service);
    }

    /// Queues the services whose time has come.
    pub(crate) fn on_tick(&mut self, now: Instant) {
        while self.timers.first().is_some_and(|(due, _)| *due <= now) {
            let Some((_, service)) = self.timers.pop_first() else { break };
            self.backlog.remove(&service);
            self.enqueue(&service);
        }
        let is_over = |until: &mut Instant| *until <= now;
        if self.is_listed() && self.held_until.take_if(is_over).is_some() {
            let held = self.services.iter_mut().filter(|(_, state)| !state.held.is_empty());
            let release = |(name, state): (&Name, &mut ServiceState)| {
                state.held.clear();
                Name::clone(name)
            };
            held.map(release).collect::<Vec<_>>().iter().for_each(|name| self.enqueue(name));
        }
    }

    /// Returns the next change. Its service gets no other one before [`CopyPlanner::on_written`].
    /// `on_current` is called with each service that needs none any more after a failed write.
    pub(crate) fn next_change(
        &mut self,
        now: Instant,
        mut on_current: impl FnMut(&Name),
    ) -> Option<ServiceChange> {
        if !self.has_work() {
            return None;
        }
        if std::mem::take(&mut self.may_have_restarted) && !self.restart_time.is_zero() {
            self.hold_if_most_are_missing(now);
        }
        while let Some(name) = self.queue.pop_front() {
            let Some(state) = self.services.get_mut(&name) else { continue };
            state.is_queued = false;
            let is_paused = state.retry.is_some_and(|(_, until)| now < until);
            if state.is_being_written || state.is_unknown || is_paused {
                continue;
            }
            state.forget_seen(&self.mark.owner, now);
            let change = state.plan(&name, &self.mark, &self.scope);
            for (services, coverage) in [
                (&mut self.outside, Coverage::Outside),
                (&mut self.unreadable, Coverage::Unreadable),
            ] {
                let has = |copy| self.scope.coverage(&name, state.was_wanted, copy) == coverage;
                services.remove(&name);
                if change.keep.iter().any(has) {
                    services.insert(Name::clone(&name));
                }
            }
            match state.namesakes(&self.mark) {
                owners if owners.is_empty() => self.namesakes.remove(&name),
                owners => self.namesakes.insert(Name::clone(&name), owners),
            };
            if !change.put.is_empty() || !change.remove.is_empty() {
                (state.is_being_written, self.writes_running) = (true, self.writes_running + 1);
                return Some(change);
            }
            if state.retry.take().is_some() {
                on_current(&name);
            }
            if state.wanted.is_empty() && state.present.is_empty() && state.unseen.is_empty() {
                self.services.remove(&name);
            }
        }
        None
    }

    fn hold_if_most_are_missing(&mut self, now: Instant) {
        let known = || self.services.iter().filter(|(_, state)| state.is_source_known());
        let own = known().map(|(name, it)| it.own_copies(name, &self.mark, &self.scope));
        let copies: usize = own.map(|copies| copies.len()).sum();
        if 2 * known().map(|(_, state)| state.wanted().count()).sum::<usize>() >= copies {
            return;
        }
        self.held_until = Some(now + self.restart_time);
        for (name, state) in &mut self.services {
            let own = state.own_copies(name, &self.mark, &self.scope);
            let mut held: BTreeSet<Name> = own.into_keys().cloned().collect();
            state.wanted().for_each(|copy| _ = held.remove(&copy.id));
            state.held = held;
        }
    }

    fn enqueue(&mut self, service: &Name) {
        if let Some(state) = self.services.get_mut(service).filter(|state| !state.is_queued) {
            state.is_queued = true;
            self.queue.push_back(Name::clone(service));
        }
    }

    /// Whether both sides are known.
    pub(crate) fn is_listed(&self) -> bool {
        self.is_source_listed && self.is_target_listed
    }

    /// Whether [`CopyPlanner::next_change`] may return a change.
    pub(crate) fn has_work(&self) -> bool {
        let is_behind = self.backlog.len() >= self.target.backlog_max();
        self.is_listed() && (self.may_have_restarted || !self.queue.is_empty()) && !is_behind
    }

    /// Whether all changes that are due have been tried.
    pub(crate) fn is_at_rest(&self) -> bool {
        self.is_listed()
            && !self.may_have_restarted
            && self.queue.is_empty()
            && self.writes_running == 0
    }

    /// Returns the number of instances that the source has for the target.
    pub(crate) fn wanted_count(&self) -> usize {
        let lists = self.services.values().flat_map(|state| &state.wanted);
        lists.map(|(_, copies)| copies.as_ref().map_or(0, Vec::len)).sum()
    }

    /// Whether copies are only kept because the source may have restarted.
    pub(crate) fn holds_copies(&self) -> bool {
        self.held_until.is_some() && self.services.values().any(|state| !state.held.is_empty())
    }

    /// Returns the services that have copies outside of the scope.
    pub(crate) fn services_outside(&self) -> impl Iterator<Item = &Name> {
        self.outside.iter()
    }

    /// Returns the owners of the exports that have the name of this sync, but another id.
    pub(crate) fn namesakes(&self) -> BTreeSet<&Name> {
        self.namesakes.values().flatten().collect()
    }

    /// Returns the copies that the target had last, with their services, also while a side fails.
    pub(crate) fn copies(&self) -> Vec<(Name, Instance)> {
        let mut all = Vec::new();
        for (name, state) in &self.services {
            let copies = state.own_copies(name, &self.mark, &self.scope).into_values();
            all.extend(copies.map(|copy| (Name::clone(name), copy.clone())));
        }
        all
    }
}

/// Some systems shuffle their lists.
fn sorted(mut instances: Vec<Instance>) -> Vec<Instance> {
    instances.sort_by(|a, b| a.id.cmp(&b.id));
    instances.shrink_to_fit();
    instances
}
