//! Ports that nothing protects refuse public addresses.

use support::{Muster, PATIENCE};

use super::{ALIVE, KEY, Machines, ONLY_SERVER};

const REFUSAL: &str = "is a public address, and nothing protects this port";
const TRUST: &str = "-trusted-networks=203.0.113.0/24";
const ADAPTERS: &str = "-hcl=ports { nacos = 8848 eureka = 8761 apollo = 8080 spring_config = 8888 \
                        etcd = 2379 zookeeper = 2181 }";

/// Starts an agent whose gossip and RPC come from a public address.
fn start_public(machines: &Machines, n: u8, flags: &[&str]) -> Muster {
    let mut agent = machines.prepare(n, flags);
    let public = machines.make_public(n);
    agent.replace_argument(&format!("-bind={}", agent.ip), &format!("-bind={public}"));
    agent.start();
    agent
}

/// Makes machine 2 connect from its public address, and returns a function that sends it a request for
/// the server. That function returns the body and the status.
fn public_client(machines: &Machines, server: &Muster) -> impl Fn(&str, &str) -> String {
    let source = machines.make_public(2);
    machines.shell(2, &format!("ip route change default via 10.99.0.254 src {source}"));

    move |flags, target| {
        let url = format!("http://{}:{target}", server.ip);
        machines
            .shell(2, &format!("curl --noproxy '*' -s -m 60 -w ' %{{http_code}}' {flags} '{url}'"))
    }
}

#[test]
fn a_public_client_can_only_probe_the_ports() {
    let Some(machines) = Machines::new(2) else { return };
    let server = machines.start(1, &[&ONLY_SERVER[..], &[ADAPTERS]].concat());
    server.wait_for_leader();
    server.put("/v1/agent/service/register", r#"{"Name": "web", "Meta": {"owner": "finance"}}"#);
    let send = public_client(&machines, &server);

    for (flags, target) in [
        ("", "8500/v1/kv/a"),
        ("-X PUT", "8500/v1/kv/a"),
        ("--http2-prior-knowledge", "8500/v1/snapshot"),
        ("", "8848/nacos/v1/cs/configs?dataId=a&group=b"),
        ("", "8761/eureka/apps"),
        ("", "8080/configs/shop/default/health"),
        ("", "8888/shop/health"),
        ("-d {}", "2379/v3/kv/range"),
    ] {
        let answer = send(flags, target);
        assert!(answer.contains(REFUSAL) && answer.ends_with(" 403"), "{target}: {answer}");
        assert!(answer.contains("default_policy") && answer.contains("trusted_networks"));
    }
    let grpc = "-i --http2-prior-knowledge -H 'Content-Type: application/grpc' -d ''";
    assert!(send(grpc, "9848/Request/request").contains("grpc-status: 7"));
    server.wait_for_log("refused a public address");

    for target in [
        "8500/v1/status/leader",
        "8848/nacos/v1/console/health/liveness",
        "8761/actuator/health",
        "8080/health",
        "8888/actuator/health",
        "2379/livez",
    ] {
        assert!(send("", target).ends_with(" 200"), "{target}");
    }
    assert_eq!(send("", "8500/v1/agent/health/service/name/web?format=json"), "passing 200");

    let word = |word| {
        machines
            .shell(2, &format!("exec 3<>/dev/tcp/{}/2181; echo -n {word} >&3; cat <&3", server.ip))
    };
    assert_eq!(word("ruok"), "imok");
    assert!(word("dump").contains(REFUSAL));
}

#[test]
fn acls_that_deny_or_the_setting_admit_a_public_client() {
    let deny = r#"-hcl=acl { enabled = true default_policy = "deny" tokens { initial_management = "root" } }"#;
    for flag in [deny, TRUST] {
        let Some(machines) = Machines::new(2) else { return };
        let server = machines.start(1, &[&ONLY_SERVER[..], &[ADAPTERS, KEY, flag]].concat());
        server.wait_for_leader();

        let send = public_client(&machines, &server);
        support::eventually("the key is written", || {
            let answer = send("-X PUT -H 'X-Consul-Token: root'", "8500/v1/kv/a");
            if answer == "true 200" { Ok(()) } else { Err(answer) }
        });
        assert!(send("-u muster:root", "8761/eureka/apps").ends_with(" 200"));
    }
}

#[test]
fn a_public_agent_needs_a_key_or_the_setting_to_join_and_then_stays_admitted() {
    let Some(machines) = Machines::new(3) else { return };
    let nothing = "-log-level=info";
    let mut server = machines.start(1, &[&ONLY_SERVER[..], &[nothing]].concat());
    let member = start_public(&machines, 2, &[]);
    let log = member.wait_for_log(REFUSAL);
    assert!(log.contains("gossip key") && log.contains("trusted_networks"), "{log}");

    server.kill();
    server.replace_argument(nothing, TRUST);
    server.start();
    member.wait_for_node("n2");
    support::eventually("the member is saved", || {
        let saved = std::fs::read_to_string(machines.dir.path().join("n1/serf/local.snapshot"));
        saved.ok().filter(|text| text.contains("203.0.113.2")).ok_or_else(|| server.tail())
    });

    // This is how a cluster of an earlier release starts after its upgrade.
    server.kill();
    server.replace_argument(TRUST, nothing);
    server.start();
    start_public(&machines, 3, &[]).wait_for_log(REFUSAL);
    server.wait_for_members(PATIENCE, ALIVE, &["n1", "n2"]);
    support::eventually("the member writes", || {
        support::http(&member.address(), "PUT", "/v1/kv/a", b"")?.try_json()
    });
}

#[test]
fn servers_with_public_addresses_admit_those_that_they_join() {
    let Some(machines) = Machines::new(3) else { return };
    let flags =
        ["-server", "-bootstrap-expect=2", "-retry-join=203.0.113.2", "-retry-join=203.0.113.3"];
    let servers = [2, 3].map(|n| start_public(&machines, n, &flags));

    servers.iter().for_each(|server| drop(server.wait_for_leader()));
}

#[test]
fn a_key_admits_a_public_agent() {
    let Some(machines) = Machines::new(2) else { return };
    let _server = machines.start(1, &[&ONLY_SERVER[..], &[KEY]].concat());

    start_public(&machines, 2, &[KEY]).wait_for_node("n2");
}
