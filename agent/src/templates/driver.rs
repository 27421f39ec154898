//! The task that renders the templates of the agent, and runs their commands.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::acl::Authorizer;
use cluster::appconfig::FileSubscribers;
use cluster::view::View;
use model::acl::AgentTokens;
use model::appconfig::AppClient;
use rt::{Clock, ProblemHandle, Tasks};
use template::{DataRequest, HostFacts, Inputs, RenderOutcome, Rendering};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::follow::ReadFollower;
use super::install::{self, AddressVariables, CommandRun, FileInstallOptions};
use super::listing::{NOT_RENDERED, TemplateListing};
use super::program::CommandParent;
use super::schedule::RenderSchedule;
use super::status::{LastCommand, TemplateState, TemplateStatus, TemplateStatuses};
use super::vault::VaultSession;
use crate::config::{Config, HttpListen, ReloadCommand, ReloadableSettings};
use crate::leaves::Leaves;
use crate::problems;

/// Time after which a rendering is stopped.
pub const RENDER_TIME_MAX: Duration = Duration::from_secs(10);

/// Most renderings in a row that find new reads. Each level of reads that depend on other reads
/// needs one.
pub const PASSES_MAX: u32 = 64;

/// Most reads of all templates together. Each can keep a request open at a server.
const READS_MAX: usize = 8_192;

/// Templates that are due within this time belong to the same round. One change can reach them at
/// slightly different times.
const ROUND_SLACK: Duration = Duration::from_millis(10);

/// The parts of the agent that templates need.
pub(crate) struct TemplateDependencies {
    pub(crate) config: Arc<Config>,
    pub(crate) settings: watch::Receiver<Arc<ReloadableSettings>>,
    pub(crate) tokens: watch::Receiver<AgentTokens>,
    pub(crate) view: Arc<View>,
    pub(crate) leaves: Arc<Leaves>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) subscribers: Arc<FileSubscribers>,
    pub(crate) clock: Clock,
    /// True while the catalog lacks this node only because its agent stops or starts.
    pub(crate) is_paused: watch::Receiver<bool>,
}

/// Starts the task. It begins again with each reload of the settings, and with each new token.
pub(crate) fn start(sources: TemplateDependencies, tasks: &Tasks) -> TemplateStatuses {
    let statuses = TemplateStatuses::default();
    let mut driver = Driver {
        vault: Arc::new(VaultSession::new(None, sources.clock.clone(), tasks)),
        sources,
        tasks: tasks.clone(),
        statuses: statuses.clone(),
        wake: Arc::default(),
        host: Arc::default(),
        addresses: Vec::new(),
        templates: Vec::new(),
    };
    driver.load();
    tasks.spawn_until_stop("templates", driver.run());
    statuses
}

struct Driver {
    sources: TemplateDependencies,
    tasks: Tasks,
    statuses: TemplateStatuses,
    /// Notified when a template becomes due earlier than before.
    wake: Arc<Notify>,
    host: Arc<HostFacts>,
    addresses: AddressVariables,
    vault: Arc<VaultSession>,
    templates: Vec<RunningTemplate>,
}

struct RunningTemplate {
    status: TemplateStatus,
    problem: ProblemHandle,
    schedule: Arc<Mutex<RenderSchedule>>,
    follower: Arc<ReadFollower>,
    listing: TemplateListing,
    /// The reads that are followed. Dropping a guard ends its task.
    reads: HashMap<DataRequest, DropGuard>,
    /// Ends the task that looks for changes of the file by other programs.
    file_watch: Option<DropGuard>,
    /// Renderings in a row that have lacked answers.
    passes: u32,
    /// Whether the file may contain a secret, which the output of commands could quote.
    is_secret: bool,
}

/// The result of one template's turn in a round, before its reload command.
struct Turn {
    index: usize,
    state: TemplateState,
    needs_reload: bool,
    /// Whether the failure can pass without a change of the data.
    needs_retry: bool,
    /// Whether the template has produced an output.
    is_rendered: bool,
}

impl Turn {
    /// Records the failure of a step, which is `check`, `write`, `reload` or `render`.
    fn fail(&mut self, step: &'static str, cause: String, needs_retry: bool) {
        metrics::counter!("muster.template.failures", "step" => step).increment(1);
        (self.state, self.needs_retry) = (TemplateState::Failed(cause), needs_retry);
    }
}

impl Driver {
    async fn run(mut self) {
        loop {
            let deadline = self.templates.iter().filter_map(RunningTemplate::deadline).min();
            let deadline = deadline.filter(|_| !*self.sources.is_paused.borrow());
            let now = self.sources.clock.now();
            let is_due = deadline.is_some_and(|deadline| deadline <= now);
            let timer = self.sources.clock.sleep_until(deadline.unwrap_or(now));
            tokio::select! {
                biased;
                Ok(()) = self.sources.settings.changed() => self.load(),
                Ok(()) = self.sources.tokens.changed() => self.load(),
                Ok(()) = self.sources.is_paused.changed() => {}
                () = std::future::ready(()), if is_due => self.round().await,
                () = self.wake.notified() => {}
                () = timer, if deadline.is_some() => {}
            }
        }
    }

    /// Replaces all templates by those of the current settings. They are due at once.
    fn load(&mut self) {
        let TemplateDependencies {
            config,
            settings,
            tokens,
            view,
            leaves,
            authorizer,
            subscribers,
            clock,
            ..
        } = &mut self.sources;
        let settings = Arc::clone(&settings.borrow_and_update());
        let default_token = tokens.borrow_and_update().default.clone();
        let client = AppClient {
            id: config.node_name.as_str().into(),
            node: config.node_name.as_str().into(),
            address: Some(config.advertise),
            labels: settings
                .node_meta
                .iter()
                .map(|(name, value)| (name.as_str().into(), value.as_str().into()))
                .collect(),
            ..AppClient::default()
        };
        let vault = settings.templates.vault.as_ref();
        if !self.vault.reload(vault) {
            self.vault = Arc::new(VaultSession::new(vault.cloned(), clock.clone(), &self.tasks));
        }
        let start = |status: TemplateStatus| RunningTemplate {
            problem: problems::TEMPLATE.handle(),
            schedule: Arc::new(Mutex::new(RenderSchedule::new(
                status.definition.wait,
                clock.now(),
            ))),
            follower: Arc::new(ReadFollower {
                view: Arc::clone(view),
                leaves: Arc::clone(leaves),
                authorizer: Arc::clone(authorizer),
                token: status.definition.token.as_ref().unwrap_or(&default_token).0.clone(),
                token_chooses_namespace: config.acl.enabled
                    && status.definition.token.as_ref().is_some_and(|it| !it.0.is_empty()),
                vault: Arc::clone(&self.vault),
                file: status.definition.destination.path.clone(),
                client: client.clone(),
                translates_addresses: config.federation.translate_wan_addrs,
            }),
            listing: TemplateListing::new(subscribers, &client),
            reads: HashMap::new(),
            file_watch: None,
            passes: 0,
            is_secret: false,
            status,
        };
        self.templates =
            self.statuses.reset(&settings.templates.definitions).into_iter().map(start).collect();
        self.host = Arc::clone(&settings.templates.host);
        let inherited = self.host.environment.get("CONSUL_HTTP_ADDR").cloned();
        let address = inherited.or_else(|| http_address(config));
        self.addresses = address.map(|it| ("CONSUL_HTTP_ADDR", it)).into_iter().collect();
        self.addresses.extend(vault.into_iter().flat_map(|vault| vault.variables.clone()));
    }

    /// Renders each template that is due, and then runs their reload commands. Equal commands run
    /// once.
    async fn round(&mut self) {
        let mut turns: Vec<Turn> = Vec::new();
        let mut has_had_turn = vec![false; self.templates.len()];
        loop {
            let limit = self.sources.clock.now() + ROUND_SLACK;
            let is_due = |index: &usize| {
                !has_had_turn[*index]
                    && self.templates[*index].deadline().is_some_and(|at| at <= limit)
            };
            let Some(index) = (0..self.templates.len()).find(is_due) else { break };
            if let Some(turn) = self.turn(index).await {
                has_had_turn[index] = true;
                turns.push(turn);
            }
        }
        let mut runs: Vec<(ReloadCommand, CommandRun)> = Vec::new();
        // A command that several templates share could quote the file of any of them.
        let hides_output =
            turns.iter().any(|turn| turn.needs_reload && self.templates[turn.index].is_secret);
        // Templates without a reload do not wait for those of the others.
        turns.sort_by_key(|turn| turn.needs_reload);
        for mut turn in turns {
            let definition = Arc::clone(&self.templates[turn.index].status.definition);
            if let Some(command) = definition.reload.as_ref().filter(|_| turn.needs_reload) {
                let is_equal = |other: &ReloadCommand| {
                    other.words == command.words && other.environment == command.environment
                };
                let run = match runs.iter().find(|(other, _)| is_equal(other)) {
                    Some((_, run)) => run.clone(),
                    None => {
                        metrics::counter!("muster.template.reloads").increment(1);
                        let run =
                            install::run_reload(command, &self.addresses, CommandParent::Agent)
                                .await;
                        runs.push((command.clone(), run.clone()));
                        run
                    }
                };
                if self.record_command(&mut turn, "reload", run, hides_output)
                    && let Err(cause) = install::finish_reload(&definition).await
                {
                    turn.fail("write", cause, false);
                }
            }
            self.watch_file(turn.index).await;
            self.finish(turn);
        }
    }

    /// Makes a template due when its file differs from what it is now. Rendering at intervals instead
    /// would repeat the reload of each template that prints the time, or whose command moves the file.
    async fn watch_file(&mut self, index: usize) {
        let template = &mut self.templates[index];
        let definition = Arc::clone(&template.status.definition);
        let stamp = install::stamp(&definition).await;
        let end = CancellationToken::new();
        template.file_watch = Some(end.clone().drop_guard());
        let (schedule, wake) = (Arc::clone(&template.schedule), Arc::clone(&self.wake));
        let clock = self.sources.clock.clone();
        self.tasks.spawn_until_stop("template-file", async move {
            let watch = async {
                loop {
                    tokio::time::sleep(definition.interval).await;
                    if install::stamp(&definition).await != stamp {
                        break;
                    }
                }
                rt::lock(&schedule).on_file_changed(clock.now());
                wake.notify_one();
            };
            end.run_until_cancelled(watch).await;
        });
    }

    /// Renders a template, and installs its file. Returns `None` if it needs further answers first.
    async fn turn(&mut self, index: usize) -> Option<Turn> {
        let mut turn = Turn {
            index,
            state: TemplateState::Current,
            needs_reload: false,
            needs_retry: false,
            is_rendered: false,
        };
        self.templates[index].file_watch = None;
        if let Some(cause) = &self.templates[index].status.definition.load_error {
            rt::lock(&self.templates[index].schedule).begin_rendering();
            turn.fail("render", cause.clone(), false);
            return Some(turn);
        }
        let outcome = self.render(index).await.and_then(|rendering| {
            if let Some(cause) = &rendering.outdated {
                turn.state = TemplateState::Waiting(cause.to_string());
            }
            self.follow_reads(index, rendering)
        });
        match outcome {
            Ok(RenderOutcome::Unanswered) => return None,
            Ok(RenderOutcome::Done(content)) => {
                turn.is_rendered = true;
                self.install(&mut turn, content).await;
                return Some(turn);
            }
            Ok(RenderOutcome::Waiting(error)) => {
                turn.state = TemplateState::Waiting(error.to_string())
            }
            Ok(RenderOutcome::Failed(error)) => turn.fail("render", error.to_string(), false),
            Err(cause) => turn.fail("render", cause, true),
        }
        // The file stays as it is, but an earlier run may have replaced it.
        turn.needs_reload = install::needs_reload(&self.templates[index].status.definition).await;
        Some(turn)
    }

    async fn render(&mut self, index: usize) -> Result<Rendering, String> {
        let template = &mut self.templates[index];
        let answers = rt::lock(&template.schedule).begin_rendering();
        template.listing.on_rendering(&answers, template.follower.token_chooses_namespace);
        let (definition, host) = (Arc::clone(&template.status.definition), Arc::clone(&self.host));
        let (clock, stop) = (self.sources.clock.clone(), self.tasks.token());
        let rendering = tokio::task::spawn_blocking(move || {
            let end = clock.now() + RENDER_TIME_MAX;
            let is_overdue = || clock.now() > end || stop.is_cancelled();
            definition.template.render(Inputs {
                answers: &answers,
                host: &host,
                now: clock.wall(),
                is_overdue: &is_overdue,
            })
        });
        rendering
            .await
            .map_err(|_| "the rendering has crashed; please report this defect".to_owned())
    }

    /// Begins the new reads of a rendering. If it has had all its answers, ends those that it has not
    /// used.
    fn follow_reads(
        &mut self,
        index: usize,
        rendering: Rendering,
    ) -> Result<RenderOutcome, String> {
        let Rendering { outcome, reads, is_secret, .. } = rendering;
        let all: usize = self.templates.iter().map(|template| template.reads.len()).sum();
        let template = &mut self.templates[index];
        let new: Vec<&DataRequest> = reads
            .iter()
            .map(|(read, _)| read)
            .filter(|read| !template.reads.contains_key(read))
            .collect();
        template.passes = if new.is_empty() { 0 } else { template.passes + 1 };
        let refusal = if template.passes > PASSES_MAX {
            Some(format!("the template still finds new reads after {PASSES_MAX} renderings"))
        } else {
            (all + new.len() > READS_MAX)
                .then(|| format!("all templates together may have at most {READS_MAX} reads"))
        };
        if new.is_empty() || refusal.is_some() {
            template.passes = 0;
            // A file that stays still has its secrets, so their leases must go on.
            let keeps_secrets = refusal.is_none() && !matches!(outcome, RenderOutcome::Done(_));
            template.end_other_reads(&reads, keeps_secrets);
        }
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
        for read in new {
            template.begin_read(read, &self.wake, &self.sources.clock, &self.tasks);
        }
        // Without an output, it is not known whether the files that the template reads are secret.
        let reads_files = reads
            .iter()
            .any(|(read, _)| matches!(read, DataRequest::AppFile { .. } | DataRequest::Leaf(_)));
        let is_unknown = matches!(outcome, RenderOutcome::Waiting(_) | RenderOutcome::Failed(_));
        template.is_secret = is_secret || is_unknown && (reads_files || template.is_secret);
        template.status.needs_servers = reads_files
            || reads.iter().any(|(read, _)| {
                matches!(read, DataRequest::Cluster { .. } | DataRequest::CaRoots)
            });
        template.status.reads = reads.into_iter().map(|(_, label)| label).collect();
        Ok(outcome)
    }

    async fn install(&mut self, turn: &mut Turn, content: Vec<u8>) {
        metrics::counter!("muster.template.renderings").increment(1);
        let RunningTemplate { status, is_secret, .. } = &mut self.templates[turn.index];
        let is_secret = *is_secret;
        status.renderings += 1;
        status.rendered_ms = Some(self.sources.clock.wall_ms());
        let options = FileInstallOptions {
            is_secret,
            runs_commands: true,
            keeps_rejected: false,
            staged_suffix: "new".into(),
            addresses: self.addresses.clone(),
            parent: CommandParent::Agent,
        };
        let installation =
            match install::install(&status.definition, &self.host, content, options).await {
                Ok(installation) => installation,
                Err(cause) => return turn.fail("write", cause, true),
            };
        if installation.is_changed {
            metrics::counter!("muster.template.changes").increment(1);
            tracing::info!(file = %status.definition.destination.path.display(), "template has replaced its file");
            status.changes += 1;
            status.changed_ms = Some(self.sources.clock.wall_ms());
        }
        turn.needs_reload = installation.needs_reload;
        if let Some(run) = installation.check {
            self.record_command(turn, "check", run, is_secret);
        }
    }

    /// Records the run of a command, and returns whether it has succeeded.
    fn record_command(
        &mut self,
        turn: &mut Turn,
        kind: &'static str,
        mut run: CommandRun,
        hides_output: bool,
    ) -> bool {
        if hides_output {
            run.output.clear();
        }
        if let Some(failure) = &run.failure {
            turn.fail(kind, format!("the {kind} command has failed: {failure}"), true);
        }
        let has_succeeded = run.failure.is_none();
        let ended_ms = self.sources.clock.wall_ms();
        self.templates[turn.index].status.last_command = Some(LastCommand { kind, run, ended_ms });
        has_succeeded
    }

    /// Publishes the result of a turn. The log gets only changes of the state.
    fn finish(&mut self, turn: Turn) {
        let RunningTemplate { status, schedule, problem, listing, reads, .. } =
            &mut self.templates[turn.index];
        let error = match &turn.state {
            _ if !turn.is_rendered => Some(NOT_RENDERED),
            TemplateState::Failed(cause) => Some(cause.as_str()),
            _ => None,
        };
        listing.on_finished(error, |read| reads.contains_key(read));

        match turn.needs_retry {
            true => rt::lock(schedule).on_failure(self.sources.clock.now()),
            false => rt::lock(schedule).on_success(),
        }
        let file = status.definition.destination.path.display();
        match (&status.state, &turn.state) {
            (old, new) if old == new => {}
            (_, TemplateState::Failed(error)) => {
                let failed = status
                    .last_command
                    .as_ref()
                    .filter(|last| turn.needs_retry && last.run.failure.is_some());
                let output =
                    failed.map(|last| last.run.output.trim_end()).filter(|text| !text.is_empty());
                tracing::error!(%file, %error, output, "template has failed");
            }
            (_, TemplateState::Waiting(cause)) => {
                tracing::warn!(%file, %cause, "template waits for data")
            }
            (TemplateState::Failed(_), _) => tracing::info!(%file, "template works again"),
            _ => {}
        }
        status.state = turn.state;
        problem.set(status.problem().map(|cause| format!("{file}: {cause}")));
        self.statuses.publish(status);
    }
}

/// Returns the address at which programs on this machine reach the agent's API.
fn http_address(config: &Config) -> Option<String> {
    let scheme = if config.http.is_empty() { "https://" } else { "" };
    Some(match config.http.first().or(config.tls.https.first())? {
        HttpListen::Unix(path) => format!("unix://{}", path.display()),
        HttpListen::Tcp(any) if any.ip().is_unspecified() => {
            let host = if any.is_ipv4() { "127.0.0.1" } else { "[::1]" };
            format!("{scheme}{host}:{}", any.port())
        }
        HttpListen::Tcp(address) => format!("{scheme}{address}"),
    })
}

impl RunningTemplate {
    fn deadline(&self) -> Option<Instant> {
        rt::lock(&self.schedule).deadline()
    }

    fn begin_read(&mut self, read: &DataRequest, wake: &Arc<Notify>, clock: &Clock, tasks: &Tasks) {
        let end = CancellationToken::new();
        self.reads.insert(read.clone(), end.clone().drop_guard());
        rt::lock(&self.schedule).on_read_begun(read.clone());
        let (follower, schedule) = (Arc::clone(&self.follower), Arc::clone(&self.schedule));
        let (read, wake, clock) = (read.clone(), Arc::clone(wake), clock.clone());
        tasks.spawn_until_stop("template-read", async move {
            let report = |answer| {
                if rt::lock(&schedule).on_answer(&read, answer, clock.now()) {
                    wake.notify_one();
                }
            };
            end.run_until_cancelled(follower.follow(&read, &report)).await;
        });
    }

    fn end_other_reads(&mut self, used: &[(DataRequest, String)], keeps_secrets: bool) {
        let used: HashSet<&DataRequest> = used.iter().map(|(read, _)| read).collect();
        let mut schedule = rt::lock(&self.schedule);
        let stays = |read: &DataRequest| {
            used.contains(read) || keeps_secrets && matches!(read, DataRequest::Vault(_))
        };
        for (read, _guard) in self.reads.extract_if(|read, _| !stays(read)) {
            schedule.on_read_ended(&read);
        }
    }
}
