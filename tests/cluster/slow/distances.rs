//! Three datacenters that are 300, 150 and 20 ms away from the primary one, with ACLs and TLS.

use std::time::Duration;

use serde_json::{Value, json};
use support::certificates::Authority;
use support::process::RARE_ELECTIONS;
use support::processor_waits::{self, IndependentAgent};
use support::relay::Relay;
use support::{Muster, Network, eventually, now};

use super::{becomes, instance, over_dns, over_http, own_time, query};
use crate::federation::Federation;
use crate::secondary::ROOT;

/// The datacenter of each server, and the round trip to it from other datacenters in milliseconds. A relay
/// cannot tell its callers apart, so all requests to dc1 take the longest time.
const SERVERS: [(u8, u64); 5] = [(1, 300), (1, 300), (2, 300), (3, 150), (4, 20)];
/// If the machine stalls for this long during a query, the farthest datacenter may be skipped.
const STALL: Duration = Duration::from_millis(200);

struct DistantDatacenters {
    federation: Federation,
    /// The relays, in the order of [`SERVERS`].
    relays: Vec<Relay>,
    _independent: IndependentAgent,
    _dir: tempfile::TempDir,
}

impl DistantDatacenters {
    /// Starts all agents, and creates the query `db`, which prefers the farthest datacenter. Only the
    /// leader of dc1 has connections to the others by then, so that a query at its follower has to open them.
    fn start() -> Self {
        processor_waits::measure();
        let dir = tempfile::tempdir().expect("a directory");
        let authority = Authority::new(dir.path(), "ca");
        let shared = [1, 2, 3, 4].map(|datacenter| settings(&authority, datacenter));

        let network = Network::new();
        let wan = |n| network.ip(100 + n);
        let relay = |(n, (_, ms))| Relay::start(&wan(n), &network.ip(n), Duration::from_millis(ms));
        let relays = (1..).zip(SERVERS).map(relay).collect();

        let federation = Federation::start_as(&[2, 1, 1, 1], network, |n, agent| {
            let mut settings = shared[0].clone();
            if let Some((datacenter, _)) = SERVERS.get(usize::from(n - 1)) {
                settings = shared[usize::from(datacenter - 1)].clone();
                settings["advertise_addr_wan"] = json!(wan(n));
                settings["serf_wan"] = json!(wan(n));
                settings["retry_join_wan"] = json!([wan(1)]);
                settings["retry_interval_wan"] = json!("1s");
            }

            let file = agent.log.with_extension("json");
            std::fs::write(&file, settings.to_string()).expect("written");
            agent.argument(&format!("-config-file={}", file.display())).argument(RARE_ELECTIONS)
        });

        let query = query(&["dc2", "dc3", "dc4"]);
        eventually("a query", || federation.ask("POST", "/v1/query", &query)?.try_json());
        for server in &federation.servers[0] {
            becomes("the query is stored", true, || {
                server.get("/v1/query?stale").text().contains("dc2")
            });
        }
        for server in federation.servers[1..].iter().flatten() {
            becomes("tokens are copied", true, || {
                server.json("/v1/acl/replication")["ReplicatedTokenIndex"].as_u64() > Some(0)
            });
        }

        Self { federation, relays, _independent: IndependentAgent::start(dir.path()), _dir: dir }
    }

    fn server(&self, datacenter: usize) -> &Muster {
        &self.federation.servers[datacenter - 1][0]
    }

    /// Sets the status of the instance in a datacenter, whose address ends with that number.
    fn set_status(&self, datacenter: usize, status: &str) {
        let body = instance(&format!("192.0.2.{datacenter}"), status);
        let register = || self.server(datacenter).http("PUT", "/v1/catalog/register", &body).text();
        becomes("the status is stored", "true", register);
    }

    /// Checks the next result of the query over DNS and HTTP, at the client agent and at a server.
    #[track_caller]
    fn expect(&self, in_dns: &str, in_http: &str) {
        for (name, agent) in [("client agent", &self.federation.client), ("server", self.server(1))]
        {
            let resolve = || over_dns(agent, "db.query.consul");
            expect_at_once(&format!("DNS at the {name}"), in_dns, resolve);

            let execute = || over_http(agent, "/v1/query/db/execute");
            expect_at_once(&format!("HTTP at the {name}"), in_http, execute);
        }
    }

    #[track_caller]
    fn expect_instance_of(&self, datacenter: usize) {
        let address = format!("192.0.2.{datacenter}");
        self.expect(&address, &address);
    }
}

fn settings(authority: &Authority, datacenter: u8) -> Value {
    let own = authority.issue(&format!("server.dc{datacenter}.consul"));
    json!({
        "primary_datacenter": "dc1",
        "acl": {"enabled": true, "default_policy": "deny", "enable_token_replication": true,
            "tokens": {"initial_management": ROOT, "replication": ROOT, "default": ROOT}},
        "tls": {"internal_rpc": {
            "ca_file": authority.file, "cert_file": own.certificate, "key_file": own.key,
            "verify_incoming": true, "verify_outgoing": true, "verify_server_hostname": true}},
    })
}

/// Checks the first answer. If the machine has stalled, waits for the right one instead: a server that
/// was too late is avoided for some time.
#[track_caller]
fn expect_at_once(what: &str, wanted: &str, ask: impl Fn() -> String) {
    let asked = now();
    let found = ask();
    let answered = now();

    let stalled = (answered - asked) - own_time(what, asked, answered);
    if found != wanted {
        assert!(stalled >= STALL, "{what}: {found:?} instead of {wanted:?}");
        becomes(what, wanted, ask);
    }
}

#[test]
fn failovers_locks_and_tokens_work_between_distant_datacenters() {
    let distant = DistantDatacenters::start();

    failover_keeps_its_order(&distant);
    lock_excludes_callers_of_other_datacenters(&distant);
    tokens_are_copied_and_deleted(&distant);
}

fn failover_keeps_its_order(distant: &DistantDatacenters) {
    (2..=4).for_each(|datacenter| distant.set_status(datacenter, "passing"));
    for datacenter in 2..=4 {
        distant.expect_instance_of(datacenter);
        distant.set_status(datacenter, "critical");
    }
    distant.expect("NXDOMAIN", "");

    distant.set_status(2, "passing");
    distant.expect_instance_of(2);
}

fn lock_excludes_callers_of_other_datacenters(distant: &DistantDatacenters) {
    let session = |agent: &Muster| {
        let body = r#"{"Node": "db", "NodeChecks": [], "Checks": []}"#;
        let created = agent.http("PUT", "/v1/session/create?dc=dc2", body).json();
        created["ID"].as_str().expect("an id").to_owned()
    };
    let holder = &distant.federation.client;
    let rival = distant.server(3);
    let of_holder = session(holder);
    let of_rival = session(rival);

    let key = "/v1/kv/job?dc=dc2";
    assert_eq!(holder.put(&format!("{key}&acquire={of_holder}"), ""), "true");
    assert_eq!(rival.put(&format!("{key}&acquire={of_rival}"), ""), "false");

    let index = rival.get(key).index();
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| rival.json(&format!("{key}&index={index}")));
        assert_eq!(holder.put(&format!("{key}&release={of_holder}"), ""), "true");
        let released = now();

        assert_eq!(waiter.join().expect("an answer")[0]["Session"], Value::Null);
        assert!(own_time("the waiter", released, now()) <= Duration::from_secs(2));
    });
    assert_eq!(rival.put(&format!("{key}&acquire={of_rival}"), ""), "true");
}

fn tokens_are_copied_and_deleted(distant: &DistantDatacenters) {
    let token = distant.server(2).http("PUT", "/v1/acl/token", "{}").json();
    let id = token["AccessorID"].as_str().expect("an id");
    let wait_for_copies = |exist: bool| {
        for server in distant.federation.servers.iter().flatten() {
            let list = || server.json("/v1/acl/tokens").to_string();
            becomes("the copy follows the token", exist, || list().contains(id));
        }
    };
    wait_for_copies(true);

    assert_eq!(distant.server(1).http("DELETE", &format!("/v1/acl/token/{id}"), "").status, 200);
    wait_for_copies(false);
}

#[test]
fn a_silent_datacenter_does_not_keep_dead_instances_of_another_in_a_query() {
    let distant = DistantDatacenters::start();
    distant.set_status(4, "passing");

    distant.relays[2].stall_all();
    distant.expect_instance_of(4);

    // The silent dc2 may have instances, so the result is an error and not an empty list.
    distant.set_status(4, "critical");
    distant.expect("SERVFAIL", "Remote DC has no server currently reachable: dc2");
}
