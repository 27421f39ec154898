//! The problems that agents have reported to this server while it leads (no I/O).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use model::NodeId;
use model::diagnosis::LISTED_MAX;
use model::gossip::members::{Member, MemberState, Members};
use model::problem_report::{
    ADDRESS_LOST, AgentProblems, NodeSample, ProblemReport, REPORTED_MAX, ReportGap,
    ReportedProblem, UNREPORTED_TAG, report_interval,
};
use tokio::time::Instant;

/// Maximum number of problems of all agents together. Each takes less than 100 bytes.
const PROBLEMS_MAX: usize = 50_000;
/// A report is dropped if it is not repeated within this many intervals.
const KEPT_INTERVALS: u32 = 3;

/// Reasons why a report is not stored.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReportError {
    #[error("a report may have at most {REPORTED_MAX} problems, each with a short identifier")]
    Malformed,
    #[error("no live member has the name and the id in this report")]
    UnknownNode,
    #[error("the leader already keeps {PROBLEMS_MAX} problems of agents")]
    Full,
}

/// The last report of each agent that has problems.
#[derive(Debug, Default)]
pub(crate) struct AgentReports(Mutex<ReportTable>);

#[derive(Debug, Default)]
struct ReportTable {
    reports: BTreeMap<NodeId, StoredReport>,
    /// Number of the problems in all reports.
    problem_count: usize,
    /// Start of this server's leadership.
    since: Option<Instant>,
    /// When a report was last refused for lack of room.
    last_overflow: Option<Instant>,
    /// When old reports were last dropped.
    last_sweep: Option<Instant>,
}

#[derive(Debug)]
struct StoredReport {
    /// The run of the agent. The next one starts without problems, and does not say so.
    generation: u64,
    received: Instant,
    problems: Vec<ReportedProblem>,
}

impl AgentReports {
    /// Forgets all reports, because leadership begins or ends.
    pub(crate) fn reset(&self, now: Instant) {
        *rt::lock(&self.0) = ReportTable { since: Some(now), ..ReportTable::default() };
    }

    /// Replaces the last report of an agent. The caller has checked the permission for its node.
    pub(crate) fn put(
        &self,
        report: &ProblemReport,
        members: &Members,
        now: Instant,
    ) -> Result<(), ReportError> {
        let ProblemReport { node, id, problems } = report;
        if problems.len() > REPORTED_MAX || !problems.iter().all(ReportedProblem::is_valid) {
            return Err(ReportError::Malformed);
        }
        let member = members.binary_search(node);
        let member = member.filter(|it| it.id == *id && it.state == MemberState::Alive);
        let generation = member.ok_or(ReportError::UnknownNode)?.generation;

        let mut problems = problems.clone();
        problems.sort();
        problems.dedup_by(|one, other| one.task == other.task);

        let mut table = rt::lock(&self.0);
        table.sweep(now, report_interval(members));
        table.replace(*id, StoredReport { generation, received: now, problems })
    }

    /// Groups the problems of the members for which `is_readable` is true.
    pub(crate) fn summary(
        &self,
        members: &Members,
        is_readable: impl Fn(&Member) -> bool,
        now: Instant,
    ) -> AgentProblems {
        let interval = report_interval(members);
        let readable: Vec<_> = members.alive().filter(|member| is_readable(member)).collect();

        let client_count = readable.iter().filter(|member| !member.is_server()).count() as u64;
        let mut summary = AgentProblems { client_count, ..AgentProblems::default() };

        let mut groups: BTreeMap<ReportedProblem, NodeSample> = BTreeMap::new();
        let mut table = rt::lock(&self.0);
        table.sweep(now, interval);
        for member in readable {
            for problem in table.problems_of(member).iter().cloned().chain(tagged_problem(member)) {
                groups.entry(problem).or_default().add(&member.name);
            }
        }
        summary.gap = table.gap(now, interval);
        drop(table);

        // Gossip soon marks such a member failed, and its reports are then refused.
        let failed = members.list.iter().filter(|member| member.state == MemberState::Failed);
        for member in failed.filter(|member| member.has_lost_address() && is_readable(member)) {
            let problem = ReportedProblem { task: ADDRESS_LOST.into(), is_severe: true };
            groups.entry(problem).or_default().add(&member.name);
        }

        summary.groups = groups.into_iter().collect();
        summary.groups.sort_by_key(|(problem, nodes)| Reverse((problem.is_severe, nodes.count)));
        if summary.groups.len() > LISTED_MAX {
            summary.groups.truncate(LISTED_MAX);
            summary.gap = Some(ReportGap::TooMany);
        }
        summary
    }
}

impl ReportTable {
    fn replace(&mut self, id: NodeId, report: StoredReport) -> Result<(), ReportError> {
        let old_count = self.reports.get(&id).map_or(0, |old| old.problems.len());
        debug_assert!(old_count <= self.problem_count, "each stored problem is counted");

        let problem_count = self.problem_count - old_count + report.problems.len();
        if problem_count > PROBLEMS_MAX {
            self.last_overflow = Some(report.received);
            return Err(ReportError::Full);
        }

        self.problem_count = problem_count;
        if report.problems.is_empty() {
            self.reports.remove(&id);
        } else {
            self.reports.insert(id, report);
        }
        Ok(())
    }

    /// Drops the reports that were not repeated. Visits all of them, but only once in an interval.
    fn sweep(&mut self, now: Instant, interval: Duration) {
        if self.last_sweep.is_some_and(|last| now < last + interval) {
            return;
        }

        self.last_sweep = Some(now);
        self.reports.retain(|_, report| now < report.received + interval * KEPT_INTERVALS);
        self.problem_count = self.reports.values().map(|report| report.problems.len()).sum();
    }

    fn problems_of(&self, member: &Member) -> &[ReportedProblem] {
        let report = self.reports.get(&member.id).filter(|it| it.generation == member.generation);
        report.map_or(&[], |report| &report.problems)
    }

    fn gap(&self, now: Instant, interval: Duration) -> Option<ReportGap> {
        // An agent sends a little after its report is due.
        let is_recent = |time: Instant| now < time + interval + interval / 4;
        if self.last_overflow.is_some_and(is_recent) {
            return Some(ReportGap::TooMany);
        }
        self.since.is_none_or(is_recent).then_some(ReportGap::NewLeader)
    }
}

/// Returns the problem that a member announces in gossip, because it cannot send a report.
fn tagged_problem(member: &Member) -> Option<ReportedProblem> {
    let task = member.tags.get(UNREPORTED_TAG)?;
    Some(ReportedProblem { task: (*task).into(), is_severe: true })
        .filter(ReportedProblem::is_valid)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::problem_report::TOKEN_REFUSED;

    use super::*;

    fn member(number: usize, tags: &[(&str, &str)]) -> Member {
        Member {
            id: NodeId((number as u128).to_be_bytes()),
            generation: 1,
            name: format!("n{number:04}").into(),
            address: ([127, 0, 0, 1], 8301).into(),
            tags: tags.iter().map(|&(name, value)| (name.into(), value.into())).collect(),
            state: MemberState::Alive,
        }
    }

    fn pool(count: usize) -> Members {
        let list = (0..count).map(|number| Arc::new(member(number, &[]))).collect();
        Members { sequence: 1, list }
    }

    fn report(of: &Member, tasks: &[impl AsRef<str>]) -> ProblemReport {
        let problem = |task: &str| ReportedProblem { task: task.into(), is_severe: false };
        let problems = tasks.iter().map(|task| problem(task.as_ref())).collect();
        ProblemReport { node: of.name.clone(), id: of.id, problems }
    }

    fn lines(summary: &AgentProblems) -> Vec<String> {
        let line = |(problem, nodes): &(ReportedProblem, NodeSample)| {
            format!("{} {} {}", problem.task, nodes.count, nodes.names[0])
        };
        summary.groups.iter().map(line).collect()
    }

    fn leader() -> (AgentReports, Instant) {
        let reports = AgentReports::default();
        let now = rt::Clock::system().now();
        reports.reset(now);
        (reports, now)
    }

    #[test]
    fn equal_problems_form_one_group_of_the_readable_nodes() {
        let (reports, now) = leader();
        let members = pool(1_000);
        for member in &members.list {
            let twice = report(member, &["of-a-later-release", "of-a-later-release"]);
            reports.put(&twice, &members, now).expect("stored");
        }

        let all = reports.summary(&members, |_| true, now);
        assert_eq!(lines(&all), ["of-a-later-release 1000 n0000"]);
        assert_eq!(all.groups[0].1.names.len(), NodeSample::NAMED_MAX);

        let one = reports.summary(&members, |member| &*member.name == "n0007", now);
        assert_eq!(lines(&one), ["of-a-later-release 1 n0007"]);
        assert_eq!(one.client_count, 1);
    }

    #[test]
    fn report_ends_with_an_empty_one_a_restart_a_departure_or_silence() {
        let (reports, now) = leader();
        let mut members = pool(4);
        for member in &members.list {
            reports.put(&report(member, &["reload"]), &members, now).expect("stored");
        }
        assert_eq!(reports.summary(&members, |_| true, now).gap, Some(ReportGap::NewLeader));

        reports.put(&report(&members.list[0], &[""; 0]), &members, now).expect("stored");
        Arc::make_mut(&mut members.list[1]).generation += 1;
        Arc::make_mut(&mut members.list[2]).state = MemberState::Left;
        let after = |intervals| {
            reports.summary(&members, |_| true, now + report_interval(&members) * intervals)
        };
        assert_eq!(lines(&after(2)), ["reload 1 n0003"]);
        assert_eq!(after(2).gap, None);
        assert_eq!(after(3).groups, []);
    }

    #[test]
    fn report_needs_the_id_of_its_node_and_has_no_free_text() {
        let (reports, now) = leader();
        let members = pool(2);
        let own = &members.list[0];
        let stolen = ProblemReport { id: members.list[1].id, ..report(own, &["reload"]) };
        assert_eq!(reports.put(&stolen, &members, now), Err(ReportError::UnknownNode));

        let long = "a".repeat(33);
        for tasks in [&["run this"][..], &[""], &["<b>"], &[&long], &["a"; REPORTED_MAX + 1]] {
            let result = reports.put(&report(own, tasks), &members, now);
            assert_eq!(result, Err(ReportError::Malformed), "{tasks:?}");
        }
    }

    #[test]
    fn full_table_says_so_and_still_takes_repetitions() {
        let (reports, now) = leader();
        let members = pool(PROBLEMS_MAX / REPORTED_MAX + 1);
        let tasks: Vec<String> = (0..REPORTED_MAX).map(|number| format!("t{number}")).collect();
        let put = |member: &Arc<Member>| reports.put(&report(member, &tasks), &members, now);

        let refused: Vec<_> = members.list.iter().filter_map(|member| put(member).err()).collect();
        assert_eq!(refused, [ReportError::Full]);
        assert_eq!(put(&members.list[0]), Ok(()));
        assert_eq!(reports.summary(&members, |_| true, now).gap, Some(ReportGap::TooMany));
    }

    #[test]
    fn failed_member_that_has_lost_its_address_is_named() {
        let (reports, now) = leader();
        let lost = [(model::gossip::members::LOST_ADDRESS_TAG, "10.0.0.1")];
        let list = [
            (0, &lost[..], MemberState::Failed),
            (1, &lost, MemberState::Left),
            (2, &[], MemberState::Failed),
        ];
        let list =
            list.map(|(number, tags, state)| Arc::new(Member { state, ..member(number, tags) }));
        let members = Members { sequence: 1, list: list.into() };

        let groups = reports.summary(&members, |_| true, now).groups;
        let found: Vec<_> = groups.iter().map(|(it, nodes)| (&*it.task, nodes.count)).collect();
        assert_eq!(found, [(ADDRESS_LOST, 1)]);
        assert_eq!(reports.summary(&members, |_| false, now).groups, []);
    }

    #[test]
    fn problems_in_tags_are_named() {
        let (reports, now) = leader();
        let list = [
            member(0, &[]),
            member(1, &[(UNREPORTED_TAG, TOKEN_REFUSED)]),
            member(2, &[(UNREPORTED_TAG, "free text")]),
        ];
        let members = Members { sequence: 1, list: list.map(Arc::new).into() };

        let summary = reports.summary(&members, |_| true, now);
        assert_eq!(lines(&summary), ["use-token 1 n0001"]);
    }
}
