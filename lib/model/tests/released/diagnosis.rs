//! Examples of the requests and replies of `muster doctor`.

use std::sync::Arc;

use model::NodeId;
use model::diagnosis::{
    AgentFacts, BackupFacts, BackupPause, ClusterSurvey, DiagnosisOp, DiagnosisReply, DiskFacts,
    ExpiringCertificate, FailingSync, GossipFacts, GossipServer, LimitUsage, NamespaceHealth,
    NodeProblem, ServerFacts, ServiceSample, SurveyedServer,
};
use model::problem_report::{AgentProblems, NodeSample, ProblemReport, ReportGap, ReportedProblem};
use model::row::Status;
use model::rpc::{Body, Op};

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let report =
        ProblemReport { node: "n".into(), id: NodeId([3; 16]), problems: vec![reported()] };
    vec![
        ("diagnosis survey", DiagnosisOp::Survey.into()),
        ("diagnosis report", DiagnosisOp::Report.into()),
        ("diagnosis namesakes", DiagnosisOp::Namesakes("web".into()).into()),
        ("diagnosis blocked nodes", DiagnosisOp::BlockedNodes.into()),
        ("diagnosis gossip", DiagnosisOp::Gossip.into()),
        ("diagnosis problems", DiagnosisOp::Problems.into()),
        ("diagnosis own problems", DiagnosisOp::OwnProblems.into()),
        ("diagnosis report problems", DiagnosisOp::ReportProblems(Box::new(report)).into()),
        ("diagnosis agent problems", DiagnosisOp::AgentProblems.into()),
    ]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let certificate = ExpiringCertificate { place: "a.pem".into(), begins_ms: 2, ends_ms: 3 };
    let usage = LimitUsage { limit: "l".into(), namespace: "prod".into(), used: 4, max: 5 };
    let facts = Arc::new(ServerFacts {
        agent: AgentFacts {
            version: "0.3.0".into(),
            now_ms: 1,
            settings: [("domain".into(), "consul".into())].into(),
            gossip_keys: vec![9],
            has_exposed_http: true,
            expiring_certificates: vec![certificate],
            limits: vec![usage],
        },
        disk: Some(Ok(DiskFacts { free: 6, reserve: 7 })),
        missing_master_keys: vec!["k".into()],
        backups: Some(BackupFacts {
            interval_ms: 8,
            age_ms: Some(9),
            error: Some("full".into()),
            pause: Some(BackupPause::AwaitsRestore),
        }),
        unhealthy_servers: vec![NodeId([1; 16])],
    });
    let (id, answer) = (NodeId([2; 16]), Some(Ok(Arc::clone(&facts))));
    let down = ServiceSample { count: 1, names: vec!["web".into()] };
    let survey = ClusterSurvey {
        has_leader: true,
        is_caught_up: false,
        servers: Some(vec![SurveyedServer {
            id,
            name: "s1".into(),
            is_voter: true,
            facts: answer,
        }]),
        namespaces: vec![NamespaceHealth { name: "prod".into(), down, ..Default::default() }],
        reads_all_services: true,
        syncs: vec![FailingSync { name: "old".into(), status: Status::Critical }],
    };
    let namesakes = vec![("prod".into(), "web".into())];
    let blocked = vec![("n1".into(), "10.0.0.1:8301".into())];
    vec![
        ("diagnosis survey", DiagnosisReply::Survey(survey).into()),
        ("diagnosis report", DiagnosisReply::Report(facts).into()),
        ("diagnosis namesakes", DiagnosisReply::Namesakes(namesakes).into()),
        ("diagnosis blocked nodes", DiagnosisReply::BlockedNodes(blocked).into()),
        ("diagnosis gossip", DiagnosisReply::Gossip(gossip()).into()),
        ("diagnosis problems", DiagnosisReply::Problems(vec![problem()]).into()),
        ("diagnosis agent problems", DiagnosisReply::AgentProblems(agent_problems()).into()),
    ]
}

fn gossip() -> GossipFacts {
    let (id, name, datacenter) = (model::NodeId([7; 16]), "s1.dc2".into(), "dc2".into());
    GossipFacts {
        datacenter: "dc1".into(),
        servers: vec![GossipServer { id, name, datacenter, is_alive: false, has_left: true }],
        expected_servers: 3,
        wrong_keys: vec!["10.0.0.9".into()],
    }
}

fn problem() -> NodeProblem {
    let [node, task, action, error, remedy] = ["n", "t", "a", "e", "r"].map(Into::into);
    NodeProblem { node, task, action, since_ms: 5, error, remedy, is_severe: true }
}

fn reported() -> ReportedProblem {
    ReportedProblem { task: "reload".into(), is_severe: true }
}

fn agent_problems() -> AgentProblems {
    AgentProblems {
        groups: vec![(reported(), NodeSample { count: 12, names: vec!["n".into()] })],
        client_count: 20,
        unused: NodeSample { count: 1, names: vec!["old".into()] },
        gap: Some(ReportGap::TooMany),
    }
}
