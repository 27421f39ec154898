//! Tests the commands that print lists: `-format=json`, and the instances of a service.

use serde_json::{Value, json};

use crate::{Muster, cli, dev, dev_with, eventually, run};

/// Runs a command with `-format=json`, and parses its output. `rest` has further flags and arguments.
fn listed(dev: &Muster, name: &str, rest: &[&str]) -> Result<Value, String> {
    let words: Vec<&str> = name.split(' ').collect();
    let (code, out, err) = run(dev, &words, &[&["-format=json"], rest].concat());
    let parsed = serde_json::from_str(&out).ok().filter(|_| code == 0);
    parsed.ok_or_else(|| format!("{name} -format=json: exit code {code}: {out}{err}"))
}

/// Finds the lists in the help, so a new one is tested without a change here, unless it needs
/// arguments.
#[test]
fn every_list_is_printed_as_json() {
    let acl = r#"-hcl=acl { enabled = true, default_policy = "allow", tokens { initial_management = "root" } }"#;
    let (dir, dev) = dev_with(&[acl, "-encrypt=AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="]);
    eventually("the first token", || listed(&dev, "acl token list", &["-token=root"]));
    dev.put("/v1/kv/bound/key", "");
    dev.put("/v1/appconfig/policy/app?token=root", r#"{"Prefix": "bound/"}"#);
    let password = dir.path().join("password");
    std::fs::write(&password, "first").expect("written");
    let password = format!("-password-file={}", password.display());
    assert_eq!(
        run(&dev, &["team", "create"], &["shop", "-user=ann", "-token=root", &password]).0,
        0
    );
    let mut lists: Vec<(&str, &[&str])> = vec![
        ("appconfig grey list", &["app/key"]),
        ("appconfig history", &["app/key"]),
        ("appconfig subscribers", &["app/key"]),
        ("appconfig tag list", &["app"]),
        ("catalog instances", &["consul"]),
        ("config list", &["-kind=service-defaults"]),
        ("intention match", &["web"]),
        ("keyring", &["-list"]),
        ("kv get", &["-keys"]),
        ("kv get", &["-recurse"]),
        ("kv history", &["bound/key"]),
        ("maint", &[]),
        ("members", &["-debug"]),
        ("operator usage instances", &[]),
        ("session node", &["n"]),
        ("team members", &["shop"]),
    ];
    let help = cli(&["help", "all"]).1;
    for (name, summary) in help.lines().filter_map(|line| line.trim().split_once("  ")) {
        let is_list = summary.trim().starts_with("Lists ") || name.contains(" list");
        if is_list && lists.iter().all(|(known, _)| *known != name) {
            lists.push((name, &[]));
        }
    }
    assert!(lists.len() > 20, "{help}");
    for (name, rest) in lists {
        let rest = [&["-token=root"], rest].concat();
        let list = listed(&dev, name, &rest).unwrap_or_else(|error| panic!("{error}"));
        assert!(list.is_array() || list.is_object(), "{name}: {list}");
    }
}

#[test]
fn json_has_the_same_selection_as_the_table() {
    let (_dir, dev) = dev();
    let list = |name: &str, rest: &[&str]| listed(&dev, name, rest).expect("JSON");
    for key in ["a/1", "a/2", "b"] {
        dev.put(&format!("/v1/kv/{key}"), "x");
    }
    assert_eq!(list("kv get", &["-keys"]), json!(["a/", "b"]));
    let tree = list("kv get", &["-recurse", "a/"]);
    assert_eq!(json!([tree[0]["Key"], tree[1]["Key"], tree[2]]), json!(["a/1", "a/2", null]));
    assert_eq!(list("kv get", &["b"])["Value"], "eA==");

    let member = &list("members", &[])[0];
    assert_eq!([&member["Name"], &member["Status"], &member["Type"]], ["n", "alive", "server"]);
    let (code, out, _) = run(&dev, &["members"], &["-format=json", "-status=failed"]);
    assert_eq!((code, out.as_str()), (2, "[]\n"));
    assert_eq!(list("catalog nodes", &[])[0]["Node"], "n");
    assert_eq!(list("catalog nodes", &["-service=none"]), json!([]));
    assert_eq!(list("operator raft list-peers", &[])[0]["Leader"], true);

    assert_eq!(run(&dev, &["maint"], &["-enable", "-format=json"]).0, 1, "that is not a list");
    assert_eq!(list("maint", &[]), json!([]));
    assert_eq!(run(&dev, &["maint"], &["-enable", "-reason=disk"]).0, 0);
    assert_eq!(list("maint", &[]), json!([{"Node": "n", "Notes": "disk", "ServiceID": ""}]));
    let (code, _, err) = run(&dev, &["members"], &["-format=xml"]);
    assert!(code == 1 && err.contains("pretty or json"), "{err}");
}

#[test]
fn instances_are_listed_with_their_health() {
    let (_dir, dev) = dev();
    for (id, tag, status) in [("web-1", "v1", "passing"), ("web-2", "v2", "critical")] {
        let service = json!({"Name": "web", "ID": id, "Address": "10.0.0.1", "Port": 80,
            "Tags": [tag], "Check": {"TTL": "1h", "Status": status}});
        dev.put("/v1/agent/service/register", service.to_string());
    }
    let instances = |rest: &[&str]| run(&dev, &["catalog", "instances"], rest);
    let table = "Node  Service ID  Address      Health    Tags  Failing checks\n\
                 n     web-1       10.0.0.1:80  passing   v1    -\n\
                 n     web-2       10.0.0.1:80  critical  v2    service:web-2\n";
    eventually("both instances", || match instances(&["web"]) {
        (0, out, _) if out == table => Ok(()),
        (_, out, err) => Err(out + &err),
    });
    for (flag, wanted) in [
        ("-passing", json!(["web-1", "passing", null])),
        ("-tag=v2", json!(["web-2", "critical", null])),
    ] {
        let list = listed(&dev, "catalog instances", &[flag, "web"]).expect("JSON");
        assert_eq!(json!([list[0]["Service"]["ID"], list[0]["AggregatedStatus"], list[1]]), wanted);
    }
    let (code, out, err) = instances(&["none"]);
    assert!(code == 2 && out.is_empty() && err.contains("no instance of \"none\""), "{out}{err}");
    assert_eq!(instances(&[]).0, 1);
}
