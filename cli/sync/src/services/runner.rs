//! Connects the connectors of two systems with a planner for each direction, and carries out the
//! changes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cmdline::escape::quoted;
use cmdline::out;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt as _, stream};
use model::Name;
use rt::Clock;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::connector::{Connector, InstanceSource, Observer};
use super::planner::{CopyPlanner, CopyScope, RESTART_TIME};
use super::record::{CopyMark, Instance, ObservedInstances, ServiceChange};
use crate::driver::{SyncDriver, SyncReport, repeat};
use crate::pattern::NamePatterns;

/// Number of services that are written at the same time, in each direction.
const WRITERS: usize = 8;
/// Number of heartbeats that are sent at the same time.
const HEARTBEATS_AT_ONCE: usize = 16;
/// Pause between two looks at the timers and the state. Changes do not wait for it.
const TICK: Duration = Duration::from_millis(250);

/// How far a run goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunMode {
    /// Returns the changes instead of making them.
    Plan,
    Once,
    Follow,
}

/// The copies from one system to another.
pub(crate) struct SyncDirection<'a> {
    /// `import` or `export`.
    verb: &'static str,
    /// Without a source, all copies are removed.
    source: Option<&'a dyn InstanceSource>,
    target: &'a dyn Connector,
    planner: RefCell<CopyPlanner<'a, dyn Connector + 'a>>,
    wake: Notify,
}

impl<'a> SyncDirection<'a> {
    /// `owner` marks the copies.
    pub(crate) fn new(
        verb: &'static str,
        source: Option<(&'a dyn InstanceSource, NamePatterns)>,
        target: &'a dyn Connector,
        owner: &str,
        mode: RunMode,
    ) -> Self {
        let (source, selection) = source.unzip();
        let origin = source.map(InstanceSource::origin).unwrap_or_default();
        let mark = CopyMark { owner: owner.into(), origin: origin.into() };
        let waits = source.is_some() && mode != RunMode::Plan;
        let restart_time = if waits { RESTART_TIME } else { Duration::ZERO };
        let mut planner = CopyPlanner::new(
            target,
            selection.unwrap_or_default(),
            mark,
            target.lag(),
            restart_time,
        );
        if source.is_none() {
            planner.on_source_list(&BTreeMap::new());
        }
        Self { verb, source, target, planner: RefCell::new(planner), wake: Notify::new() }
    }

    /// Limits the copies that are removed.
    pub(crate) fn within(mut self, scope: CopyScope<'a>) -> Self {
        self.planner.get_mut().set_scope(scope);
        self
    }
}

/// One run of a sync of services.
pub(crate) struct ServiceRunner<'a> {
    pub(crate) directions: Vec<SyncDirection<'a>>,
    pub(crate) mode: RunMode,
    pub(crate) report: &'a SyncReport,
    /// `migrate` has none: it takes no lock.
    pub(crate) driver: Option<&'a SyncDriver>,
}

type Task<'a> = LocalBoxFuture<'a, Result<(), String>>;

impl<'a> ServiceRunner<'a> {
    /// Returns the changes of [`RunMode::Plan`], each with its verb. [`RunMode::Follow`] never returns.
    pub(crate) async fn run(&self) -> Result<Vec<(&'static str, ServiceChange)>, String> {
        let mut sides: Vec<Side<'_, 'a>> = Vec::new();
        for connector in
            self.directions.iter().flat_map(|it| it.source.into_iter().chain([it.target as _]))
        {
            if !sides.iter().any(|side| std::ptr::addr_eq(side.connector, connector)) {
                sides.push(Side::new(self, connector));
            }
        }
        let planned = RefCell::default();
        let mut tasks: Vec<Task<'_>> = Vec::new();
        tasks.extend(sides.iter().map(|side| Box::pin(side.watch()) as Task<'_>));
        for direction in &self.directions {
            let planned = &planned;
            tasks
                .extend((0..WRITERS).map(|_| Box::pin(self.write(direction, planned)) as Task<'_>));
            if let (Some(interval), RunMode::Follow) =
                (direction.target.heartbeat_interval(), self.mode)
            {
                tasks.push(Box::pin(self.send_heartbeats(direction, interval)));
            }
        }
        tasks.push(Box::pin(self.supervise(&sides)));
        tasks.into_iter().collect::<FuturesUnordered<_>>().next().await.transpose()?;
        Ok(planned.take())
    }

    /// Reports the state, and returns when a run that does not follow is done.
    async fn supervise(&self, sides: &[Side<'_, 'a>]) -> Result<(), String> {
        let mut has_caught_up = false;
        loop {
            sleep(TICK).await;
            let (mut is_listed, mut is_at_rest, mut holds) = (true, true, false);
            let mut counts = Vec::new();
            for SyncDirection { verb, planner, wake, .. } in &self.directions {
                let mut planner = planner.borrow_mut();
                is_listed &= planner.is_listed();
                is_at_rest &= planner.is_at_rest();
                counts.push(format!("{} to {verb}", planner.wanted_count()));
                let note = planner.holds_copies().then(|| {
                    let seconds = RESTART_TIME.as_secs();
                    format!("most instances to {verb} are gone; their copies stay for {seconds} s")
                });
                holds |= note.is_some();
                let mut notes = Vec::from_iter(note);
                let kept: Vec<_> =
                    planner.services_outside().map(|it| format!("the {verb}s of {it}")).collect();
                notes.extend(self.driver.and_then(|driver| driver.note_about_kept(&kept)));
                notes.extend(
                    planner.namesakes().into_iter().map(|owner| note_about_namesake(owner)),
                );
                self.report.set_notes(verb, notes);
                planner.on_tick(Clock::system().now());
                if planner.has_work() {
                    wake.notify_waiters();
                }
            }
            has_caught_up |= is_at_rest;
            if self.mode != RunMode::Follow {
                if is_at_rest && !holds {
                    return Ok(());
                }
            } else if let Some(why) = sides.iter().find_map(|side| side.failure.borrow().clone()) {
                self.report.fail(why);
            } else if is_listed && has_caught_up {
                self.report.succeed(format!("instances: {}", counts.join(", ")));
            }
        }
    }

    async fn write(
        &self,
        direction: &SyncDirection<'a>,
        planned: &RefCell<Vec<(&'static str, ServiceChange)>>,
    ) -> Result<(), String> {
        let SyncDirection { verb, target, planner, wake, .. } = direction;
        let object = |service: &Name| format!("write {verb} {service}");
        loop {
            while !planner.borrow().has_work() {
                wake.notified().await;
            }
            if let (Some(driver), false) = (self.driver, self.mode == RunMode::Plan) {
                driver.before_write().await;
            }
            let on_current =
                |service: &Name| self.report.set_problems(&object(service), Vec::new());
            let change = planner.borrow_mut().next_change(Clock::system().now(), on_current);
            let Some(change) = change else { continue };
            let mut problems = Vec::new();
            if self.mode == RunMode::Plan {
                planned.borrow_mut().push((*verb, change.clone()));
            } else {
                let ServiceChange { service, put, remove, .. } = &change;
                let (put, removed) = (put.len(), remove.len());
                match target.write(&change).await {
                    Ok(()) => {
                        out::line(format!("{verb} {service}: {put} written, {removed} removed"))
                    }
                    Err(why) => problems.push(format!("cannot {verb} {service}: {why}")),
                }
            }
            let is_done = problems.is_empty();
            self.report.set_problems(&object(&change.service), problems);
            let (service, mut planner) = (Name::clone(&change.service), planner.borrow_mut());
            planner.on_written(change, is_done, Clock::system().now());
            if self.mode == RunMode::Plan {
                planner.skip(&service);
            }
        }
    }

    /// Continues while the source is down, so that the copies do not expire.
    async fn send_heartbeats(
        &self,
        direction: &SyncDirection<'a>,
        interval: Duration,
    ) -> Result<(), String> {
        let SyncDirection { verb, target, planner, wake, .. } = direction;
        loop {
            let copies = planner.borrow().copies();
            let pause = sleep(if copies.is_empty() { TICK } else { interval });
            let failure = Cell::new(None);
            let beat = async |(service, copy): (Name, Instance)| match target
                .heartbeat(&service, &copy)
                .await
            {
                Ok(true) => {}
                Ok(false) => {
                    planner.borrow_mut().on_lost(&service, &copy.id, Clock::system().now());
                    wake.notify_waiters();
                }
                Err(why) => failure.set(Some(format!("cannot send heartbeats: {why}"))),
            };
            stream::iter(copies).for_each_concurrent(HEARTBEATS_AT_ONCE, &beat).await;
            self.report.set_problems(&format!("heartbeats {verb}"), Vec::from_iter(failure.take()));
            pause.await;
        }
    }
}

fn note_about_namesake(owner: &str) -> String {
    let id = quoted(owner.rsplit('.').next().unwrap_or_default());
    format!(
        "the other system has exports of {owner}; unless another cluster makes them, remove them with \
         -cleanup-id={id}"
    )
}

/// A system, as the source of one direction and the target of the other.
struct Side<'r, 'a> {
    runner: &'r ServiceRunner<'a>,
    connector: &'a dyn InstanceSource,
    outgoing: Option<&'r SyncDirection<'a>>,
    incoming: Option<&'r SyncDirection<'a>>,
    failure: RefCell<Option<String>>,
    /// The services that have problems.
    troubled: RefCell<BTreeSet<Name>>,
}

impl<'r, 'a> Side<'r, 'a> {
    fn new(runner: &'r ServiceRunner<'a>, connector: &'a dyn InstanceSource) -> Self {
        let is_this = |other: &dyn InstanceSource| std::ptr::addr_eq(other, connector);
        let outgoing = runner.directions.iter().find(|it| it.source.is_some_and(is_this));
        let incoming = runner.directions.iter().find(|it| is_this(it.target));
        Self {
            runner,
            connector,
            outgoing,
            incoming,
            failure: RefCell::default(),
            troubled: RefCell::default(),
        }
    }

    async fn watch(&self) -> Result<(), String> {
        if self.runner.mode != RunMode::Follow {
            let Err(why) = self.connector.watch(self).await;
            return Err(why);
        }
        let watch = async || {
            let Err(why) = self.connector.watch(self).await;
            self.failure.replace(Some(why));
            self.outgoing.inspect(|it| it.planner.borrow_mut().on_source_failure());
            self.incoming.inspect(|it| it.planner.borrow_mut().on_target_failure());
        };
        match repeat(watch).await {}
    }

    /// Reports why a service cannot be read or copied. Problems of services that the sync neither
    /// copies nor writes are left out. An empty name stands for objects of no known service.
    fn set_problems(&self, service: &Name, seen: &ObservedInstances, mut lines: Vec<String>) {
        if service.is_empty()
            || self.wants(service)
            || (self.is_target() && seen.instances.is_none())
        {
            lines.extend_from_slice(&seen.problems);
        }
        let mut troubled = self.troubled.borrow_mut();
        if troubled.remove(service) || !lines.is_empty() {
            troubled.extend((!lines.is_empty()).then(|| Name::clone(service)));
            self.runner
                .report
                .set_problems(&format!("read {} {service}", self.connector.origin()), lines);
        }
    }

    fn wake(&self) {
        self.runner.directions.iter().for_each(|direction| direction.wake.notify_waiters());
    }
}

impl Observer for Side<'_, '_> {
    fn wants(&self, service: &str) -> bool {
        self.outgoing.is_some_and(|direction| direction.planner.borrow().selects(service))
    }

    fn is_target(&self) -> bool {
        self.incoming.is_some()
    }

    fn follows(&self) -> bool {
        self.runner.mode != RunMode::Plan
    }

    fn list(&self, services: BTreeMap<Name, ObservedInstances>) {
        let problems = self.outgoing.map(|it| it.planner.borrow_mut().on_source_list(&services));
        let (mut problems, troubled) =
            (problems.unwrap_or_default(), self.troubled.borrow().clone());
        for name in troubled.iter().filter(|name| !services.contains_key(*name)) {
            self.set_problems(name, &ObservedInstances::known(Vec::new()), Vec::new());
        }
        for (name, seen) in &services {
            self.set_problems(name, seen, problems.remove(name).unwrap_or_default());
        }
        if let Some(direction) = self.incoming {
            direction.planner.borrow_mut().on_target_list(services);
        }
        self.failure.take();
        self.wake();
    }

    fn update(&self, service: Name, seen: ObservedInstances) {
        let instances = seen.instances.as_deref();
        let problems =
            self.outgoing.map(|it| it.planner.borrow_mut().on_source(&service, instances));
        self.set_problems(&service, &seen, problems.unwrap_or_default());
        if let Some(direction) = self.incoming {
            direction.planner.borrow_mut().on_target(&service, seen.instances);
        }
        self.wake();
    }
}
