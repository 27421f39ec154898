//! Tests `config`.

use crate::{dev, run};

const ROUTER: &str = r#"
Kind = "service-router"
Name = "web"
Routes = [
  {
    Match { HTTP { PathPrefix = "/admin" } }
    Destination { Service = "admin", request_timeout = "15s" }
  },
]
"#;

#[test]
fn entries_are_written_read_listed_and_deleted() {
    let (dir, dev) = dev();
    let config = |command: &str, rest: &[&str]| run(&dev, &["config", command], rest);
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).expect("written");
        path.display().to_string()
    };
    let defaults = r#"{"kind": "proxy-defaults", "config": {"protocol": "http"}}"#;
    let (defaults, router) = (file("defaults.json", defaults), file("router.hcl", ROUTER));
    for (path, entry) in [(&defaults, "proxy-defaults/global"), (&router, "service-router/web")] {
        let written = format!("Config entry written: {entry}\n");
        assert_eq!(config("write", &[path]), (0, written, String::new()));
    }
    let (code, text, _) = config("read", &["-kind=service-router", "-name=web"]);
    let expected = r#"{
    "Kind": "service-router",
    "Name": "web",
    "Routes": [
        {
            "Match": {
                "HTTP": {
                    "PathPrefix": "/admin"
                }
            },
            "Destination": {
                "Service": "admin",
                "RequestTimeout": "15s"
            }
        }
    ],
    "CreateIndex": "#;
    assert!(code == 0 && text.starts_with(expected), "{text}");
    let index = dev.json("/v1/config/service-router/web")["ModifyIndex"].to_string();

    // What `config read` prints can be written again.
    let copy = file("copy.json", &text);
    assert_eq!(config("write", &[&copy]).0, 0);
    assert_eq!(config("list", &["-kind=service-router"]).1, "web\n");
    assert_eq!(config("list", &["-kind=proxy-defaults"]).1, "global\n");
    assert_eq!(config("list", &["-kind=mesh"]), (0, String::new(), String::new()));

    let warning = "warning: entries of the kind mesh are stored, but have no effect\n";
    assert_eq!(config("write", &[&file("mesh.hcl", "Kind = \"mesh\"")]).2, warning);

    let changed = file("changed.hcl", &ROUTER.replace("/admin", "/"));
    let stale = ["-cas", "-modify-index=1"];
    let not_updated = "Config entry not updated: service-router/web\n".to_owned();
    assert_eq!(
        config("write", &[&stale[..], &[&changed]].concat()),
        (1, String::new(), not_updated)
    );
    let not_deleted = "Config entry not deleted: service-router/web\n".to_owned();
    let filename = format!("-filename={changed}");
    let deleted = config("delete", &[&stale[..], &[&filename]].concat());
    assert_eq!(deleted, (1, String::new(), not_deleted));
    let current = format!("-modify-index={index}");
    let deleted = "Config entry deleted: service-router/web\n";
    assert_eq!(config("delete", &["-cas", &current, &filename]).1, deleted);
    let deleted = "Config entry deleted: proxy-defaults/global\n";
    assert_eq!(config("delete", &["-kind=proxy-defaults"]).1, deleted);
    let (code, _, error) = config("read", &["-kind=service-router", "-name=web"]);
    let missing = "Config entry not found for \"service-router\" / \"web\"";
    assert!(code == 1 && error.contains(missing), "{error}");
}

#[test]
fn mistakes_are_explained() {
    let (dir, dev) = dev();
    let path = dir.path().join("entry");
    let path = path.to_str().expect("text");
    let write = |text: &str| {
        std::fs::write(path, text).expect("written");
        run(&dev, &["config", "write"], &[path])
    };
    for (text, said) in [
        ("kind = \"x\"", "entry: line 1: invalid config entry kind: x"),
        ("kind = ", "Failed to decode config entry input: "),
        ("{\"kind\": \"mesh\",}", "entry: line 1: there is a comma"),
        ("kind = \"mesh\"\nfoo = 1", "line 2: 1 error occurred: * invalid config key \"foo\""),
        ("kind = \"service-splitter\"\nname = \"web\"\nsplits = []", "entry: line 3"),
        (
            "kind = \"service-splitter\"\nname = \"web\"",
            "Error writing config entry service-splitter/web: Unexpected response code: 500 (no \
             splits configured)",
        ),
    ] {
        let (code, _, error) = write(text);
        assert!(code == 1 && error.contains(said), "{text}: {error}");
    }
    for (command, rest, said) in [
        ("write", &["-modify-index=7", path][..], "Cannot specify -modify-index without -cas"),
        (
            "write",
            &[],
            "Must provide exactly one positional argument to specify the config entry to write",
        ),
        ("read", &["-name=web"], "Must specify the -kind parameter"),
        ("read", &["-kind=service-defaults"], "Must specify the -name parameter"),
        ("list", &[], "Must specify the -kind parameter"),
        ("list", &["-kind=x"], "invalid config entry kind: x"),
        ("delete", &["-name=web"], "Must specify the -kind or -filename parameter"),
        ("delete", &["-kind=mesh", "-filename=a"], "filename can't be used with kind or name"),
        (
            "delete",
            &["-kind=mesh", "-cas"],
            "Must specify a -modify-index greater than 0 with -cas",
        ),
    ] {
        let (code, _, error) = run(&dev, &["config", command], rest);
        assert!(code == 1 && error.contains(said), "{command} {rest:?}: {error}");
    }
}

#[test]
fn service_ttl_applies_to_a_name_with_capitals() {
    let (_dir, dev) = crate::dev_with(&[r#"-hcl=dns_config { service_ttl { "DB" = "7s" } }"#]);
    dev.put("/v1/agent/service/register", r#"{"Name": "DB"}"#);

    crate::eventually("the record has the TTL", || {
        let answer = support::dns::dig(&dev.ip, &["+noall", "+answer", "DB.service.consul"]);
        if answer.split_whitespace().nth(1) == Some("7") { Ok(()) } else { Err(answer) }
    });
}
