//! ACLs protect nothing while the RPC port is open, so no such cluster is created by mistake.

use support::{Muster, Network, PATIENCE, eventually, http};

use super::{ALIVE, KEY, Machines, ONLY_SERVER};

const DENY: &str = r#"-hcl=acl { enabled = true default_policy = "deny" tokens { initial_management = "root" default = "root" } }"#;
const ACCEPT: &str = "-trusted-networks=10.99.0.0/24";

fn restart(server: &mut Muster, old: &str, new: &str) {
    server.kill();
    server.replace_argument(old, new);
    server.start();
}

fn has_open_port(server: &Muster) -> bool {
    let (code, report, _) = server.command(&["doctor"], &[]);
    code == 2 && report.contains("nothing protects its RPC port")
}

#[test]
fn a_server_alone_admits_only_its_machine_until_it_has_a_key_or_an_accepted_network() {
    let Some(machines) = Machines::new(3) else { return };
    let all_addresses = "-trusted-networks=0.0.0.0/0";
    let mut server = machines.start(1, &[&ONLY_SERVER[..], &[DENY, all_addresses]].concat());
    server.wait_for_leader();
    assert_eq!(server.put("/v1/kv/a", "secret"), "true");
    assert!(!has_open_port(&server));

    restart(&mut server, all_addresses, all_addresses);
    server.wait_for_leader();
    let mut client = machines.start(2, &[DENY, all_addresses]);
    let other_server = machines.start(3, &["-server", DENY]);
    let report = eventually("doctor names both", || {
        let (code, report, _) = server.command(&["doctor"], &[]);
        let has_both = report.contains("refused n2") && report.contains("refused n3");
        if code == 2 && has_both { Ok(report) } else { Err(report) }
    });
    assert!(report.contains("gossip key") && report.contains("trusted_networks"), "{report}");
    let log = server.wait_for_log("refused an agent on another machine");
    assert!(log.contains("encrypt = ") && log.contains(r#"["10.99.0.0/24"]"#), "{log}");
    assert_eq!(other_server.json("/v1/status/leader"), "", "it has got no log");
    drop(other_server);

    restart(&mut server, all_addresses, ACCEPT);
    client.wait_for_node("n2");

    for (agent, old) in [(&mut server, ACCEPT), (&mut client, all_addresses)] {
        restart(agent, old, KEY);
    }
    client.wait_for_leader();
    assert_eq!(client.get("/v1/kv/a?raw").text(), "secret");
}

#[test]
fn an_agent_next_to_a_lone_server_lets_no_other_machine_in() {
    let Some(machines) = Machines::new(2) else { return };
    let server = machines.start(1, &[&ONLY_SERVER[..], &[DENY]].concat());
    server.wait_for_leader();

    let flags = [DENY, "-serf-lan-port=8311", "-http-port=8511", "-dns-port=-1"];
    let mut neighbour =
        Muster::prepare_member(machines.dir.path(), &Network::apart(), 1, "neighbour", &flags)
            .wrapped(machines.namespaces.wrap(1))
            .argument(&format!("-retry-join={}:8301", Network::apart().ip(1)));
    neighbour.start();
    let address = format!("{}:8511", Network::apart().ip(1));
    eventually("the neighbour reaches the server", || {
        let answer = http(&address, "PUT", "/v1/kv/a", b"secret")?;
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });

    // Without a direct way, an agent asks the others for a detour.
    machines.namespaces.block(1, 8300);
    let stranger = machines.start(2, &[DENY]);
    stranger.wait_for_log("member joined: name=neighbour");
    assert_ne!(stranger.get("/v1/kv/a?raw").text(), "secret");
}

#[test]
fn an_existing_cluster_with_an_open_port_goes_on_and_takes_new_servers() {
    let Some(machines) = Machines::new(3) else { return };
    let join = format!("-retry-join={}", Network::apart().ip(2));
    let flags = |last| ["-server", "-bootstrap-expect=2", DENY, &join, last];
    let nothing = "-log-level=info";

    let mut first = machines.start(1, &flags(ACCEPT));
    let mut second = machines.start(2, &flags(nothing));
    second.wait_for_log("creates no new one");
    eventually("the bootstrap is put off", || {
        let logs = first.tail() + &second.tail();
        if logs.contains("not bootstrapping yet; trying again") { Ok(()) } else { Err(logs) }
    });

    restart(&mut second, nothing, ACCEPT);
    second.wait_for_leader();
    first.wait_for_node("n2");
    for server in [&mut first, &mut second] {
        restart(server, ACCEPT, nothing);
    }

    let third = machines.start(3, &flags(nothing));
    third.wait_for_leader();
    first.wait_for_members(PATIENCE, ALIVE, &["n1", "n2", "n3"]);
    eventually("doctor fails", || has_open_port(&third).then_some(()).ok_or_else(|| third.tail()));
}
