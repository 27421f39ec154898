//! Tests apps that need approvals. docs/using/approvals.md covers the usual case.

use std::fs;

use serde_json::{Value, json};
use support::PATIENCE;
use support::appconfig::AppClient;
use support::http::request;
use tempfile::TempDir;

use crate::{Muster, cli, dev, dev_with_acls, eventually, run};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";
const ANN: &str = "22222222-2222-2222-2222-222222222222";
const BO: &str = "33333333-3333-3333-3333-333333333333";
const CY: &str = "44444444-4444-4444-4444-444444444444";

/// An agent whose app `pay` needs one approval, and three people who may publish its files.
struct ReviewTeam {
    agent: Muster,
    root: AppClient,
    files: TempDir,
    _dir: TempDir,
}

impl ReviewTeam {
    /// `pay/f` has the current release 1, and release 2 of a grey rule that has ended.
    fn start() -> Self {
        let files = tempfile::tempdir().expect("a directory");
        let [key, audit, file] =
            ["key", "audit.log", "agent.json"].map(|name| files.path().join(name));
        assert_eq!(cli(&["appconfig", "key", "create", &key.to_string_lossy()]).0, 0);
        let settings = json!({
            "appconfig": {"master_key_file": key},
            "audit": {"enabled": true, "sink": {"file": {"path": audit}}},
            "ports": {"nacos": 8848, "apollo": 8080},
        });
        fs::write(&file, settings.to_string()).expect("written");
        let (dir, agent) = dev_with_acls(ROOT, &[&format!("-config-file={}", file.display())]);
        let root = AppClient::of(&agent).with("X-Consul-Token", ROOT);
        let rules = r#"appconfig_prefix "pay/" { policy = "write" }"#;
        root.put("/v1/acl/policy", json!({"Name": "pay", "Rules": rules}).to_string());
        for (secret, name) in [(ANN, "ann"), (BO, "bo"), (CY, "cy")] {
            let token =
                json!({"SecretID": secret, "Description": name, "Policies": [{"Name": "pay"}]});
            root.put("/v1/acl/token", token.to_string());
        }
        let team = Self { agent, root, files, _dir: dir };
        team.play(&[
            (ANN, "publish pay/f old", 0, "release 1"),
            (ANN, "grey set -percent=5 pay/f grey", 0, "release 2"),
            (ROOT, "policy -approvals=1 pay", 1, "promote or end it"),
            (ANN, "grey end pay/f", 0, "Ended"),
            (ROOT, "policy -approvals=1 pay", 0, "Approvals"),
        ]);
        team
    }

    /// Runs commands of `appconfig`. Each has a token, an exit code and a part of its output.
    #[track_caller]
    fn play(&self, steps: &[(&str, &str, i32, &str)]) {
        let address = self.agent.address();
        for (token, command, expected, said) in steps {
            let words: Vec<&str> = ["appconfig"].into_iter().chain(command.split(' ')).collect();
            let variables = [("MUSTER_HTTP_ADDR", &*address), ("MUSTER_HTTP_TOKEN", *token)];
            let (code, out, err) = crate::cli_with(&variables, &words);
            let output = out + &err;
            assert!(code == *expected && output.contains(said), "{command}: {code} {output}");
        }
    }
}

#[test]
fn a_watch_gets_the_comment_of_an_approved_draft() {
    let team = ReviewTeam::start();
    team.play(&[
        (ANN, "draft save -comment=sale pay/f new", 0, "revision"),
        (BO, "approve pay/f", 0, "To publish"),
        (ANN, "publish pay/f", 0, "release 3"),
    ]);
    assert_eq!(team.root.get("releases").json()[0]["Comment"], "sale");
}

#[test]
fn approvals_need_access_control() {
    let (_dir, dev) = dev();
    AppClient::of(&dev).wait_until_ready();
    let (code, _, error) = run(&dev, &["appconfig", "policy"], &["-approvals=1", "pay"]);
    assert!(code == 1 && error.contains("enable ACLs"), "{error}");
}

#[test]
fn only_an_override_publishes_unapproved_content() {
    let team = ReviewTeam::start();
    team.play(&[
        (ROOT, "publish -force pay/f new", 1, "needs approval"),
        (ANN, "publish -variant=eu pay/f new", 1, "needs approval"),
        (ANN, "grey set -percent=5 pay/f new", 1, "needs approval"),
        (ANN, "rollback -to=2 pay/f", 1, "needs approval"),
        (ANN, "rollback -at=24h pay", 1, "deleting pay/f needs approval"),
        (ANN, "delete pay/f", 1, "delete -propose"),
        (ROOT, "bind pay keys/", 1, "bound to keys"),
        (ROOT, "bind web keys/", 0, "history"),
        (ROOT, "policy -approvals=1 web", 1, "bound to keys"),
        (ANN, "policy -approvals=0 pay", 1, "operator:write"),
        (ANN, "publish -override=fire pay/f new", 1, "operator:write"),
        (ROOT, "publish -override= pay/f new", 1, "needs a reason"),
    ]);
    let files = ["other", "pay"].map(|app| json!({"App": app, "Name": "f", "Content": "new"}));
    let refused = team.root.send("PUT", "batch?import", json!({"Files": files}).to_string());
    assert!(refused.text().contains("needs approval"), "{}", refused.text());
    assert_eq!(team.root.get("file/other/f").status, 404);
    team.play(&[
        (ROOT, "publish -override=fire pay/f new", 0, "release 3"),
        (ANN, "rollback pay/f", 0, "Restored release 1"),
        (ANN, "delete -propose pay/f", 0, "must approve"),
        (BO, "approve pay/f", 0, "deletion"),
        (ROOT, "policy -approvals=0 pay", 0, "Approvals"),
        (ANN, "publish pay/f", 1, "has no draft"),
        (ANN, "publish pay/f free", 0, "release 5"),
        (ANN, "history pay/f", 0, ": fire"),
    ]);
    for parts in [["appconfig.override", "reason:fire"], ["appconfig.approve", r#""user":"bo""#]] {
        eventually("the line in the audit log", || {
            let log = fs::read_to_string(team.files.path().join("audit.log")).unwrap_or_default();
            let mut applied = log.lines().filter(|line| line.contains(r#""result":"ok""#));
            if applied.any(|line| parts.iter().all(|part| line.contains(part))) {
                Ok(())
            } else {
                Err(log.clone())
            }
        });
    }
}

#[test]
fn an_approval_counts_for_one_revision_by_other_people() {
    let team = ReviewTeam::start();
    team.play(&[
        (ANN, "draft save pay/f one", 0, "must approve"),
        (ANN, "approve pay/f", 1, "has edited"),
        (BO, "approve pay/f", 0, "To publish"),
        (CY, "draft save pay/f two", 0, "revision 2"),
        (ANN, "publish pay/f", 1, "has 0 of 1"),
        (ANN, "approve pay/f", 1, "has edited"),
        (BO, "approve -revision=1 pay/f", 1, "another revision"),
        (ROOT, "policy -approvals=2 pay", 0, "Approvals"),
        (BO, "approve pay/f", 0, "must approve"),
        (BO, "approve pay/f", 0, "must approve"),
        (ROOT, "policy -approvals=1 pay", 0, "Approvals"),
        (ROOT, "reject -comment=no pay/f", 0, "Rejected"),
        (ANN, "publish pay/f", 1, "was rejected"),
        (ANN, "approvals pay", 0, "rejects: no"),
    ]);
    let token = format!("-token={ANN}");
    let (_, list, _) = run(&team.agent, &["watch"], &[&token, "-type=approvals"]);
    assert_eq!(serde_json::from_str::<Value>(&list).expect("JSON")[0]["Status"], "rejected");
    let archive = team.root.get("/v1/snapshot").body;
    assert_eq!(team.root.send("PUT", "/v1/snapshot", archive).status, 200);
    team.play(&[
        (ROOT, "approve pay/f", 0, "To publish"),
        (ANN, "publish -type=yaml pay/f", 1, "needs approval"),
        (ANN, "grey set -percent=5 pay/f three", 1, "needs approval"),
        (ANN, "delete pay/f", 1, "needs approval"),
        (ANN, "grey set -percent=5 pay/f two", 0, "release 3"),
        (ANN, "delete pay/f", 1, "needs approval"),
        (ANN, "grey promote pay/f", 0, "release 4"),
        (ANN, "prune pay/f", 1, "operator:write"),
        (ROOT, "prune pay/f", 0, "Removed 3"),
        (ANN, "history pay/f", 0, "proposed by cy, approved by bo, "),
        // The draft of a new file is replaced while its reviewer reads it.
        (ANN, "draft save pay/new.json [1]", 0, "revision 1"),
        (ANN, "draft drop pay/new.json", 0, "Dropped"),
        (ANN, "draft save pay/new.json [2]", 0, "revision 2"),
        (BO, "approve pay/new.json", 0, "To publish"),
        (ANN, "publish pay/new.json", 0, "release 1"),
        (ANN, "delete -propose pay/new.json", 0, "must approve"),
        (ANN, "publish pay/new.json", 1, "has 0 of 1"),
        (BO, "approve pay/new.json", 0, "deletion"),
        (ANN, "publish pay/new.json", 0, "Deleted"),
    ]);
    assert_eq!(team.root.get("file/pay/new.json").status, 404);
    assert_eq!(team.root.ok("GET", "approvals", ""), json!([]));
}

#[test]
fn approvals_cover_whether_a_file_is_secret() {
    let team = ReviewTeam::start();
    team.play(&[
        (ANN, "draft save pay/f plain", 0, "must approve"),
        (BO, "approve pay/f", 0, "To publish"),
        (ANN, "publish -secret pay/f", 1, "draft save -secret"),
        (ANN, "get pay/f", 0, "old"),
        (ANN, "draft save -secret pay/f password", 0, "must approve"),
        (ROOT, "approve pay/f", 0, "To publish"),
        (ANN, "publish pay/f", 0, "release 3"),
        (ANN, "get pay/f", 1, "appconfig_secret"),
        (ROOT, "publish -secret=false -override=harmless pay/f password", 0, "release 4"),
        (ANN, "get pay/f", 0, "password"),
        // A policy that requires encryption does not hold up a draft from before.
        (ANN, "draft save pay/f later", 0, "must approve"),
        (BO, "approve pay/f", 0, "To publish"),
        (ROOT, "policy -secret pay", 0, "Secret"),
        (ROOT, "publish pay/f", 0, "release 5"),
    ]);
}

#[test]
fn a_namespace_requires_approvals_for_all_its_apps() {
    let team = ReviewTeam::start();
    team.root.put("/v1/namespace", r#"{"Name": "prod"}"#);
    team.play(&[
        (ROOT, "policy -approvals=1 typo", 0, "warning: the namespace default has no app typo"),
        (ROOT, "policy -approvals=1 -all-apps -namespace=prod", 0, "has no files yet"),
        (ROOT, "publish -namespace=prod web/f one", 1, "needs approval"),
        (ROOT, "publish -public base/shared one", 0, "release 1"),
        (ANN, "policy -approvals=2 -all-apps", 1, "operator:write"),
        (ROOT, "policy -approvals=2 -all-apps", 0, "Approvals"),
        (ROOT, "policy -secret -all-apps", 1, "only the field Approvals"),
        (ROOT, "publish application/pay-prod.yml a:", 1, "needs approval"),
        (ROOT, "publish base/shared two", 1, "needs approval"),
        (ROOT, "publish new/f one", 1, "needs approval"),
        (ROOT, "delete base/shared", 1, "needs approval"),
        (ROOT, "bind web keys/", 1, "bound to keys"),
        (ROOT, "policy -approvals=0 pay", 0, "all apps of the namespace default need 2"),
        (ROOT, "policy -approvals=1 pay", 0, "need 2"),
        (ANN, "draft save pay/f new", 0, "must approve"),
        (BO, "approve pay/f", 0, "must approve"),
    ]);
    let archive = team.root.get("/v1/snapshot").body;
    assert_eq!(team.root.send("PUT", "/v1/snapshot", archive).status, 200);
    assert!(!team.root.get("apps").text().contains('*'));
    team.play(&[
        (ANN, "publish pay/f", 1, "has 1 of 2"),
        // The policy of the app remains.
        (ROOT, "policy -approvals=0 -all-apps", 0, "Approvals"),
        (ROOT, "publish new/f one", 0, "release 1"),
        (ANN, "publish pay/f other", 1, "needs approval"),
        (ANN, "publish pay/f", 0, "release 3"),
    ]);
}

#[test]
fn an_old_approval_undoes_no_newer_release() {
    let team = ReviewTeam::start();
    team.play(&[
        (ANN, "draft save pay/f larger", 0, "must approve"),
        (BO, "approve pay/f", 0, "To publish"),
        (ROOT, "publish -override=down pay/f spare", 0, "release 3"),
        (ANN, "approvals", 0, "outdated"),
        (ANN, "publish pay/f larger", 1, "is outdated"),
        (ANN, "grey set -percent=5 pay/f larger", 1, "is outdated"),
        (CY, "approve pay/f", 1, "is outdated"),
    ]);
    let (address, path) = (
        format!("{}:8848", team.agent.ip),
        "/nacos/v1/cs/configs?group=pay&dataId=f&content=larger",
    );
    let response = request(&address, "POST", path, &[("accessToken", ANN)], b"", PATIENCE)
        .expect("a response");
    assert!(
        response.status == 400 && response.text().contains("is outdated"),
        "{}",
        response.text()
    );
    team.play(&[
        (ANN, "draft save pay/f larger", 0, "must approve"),
        (ANN, "publish pay/f", 1, "has 0 of 1"),
        (BO, "approve pay/f", 0, "To publish"),
        (ANN, "publish pay/f", 0, "release 4"),
    ]);
}

#[test]
fn a_public_file_adds_no_values_to_an_app_that_needs_approvals() {
    let team = ReviewTeam::start();
    team.play(&[
        (ROOT, "publish -public web/F other", 1, "cannot become public"),
        (ROOT, "publish web/f other", 0, "release 1"),
        (ROOT, "publish -public web/f other", 1, "cannot become public"),
        (ANN, "publish -public pay/f old", 1, "whether it is public"),
        // An app can link a public file that exists, which its owners then change freely.
        (ROOT, "publish -public base/shared one", 0, "release 1"),
        (ROOT, "publish -override=link pay/shared own", 0, "release 1"),
        (ROOT, "publish base/shared two", 0, "release 2"),
        (ROOT, "publish -public -variant=eu base/shared two", 0, "release 1"),
        (ROOT, "publish -public -override=share pay/f old", 0, "stays at release 1"),
        (ANN, "publish -public=false pay/f old", 1, "whether it is public"),
    ]);
}

#[test]
fn nacos_and_apollo_publish_only_approved_drafts() {
    let team = ReviewTeam::start();
    let send = |port: u16, method: &str, path: &str, body: &str, status: u16, said: &str| {
        let address = format!("{}:{port}", team.agent.ip);
        let headers = [(if port == 8848 { "accessToken" } else { "Authorization" }, ANN)];
        let answer = request(&address, method, path, &headers, body.as_bytes(), PATIENCE)
            .expect("a response");
        assert!(
            answer.status == status && answer.text().contains(said),
            "{path}: {}",
            answer.text()
        );
    };
    let nacos = "/nacos/v1/cs/configs?group=pay&dataId=f&content=new";
    send(8848, "POST", nacos, "", 400, "muster appconfig draft save");
    send(8848, "POST", &format!("{nacos}&tag=beta"), "", 400, "needs approval");
    send(8848, "DELETE", nacos, "", 400, "delete -propose");
    team.play(&[(ANN, "draft save pay/f new", 0, "Saved"), (BO, "approve pay/f", 0, "Approved")]);
    send(8848, "POST", &format!("{nacos}&tag=beta"), "", 200, "true");
    send(8848, "POST", &format!("{nacos}er"), "", 400, "needs approval");
    send(8848, "POST", nacos, "", 200, "true");

    team.root.put("file/pay/application.properties?override=first", "a=1");
    let apollo = "/openapi/v1/envs/DEV/apps/pay/clusters/default/namespaces/application";
    let (releases, notes) =
        (format!("{apollo}/releases"), r#"{"releaseTitle": "v", "releasedBy": "ann"}"#);
    let item = r#"{"key": "b", "value": "2", "dataChangeCreatedBy": "ann"}"#;
    send(8080, "POST", &format!("{apollo}/items"), item, 200, "");
    send(8080, "POST", &releases, notes, 400, "muster appconfig approve");
    team.play(&[(BO, "approve pay/application.properties", 0, "Approved")]);
    send(8080, "POST", &releases, notes, 200, r#""b":"2""#);

    // A branch is published or merged once the draft has its items, and is approved.
    let branch = format!("{apollo}/branches/default@branch");
    let branch_items = format!("{}/items", apollo.replace("default", "default@branch"));
    let rules = r#"{"ruleItems": [{"clientAppId": "pay", "clientIpList": ["192.0.2.1"]}]}"#;
    for (key, steps) in [("c", &["releases", "merge"][..]), ("d", &["merge"])] {
        let item = item.replace(r#""b""#, &format!("{key:?}"));
        send(8080, "POST", &format!("{apollo}/branches"), "", 200, "");
        send(8080, "PUT", &format!("{branch}/rules"), rules, 200, "");
        send(8080, "POST", &branch_items, &item, 200, "");
        for step in steps {
            send(8080, "POST", &format!("{branch}/{step}"), notes, 400, "needs approval");
        }
        send(8080, "POST", &format!("{apollo}/items"), &item, 200, "");
        team.play(&[(BO, "approve pay/application.properties", 0, "Approved")]);
        for step in steps {
            send(8080, "POST", &format!("{branch}/{step}"), notes, 200, &format!("{key:?}:"));
        }
    }
}
