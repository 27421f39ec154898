//! Every release must open the data of all earlier ones. `scripts/make-test-data` created the
//! folders in tests/data: one for each release, and one for each format that changed between two
//! releases.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use model::text::date::parse_rfc3339;
use serde_json::Value;
use support::http::request;
use support::process::cli;
use support::{Muster, Network, PATIENCE, eventually, http};

/// Enables ACLs. Requests need a token only if they read tokens, or save or restore an archive.
const ACLS: &str = r#"-hcl=acl { enabled = true default_policy = "allow" tokens {
    initial_management = "6a1253d2-1785-24fd-91c2-f8e78c745511" } }"#;
/// Opens the ports of the protocols that have data of their own, and keeps the instances of znodes.
const PORTS: &str = r#"-hcl=ports { etcd = 2379 nacos = 8848 eureka = 8761 }
    znode_services = [{ path = "/services", format = "curator" }]"#;
/// Secret of a token with all permissions.
const MANAGEMENT: &str = "6a1253d2-1785-24fd-91c2-f8e78c745511";

fn releases() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
    let entries = std::fs::read_dir(folder).expect("tests/data is there");
    let mut found: Vec<PathBuf> =
        entries.map(|entry| entry.expect("an entry").path()).filter(|path| path.is_dir()).collect();
    found.sort();
    assert!(found.iter().any(|path| path.ends_with("0.1.0")), "{found:?}");
    found
}

fn unpack(archive: &Path, into: &Path) {
    let unpacked = Command::new("tar").arg("-C").arg(into).arg("-xzf").arg(archive).status();
    assert!(unpacked.expect("tar runs").success());
}

/// Checks the data that `scripts/make-test-data` wrote before it saved the archive.
fn check_state(server: &Muster) {
    let raw = |key: &str| server.get(&format!("/v1/kv/{key}?raw")).text();
    assert_eq!((raw("first"), raw("txn/a")), ("one".to_owned(), "a".to_owned()));
    let many = server.json("/v1/kv/many/?recurse");
    let many = many.as_array().expect("a list");
    assert_eq!(many.len(), 59);
    for row in many {
        let n = row["Flags"].as_u64().expect("a number");
        assert_eq!(row["Key"], format!("many/{n}"));
        assert_eq!(raw(&format!("many/{n}")), format!("value {n}"));
    }
    let lock = &server.json("/v1/kv/lock")[0];
    assert_eq!((&lock["Session"], &lock["LockIndex"]), (&session(server, "holder"), &1.into()));
    let web = &server.json("/v1/catalog/service/web")[0];
    assert_eq!((&web["ServiceID"], &web["ServicePort"]), (&"web-1".into(), &8080.into()));
    assert_eq!(
        (&web["ServiceTags"][0], &web["ServiceMeta"]["team"]),
        (&"v1".into(), &"shop".into())
    );
}

/// Returns the id of the session with this name.
fn session(server: &Muster, name: &str) -> Value {
    let sessions = server.json("/v1/session/list");
    let mut rows = sessions.as_array().expect("a list").iter();
    rows.find(|row| row["Name"] == name).expect("the session exists")["ID"].clone()
}

/// Checks the kinds of data that the release 0.1.0 did not have yet.
fn check_newer(server: &Muster, release: &Path) {
    if release.ends_with("0.1.0") {
        return;
    }
    let place = &server.json("/v1/coordinate/node/far")[0]["Coord"]["Vec"][0];
    assert_eq!(place, 0.01);
    let roots = server.json("/v1/agent/connect/ca/roots");
    assert_eq!(roots["ActiveRootID"], server.get("/v1/kv/root?raw").text());
    if release.ends_with("0.1.0-journal") {
        return;
    }
    // The prepared query `geo-` is a template that applies to all names with this prefix.
    let query = &server.json("/v1/query/geo-paris/explain")["Query"];
    assert_eq!((&query["Name"], &query["Service"]["Tags"][0]), (&"geo-".into(), &"v1".into()));
    if release.ends_with("0.1.0-queries") {
        return;
    }
    let accessor = "45a3bd52-07c7-47a4-52fd-0745e0cfe967";
    let token = server.json(&format!("/v1/acl/token/{accessor}?expanded&token={MANAGEMENT}"));
    assert_eq!(
        (&token["Description"], &token["Roles"][0]["Name"]),
        (&"data".into(), &"ops".into())
    );
    let policies = token["ExpandedPolicies"].as_array().expect("a list");
    assert!(policies.iter().any(|policy| policy["Name"] == "read-web"), "{token}");
    if release.ends_with("0.1.0-acl") {
        return;
    }
    assert_eq!(server.json("/v1/config/service-defaults/web")["Protocol"], "http");
    assert_eq!(server.json("/v1/catalog/service/leased")[0]["Node"], "leased");
    // Clients cannot read these tables, so count the rows in a snapshot.
    let counts = counts(server);
    for table in ["Lease", "RemovedService"] {
        assert_eq!(counts.iter().find(|(name, _)| name == table), Some(&(table.to_owned(), 1)));
    }
    if release.ends_with("0.1.0-leases") {
        return;
    }
    check_files(server);
    if release.ends_with("0.2.0-appconfig") {
        return;
    }
    // The heartbeat in the next check adds an owner.
    let owners = if release.file_name() < Some("0.4.0".as_ref()) { "" } else { "Heard by: data" };
    let checks = server.json("/v1/health/checks/orders");
    assert_eq!(
        (&checks[1]["CheckID"], &checks[1]["Notes"]),
        (&"service:h7:orders:80".into(), &owners.into())
    );
    check_protocols(server);
    if release.ends_with("0.2.0-protocols") {
        return;
    }
    check_znodes(server);
    check_mesh(server);
    if release.ends_with("0.2.0-znodes") {
        return;
    }
    // This cluster began with a restore, which has raised its indexes.
    assert!(server.json("/v1/kv/first")[0]["CreateIndex"].as_u64() > Some(1_000_000_000));
    if release.ends_with("0.3.0") {
        return;
    }
    check_approvals(server);
    if release.file_name() >= Some("0.4.0-kept".as_ref()) {
        check_team(server);
        for table in ["NodeCopy", "DeletedNamespace"] {
            assert!(counts.contains(&(table.to_owned(), 1)), "{table}: {counts:?}");
        }
    }
    if release.file_name() >= Some("0.6.0".as_ref()) {
        check_drains(server);
    }
    if release.file_name() >= Some("0.6.0-regions".as_ref()) {
        for table in ["SessionMark", "MarkedDelay", "PrimaryState", "CopyRecord"] {
            assert!(counts.contains(&(table.to_owned(), 1)), "{table}: {counts:?}");
        }
        assert_eq!(server.json("/v1/kv/marked")[0]["Session"], session(server, "marked"));
        let rules = server.json("/v1/traffic/rules/far");
        assert_eq!(rules["Routes"][0]["To"][1]["Datacenter"], "dc2");
        assert_eq!(rules["Failover"]["MinHealthy"], 0.5);
        // Only the data directory has the key `last`. A restore does not bring a drain.
        let is_drained = server.json("/v1/traffic/drain")["Reason"] == "moving";
        assert_eq!(is_drained, server.get("/v1/kv/last").status == 200);
    }
}

/// Checks the drains of a node, of an agent's instance and of an instance of Nacos.
fn check_drains(server: &Muster) {
    let (code, list, error) = cli(&["maint", "-list", &format!("-http-addr={}", server.address())]);
    assert_eq!(code, 0, "{error}");

    let count = |reason: &str| list.lines().filter(|line| line.ends_with(reason)).count();
    assert_eq!((count("new disk"), count("new version")), (1, 2), "{list}");
}

/// Checks the service of an agent, the lock and the prepared query in the namespace `dev`.
fn check_team(server: &Muster) {
    let cart = &server.json("/v1/catalog/service/cart?ns=dev")[0];
    assert_eq!((&cart["Node"], &cart["ServicePort"]), (&"data".into(), &8081.into()));

    let session = &server.json("/v1/session/list?ns=dev")[0];
    assert_eq!(session["Name"], "team");
    assert_eq!(server.json("/v1/kv/lock?ns=dev")[0]["Session"], session["ID"]);
    assert_eq!(server.json("/v1/query/cart/execute?ns=dev")["Service"], "cart");
}

/// Checks the policies of approvals, and the reviews of releases and of a draft.
fn check_approvals(server: &Muster) {
    let history = server.json("/v1/appconfig/history/pay/limit?ns=dev");
    let rollback = server.get("/v1/appconfig/file/pay/limit?ns=dev").text();
    assert_eq!((&history[0]["Secret"], &*rollback), (&true.into(), "1"));
    assert_eq!(history[1]["Review"]["Approvers"][0]["Author"], "reviewer", "{history}");
    assert_eq!(history[2]["Review"]["Comment"], "first", "{history}");
    let proposal = &server.json("/v1/appconfig/approvals?ns=dev")[0];
    assert_eq!((&proposal["Delete"], &proposal["Status"]), (&true.into(), &"rejected".into()));
    assert_eq!(server.json("/v1/appconfig/history/bank/limit")[0]["Review"]["Override"], true);
    assert_eq!(server.json("/v1/appconfig/policy/bank")["Approvals"], 2);
    assert_eq!(server.http("PUT", "/v1/appconfig/file/bank/limit", "4").status, 400);
}

/// Checks znodes of each kind, their session, and the instance that one of them describes.
fn check_znodes(server: &Muster) {
    let znode = |path: &str| server.json(&format!("/v1/znodes/{path}?token={MANAGEMENT}"));
    let (services, private) = (znode("services"), znode("private"));
    assert_eq!((&services["Kind"], &services["Size"]), (&"container".into(), &2_400.into()));
    assert_eq!(
        (&private["ACL"][0], &private["Data"]),
        (&"digest:u:x:cdrwa".into(), &"bWluZQ==".into())
    );
    assert_eq!(znode("timed")["Kind"], "ttl");
    // Only the data directory has the key `last`. A restore ends the session.
    let sessions = usize::from(server.get("/v1/kv/last").status == 200);
    for list in [
        &znode("services/curated")["Children"],
        &server.json("/v1/client-leases?protocol=zookeeper"),
        &server.json("/v1/catalog/service/curated"),
    ] {
        assert_eq!(list.as_array().map(Vec::len), Some(sessions), "{list}");
    }
}

/// Checks the certificate authority, intentions and traffic rules.
fn check_mesh(server: &Muster) {
    let intention = &server.json("/v1/connect/intentions")[0];
    assert_eq!((&intention["SourceName"], &intention["Action"]), (&"web".into(), &"allow".into()));
    let settings = server.json(&format!("/v1/connect/ca/configuration?token={MANAGEMENT}"));
    assert!(settings["Config"]["LeafCertTTL"].to_string().contains("2000h"), "{settings}");
    assert_eq!(server.json("/v1/agent/connect/ca/leaf/web")["Service"], "web");
    let rules = server.json("/v1/traffic/rules/web");
    assert_eq!(rules["Routes"][0]["To"][0]["Meta"]["v"], "1", "{rules}");
    assert_eq!(rules["Limits"][0]["Fallback"], 1, "{rules}");
}

/// Checks users, the lock queue, the history, and the data of the clients of other protocols.
fn check_protocols(server: &Muster) {
    let login = r#"{"Name": "operator", "Password": "password of operator"}"#;
    let token = server.http("POST", "/v1/acl/login/password", login).json();
    assert_eq!(token["Roles"][0]["Name"], "ops", "{token}");
    assert_eq!(server.json("/v1/lock/queue/lock")["Waiters"][0], session(server, "waiter"));

    // Only the data directory has the key `last`. A restore empties the history.
    let index = &server.json("/v1/kv/changed")[0]["CreateIndex"];
    let old = server.get(&format!("/v1/kv/changed?raw&at-index={index}"));
    assert_eq!(old.text() == "old", server.get("/v1/kv/last").status == 200, "{}", old.text());

    let bearer = format!("Bearer {MANAGEMENT}");
    let other = |method: &str, port: u16, path: &str, body: &str| {
        let headers = [("Authorization", bearer.as_str()), ("Accept", "application/json")];
        let address = format!("{}:{port}", server.ip);
        eventually(path, || {
            let answer = request(&address, method, path, &headers, body.as_bytes(), PATIENCE)?;
            if answer.status == 200 { Ok(answer.json()) } else { Err(answer.text()) }
        })
    };
    let lease = other("POST", 2379, "/v3/lease/timetolive", r#"{"ID": 26, "keys": true}"#);
    assert_eq!((&lease["grantedTTL"], &lease["keys"][0]), (&"86400".into(), &"ZXRjZA==".into()));
    assert_eq!(
        other("POST", 2379, "/v3/auth/user/get", r#"{"name": "app"}"#)["roles"][0],
        "reader"
    );
    let role = other("POST", 2379, "/v3/auth/role/get", r#"{"role": "reader"}"#);
    assert_eq!(role["perm"][0]["key"], "ZXRjZA==");

    let path = "/eureka/apps/ORDERS/h7:orders:80";
    let orders = &other("GET", 8761, path, "")["instance"];
    assert_eq!(
        (&orders["status"], &orders["vipAddress"]),
        (&"OUT_OF_SERVICE".into(), &"orders-vip".into())
    );
    assert_eq!(orders["metadata"]["management.port"], "81");
    // A heartbeat still finds the lease.
    let beat = http(&format!("{}:8761", server.ip), "PUT", path, b"").expect("a response");
    assert_eq!(beat.status, 200);

    let stock = "serviceName=stock&groupName=SHOP";
    let host = &other("GET", 8848, &format!("/nacos/v1/ns/instance/list?{stock}"), "")["hosts"][0];
    assert_eq!((&host["weight"], &host["clusterName"]), (&2.5.into(), &"eu".into()));
    let service = other("GET", 8848, &format!("/nacos/v1/ns/service?{stock}"), "");
    assert_eq!(
        (&service["protectThreshold"], &service["metadata"]["team"]),
        (&0.5.into(), &"shop".into())
    );
}

/// Checks namespaces and configuration files.
fn check_files(server: &Muster) {
    let dev = server.json("/v1/namespace/dev");
    assert_eq!(dev["Limits"]["AppConfigBytes"], 50_000_000, "{dev}");
    assert_eq!(server.get("/v1/namespace/gone").status, 404);
    for (path, wanted) in [
        ("kv/first?ns=dev&raw", "one in dev"),
        ("appconfig/file/shop/password?ns=dev", "second secret"),
        ("appconfig/file/shop/password?ns=dev&tag=first", "first secret"),
        ("appconfig/draft/shop/password?ns=dev", "secret draft"),
        ("appconfig/file/shop/db.yml", "url: grey"),
        ("appconfig/file/shop/db.yml?release=3", "url: a"),
        ("appconfig/file/shop/db.yml?variant=eu&release=1", "url: eu"),
        ("appconfig/file/web/limit", "10"),
    ] {
        assert_eq!(server.get(&format!("/v1/{path}")).text(), wanted, "{path}");
    }
    assert_eq!(server.get("/v1/appconfig/file/shop/db.yml?variant=eu").status, 404);
    assert_eq!(server.json("/v1/appconfig/history/shop/db.yml")[3]["Comment"], "first");
    assert_eq!(server.json("/v1/appconfig/policy/shop?ns=dev")["KeepReleases"], 7);
    // The hashes of secrets are still computed in the same way.
    let again = server.http("PUT", "/v1/appconfig/file/shop/password?ns=dev", "second secret");
    assert_eq!(again.json()["Changed"], false);
    server.put("/v1/kv/bound/limit", "20");
    assert_eq!(server.get("/v1/appconfig/file/web/limit").text(), "20");
}

/// Writes the master key of `scripts/make-test-data` to a file, and returns the flag that names it.
fn master_key(dir: &Path) -> String {
    let path = dir.join("master.keys");
    std::fs::write(&path, "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=").expect("written");
    std::fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("changed");
    format!("-hcl=appconfig {{ master_key_file = {path:?} }}")
}

/// Returns the number of rows of each type in the state of a server.
fn counts(server: &Muster) -> Vec<(String, u64)> {
    let archive = server.get(&format!("/v1/snapshot?token={MANAGEMENT}")).body;
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().join("state.snap");
    std::fs::write(&path, archive).expect("written");
    let path = path.to_str().expect("UTF-8");
    let (code, report, error) = cli(&["snapshot", "inspect", "-format=json", path]);
    assert_eq!(code, 0, "{error}");
    let report: Value = serde_json::from_str(&report).expect("JSON");
    let rows = report["Stats"].as_array().expect("a list").iter();
    rows.map(|row| {
        let name = row["Name"].as_str().expect("a name").to_owned();
        (name, row["Count"].as_u64().expect("a number"))
    })
    .collect()
}

#[test]
fn data_directories_of_former_releases_open() {
    for release in releases() {
        let dir = tempfile::tempdir().expect("a folder");
        unpack(&release.join("data.tar.gz"), dir.path());
        let ip = Network::new().ip(1);
        let args = ["-server", "-bootstrap", "-node=data", ACLS, PORTS].map(str::to_owned).to_vec();
        let own = [
            master_key(dir.path()),
            format!("-bind={ip}"),
            format!("-client={ip}"),
            format!("-data-dir={}", dir.path().join("data").display()),
        ];
        let mut server =
            Muster::prepare(dir.path(), &ip, "data", args.into_iter().chain(own).collect());
        server.start();
        server.wait_for_leader();
        check_state(&server);
        check_newer(&server, &release);
        assert_eq!(server.get("/v1/kv/last?raw").text(), "behind-the-archive");
        if release.file_name() >= Some("0.4.0-kept".as_ref()) {
            assert_eq!(server.json("/v1/catalog/service/kept?ns=silent")[4]["ServicePort"], 8848);
            assert_eq!(server.json("/v1/agent/service/web-1?ns=dev")["Port"], 8081);
        }
        if release.file_name() >= Some("0.5.0-undo".as_ref()) {
            let events = server.json("/v1/undo");
            assert_eq!(events["Enabled"], true, "{events}");
            assert_eq!(server.get("/v1/kv/undone/key?raw").text(), "back");
        }
        if release.file_name() >= Some("0.5.0-with-timeline".as_ref()) {
            // The events expire after a day. A server that had lost them would begin anew.
            let history = server.json("/v1/catalog/history");
            let time = |name: &str| history[name].as_str().and_then(parse_rfc3339).expect("a time");
            assert!(time("KeptSince") + 60_000 < time("Now"), "{history}");
        }
        // The agent's own data: a service registered with it, and the TTL of the service's check.
        eventually("the agent knows its service", || {
            let found = http(&server.address(), "GET", "/v1/agent/service/web-1", b"")?;
            if found.status == 200 { Ok(()) } else { Err(found.text()) }
        });
        let before = server.json("/v1/kv/last")[0]["ModifyIndex"].as_u64();
        assert_eq!(server.put("/v1/kv/last", "new"), "true");
        let after = server.json("/v1/kv/last")[0]["ModifyIndex"].as_u64();
        assert!(after > before, "{after:?} is above {before:?}");
    }
}

#[test]
fn archives_of_former_releases_are_restored() {
    for release in releases() {
        let dir = tempfile::tempdir().expect("a folder");
        let server =
            Muster::dev(dir.path(), &Network::new().ip(1), &[ACLS, PORTS, &master_key(dir.path())]);
        server.wait_for_leader();
        let archive = std::fs::read(release.join("archive.snap")).expect("it is there");
        let path = format!("/v1/snapshot?token={MANAGEMENT}");
        eventually("it is restored", || {
            let answer = http(&server.address(), "PUT", &path, &archive)?;
            if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
        });
        check_state(&server);
        check_newer(&server, &release);
        assert_eq!(server.get("/v1/kv/last").status, 404);
    }
}

/// A server deletes its undo files after a week, so they are restored as an operator's files.
#[test]
fn undo_files_of_former_releases_are_read() {
    let dir = tempfile::tempdir().expect("a folder");
    let release = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/0.6.0");
    unpack(&release.join("data.tar.gz"), dir.path());
    let server = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    server.wait_for_leader();

    for (kind, part) in [("namespace", "part-of=gone"), ("keys", "part-of=default&prefix=large/")] {
        let mut files =
            std::fs::read_dir(dir.path().join("data/undo").join(kind)).expect("a folder");
        let file = files.next().expect("a file").expect("an entry").path();
        let archive = std::fs::read(file).expect("it is there");

        let path = format!("/v1/snapshot/part?{part}");
        let answer = http(&server.address(), "PUT", &path, &archive).expect("a response");
        assert_eq!(answer.status, 200, "{}", answer.text());
    }
    assert_eq!(server.get("/v1/kv/kept?ns=gone&raw").text(), "in the undo file");
    assert_eq!(server.get("/v1/kv/large/3?raw").body, [0; 400_000]);
}

/// Three servers of release 0.3.0 wrote these directories, and were then killed together.
#[test]
fn servers_with_the_data_of_an_old_release_start_together() {
    let dir = tempfile::tempdir().expect("a folder");
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/0.3.0");
    unpack(&data.join("cluster.tar.gz"), dir.path());
    let network = Network::new();
    let servers: Vec<Muster> =
        (1..=3).map(|n| Muster::server(dir.path(), &network, n, 3)).collect();

    for server in &servers {
        server.wait_for_leader();
        check_state(server);
        assert_eq!(server.get("/v1/appconfig/file/shop/db.yml?ns=dev").text(), "url: a");
    }
    assert_eq!(servers[0].put("/v1/kv/last", "new"), "true");
    for server in &servers {
        eventually("the server has the write", || {
            let found = server.get("/v1/kv/last?raw&stale").text();
            if found == "new" { Ok(()) } else { Err(found) }
        });
        assert_eq!(server.json("/v1/kv/many/?keys&stale").as_array().map(Vec::len), Some(59));
    }
}
