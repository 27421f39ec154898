//! Grants and edits, and the programs that run meanwhile.

use serde_json::json;
use support::process::BackgroundProcess;
use support::{PATIENCE, eventually};

use super::{
    Caller, HOME, REGISTER, ROOT, TeamCluster, assert_contains, assert_refused, cart, ports,
};

const HEARTBEAT: &str = "/v1/agent/check/pass/service:cart";
const LOCK_KEY: &str = "/v1/kv/jobs/report/.lock";
const OLD_RULES: &str =
    r#"key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }"#;

/// Starts a cluster whose client agent soon learns of changed permissions.
fn start_cluster() -> TeamCluster {
    let cluster = TeamCluster::with_acl(r#"default_policy = "deny" token_ttl = "1s""#);
    cluster.root.put("/v1/acl/policy", json!({"Name": "old", "Rules": OLD_RULES}));
    cluster
}

/// Starts `muster lock`, and waits until it holds its key in this namespace.
fn hold_lock(cluster: &TeamCluster, token: &str, namespace: &str) -> BackgroundProcess {
    let token = format!("-token={token}");
    let holder = cluster.agent.start_command(&["lock"], &[&token, "jobs/report", "sleep 600"]);
    cluster.root.naming(namespace).wait_for(LOCK_KEY, "/0/LockIndex", json!(1));
    holder
}

/// Waits until the client agent says that a caller may, or may not, read a key in a namespace.
#[track_caller]
fn wait_for_right(caller: &Caller, namespace: &str, resource: &str, is_allowed: bool) {
    let question = json!([{"Resource": resource, "Segment": "a", "Access": "read"}]);
    eventually("the agent knows the new permissions", || {
        let answer = caller.naming(namespace).send("POST", "/v1/internal/acl/authorize", &question);
        if answer.json()[0]["Allow"] == is_allowed { Ok(()) } else { Err(answer.text()) }
    });
}

#[test]
fn programs_run_on_through_a_grant_and_with_the_mark_through_any_edit() {
    let cluster = start_cluster();
    let token = cluster.create_user("shop-app", &["shop-app"]);
    let owner = cluster.create_user("eve", &["pay-owner"]);
    let app = Caller::new(&cluster.agent, &token);
    app.put(REGISTER, cart(80));
    cluster.pay.put(REGISTER, cart(81));
    let holder = hold_lock(&cluster, &token, "shop");
    let session = cluster.shop.get(LOCK_KEY).json()[0]["Session"].clone();

    let assert_undisturbed = || {
        app.put(HEARTBEAT, "");
        app.wait_for_carts(&[80]);
        assert_eq!(app.get(LOCK_KEY).json()[0]["Session"], session);

        let rival = [&format!("-token={token}"), "-timeout=50ms", "jobs/report", "echo second"];
        let (code, stdout, _) = cluster.server.command(&["lock"], &rival);
        assert_eq!((code, &*stdout), (1, ""));
    };

    let granted = cluster.command(&owner, "team grant", "-user=shop-app -role=reader pay");
    assert_eq!((granted.code, &*granted.stderr), (0, ""));
    wait_for_right(&app, "pay", "service", true);
    assert_undisturbed();
    assert_eq!(ports(&app.get("/v1/health/service/cart?ns=pay").json()), [81]);

    for (edit, has_old_rights) in [
        ("-policy-name=shop-home", false),
        ("-policy-name=old", true),
        ("-no-merge -role-name=shop-app -policy-name=shop-home", false),
    ] {
        let edited = cluster.manage("acl user update", &format!("-name=shop-app {edit}"));
        assert_eq!(edited.stderr, "", "{edit}");
        wait_for_right(&app, "default", "key", has_old_rights);
        assert_undisturbed();
    }

    holder.signal(libc::SIGTERM);
    let (_, _, stderr) = holder.end(PATIENCE);
    assert!(!stderr.contains("Lock lost"), "{stderr}");
}

#[test]
fn an_edit_that_moves_a_token_warns_and_ends_its_waiting_reads() {
    let cluster = start_cluster();
    let token = cluster.create_user("job", &["shop-app"]);
    cluster.manage("acl user update", "-yes -name=job -policy-name=old");
    let holder = hold_lock(&cluster, &token, "default");

    let at_server = Caller::new(&cluster.server, &token);
    let mut stream = at_server.0.stream("GET", "/v1/stream?topic=kv", "");
    let edited = cluster.manage("acl user update", "-name=job -no-merge -role-name=shop-app");
    assert_contains(&edited.stderr, "move from default to shop for: token ");
    assert_contains(&edited.stderr, "a policy such as shop-home");
    assert_contains(&holder.end(PATIENCE).2, "Lock lost");
    assert!(std::iter::from_fn(|| stream.line()).any(|line| line["Error"].is_string()));

    // These reads keep their permissions, and their data does not change.
    let job = Caller::new(&cluster.agent, &token);
    cluster.shop.put("/v1/kv/k", "");
    job.wait_for(HOME, "/Namespace", json!("shop"));
    let path = format!("/v1/kv/k?index={}&wait=5m", job.get("/v1/kv/k").index());
    let mut stream = job.0.stream("GET", "/v1/stream?topic=kv", "");
    let waiter = Caller::new(&cluster.server, &token);
    let waiting = support::thread(move || waiter.get(&path));
    eventually("the read and the stream wait", || {
        let metrics = Caller::new(&cluster.server, ROOT).get("/v1/agent/metrics?format=prometheus");
        let text = metrics.text();
        let parked = text.lines().find_map(|line| line.strip_prefix("muster_watch_parked "));
        match parked.and_then(|count| count.parse::<u32>().ok()) {
            Some(2..) => Ok(()),
            count => Err(format!("{count:?}")),
        }
    });

    cluster.manage("acl role create", "-name=extra -policy-name=shop-reader");
    cluster.manage("acl user update", "-name=job -role-name=extra");
    let edited = cluster.manage("acl role update", "-yes -name=extra -policy-name=old");
    assert_contains(&edited.stderr, "move from shop to default");
    let ended = waiting.join().expect("no panic");
    assert_eq!(ended.status, 410);
    assert_contains(&ended.text(), "moved from the namespace \"shop\" to \"default\"");
    let last = std::iter::from_fn(|| stream.line()).last().expect("a line");
    assert_eq!(last["Status"], 410, "{last}");

    let deleted = cluster.manage("acl policy delete", "-name=old");
    assert_contains(&deleted.stderr, "move from default to shop");
}

#[test]
fn a_script_needs_a_flag_to_move_a_token_to_other_locks() {
    let cluster = start_cluster();
    let job = Caller::new(&cluster.server, &cluster.create_user("job", &["shop-app"]));
    let token = cluster.root.get("/v1/acl/user/job").json()["AccessorID"].clone();
    let token = token.as_str().expect("an id");
    cluster.root.put("/v1/acl/policy", json!({"Name": "empty"}));
    cluster.manage("acl user update", "-name=job -policy-name=empty");
    let rules = cluster.dir.path().join("rules.hcl");
    std::fs::write(&rules, OLD_RULES).expect("written");

    for (words, arguments) in [
        ("acl user update", "-name=job -policy-name=old".to_owned()),
        ("acl token update", format!("-accessor-id={token} -append-policy-name=old")),
        ("acl role update", "-name=shop-app -policy-name=old".to_owned()),
        ("acl policy update", format!("-name=empty -rules=@{}", rules.display())),
    ] {
        let refused = cluster.command(ROOT, words, &arguments);
        assert_eq!(refused.code, 1, "{refused:?}");
        assert_contains(&refused.stderr, "from shop to default for: ");
        assert_contains(&refused.stderr, &format!("token {token}"));
        assert_contains(&refused.stderr, "repeat this with -yes");
        assert_eq!(job.get(HOME).json()["Namespace"], "shop", "{words}");
    }

    cluster.manage("acl user update", "-yes -name=job -policy-name=old");
    assert_eq!(job.get(HOME).json()["Namespace"], "default");
    // This only takes rights away.
    cluster.manage("acl policy delete", "-name=old");
    job.wait_for(HOME, "/Namespace", json!("shop"));
}

#[test]
fn the_servers_refuse_to_move_a_token_away_from_a_held_lock() {
    let cluster = start_cluster();
    let job = Caller::new(&cluster.server, &cluster.create_user("job", &["shop-app"]));
    let empty = cluster.root.put("/v1/acl/policy", json!({"Name": "empty"})).json()["ID"].take();
    cluster.manage("acl user update", "-name=job -policy-name=empty");
    let session = job.put("/v1/session/create", "{}").json()["ID"].take();
    job.put(&format!("/v1/kv/jobs/report?acquire={}", session.as_str().expect("an id")), "");

    let user = "/v1/acl/user/job";
    let with =
        |policy: &str| json!({"Roles": [{"Name": "shop-app"}], "Policies": [{"Name": policy}]});
    let policy = format!("/v1/acl/policy/{}", empty.as_str().expect("an id"));
    let admin = cluster.caller_with("admin", r#"acl = "write""#);
    for (path, body) in
        [(user, with("old")), (&*policy, json!({"Name": "empty", "Rules": OLD_RULES}))]
    {
        for (caller, sees_key) in [(&cluster.root, true), (&admin, false)] {
            let refused = caller.send("PUT", path, &body);
            let text = refused.text();
            assert_eq!(refused.status, 400, "{text}");
            for part in
                [r#""job" from the namespace "shop" to "default""#, "home = true", "?move-tokens"]
            {
                assert_contains(&text, part);
            }
            assert_eq!(text.contains("jobs/report"), sees_key, "{text}");
        }
    }
    for value in ["false", "perhaps"] {
        let path = format!("{user}?move-tokens={value}");
        assert_eq!(cluster.root.send("PUT", &path, with("old")).status, 400);
    }

    // The token could not lock in `default`, so the command itself asks nothing.
    let rules = r#"key_prefix "" { policy = "read" }"#;
    cluster.root.put("/v1/acl/policy", json!({"Name": "reads", "Rules": rules}));
    let refused = cluster.command(ROOT, "acl user update", "-name=job -policy-name=reads");
    assert_contains(&refused.stderr, "the command with -yes");
    assert_eq!(job.get(HOME).json()["Namespace"], "shop");

    cluster.manage("acl user update", "-yes -name=job -policy-name=reads");
    assert_eq!(job.get(HOME).json()["Namespace"], "default");
    // No key is locked in `default`.
    cluster.root.put(user, with("empty"));
    // This only takes rights away.
    cluster.root.put(user, json!({}));
    assert_eq!(job.get(HOME).json()["Namespace"], "default");
}

#[test]
fn new_accounts_for_the_programs_of_a_team_get_its_mark() {
    let cluster = start_cluster();
    let password = cluster.dir.path().join("password");
    std::fs::write(&password, "first").expect("written");
    let user = format!("-name=cart -password-file={}", password.display());

    for (words, arguments, is_marked) in [
        ("acl user create", format!("{user} -role-name=shop-app"), true),
        ("acl token create", "-role-name=shop-app -role-name=pay-reader".to_owned(), true),
        ("acl token create", "-role-name=shop-owner".to_owned(), false),
        ("acl token create", "-role-name=shop-app -policy-name=old".to_owned(), false),
    ] {
        let created = cluster.manage(words, &arguments);
        assert_eq!(created.stdout.contains("shop-home"), is_marked, "{created:?}");
    }
}

#[test]
fn a_marked_token_never_acts_in_default() {
    const SECRET: &str = "00000000-0000-4000-8000-000000000009";
    let cluster = TeamCluster::start();
    cluster.root.put("/v1/acl/policy", json!({"Name": "old", "Rules": OLD_RULES}));
    let caller = Caller::new(&cluster.agent, SECRET);
    assert_refused(caller.send("PUT", "/v1/kv/k", "early"), "ACL not found");

    let policies = ["old", "shop-app", "shop-home"].map(|name| json!({"Name": name}));
    cluster.root.put("/v1/acl/token", json!({"SecretID": SECRET, "Policies": policies}));
    caller.put("/v1/kv/k", "first");

    assert_eq!(cluster.shop.get("/v1/kv/k?raw").text(), "first");
    assert_eq!(caller.naming("default").get("/v1/kv/k").status, 404);
}

#[test]
fn approvals_do_not_count_on_the_programs_of_any_team() {
    let cluster = TeamCluster::start();
    let owner = cluster.create_user("eve", &["shop-owner", "pay-owner"]);
    for name in ["early", "late"] {
        cluster.create_user(name, &["pay-app"]);
    }
    let grant = |user: &str, role: &str| {
        cluster.command(&owner, "team grant", &format!("-user={user} -role={role} shop"))
    };
    assert_eq!(grant("early", "publisher").code, 0);

    let required = cluster.manage("appconfig policy", "-namespace=shop -approvals=1 -all-apps");
    assert_contains(&required.stderr, "editors or publishers of shop: early.");

    for role in ["editor", "publisher"] {
        assert_contains(&grant("late", role).stderr, "only an administrator");
    }
    assert_eq!(grant("late", "reader").code, 0);
    cluster.manage("team grant", "-user=late -role=editor shop");
}
