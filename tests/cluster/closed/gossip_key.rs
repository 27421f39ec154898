//! The gossip key protects RPC and Raft.

use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::command::{STATE_VERSION, STATE_VERSION_MIN};
use net::{Channel, Identity, KeySettings, Limits, NodeRole, PeerPolicy, Pool};
use rt::net::SourceFilter;
use rt::{Clock, Rng, Tasks};
use support::process::{PATIENT, cli};
use support::relay::Relay;
use support::{Muster, Network, PATIENCE, http, within};
use tls::{KeyTls, RpcTls};
use tokio::sync::watch;

use super::{ALIVE, KEY, Machines, ONLY_SERVER};

/// Tries to open an RPC connection to a server, with a wrong key if there is a seed for one.
fn can_connect(server: &Muster, identity: Identity, channel: Channel, seeds: &[[u8; 32]]) -> bool {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let tasks = Tasks::new();
        let keys = watch::channel(Arc::new(KeyTls::new(seeds))).1;
        let key = KeySettings { keys, ..KeySettings::default() };
        let gossip = fake_gossip::FakeMembership::alone() as _;
        let tls = RpcTls::off();
        let policy =
            PeerPolicy::follow(&gossip, identity.role, key, SourceFilter::default(), &tasks);

        let limits = Limits { connect_timeout: PATIENCE, ..Limits::default() };
        let pool = Pool::new(identity, limits, tls, Clock::system(), Rng::from_seed(1), &tasks);
        pool.set_policy(policy);
        let address = format!("{}:8300", server.ip).parse().expect("an address");
        pool.connect(address, channel, PATIENCE).await.is_ok()
    })
}

/// Returns how many of four strangers get a connection. Each uses the id of a member.
fn admitted_strangers(server: &Muster) -> usize {
    let member = server.json("/v1/agent/self")["Config"]["NodeID"].clone();
    let node_id: NodeId = member.as_str().expect("a text").parse().expect("an id");
    let strangers = [
        (NodeRole::Client, STATE_VERSION, Channel::Rpc, &[][..]),
        (NodeRole::Client, STATE_VERSION, Channel::Rpc, &[[1; 32]]),
        (NodeRole::Server, STATE_VERSION, Channel::RaftLog, &[]),
        (NodeRole::Server, STATE_VERSION_MIN, Channel::RaftLog, &[]),
    ];

    let admitted = strangers.into_iter().filter(|&(role, state_version, channel, seeds)| {
        let identity = Identity { node_id, role, datacenter: "dc1".into(), state_version };
        can_connect(server, identity, channel, seeds)
    });
    admitted.count()
}

#[test]
fn only_agents_with_the_key_join_read_and_write_also_while_it_is_replaced() {
    let Some(machines) = Machines::new(5) else { return };
    let server = machines.start(1, &[&ONLY_SERVER[..], &[KEY, PATIENT]].concat());
    let member = machines.start(2, &[KEY, PATIENT]);
    member.wait_for_node("n2");

    let new = cli(&["keygen"]).1;
    let impatient = r#"-hcl=performance { rpc_hold_timeout = "200ms" }"#;
    let without = machines.start(3, &["-server", impatient]);
    let wrong = machines.start(4, &["-encrypt=qxycTi/SsePj/TZzCBmNXw==", impatient]);
    without.wait_for_log("wrong gossip key");
    wrong.wait_for_log("wrong gossip key");

    let old = KEY.trim_start_matches("-encrypt=");
    for step in
        [["-list", "-local-only"], ["-install", new.trim()], ["-use", new.trim()], ["-remove", old]]
    {
        let (code, _, error) = server.command(&["keyring"], &step);
        assert_eq!(code, 0, "{error}");

        assert_eq!(member.put("/v1/kv/step", step[0]), "true");
        assert_eq!(member.get("/v1/kv/step?raw").text(), step[0]);
        assert_eq!(admitted_strangers(&server), 0, "after {step:?}");
        for (stranger, method) in [(&without, "GET"), (&wrong, "GET"), (&wrong, "PUT")] {
            let answer = http(&stranger.address(), method, "/v1/kv/step", b"").expect("an answer");
            assert_eq!(answer.status, 500, "{}", answer.text());
        }
    }

    machines.start(5, &[KEY]).wait_for_log("wrong gossip key");
    server.wait_for_members(PATIENCE, ALIVE, &["n1", "n2"]);
}

#[test]
fn an_agent_whose_gossip_is_blocked_is_cut_off_only_by_force() {
    const NEW: &str = "qxycTi/SsePj/TZzCBmNXw==";
    let Some(machines) = Machines::new(2) else { return };
    let server = machines.start(1, &[&ONLY_SERVER[..], &[KEY]].concat());
    let member = machines.start(2, &[KEY]);
    member.wait_for_node("n2");
    assert_eq!(server.command(&["keyring"], &["-install", NEW]).0, 0);

    machines.namespaces.block(2, 8301);
    within(PATIENCE * 3, "gossip calls it failed, but it stays in use", || {
        let health = server.get("/v1/health/node/n2").text();
        let has_failed = server.command(&["members"], &[]).1.contains("failed");
        if health.contains("gossip port is blocked") && has_failed { Ok(()) } else { Err(health) }
    });

    let (code, _, error) = server.command(&["keyring"], &["-use", NEW]);
    assert!(code == 1 && error.contains("n2.dc1: not reached, but it still talks"), "{error}");
    assert_eq!(member.put("/v1/kv/a", ""), "true");

    let (code, _, warning) = server.command(&["keyring"], &["-force", "-use", NEW]);
    assert!(code == 0 && warning.contains("n2.dc1"), "{warning}");
}

#[test]
fn a_cluster_without_a_key_keeps_plain_rpc() {
    let Some(machines) = Machines::new(1) else { return };
    let server = machines.start(1, &ONLY_SERVER);
    server.wait_for_leader();
    assert_eq!(admitted_strangers(&server), 3, "all but the one that insists on a key");
}

/// Returns whether the value of a key can be read on the way to a second server, or from it.
fn is_overheard(flags: &[&str]) -> bool {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let first = Muster::member(dir.path(), &network, 1, "s1", &[&ONLY_SERVER, flags].concat());

    let advertised = network.ip(2);
    let bound = network.ip(102);
    let relay = Relay::start(&advertised, &bound, Duration::ZERO);
    let mut second = Muster::prepare_member(dir.path(), &network, 2, "s2", flags)
        .argument("-server")
        .argument(&format!("-advertise={advertised}"))
        .argument(&format!("-serf-lan-bind={advertised}"))
        .argument("-serf-wan-port=-1");
    second.replace_argument(&format!("-bind={advertised}"), &format!("-bind={bound}"));
    second.start();
    second.wait_for_leader();

    let value = "the password of the database";
    let recorded = relay.record(|| {
        first.put("/v1/kv/secret", value);
        assert_eq!(second.get("/v1/kv/secret?raw").text(), value);
        support::eventually("the second server has the value", || {
            let found = second.get("/v1/kv/secret?raw&stale").text();
            if found == value { Ok(()) } else { Err(found) }
        });
    });
    assert!(recorded.len() > value.len());
    recorded.windows(value.len()).any(|part| part == value.as_bytes())
}

#[test]
fn a_capture_of_rpc_shows_no_value() {
    assert!(is_overheard(&[]), "without a key, it does");
    assert!(!is_overheard(&[KEY]));
}
