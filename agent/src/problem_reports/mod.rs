//! Tells the leader which work fails on this agent, so that `muster doctor` names it on any machine.
//!
//! | module | contents |
//! |---|---|
//! | `schedule` | decides when a report is due (no I/O) |
//! | `tag` | decides about the gossip tags of an agent that cannot report its problems or its clients (no I/O) |
//! | `examination` | finds the problems that no task runs into: disk, certificates, open files, routes |

mod examination;
mod schedule;
mod tag;

use std::sync::Arc;
use std::time::Duration;

use cluster::acl::TokenStore;
use cluster::appconfig::FileSubscribers;
use cluster::contact::Contact;
use gossip::Gossip;
use model::appconfig::UNLISTED_TAG;
use model::backend::Backend;
use model::diagnosis::DiagnosisOp;
use model::gossip::members::{Members, Membership};
use model::problem_report::{
    ProblemReport, ReportedProblem, SERVERS_UNREACHABLE, TOKEN_REFUSED, UNREPORTED_TAG,
    report_interval,
};
use model::rpc::{Request, RpcError};
use model::{Name, NodeId};
use rt::{Clock, ProblemKind, Rng};

pub(crate) use self::examination::SelfExamination;
use self::schedule::ReportSchedule;
use self::tag::ObstacleTag;
use crate::problems;

/// The agent looks at its problems this often in each interval between two reports. Agents start at
/// different times, so a problem of all of them reaches the leader spread over one such period.
const LOOKS_PER_INTERVAL: u32 = 8;

/// The task that sends the reports.
pub(crate) struct ProblemReporter {
    pub(crate) node: Name,
    pub(crate) node_id: NodeId,
    pub(crate) is_server: bool,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) contact: Contact,
    pub(crate) tokens: Arc<TokenStore>,
    pub(crate) subscribers: Arc<FileSubscribers>,
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
}

impl ProblemReporter {
    /// Runs for as long as the agent does.
    pub(crate) async fn run(self) {
        let mut schedule = ReportSchedule::default();
        let mut tags = [UNREPORTED_TAG, UNLISTED_TAG].map(ObstacleTag::new);
        let mut datagrams = gossip::problems::DATAGRAMS.handle();
        let is_deaf = self.gossip.watch_deafness();
        loop {
            let pause = report_interval(&self.gossip.members()) / LOOKS_PER_INTERVAL;
            tokio::time::sleep(pause).await;
            let incoming = is_deaf.borrow().then_some("datagrams or their answers do not arrive");
            let outgoing = self
                .gossip
                .is_mute()
                .then_some("members answer only over TCP, so its own datagrams do not arrive");
            datagrams.set(incoming.or(outgoing));

            let members = self.gossip.members();
            if !members.alive().any(|member| member.is_server()) {
                tags.iter_mut().for_each(ObstacleTag::pause);
                continue;
            }

            if self.contact.has_leader() {
                self.report_if_due(&mut schedule, &members, pause).await;
            }

            let obstacle = |is_refused: bool| match self.contact.is_connected() {
                true => is_refused.then_some(TOKEN_REFUSED),
                false => Some(SERVERS_UNREACHABLE),
            };
            let of_clients =
                obstacle(self.subscribers.is_refused()).filter(|_| self.subscribers.has_clients());
            for (tag, obstacle) in
                tags.iter_mut().zip([obstacle(schedule.is_refused()), of_clients])
            {
                if tag.on_look(obstacle, &members, self.clock.now(), || self.rng.unit()) {
                    self.gossip.set_tag(tag.name, tag.value().map(Name::from)).await;
                }
            }
        }
    }

    async fn report_if_due(
        &self,
        schedule: &mut ReportSchedule,
        members: &Members,
        hold: Duration,
    ) {
        let problems = self.current_problems();
        if !schedule.take_due(&problems, self.clock.now(), report_interval(members)) {
            return;
        }

        let result = self.send(problems, hold).await;
        if let Err(error) = &result {
            tracing::debug!(%error, "cannot report this agent's problems to the leader");
        }
        schedule.on_result(&result);
    }

    /// `doctor` asks servers for their problems, except for those with a finding of their own.
    fn current_problems(&self) -> Vec<ReportedProblem> {
        let is_reported = |kind: &&ProblemKind| {
            !self.is_server || kind.has_own_finding && problems::kind_of(kind.task).is_some()
        };
        let kinds = rt::problems::current().into_iter().map(|problem| problem.kind);
        let mut problems: Vec<_> = kinds
            .filter(is_reported)
            .map(|kind| ReportedProblem { task: kind.task.into(), is_severe: kind.is_severe })
            .collect();
        problems.dedup();
        problems
    }

    async fn send(&self, problems: Vec<ReportedProblem>, hold: Duration) -> Result<(), RpcError> {
        let report = ProblemReport { node: Name::clone(&self.node), id: self.node_id, problems };
        let request = Request {
            token: Name::clone(&self.tokens.current().for_agent().0),
            hold_ms: rt::millis(hold),
            ..Request::new(DiagnosisOp::ReportProblems(Box::new(report)).into())
        };
        self.backend.ask(request).await.map(drop)
    }
}
