//! Commands and templates with a team's token, and the commands that create and delete teams.

use serde_json::json;
use support::eventually;

use super::{Caller, REGISTER, ROOT, SHOP, TeamCluster, assert_contains, assert_refused, cart};

const TEMPLATE: &str = r#"{{ range service "cart" }}{{ .Port }}{{ end }}"#;

#[test]
fn all_parts_agree_on_the_namespace_of_a_token() {
    let cluster = TeamCluster::start();
    cluster.shop.put(REGISTER, cart(80));
    cluster.shop.create_query(json!({"Name": "q", "Service": {"Service": "cart"}}));
    cluster.shop.wait_for_carts(&[80]);
    let as_shop = |words: &str, arguments: &str| cluster.command(SHOP, words, arguments);

    let source = cluster.dir.path().join("carts.tpl");
    std::fs::write(&source, TEMPLATE).expect("written");
    assert_eq!(as_shop("template render", &source.display().to_string()).stdout, "80");

    let rendered = cluster.dir.path().join("carts");
    let settings =
        json!({"template": [{"source": source, "destination": rendered, "token": SHOP}]});
    std::fs::write(cluster.dir.path().join("services.json"), settings.to_string())
        .expect("written");
    cluster.root.put("/v1/agent/reload", "");
    let first = eventually("a rendering", || std::fs::read(&rendered).map_err(|it| it.to_string()));
    assert_eq!(first, b"80");

    for name in ["cart.service", "q.query"] {
        assert_eq!(as_shop("doctor", &format!("{name}.shop.ns.consul")).code, 0, "{name}");
        let forgotten = as_shop("doctor", &format!("{name}.consul"));
        assert_ne!(forgotten.code, 0, "{name}");
        assert_contains(&forgotten.stdout, "write .shop.ns before");
    }

    assert_contains(
        &as_shop("acl explain", "key:write x").stdout,
        "Allowed: key:write on \"x\" in namespace shop",
    );
    let bootstrap = as_shop("xds bootstrap", "-client=grpc -xds-addr=127.0.0.1:8502");
    assert_contains(&bootstrap.stdout, r#""namespace": "shop""#);
    assert_contains(&as_shop("top", "-format=json").stdout, r#""Namespace": "shop""#);

    assert_contains(&as_shop("appconfig get", "app/missing.yml").stderr, "(namespace shop)");
    assert_contains(&as_shop("kv get", "missing").stderr, "missing (namespace shop)");
    let caller = Caller::new(&cluster.agent, SHOP);
    assert_refused(caller.send("PUT", "/v1/agent/check/pass/x", ""), "(namespace \"shop\")");

    cluster.root.naming("pay").put("/v1/appconfig/file/app/a.txt", "copied");
    let from = format!("-once -from-token={} -from-namespace=pay", ROOT);
    let owner = cluster.create_user("eve", &["shop-owner"]);
    let synced = cluster.command(
        &owner,
        "sync files",
        &format!("{from} muster://{}", cluster.server.address()),
    );
    assert_eq!(synced.code, 0, "{synced:?}");
    assert_eq!(cluster.shop.get("/v1/appconfig/file/app/a.txt").text(), "copied");

    let reader = cluster.create_user("bob", &["shop-reader", "pay-reader"]);
    assert_contains(
        &cluster.command(&reader, "catalog services", "").stderr,
        "-namespace: pay, shop",
    );
    let refused = cluster.command(&reader, "kv get", "k");
    assert_contains(&refused.stderr, "in namespace \"default\"");
    assert_contains(&refused.stderr, "-namespace: pay, shop");
    assert_ne!(cluster.command(&reader, "template render", &source.display().to_string()).code, 0);
    assert_eq!(cluster.command(&reader, "catalog services", "-namespace=shop").stderr, "");
}

#[test]
fn a_missing_namespace_that_the_token_chooses_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let acl = format!(
        "-hcl=acl {{ enabled = true default_policy = \"deny\" tokens {{ initial_management = {:?} }} }}",
        ROOT
    );
    let network = support::Network::new();
    let server =
        support::Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap", &acl]);
    server.wait_for_leader();
    let root = Caller::new(&server, ROOT);
    root.0.wait_until_ready();

    root.put(
        "/v1/acl/policy",
        json!({"Name": "p", "Rules": r#"namespace "shop" { key "k" { policy = "read" } }"#}),
    );
    root.put("/v1/acl/token", json!({"SecretID": SHOP, "Policies": [{"Name": "p"}]}));
    assert_refused(Caller::new(&server, SHOP).get("/v1/kv/k"), "Namespace \"shop\" does not exist");
}

#[test]
fn a_deleted_team_does_not_return_with_its_name() {
    let cluster = TeamCluster::start();
    let program = Caller::new(&cluster.agent, &cluster.create_user("shop-app", &["shop-app"]));
    cluster.create_user("eve", &[]);
    cluster.manage("acl user update", "-name=shop-app -policy-name=shop-home");
    assert_eq!(cluster.manage("team create", "-user=ann shop").stderr, "");

    cluster.manage("namespace delete", "shop");
    let created = cluster.manage("team create", "-user=eve shop");
    assert_contains(&created.stderr, "policies of shop: user ann, user shop-app, token ");

    let deleted = cluster.manage("team delete", "shop");
    assert_contains(&deleted.stdout, "To keep:\n  user ann: it has other uses\n");
    for object in
        ["namespace shop", "user eve", "user shop-app", "role shop-app", "policy shop-home"]
    {
        assert_contains(&deleted.stdout, &format!("Deleted {object}\n"));
    }
    assert_contains(&deleted.stderr, "move from default to pay");
    assert_refused(program.naming("default").get("/v1/kv/k"), "ACL not found");
    assert!(!cluster.root.get("/v1/acl/policies").text().contains("shop"));
    cluster.pay.put("/v1/kv/k", "");

    cluster.root.put("/v1/acl/policy", json!({"Name": "shop-home", "Rules": "acl = \"read\""}));
    let again = cluster.manage("team create", "-user=ann shop");
    assert_contains(&again.stderr, "shop-home has other rules than the team's, and is left alone");
    assert!(!again.stdout.contains("shop-home"), "{again:?}");
    assert_contains(
        &cluster.manage("team delete", "shop").stdout,
        "policy shop-home: its permissions",
    );
    assert_eq!(cluster.root.get("/v1/acl/policy/name/shop-home").json()["Rules"], "acl = \"read\"");
}
