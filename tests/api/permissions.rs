//! Sends a request to every endpoint with tokens that may do different things, and compares the
//! responses with the table of permissions. Does the same for DNS and the command line.

pub(crate) mod requests;

use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use model::acl::TeamRole;
use serde_json::{Value, json};
use support::dns::{dig, short};
use support::http::{Answer, request};
use support::process::cli;
use support::{Muster, Network, eventually};

use self::requests::{
    ANY, CHECKS, COORDINATE, EUREKA_INSTANCE, GREY_RULE, ONLY_REFUSED, REQUESTS, RULE, SILENT,
    STATUSES,
};
use crate::acl::PUBLIC_KEY;

/// Permission of each endpoint. A unit test of the agent compares this table with the routes.
const TABLE: &str = include_str!("../../agent/src/http/permissions.txt");

/// Token that may do everything.
pub(crate) const ROOT: &str = "11111111-1111-1111-1111-111111111111";
/// Token that may read everything, including tokens and policies.
const READER: &str = "22222222-2222-2222-2222-222222222222";
/// Token that may write everything except tokens and policies. It cannot read tokens and policies
/// either.
const WRITER: &str = "33333333-3333-3333-3333-333333333333";
/// Token without any permission.
const POWERLESS: &str = "44444444-4444-4444-4444-444444444444";
/// Token that has been used and then deleted. It also stands for expired tokens, which servers
/// treat in the same way. A token expires after a minute at the earliest, which is too long for
/// this test.
const DELETED: &str = "55555555-5555-5555-5555-555555555555";
/// Token that has never existed.
const UNKNOWN: &str = "66666666-6666-6666-6666-666666666666";

/// Tokens that exist, from the least to the most powerful. An empty token is not sent.
const VALID: [&str; 5] = ["", POWERLESS, READER, WRITER, ROOT];

/// Gossip key of the agent.
const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// Returns the rows of the table: method and path, and the permission.
fn rows() -> Vec<(String, &'static str)> {
    let lines = TABLE.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let row = |line: &'static str| {
        let (method, rest) = line.split_once(' ').expect(line);
        let (path, permission) = rest.trim_start().split_once(' ').expect(line);
        (format!("{method} {path}"), permission.trim_start())
    };
    lines.map(row).collect()
}

/// Returns the statuses that the tokens in [`VALID`] get.
fn statuses(row: &str, permission: &str) -> [u16; 5] {
    if let Some((_, statuses)) = STATUSES.iter().find(|(name, _)| *name == row) {
        return *statuses;
    }
    // Some permissions are followed by a condition, or by another permission of the same level.
    match permission.split([' ', ',']).next().unwrap_or_default() {
        "none" | "any" | "own" | "filtered" => [200; 5],
        "acl:read" => [403, 403, 200, 403, 200],
        "acl:write" => [403, 403, 403, 403, 200],
        first if first.ends_with(":read") => [403, 403, 200, 200, 200],
        first if first.ends_with(":write") => [403, 403, 403, 200, 200],
        other => panic!("{row}: unknown permission {other}"),
    }
}

/// An agent with everything that the requests need.
pub(crate) struct Setup {
    pub(crate) muster: Muster,
    /// Names and values of the variables in requests.
    variables: Vec<(&'static str, String)>,
    archive: Vec<u8>,
    dir: tempfile::TempDir,
}

impl Setup {
    /// Starts a server and creates the tokens.
    pub(crate) fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("acl.json");
        let tokens = json!({"initial_management": ROOT, "agent": ROOT});
        let acl = json!({"enabled": true, "default_policy": "deny", "tokens": tokens});
        let master_key = dir.path().join("master.key");
        std::fs::write(&master_key, KEY).expect("written");
        std::fs::set_permissions(&master_key, std::fs::Permissions::from_mode(0o600)).expect("set");
        let appconfig = json!({"master_key_file": master_key});
        let settings = json!({"acl": acl, "encrypt": KEY, "appconfig": appconfig});
        std::fs::write(&file, settings.to_string()).expect("written");
        let file = format!("-config-file={}", file.display());
        let muster = Muster::dev(
            dir.path(),
            &Network::new().ip(1),
            &["-node=n", "-eureka-port=8761", &file],
        );
        muster.wait_for_leader();
        let setup = Self { muster, variables: Vec::new(), archive: Vec::new(), dir };
        // A session can only be created once the node is in the catalog. The root certificates take
        // a moment too.
        for (method, path) in [
            ("GET", "/v1/acl/token/self"),
            ("GET", "/v1/connect/ca/roots"),
            ("PUT", "/v1/session/create"),
        ] {
            eventually(path, || match setup.send(ROOT, method, path, b"") {
                answer if answer.status == 200 => Ok(()),
                answer => Err(answer.text()),
            });
        }
        let rules = |level: &str| {
            let named =
                "agent appconfig appconfig_draft event key node query service session znode";
            let rule = |rule| {
                let more = if rule == "service" {
                    format!("intentions = \"{level}\"")
                } else {
                    String::new()
                };
                format!("{rule}_prefix \"\" {{ policy = \"{level}\" {more} }}\n")
            };
            let named: Vec<String> = named.split(' ').map(rule).collect();
            format!("{}operator = \"{level}\"\nkeyring = \"{level}\"\n", named.concat())
        };
        setup.root("PUT", "/v1/acl/policy", &json!({"Name": "nothing"}));
        let reads = rules("read") + "acl = \"read\"\n";
        setup.root("PUT", "/v1/acl/policy", &json!({"Name": "read", "Rules": reads}));
        setup.root("PUT", "/v1/acl/policy", &json!({"Name": "write", "Rules": rules("write")}));
        for (secret, policy) in
            [(POWERLESS, "nothing"), (READER, "read"), (WRITER, "write"), (DELETED, "write")]
        {
            let body = json!({"SecretID": secret, "Policies": [{"Name": policy}]});
            let token = setup.root("PUT", "/v1/acl/token", &body);
            if secret == DELETED {
                // The agent answers the first of these requests, and the server answers the second.
                for path in ["/v1/agent/self", "/v1/kv/?keys"] {
                    assert_eq!(setup.send(DELETED, "GET", path, b"").status, 200, "{path}");
                }
                let accessor = token["AccessorID"].as_str().expect("an id");
                let path = format!("/v1/acl/token/{accessor}");
                assert_eq!(setup.send(ROOT, "DELETE", &path, b"").text(), "true");
            }
        }
        setup
    }

    /// Creates what the requests read, change and delete.
    pub(crate) fn create_objects(&mut self) {
        let id = |created: &Value| match created["ID"].as_str().or(created["AccessorID"].as_str()) {
            Some(id) => id.to_owned(),
            None => panic!("no id: {created}"),
        };
        let jwt = json!({"Type": "jwt", "Config": {"JWTValidationPubKeys": [PUBLIC_KEY],
            "JWTSupportedAlgs": ["ES256"]}});
        let jwt = jwt.to_string();
        self.variables.push(("$method", jwt[1..jwt.len() - 1].to_owned()));
        self.variables.push(("$key", KEY.to_owned()));
        self.variables.push(("$ip", self.muster.ip.clone()));
        let file = self.dir.path().join("backup.snap");
        self.variables.push(("$file", file.display().to_string()));
        for (variable, method, path, body) in [
            ("", "PUT", "/v1/acl/auth-method", r#"{"Name": "ci", $method}"#),
            ("$rule", "PUT", "/v1/acl/binding-rule", RULE),
            ("$policy", "PUT", "/v1/acl/policy", r#"{"Name": "policy"}"#),
            ("$role", "PUT", "/v1/acl/role", r#"{"Name": "role"}"#),
            ("$token", "PUT", "/v1/acl/token", "{}"),
            ("$session", "PUT", "/v1/session/create", ""),
            ("", "PUT", "/v1/kv/a/b", "1"),
            (
                "",
                "PUT",
                "/v1/txn",
                r#"[{"KV": {"Verb": "lock", "Key": "lock", "Value": "", "Session": "$session"}}]"#,
            ),
            ("", "PUT", "/v1/event/fire/deploy", ""),
            ("", "PUT", "/v1/appconfig/policy/bound", r#"{"Prefix": "bound/"}"#),
            ("", "PUT", "/v1/appconfig/file/shop/a.properties", "a=1"),
            ("", "PUT", "/v1/appconfig/grey/shop/a.properties?rule=end1", GREY_RULE),
            ("", "PUT", "/v1/appconfig/grey/shop/a.properties?rule=end2", GREY_RULE),
            ("", "PUT", "/v1/appconfig/file/shop/promoted1", "a=1"),
            ("", "PUT", "/v1/appconfig/file/shop/promoted2", "a=1"),
            ("", "PUT", "/v1/appconfig/grey/shop/promoted1?rule=r", GREY_RULE),
            ("", "PUT", "/v1/appconfig/grey/shop/promoted2?rule=r", GREY_RULE),
            (
                "",
                "PUT",
                "/v1/catalog/register",
                r#"{"Node": "db1", "Address": "10.0.0.1",
                    "Service": {"Service": "db", "Port": 5432, "Connect": {"Native": true}},
                    "Check": {"CheckID": "up", "ServiceID": "db", "Status": "passing"}}"#,
            ),
            (
                "$lease",
                "PUT",
                "/v1/catalog/register?lease=1h",
                r#"{"Node": "leased", "Address": "10.0.0.2", "Service": {"Service": "leased"}}"#,
            ),
            ("", "PUT", "/v1/coordinate/update", COORDINATE),
            ("", "PUT", "/v1/config", r#"{"Kind": "service-defaults", "Name": "db"}"#),
            (
                "",
                "PUT",
                "/v1/agent/service/register",
                r#"{"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}"#,
            ),
            ("", "PUT", "/v1/agent/service/register", r#"{"Name": "service1"}"#),
            ("", "PUT", "/v1/agent/service/register", r#"{"Name": "service2"}"#),
            ("", "PUT", "/v1/agent/check/register", CHECKS[0]),
            ("", "PUT", "/v1/agent/check/register", CHECKS[1]),
            (
                "$intention1",
                "POST",
                "/v1/connect/intentions",
                r#"{"SourceName": "web", "DestinationName": "db1", "Action": "allow", "Meta": {"a": "b"}}"#,
            ),
            (
                "$intention2",
                "POST",
                "/v1/connect/intentions",
                r#"{"SourceName": "web", "DestinationName": "db2", "Action": "allow", "Description": "d"}"#,
            ),
            ("$query1", "POST", "/v1/query", r#"{"Name": "query1", "Service": {"Service": "db"}}"#),
            ("$query2", "POST", "/v1/query", r#"{"Name": "query2", "Service": {"Service": "db"}}"#),
        ] {
            let answer = self.send(ROOT, method, path, self.fill(body, ROOT).as_bytes());
            assert_eq!(answer.status, 200, "{method} {path} {body}: {}", answer.text());
            if !variable.is_empty() {
                self.variables.push((variable, id(&answer.json())));
            }
        }
        for role in TeamRole::OF_MEMBERS {
            let name = role.name("shop");
            let rules = role.rules("shop", model::acl::TeamEdition::CURRENT);
            self.root("PUT", "/v1/acl/policy", &json!({"Name": name, "Rules": rules}));
            self.root("PUT", "/v1/acl/role", &json!({"Name": name, "Policies": [{"Name": name}]}));
        }
        // A further token writes the draft, so that all tokens of the test may review it.
        self.root("PUT", "/v1/appconfig/policy/pay", &json!({"Approvals": 1}));
        let editor = self.root("PUT", "/v1/acl/token", &json!({"Policies": [{"Name": "write"}]}));
        let editor = editor["SecretID"].as_str().expect("a secret");
        assert_eq!(self.send(editor, "PUT", "/v1/appconfig/draft/pay/a", b"1").status, 200);
        let (eureka, limit) = (format!("{}:8761", self.muster.ip), Duration::from_secs(20));
        let headers = [("X-Consul-Token", ROOT), ("Content-Type", "application/json")];
        let body = EUREKA_INSTANCE.as_bytes();
        let answer = request(&eureka, "POST", "/eureka/apps/ORDERS", &headers, body, limit);
        assert_eq!(answer.expect("a response").status, 204);
        // It takes a moment until events and coordinates can be read.
        for path in ["/v1/event/list", "/v1/coordinate/node/db1"] {
            eventually(path, || match self.send(ROOT, "GET", path, b"") {
                answer if answer.status == 200 && answer.text().contains("ID") => Ok(()),
                answer if answer.status == 200 && answer.text().contains("db1") => Ok(()),
                answer => Err(answer.text()),
            });
        }
        self.send(ROOT, "PUT", "/v1/kv/undone", b"1");
        self.variables
            .push(("$written", self.send(ROOT, "GET", "/v1/kv/undone", b"").index().to_string()));
        self.archive = self.send(ROOT, "GET", "/v1/snapshot", b"").body;
    }

    /// Replaces the variables in a path or body. `$n` is 2 for the management token and 1 for all
    /// others, so that each of the two tokens that may delete objects has its own object to delete.
    pub(crate) fn fill(&self, text: &str, token: &str) -> String {
        let mut text = text.replace("$n", if token == ROOT { "2" } else { "1" });
        for (name, value) in &self.variables {
            text = text.replace(name, value);
        }
        text
    }

    /// Sends a request. An empty token is not sent.
    #[track_caller]
    pub(crate) fn send(&self, token: &str, method: &str, path: &str, body: &[u8]) -> Answer {
        let headers = [("X-Consul-Token", token)];
        let headers = if token.is_empty() { &headers[..0] } else { &headers[..] };
        let limit = Duration::from_secs(20);
        request(&self.muster.address(), method, path, headers, body, limit)
            .unwrap_or_else(|error| panic!("{method} {path}: {error}"))
    }

    /// Sends a request with the management token. The status must be 200.
    #[track_caller]
    fn root(&self, method: &str, path: &str, body: &Value) -> Value {
        let answer = self.send(ROOT, method, path, body.to_string().as_bytes());
        assert_eq!(answer.status, 200, "{method} {path}: {}", answer.text());
        answer.json()
    }

    /// Returns the method, and the path with its query, of one of [`REQUESTS`].
    pub(crate) fn target<'a>(
        &self,
        token: &str,
        row: &'a str,
        argument: &str,
    ) -> (&'a str, String) {
        let (method, path) = row.split_once(' ').expect(row);
        let path = match path.split_once('<').zip(path.rsplit_once('>')) {
            Some(((before, _), (_, after))) => format!("{before}{argument}{after}"),
            None => format!("{path}{argument}"),
        };
        (method, self.fill(&path, token))
    }

    /// Sends one of [`REQUESTS`] with a token.
    pub(crate) fn ask(&self, token: &str, (row, argument, body): (&str, &str, &str)) -> Answer {
        let (method, path) = self.target(token, row, argument);
        match body {
            "$archive" if token == ROOT => self.send(token, method, &path, &self.archive),
            // The token is checked before the body is read.
            "$archive" => self.send(token, method, &path, b""),
            body => self.send(token, method, &path, self.fill(body, token).as_bytes()),
        }
    }
}

/// Returns what is wrong with the response to a request with a valid token. `status` is the
/// expected status.
fn mistake(permission: &str, status: u16, answer: &Answer) -> Option<String> {
    let text = answer.text();
    let expected = match status {
        ANY => answer.status != 403,
        status => answer.status == status,
    };
    // If the endpoint needs a named permission, such as `key:read`, the text of a 403 must begin
    // with `Permission denied`.
    let is_named = permission.split([' ', ',']).next().is_some_and(|first| first.contains(':'));
    let is_denied = status != 403 || !is_named || text.starts_with("Permission denied");
    (!expected || !is_denied).then(|| format!("{} instead of {status}: {text:.200}", answer.status))
}

/// Returns what is wrong with the response to a token that does not exist. `status` is the status
/// of the response if no token is sent.
fn mistake_for_unknown(permission: &str, status: u16, answer: &Answer) -> Option<String> {
    const NOT_FOUND: &str = "ACL not found";
    let text = answer.text();
    let is_right = match permission {
        "none" => answer.status == status && text != NOT_FOUND,
        "own token" => answer.status == 403 && text.ends_with(NOT_FOUND),
        _ => answer.status == 403 && text == NOT_FOUND,
    };
    (!is_right).then(|| format!("{}: {text:.200}", answer.status))
}

/// Sends a request once with each token. Returns what is wrong with the responses.
fn compare(setup: &Setup, permission: &str, request: (&str, &str, &str)) -> Vec<String> {
    let row = request.0;
    let expected = statuses(row, permission);
    let mut wrong = Vec::new();
    for (name, token) in [("unknown", UNKNOWN), ("deleted", DELETED)] {
        let answer = setup.ask(token, request);
        let mistake = mistake_for_unknown(permission, expected[0], &answer);
        wrong.extend(mistake.map(|text| format!("{row} with an {name} token: {text}")));
    }
    let only_refused = ONLY_REFUSED.iter().any(|(name, _)| *name == row);
    let mut sizes = Vec::new();
    let names = ["no token", "a token without permissions", "reader", "writer", "management token"];
    for ((name, token), status) in names.into_iter().zip(VALID).zip(expected) {
        if only_refused && status != 403 {
            continue;
        }
        let answer = setup.ask(token, request);
        let mistake = mistake(permission, status, &answer);
        wrong.extend(mistake.map(|text| format!("{row} with {name}: {text}")));
        let filtered = permission.starts_with("filtered");
        let told = filtered && token == POWERLESS && !SILENT.contains(&row);
        let header = answer.header("X-Consul-Results-Filtered-By-ACLs");
        if header != if told { "true" } else { "" } {
            wrong.push(format!("{row} with {name}: the header about filtering is {header:?}"));
        }
        if filtered {
            sizes.push(answer.body.len());
        }
    }
    if let [none, powerless, .., all] = sizes[..]
        && none.max(powerless) >= all
    {
        wrong.push(format!("{row}: nothing is hidden, the sizes are {sizes:?}"));
    }
    wrong
}

/// Looks up names of each kind while the agent has no token for DNS, while it has one that may
/// read, and while it has one that does not exist.
fn check_dns(setup: &Setup) {
    let ip = &setup.muster.ip;
    let lookups: [&[&str]; 8] = [
        &["db.service.consul"],
        &["db.service.consul", "SRV"],
        &["_db._tcp.service.consul", "SRV"],
        &["db.connect.consul"],
        &["db1.node.consul"],
        &["db1.node.consul", "ANY"],
        &["-x", "10.0.0.1"],
        &["query1.query.consul"],
    ];
    let set = |token: &str| {
        let body = json!({ "Token": token }).to_string();
        let answer = setup.send(ROOT, "PUT", "/v1/agent/token/dns", body.as_bytes());
        assert_eq!(answer.status, 200, "{}", answer.text());
    };
    for (token, status) in
        [("", "NXDOMAIN"), (READER, "NOERROR"), (UNKNOWN, "SERVFAIL"), ("", "NXDOMAIN")]
    {
        set(token);
        for lookup in lookups {
            eventually(&format!("{status} for {lookup:?}"), || match dig(ip, lookup) {
                text if text.contains(&format!("status: {status}")) => Ok(()),
                text => Err(text),
            });
            assert_eq!(short(ip, lookup).is_empty(), token != READER, "{lookup:?}");
        }
        // The name contains the address, so there is nothing to hide.
        assert_eq!(short(ip, &["0a000001.addr.dc1.consul"]), ["10.0.0.1"]);
    }
}

/// Runs each command once with each token.
fn check_commands(setup: &Setup) {
    let address = format!("-http-addr={}", setup.muster.address());
    for (command, arguments, permission) in [
        ("info", "", "agent:read"),
        ("reload", "", "agent:write"),
        ("kv get", "a/b", "key:read"),
        ("kv put", "cli 1", "key:write"),
        ("catalog nodes", "", "filtered"),
        ("services register", "-name=cli", "service:write"),
        ("event", "-name=deploy", "event:write"),
        ("operator raft list-peers", "", "operator:read"),
        ("acl policy list", "", "acl:read"),
        ("acl policy create", "-name=cli", "acl:write"),
        ("snapshot save", "$file", "acl:write"),
    ] {
        let run = |token: &str| {
            let flag = format!("-token={token}");
            let arguments = setup.fill(arguments, token);
            let flags = [address.as_str(), flag.as_str()];
            let flags = if token.is_empty() { &flags[..1] } else { &flags[..] };
            let words = command.split(' ').chain(flags.iter().copied());
            cli(&words.chain(arguments.split_whitespace()).collect::<Vec<_>>())
        };
        let (code, _, error) = run(UNKNOWN);
        assert!(code == 1 && error.contains("ACL not found"), "{command}: {code} {error}");
        for (token, status) in VALID.into_iter().zip(statuses(command, permission)) {
            let (code, out, error) = run(token);
            let is_right = match status {
                403 => code == 1 && error.contains("Permission denied"),
                _ => code == 0,
            };
            assert!(is_right, "{command} {token}: {code} {out}{error}");
            if permission == "filtered" {
                assert_eq!(out.contains("db1"), !["", POWERLESS].contains(&token), "{out}");
            }
        }
    }
}

#[test]
fn every_endpoint_name_and_command_needs_its_permission() {
    let mut setup = Setup::start();
    setup.create_objects();
    check_dns(&setup);
    check_commands(&setup);
    let (mut rows, mut wrong) = (rows(), Vec::new());
    for request in REQUESTS {
        match rows.iter().position(|(row, _)| row == request.0) {
            Some(at) => wrong.extend(compare(&setup, rows.remove(at).1, *request)),
            None => wrong.push(format!("{}: not in the table, or asked twice", request.0)),
        }
    }
    wrong.extend(rows.into_iter().map(|(row, _)| format!("{row}: add a request for it")));
    assert!(wrong.is_empty(), "{wrong:#?}");
}
