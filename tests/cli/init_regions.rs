//! `init` with several datacenters: it joins them, follows promotions, and retires them. Also servers that
//! do not vote.

use crate::small_cluster::SmallCluster;

const IN_DC2: &str = ". ./muster-dc2/admin/env";

#[test]
fn empty_servers_elect_a_leader_although_one_does_not_vote() {
    let mut cluster = SmallCluster::start();
    let ip = cluster.network.ip(2);
    cluster.run(&format!("muster init -update -non-voting={ip}")).expect("written");

    cluster.agents.clear();
    cluster.run("muster init -update").expect("written for empty servers");
    cluster.add("muster-cluster/server-1", 1);
    cluster.add("muster-cluster/server-2", 2);
    cluster.wait_for("muster init -finish", "All tokens");
    cluster.wait_for("muster operator raft list-peers | grep server-2", "false");
}

#[test]
fn a_primary_at_a_new_address_finds_the_other_datacenters() {
    let mut cluster = SmallCluster::start();
    cluster.add_datacenter("muster-cluster", "muster-dc2/server-1", 2);

    cluster.agents.remove(0);
    let update = format!("muster init -update server-1={}", cluster.network.ip(3));
    assert!(cluster.run(&update).expect("written").contains("for empty servers"));
    cluster.add("muster-cluster/server-1", 3);
    cluster.wait_for("muster members -wan -status=alive", "server-1.dc2");
}

#[test]
fn a_retired_datacenter_loses_its_tokens_and_is_forgotten() {
    let mut cluster = SmallCluster::start();
    cluster.add_datacenter("muster-cluster", "muster-dc2/server-1", 2);
    cluster.add_datacenter("muster-cluster", "muster-dc3/server-1", 3);
    let update = "muster init -update -primary=muster-cluster -dir=muster-dc2";
    let joined =
        "grep -h retry_join_wan muster-cluster/server-1/muster.hcl muster-dc2/server-1/muster.hcl";
    let joins_of_dc3 = |cluster: &SmallCluster| {
        cluster.run(&format!("muster init -update; {update}")).expect("written");
        cluster.run(joined).expect("settings").matches(&cluster.network.ip(3)).count()
    };
    assert_eq!(joins_of_dc3(&cluster), 2);

    let setup = r#"muster namespace create -datacenter=dc2 shop
        muster query put -datacenter=dc2 -namespace=shop -name=cart -service=cart -failover=dc3
        muster query put -name=stock -service=stock -failover=dc2
        echo 'Failover = { Datacenters = ["dc3"] }' | muster traffic write orders -
        echo 'Routes = [{ Name = "a", To = [{ Datacenter = "dc3" }] }]' | muster traffic write pay -
        grep -h ' replication =' muster-dc3/server-1/muster.hcl | cut -d '"' -f 2 >dc3.token
        muster acl token list -token-file=dc3.token"#;
    cluster.run(setup).expect("created");
    cluster
        .run("muster leave -http-addr=$(. ./muster-dc3/admin/env; echo $MUSTER_HTTP_ADDR)")
        .expect("left");
    cluster.wait_for("muster members -wan | grep server-1.dc3 || echo left", "left");
    cluster.wait_for(
        &format!("{IN_DC2}\nmuster members -wan | grep server-1.dc3 || echo left"),
        "left",
    );
    cluster.run("rm -r muster-dc3").expect("removed");

    cluster.assert_refused("muster init -retire=dc1", "dc1 is the primary datacenter");
    cluster.assert_refused("muster init -retire=dc33", "there is no datacenter named");
    cluster.assert_refused("muster init -retire=dc3 -dir=muster-dc2", "the primary datacenter dc1");
    let said = cluster.run("muster init -retire=dc3").expect("retired");
    for (text, count) in [
        ("Deleted the token", 4),
        ("Deleted the policy", 2),
        ("is still a target", 3),
        ("query \"cart\" in dc2, namespace shop", 1),
        ("-rotate-gossip-key", 1),
    ] {
        assert_eq!(said.matches(text).count(), count, "{text}: {said}");
    }
    cluster.assert_refused("muster acl token list -token-file=dc3.token", "ACL not found");
    assert_eq!(joins_of_dc3(&cluster), 0);
}

#[test]
fn secrets_are_rotated_after_the_primary_and_its_directory_are_lost() {
    let mut cluster = SmallCluster::start();
    cluster.add_datacenter("muster-cluster", "muster-dc2/server-1", 2);
    cluster.add_datacenter("muster-cluster", "muster-dc3/server-1", 3);
    cluster.agents[0].2.kill();
    cluster.work_in("muster-dc2");
    cluster
        .run("mv muster-cluster/admin/management.token old.token; rm -r muster-cluster")
        .expect("lost");
    cluster.wait_for("muster operator primary promote -force -yes", "dc2");

    cluster.wait_for("muster init -finish -dir=muster-dc3", "All tokens");
    cluster.assert_refused("muster init -rotate-authority -dir=muster-dc3", "the directory of dc2");
    let update = "muster init -update -dir=muster-dc3 -primary=muster-dc2";
    let install = |cluster: &SmallCluster| {
        cluster.run(update).expect("written");
        cluster.install_and_reload(1);
        cluster.install_and_reload(2);
    };

    // The new primary's directory owns the management token, and the others follow it.
    cluster.run("muster init -rotate-tokens -dir=muster-dc3").expect("replaced");
    cluster.run("cmp old.token muster-dc3/admin/management.token").expect("unchanged");
    cluster.run("muster init -rotate-tokens -dir=muster-dc2").expect("replaced");
    install(&cluster);
    cluster.run("muster init -delete-old-tokens -dir=muster-dc2").expect("deleted");
    cluster.run("muster init -delete-old-tokens -dir=muster-dc3").expect("deleted");
    cluster.assert_refused("muster kv put -token-file=old.token a b", "ACL not found");

    for round in 1..=3 {
        let said = cluster.run("muster init -rotate-authority -dir=muster-dc2").expect("written");
        assert!(said.starts_with(&format!("Round {round} of 3")), "{said}");
        install(&cluster);
    }
    cluster.restart(2);
    cluster.wait_for_copies("muster-dc3");

    let said = cluster.run("muster init -retire=dc1 -dir=muster-dc2").expect("retired");
    assert_eq!(said.matches("Deleted the token").count(), 3, "{said}");

    // Without any server, the folders still name the new primary.
    cluster.agents.clear();
    cluster.run("muster init -update -dir=muster-dc3").expect("written");
    cluster.run("grep 'primary_datacenter = .dc2' muster-dc3/server-1/muster.hcl").expect("found");
}

#[test]
fn directories_of_an_earlier_release_follow_a_handover() {
    let mut cluster = SmallCluster::start();
    cluster.run("cp muster-cluster/admin/cluster.json alone.json").expect("copied");
    cluster.add_datacenter("muster-cluster", "muster-dc2/server-1", 2);
    // Release 0.6.0 has none of these fields, and tells the primary's directory nothing.
    let older = "mv alone.json muster-cluster/admin/cluster.json
        sed -i '/NonVoting/d; /Promotions/d; /Secondaries/d' muster-*/admin/cluster.json";
    cluster.run(older).expect("edited");
    cluster.wait_for(&format!("{IN_DC2}\nmuster operator primary promote -yes"), "dc2");

    let add =
        format!("muster init -primary=muster-cluster -datacenter=dc3 {}", cluster.network.ip(3));
    cluster.assert_refused(&add, "name the directory of dc2");
    let steps = cluster.run("muster init -update").expect("written");
    assert!(steps.contains("muster init -finish"), "{steps}");
    cluster.wait_for("muster init -finish", "Set the replication token of server-1");

    // The former primary replaces its own tokens, and no longer the management token.
    cluster.run("muster init -rotate-tokens").expect("replaced");
    cluster.install_and_reload(0);
    let said = cluster.run("muster init -delete-old-tokens").expect("deleted");
    assert_eq!(said.matches("Deleted the old token").count(), 4, "{said}");
    cluster
        .run("cmp muster-cluster/admin/management.token muster-dc2/admin/management.token")
        .expect("equal");
    cluster.restart(0);
    cluster.wait_for_copies("muster-cluster");

    cluster.agents.remove(0);
    cluster.work_in("muster-dc2");
    cluster.run("muster init -retire=dc1 -dir=muster-dc2").expect("retired");
    let left = cluster.run("muster acl token list; muster acl policy list").expect("lists");
    // A random id may contain these letters too.
    assert!(left.split([' ', '-', '\n']).all(|word| word != "dc1"), "{left}");
}
