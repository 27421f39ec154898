//! Each kind of mistake, and the way back.

use support::{Muster, eventually};

use super::{
    ROOT, Writer, ask, assert_nothing_lost, hinted_index, hold_lock, put, put_large_tree,
    replace_leader, run, run_as, start, value,
};

#[test]
fn keys_trees_and_namespaces_come_back_after_a_change_of_leader() {
    let mut cluster = start(3, ROOT);
    let writer = Writer::start(&cluster);
    let agent = &cluster.servers[0];
    let holder = hold_lock(agent, "leader", "");
    hold_lock(agent, "app/lock", "");
    for (key, value) in [("limit", "10"), ("limit", "99"), ("app/a", "1"), ("app/b", "2")] {
        put(agent, &format!("/v1/kv/{key}"), value);
    }
    put_large_tree(agent, 12);
    run(agent, "namespace create", &["shop"]);
    put(agent, "/v1/kv/k?ns=shop", "kept");
    put(
        agent,
        "/v1/catalog/register?ns=shop",
        r#"{"Node": "db", "Address": "127.0.0.9", "Service": {"Service": "db"}}"#,
    );
    run(agent, "appconfig publish", &["-namespace=shop", "orders/db.yml", "pool: 1"]);
    run(agent, "appconfig publish", &["-namespace=shop", "orders/db.yml", "pool: 2"]);

    let small = run(agent, "kv delete", &["-recurse", "app/"]);
    assert_eq!(small.0, "Success! Deleted keys with prefix: app/\n");
    assert!(small.1.starts_with("Deleted 3 keys. To take this back: "), "{}", small.1);
    let large = run(agent, "kv delete", &["-recurse", "large/"]);
    let namespace = run(agent, "namespace delete", &["shop"]);
    put(agent, "/v1/kv/app/b", "later");
    replace_leader(&mut cluster);

    let agent = &cluster.servers[1];
    let (listed, _) = run(agent, "undo", &[]);
    for text in [
        "Deleted the namespace shop with 1 key",
        "Deleted 12 keys with the prefix large/",
        "Keys and small trees",
    ] {
        assert!(listed.contains(text), "{listed}");
    }

    assert_eq!(run(agent, "kv history", &["limit"]).0.lines().count(), 3);
    assert!(run(agent, "kv diff", &["limit"]).0.contains("-10\n"));
    run(agent, "kv rollback", &["limit"]);
    assert_eq!(value(agent, "limit", "").as_deref(), Some("10"));

    let (preview, _) = run(agent, "undo", &["-dry-run", &hinted_index(&small)]);
    assert!(
        preview.contains("Would restore 1 key") && value(agent, "app/a", "").is_none(),
        "{preview}"
    );
    let (done, _) = run(agent, "undo", &[&hinted_index(&small)]);
    assert!(
        done.contains("Skipped 2:") && done.contains("app/b") && done.contains("app/lock"),
        "{done}"
    );
    let values = ["app/a", "app/b", "app/lock"].map(|key| value(agent, key, ""));
    assert_eq!(values, [Some("1".to_owned()), Some("later".to_owned()), None]);

    assert!(run(agent, "undo", &[&hinted_index(&large)]).0.contains("Restored 12 keys"));
    let (done, _) = run(agent, "undo", &[&hinted_index(&namespace)]);
    assert!(done.contains("Restored 1 namespace, 1 key, 1 file, 1 node, 1 instance"), "{done}");
    assert_eq!(value(agent, "k", "&ns=shop").as_deref(), Some("kept"));
    assert_eq!(
        run(agent, "appconfig history", &["-namespace=shop", "orders/db.yml"]).0.lines().count(),
        3
    );

    assert_eq!(ask(agent, ROOT, "GET", "/v1/kv/leader", "").json()[0]["Session"], holder);
    assert_nothing_lost(agent, &writer.stop());
}

#[test]
fn the_token_that_a_wrong_snapshot_has_removed_undoes_the_restore() {
    const FOREIGN: &str = "0e6f3c52-91d7-4b0a-8a43-5f2d7c9b1a22";
    let other = start(1, FOREIGN);
    let file = other.dir.path().join("other.snap").display().to_string();
    assert_eq!(ask(&other.servers[0], FOREIGN, "PUT", "/v1/kv/foreign", "1").status, 200);
    assert_eq!(run_as(&other.servers[0], FOREIGN, "snapshot save", &[&file]).0, 0);
    drop(other.servers);

    let mut cluster = start(3, ROOT);
    let writer = Writer::start(&cluster);
    hold_lock(&cluster.servers[0], "leader", "");
    put(&cluster.servers[0], "/v1/kv/ours", "1");
    // A leader would create the token of its configuration again.
    let token = put(
        &cluster.servers[0],
        "/v1/acl/token",
        r#"{"Policies": [{"Name": "global-management"}]}"#,
    );
    let token = token["SecretID"].as_str().expect("a secret");
    let as_operator = |agent: &Muster, line: &str, rest: &[&str]| {
        let (code, stdout, stderr) = run_as(agent, token, line, rest);
        assert_eq!(code, 0, "{line}: {stderr}");
        (stdout, stderr)
    };
    let restored = as_operator(&cluster.servers[0], "snapshot restore", &[&file]);
    assert!(restored.1.contains("warning: the snapshot is from another cluster"), "{}", restored.1);
    // A write that was on its way can follow the restore. The undo drops it like all later ones.
    let mut written = writer.stop();
    let later = ask(&cluster.servers[0], FOREIGN, "GET", "/v1/kv/writer/?keys", "").text();
    written.retain(|key| !later.contains(&format!("{key:?}")));
    replace_leader(&mut cluster);

    let agent = &cluster.servers[2];
    let index = hinted_index(&restored);
    assert_eq!(ask(agent, token, "GET", "/v1/kv/foreign", "").status, 403);
    assert_eq!(ask(agent, token, "DELETE", "/v1/undo", "").status, 403);
    assert_eq!(run_as(agent, "an-unknown-token", "undo", &[&index]).0, 1);
    assert!(as_operator(agent, "undo", &[]).0.contains("Replaced all data"));

    let undone = as_operator(agent, "undo", &[&index]);
    assert_eq!(
        [value(agent, "ours", ""), value(agent, "foreign", "")],
        [Some("1".to_owned()), None]
    );
    assert!(ask(agent, ROOT, "GET", "/v1/kv/leader", "").json()[0]["Session"].is_null());
    assert_nothing_lost(agent, &written);

    as_operator(agent, "undo", &[&hinted_index(&undone)]);
    assert_eq!(ask(agent, FOREIGN, "GET", "/v1/kv/foreign?raw", "").text(), "1");
}

#[test]
fn a_prefix_and_a_namespace_come_back_from_the_default_snapshot_of_another_server() {
    let mut cluster = start(3, ROOT);
    let agent = &cluster.servers[0];
    ["app/a", "app/b", "other"]
        .iter()
        .for_each(|key| _ = put(agent, &format!("/v1/kv/{key}"), "1"));
    // The servers replace erased snapshots at once.
    let erased = ask(agent, ROOT, "DELETE", "/v1/undo", "").json()["Index"].as_u64();
    let writer = Writer::start(&cluster);
    let holder = hold_lock(agent, "app/lock", "");
    eventually("a new snapshot on each server", || {
        let list = ask(agent, ROOT, "GET", "/v1/snapshot/scheduled", "").json();
        let all = list["Snapshots"].as_array().ok_or("no list")?;
        let copies = all.iter().filter_map(|it| it["Servers"].as_array()).flatten().count();
        let are_new = all.iter().all(|it| it["Index"].as_u64() >= erased);
        if copies == 3 && are_new { Ok(()) } else { Err(list.to_string()) }
    });
    run(agent, "kv delete", &["app/a"]);
    run(agent, "kv delete", &["other"]);
    put(agent, "/v1/kv/app/b", "2");

    let former = cluster.leader();
    cluster.servers[former].kill();
    let follower = 3 - former - cluster.leader();
    let agent = &cluster.servers[follower];
    let (listed, warning) = run(agent, "snapshot list", &[]);
    assert!(
        warning.contains(&format!("did not answer, and may have more: s{}", former + 1)),
        "{warning}"
    );
    let line =
        listed.lines().find(|line| line.contains(&format!("s{}", follower + 1))).expect(&listed);
    let name = line.split(' ').next().expect("a name");

    let (done, _) = run(agent, "snapshot restore", &["-prefix=app/", name]);
    assert!(done.contains("Restored 1 key") && done.contains("app/b"), "{done}");
    let values =
        |agent| ["app/a", "app/b", "other"].map(|key| value(agent, key, "").unwrap_or_default());
    assert_eq!(values(agent), ["1", "2", ""]);
    run(agent, "snapshot restore", &["-namespace=default", "-overwrite", name]);
    assert_eq!(values(agent), ["1", "1", "1"]);

    assert_eq!(ask(agent, ROOT, "GET", "/v1/kv/app/lock", "").json()[0]["Session"], holder);
    assert_nothing_lost(agent, &writer.stop());
}
