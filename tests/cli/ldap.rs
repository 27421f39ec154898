//! Logins with the passwords of a real LDAP directory.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use support::appconfig::AppClient;
use support::certificates::Authority;
use support::child::ChildProcess;
use support::http::Answer;
use support::process::signal;
use tempfile::TempDir;

use crate::{Muster, dev_with_acls, eventually, run};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";

/// An agent, and a directory at the same address.
struct Company {
    agent: Muster,
    root: AppClient,
    directory: ChildProcess,
    authority: String,
    dir: TempDir,
}

impl Company {
    fn start() -> Self {
        let (dir, agent) = dev_with_acls(ROOT, &["-log-level=trace"]);
        let authority = Authority::new(dir.path(), "ca");
        let issued = authority.issue(&agent.ip);
        let mut command =
            Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/directory/serve"));
        command.arg(dir.path()).arg(&agent.ip).args([issued.certificate, issued.key]);
        let directory =
            ChildProcess::start(&mut command, &dir.path().join("slapd.log")).expect("it runs");
        eventually("slapd listens", || {
            TcpStream::connect((&*agent.ip, 3636)).map_err(|it| it.to_string())
        });
        let root = AppClient::of(&agent).with("X-Consul-Token", ROOT);
        root.put("/v1/acl/policy", json!({"Name": "ops", "Rules": r#"acl = "read""#}).to_string());
        let authority = fs::read_to_string(authority.file).expect("a file");
        let company = Self { agent, root, directory, authority, dir };
        company.configure(&json!({}));
        let rule = json!({"AuthMethod": "company", "Selector": "Ops in list.groups", "BindType": "policy", "BindName": "ops"});
        company.root.put("/v1/acl/binding-rule", rule.to_string());
        company
    }

    /// Stores the method `company`. `changes` replace its usual settings.
    fn configure(&self, changes: &Value) {
        let mut config = json!({"URLs": [format!("ldaps://{}:3636", self.agent.ip)], "CACert": self.authority,
            "BindDN": "cn=muster,dc=example", "BindPassword": "search-secret",
            "UserBaseDN": "ou=people,dc=example", "GroupBaseDN": "ou=groups,dc=example"});
        for (key, value) in changes.as_object().expect("an object") {
            config[key] = value.clone();
        }
        self.root.put(
            "/v1/acl/auth-method",
            json!({"Name": "company", "Type": "ldap", "Config": config}).to_string(),
        );
    }

    fn log_in(&self, name: &str, password: &str) -> Answer {
        let login = json!({"AuthMethod": "company", "Username": name, "Password": password});
        self.agent.http("POST", "/v1/acl/login", login.to_string())
    }

    #[track_caller]
    fn expect(&self, (name, password): (&str, &str), status: u16, said: &str) {
        let response = self.log_in(name, password);
        assert!(
            response.status == status && response.text().contains(said),
            "{name}: {} {}",
            response.status,
            response.text()
        );
    }
}

const ANN: (&str, &str) = ("ann", "first-secret");

#[test]
fn groups_give_permissions_and_names_stay_text() {
    let company = Company::start();
    let [password, token] =
        ["password", "token"].map(|name| company.dir.path().join(name).display().to_string());
    fs::write(&password, "first-secret\n").expect("written");
    let flags = [
        "-method=company",
        "-user=ANN",
        &format!("-password-file={password}"),
        &format!("-token-sink-file={token}"),
    ];
    assert_eq!(run(&company.agent, &["login"], &flags), (0, String::new(), String::new()));
    let as_ann = format!("-token-file={token}");
    let own = run(&company.agent, &["acl", "token", "read"], &[&as_ann, "-self"]).1;
    assert!(own.contains("ann via company") && own.contains("ops"), "{own}");
    let json =
        run(&company.agent, &["acl", "token", "read"], &[&as_ann, "-self", "-format=json"]).1;
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    let hour =
        |field: &str| json[field].as_str().and_then(|time| time.get(11..13)?.parse::<u8>().ok());
    assert_eq!(hour("ExpirationTime"), hour("CreateTime").map(|hour| (hour + 8) % 24), "{json}");
    assert!(hour("CreateTime").is_some(), "{json}");
    let method =
        run(&company.agent, &["acl", "auth-method", "read"], &[&as_ann, "-name=company"]).1;
    assert!(method.contains("cn=muster") && !method.contains("search-secret"), "{method}");

    company.expect(("bo*(x)", "密码 "), 200, "bo*(x) via company");
    company.expect(("cy", "first-secret"), 403, "Permission denied");
    let refusal = company.log_in("nobody", "first-secret").text();
    for login in [
        ("ann", ""),
        ("ann", "wrong"),
        ("a*", ANN.1),
        ("*", ANN.1),
        ("ann)(cn=*", ANN.1),
        ("twin", ANN.1),
        ("ann\0", ANN.1),
    ] {
        company.expect(login, 403, &refusal);
    }
    // Other spellings of a name share its limit.
    let statuses: Vec<u16> = (0..12)
        .map(|spaces| company.log_in(&format!("CY{:spaces$}", ""), "wrong").status)
        .collect();
    assert!(statuses[0] == 403 && statuses.contains(&429), "{statuses:?}");

    // Active Directory's way: the groups are in the user's entry.
    company.configure(&json!({"GroupBaseDN": ""}));
    company.expect(ANN, 200, "ops");
    company.configure(&json!({"UserFilter": "(!(uid=ann))"}));
    company.expect(ANN, 403, &refusal);
    assert_eq!(company.agent.json("/v1/internal/ui/ldap-auth-methods")[0]["Name"], "company");
    assert_eq!(company.agent.json("/v1/internal/ui/oidc-auth-methods"), json!([]));
    let log = fs::read_to_string(&company.agent.log).expect("a log");
    assert!(!log.contains("first-secret") && !log.contains("search-secret"));
}

#[test]
fn tls_is_required_and_a_silent_directory_stops_no_local_user() {
    let company = Company::start();
    let _hanging = TcpListener::bind((&*company.agent.ip, 3390)).expect("a free port");
    let [plain, closed, silent] =
        [3389, 1, 3390].map(|port| format!("ldap://{}:{port}", company.agent.ip));
    let stranger =
        fs::read_to_string(Authority::new(company.dir.path(), "other").file).expect("a file");
    for (changes, status, said) in [
        (json!({"URLs": [closed, plain]}), 200, "ann"),
        (json!({"URLs": [silent, silent, silent, plain]}), 200, "ann"),
        (json!({"CACert": stranger}), 500, "certificate"),
        (json!({"URLs": plain, "CACert": stranger}), 500, "certificate"),
        (json!({"URLs": plain, "CACert": stranger, "AllowPlainText": true}), 200, "ann"),
        (json!({"BindPassword": "wrong"}), 500, "it refuses BindDN"),
    ] {
        company.configure(&changes);
        let shown = if status == 200 { said } else { "the leader's log has the reason" };
        let findings = || company.root.get("/v1/doctor/cluster").json().to_string();
        company.expect(ANN, status, shown);
        assert!(status == 200 || findings().contains(said), "{}", findings());
    }

    company.configure(&json!({}));
    company.root.put("/v1/acl/user", r#"{"Name": "eve", "Password": "local-secret"}"#);
    assert!(signal(company.directory.pid(), libc::SIGSTOP));
    std::thread::scope(|threads| {
        let company = &company;
        for number in 0..40 {
            threads.spawn(move || {
                company.expect((&format!("user-{number}"), "x"), 500, "cannot ask the directory")
            });
        }
        let login = r#"{"Name": "eve", "Password": "local-secret"}"#;
        let began = support::now();
        while began.elapsed() < Duration::from_secs(2) {
            assert_eq!(company.agent.http("POST", "/v1/acl/login/password", login).status, 200);
        }
    });
    assert!(signal(company.directory.pid(), libc::SIGCONT));
    company.expect(ANN, 200, "ann");
}

#[test]
fn the_doctor_names_a_silent_directory_before_anybody_signs_in() {
    let company = Company::start();
    assert!(signal(company.directory.pid(), libc::SIGSTOP));

    eventually("the finding", || {
        let findings = company.root.get("/v1/doctor/cluster").text();
        if findings.contains("cannot ask the LDAP directory") { Ok(()) } else { Err(findings) }
    });
    assert!(signal(company.directory.pid(), libc::SIGCONT));
}

#[test]
fn all_logins_of_a_person_count_as_one_reviewer() {
    let company = Company::start();
    let rules = r#"appconfig_prefix "" { policy = "write" }"#;
    company.root.put("/v1/acl/policy", json!({"Name": "files", "Rules": rules}).to_string());
    let rule = json!({"AuthMethod": "company", "BindType": "policy", "BindName": "files"});
    company.root.put("/v1/acl/binding-rule", rule.to_string());
    company.root.put("/v1/appconfig/policy/pay", r#"{"Approvals": 2}"#);

    let after_login = |(name, password), command: &[&str], arguments: &[&str]| {
        let login = company.log_in(name, password).json();
        let token = format!("-token={}", login["SecretID"].as_str().expect("a token"));
        let (code, _, error) = run(&company.agent, command, &[&[&*token], arguments].concat());
        assert_eq!(run(&company.agent, &["logout"], &[&token]).0, 0);
        if code == 0 { Ok(()) } else { Err(error) }
    };
    let approve =
        |person| after_login(person, &["appconfig", "approve"], &["-revision=1", "pay/limit"]);
    let status = || company.root.get("/v1/appconfig/approvals").json()[0]["Status"].take();

    assert_eq!(after_login(ANN, &["appconfig", "draft", "save"], &["pay/limit", "9"]), Ok(()));
    assert!(approve(("ANN", ANN.1)).is_err());
    assert_eq!([approve(("cy", ANN.1)), approve(("CY", ANN.1))], [Ok(()), Ok(())]);
    assert_ne!(status(), "approved");
    assert_eq!(approve(("bo*(x)", "密码 ")), Ok(()));
    assert_eq!(status(), "approved");
}
