//! Schedules and runs all health checks of the node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{AbortHandle, Abortable};
use futures_util::stream::FuturesUnordered;
use model::Name;
use model::backend::Backend;
use model::row::Status;
use rt::{Clock, Rng};
use tokio::time::Instant;

use super::alias::AliasChecks;
use super::database::DatabaseProber;
use super::dial::Dialer;
use super::docker::DockerProber;
use super::first_runs::FirstRunPauses;
use super::interruptions::{InterruptibleProbes, ProbeKey};
use super::queues::{ProbeFiles, ProbeQueues, ProbeResource, QueueClass, ReadyCheck};
use super::schedule::{CheckSchedule, RunGrid};
use super::stream::TlsVerification;
use super::threshold::CheckThreshold;
use super::{ProbeResult, command, grpc, http, http2, os_service, tcp, udp};
use crate::definition::{CheckDefinition, Probe};
use crate::local::{CheckJob, LocalRegistry, SyncPause};

/// Time between two searches for services that have been critical for too long, as in Consul.
const REAP_INTERVAL: Duration = Duration::from_secs(30);
/// Time between the starts of two successive checks if many have to run at once, as after a start
/// of the agent. With this value, 2,000 checks start each second.
const START_GAP: Duration = Duration::from_micros(500);
/// Maximum time that the agent waits for the first results of its checks before it first writes to
/// the catalog. The time begins when the last check should have started.
const FIRST_RESULTS_WAIT: Duration = Duration::from_secs(1);

/// Time after the start in which an error page does not end the restored healthy status of an HTTP
/// check. Health pages often ask this agent, and report that it was gone.
const START_GRACE: Duration = Duration::from_secs(3);
/// Pause before such a check runs again.
const GRACE_PAUSE: Duration = Duration::from_millis(500);

/// A check that this module runs.
struct ActiveCheck {
    definition: Arc<CheckDefinition>,
    threshold: CheckThreshold,
    output_bytes_max: usize,
    /// See [`http::RequestTemplate::hides_page`].
    hides_page: bool,
    class: QueueClass,
    status: Status,
    first_runs: FirstRunPauses,
    /// End of [`START_GRACE`]; `None` if it does not apply, or once a result has counted.
    grace_end: Option<Instant>,
    /// Time that the last probe took.
    took: Duration,
}

/// Delays the first anti-entropy run after a start until the checks without a restored status have
/// run. Otherwise, the catalog would briefly show healthy services as not passing.
struct FirstResults {
    awaited: BTreeSet<Name>,
    until: Instant,
    _paused: SyncPause,
}

struct Runner {
    local: Arc<LocalRegistry>,
    clock: Clock,
    rng: Rng,
    clients: ProbeClients,
    aliases: AliasChecks,
    schedule: CheckSchedule,
    grid: RunGrid,
    queues: ProbeQueues,
    files: ProbeFiles,
    interruptions: InterruptibleProbes,
    jobs: BTreeMap<Name, ActiveCheck>,
    first_results: Option<FirstResults>,
}

/// The resources that all probes of the node share.
#[derive(Clone)]
struct ProbeClients {
    dialer: Arc<Dialer>,
    http: Arc<http::HttpProber>,
    databases: Arc<DatabaseProber>,
    docker: Arc<DockerProber>,
}

/// Result of a probe that has ended.
struct EndedProbe {
    start: ReadyCheck,
    /// `None` if the probe was interrupted.
    result: Option<ProbeResult>,
    took: Duration,
    /// `None` if the probe could not be interrupted.
    key: Option<ProbeKey>,
}

/// Runs the checks of this node until the future is dropped, which also cancels running probes.
///
/// Checks that exist when this function is called do not wait for their interval before the first
/// run. They were restored from disk or come from configuration files.
///
/// `docker_host` is the address of Docker, as in the variable `DOCKER_HOST`.
pub(crate) fn run(
    local: Arc<LocalRegistry>,
    backend: Arc<dyn Backend>,
    docker_host: &str,
    files: ProbeFiles,
) -> impl Future<Output = ()> + Send + use<> {
    let clock = local.clock().clone();
    let rng = local.rng().clone();
    // Pause anti-entropy here and not in the returned future. Otherwise, anti-entropy could write
    // to the catalog before the future is first polled.
    let (probed, ttl_count) = local.check_kinds();
    let count = u32::try_from(probed).unwrap_or(u32::MAX);
    let first_results = (probed > 0).then(|| FirstResults {
        awaited: BTreeSet::new(),
        until: clock.now() + FIRST_RESULTS_WAIT + START_GAP * count,
        _paused: local.pause(),
    });
    local.update_aliases();
    let dialer = Arc::new(Dialer::default());
    let clients = ProbeClients {
        http: Arc::new(http::HttpProber::new(Arc::clone(&dialer), local.check_tls())),
        databases: Arc::new(DatabaseProber::new(Arc::clone(&dialer))),
        docker: Arc::new(DockerProber::new(Arc::clone(&dialer), docker_host)),
        dialer,
    };
    let mut runner = Runner {
        local: Arc::clone(&local),
        aliases: AliasChecks::new(&local, backend, clock.clone(), rng.clone()),
        clients,
        grid: RunGrid { origin: clock.now() },
        clock,
        rng,
        schedule: CheckSchedule::default(),
        queues: ProbeQueues::new(files.own),
        files,
        interruptions: InterruptibleProbes::default(),
        jobs: BTreeMap::new(),
        first_results,
    };
    async move {
        if probed + ttl_count > 0 {
            let restored = local.touched_checks().await;
            runner.on_touched(restored, true);
            runner.end_delay();
        }
        // Reaping has a timer of its own, and runs concurrently with the checks.
        tokio::join!(runner.run(), reap(&local));
    }
}

/// Periodically deregisters services that have been critical for too long.
async fn reap(local: &LocalRegistry) {
    let mut ticks = tokio::time::interval(REAP_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        local.reap();
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

impl Runner {
    async fn run(&mut self) {
        let local = Arc::clone(&self.local);
        let mut probes = FuturesUnordered::new();
        loop {
            self.queue_due();
            while let Some(start) = self.queues.start() {
                probes.push(self.probe(start));
            }
            let next = self.schedule.next();
            let first_results = self.first_results.as_ref().map(|first| first.until);
            let waiting = self.queues.waiting(QueueClass::INTERRUPTIBLE);
            let interruption = self.interruptions.next(waiting);
            tokio::select! {
                biased;
                touched = local.touched_checks() => self.on_touched(touched, false),
                Some(ended) = probes.next() => self.on_ended(&ended),
                () = until(first_results) => self.release(),
                // This comes after the probes, so that none is interrupted which is about to end.
                () = until(interruption) => self.interruptions.make_room(waiting, self.clock.now()),
                () = until(next) => {}
                () = self.aliases.run() => {}
            }
        }
    }

    /// Schedules the checks that were registered, and drops those that were removed. `restored` is
    /// true if the checks existed when the agent started.
    fn on_touched(&mut self, touched: Vec<(Name, Option<CheckJob>)>, restored: bool) {
        let now = self.clock.now();
        let mut start_at = now;
        for (id, job) in touched {
            self.schedule.forget(&id);
            self.queues.forget(&id);
            self.jobs.remove(&id);
            self.stop_awaiting(&id);
            self.aliases.forget(&id);
            self.clients.databases.forget(&id);
            let Some(job) = job else {
                self.clients.docker.forget(&id);
                continue;
            };
            let CheckJob {
                generation,
                definition,
                source,
                deadline,
                status,
                restored: has_status,
                has_new_target,
            } = job;
            let uses = match &definition.probe {
                Probe::Maintenance | Probe::Container => continue,
                Probe::Alias { .. } => {
                    self.aliases.follow(generation, &definition);
                    continue;
                }
                // A program in a container is a process of this machine, too.
                Probe::Command(_) | Probe::Docker { .. } | Probe::OsService(_) => {
                    ProbeResource::Program
                }
                Probe::Ttl(_)
                | Probe::Tcp { .. }
                | Probe::Tls { .. }
                | Probe::Http { .. }
                | Probe::Udp(_)
                | Probe::Grpc { .. }
                | Probe::Http2Ping { .. }
                | Probe::Database { .. } => ProbeResource::Network,
            };
            // A new check that is not passing runs at once, because clients do not use the service
            // before the check passes. A new check that is passing runs later, because the service
            // may still be starting. The status for another target says nothing about this one.
            let at_once = restored || status != Status::Passing || has_new_target;
            let first = match deadline {
                // A TTL check runs at its deadline. A restored one may have less than a whole TTL
                // left.
                Some(deadline) => deadline,
                None if at_once => {
                    start_at += START_GAP;
                    if restored
                        && !has_status
                        && let Some(first) = &mut self.first_results
                    {
                        first.awaited.insert(Arc::clone(&id));
                    }
                    start_at
                }
                None => now + self.rng.jitter(definition.interval),
            };
            self.schedule.plan(&id, generation, first);
            let mut threshold = CheckThreshold::new(
                definition.success_before_passing,
                definition.failures_before_warning,
                definition.failures_before_critical,
            );
            if has_status {
                threshold = threshold.resumed(status);
            }
            let first_runs = if at_once { FirstRunPauses::new() } else { FirstRunPauses::none() };
            let output_bytes_max = self.local.output_limit(&definition);
            let class = QueueClass { uses, hung: false };
            let has_grace = restored
                && has_status
                && status != Status::Critical
                && matches!(definition.probe, Probe::Http { .. });
            let job = ActiveCheck {
                grace_end: has_grace.then(|| now + START_GRACE),
                definition,
                threshold,
                output_bytes_max,
                hides_page: self.local.is_from_team(source),
                class,
                status,
                first_runs,
                took: Duration::ZERO,
            };
            self.jobs.insert(id, job);
        }
    }

    /// Queues the checks that are due. TTL checks need no probe and are handled here.
    fn queue_due(&mut self) {
        // Read the clock once, so that the loop ends. A check that is scheduled in this loop waits
        // for the next round, however soon it is due.
        let now = self.clock.now();
        while let Some((id, generation)) = self.schedule.pop_due(now) {
            let Some(job) = self.jobs.get(&id) else { continue };
            if !matches!(job.definition.probe, Probe::Ttl(_)) {
                self.queues.push(job.class, id, generation);
            } else if let Some(next) = self.local.ttl_tick(&id, generation) {
                self.schedule.plan(&id, generation, next);
            }
        }
    }

    fn probe(&mut self, start: ReadyCheck) -> impl Future<Output = EndedProbe> + Send + use<> {
        let job = self.jobs.get(&start.id);
        let usual = job.map_or(Duration::ZERO, |job| job.took);
        let (abort, registration) = AbortHandle::new_pair();
        let key = (start.class == QueueClass::INTERRUPTIBLE)
            .then(|| self.interruptions.add(start.generation, self.clock.now(), usual, abort));
        let job =
            job.map(|job| (Arc::clone(&job.definition), job.output_bytes_max, job.hides_page));
        let tls = self.local.check_tls();
        if !Arc::ptr_eq(self.clients.http.tls(), &tls) {
            // A reload has changed the TLS settings.
            let dialer = Arc::clone(&self.clients.dialer);
            self.clients.http = Arc::new(http::HttpProber::new(dialer, tls));
        }
        let (clients, clock) = (self.clients.clone(), self.clock.clone());
        let files = Arc::clone(&self.files.shared);
        async move {
            let Some((definition, limit, hides_page)) = job else {
                return EndedProbe { start, result: None, took: Duration::ZERO, key };
            };
            let _file = files.acquire().await;
            let began = clock.now();
            let probing = clients.probe(&definition, limit, hides_page);
            let result = Abortable::new(probing, registration).await.ok();
            EndedProbe { start, result, took: clock.now() - began, key }
        }
    }

    fn on_ended(&mut self, ended: &EndedProbe) {
        let EndedProbe { start: ReadyCheck { class, id, generation }, result, took, key } = ended;
        self.queues.finish(*class);
        if let Some(key) = key {
            self.interruptions.on_ended(*key);
        }
        if !self.schedule.is_live(id, *generation) {
            return;
        }
        let Some(job) = self.jobs.get_mut(id) else { return };
        let Some(result) = result else {
            job.class.hung = true;
            self.queues.push(job.class, Arc::clone(id), *generation);
            return;
        };
        tracing::debug!(namespace = self.local.logged_namespace(),
            check = %id, status = result.status.as_str(), "health check has run");
        metrics::counter!("checks.run", "status" => result.status.as_str()).increment(1);
        if job.grace_end.is_some_and(|end| self.clock.now() < end) && http::is_error_page(result) {
            self.schedule.plan(id, *generation, self.clock.now() + GRACE_PAUSE);
            return;
        }
        job.grace_end = None;
        if let Some(status) = job.threshold.on_result(job.status, result) {
            job.status = status;
            self.local.check_result(id, *generation, status, &result.output);
        }
        job.class.hung = *took >= job.definition.timeout;
        job.took = *took;
        let interval = job.definition.interval;
        let pause = job.first_runs.pause(job.status, interval, self.rng.unit());
        let due = self.clock.now() + pause;
        // Programs that start together would only compete for the processor.
        let is_grouped = pause == interval && class.uses == ProbeResource::Network;
        let at = if is_grouped { self.grid.nearest(due, interval) } else { due };
        self.schedule.plan(id, *generation, at);
        self.stop_awaiting(id);
    }

    /// Stops waiting for the first result of a check.
    fn stop_awaiting(&mut self, id: &str) {
        if self.first_results.as_mut().is_some_and(|first| first.awaited.remove(id)) {
            self.end_delay();
        }
    }

    /// Lets anti-entropy begin if no more first results are awaited.
    fn end_delay(&mut self) {
        if self.first_results.as_ref().is_some_and(|first| first.awaited.is_empty()) {
            self.release();
        }
    }

    /// Lets anti-entropy write to the catalog.
    fn release(&mut self) {
        // The first results can change alias checks. Update these now, so that the first write to
        // the catalog already contains their new statuses.
        self.aliases.update();
        self.first_results = None;
    }
}

impl ProbeClients {
    async fn probe(
        &self,
        definition: &CheckDefinition,
        limit: usize,
        hides_page: bool,
    ) -> ProbeResult {
        let Self { dialer, http, databases, docker } = self;
        let (id, shared, timeout) = (&definition.check.id, &**http.tls(), definition.timeout);
        match &definition.probe {
            Probe::Tcp { address, .. } => {
                tcp::probe(dialer, shared, address, None, timeout, limit).await
            }
            Probe::Tls { address, tls } => {
                tcp::probe(dialer, shared, address, Some(tls.into()), timeout, limit).await
            }
            Probe::Udp(address) => udp::probe(dialer, address, timeout, limit).await,
            Probe::Http {
                url,
                method,
                headers,
                body,
                disable_redirects,
                tls_skip_verify,
                tls_server_name,
            } => {
                let template = http::RequestTemplate {
                    url,
                    method,
                    headers,
                    body,
                    disable_redirects: *disable_redirects,
                    hides_page,
                    tls: TlsVerification {
                        skip_verify: *tls_skip_verify,
                        server_name: tls_server_name,
                    },
                };
                http.probe(&template, timeout, limit).await
            }
            Probe::Http2Ping { address, tls } => {
                let tls = tls.as_ref().map(TlsVerification::from);
                http2::probe(dialer, shared, address, tls, timeout, limit).await
            }
            Probe::Grpc { target, tls } => {
                let tls = tls.as_ref().map(TlsVerification::from);
                grpc::probe(dialer, shared, target, tls, timeout, limit).await
            }
            Probe::Database { protocol, address } => {
                databases.probe(id, *protocol, address, shared, timeout, limit).await
            }
            Probe::Command(argv) => command::probe(argv, timeout, limit).await,
            Probe::Docker { container, command } => {
                docker.probe(id, container, command, timeout, limit).await
            }
            Probe::OsService(unit) => os_service::probe(unit, timeout, limit).await,
            Probe::Ttl(_) | Probe::Alias { .. } | Probe::Maintenance | Probe::Container => {
                unreachable!("on_touched and queue_due never let these reach a probe")
            }
        }
    }
}

#[cfg(test)]
mod tests;
