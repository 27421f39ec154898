//! Prints the plan, the progress and the end of a rollout.

use std::time::Duration;

use cmdline::out;
use model::text::duration::GoDuration;

use super::core::{Rollout, RolloutStatus, SAMPLES_NEEDED};
use super::options::RolloutOptions;
use super::plan::{ClusterView, Reach, RolloutPlan, some_of};
use super::tally::{FAILURES_NEEDED, TRIES_PER_FAILURE};
use crate::appconfig::display::count;

/// Time after which the status is printed again although its kind is the same.
const REPEAT_AFTER: Duration = Duration::from_secs(10);

pub(super) fn print_plan(
    file: &str,
    options: &RolloutOptions,
    view: &ClusterView,
    plan: &RolloutPlan,
) {
    let hosts = view.hosts();
    let clients = count(view.subscribers.clients.len(), "client");
    out::line(format!("Plan for {file}, with {clients} at {} addresses:", hosts.len()));
    for (number, addresses) in (1..).zip(&plan.steps) {
        let clients = addresses.iter().filter_map(|it| hosts.get(it)).map(|it| it.clients.len());
        out::line(format!(
            "  step {number}: {} at {}",
            count(clients.sum(), "client"),
            some_of(addresses)
        ));
    }
    out::line(format!("  step {}: all clients", plan.steps.len() + 1));

    let judges = [
        options.probe.as_ref().map(|path| format!("GET {path}")),
        options.service.as_ref().map(|service| format!("the health of {service}")),
        options.check.as_ref().map(|_| "the command of -check".to_owned()),
    ];
    let judges: Vec<String> = judges.into_iter().flatten().collect();
    out::line(format!(
        "Each step is held for {}, and judged by {}.",
        shown(options.hold),
        judges.join(" and ")
    ));
    out::line(format!(
        "It fails after {SAMPLES_NEEDED} bad samples in a row, or if one instance's probes or the command fail \
         {FAILURES_NEEDED} times and in {}% of the tries.",
        100 / TRIES_PER_FAILURE
    ));
    out::errors(plan.warnings.iter().map(|warning| format!("warning: {warning}")));
}

/// Prints a line for each step and each change of the status. Lines suit both terminals and logs.
#[derive(Default)]
pub(super) struct ProgressLines {
    steps: usize,
    reach: Option<Reach>,
    /// The last status that was printed, and when.
    printed: Option<(RolloutStatus, Duration)>,
}

impl ProgressLines {
    pub(super) fn show(&mut self, rollout: &Rollout, hold: Duration, now: Duration) {
        if self.reach.as_ref() != Some(rollout.reach()) {
            self.reach = Some(rollout.reach().clone());
            self.steps += 1;
            self.printed = None;
            out::line(format!("Step {}: {}", self.steps, describe(rollout.reach())));
        }

        let status = rollout.status();
        let is_shown = self.printed.as_ref().is_some_and(|(printed, at)| {
            std::mem::discriminant(printed) == std::mem::discriminant(status)
                && now < *at + REPEAT_AFTER
        });
        if is_shown {
            return;
        }
        self.printed = Some((status.clone(), now));
        out::line(match status {
            RolloutStatus::Delivering(clients) => {
                format!("  waiting for {}", count(*clients, "client"))
            }
            RolloutStatus::Holding(held) => {
                format!("  delivered; watched for {} of {}", shown(*held), shown(hold))
            }
            RolloutStatus::Doubtful(why) => format!("  bad sample: {why}"),
            RolloutStatus::Paused(why) => format!("  paused: {why}"),
            RolloutStatus::Ending(_) => {
                format!("  taking the release back from {}", describe(rollout.reach()))
            }
        });
    }
}

pub(super) fn describe(reach: &Reach) -> String {
    match reach {
        Reach::Addresses(addresses) => some_of(addresses),
        Reach::All => "all clients".to_owned(),
    }
}

fn shown(time: Duration) -> GoDuration {
    GoDuration::from_millis(time.as_secs().saturating_mul(1_000))
}
