//! `init` replaces tokens and the authority, and never brings old ones back. Also other changes of
//! such a cluster, as its administrator sees them.

use std::net::TcpListener;

use crate::small_cluster::SmallCluster;

const TOKEN_FILE: &str = "muster-cluster/admin/management.token";

#[test]
fn replaced_tokens_stay_deleted_after_an_update_and_a_restore() {
    let mut cluster = SmallCluster::start();
    let with_old_token = "muster kv put -token-file=old.token a b";
    cluster.run(&format!("cp {TOKEN_FILE} old.token")).expect("copied");
    cluster.run("cp -r muster-cluster old && muster snapshot save old.snap").expect("saved");
    cluster.run("muster init -rotate-tokens").expect("replaced");
    cluster.run(with_old_token).expect("still valid");
    cluster.install_and_reload(0);

    let findings = cluster.run("muster doctor || true").expect("findings");
    assert!(!findings.contains("initial_management"), "{findings}");

    let said = cluster.run("muster init -delete-old-tokens 2>&1").expect("deleted");
    assert_eq!(said.matches("Deleted the old token").count(), 4, "{said}");
    cluster.assert_refused(with_old_token, "ACL not found");

    // An outdated directory writes nothing.
    cluster.assert_refused("cp -r old copy; muster init -update -dir=old", "refuses the token in");
    cluster.run("diff -r old copy").expect("unchanged");
    let cure = format!("cp {TOKEN_FILE} old/admin; muster init -update -dir=old");
    cluster.run(&format!("{cure}; ! grep initial_management old/server-1/*")).expect("written");

    // Empty servers get the token, also if they have started with a folder that lacks it.
    cluster.agents.clear();
    cluster.add("muster-cluster/server-1", 1);
    cluster.agents[0].2.wait_for_leader();
    assert!(cluster.run("muster init -update").expect("written").contains("for empty servers"));
    cluster.agents.clear();
    cluster.add("muster-cluster/server-1", 1);
    cluster.wait_for("muster snapshot restore old.snap", "Restored");
    cluster.wait_for("muster init -finish", "All tokens");
    cluster.assert_refused(with_old_token, "ACL not found");
}

#[test]
fn the_authority_of_two_datacenters_is_replaced_in_three_rounds() {
    let mut cluster = SmallCluster::start();
    let [near, far] = [1, 2].map(|number| cluster.network.ip(number));
    let add = format!("muster init -primary=muster-cluster -datacenter=dc2 {far}");
    cluster.run(&format!("{add}; muster init -finish -dir=muster-dc2")).expect("written");
    cluster.add("muster-dc2/server-1", 2);
    cluster.add("muster-cluster/clients", 3);
    cluster.wait_for("muster kv put -datacenter=dc2 a b", "Success");
    cluster.run("cp -r muster-cluster old").expect("copied");

    let rotate = "muster init -rotate-authority";
    for round in 1..=3 {
        let said = cluster.run(rotate).expect("written");
        assert!(said.starts_with(&format!("Round {round} of 3")), "{said}");
        cluster
            .run("muster init -update -dir=muster-dc2 -primary=muster-cluster")
            .expect("written");
        for (number, ip) in [&near, &far].into_iter().enumerate() {
            if round < 3 {
                cluster.assert_refused(rotate, &format!(" at {ip}; install it"));
            }
            cluster.install_and_reload(number);
        }
        cluster.install_and_reload(2);
    }

    // New connections work, and nothing of the old authority remains.
    cluster.restart(2);
    cluster.restart(1);
    cluster.wait_for("muster kv put -datacenter=dc2 a b", "Success");
    let count = cluster.run("cat muster-cluster/admin/*.pem | grep -c BEGIN");
    assert_eq!(count, Ok("2\n".to_owned()));
    cluster.assert_refused("muster init -update -dir=old", "a certificate of another authority");

    // A further datacenter replaces the tokens of its agents, and keeps the management token.
    cluster.run("muster init -rotate-tokens -dir=muster-dc2").expect("replaced");
    let said = cluster.run("muster init -delete-old-tokens -dir=muster-dc2").expect("deleted");
    assert_eq!(said.matches(" in dc2\"").count(), 4, "{said}");
    cluster.run(&format!("cmp {TOKEN_FILE} muster-dc2/admin/management.token")).expect("equal");
}

#[test]
fn service_whose_token_was_replaced_fails_and_recovers() {
    let mut cluster = SmallCluster::start();
    cluster.add("muster-cluster/clients", 2);
    let at_client = format!("-http-addr={}", cluster.agents[1].2.address());
    let program = TcpListener::bind((cluster.network.ip(2), 0)).expect("a socket");
    let address = program.local_addr().expect("an address");
    let register = format!(
        "muster services register {at_client} -name=reports -check-tcp={address} -check-interval=1s"
    );
    let doctor = "muster doctor reports || true";
    cluster.wait_for(&register, "Registered");
    cluster.wait_for(doctor, "1 of 1");

    cluster.run("muster init -rotate-tokens").expect("replaced");
    cluster.install_and_reload(0);
    cluster.install_and_reload(1);
    cluster.run("muster init -delete-old-tokens").expect("deleted");

    drop(program);
    cluster.wait_for(doctor, "connection refused");
    let _program = TcpListener::bind(address).expect("the same socket");
    cluster.wait_for(doctor, "1 of 1");
}

#[test]
fn new_adapter_needs_a_restart_and_the_administrator_sees_who_lacks_it() {
    let mut cluster = SmallCluster::start();
    cluster.add("muster-cluster/clients", 2);
    assert!(!cluster.run("muster init -update").expect("written").contains("restart"));
    let steps = cluster.run("muster init -update -adapter=eureka").expect("written");
    assert!(steps.contains("systemctl restart") && !steps.contains("reload"), "{steps}");

    cluster.install_and_reload(1);
    cluster.wait_for("muster doctor || true", "without a restart. Nodes (1): app");
    let at_client = format!("muster doctor -http-addr={} || true", cluster.agents[1].2.address());
    cluster.wait_for(&at_client, "without a restart: ports.eureka");

    cluster.restart(1);
    cluster.wait_for("muster doctor || true", "No client agent reports a problem");
}

#[test]
fn administrator_drains_a_client_machine_in_all_namespaces() {
    let mut cluster = SmallCluster::start();
    cluster.add("muster-cluster/clients", 2);
    let at_client = format!("-http-addr={}", cluster.agents[1].2.address());
    cluster.run("muster namespace create shop").expect("created");
    let register = format!("muster services register {at_client} -namespace=shop -name=cart");
    let doctor = "muster doctor -namespace=shop cart || true";
    cluster.wait_for(&register, "Registered");
    cluster.wait_for(doctor, "1 of 1");

    cluster.assert_refused("muster maint -enable -node=ap", "sees no node");
    cluster.assert_refused("muster maint -node=app", "-node needs -enable or -disable");
    cluster.run("muster maint -enable -node=app -reason=disk").expect("enabled");
    cluster.wait_for(doctor, "cart on app is taken out: disk");
    cluster.run("muster maint -disable -node=app").expect("disabled");
    cluster.wait_for(doctor, "1 of 1");

    // A node without an agent exists only in its namespace, and nothing would remove a passing check.
    let api = format!("http://{}/v1", cluster.agents[0].2.address());
    let curl = format!("curl -sf -H \"X-Consul-Token: $(cat {TOKEN_FILE})\"");
    let node = r#"{"Node": "db", "Address": "10.0.0.9", "Service": {"Service": "cart"}}"#;
    cluster
        .run(&format!("{curl} -X PUT {api}/catalog/register?ns=shop -d '{node}'"))
        .expect("registered");
    cluster.run("muster maint -enable -namespace=shop -node=db -reason=disk").expect("enabled");
    cluster.wait_for(doctor, "cart on db is taken out: disk");
    cluster.run("muster maint -disable -namespace=shop -node=db").expect("disabled");
    assert_eq!(cluster.run(&format!("{curl} {api}/health/node/db?ns=shop")), Ok("[]".to_owned()));
}
