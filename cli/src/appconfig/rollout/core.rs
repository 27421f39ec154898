//! Decides how a rollout goes on (no I/O). It takes an event with the time since the start, and returns
//! the one thing to do next, whose result is the next event.
//!
//! In doubt, it never widens. Taking a release back only ends a grey rule, so it is always allowed.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use model::appconfig::rollout::RULE_PREFIX;

use super::exposed::ExposedHosts;
use super::options::RolloutOptions;
use super::plan::{ClusterView, Reach, host_address, next_reach, some_of};
use super::tally::{FailureTally, Verdict};
use crate::appconfig::subscribers::{ClientState, SettledClients, Subscriber};

/// Number of bad samples in a row that end a rollout, and of good ones that a step needs at least.
pub(super) const SAMPLES_NEEDED: u32 = 3;

/// Longest time in one step for which the cluster may give no usable answers. The attempts to end the
/// rule get the same time.
pub(super) const OUTAGE_MAX: Duration = Duration::from_secs(600);

/// What has happened.
#[derive(Debug, Clone)]
pub(super) enum RolloutEvent {
    /// The result of [`RolloutAction::Sample`].
    Sampled {
        /// The state of the cluster, or why it is unknown.
        view: Result<ClusterView, String>,
        /// The results of the probes and of the command.
        verdicts: Vec<Verdict>,
        /// The time for which the sample has run, with its pause and without any gaps.
        watched: Duration,
    },
    /// The requested write has succeeded.
    Written,
    /// The servers have refused it for this reason.
    Refused(String),
    /// It has failed for this reason, and may or may not have taken effect.
    Unanswered(String),
    /// The rollout must end for this reason, such as a signal.
    Stopped(String),
}

/// What the driver must do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RolloutAction {
    /// Pause, and then look at the cluster and run the probes.
    Sample,
    /// Change the conditions of the rule, without sending its content.
    Widen(Reach),
    /// Publish the rule's content, if the file's release is still the one from the start.
    Promote,
    EndRule,
    Finish(RolloutOutcome),
}

/// How a rollout has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RolloutOutcome {
    Promoted,
    /// The rule has ended, for this reason.
    TakenBack(String),
    /// The rule may still give its release to clients, for this reason.
    RuleRemains(String),
}

/// The present state, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RolloutStatus {
    /// This many clients lack the release.
    Delivering(usize),
    /// The step has been watched for this long.
    Holding(Duration),
    /// The last sample was bad, for this reason.
    Doubtful(String),
    /// The clock stands still, for this reason.
    Paused(String),
    /// The rule is being ended, for this reason.
    Ending(String),
}

/// The grey rule of a rollout.
#[derive(Debug, Clone)]
pub(super) struct RolloutRule {
    pub(super) id: String,
    /// The grey release.
    pub(super) release: u64,
    /// The file's release at the start.
    pub(super) base: u64,
}

/// The progress of one step.
#[derive(Debug, Default)]
struct StepProgress {
    /// Whether the rule certainly has the conditions of this step.
    is_written: bool,
    is_delivered: bool,
    delivering: Duration,
    held: Duration,
    paused: Duration,
    /// The time for which a doubt about clients has lasted.
    doubting: Duration,
    good_samples: u32,
    bad_samples: u32,
    tally: FailureTally,
    /// The clients since the end of the hold.
    settled: SettledClients,
}

#[derive(Debug)]
pub(super) struct Rollout {
    options: RolloutOptions,
    rule: RolloutRule,
    reach: Reach,
    /// Position of the next step in the options.
    next_step: usize,
    progress: StepProgress,
    exposed: ExposedHosts,
    /// The other hosts at the beginning of this step.
    spared: BTreeSet<IpAddr>,
    /// The time of the last sample, and whether it was complete.
    last_sample: (Duration, bool),
    /// The last write that was requested.
    requested: RolloutAction,
    /// Why the servers have refused it. The next sample may show a better explanation.
    refusal: Option<String>,
    /// Why and since when the rule is being ended.
    ending: Option<(String, Duration)>,
    status: RolloutStatus,
}

impl Rollout {
    /// Begins with the first step of the plan for `view`, whose rule has been created.
    pub(super) fn new(options: RolloutOptions, rule: RolloutRule, view: &ClusterView) -> Self {
        let mut rollout = Self {
            options,
            rule,
            reach: Reach::All,
            next_step: 0,
            progress: StepProgress::default(),
            exposed: ExposedHosts::default(),
            spared: BTreeSet::new(),
            last_sample: (Duration::ZERO, true),
            requested: RolloutAction::Sample,
            refusal: None,
            ending: None,
            status: RolloutStatus::Delivering(0),
        };
        rollout.begin_step(view);
        rollout.progress.is_written = true;
        rollout
    }

    pub(super) fn status(&self) -> &RolloutStatus {
        &self.status
    }

    pub(super) fn reach(&self) -> &Reach {
        &self.reach
    }

    /// Returns the addresses that have or may have the release.
    pub(super) fn exposed(&self) -> Vec<IpAddr> {
        self.exposed.addresses().collect()
    }

    /// Returns the instances to probe.
    pub(super) fn watched_instances(&self) -> Vec<SocketAddr> {
        self.exposed.instances().collect()
    }

    pub(super) fn on_event(&mut self, event: RolloutEvent, now: Duration) -> RolloutAction {
        let action = match event {
            _ if self.ending.is_some() => self.on_event_while_ending(event, now),
            RolloutEvent::Sampled { view, verdicts, watched } => {
                self.on_sample(view, verdicts, watched, now)
            }
            RolloutEvent::Written if self.requested == RolloutAction::Promote => {
                RolloutAction::Finish(RolloutOutcome::Promoted)
            }
            RolloutEvent::Written => {
                self.progress.is_written = true;
                RolloutAction::Sample
            }
            RolloutEvent::Refused(why) => {
                self.refusal = Some(why);
                RolloutAction::Sample
            }
            RolloutEvent::Unanswered(why) => {
                self.last_sample.1 = false;
                self.status = RolloutStatus::Paused(why);
                RolloutAction::Sample
            }
            RolloutEvent::Stopped(why) => self.end(why, now),
        };
        if action != RolloutAction::Sample {
            self.requested = action.clone();
        }
        action
    }

    fn on_sample(
        &mut self,
        view: Result<ClusterView, String>,
        verdicts: Vec<Verdict>,
        watched: Duration,
        now: Duration,
    ) -> RolloutAction {
        if let Some(action) = view.as_ref().ok().and_then(|view| self.on_changed_file(view, now)) {
            return action;
        }
        if let Some(why) = self.refusal.take() {
            return self.end(format!("the servers have refused the next step: {why}"), now);
        }

        // Successes with the old content would hide a part of the failures.
        let is_delivered = self.progress.is_delivered;
        let counted = verdicts.iter().filter(|verdict| is_delivered || verdict.failure.is_some());
        counted.for_each(|verdict| self.progress.tally.record(verdict));
        let mut failures = Vec::from_iter(verdicts.into_iter().filter_map(|it| it.failure));

        // An absence proves nothing in an incomplete list, but a failed probe always counts.
        let view = view.and_then(|view| match &view.subscribers.gap {
            None => Ok(view),
            Some(gap) => Err(format!("the list of clients is incomplete: {gap}")),
        });
        let signs = self.exposed.on_view(view.as_ref().ok());
        failures.extend(signs.harm);
        let refusing = view.iter().flat_map(|view| self.reached_clients(view));
        failures.extend(refusing.filter(|it| !it.error.is_empty()).map(Subscriber::shortfall));

        let watched = self.advance_clock(now, watched, view.is_ok());
        if is_delivered && signs.doubts.is_empty() {
            self.progress.held += watched;
        }

        if !failures.is_empty() {
            return self.on_bad_sample(some_of(failures), view.as_ref().ok(), now);
        }
        self.progress.bad_samples = 0;
        if self.progress.paused >= OUTAGE_MAX {
            return self
                .end("the cluster has given no usable answer for 10 minutes".to_owned(), now);
        }
        match view {
            Ok(_) if !signs.doubts.is_empty() => self.on_doubt(signs.doubts, watched, now),
            Ok(view) => self.on_good_sample(view, watched, now),
            Err(why) => {
                self.status = RolloutStatus::Paused(why);
                RolloutAction::Sample
            }
        }
    }

    /// Returns the time for which a sample has watched, or none of it unless it and the last one are complete.
    fn advance_clock(&mut self, now: Duration, watched: Duration, is_complete: bool) -> Duration {
        let (before, was_complete) = std::mem::replace(&mut self.last_sample, (now, is_complete));
        if was_complete && is_complete {
            return watched;
        }
        self.progress.paused += now.saturating_sub(before);
        Duration::ZERO
    }

    /// Reacts to the changes that others have made to the file and its rules.
    fn on_changed_file(&mut self, view: &ClusterView, now: Duration) -> Option<RolloutAction> {
        let RolloutRule { id, release, base } = &self.rule;
        let own = view.rules.iter().find(|(other, _)| other == id);
        let mut rules = view.rules.iter();
        let earlier = rules.find(|(other, its)| other.starts_with(RULE_PREFIX) && its < release);

        let published = || format!("release {} was published meanwhile", view.release);
        let outcome = match (own, earlier) {
            (None, _) if view.release != *base => self.without_rule(view, published()),
            (None, _) => self.without_rule(view, format!("rule {id} was ended by another command")),
            (Some((_, other)), _) if other != release => RolloutOutcome::RuleRemains(format!(
                "another command has given rule {id} the content of release {other}"
            )),
            // The servers end the rule too, unless the publication came just before it.
            _ if view.release != *base => return Some(self.end(published(), now)),
            (_, Some((other, _))) => {
                return Some(
                    self.end(format!("the rollout with rule {other} has begun earlier"), now),
                );
            }
            _ => return None,
        };
        Some(RolloutAction::Finish(outcome))
    }

    fn without_rule(&self, view: &ClusterView, why: String) -> RolloutOutcome {
        match view.promoted_from == Some(self.rule.release) {
            true => RolloutOutcome::Promoted,
            false => RolloutOutcome::TakenBack(why),
        }
    }

    /// Returns the clients that the rule selects.
    fn reached_clients<'a>(
        &'a self,
        view: &'a ClusterView,
    ) -> impl Iterator<Item = &'a Subscriber> {
        view.subscribers.clients.iter().filter(|client| match &self.reach {
            Reach::All => true,
            Reach::Addresses(chosen) => host_address(client).is_some_and(|it| chosen.contains(&it)),
        })
    }

    fn on_bad_sample(
        &mut self,
        why: String,
        view: Option<&ClusterView>,
        now: Duration,
    ) -> RolloutAction {
        self.progress.bad_samples += 1;
        if self.progress.bad_samples < SAMPLES_NEEDED {
            self.status = RolloutStatus::Doubtful(why);
            return RolloutAction::Sample;
        }

        let hosts = view.map(ClusterView::hosts);
        let is_gone =
            |address: &&IpAddr| hosts.as_ref().is_some_and(|it| !it.contains_key(address));
        let others = some_of(self.spared.iter().filter(is_gone));
        if others.is_empty() {
            return self.end(why, now);
        }
        let remark = "have vanished too, without the release, so the cause may be a deployment";
        self.end(format!("{why}; the clients at {others} {remark}"), now)
    }

    /// Waits while the list cannot tell a client that moves from one that has crashed or is new.
    fn on_doubt(&mut self, doubts: Vec<String>, watched: Duration, now: Duration) -> RolloutAction {
        let why = some_of(doubts);
        self.progress.doubting += watched;
        if self.progress.doubting >= self.options.timeout {
            return self.end(format!("a doubt has not ended in time: {why}"), now);
        }
        self.status = RolloutStatus::Paused(why);
        RolloutAction::Sample
    }

    fn on_good_sample(
        &mut self,
        mut view: ClusterView,
        watched: Duration,
        now: Duration,
    ) -> RolloutAction {
        if !self.progress.is_written {
            return RolloutAction::Widen(self.reach.clone());
        }
        if !self.progress.is_delivered {
            self.progress.doubting = Duration::ZERO;
            return self.on_delivery(&view, watched, now);
        }

        self.progress.good_samples += 1;
        self.status = RolloutStatus::Holding(self.progress.held);
        if self.progress.held < self.options.hold || self.progress.good_samples < SAMPLES_NEEDED {
            self.progress.doubting = Duration::ZERO;
            return RolloutAction::Sample;
        }

        let objections = self.progress.tally.objections();
        if !objections.is_empty() {
            return self.end(some_of(objections), now);
        }
        // A client in doubt may have crashed, and would give the next step a wrong baseline.
        view.subscribers.clients = match self.progress.settled.on_list(&view.subscribers) {
            Ok(clients) => clients,
            Err(doubts) => return self.on_doubt(doubts, watched, now),
        };

        if self.reach == Reach::All {
            return RolloutAction::Promote;
        }
        self.begin_step(&view);
        RolloutAction::Widen(self.reach.clone())
    }

    /// Waits for the clients of this step to receive the release.
    fn on_delivery(
        &mut self,
        view: &ClusterView,
        elapsed: Duration,
        now: Duration,
    ) -> RolloutAction {
        let has_release =
            |it: &Subscriber| it.state == ClientState::Current && it.rule == self.rule.id;
        let lacking: Vec<_> = self
            .reached_clients(view)
            .filter(|it| !has_release(it))
            .map(Subscriber::shortfall)
            .collect();
        // If all clients have vanished, none lacks the release, but none has it either.
        let is_delivered = lacking.is_empty() && self.reached_clients(view).next().is_some();

        self.progress.is_delivered = is_delivered;
        self.progress.delivering += elapsed;
        self.status = match is_delivered {
            true => RolloutStatus::Holding(Duration::ZERO),
            false => RolloutStatus::Delivering(lacking.len()),
        };
        if !is_delivered && self.progress.delivering >= self.options.timeout {
            return self
                .end(format!("the release has not arrived in time: {}", some_of(lacking)), now);
        }
        RolloutAction::Sample
    }

    /// Chooses the addresses of the next step among the present ones, and notes what they have.
    fn begin_step(&mut self, view: &ClusterView) {
        let reached = self.exposed.addresses().collect();
        self.reach = next_reach(&self.options, view, &reached, &mut self.next_step);
        self.progress = StepProgress::default();
        self.spared.clear();

        let mut clients = 0;
        for (address, host) in view.hosts() {
            if matches!(&self.reach, Reach::Addresses(chosen) if !chosen.contains(&address)) {
                self.spared.insert(address);
            } else if !reached.contains(&address) {
                self.exposed.add(address, &host);
                clients += host.clients.len();
            }
        }
        self.status = RolloutStatus::Delivering(clients);
    }

    fn end(&mut self, why: String, now: Duration) -> RolloutAction {
        self.status = RolloutStatus::Ending(why.clone());
        self.ending = Some((why, now));
        RolloutAction::EndRule
    }

    /// Repeats the request to end the rule until the rule is gone.
    fn on_event_while_ending(&self, event: RolloutEvent, now: Duration) -> RolloutAction {
        let (why, since) = self.ending.clone().unwrap_or_default();
        let has_rule = |view: &ClusterView| view.rules.iter().any(|(id, _)| *id == self.rule.id);
        let outcome = match event {
            RolloutEvent::Written => RolloutOutcome::TakenBack(why),
            RolloutEvent::Sampled { view: Ok(view), .. } if !has_rule(&view) => {
                self.without_rule(&view, why)
            }
            RolloutEvent::Sampled { .. } => return RolloutAction::EndRule,
            RolloutEvent::Refused(error) | RolloutEvent::Unanswered(error) => {
                if now < since + OUTAGE_MAX {
                    return RolloutAction::Sample;
                }
                RolloutOutcome::RuleRemains(format!("{why}; the rule cannot be ended: {error}"))
            }
            RolloutEvent::Stopped(_) => RolloutOutcome::RuleRemains(why),
        };
        RolloutAction::Finish(outcome)
    }
}
