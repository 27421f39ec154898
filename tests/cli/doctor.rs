//! Tests `doctor` with one agent, and the warnings of `reload` and `validate`.

use regex::Regex;
use serde_json::{Value, json};
use support::process::cli;

use crate::{Muster, dev, dev_with, eventually, run};

/// Waits until `doctor` has a finding with this code and this part of a message. Returns the exit
/// code.
#[track_caller]
pub(crate) fn finds(dev: &Muster, args: &[&str], code: &str, part: &str) -> i32 {
    eventually(code, || {
        let (exit, out, _) = run(dev, &["doctor", "-format=json"], args);
        let report: Value = serde_json::from_str(&out).expect("JSON");
        let is_wanted = |it: &Value| {
            it["Code"] == code && it["Message"].as_str().is_some_and(|it| it.contains(part))
        };
        let all = report["Findings"].as_array().expect("findings");
        if all.iter().any(is_wanted) { Ok(exit) } else { Err(out) }
    })
}

/// Registers an instance on the node `x`. `fields` replace those of the service.
fn register(dev: &Muster, query: &str, name: &str, status: &str, fields: &Value) {
    let mut service = json!({"ID": name, "Service": name, "Port": 80});
    service
        .as_object_mut()
        .expect("an object")
        .extend(fields.as_object().cloned().unwrap_or_default());
    let id = &service["ID"];
    let check = json!({"CheckID": id, "ServiceID": id, "Name": "alive", "Status": status, "Output": "no\nroute"});
    let body = json!({"Node": "x", "Address": "10.0.0.1", "Service": service, "Check": check});
    dev.put(&format!("/v1/catalog/register{query}"), body.to_string());
}

#[test]
fn each_reason_for_a_service_without_calls_is_named() {
    let (_dir, dev) = dev();
    let none = &Value::Null;
    assert_eq!(finds(&dev, &["pay"], "no-instances", "in the namespace default"), 2);
    dev.put("/v1/namespace", r#"{"Name": "prod"}"#);
    register(&dev, "?ns=prod", "pay", "passing", none);
    register(&dev, "", "shop@@pay", "passing", none);
    finds(&dev, &["pay"], "namesake-instead", "pay in the namespace prod");
    finds(&dev, &["pay"], "namesake-instead", "shop@@pay in the namespace default");
    assert_eq!(finds(&dev, &["-namespace=prod", "pay"], "gets-calls", "1 of 1"), 0);

    register(&dev, "", "sick", "critical", none);
    assert_eq!(finds(&dev, &["sick"], "check-failing", "fails the check alive: no route"), 2);

    dev.put("/v1/agent/service/register", r#"{"Name": "resting"}"#);
    dev.put("/v1/agent/service/maintenance/resting?enable=true&reason=new+disk", "");
    assert_eq!(finds(&dev, &["resting"], "in-maintenance", "new disk"), 2);

    for (id, port) in [("w1", 1), ("w2", 2)] {
        let meta = json!({"version": id, "zone": id});
        register(&dev, "", "web", "passing", &json!({"ID": id, "Port": port, "Meta": meta}));
    }
    let rules = |rules: Value| dev.put("/v1/traffic/rules/web", rules.to_string());
    rules(json!({"Routes": [{"Name": "old", "To": [{"Meta": {"version": "w1"}, "Weight": 1}]}]}));
    assert_eq!(finds(&dev, &["web"], "not-routed", "w2 on x is left out by the route old"), 1);
    rules(json!({"Nearby": {"Levels": ["zone"]}}));
    finds(&dev, &["-label=zone=w2", "web"], "not-nearby", "w1 on x");
    rules(json!({"Breaker": {"Consecutive": 1, "Pause": "1h"}}));
    eventually("the breaker opens", || {
        let report = r#"{"Address": "10.0.0.1", "Port": 1, "OK": false}"#;
        dev.http("PUT", "/v1/traffic/report/web", report);
        let breakers = dev.json("/v1/traffic/breakers");
        if breakers[0]["State"] == "open" { Ok(()) } else { Err(breakers.to_string()) }
    });
    finds(&dev, &["web"], "breaker-open", "w1 on x");
}

#[test]
fn names_of_dns_and_of_queries_lead_to_their_service_and_a_typo_gets_a_suggestion() {
    let (_dir, dev) = dev();
    register(&dev, "", "web", "passing", &json!({"Tags": ["v1"]}));
    dev.put("/v1/namespace", r#"{"Name": "prod"}"#);
    register(&dev, "?ns=prod", "pay", "passing", &Value::Null);
    assert_eq!(run(&dev, &["query", "put"], &["-name=nearest", "-service=web"]).0, 0);

    for name in [
        "web.service.consul",
        "v1.Web.service.dc1.consul.",
        "_web._tcp.service.consul",
        "pay.service.prod.ns.consul",
    ] {
        assert_eq!(finds(&dev, &[name], "gets-calls", "1 of 1"), 0, "{name}");
    }
    for name in ["nearest", "nearest.query.consul"] {
        assert_eq!(finds(&dev, &[name], "query-target", "nearest asks for web"), 0);
    }
    assert_eq!(
        finds(&dev, &["v2.web.service.consul"], "no-tag", "the tag v2, of 1. Their tags: v1"),
        2
    );
    assert_eq!(finds(&dev, &["web.query.consul"], "no-query", "web"), 2);
    assert_eq!(finds(&dev, &["wbe"], "similar-service", "web"), 2);
}

#[test]
fn verdict_on_a_query_or_a_name_of_dns_is_that_of_its_answer() {
    let (_dir, dev) = dev_with(&["-nacos-port=8848"]);
    register(&dev, "", "orders", "passing", &json!({"Tags": ["green"]}));
    assert_eq!(run(&dev, &["query", "put"], &["-name=live", "-service=orders", "-tag=gren"]).0, 0);
    assert_eq!(finds(&dev, &["live.query.consul"], "query-empty", "live returns no instance"), 2);
    finds(&dev, &["live"], "no-tag", "the tag gren");

    register(&dev, "", "a.b", "passing", &Value::Null);
    assert_eq!(finds(&dev, &["a.b"], "no-dns-name", "a.b"), 1);
    assert_eq!(finds(&dev, &["a.b.service.consul"], "no-dns-name", "a.b"), 2);

    register(&dev, "", "slow", "warning", &Value::Null);
    assert_eq!(finds(&dev, &["slow.service.consul"], "gets-calls", "1 of 1"), 1);
    let path = "/nacos/v1/ns/instance?serviceName=com.acme.pay&ip=127.0.0.9&port=80";
    support::http::http(&dev.address().replace(":8500", ":8848"), "POST", path, b"")
        .expect("an answer");
    for name in ["com-acme-pay.service.consul", "x.node.consul"] {
        assert_eq!(finds(&dev, &[name], "dns-answers", name), 0);
    }
    for name in ["orders.servce.consul", "orders.service.admin.port.consul", "y.node.consul"] {
        assert_eq!(finds(&dev, &[name], "dns-no-answer", "NXDOMAIN"), 2, "{name}");
    }
}

#[test]
fn service_is_not_called_healthy_while_most_of_it_is_drained() {
    let (_dir, dev) = dev();
    for id in ["w1", "w2", "w3"] {
        dev.put("/v1/agent/service/register", json!({"Name": "web", "ID": id}).to_string());
    }
    dev.put("/v1/agent/service/maintenance/w1?enable=true", "");
    finds(&dev, &[], "services-ok", "apart from drained instances");

    dev.put("/v1/agent/service/maintenance/w2?enable=true", "");
    finds(&dev, &[], "services-degraded", "web");
    assert_eq!(finds(&dev, &["web"], "mostly-drained", "2 of 3"), 1);
}

#[test]
fn weight_zero_of_nacos_is_named() {
    let (_dir, dev) = dev_with(&["-nacos-port=8848"]);
    let nacos = dev.address().replace(":8500", ":8848");
    for (ip, weight) in [("10.0.0.1", 1), ("10.0.0.2", 0)] {
        let path = format!(
            "/nacos/v1/ns/instance?serviceName=c&ip={ip}&port=80&ephemeral=false&weight={weight}"
        );
        assert_eq!(support::http::http(&nacos, "POST", &path, b"").expect("an answer").status, 200);
    }
    assert_eq!(finds(&dev, &["c"], "weight-zero", "10.0.0.2"), 1);
}

#[test]
fn intentions_and_proxies_are_checked() {
    let (_dir, dev) = dev();
    register(&dev, "", "db", "passing", &Value::Null);
    assert_eq!(run(&dev, &["intention", "create"], &["-deny", "*", "db"]).0, 0);
    assert_eq!(finds(&dev, &["db"], "intention-limits", "from all services"), 1);
    let proxy = json!({"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "db"}});
    register(&dev, "", "db-proxy", "passing", &proxy);
    assert_eq!(finds(&dev, &["db"], "intention-denies", "from all services"), 2);
    assert_eq!(run(&dev, &["intention", "create"], &["web", "db"]).0, 0);
    assert_eq!(finds(&dev, &["-from=web", "db"], "intentions-ok", "from web"), 0);
    assert_eq!(finds(&dev, &["-from=mail", "db"], "intention-denies", "from mail"), 2);
    register(&dev, "", "db-proxy", "critical", &proxy);
    assert_eq!(finds(&dev, &["-from=web", "db"], "proxies-down", "db"), 2);
}

#[test]
fn doctor_and_top_show_other_namespaces_syncs_templates_and_limits() {
    let folder = tempfile::tempdir().expect("a directory");
    let file = folder.path().join("out");
    let template = format!(
        "-hcl=template {{ contents = \"{{{{ key \\\"none\\\" }}}}\" destination = {file:?} }}"
    );
    let (_dir, dev) = dev_with(&[&template]);
    finds(&dev, &[], "acls-off", "Access control is off on n");
    assert_eq!(finds(&dev, &[], "template-failing", "none"), 2);
    dev.put("/v1/kv/none", "now");
    assert_eq!(finds(&dev, &[], "templates-ok", "No template fails on"), 1);

    dev.put("/v1/namespace", r#"{"Name": "prod"}"#);
    register(&dev, "?ns=prod", "pay\u{202e}", "critical", &Value::Null);
    assert_eq!(finds(&dev, &[], "services-down", "namespace prod (1): pay"), 2);
    assert!(!run(&dev, &["doctor"], &[]).1.contains('\u{202e}'));
    let top = run(&dev, &["top"], &[]).1;
    for part in ["default is shown, 1 critical in namespace prod", "No snapshots are scheduled"] {
        assert!(top.contains(part), "{part}: {top}");
    }

    register(&dev, "", "muster-sync", "critical", &json!({"Meta": {"name": "old"}}));
    finds(&dev, &[], "sync-failing", "The sync old fails");
    assert_eq!(run(&dev, &["namespace", "update"], &["-appconfig-bytes=100KiB", "prod"]).0, 0);
    dev.put("/v1/appconfig/file/shop/big.txt?ns=prod", "x".repeat(90_000));
    finds(&dev, &[], "budget-high", "namespace prod");
}

#[test]
fn doctor_fails_with_advice_if_no_agent_runs() {
    let (_dir, mut dev) = dev();
    dev.kill();
    assert_eq!(finds(&dev, &[], "agent-unreachable", "is it running?"), 2);
    assert!(run(&dev, &["doctor"], &[]).1.contains("systemctl status muster"));
}

#[test]
fn each_finding_of_the_start_page_has_a_chinese_text_with_its_arguments() {
    let kinds = include_str!("../../agent/src/doctor/kinds.rs");
    let chinese = include_str!("../../agent/ui/js/text/findings.js");
    let (of_cluster, _) = kinds.split_once("// Findings about one service").expect("two parts");
    let problem = Regex::new(r#"(?s)= problem\(\s*\("([a-z-]+)"(.*?)\);"#).expect("a pattern");
    let argument = Regex::new(r"\{\w+\}").expect("a pattern");
    let arguments = |text: &str| -> std::collections::BTreeSet<String> {
        argument.find_iter(text).map(|found| found.as_str().to_owned()).collect()
    };
    assert!(problem.captures_iter(of_cluster).count() > 30);
    for kind in problem.captures_iter(of_cluster) {
        let line = chinese.lines().find(|line| line.starts_with(&format!("  '{}':", &kind[1])));
        assert_eq!(line.map(arguments), Some(arguments(&kind[2])), "{}", &kind[1]);
    }
}

#[test]
fn reload_names_the_settings_that_need_a_restart() {
    let folder = tempfile::tempdir().expect("a directory");
    let file = folder.path().join("agent.hcl");
    std::fs::write(&file, "log_level = \"info\"").expect("written");
    let (_dir, dev) = dev_with(&[&format!("-config-file={}", file.display())]);
    let done = "Configuration reload triggered\n".to_owned();
    assert_eq!(run(&dev, &["reload"], &[]), (0, done.clone(), String::new()));
    std::fs::write(&file, "log_level = \"warn\"\nports { nacos = 8848 }").expect("written");
    let warning = "warning: these settings take effect only after a restart: ports.nacos\n";
    assert_eq!(run(&dev, &["reload"], &[]), (0, done, warning.to_owned()));
    assert_eq!(dev.put("/v1/agent/reload", ""), "", "Consul's clients get no body");
}

#[test]
fn validate_warns_of_a_folder_for_snapshots_that_cannot_be_written() {
    let folder = tempfile::tempdir().expect("a directory");
    let file = folder.path().join("server.json");
    for (path, is_writable) in [(folder.path().join("a/b"), true), (file.join("b"), false)] {
        let settings = json!({"server": true, "bind_addr": "127.0.0.1", "data_dir": folder.path().join("data"),
            "snapshot_schedule": {"interval": "1h", "path": path}});
        std::fs::write(&file, settings.to_string()).expect("written");
        let (code, _, err) = cli(&["validate", file.to_str().expect("UTF-8")]);
        assert_eq!((code, err.contains("cannot be written")), (0, !is_writable), "{err}");
        assert!(!path.exists());
    }
}
