//! Judges the problems that agents have reported to the leader.

use model::problem_report::{
    AgentProblems, NodeSample, ReportGap, ReportedProblem, SERVERS_UNREACHABLE, TAGGED_MAX,
    TOKEN_REFUSED,
};

use super::finding::{Finding, listed};
use super::kinds::*;
use crate::problems::kind_of;

/// `examined` is the agent that was asked, if other findings describe its problems.
pub(super) fn judge_reports(
    reports: &Result<AgentProblems, String>,
    examined: Option<&str>,
    found: &mut Vec<Finding>,
) {
    let AgentProblems { groups, client_count, gap, .. } = match reports {
        Ok(reports) => reports,
        Err(reason) => return found.push(AGENTS_UNKNOWN.with("reason", reason)),
    };

    let before = found.len();
    let has_others = |nodes: &NodeSample| nodes.names.iter().any(|name| Some(&**name) != examined);
    let shown = groups.iter().filter(|(_, nodes)| has_others(nodes));
    found.extend(shown.map(|(problem, nodes)| group(problem, nodes)));
    if *client_count == 0 {
        return;
    }

    found.extend(gap.map(|gap| match gap {
        ReportGap::NewLeader => AGENTS_PENDING.found(),
        ReportGap::TooMany => AGENTS_TRUNCATED.found(),
    }));
    if found.len() == before && groups.is_empty() {
        found.push(AGENTS_OK.with("count", client_count));
    }
}

fn group(problem: &ReportedProblem, nodes: &NodeSample) -> Finding {
    let ReportedProblem { task, is_severe } = problem;
    let kind = if *is_severe { &AGENTS_FAILING } else { &AGENTS_RETRYING };

    // Further agents with such a problem set no tag.
    let is_tag = [TOKEN_REFUSED, SERVERS_UNREACHABLE].contains(&&**task);
    let more = if is_tag && nodes.count >= TAGGED_MAX as u64 { "+" } else { "" };
    let finding = kind
        .with("task", task)
        .with("count", format_args!("{}{more}", nodes.count))
        .with("nodes", names(nodes));

    match kind_of(task) {
        Some(known) => finding.with("action", known.action).with("remedy", known.remedy),
        None => finding
            .with("action", format_args!("do the task \"{task}\""))
            .with("remedy", "Only its newer release knows that task."),
    }
}

fn names(nodes: &NodeSample) -> String {
    let more = (nodes.count > nodes.names.len() as u64).then_some("…");
    listed(nodes.names.iter().map(|name| &**name).chain(more))
}

#[cfg(test)]
mod tests {
    use super::super::report;
    use super::*;

    fn messages(reports: AgentProblems, examined: Option<&str>) -> Vec<String> {
        let mut found = Vec::new();
        judge_reports(&Ok(reports), examined, &mut found);
        let all = report(found)["Findings"].as_array().cloned().unwrap_or_default();
        all.iter().map(|it| it["Message"].as_str().unwrap_or_default().to_owned()).collect()
    }

    fn with_group(task: &str, count: u64) -> AgentProblems {
        let problem = ReportedProblem { task: task.into(), is_severe: false };
        let groups = vec![(problem, NodeSample { count, names: vec!["a".into()] })];
        AgentProblems { groups, client_count: 1_000, ..AgentProblems::default() }
    }

    #[test]
    fn each_problem_takes_one_line() {
        for (task, count, wanted) in [
            ("reload", 1_000, "An agent cannot reload its settings. Nodes (1000): a, …"),
            ("later", 1, "An agent cannot do the task \"later\". Nodes (1): a"),
            (TOKEN_REFUSED, 50, "Nodes (50+): a, …"),
        ] {
            let found = messages(with_group(task, count), None);
            assert!(found.len() == 1 && found[0].ends_with(wanted), "{found:?}");
        }
        assert_eq!(messages(with_group("reload", 1), Some("a")), [""; 0]);
    }

    #[test]
    fn agents_are_fine_only_if_all_could_report() {
        let healthy = AgentProblems { client_count: 3, ..AgentProblems::default() };
        for (reports, wanted) in [
            (healthy.clone(), "No client agent reports a problem"),
            (AgentProblems { gap: Some(ReportGap::NewLeader), ..healthy.clone() }, "is new"),
            (AgentProblems { gap: Some(ReportGap::TooMany), ..healthy }, "more problems"),
        ] {
            let found = messages(reports, None);
            assert!(found.len() == 1 && found[0].contains(wanted), "{found:?}");
        }
    }
}
