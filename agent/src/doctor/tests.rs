//! Tests of the judgement, for facts that are hard to bring about in a real cluster.

use std::sync::Arc;

use model::NodeId;
use model::diagnosis::{
    BackupFacts, ClusterSurvey, DiskFacts, ExpiringCertificate, GossipFacts, GossipServer,
    LimitUsage, ServerFacts, SurveyedServer,
};
use model::rpc::RpcError;

use super::kinds::DISK_UNKNOWN;
use super::{ClusterEvidence, GossipEvidence, judge_cluster, report};

const HOUR_MS: u64 = 3_600_000;

fn aged(age_ms: u64) -> Option<BackupFacts> {
    Some(BackupFacts { interval_ms: HOUR_MS, age_ms: Some(age_ms), ..BackupFacts::default() })
}

fn sound() -> ServerFacts {
    let mut facts = ServerFacts {
        disk: Some(Ok(DiskFacts { free: 1 << 40, reserve: 128 << 20 })),
        backups: Some(BackupFacts { interval_ms: HOUR_MS, ..BackupFacts::default() }),
        ..ServerFacts::default()
    };
    (facts.agent.gossip_keys, facts.agent.now_ms) = (vec![7], 50);
    facts
}

/// Returns the codes of the findings that are fine, or of all others. The first two servers are
/// sound, and have no snapshot.
fn codes(third: Option<Result<ServerFacts, RpcError>>, is_fine: bool) -> String {
    codes_with(third, is_fine, GossipEvidence::default())
}

fn codes_with(
    third: Option<Result<ServerFacts, RpcError>>,
    is_fine: bool,
    gossip: GossipEvidence,
) -> String {
    let server = |(n, facts): (u8, Option<Result<ServerFacts, RpcError>>)| SurveyedServer {
        id: NodeId([n; 16]),
        name: format!("s{n}").into(),
        is_voter: true,
        facts: facts.map(|facts| facts.map(Arc::new)),
    };
    let servers = [(1, Some(Ok(sound()))), (2, Some(Ok(sound()))), (3, third)].map(server);
    let survey = ClusterSurvey {
        has_leader: true,
        is_caught_up: true,
        reads_all_services: true,
        servers: Some(servers.into()),
        ..ClusterSurvey::default()
    };
    let evidence = ClusterEvidence::new(Ok(survey), gossip);
    let report = report(judge_cluster(&evidence));
    assert!(!report.to_string().contains('?'), "an argument is missing: {report}");
    let all = report["Findings"].as_array().into_iter().flatten();
    let wanted = all.filter(|it| (it["Level"] == "ok") == is_fine);
    wanted.filter_map(|it| it["Code"].as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn each_bad_fact_has_its_finding() {
    fn disk(free: u64) -> Option<Result<DiskFacts, model::Name>> {
        Some(Ok(DiskFacts { free: free << 20, reserve: 128 << 20 }))
    }
    fn certificate(ends_ms: u64) -> Vec<ExpiringCertificate> {
        vec![ExpiringCertificate { place: "a.pem".into(), begins_ms: 1, ends_ms }]
    }
    fn usage(limit: &str, used: u64) -> Vec<LimitUsage> {
        vec![LimitUsage { limit: limit.into(), namespace: "prod".into(), used, max: 100 }]
    }
    type Change = fn(&mut ServerFacts);
    let cases: [(Change, &str); 15] = [
        (|_| {}, ""),
        (|it| it.disk = disk(100), "disk-full"),
        (|it| it.disk = disk(900), "disk-low"),
        (|it| it.disk = Some(Err("gone".into())), "disk-unknown"),
        (|it| it.agent.version = "0.9".into(), "versions-differ"),
        (|it| it.agent.gossip_keys = vec![7, 8], "gossip-rotation"),
        (|it| it.agent.now_ms = 600_000, "clock-differs"),
        (|it| it.agent.has_exposed_http = true, "http-exposed"),
        (|it| it.agent.expiring_certificates = certificate(60), "certificate-expires"),
        (|it| it.agent.expiring_certificates = certificate(40), "certificate-invalid"),
        (|it| it.agent.limits = usage("open-files", 79), ""),
        (|it| it.agent.limits = usage("open-files", 80), "open-files-high"),
        (|it| it.agent.limits = usage("appconfig-files", 99), "limit-high"),
        (|it| it.unhealthy_servers = vec![NodeId([2; 16])], "server-behind"),
        (|it| it.backups = aged(3 * HOUR_MS), "backup-old"),
    ];
    for (change, wanted) in cases {
        let mut facts = ServerFacts { backups: aged(HOUR_MS), ..sound() };
        change(&mut facts);
        assert_eq!(codes(Some(Ok(facts)), false), wanted);
    }
}

#[test]
fn roots_have_findings_of_their_own() {
    use model::diagnosis::{FIRST_ROOT, RENEWED_FIRST_ROOT, SERVICES_ROOT};

    for (place, ends_ms, wanted) in [
        (SERVICES_ROOT, 60, "services-root-ends"),
        (FIRST_ROOT, 40, "first-root-ends"),
        (RENEWED_FIRST_ROOT, 60, "root-renewed"),
        (RENEWED_FIRST_ROOT, 600, ""),
    ] {
        let mut facts = ServerFacts { backups: aged(HOUR_MS), ..sound() };
        facts.agent.expiring_certificates =
            vec![ExpiringCertificate { place: place.into(), begins_ms: 1, ends_ms }];
        assert_eq!(codes(Some(Ok(facts)), false), wanted);
    }
}

#[test]
fn nothing_about_servers_is_fine_while_one_has_not_reported() {
    for (third, wanted) in [
        (Some(Err(RpcError::Protocol("unknown".into()))), "server-unknown"),
        (Some(Err(RpcError::Broken("late".into()))), "server-unknown"),
        (Some(Err(RpcError::AclNotFound)), "server-unknown"),
        (None, "quorum-at-risk server-down server-unknown"),
    ] {
        assert_eq!(codes(third.clone(), false), wanted);
        assert_eq!(codes(third, true), "services-ok");
    }
}

#[test]
fn arguments_stay_text_on_one_short_line() {
    let finding = DISK_UNKNOWN.with("server", "{reason}\n}").with("reason", "é".repeat(999));
    let wanted = format!("The disk of {{reason}} }} was not checked: {}…", "é".repeat(400));
    assert_eq!(report(vec![finding])["Findings"][0]["Message"], wanted);
}

#[test]
fn servers_of_gossip_are_compared_with_those_of_raft() {
    let (alive, failed, left) = ((true, false), (false, false), (false, true));
    for (more, expected_servers, in_dc2, wanted) in [
        (vec![("dc1", alive)], 3, Ok(1), "servers-outside"),
        (vec![("dc1", left)], 3, Ok(1), ""),
        (vec![("dc1", left)], 5, Ok(1), "servers-removed"),
        (vec![("dc1", failed)], 3, Ok(1), "servers-removed"),
        (vec![("dc2", alive), ("dc2", left)], 3, Ok(1), ""),
        (vec![("dc2", alive), ("dc2", alive)], 3, Ok(1), "servers-outside"),
        (
            vec![("dc2", alive), ("dc2", failed)],
            3,
            Err("late"),
            "remote-servers-down datacenter-silent",
        ),
        (vec![("dc3", failed)], 3, Ok(1), "datacenter-down"),
    ] {
        let server = |(n, (datacenter, (is_alive, has_left))): (u8, (&str, _))| GossipServer {
            id: NodeId([n; 16]),
            name: format!("s{n}").into(),
            datacenter: datacenter.into(),
            is_alive,
            has_left,
        };
        let servers = (1..).zip([("dc1", alive); 3].into_iter().chain(more)).map(server).collect();
        let facts = GossipFacts {
            datacenter: "dc1".into(),
            servers,
            expected_servers,
            wrong_keys: Vec::new(),
        };
        let in_dc2 = in_dc2.map(|count| vec![NodeId([4; 16]); count]).map_err(str::to_owned);
        let gossip = GossipEvidence { facts, remote: [("dc2".into(), in_dc2)].into() };
        let found = codes_with(Some(Ok(sound())), false, gossip);
        assert_eq!(found.replace("backup-none", "").trim(), wanted);
    }
}
