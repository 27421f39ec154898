//! Answers the requests of `muster doctor`, and asks the other servers for their facts.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{Shared, join, join_all};
use model::acl::{Access, Resource};
use model::backend::BoxFuture;
use model::diagnosis::{
    ClusterSurvey, DiagnosisOp, DiagnosisReply, GossipFacts, NodeProblem, ServerFacts,
    SurveyedServer,
};
use model::gossip::members::{Member, MemberState};
use model::problem_report::AgentProblems;
use model::rpc::{Body, Consistency, RaftServer, Request, RpcError, RpcResult};
use model::timeline::ServiceCounts;
use model::{LogIndex, Name};
use tokio::time::{Instant, timeout};

use crate::acl::AclSubject;
use crate::diagnosis::{UnhealthyServices, blocked_nodes, gossip_facts, namesakes, own_facts};
use crate::endpoint::route::ReadConfirmation;
use crate::endpoint::{Endpoint, rejected};

/// How long requests share the collected facts. Start pages and `top` ask every few seconds.
const SHARED_FOR: Duration = Duration::from_secs(2);
/// Maximum wait for the facts of a server.
const REPORT_TIME_MAX: Duration = Duration::from_secs(2);
/// Maximum wait for the leader's newest log entries.
const CATCH_UP_MAX: Duration = Duration::from_millis(700);

/// The facts that were collected last.
#[derive(Default)]
pub(in crate::endpoint) struct RecentFacts {
    catalog: RecentResult<Result<Arc<UnhealthyServices>, RpcError>>,
    servers: RecentResult<Vec<SurveyedServer>>,
}

type SharedWork<T> = Shared<BoxFuture<'static, T>>;

/// Running or finished work, with the time of its start and the key of those who may share it.
struct RecentResult<T>(Mutex<Option<(Instant, Name, SharedWork<T>)>>);

impl<T> Default for RecentResult<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> RecentResult<T> {
    /// Returns the last work if it has this key and is younger than `age_max`, and else new work.
    fn get(
        &self,
        (now, age_max): (Instant, Duration),
        key: &str,
        start: impl FnOnce() -> BoxFuture<'static, T>,
    ) -> SharedWork<T> {
        let mut last = rt::lock(&self.0);
        match &*last {
            Some((at, known, work)) if now - *at < age_max && **known == *key => work.clone(),
            _ => last.insert((now, key.into(), start().shared())).2.clone(),
        }
    }
}

impl Endpoint {
    pub(in crate::endpoint) async fn diagnose(
        &self,
        request: &Request,
        op: &DiagnosisOp,
    ) -> RpcResult {
        let token = self.authorize(request).await?;
        if request.consistency == Consistency::Consistent {
            let is_leader = self.leadership.get().is_leader;
            let way = if is_leader { ReadConfirmation::Lease } else { ReadConfirmation::AskLeader };
            // Without a leader, older facts are better than none.
            let _ = timeout(CATCH_UP_MAX, self.confirm(way)).await;
        }
        let reply = match op {
            DiagnosisOp::Survey => DiagnosisReply::Survey(self.survey(request, &token).await?),
            DiagnosisOp::Report => DiagnosisReply::Report(self.report().await?),
            DiagnosisOp::Namesakes(service) => {
                let (state, service) = (self.parts.consensus.state(), Name::clone(service));
                let search = move || namesakes(&state, &token, &service);
                DiagnosisReply::Namesakes(on_thread(search).await?)
            }
            DiagnosisOp::BlockedNodes => {
                let (state, members) = (self.parts.consensus.state(), self.parts.gossip.members());
                let search = move || blocked_nodes(&state, &token, &members);
                DiagnosisReply::BlockedNodes(on_thread(search).await?)
            }
            DiagnosisOp::Gossip => DiagnosisReply::Gossip(self.gossip_facts()),
            DiagnosisOp::Problems => DiagnosisReply::Problems(self.all_problems(request).await),
            DiagnosisOp::OwnProblems => {
                DiagnosisReply::Problems(net::node_problems(&self.parts.config.node_name))
            }
            DiagnosisOp::ReportProblems(report) => {
                let members = self.parts.gossip.members();
                let stored = self.parts.duties.agent_reports.put(report, &members, self.now());
                stored.map_err(|error| rejected(error.to_string()))?;
                return self.reply(LogIndex::ZERO, Body::Done);
            }
            DiagnosisOp::AgentProblems => {
                DiagnosisReply::AgentProblems(self.agent_problems(&token))
            }
        };
        self.reply(LogIndex::ZERO, reply.into())
    }

    /// Returns the problems of all agents for the metrics, if this server leads.
    pub(in crate::endpoint) fn all_agent_problems(&self) -> Option<AgentProblems> {
        self.leadership.get().is_leader.then(|| self.agent_problems(&AclSubject::unlimited()))
    }

    fn agent_problems(&self, token: &AclSubject) -> AgentProblems {
        let members = self.parts.gossip.members();
        let is_readable = |member: &Member| token.reads(Resource::Node, &member.name);
        self.parts.duties.agent_reports.summary(&members, is_readable, self.now())
    }

    /// Returns the facts for the metrics. Without a token, the other servers cannot be asked.
    pub(in crate::endpoint) async fn own_survey(
        &self,
    ) -> Result<(ClusterSurvey, GossipFacts), RpcError> {
        let catalog = self.unhealthy_services((self.now(), SHARED_FOR));
        let (catalog, servers) = join(catalog, self.ask_servers(None)).await;
        let survey = self.with_servers(catalog?.survey(&AclSubject::unlimited()), Some(servers));
        Ok((survey, self.gossip_facts()))
    }

    /// Returns the numbers of instances for the metrics, if this server leads.
    pub(in crate::endpoint) async fn service_counts(&self) -> Option<Arc<[ServiceCounts]>> {
        if !self.leadership.get().is_leader || !self.parts.consensus.ready() {
            return None;
        }
        let catalog = self.unhealthy_services((self.now(), SHARED_FOR)).await.ok()?;
        Some(Arc::clone(&catalog.counts))
    }

    fn gossip_facts(&self) -> GossipFacts {
        gossip_facts(&*self.parts.gossip, &self.parts.config.datacenter)
    }

    /// Leaves out the servers that do not answer, because the survey names them.
    fn all_problems(&self, request: &Request) -> BoxFuture<'static, Vec<NodeProblem>> {
        let question = question(request, DiagnosisOp::OwnProblems);
        let question = Request { consistency: Consistency::Stale, ..question };
        let members = self.parts.gossip.members();
        let ask = |server: RaftServer| {
            let is_alive = members.alive().any(|member| member.id == server.id);
            let is_asked = is_alive && server.id != self.parts.config.node_id;
            let address = server.address.parse().ok().filter(|_| is_asked)?;
            Some(timeout(
                REPORT_TIME_MAX,
                self.parts.peers.ask(address, question.clone(), REPORT_TIME_MAX),
            ))
        };
        let (_, servers) = self.parts.consensus.configuration();
        let answers = join_all(servers.into_iter().filter_map(ask));

        let methods = self.parts.consensus.state().acl().auth_methods();
        let trials = crate::acl::try_directories(methods, self.parts.tasks.clone());
        let config = Arc::clone(&self.parts.config);
        Box::pin(async move {
            let (answers, ()) = join(answers, trials).await;
            let mut all = net::node_problems(&config.node_name);
            for reply in answers.into_iter().flatten().flatten() {
                if let Ok(DiagnosisReply::Problems(problems)) = reply.body.try_into() {
                    all.extend(problems);
                }
            }
            all
        })
    }

    async fn survey(
        &self,
        request: &Request,
        token: &AclSubject,
    ) -> Result<ClusterSurvey, RpcError> {
        let is_fresh = request.consistency == Consistency::Consistent;
        let age = (self.now(), if is_fresh { Duration::ZERO } else { SHARED_FOR });
        let catalog = self.unhealthy_services(age);
        let servers = async {
            token.require(Resource::Operator, Access::Read, b"").ok()?;
            // Without ACLs, this server has not checked the token, but others may demand one.
            let key = if token.is_unlimited() { &*request.token } else { "" };
            Some(self.recent_facts.servers.get(age, key, || self.ask_servers(Some(request))).await)
        };
        let (catalog, servers) = join(catalog, servers).await;
        Ok(self.with_servers(catalog?.survey(token), servers))
    }

    fn unhealthy_services(
        &self,
        age: (Instant, Duration),
    ) -> SharedWork<Result<Arc<UnhealthyServices>, RpcError>> {
        self.recent_facts.catalog.get(age, "", || {
            let (state, now_ms) = (self.parts.consensus.state(), self.parts.clock.wall_ms());
            Box::pin(on_thread(move || Arc::new(UnhealthyServices::find(&state, now_ms))))
        })
    }

    fn with_servers(
        &self,
        catalog: ClusterSurvey,
        servers: Option<Vec<SurveyedServer>>,
    ) -> ClusterSurvey {
        ClusterSurvey {
            has_leader: self.leadership.get().leader.is_some(),
            is_caught_up: self.parts.consensus.ready() && !self.is_lagging(),
            servers,
            ..catalog
        }
    }

    /// Asks all servers of the Raft configuration at once, with the token of the request. Without a
    /// request, only this server reports.
    pub(in crate::endpoint) fn ask_servers(
        &self,
        request: Option<&Request>,
    ) -> BoxFuture<'static, Vec<SurveyedServer>> {
        let members = self.parts.gossip.members();
        let question = request.map(|request| question(request, DiagnosisOp::Report));
        let ask = |server: RaftServer| {
            let member = members.list.iter().find(|member| member.id == server.id);
            let known = if server.node.is_empty() { &server.address } else { &server.node };
            let name = Name::clone(member.map_or(known, |member| &member.name));
            let is_gone = member
                .is_some_and(|it| matches!(it.state, MemberState::Failed | MemberState::Left));
            let answer = if server.id == self.parts.config.node_id {
                Some(self.report())
            } else {
                (!is_gone).then(|| self.report_of(&server, question.clone()))
            };
            async move {
                let late = |_| Err(RpcError::Broken("no answer in time".to_owned()));
                let facts = match answer {
                    Some(answer) => {
                        Some(timeout(REPORT_TIME_MAX, answer).await.unwrap_or_else(late))
                    }
                    None => None,
                };
                SurveyedServer { id: server.id, name, is_voter: server.voter, facts }
            }
        };
        let (_, servers) = self.parts.consensus.configuration();
        Box::pin(join_all(servers.into_iter().map(ask)))
    }

    fn report_of(
        &self,
        server: &RaftServer,
        question: Option<Request>,
    ) -> BoxFuture<'static, Result<Arc<ServerFacts>, RpcError>> {
        let Some(question) = question else {
            return Box::pin(async { Err(rejected("it was not asked")) });
        };
        let address = server.address.parse().map_err(|_| rejected("its address is not valid"));
        let answer = address.map(|at| self.parts.peers.ask(at, question, REPORT_TIME_MAX));
        Box::pin(async move { answer?.await?.body.try_into() })
    }

    fn report(&self) -> BoxFuture<'static, Result<Arc<ServerFacts>, RpcError>> {
        let (config, state) = (Arc::clone(&self.parts.config), self.parts.consensus.state());
        let duties = &self.parts.duties;
        let autopilot = duties.autopilot.state().filter(|_| self.leadership.get().is_leader);
        let snapshot_error = rt::lock(&duties.snapshot_error).clone();
        Box::pin(on_thread(move || {
            let mut facts = own_facts(&config, &state);
            let servers = autopilot.iter().flat_map(|state| &state.servers);
            facts.unhealthy_servers = servers.filter(|it| !it.healthy).map(|it| it.id).collect();
            if let Some(backups) = &mut facts.backups {
                backups.error = backups.error.take().or(snapshot_error);
            }
            Arc::new(facts)
        }))
    }
}

/// Returns the question to another server on behalf of a request.
fn question(request: &Request, op: DiagnosisOp) -> Request {
    Request {
        token: Name::clone(&request.token),
        consistency: request.consistency,
        hold_ms: rt::millis(REPORT_TIME_MAX),
        trace_id: request.trace_id,
        ..Request::new(op.into())
    }
}

pub(super) async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, RpcError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| rejected(error.to_string()))
}
