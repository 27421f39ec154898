//! `appconfig publish -rollout`: gives a release to more and more addresses through one grey rule, and
//! ends the rule if the release harms them. The servers store nothing but that rule.
//!
//! | module | contents |
//! |---|---|
//! | `options` | the flags |
//! | `plan` | matches clients with instances, chooses addresses, and refuses unsafe starts (no I/O) |
//! | `core` | decides when to widen, promote or end the rule (no I/O) |
//! | `exposed` | finds harm in the clients and instances that have the release (no I/O) |
//! | `tally` | counts the failures of each probe and of the command (no I/O) |
//! | `stopwatch` | measures for how long a sample has really run |
//! | `cluster` | the requests to the agent |
//! | `judges` | the probes and the command |
//! | `report` | the output |

mod cluster;
mod core;
mod exposed;
mod judges;
mod options;
mod plan;
mod report;
#[cfg(test)]
mod simulation;
mod stopwatch;
mod tally;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use archives::FileName;
use cmdline::signals::Signals;
use cmdline::{CommandResult, Failure, out};
use model::appconfig::rollout::RULE_PREFIX;
use reqwest::{Method, StatusCode};
use rt::{Clock, Rng};

use self::cluster::{RESPONSE_TIME_MAX, RolloutCluster};
use self::core::{
    Rollout, RolloutAction, RolloutEvent, RolloutOutcome, RolloutRule, RolloutStatus,
};
use self::judges::Judges;
pub(super) use self::options::{FLAGS, RolloutOptions};
use self::plan::{ClusterView, Host, Reach, RolloutPlan, some_of};
use self::report::ProgressLines;
use super::api::{self, AppConfigApi};
use super::arguments::ContentArgument;
use super::publication::PublicationEffect;
use super::subscribers::{LOOK_PAUSE, SettledClients, Subscribers};
use super::{approval, confirm, display, files};

/// Pause between two samples.
const SAMPLE_PAUSE: Duration = Duration::from_secs(1);

const STOPPED: &str = "the command was stopped";

/// The content of a rollout.
struct NewContent {
    bytes: Vec<u8>,
    /// The name under which its problems are shown.
    label: String,
    /// The revision of the draft that it stems from, if any.
    draft: Option<u64>,
}

impl NewContent {
    fn of(content: &ContentArgument, file: &FileName) -> Self {
        Self { bytes: content.bytes.clone(), label: content.label(file), draft: None }
    }
}

/// Rolls out a content, or else the draft.
pub(super) fn run(
    api: &mut AppConfigApi,
    file: &FileName,
    content: Option<&ContentArgument>,
    options: &RolloutOptions,
) -> CommandResult {
    let content = match content {
        Some(content) => NewContent::of(content, file),
        None => read_draft(api, file)?,
    };
    let Some(mut planned) = PlannedRollout::new(api, file, content, options)? else {
        return Ok(());
    };

    let api = planned.cluster.api;
    if api.given.is("dry-run") {
        return Ok(());
    }
    if super::will_ask(api.given) {
        confirm(api.given, "Start the rollout?")?;
        (planned.view, planned.plan) = make_plan(&planned.cluster, planned.base)?;
    }

    // From here on, a signal ends the rule before it ends the command.
    let mut signals = api.agent.run(async { Signals::listen() })?;
    planned.start(&mut signals, &mut PublicationEffect::default())
}

/// A rollout in one datacenter that the servers would accept, and that has not changed anything yet.
pub(super) struct PlannedRollout<'a> {
    cluster: RolloutCluster<'a>,
    content: NewContent,
    /// The file's release at the start.
    base: u64,
    view: ClusterView,
    plan: RolloutPlan,
}

impl<'a> PlannedRollout<'a> {
    /// Prints the plan. Returns `None` if the file has this content already.
    pub(super) fn of_content(
        api: &'a mut AppConfigApi,
        file: &'a FileName,
        content: &ContentArgument,
        options: &'a RolloutOptions,
    ) -> Result<Option<Self>, Failure> {
        Self::new(api, file, NewContent::of(content, file), options)
    }

    fn new(
        api: &'a mut AppConfigApi,
        file: &'a FileName,
        content: NewContent,
        options: &'a RolloutOptions,
    ) -> Result<Option<Self>, Failure> {
        let base = api.describe(file)?.unwrap_or_default().live_release();
        if !would_change(api, file, &content)? {
            out::line(format!("Nothing changed: {file} stays at release {base}"));
            return Ok(None);
        }

        Subscribers::read_complete(api, file)?;
        api.response_time_max = RESPONSE_TIME_MAX;
        let cluster = RolloutCluster { api, file, options };
        let (view, plan) = make_plan(&cluster, base)?;
        report::print_plan(&file.to_string(), options, &view, &plan);
        Ok(Some(Self { cluster, content, base, view, plan }))
    }

    /// Runs the rollout to its end. Sets `effect` also if it fails.
    pub(super) fn start(
        self,
        signals: &mut Signals,
        effect: &mut PublicationEffect,
    ) -> CommandResult {
        let Self { cluster, content, base, view, mut plan } = self;
        let RolloutCluster { api, file, options } = cluster;

        let judges = Judges::new(options)?;
        let first = plan.steps.swap_remove(0);
        let addresses = Vec::from_iter(first.iter().copied());
        unless_stopped(api, signals, check_health(&judges, &view, &addresses)).ok_or(STOPPED)??;

        let (rule, first_event) = create_rule(&cluster, base, &Reach::Addresses(first), &content)?;
        let mut rollout = Rollout::new(options.clone(), rule.clone(), &view);
        let outcome =
            RolloutDriver { cluster, judges, signals, rule: &rule }.run(&mut rollout, first_event);

        *effect = match outcome {
            RolloutOutcome::Promoted => PublicationEffect::Changed,
            RolloutOutcome::TakenBack(_) => PublicationEffect::Unchanged,
            RolloutOutcome::RuleRemains(_) => PublicationEffect::Uncertain,
        };
        finish(api, file, &rule, &content, outcome, rollout.reach())
    }
}

/// Fails if a signal has asked the command to stop.
pub(super) fn require_no_stop(api: &AppConfigApi, signals: &mut Signals) -> CommandResult {
    Ok(unless_stopped(api, signals, tokio::task::yield_now()).ok_or(STOPPED)?)
}

/// The servers cannot make a rule from a draft, so the command sends its content.
fn read_draft(api: &AppConfigApi, file: &FileName) -> Result<NewContent, Failure> {
    if approval::proposal(api, file)["Delete"] == true {
        return Err("the draft deletes the file, which a rollout cannot do".into());
    }
    let revision = files::confirm_draft(api, file, false)?;
    let response = api.call_file(Method::GET, ("draft", file), &[], None)?;
    if response.status == StatusCode::FORBIDDEN {
        return Err(
            "the token may not read the secret draft; give the same content as @file".into()
        );
    }

    let is_confirmed = response.header("X-Muster-Revision") == Some(&*revision.to_string());
    let format = response.header("X-Muster-Format").map(str::to_owned);
    let bytes = api::body(response)?;
    if !is_confirmed {
        return Err("the draft has just been changed; nothing was published".into());
    }
    if api.describe(file)?.is_some_and(|found| Some(found.format) != format) {
        return Err("a rollout changes only the content, but the draft has another format".into());
    }
    Ok(NewContent { bytes, label: file.to_string(), draft: Some(revision) })
}

/// Lets the servers check permissions, format, `-cas` and approvals, without a change.
fn would_change(
    api: &AppConfigApi,
    file: &FileName,
    content: &NewContent,
) -> Result<bool, Failure> {
    let mut query = api.flags(&["cas", "force"]);
    query.push(("dry-run", ""));
    let response =
        api.call_file(Method::PUT, ("file", file), &query, Some(content.bytes.clone()))?;
    let outcome = api.outcome(response, file, &content.label)?;
    display::warnings(&outcome);
    Ok(outcome["Changed"] == true)
}

fn make_plan(cluster: &RolloutCluster, base: u64) -> Result<(ClusterView, RolloutPlan), Failure> {
    let view = settled_view(cluster, base)?;
    let plan = RolloutPlan::new(cluster.options, &view)
        .map_err(|why| format!("cannot roll out {}: {why}", cluster.file))?;
    Ok((view, plan))
}

/// Waits until each client was counted without a doubt.
fn settled_view(cluster: &RolloutCluster, base: u64) -> Result<ClusterView, Failure> {
    let clock = Clock::system();
    let deadline = clock.now() + cluster.options.timeout;
    let mut settled = SettledClients::default();
    loop {
        let mut view = cluster.view(base)?;
        if view.release != base {
            return Err("the file has just changed; start the rollout again".into());
        }

        let why = match (view.subscribers.gap.take(), settled.on_list(&view.subscribers)) {
            (Some(gap), _) => gap,
            (None, Err(doubts)) => some_of(doubts),
            (None, Ok(clients)) => {
                view.subscribers.clients = clients;
                return Ok(view);
            }
        };
        if clock.now() >= deadline {
            return Err(
                format!("the clients cannot be counted: {why}; nothing was published").into()
            );
        }
        std::thread::sleep(LOOK_PAUSE);
    }
}

/// Fails if the judges object before anything has changed. They could then not show harm.
async fn check_health(judges: &Judges<'_>, view: &ClusterView, first: &[IpAddr]) -> CommandResult {
    let hosts = view.hosts();
    let instances = hosts.values().flat_map(Host::healthy_instances);
    let instances: Vec<SocketAddr> = instances.map(|instance| instance.address).collect();

    let verdicts = judges.verdicts(&instances, first).await;
    let failures = Vec::from_iter(verdicts.into_iter().filter_map(|verdict| verdict.failure));
    match failures.is_empty() {
        true => Ok(()),
        false => {
            Err(format!("nothing was published, because this fails already: {}", some_of(failures))
                .into())
        }
    }
}

/// Returns the rule and the first event. If it is unknown whether the rule exists, that event ends it.
fn create_rule(
    cluster: &RolloutCluster,
    base: u64,
    reach: &Reach,
    content: &NewContent,
) -> Result<(RolloutRule, RolloutEvent), Failure> {
    // With a fixed id, a second rollout would replace the content of this one.
    let id = format!("{RULE_PREFIX}{:08x}", Rng::from_os().u64() >> 32);
    let response = cluster.create_rule(&id, reach, &content.bytes);
    let is_refused = response.as_ref().is_ok_and(api::is_refusal);

    match response.and_then(|response| cluster.api.outcome(response, cluster.file, &content.label))
    {
        Ok(outcome) => {
            let release = outcome["Release"].as_u64().unwrap_or(0);
            out::line(format!("Rule {id} has release {release}"));
            Ok((RolloutRule { id, release, base }, RolloutEvent::Written))
        }
        Err(error) if is_refused => Err(error),
        Err(error) => {
            let why = format!("the rule could not be created: {}", error.into_text());
            Ok((RolloutRule { id, release: 0, base }, RolloutEvent::Stopped(why)))
        }
    }
}

/// Carries out the actions of the core.
struct RolloutDriver<'a> {
    cluster: RolloutCluster<'a>,
    judges: Judges<'a>,
    signals: &'a mut Signals,
    rule: &'a RolloutRule,
}

impl RolloutDriver<'_> {
    fn run(mut self, rollout: &mut Rollout, mut event: RolloutEvent) -> RolloutOutcome {
        let clock = Clock::system();
        let start = clock.now();
        let mut lines = ProgressLines::default();
        loop {
            let now = clock.now() - start;
            let action = rollout.on_event(event, now);
            lines.show(rollout, self.cluster.options.hold, now);

            event = match action {
                RolloutAction::Sample => self.sample(rollout),
                RolloutAction::Widen(reach) => self.cluster.widen(self.rule, &reach),
                RolloutAction::Promote => self.cluster.promote(self.rule),
                RolloutAction::EndRule => self.cluster.end_rule(self.rule),
                RolloutAction::Finish(outcome) => return outcome,
            };
        }
    }

    fn sample(&mut self, rollout: &Rollout) -> RolloutEvent {
        let judging = async {
            tokio::time::sleep(SAMPLE_PAUSE).await;
            match rollout.status() {
                RolloutStatus::Ending(_) => Vec::new(),
                _ => self.judges.verdicts(&rollout.watched_instances(), &rollout.exposed()).await,
            }
        };
        let stopped = || RolloutEvent::Stopped(STOPPED.to_owned());
        let judging = stopwatch::without_gaps(judging);
        let Some((verdicts, watched)) = unless_stopped(self.cluster.api, self.signals, judging)
        else {
            return stopped();
        };
        let view = self.cluster.view(self.rule.base).map_err(Failure::into_text);

        // A signal that has arrived during the requests must prevent the next step.
        let sampled = async { RolloutEvent::Sampled { view, verdicts, watched } };
        unless_stopped(self.cluster.api, self.signals, sampled).unwrap_or_else(stopped)
    }
}

/// Runs `work`. Returns `None` if a signal has asked the command to stop, before or meanwhile.
fn unless_stopped<T>(
    api: &AppConfigApi,
    signals: &mut Signals,
    work: impl Future<Output = T>,
) -> Option<T> {
    api.agent.run(async {
        tokio::select! {
            biased;
            () = signals.stop() => None,
            result = work => Some(result),
        }
    })
}

/// Says what has happened, and why.
fn finish(
    api: &AppConfigApi,
    file: &FileName,
    rule: &RolloutRule,
    content: &NewContent,
    outcome: RolloutOutcome,
    reach: &Reach,
) -> CommandResult {
    let reached = report::describe(reach);
    match outcome {
        RolloutOutcome::Promoted => {
            // Approvals have used up the draft. Otherwise it stays, unless it is dropped here.
            if let Some(revision) = content.draft {
                let query = [("cas", &*revision.to_string())];
                let _ = api.call_file(Method::DELETE, ("draft", file), &query, None);
            }
            out::line(format!(
                "Published {file} for all clients, with the content of release {}",
                rule.release
            ));
            Ok(())
        }
        RolloutOutcome::TakenBack(why) => {
            if rule.release > 0 {
                let command = api.advice(&format!("get -release={}", rule.release), file);
                out::error(format!("The history keeps the content: {command}"));
            }
            Err(format!("the rollout of {file} was taken back from {reached}: {why}").into())
        }
        RolloutOutcome::RuleRemains(why) => {
            let command = api.advice(&format!("grey end -rule={}", rule.id), file);
            out::error(format!("To take the release back: {command}"));
            Err(format!(
                "the rollout of {file} has stopped, but its rule may still reach {reached}: {why}"
            )
            .into())
        }
    }
}
