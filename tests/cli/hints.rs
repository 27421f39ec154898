//! Tests the hints for typing mistakes, and the warnings about names that match nothing.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use support::process::{cli, cli_with};

use crate::{dev, dev_with_acls, eventually, run};

const ROOT: &str = "5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

#[test]
fn typing_mistakes_fail_with_what_to_write() {
    let (dir, dev) = dev();
    let address = dev.address();
    for (line, hint) in [
        ("acl policy create -name=a -rules=shop.hcl", "write -rules=@shop.hcl to read this file"),
        ("acl policy create -name=a -rules=LICENSE", "write -rules=@LICENSE"),
        ("acl auth-method create -type=jwt -name=a -config=ci.json", "write -config=@ci.json"),
        ("traffic write web @r.hcl", "write r.hcl without @"),
        ("config write @r.hcl", "write r.hcl without @"),
        ("services register @web.json", "write web.json without @"),
        ("snapshot restore @a.snap", "write a.snap without @"),
        ("kv import LICENSE", "write @LICENSE to read this file"),
        ("services register web", "did you mean -name=web?"),
        ("services deregister web", "did you mean -id=web?"),
        ("services deregister web.json", "cannot read web.json"),
        ("services list", "did you mean \"catalog services\"?"),
        ("kv list", "did you mean \"kv get -keys\"?"),
        ("kv get -dc=dc2 a", "did you mean -datacenter?"),
        ("kv get -ns=dev a", "did you mean -namespace?"),
        ("tls cert create -datacenter=dc2", "did you mean -dc?"),
        ("snapshot restore tests/cli/consul.snap", "`muster migrate -from=FILE`"),
    ] {
        let (code, out, err) = cli_with(&[("MUSTER_HTTP_ADDR", &address)], &words(line));
        assert!(code == 1 && out.is_empty() && err.contains(hint), "{line}: {code} {out}{err}");
    }
    let file = dir.path().join("a.hcl");
    for (text, meant) in [
        ("nacos { port = 8848 }", "ports.nacos"),
        ("spring_config { enabled = true }", "ports.spring_config"),
        ("etcd { address = \"127.0.0.1\" }", "addresses.etcd"),
        ("dns_config { port = 53 }", "ports.dns"),
    ] {
        fs::write(&file, text).expect("written");
        let (code, _, err) = cli(&["validate", &file.to_string_lossy()]);
        assert!(code == 1 && err.contains(&format!("did you mean \"{meant}\"?")), "{text}: {err}");
    }
}

#[test]
fn names_that_match_nothing_are_accepted_with_a_warning() {
    let (_dir, dev) = dev_with_acls(ROOT, &[]);
    let address = dev.address();
    let variables = [("MUSTER_HTTP_ADDR", &*address), ("MUSTER_HTTP_TOKEN", ROOT)];
    let service = r#"{"Node": "a", "Address": "127.0.0.1", "Service": {"Service": "orders"}}"#;
    dev.put(&format!("/v1/catalog/register?token={ROOT}"), service);
    let mistyped = "\"odrers\" has no instance that you may read; did you mean \"orders\"?";
    for (line, warning) in [
        ("query put -name=q -service=orders -failover=dc1", ""),
        ("query put -name=q -service=elsewhere -nearest=1", ""),
        ("query put -name=q -service=odrers", mistyped),
        ("query put -name=q -service=orders -failover=dc2,dc3", "\"dc2,dc3\"; give each one"),
        (
            r#"query put {"name":"q","service":{"service":"orders","failover":{"datacenters":["x"]}}}"#,
            "\"x\"",
        ),
        ("intention create -deny * orders", ""),
        ("intention create planned orders", ""),
        ("intention create -deny * odrers", mistyped),
        ("acl policy create -name=a -valid-datacenter=dc1", ""),
        ("acl policy update -name=a -valid-datacenter=cd1", "did you mean \"dc1\"?"),
        ("acl role create -name=a -node-identity=n:dc9", "no datacenter \"dc9\""),
        ("acl token create -service-identity=web:dc1,dc9", "no datacenter \"dc9\""),
        (r#"acl policy update -name=a -rules={"namespace":{"dev_1":{}}}"#, "no namespace can have"),
        (r#"acl policy update -name=a -rules={"namespace_prefix":{"a_":{}}}"#, "no namespace can"),
        (r#"acl policy update -name=a -rules={"namespace_prefix":{"Dev-":{},"":{}}}"#, ""),
    ] {
        let (code, _, err) = cli_with(&variables, &words(line));
        let lines = usize::from(!warning.is_empty());
        assert!(
            code == 0 && err.contains(warning) && err.lines().count() == lines,
            "{line}: {err}"
        );
    }
}

#[test]
fn empty_lists_say_whether_a_token_is_missing() {
    let (_dir, dev) = dev_with_acls(ROOT, &[]);
    for list in ["services", "nodes"] {
        let (code, out, err) = run(&dev, &["catalog", list], &[]);
        assert!(code == 0 && out.is_empty() && err.contains("You may need a token"), "{err}");
    }
    let nothing = (0, String::new(), String::new());
    assert_eq!(run(&dev, &["catalog", "services"], &["-token", ROOT, "-node=none"]), nothing);
    let (_dir, open) = crate::dev();
    assert_eq!(run(&open, &["catalog", "services"], &["-node=none"]), nothing);
}

#[test]
fn a_token_that_a_file_overrides_causes_one_warning() {
    let (dir, dev) = dev_with_acls(ROOT, &[]);
    let (file, address) = (dir.path().join("token"), dev.address());
    fs::write(&file, format!("{ROOT}\n")).expect("written");
    let file = file.to_string_lossy();
    let put = |name: &str, token: &str, flags: &[&str]| {
        let variables =
            [("MUSTER_HTTP_ADDR", &*address), ("MUSTER_HTTP_TOKEN_FILE", &*file), (name, token)];
        let (code, _, err) = cli_with(&variables, &[&["kv", "put"], flags, &["a", "b"]].concat());
        assert!(!err.contains(ROOT) && !err.contains("hunter2"), "{err}");
        (code, err.matches("warning: using the token in").count())
    };
    eventually("a write", || match put("MUSTER_HTTP_TOKEN", ROOT, &[]) {
        (0, 0) => Ok(()),
        other => Err(format!("{other:?}")),
    });
    assert_eq!(put("MUSTER_HTTP_TOKEN", "hunter2", &[]), (0, 1));
    assert_eq!(put("CONSUL_HTTP_TOKEN", "hunter2", &[]), (0, 1));
    assert_eq!(put("MUSTER_HTTP_TOKEN", "", &["-token=hunter2"]), (1, 0));
    assert_eq!(put("MUSTER_HTTP_TOKEN", "", &["-token=hunter2", "-token-file", &file]), (0, 1));
}

#[test]
fn only_the_agents_own_group_may_read_a_master_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = dir.path().join("master.keys");
    assert_eq!(cli(&["appconfig", "key", "create", &keys.to_string_lossy()]).0, 0);
    let settings = serde_json::json!({"server": true, "bind_addr": "127.0.0.1", "data_dir": "/none",
        "appconfig": {"master_key_file": keys}});
    fs::write(dir.path().join("a.json"), settings.to_string()).expect("written");
    let is_accepted = |mode: u32| {
        fs::set_permissions(&keys, Permissions::from_mode(mode)).expect("changed");
        let (code, _, err) = cli(&["validate", &dir.path().to_string_lossy()]);
        assert!(code == 0 || err.contains("other users have access"), "{err}");
        assert!(!err.contains("skipped"), "{err}");
        code == 0
    };
    assert_eq!([0o440, 0o640, 0o660, 0o644].map(is_accepted), [true, true, false, false]);
    match std::os::unix::fs::chown(&keys, None, Some(54_321)) {
        Ok(()) => assert_eq!([0o600, 0o640].map(is_accepted), [true, false]),
        Err(_) => support::skip("changing the group of a file needs root"),
    }
}

#[test]
fn each_port_tells_a_client_of_another_protocol_what_it_is() {
    let ports = ["nacos-port=8848", "eureka-port=8761", "apollo-port=8080", "zookeeper-port=2181"]
        .map(|it| format!("-{it}"));
    let (_dir, dev) = crate::dev_with(&ports.each_ref().map(String::as_str));
    for (port, path, said) in [
        (8300, "/", "is for the RPC"),
        (8301, "/", "is for the gossip"),
        (8302, "/v1/agent/self", "is for the gossip"),
        (8600, "/", "is for DNS"),
        (2181, "/", "is for ZooKeeper's clients"),
        (8848, "/nacos", "web UI"),
        (8761, "/", "web UI"),
        (8080, "/", "web UI"),
        (8500, "/nacos/v1/ns/instance/list", "-nacos-port"),
        (8500, "/eureka/apps", "-eureka-port"),
    ] {
        let output = std::process::Command::new("curl")
            .args(["-sS", "--noproxy", "*", &format!("{}:{port}{path}", dev.ip)])
            .output();
        let output = output.expect("curl is installed");
        assert!(String::from_utf8_lossy(&output.stdout).contains(said), "{port}: {output:?}");
    }
    let (_, _, error) = cli(&["members", &format!("-http-addr={}:8301", dev.ip)]);
    assert!(error.contains("usually 8500"), "{error}");
    let (_other, encrypted) =
        crate::dev_with(&["-encrypt=AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="]);
    for (agent, port) in [(&dev, 8500), (&dev, 8300), (&encrypted, 8500), (&encrypted, 8300)] {
        let (_, _, error) = run(agent, &["join"], &[&format!("{}:{port}", dev.ip)]);
        assert!(
            error.contains("no port for Muster's gossip; the default is 8301"),
            "{port}: {error}"
        );
    }
}

#[test]
fn services_at_the_wrong_agent_are_explained() {
    let (_dir, dev) = dev();
    let register = |dev: &crate::Muster, node: &str| {
        let body = serde_json::json!({"Node": node, "Address": "10.0.0.1", "SkipNodeUpdate": true, "Service": {"ID": "web \"1\"", "Service": "web"}});
        dev.put("/v1/catalog/register", body.to_string());
    };
    register(&dev, "far");
    let (code, _, error) = run(&dev, &["services", "deregister"], &["-id=web \"1\""]);
    assert!(code == 1 && error.contains("the node far has it"), "{error}");

    register(&dev, "n");
    // A reload compares the catalog at once.
    dev.put("/v1/agent/reload", "");
    eventually("the line in the log", || match fs::read_to_string(&dev.log).expect("a log") {
        log if log.contains("because this agent does not have it") => Ok(()),
        log => Err(log),
    });
}

#[test]
fn missing_files_and_unknown_tokens_get_a_hint() {
    let (_dir, dev) = dev_with_acls(ROOT, &[]);
    let address = dev.address();
    let variables = [("MUSTER_HTTP_ADDR", &*address), ("MUSTER_HTTP_TOKEN", ROOT)];
    let own = dev.json(&format!("/v1/acl/token/self?token={ROOT}"));
    let accessor = own["AccessorID"].as_str().expect("an id");

    for (line, expected, hint) in [
        ("namespace create -name=shop", 0, ""),
        ("appconfig publish -namespace=shop web/app.yaml {}", 0, ""),
        ("appconfig get web/app.yaml", 1, "default); did you mean -namespace=shop web/app.yaml?"),
        ("appconfig get -namespace=shop web/app.yml", 1, "shop); did you mean web/app.yaml?"),
        ("appconfig get -namespace=shop -release=9 web/app.yaml", 1, "(namespace shop)\n"),
        (&format!("kv get -token={accessor} a"), 1, "(ACL not found); give the SecretID"),
        (&format!("appconfig get -token={accessor} a/b"), 1, "not its AccessorID"),
    ] {
        let (code, _, err) = cli_with(&variables, &words(line));
        assert!(code == expected && err.contains(hint), "{line}: {code} {err}");
    }
}

#[test]
fn help_begins_with_what_a_new_user_needs() {
    let (_, overview, _) = cli(&["help"]);
    assert!(overview.contains("\n  init  ") && overview.contains("\n  doctor  "), "{overview}");

    let (_, help, _) = cli(&["agent", "-help"]);
    let order = ["muster agent -dev", "\n  -server\n", "\n  -advertise="];
    assert!(order.map(|text| help.find(text).expect(text)).is_sorted(), "{help}");
}

#[test]
fn members_shows_the_release_of_muster_only_on_a_terminal() {
    let (_dir, dev) = dev();
    let screen = crate::appconfig::on_terminal(&dev, "muster members", "");
    assert!(screen.trim_end().ends_with(model::MUSTER_VERSION), "{screen}");
    assert!(run(&dev, &["members"], &[]).1.trim_end().ends_with("<all>"));
}

#[test]
fn carriage_return_in_a_name_is_named() {
    let (_dir, dev) = crate::dev();
    for (words, argument, said) in [
        (["kv", "get"], "a\r", r"unprintable character '\r'"),
        (["services", "register"], "-name=web\r-1", "Windows line ends"),
        (["services", "deregister"], "-id=web\r", r#""web\r""#),
    ] {
        let (code, _, err) = dev.command(&words, &[argument]);
        assert!(code == 1 && err.contains(said), "{err}");
    }
}
