//! The work of RPC that reports its failures to [`rt::problems`], and that list as servers send it.

use model::diagnosis::NodeProblem;
use rt::ProblemKind;
use rt::problems::Problem;

/// A server that does not answer at all has a finding of its own.
pub static HANDSHAKE: ProblemKind = ProblemKind::new(
    "server-handshake",
    "open a connection that a server accepts",
    "Check the gossip key, the certificates, the clocks and the datacenter of both nodes.",
)
.if_repeated()
.lapsing(90);

/// The error names the members and their releases.
pub static OLD_MEMBERS: ProblemKind = ProblemKind::new(
    "old-members",
    "work with members that are older than the previous release",
    "Upgrade them to 0.6.0 or later, or stop them.",
)
.severe()
.at_once();

/// The error names the lineage.
pub static REPLACED_LINEAGE: ProblemKind = ProblemKind::new(
    "replaced-history",
    "use a server that a recovery has left out",
    "Start the recovered servers, or recover again from this one if you prefer its data. The manual has \
     the steps under \"Disaster recovery\".",
)
.at_once()
.lapsing(90);

/// Returns the problems of this process, except those for which `muster doctor` has a finding of its own.
pub fn node_problems(node: &str) -> Vec<NodeProblem> {
    let general = rt::problems::current().into_iter().filter(|it| !it.kind.has_own_finding);
    let describe = |Problem { kind, since_ms, error }| NodeProblem {
        node: node.into(),
        task: kind.task.into(),
        action: kind.action.into(),
        since_ms,
        error: error.into(),
        remedy: kind.remedy.into(),
        is_severe: kind.is_severe,
    };
    general.map(describe).collect()
}
