//! Tests `team` and `acl user password`, through a client agent and in a secondary datacenter.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use model::acl::{TeamEdition, TeamRole};
use serde_json::{Value, json};
use support::appconfig::AppClient;
use support::http::{Answer, http, request};
use support::process::cli;
use support::{Muster, Network, PATIENCE, eventually};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";
const BROKEN: &str =
    "rpc error making call: the connection to 10.0.0.1:8300 broke before the answer arrived";

/// Starts an agent with ACLs and the port for Nacos, and waits until it accepts all commands.
fn start(dir: &Path, network: &Network, n: u8, args: &[&str]) -> Muster {
    let settings = format!(
        r#"-hcl=primary_datacenter = "dc1"
        ports {{ nacos = 8848 }}
        acl {{ enabled = true, default_policy = "deny", token_ttl = "1s"
          tokens {{ initial_management = "{ROOT}", agent = "{ROOT}", replication = "{ROOT}" }} }}"#
    );
    let role: &[&str] = if n == 1 { &["-server", "-bootstrap-expect=1"] } else { &[] };
    let all = [role, &[&settings], args].concat();
    let agent = Muster::member(dir, network, n, &format!("n{n}"), &all);
    agent.wait_for_leader();
    eventually("the token", || agent.get(&format!("/v1/acl/token/self?token={ROOT}")).try_json());
    AppClient::of(&agent).with("X-Consul-Token", ROOT).wait_until_ready();
    agent
}

/// Runs a command whose words are separated by spaces. Returns its output, or its error.
fn run(agent: &Muster, token: &str, line: &str) -> Result<String, String> {
    let line = format!("{line} -http-addr={} -token={token}", agent.address());
    let (code, out, err) = cli(&line.split(' ').collect::<Vec<_>>());
    if code == 0 { Ok(out) } else { Err(err) }
}

#[track_caller]
fn refused(result: Result<String, String>, said: &str) {
    assert!(result.as_ref().is_err_and(|text| text.contains(said)), "{result:?}");
}

#[track_caller]
fn put(agent: &Muster, path: &str, body: &Value) {
    agent.put(&format!("/v1/acl/{path}?token={ROOT}"), body.to_string());
}

/// Creates a user with the password `first` and a policy with these rules.
fn add_user(agent: &Muster, name: &str, rules: &str) {
    put(agent, "policy", &json!({"Name": name, "Rules": rules}));
    put(agent, "user", &json!({"Name": name, "Password": "first", "Policies": [{"Name": name}]}));
}

fn log_in(agent: &Muster, name: &str, password: &str) -> Answer {
    let login = json!({"Name": name, "Password": password});
    agent.http("POST", "/v1/acl/login/password", login.to_string())
}

fn token_of(agent: &Muster, name: &str) -> String {
    let token = eventually("a login", || log_in(agent, name, "first").try_json());
    token["SecretID"].as_str().expect("a secret").to_owned()
}

/// Writes a password to a file, and returns the file's path.
fn file(dir: &Path, password: &str) -> String {
    std::fs::write(dir.join(password), password).expect("written");
    dir.join(password).display().to_string()
}

/// Creates a team that `ann` owns, and returns her token.
fn create_team(agent: &Muster, dir: &Path, name: &str) -> String {
    let line = format!("team create {name} -user=ann -password-file={}", file(dir, "first"));
    run(agent, ROOT, &line).expect("created");
    token_of(agent, "ann")
}

/// Logs in at the port for Nacos, and returns a function that gives the status of a request.
fn nacos_session(agent: &Muster, name: &str) -> impl Fn(&str, &str) -> u16 + use<> {
    let address = format!("{}:8848", agent.ip);
    let login = format!("/nacos/v1/auth/login?username={name}&password=first");
    let session = eventually("a login", || http(&address, "POST", &login, b"")?.try_json());
    let token = session["accessToken"].as_str().expect("a token").to_owned();
    move |method, path| {
        let path = format!("/nacos/v1/{path}&accessToken={token}");
        http(&address, method, &path, b"").expect("a response").status
    }
}

/// Starts a server with an audit log in `audit.log`, and a client agent.
fn audited_pair(dir: &Path, network: &Network) -> (Muster, Muster) {
    let log = dir.join("audit.log");
    let audit = format!(r#"-hcl=audit {{ enabled = true, sink "file" {{ path = {log:?} }} }}"#);
    (start(dir, network, 1, &[&audit]), start(dir, network, 2, &[]))
}

fn wait_for_audit(dir: &Path, parts: &[&str]) {
    eventually("the line in the audit log", || {
        let text = std::fs::read_to_string(dir.join("audit.log")).unwrap_or_default();
        let is_found = text.lines().any(|line| parts.iter().all(|part| line.contains(part)));
        if is_found { Ok(()) } else { Err(text) }
    });
}

#[test]
fn an_owner_gives_and_takes_rights_that_apply_at_the_port_for_nacos() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let (_server, agent) = audited_pair(dir.path(), &network);
    let ann = create_team(&agent, dir.path(), "shop");
    let again = run(&agent, ROOT, "team create shop -user=ann").expect("repeated");
    assert!(again.starts_with("ann owns") && again.contains("-role-name=shop-app"), "{again}");
    assert_eq!(token_of(&agent, "ann"), ann);
    put(
        &agent,
        "user",
        &json!({"Name": "app", "Password": "first", "Roles": [{"Name": "shop-app"}]}),
    );
    add_user(&agent, "bob", "");

    let [owner, app, bob] = ["ann", "app", "bob"].map(|name| nacos_session(&agent, name));
    let config = "cs/configs?tenant=shop&group=DEFAULT_GROUP&dataId=a.txt&content=1";
    let instance = "ns/instance?namespaceId=shop&groupName=g&serviceName=web&ip=10.0.0.1&port=80";
    assert_eq!([owner("POST", config), app("GET", config), app("POST", config)], [200, 200, 403]);
    assert_eq!([app("POST", instance), app("GET", instance)], [200, 200]);
    let in_public = instance.replace("shop", "public").replace("10.0.0.1", "10.0.0.2");
    assert_eq!(app("POST", &in_public), 200);
    assert_eq!(app("GET", &instance.replace("10.0.0.1", "10.0.0.2")), 200, "it is in its home");

    let draft = format!("/v1/appconfig/draft/a/b?ns=shop&token={}", token_of(&agent, "bob"));
    let rights =
        || [bob("GET", config), agent.http("PUT", &draft, "1").status, bob("POST", config)];
    assert_eq!(rights(), [403; 3]);
    for (role, wanted) in
        [("publisher", [200; 3]), ("editor", [200, 200, 403]), ("reader", [200, 403, 403])]
    {
        let out = run(&agent, &ann, &format!("team grant shop -user=BOB -role={role}"));
        assert_eq!(out, Ok(format!("User  Role\nann   owner\nbob   {role}\n")));
        assert_eq!(rights(), wanted, "{role}");
        assert_eq!(agent.http("PUT", &draft.replace("ns=shop", "ns=default"), "1").status, 403);
    }
    run(&agent, &ann, "team revoke shop -user=bob").expect("revoked");
    // The agent has cached the file, and follows within `token_ttl`.
    eventually("the end of the right to read", || match rights() {
        [403, 403, 403] => Ok(()),
        other => Err(format!("{other:?}")),
    });
    run(&agent, ROOT, "team revoke shop -user=ann").expect("revoked");
    refused(run(&agent, &ann, "team grant shop -user=bob -role=reader"), "does not own");
    wait_for_audit(dir.path(), &["acl.member.grant", "\"ann\"", "user:BOB", "role:shop-editor"]);
    wait_for_audit(dir.path(), &["acl.member.grant", "denied"]);
    wait_for_audit(dir.path(), &["acl.member.revoke", "namespace:shop", "user:bob"]);
}

/// Passes one request on to an agent. For a session or a mark, it reports a broken connection instead.
fn relay_or_break(mut stream: &TcpStream, agent: &str) {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body).expect("a body");

    let words: Vec<&str> = head[0].split(' ').collect();
    let breaks = words[1].starts_with("/v1/session/")
        || String::from_utf8_lossy(&body).contains("home = true");
    let (status, text) = if breaks {
        (500, BROKEN.to_owned())
    } else {
        let token = [("X-Consul-Token", ROOT)];
        let answer =
            request(agent, words[0], words[1], &token, &body, PATIENCE).expect("passed on");
        (answer.status, answer.text())
    };

    let head =
        format!("HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {}", text.len());
    write!(stream, "{head}\r\n\r\n{text}").expect("sent");
}

#[test]
fn a_broken_connection_fails_the_creation_and_leaves_no_outdated_roles() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = start(dir.path(), &Network::new(), 1, &[]);
    add_user(&agent, "ann", "");

    let listener = TcpListener::bind((&*agent.ip, 0)).expect("a free port");
    let relay = format!("-http-addr={}", listener.local_addr().expect("bound"));
    let address = agent.address();
    support::thread(move || {
        listener.incoming().flatten().for_each(|it| relay_or_break(&it, &address))
    });

    let token = format!("-token={ROOT}");
    let (code, _, error) = cli(&["team", "create", &relay, &token, "-user=ann", "shop"]);
    assert!(code == 1 && error.contains(BROKEN), "{code} {error}");
    let policy = agent.json(&format!("/v1/acl/policy/name/shop-app?token={ROOT}"));
    assert_eq!(policy["Rules"], TeamRole::App.rules("shop", TeamEdition::CURRENT));
}

#[test]
fn a_team_with_the_first_rules_works_and_is_updated() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = start(dir.path(), &Network::new(), 1, &[]);
    let ann = create_team(&agent, dir.path(), "shop");
    for role in TeamRole::ALL {
        let name = role.name("shop");
        let policy = agent.json(&format!("/v1/acl/policy/name/{name}?token={ROOT}"));
        let path = format!("policy/{}", policy["ID"].as_str().expect("an id"));
        put(&agent, &path, &json!({"Name": name, "Rules": role.rules("shop", TeamEdition::First)}));
    }

    let as_ann = |line: &str| run(&agent, &ann, line);
    let added =
        ["session create -namespace=shop", "query put -namespace=shop -name=q -service=cart"];
    add_user(&agent, "bob", "");
    as_ann("team grant shop -user=bob -role=reader").expect("still the owner");
    as_ann("services register -namespace=shop -name=cart").expect("registered");
    for line in added {
        refused(as_ann(line), "Permission denied");
    }

    for updates in [5, 0] {
        let said = run(&agent, ROOT, "team create shop -user=ann").expect("repeated");
        assert_eq!(said.matches("Updated policy shop-").count(), updates, "{said}");
    }
    for line in added {
        as_ann(line).expect(line);
    }

    let bob = token_of(&agent, "bob");
    for role in ["reader", "editor", "publisher"] {
        as_ann(&format!("team grant shop -user=bob -role={role}")).expect("granted");
        eventually("the team's catalog", || {
            let found = agent.json(&format!("/v1/health/service/cart?ns=shop&token={bob}"));
            if found[0]["Node"]["Node"] == "n1" { Ok(()) } else { Err(found.to_string()) }
        });
        for line in added {
            refused(run(&agent, &bob, line), "Permission denied");
        }
    }
}

#[test]
fn an_owner_hands_out_nothing_else() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let agent = start(dir.path(), &network, 1, &[]);
    let ann = create_team(&agent, dir.path(), "shop");
    let as_ann = |line: &str| run(&agent, &ann, line);
    let as_root = |line: &str| run(&agent, ROOT, line);
    add_user(&agent, "bob", r#"key "k" { policy = "read" }"#);
    as_root("team create pay -user=bob").expect("created");
    refused(as_root("team create default -user=bob"), "cannot belong to a team");
    for (line, said) in [
        ("team grant pay -user=ann -role=reader", "does not own"),
        ("team members pay", "does not own"),
        ("team grant shop -user=bob -role=owner", "can only choose"),
        ("team grant shop -user=bob -role=app", "Role must be"),
        ("team revoke shop -user=ann", "still an owner"),
        ("acl user read -name=bob", "acl:read"),
    ] {
        refused(as_ann(line), said);
    }
    let before = as_root("acl user read -name=bob");
    as_ann("team grant shop -user=bob -role=publisher").expect("granted");
    refused(run(&agent, &token_of(&agent, "bob"), "team members shop"), "does not own");
    as_ann("team revoke shop -user=bob").expect("revoked");
    assert_eq!(as_root("acl user read -name=bob"), before);

    // The role's block would come before these, and so lift a `deny` or take `write` away.
    for level in ["deny", "write"] {
        let rule = format!(r#"appconfig_prefix "" {{ policy = "{level}" }}"#);
        add_user(&agent, level, &format!(r#"namespace_prefix "sh" {{ {rule} }}"#));
    }
    for user in ["deny", "write", "unknown"] {
        refused(as_ann(&format!("team grant shop -user={user} -role=reader")), "There is no user");
    }
    add_user(&agent, "limited", r#"namespace "shop" { appconfig "a/b" { policy = "deny" } }"#);
    as_root("team grant shop -user=limited -role=owner").expect("granted");
    refused(run(&agent, &token_of(&agent, "limited"), "team members shop"), "does not own");

    // Names alone make no owner, and no role that an owner may hand out.
    add_user(
        &agent,
        "ads-owner",
        r#"namespace "ads" { appconfig_prefix "" { policy = "write" } }"#,
    );
    refused(run(&agent, &token_of(&agent, "ads-owner"), "team members ads"), "does not own");
    refused(as_root("team create ads -user=ann"), "policy ads-owner exists");
    for (kind, change, undo) in [
        ("role", "-policy-name=global-management", "-no-merge -policy-name=shop-reader"),
        ("role", "-service-identity=web", "-no-merge -policy-name=shop-reader"),
        ("policy", "-rules=acl=\"write\"", ""),
    ] {
        let found = agent.json(&format!("/v1/acl/{kind}/name/shop-reader?token={ROOT}"));
        let update = format!(
            "acl {kind} update -name=shop-reader -id={}",
            found["ID"].as_str().expect("an id")
        );
        as_ann("team members shop").expect("listed");
        as_root(&format!("{update} {change}")).expect("changed");
        refused(as_ann("team grant shop -user=ann -role=reader"), "role shop-reader is not as");
        as_root("team grant shop -user=bob -role=reader -yes").expect("granted");
        assert!(as_ann("team members shop").expect("listed").contains("bob"));
        as_ann("team revoke shop -user=bob").expect("revoked");
        assert_eq!(as_root("acl user read -name=bob"), before);
        refused(as_root("team create shop -user=ann"), "shop-reader exists with other");
        if !undo.is_empty() {
            as_root(&format!("{update} {undo}")).expect("restored");
        }
    }
}

#[test]
fn concurrent_changes_of_one_user_all_take_effect() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let agent = start(dir.path(), &network, 1, &[]);
    let teams = ["a", "b", "c", "d"];
    let [ann, ..] = teams.map(|team| create_team(&agent, dir.path(), team));
    add_user(&agent, "bob", "");
    let (agent, ann, user) = (&agent, &ann, format!("/v1/acl/user/bob?token={ROOT}"));
    for (round, role) in ["reader", "editor", "publisher"].repeat(3).into_iter().enumerate() {
        std::thread::scope(|scope| {
            for team in teams {
                let member = json!({"User": "bob", "Role": role}).to_string();
                scope.spawn(move || {
                    agent.put(&format!("/v1/acl/members/{team}?token={ann}"), member)
                });
            }
        });
        let roles = agent.json(&user)["Roles"].to_string();
        assert_eq!(roles.matches(&format!("-{role}")).count(), teams.len(), "{round}: {roles}");
    }
    // An administrator who has read the user before these changes cannot undo them by accident.
    assert_eq!(agent.http("PUT", &format!("{user}&if-roles="), "{}").status, 409);
    run(agent, ROOT, "acl user update -name=bob -description=d").expect("updated");
    assert_eq!(agent.json(&user)["Roles"].as_array().map(Vec::len), Some(teams.len()));
}

#[test]
fn a_user_changes_the_password_and_logs_in_without_servers() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let (mut server, agent) = audited_pair(dir.path(), &network);
    let old = create_team(&agent, dir.path(), "shop");
    let change = |old: &str, new: &str| {
        let [old, new] = [old, new].map(|password| file(dir.path(), password));
        let line =
            format!("acl user password -name=ann -old-password-file={old} -password-file={new}");
        run(&agent, "", &line)
    };
    refused(change("wrong", "second"), "invalid name or credentials");
    refused(change("first", "first"), "differ from the old one");
    change("first", "second").expect("changed");
    refused(run(&agent, &old, "team members shop"), "ACL not found");
    let token = log_in(&agent, "ann", "second").json()["SecretID"].clone();
    let secret = token.as_str().expect("a secret");
    run(&agent, secret, "team members shop").expect("still the owner");
    wait_for_audit(dir.path(), &["acl.user.password", "user:ann", "denied"]);
    wait_for_audit(dir.path(), &["acl.user.password", "user:ann", "\"ok\""]);

    server.kill();
    assert_eq!(log_in(&agent, "ann", "second").json()["SecretID"], token);
    for password in ["first", secret] {
        assert_ne!(log_in(&agent, "ann", password).status, 200);
    }
}

#[test]
fn teams_and_passwords_work_in_a_secondary_datacenter() {
    for is_copied in [true, false] {
        let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let networks = [Network::new(), Network::new()];
        let near = start(dirs[0].path(), &networks[0], 1, &[]);
        let join = format!("-retry-join-wan={}", near.ip);
        let copies = format!("-hcl=acl {{ enable_token_replication = {is_copied} }}");
        let far = start(dirs[1].path(), &networks[1], 1, &["-datacenter=dc2", &join, &copies]);
        let ann = create_team(&far, dirs[1].path(), "shop");
        add_user(&far, "bob", "");
        run(&far, &ann, "team grant shop -user=bob -role=editor").expect("granted");
        run(&far, ROOT, "acl user update -name=bob -description=d").expect("updated");
        for agent in [&near, &far] {
            assert!(run(agent, &ann, "team members shop").expect("listed").contains("editor"));
        }
        let change = json!({"Name": "bob", "Password": "first", "NewPassword": "second"});
        far.put("/v1/acl/password", change.to_string());
        eventually("the new password", || log_in(&far, "bob", "second").try_json());
        run(&near, ROOT, "team revoke shop -user=ann").expect("revoked");
        refused(run(&far, &ann, "team revoke shop -user=bob"), "does not own");
    }
}

#[test]
fn with_approvals_an_owner_cannot_make_the_account_of_the_programs_a_reviewer() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let agent = start(dir.path(), &network, 1, &[]);
    let ann = create_team(&agent, dir.path(), "shop");
    put(
        &agent,
        "user",
        &json!({"Name": "app", "Password": "first", "Roles": [{"Name": "shop-app"}]}),
    );
    let grant = |token: &str, role: &str| {
        run(&agent, token, &format!("team grant shop -user=app -role={role}"))
    };
    grant(&ann, "publisher").expect("allowed without approvals");
    grant(&ann, "reader").expect("granted");
    run(&agent, ROOT, "appconfig policy -approvals=1 -all-apps -namespace=shop").expect("required");
    for role in ["publisher", "editor"] {
        refused(grant(&ann, role), "only an administrator");
    }
    grant(ROOT, "publisher").expect("allowed for an administrator");
}

#[test]
fn applications_write_dubbos_metadata_without_approval_and_nothing_else() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = start(dir.path(), &Network::new(), 1, &[]);
    create_team(&agent, dir.path(), "shop");
    put(
        &agent,
        "user",
        &json!({"Name": "app", "Password": "first", "Roles": [{"Name": "shop-app"}]}),
    );
    let root =
        AppClient::of(&agent).with("X-Consul-Token", ROOT).with("X-Consul-Namespace", "shop");
    let app = AppClient::of(&agent).with("X-Consul-Token", &token_of(&agent, "app"));
    let status = |path: &str| app.send("PUT", path, "warehouse").status;
    let metadata = ["file/mapping/shop.Shelves", "file/dubbo/shop.Shelves:::provider:warehouse"];

    let policy = agent.json(&format!("/v1/acl/policy/name/shop-app?token={ROOT}"));
    let old =
        json!({"Name": "shop-app", "Rules": TeamRole::App.rules("shop", TeamEdition::Second)});
    put(&agent, &format!("policy/{}", policy["ID"].as_str().expect("an id")), &old);
    assert_eq!(metadata.map(status), [403; 2]);

    root.put("policy/*", json!({"Approvals": 1}).to_string());
    let said = run(&agent, ROOT, "team create shop -user=ann").expect("repeated");
    assert_eq!(said.matches("Updated policy").count(), 1, "{said}");
    assert_eq!(metadata.map(status), [200; 2]);

    for path in [
        "file/dubbo/shop.Shelves::.configurators",
        "file/dubbo/shop.Shelves:provider:a.condition-router",
        "file/dubbo/dubbo.properties",
        "file/cart/a:provider:b",
        "file/mapping/fx.common?public",
    ] {
        assert_eq!(status(path), 403, "{path}");
        assert!(root.send("PUT", path, "a=1").text().contains("approval"), "{path}");
    }
}
