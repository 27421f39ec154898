//! Tests `acl` against agents with access control.

use std::path::Path;

use serde_json::{Value, json};
use support::PATIENCE;
use support::appconfig::AppClient;
use support::process::{BackgroundProcess, cli};
use support::provider::{Provider, open};

use crate::{Muster, Network, eventually, run};

/// Secret of the token that the test agents create at their start.
const ROOT: &str = "5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10";

/// Starts a server with access control. `tokens` is the content of the block `tokens`.
fn secured(dir: &Path, tokens: &str) -> Muster {
    let config = dir.join("acl.hcl");
    let text = format!(
        "acl {{\n  enabled = true\n  default_policy = \"deny\"\n  tokens {{ {tokens} }}\n}}\n"
    );
    std::fs::write(&config, text).expect("written");
    let flag = format!("-config-file={}", config.display());
    let dev = Muster::dev(dir, &Network::new().ip(1), &["-node=n", &flag]);
    dev.wait_for_leader();
    dev
}

/// Starts a server whose token [`ROOT`] has all permissions.
fn with_root() -> (tempfile::TempDir, Muster) {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = secured(dir.path(), &format!("initial_management = \"{ROOT}\""));
    eventually("the initial token", || {
        let (code, out, err) = acl(&dev, &["token", "read"], &["-self"]);
        if code == 0 { Ok(()) } else { Err(out + &err) }
    });
    (dir, dev)
}

/// Runs `acl …` with the token [`ROOT`].
fn acl(dev: &Muster, words: &[&str], rest: &[&str]) -> (i32, String, String) {
    let words = [&["acl"], words].concat();
    run(dev, &words, &[&[&*format!("-token={ROOT}")], rest].concat())
}

/// Like [`acl`], for commands that must succeed. Returns the output.
#[track_caller]
fn done(dev: &Muster, words: &[&str], rest: &[&str]) -> String {
    let (code, out, err) = acl(dev, words, rest);
    assert_eq!((code, &*err), (0, ""), "{words:?} {rest:?}: {out}");
    out
}

/// Like [`done`], with `-format=json`.
#[track_caller]
fn object(dev: &Muster, words: &[&str], rest: &[&str]) -> Value {
    let text = done(dev, words, &[&["-format=json"], rest].concat());
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

#[test]
fn members_and_top_say_when_permissions_are_missing() {
    let (_dir, dev) = with_root();
    let (code, out, err) = run(&dev, &["members"], &[]);
    assert!(code == 2 && out.is_empty() && err.contains("node:read"), "{code} {out}{err}");
    let unmatched = run(&dev, &["members"], &["-token", ROOT, "-filter=Name == x"]);
    assert_eq!(unmatched, (2, String::new(), String::new()));
    for flag in ["-once", "-format=json"] {
        let (code, out, err) = run(&dev, &["top"], &[flag]);
        assert!(
            code == 1 && out.contains("Datacenter") && err.contains("403"),
            "{code} {out}{err}"
        );
    }
}

#[test]
fn import_writes_nothing_if_a_key_is_forbidden() {
    let (_dir, dev) = with_root();
    let rules = "-rules=key_prefix \"a\" { policy = \"write\" }";
    done(&dev, &["policy", "create"], &["-name=a", rules]);
    let token = object(&dev, &["token", "create"], &["-policy-name=a"]);
    let token = token["SecretID"].as_str().expect("a secret");
    let import = |keys: &str| run(&dev, &["kv", "import"], &["-token", token, keys]);
    let (code, _, err) = import(r#"[{"key": "a1", "value": "eA=="}, {"key": "b", "value": ""}]"#);
    assert!(code == 1 && err.contains("for key b: Permission denied"), "{err}");
    assert_eq!(import(r#"[{"key": "a2", "value": ""}]"#).0, 0);
    assert_eq!(run(&dev, &["kv", "get"], &["-token", ROOT, "-keys"]).1, "a2\n");
}

/// Returns the value of a line such as `ID:     …`.
#[track_caller]
fn value<'a>(text: &'a str, name: &str) -> &'a str {
    let mut found = text.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    found.next().unwrap_or_else(|| panic!("no {name} in:\n{text}")).trim()
}

#[test]
fn first_token_is_created_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = secured(dir.path(), "");
    let secret = dir.path().join("secret");
    std::fs::write(&secret, format!("\u{feff}{ROOT}\r\n")).expect("written");
    let secret = secret.display().to_string();
    let token = eventually("the token", || {
        let (code, out, err) = run(&dev, &["acl", "bootstrap"], &[&secret]);
        if code == 0 { Ok(out) } else { Err(err) }
    });
    assert_eq!(value(&token, "SecretID"), ROOT);
    assert!(token.contains("   00000000-0000-0000-0000-000000000001 - global-management"));
    let (code, _, err) = run(&dev, &["acl", "bootstrap"], &[]);
    assert!(code == 1 && err.contains("ACL bootstrap no longer allowed"), "{err}");
    let policies = done(&dev, &["policy", "list"], &[]);
    assert!(policies.contains("\nglobal-management:\n   ID:   "), "{policies}");
}

#[test]
fn an_accessor_id_keeps_its_spelling_and_is_found_in_any_case() {
    let (_dir, dev) = with_root();
    let id = "A0000000-DEAD-beef-0000-00000000000F";
    let created =
        object(&dev, &["token", "create"], &[&format!("-accessor={id}"), "-service-identity=web"]);
    assert_eq!((&created["AccessorID"], &created["Roles"]), (&json!(id), &Value::Null));
    let path = |rest: &str| format!("/v1/acl/token/{}{rest}?token={ROOT}", id.to_lowercase());
    assert_eq!(dev.json(&path("")), created);
    assert_eq!(dev.http("PUT", &path(""), created.to_string()).json()["AccessorID"], id);
    let clone = dev.http("PUT", &path("/clone"), "").json();
    let other = clone["AccessorID"].as_str().expect("an id");
    assert_eq!(other, other.to_lowercase());
    // Everybody who may read tokens would see this secret.
    let visible = json!({"SecretID": id}).to_string();
    let refused = dev.http("PUT", &format!("/v1/acl/token?token={ROOT}"), &visible);
    assert_eq!(refused.text(), "Invalid Token: SecretID is already in use");
}

#[test]
fn a_mistyped_rule_is_accepted_with_a_warning() {
    let (_dir, dev) = with_root();
    let rules = "-rules=acl = \"read\"\nkey_prefx \"secret/\" { policy = \"deny\" }";
    let warning = "line 2: the unknown rule \"key_prefx\" has no effect";
    for verb in ["create", "update"] {
        let (code, _, err) = acl(&dev, &["policy", verb], &["-name=app", rules]);
        assert_eq!((code, err), (0, format!("Warning: {warning}\n")));
    }
    dev.wait_for_log("key_prefx");
}

#[test]
fn policies_are_managed() {
    let (dir, dev) = with_root();
    // Windows PowerShell writes files in UTF-16.
    let rules = "key_prefix \"app/\" {\r\n  policy = \"write\"\r\n}\r\n";
    let bytes = std::iter::once(0xfeff).chain(rules.encode_utf16()).flat_map(u16::to_le_bytes);
    let file = dir.path().join("app.hcl");
    std::fs::write(&file, bytes.collect::<Vec<u8>>()).expect("written");
    let file = format!("-rules=@{}", file.display());
    let created = done(&dev, &["policy", "create"], &["-name=app", "-description=keys", &file]);
    let id = value(&created, "ID").to_owned();
    assert_eq!((value(&created, "Name"), value(&created, "Datacenters")), ("app", ""));
    assert!(created.contains("\nRules:\nkey_prefix \"app/\" {"), "{created}");
    let beginning = format!("-id={}", &id[..13]);
    assert_eq!(done(&dev, &["policy", "read"], &[&beginning]), created);
    assert_eq!(done(&dev, &["policy", "read"], &["-name=APP"]), created);
    assert_eq!(object(&dev, &["policy", "read"], &["-name=app"])["Rules"], rules);

    let renamed =
        done(&dev, &["policy", "update"], &[&beginning, "-name=web", "-valid-datacenter=dc1"]);
    assert_eq!((value(&renamed, "Name"), value(&renamed, "Description")), ("web", "keys"));
    assert_eq!(value(&renamed, "Datacenters"), "dc1");
    let replaced =
        done(&dev, &["policy", "update"], &["-name=web", "-no-merge", "-rules=acl = \"read\""]);
    assert_eq!((value(&replaced, "Description"), value(&replaced, "Datacenters")), ("", ""));
    assert!(replaced.ends_with("Rules:\nacl = \"read\"\n"), "{replaced}");

    let listed = done(&dev, &["policy", "list"], &["-meta"]);
    assert!(
        listed.contains(&format!("web:\n   ID:           {id}\n   Description:  \n")),
        "{listed}"
    );
    assert!(listed.contains("   Create Index: ") && !listed.contains("Rules"), "{listed}");
    let (code, _, err) = acl(
        &dev,
        &["policy", "create"],
        &["-name=x", "-rules=key_prefix \"\" { policy = \"rw\" }"],
    );
    assert!(code == 1 && err.contains("Invalid key_prefix policy: \"rw\""), "{err}");
    let deleted = format!("Policy \"{id}\" deleted successfully\n");
    assert_eq!(done(&dev, &["policy", "delete"], &["-name=web"]), deleted);
    let (code, _, err) = acl(&dev, &["policy", "read"], &["-name=web"]);
    assert!(code == 1 && err.contains("Requested policy does not exist"), "{err}");
}

#[test]
fn tokens_and_roles_get_and_lose_permissions() {
    let (_dir, dev) = with_root();
    for name in ["a", "b", "c"] {
        done(&dev, &["policy", "create"], &[&format!("-name={name}")]);
    }
    let names = |object: &Value, field: &str| -> Vec<String> {
        let links = object[field].as_array().into_iter().flatten();
        links.filter_map(|link| link["Name"].as_str().map(str::to_owned)).collect()
    };
    let role = object(
        &dev,
        &["role", "create"],
        &["-name=ops", "-policy-name=a", "-node-identity=n1:dc1"],
    );
    assert_eq!(names(&role, "Policies"), ["a"]);
    let role = object(&dev, &["role", "update"], &["-name=ops", "-policy-name=b"]);
    assert_eq!(names(&role, "Policies"), ["a", "b"], "policies are added");
    let role = done(&dev, &["role", "update"], &["-name=ops", "-no-merge", "-policy-name=c"]);
    assert!(role.contains(" - c\n") && !role.contains(" - a\n"), "{role}");
    assert!(!role.contains("Node Identities"), "{role}");

    let create =
        ["-description=t", "-policy-name=a", "-role-name=ops", "-service-identity=web:dc1"];
    let token = object(&dev, &["token", "create"], &[&create[..], &["-expires-ttl=1h"]].concat());
    let id = token["AccessorID"].as_str().expect("an id").to_owned();
    assert!(token["ExpirationTime"].is_string(), "{token}");
    let of = format!("-accessor-id={}", &id[..13]);
    let update = |rest: &[&str]| object(&dev, &["token", "update"], &[&[&*of], rest].concat());
    assert_eq!(names(&update(&["-append-policy-name=b"]), "Policies"), ["a", "b"]);
    assert_eq!(names(&update(&["-merge-policies", "-policy-name=c"]), "Policies"), ["a", "b", "c"]);
    let updated = update(&["-policy-name=c", "-templated-policy=builtin/service", "-var=name:api"]);
    assert_eq!(names(&updated, "Policies"), ["c"], "policies are replaced");
    assert_eq!(names(&updated, "Roles"), ["ops"], "roles stay");
    assert_eq!(updated["Description"], "t");

    let shown = done(&dev, &["token", "read"], &[&of]);
    for part in [
        "\nLocal:            false\n",
        "\nRoles:\n   ",
        "\nService Identities:\n   web (Datacenters: dc1)\n",
        "\nTemplated Policies:\n   builtin/service\n      Name: api\n      Datacenters: all\n",
    ] {
        assert!(shown.contains(part), "{part}{shown}");
    }
    assert!(value(&shown, "Create Time").ends_with(" +0000 UTC"), "{shown}");
    let expanded = done(&dev, &["token", "read"], &[&of, "-expanded"]);
    assert!(expanded.contains("\t\t\tservice \"api\" {"), "{expanded}");

    let copy = done(&dev, &["token", "clone"], &[&of, "-description=copy"]);
    assert_eq!(value(&copy, "Description"), "copy");
    assert_ne!(value(&copy, "AccessorID"), id);
    let listed = done(&dev, &["token", "list"], &[]);
    assert_eq!(listed.split("\n\n").count(), 4, "{listed}");
    let deleted = format!("Token \"{id}\" deleted successfully\n");
    assert_eq!(done(&dev, &["token", "delete"], &[&of]), deleted);
    let (code, _, err) = acl(&dev, &["token", "read"], &[&of]);
    assert!(code == 1 && err.contains("No such token ID with prefix"), "{err}");
}

#[test]
fn explain_names_the_deciding_rule() {
    let (_dir, dev) = with_root();
    let rules =
        "key_prefix \"app/\" { policy = \"write\" } key \"app/secret\" { policy = \"deny\" }";
    done(&dev, &["policy", "create"], &["-name=app", &format!("-rules={rules}")]);
    let elsewhere =
        ["-name=far", "-valid-datacenter=dc2", "-rules=key_prefix \"\" { policy = \"read\" }"];
    assert_eq!(acl(&dev, &["policy", "create"], &elsewhere).0, 0);
    done(&dev, &["role", "create"], &["-name=ops", "-policy-name=app"]);
    let token = object(
        &dev,
        &["token", "create"],
        &["-role-name=ops", "-policy-name=far", "-service-identity=web"],
    );
    let secret = format!("-token={}", token["SecretID"].as_str().expect("a secret"));
    let accessor = format!("-accessor-id={}", token["AccessorID"].as_str().expect("an id"));
    for (question, code, parts) in [
        (
            &["key:write", "app/x"][..],
            0,
            &["Allowed: key:write on \"app/x\"", "Policy:  app", "From:    role \"ops\""][..],
        ),
        (&["key:read", "app/secret"], 1, &["Denied:", "key \"app/secret\" { policy = \"deny\" }"]),
        (&["key:write-prefix", "app/"], 1, &["Denied:", "app/secret"]),
        (&["key:read", "x"], 1, &["default policy decides: deny", "Ignored: far"]),
        (&["service:write", "web"], 0, &["From:    service identity \"web\""]),
        (&["operator:read"], 1, &["Denied:  operator:read\n"]),
    ] {
        let own = run(&dev, &["acl", "explain"], &[&[&*secret], question].concat());
        assert_eq!((own.0, &*own.2), (code, ""), "{question:?}: {}", own.1);
        for part in parts {
            assert!(own.1.contains(part), "{question:?}: {part}\n{}", own.1);
        }
        let other = acl(&dev, &["explain"], &[&[&*accessor], question].concat());
        assert_eq!(other, own, "{question:?}");
    }
    // The servers decide in the same way as `acl explain`.
    let put = |key: &str| run(&dev, &["kv", "put"], &[&*secret, key, "1"]).0;
    assert_eq!((put("app/x"), put("app/secret"), put("x")), (0, 1, 1));
    let answer = acl(&dev, &["explain"], &["-format=json", "acl:write"]);
    let answer: Value = serde_json::from_str(&answer.1).expect("JSON");
    assert_eq!(
        (&answer["Allowed"], &answer["Policy"]),
        (&true.into(), &"global-management".into())
    );
}

#[test]
fn logins_are_configured() {
    let (_dir, dev) = with_root();
    let config = r#"-config={"JWTValidationPubKeys": ["none"], "BoundIssuer": "x"}"#;
    let create = ["-type=jwt", "-name=ci", "-max-token-ttl=1h", config];
    let (code, _, err) = acl(&dev, &["auth-method", "create"], &create);
    assert!(code == 1 && err.contains("Unexpected response code: 500"), "no key: {err}");
    let key = rcgen::KeyPair::generate().expect("a key").public_key_pem();
    let config = json!({"JWTValidationPubKeys": [key], "JWTSupportedAlgs": ["ES256"],
        "BoundIssuer": "x"});
    let config = format!("-config={config}");
    let create = ["-type=jwt", "-name=ci", "-max-token-ttl=1h", &config];
    let method = done(&dev, &["auth-method", "create"], &create);
    assert_eq!((value(&method, "Type"), value(&method, "Max Token TTL")), ("jwt", "1h0m0s"));
    assert!(method.contains("\nConfig:\n{\n") && method.contains("\"BoundIssuer\": \"x\""));
    let method = done(&dev, &["auth-method", "update"], &["-name=ci", "-description=builds"]);
    assert_eq!((value(&method, "Description"), value(&method, "Type")), ("builds", "jwt"));

    let rule = done(
        &dev,
        &["binding-rule", "create"],
        &["-method=ci", "-bind-type=role", "-bind-name=deploy"],
    );
    let id = value(&rule, "ID").to_owned();
    let of = format!("-id={}", &id[..13]);
    let rule = done(&dev, &["binding-rule", "update"], &[&of, "-bind-name=ops"]);
    assert_eq!((value(&rule, "BindType"), value(&rule, "BindName")), ("role", "ops"));
    let listed = done(&dev, &["binding-rule", "list"], &["-method=ci"]);
    assert!(listed.starts_with(&format!("{id}:\n   AuthMethod:   ci\n")), "{listed}");
    let deleted = format!("Binding rule \"{id}\" deleted successfully\n");
    assert_eq!(done(&dev, &["binding-rule", "delete"], &[&of]), deleted);
    assert_eq!(
        done(&dev, &["auth-method", "delete"], &["-name=ci"]),
        "Auth method \"ci\" deleted successfully\n"
    );
}

#[test]
fn templates_and_agent_tokens_have_commands() {
    let (_dir, dev) = with_root();
    let listed = done(&dev, &["templated-policy", "list"], &[]);
    assert!(listed.lines().any(|name| name == "builtin/service"), "{listed}");
    let shown = done(&dev, &["templated-policy", "read"], &["-name=builtin/service"]);
    assert!(shown.contains("service \"{{.Name}}\""), "{shown}");
    let preview = ["-name=builtin/service", "-var=name:api"];
    let preview = done(&dev, &["templated-policy", "preview"], &preview);
    assert!(preview.contains("service \"api\""), "{preview}");
    let (code, out, err) = acl(&dev, &["set-agent-token"], &["agent", ROOT]);
    assert_eq!((code, &*out), (0, "ACL token \"agent\" set successfully\n"));
    assert!(err.contains("loses this change when it restarts"), "{err}");
    let (code, _, err) = acl(&dev, &["set-agent-token"], &["bogus", ROOT]);
    assert!(code == 1 && err.contains("unknown type of token \"bogus\""), "{err}");
}

/// A token for logins, signed with ES256. Its claim `team` is `a`, and it is valid until the year
/// 2100.
const JWT: &str = "\
    eyJhbGciOiJFUzI1NiJ9.\
    eyJ0ZWFtIjoiYSIsImlhdCI6MTcwMDAwMDAwMCwiZXhwIjo0MTAyNDQ0ODAwfQ.\
    TUIgmnePpauS0RQrtElLGAnucVMboRzqzP2fY9QyIeYK1UnBiQVTFKiMbkf8LFyjRXRt0u8D3u1T5TEplsbQAw";
const JWT_KEY: &str = "-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEeCMgggXWnZKjQKEbmOyd8kZYY+X2
VnwupVv44dZO51W5vgxbq8gmFCfrMSBdK+4knEEXXgLfopj2g5swF95edw==
-----END PUBLIC KEY-----
";

#[test]
fn logins_write_the_token_to_a_file() {
    let (dir, dev) = with_root();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let config = json!({"JWTValidationPubKeys": [JWT_KEY], "JWTSupportedAlgs": ["ES256"],
        "ClaimMappings": {"team": "team"}});
    let config = format!("-config={config}");
    done(&dev, &["auth-method", "create"], &["-type=jwt", "-name=ci", &config]);
    done(&dev, &["binding-rule", "create"], &["-method=ci", "-bind-name=${value.team}-app"]);
    std::fs::write(path("jwt"), format!("{JWT}\n")).expect("written");

    let source = format!("-bearer-token-file={}", path("jwt"));
    let sink = format!("-token-sink-file={}", path("token"));
    let flags = ["-method=ci", &source, &sink, "-meta=job=7"];
    assert_eq!(run(&dev, &["login"], &flags), (0, String::new(), String::new()));
    let file = format!("-token-file={}", path("token"));
    let (code, token, err) = run(&dev, &["acl", "token", "read"], &["-self", &file]);
    assert_eq!((code, &*err), (0, ""));
    assert!(token.contains("a-app") && token.contains("{\"job\":\"7\"}"), "{token}");
    assert_eq!(run(&dev, &["logout"], &[&file]), (0, String::new(), String::new()));
    let (code, _, err) = run(&dev, &["logout"], &[&file]);
    assert!(code == 1 && err.contains("ACL not found"), "{err}");
}

/// Starts `login -type=oidc`. Returns the address that the user should open.
fn begin_login(dir: &Path, dev: &Muster, sink: &str) -> (BackgroundProcess, String) {
    let file = dir.join("stderr");
    let address = format!("-http-addr={}", dev.address());
    let listen = "-oidc-callback-listen-addr=127.0.0.1:0";
    let args = ["login", &address, "-type=oidc", "-method=staff", "-meta=host=a", listen, sink];
    let login = BackgroundProcess::with_stderr_file(&args, &file);
    let url = eventually("the address to open", || {
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        let url = text.lines().map(str::trim).find(|line| line.starts_with("http"));
        url.map(str::to_owned).ok_or(text)
    });
    (login, url)
}

#[test]
fn users_log_in_with_a_browser() {
    let (dir, dev) = with_root();
    let provider = Provider::start(&dev.ip);
    let config = provider.settings("http://127.0.0.1/oidc/callback");
    let config = format!("-config={config}");
    done(&dev, &["auth-method", "create"], &["-type=oidc", "-name=staff", &config]);
    done(&dev, &["binding-rule", "create"], &["-method=staff", "-bind-name=${value.team}-app"]);

    let token = dir.path().join("token").display().to_string();
    let sink = format!("-token-sink-file={token}");
    let (login, url) = begin_login(dir.path(), &dev, &sink);
    let back = provider.log_in(&url);
    // Another web page can send the browser to the same address, but it does not know the right
    // `state`.
    let mut forged = back.clone();
    forged.set_query(Some("code=x&state=x"));
    assert_eq!(open(&forged).status, 404);
    assert_eq!(open(&back).text(), "You are logged in. You can close this page.");
    assert_eq!(login.end(PATIENCE).0, 0);
    let file = format!("-token-file={token}");
    let (code, token, err) = run(&dev, &["acl", "token", "read"], &["-self", &file]);
    assert_eq!((code, &*err), (0, ""));
    assert_eq!(value(&token, "Description"), r#"token created via OIDC login: {"host":"a"}"#);
    assert!(token.contains("a-app"), "{token}");

    let (login, url) = begin_login(dir.path(), &dev, &sink);
    let mut refused = provider.log_in(&url);
    let query = refused.query().unwrap_or_default().replace("code=", "error=access_denied&x=");
    refused.set_query(Some(&query));
    assert!(open(&refused).text().starts_with("The login has failed."));
    assert_eq!(login.end(PATIENCE).0, 1);
    let said = std::fs::read_to_string(dir.path().join("stderr")).expect("written");
    assert!(said.contains("the provider refused the login: \"access_denied\""), "{said}");
}

#[test]
fn mistakes_in_flags_are_named_without_an_agent() {
    for (args, said) in [
        (&["acl", "policy", "create"][..], "Missing required -name flag"),
        (&["login"], "Missing required -method flag"),
        (
            &[
                "login",
                "-type=oidc",
                "-method=x",
                "-token-sink-file=x",
                "-oidc-callback-listen-addr=0.0.0.0:8550",
            ],
            "it is not a loopback address",
        ),
        (&["logout", "extra"], "Unexpected extra arguments"),
        (&["acl", "policy", "list", "-format=xml"], "Invalid format: xml"),
        (&["acl", "token", "read", "extra"], "Unexpected extra arguments"),
        (&["acl", "explain", "kv:write", "a"], "unknown permission \"kv:write\""),
        (&["acl", "tokens"], "did you mean \"acl token\"?"),
    ] {
        let (code, out, err) = cli(args);
        assert_eq!((code, &*out), (1, ""), "{args:?}");
        assert!(err.contains(said), "{args:?}: {err}");
    }
}

#[test]
fn a_user_logs_in_with_a_password_and_is_named_as_author() {
    let (dir, dev) = with_root();
    AppClient::of(&dev).with("X-Consul-Token", ROOT).wait_until_ready();
    let file = |name: &str, content: &str| {
        std::fs::write(dir.path().join(name), content).expect("written");
        format!("-password-file={}", dir.path().join(name).display())
    };
    let (first, second) = (file("first", "\u{feff}pä ss \r\n \r\n"), file("second", "other"));
    let sink = dir.path().join("token");
    let log_in = |password: &str| {
        let (code, _, err) = run(
            &dev,
            &["login"],
            &["-user=ann", password, &format!("-token-sink-file={}", sink.display())],
        );
        if code == 0 { Ok(std::fs::read_to_string(&sink).expect("written")) } else { Err(err) }
    };
    let (code, _, err) = acl(&dev, &["user", "create"], &["-name=Ann"]);
    assert!(code == 1 && err.contains("use -password-file"), "{err}");
    let shown = done(&dev, &["user", "create"], &["-name=Ann", &first, "-service-identity=web"]);
    assert!(shown.starts_with("Name:             Ann\n") && !shown.contains("Secret"), "{shown}");
    let secret = log_in(&file("plain", "pä ss ")).expect("the same password");
    assert!(log_in(&second).is_err_and(|err| err.contains("invalid name or credentials")));

    let user = object(&dev, &["user", "update"], &["-name=ann", "-policy-name=global-management"]);
    assert_eq!(user["ServiceIdentities"], json!([{"ServiceName": "web"}]));
    let client = AppClient::of(&dev).with("X-Consul-Token", &secret);
    client.put("file/shop/a.properties", "a=1");
    let history = client.get("history/shop/a.properties").text();
    assert!(history.contains(r#""Ann""#), "{history}");

    let user = object(&dev, &["user", "update"], &["-name=ann", "-no-merge", &second]);
    assert_eq!((&user["Name"], &user["Policies"]), (&json!("Ann"), &Value::Null));
    assert_eq!(client.get("/v1/acl/token/self").status, 403);
    assert!(log_in(&first).is_err() && log_in(&second).is_ok_and(|new| new != secret));
    assert_eq!(object(&dev, &["user", "list"], &[]), json!([user]));
    assert_eq!(object(&dev, &["user", "read"], &["-name=ANN"]), user);
    done(&dev, &["user", "delete"], &["-name=ann"]);
    assert_eq!(done(&dev, &["user", "list"], &[]), "");
    assert!(log_in(&second).is_err());
}
