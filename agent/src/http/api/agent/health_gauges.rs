//! The problems of this process and the findings of `muster doctor` as metrics.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use metrics::{Gauge, gauge};
use model::backend::BackendControl;
use tokio::time::{Instant, timeout};

use crate::doctor::{ClusterEvidence, GossipEvidence, judge_cluster};
use crate::problems::kind_of;

/// Minimum time between two surveys, each of which visits all instances.
const SURVEY_GAP: Duration = Duration::from_secs(5);
/// Maximum wait for a survey. After that, the old findings stay.
const SURVEY_MAX: Duration = Duration::from_secs(3);

/// A task or a code, and its level. The program has a fixed number of these.
type SeriesLabels = (&'static str, &'static str);

/// Sets `muster_problems`, `muster_agent_problems` and `muster_doctor_findings`.
pub(super) struct HealthGauges {
    problems: CountedSeries,
    agent_problems: CountedSeries,
    findings: CountedSeries,
    surveyed: Mutex<Option<Instant>>,
}

impl HealthGauges {
    pub(super) fn new() -> Self {
        let problems = |(task, level): SeriesLabels| gauge!("muster.problems", "task" => task, "level" => level);
        let agent_problems = |(task, level): SeriesLabels| gauge!("muster.agent.problems", "task" => task, "level" => level);
        let findings = |(code, level): SeriesLabels| gauge!("muster.doctor.findings", "code" => code, "level" => level);
        Self {
            problems: CountedSeries::new(("reload", "failure"), problems),
            agent_problems: CountedSeries::new(("reload", "failure"), agent_problems),
            findings: CountedSeries::new(("services-down", "failure"), findings),
            surveyed: Mutex::default(),
        }
    }

    pub(super) fn count_problems(&self) {
        let kinds = rt::problems::current().into_iter().map(|problem| problem.kind);
        self.problems.set(kinds.map(|kind| ((kind.task, level(kind.is_severe)), 1)));
    }

    /// Only the leader has reports. The tasks of later releases share one series, so that agents cannot
    /// create any number of them.
    pub(super) fn count_agent_problems(&self, server: &dyn BackendControl) {
        let groups = server.agent_problems().unwrap_or_default().groups;
        self.agent_problems.set(groups.iter().map(|(problem, nodes)| {
            let task = kind_of(&problem.task).map_or("other", |kind| kind.task);
            ((task, level(problem.is_severe)), nodes.count)
        }));
    }

    /// Does nothing on a client agent.
    pub(super) async fn count_findings(&self, server: &dyn BackendControl, now: Instant) {
        {
            let mut surveyed = rt::lock(&self.surveyed);
            if surveyed.is_some_and(|at| now < at + SURVEY_GAP) {
                return;
            }
            *surveyed = Some(now);
        }

        let Ok(Some((survey, facts))) = timeout(SURVEY_MAX, server.own_survey()).await else {
            return;
        };
        let gossip = GossipEvidence { facts, ..GossipEvidence::default() };
        let findings = judge_cluster(&ClusterEvidence::new(Ok(survey), gossip));
        self.findings.set(findings.iter().filter_map(|finding| Some((finding.alarm()?, 1))));
    }
}

fn level(is_severe: bool) -> &'static str {
    if is_severe { "failure" } else { "warning" }
}

/// The series of one gauge. Those that no longer occur return to 0.
struct CountedSeries {
    counts: Mutex<BTreeMap<SeriesLabels, u64>>,
    gauge: fn(SeriesLabels) -> Gauge,
}

impl CountedSeries {
    /// The series `first` always exists, so that a healthy agent has the metric too.
    fn new(first: SeriesLabels, gauge: fn(SeriesLabels) -> Gauge) -> Self {
        Self { counts: Mutex::new([(first, 0)].into()), gauge }
    }

    fn set(&self, occurrences: impl Iterator<Item = (SeriesLabels, u64)>) {
        let mut counts = rt::lock(&self.counts);
        counts.values_mut().for_each(|count| *count = 0);
        for (labels, count) in occurrences {
            *counts.entry(labels).or_default() += count;
        }
        for (labels, count) in counts.iter() {
            (self.gauge)(*labels).set(*count as f64);
        }
    }
}
