//! Certificates of `muster tls`, and HTTPS between the command line and an agent.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use support::process::{cli_with, program};
use support::{Muster, Network, eventually};

/// Runs a program in a directory. Returns its exit code, and stdout and stderr together.
fn run_in(dir: &Path, program: &str, args: &[&str]) -> (i32, String) {
    let output = Command::new(program)
        .args(args)
        .current_dir(dir)
        .stdin(Stdio::null())
        .output()
        .expect("the program runs");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&text).into_owned())
}

/// Runs `muster tls …` in a directory.
fn create(dir: &Path, args: &[&str]) -> (i32, String) {
    run_in(dir, program(), &[&["tls"][..], args].concat())
}

/// Like [`create`]; the command must succeed.
#[track_caller]
fn created(dir: &Path, args: &[&str]) -> String {
    let (code, text) = create(dir, args);
    assert_eq!(code, 0, "{args:?}: {text}");
    text
}

fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).expect("the file").permissions().mode() & 0o777
}

#[test]
fn certificates_have_the_names_and_permissions_of_consul() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let saved = "==> Saved consul-agent-ca.pem\n==> Saved consul-agent-ca-key.pem\n";
    assert_eq!(created(dir, &["ca", "create"]), saved);
    assert_eq!(
        create(dir, &["ca", "create"]),
        (1, "consul-agent-ca.pem already exists.\n".to_owned())
    );
    assert_eq!(mode(&dir.join("consul-agent-ca.pem")), 0o644);
    assert_eq!(mode(&dir.join("consul-agent-ca-key.pem")), 0o600);
    let server =
        created(dir, &["cert", "create", "-server", "-node=s1", "-additional-ipaddress=10.0.0.1"]);
    assert!(server.starts_with("==> WARNING: "), "{server}");
    assert!(
        server.ends_with(
            "==> Using consul-agent-ca.pem and consul-agent-ca-key.pem\n\
             ==> Saved dc1-server-consul-0.pem\n==> Saved dc1-server-consul-0-key.pem\n"
        ),
        "{server}"
    );
    created(dir, &["cert", "create", "-client", "-dc=dc2"]);
    created(dir, &["cert", "create", "-cli"]);
    let second = created(dir, &["cert", "create", "-cli", "-days=1"]);
    assert!(second.contains("dc1-cli-consul-1-key.pem"), "{second}");
    let names = [
        ("dc1-server-consul-0", "DNS:s1.server.dc1.consul, DNS:server.dc1.consul, DNS:localhost"),
        ("dc2-client-consul-0", "DNS:client.dc2.consul, DNS:localhost, IP Address:127.0.0.1"),
        ("dc1-cli-consul-0", "DNS:cli.dc1.consul, DNS:localhost\n"),
    ];
    for (name, expected) in names {
        let file = format!("{name}.pem");
        assert_eq!(mode(&dir.join(format!("{name}-key.pem"))), 0o600);
        let verified = run_in(dir, "openssl", &["verify", "-CAfile", "consul-agent-ca.pem", &file]);
        assert_eq!(verified, (0, format!("{file}: OK\n")));
        let args = ["x509", "-in", &file, "-noout", "-text"];
        let (_, text) = run_in(dir, "openssl", &args);
        assert!(text.contains(expected), "{text}");
        assert_eq!(text.contains("TLS Web Server Authentication"), !name.contains("cli-"));
    }
}

#[test]
fn mistakes_create_no_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    created(dir, &["ca", "create", "-name-constraint", "-domain=corp", "-cluster-id=c1"]);
    let corp = ["-ca=corp-agent-ca.pem", "-key=corp-agent-ca-key.pem"];
    for (args, said) in [
        (&["-domain=corp"][..], "Please provide either -server, -client, or -cli"),
        (&["-client", "-cli"], "Please provide either -server, -client, or -cli"),
        (&["-client", "-node=a"], "-node requires -server"),
        (&["-client"], "cannot read consul-agent-ca.pem"),
        (&["-client", "-domain=a/b"], "-domain \"a/b\""),
        (&["-client", "-domain=corp", "-days=0"], "-days 0 must be between"),
        (&["-client", "-domain=corp", "-additional-ipaddress=x"], "\"x\" is not an IP address"),
        (&["-client", "-domain=corp", "-additional-dnsname=a b"], "\"a b\" is not a DNS name"),
        (
            &["-client", "-domain=corp", "-additional-dnsname=shop.example"],
            "the authority cannot sign this certificate",
        ),
        (
            &["-client", "-domain=corp", "-additional-ipaddress=10.0.0.1"],
            "the authority cannot sign this certificate",
        ),
        (&["-client", "-domain=other", corp[0], corp[1]], "the authority cannot sign this"),
    ] {
        let (code, text) = create(dir, &[&["cert", "create"][..], args].concat());
        assert!(code == 1 && text.contains(said), "{args:?}: {text}");
    }
    assert_eq!(std::fs::read_dir(dir).expect("a directory").count(), 2, "only the authority");
    created(dir, &["cert", "create", "-client", "-domain=corp", "-additional-ipaddress=::1"]);
    let args = ["verify", "-CAfile", "corp-agent-ca.pem", "dc1-client-corp-0.pem"];
    assert_eq!(run_in(dir, "openssl", &args), (0, "dc1-client-corp-0.pem: OK\n".to_owned()));
}

#[test]
fn authority_that_openssl_has_created_signs_certificates() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    // The key has the format of Consul's keys, `EC PRIVATE KEY`.
    let key = ["ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", "ca.key"];
    let ca =
        ["req", "-x509", "-new", "-key", "ca.key", "-subj", "/C=US/CN=Old CA", "-out", "ca.pem"];
    for args in [&key[..], &ca[..]] {
        let (code, text) = run_in(dir, "openssl", args);
        assert_eq!(code, 0, "{text}");
    }
    created(dir, &["cert", "create", "-server", "-ca=ca.pem", "-key=ca.key"]);
    let args = ["verify", "-CAfile", "ca.pem", "dc1-server-consul-0.pem"];
    assert_eq!(run_in(dir, "openssl", &args).0, 0);
}

/// Starts a development agent with HTTPS on port 8501. `more` is added to its settings.
fn https_agent(dir: &Path, more: Value) -> Muster {
    created(dir, &["ca", "create"]);
    created(dir, &["cert", "create", "-server"]);
    std::fs::rename(dir.join("dc1-server-consul-0.pem"), dir.join("own.pem")).expect("renamed");
    std::fs::rename(dir.join("dc1-server-consul-0-key.pem"), dir.join("own.key")).expect("renamed");
    let path = |name: &str| dir.join(name).display().to_string();
    let config = json!({"ports": {"https": 8501}, "tls": {"https": {
        "ca_file": path("consul-agent-ca.pem"), "cert_file": path("own.pem"),
        "key_file": path("own.key")}}});
    std::fs::write(dir.join("1.json"), config.to_string()).expect("written");
    std::fs::write(dir.join("2.json"), more.to_string()).expect("written");
    let files = ["1.json", "2.json"].map(|name| format!("-config-file={}", path(name)));
    Muster::dev(dir, &Network::new().ip(1), &["-node=n", &files[0], &files[1]])
}

/// Runs a command that asks an agent for the names of the datacenters. The command gets these
/// environment variables and flags. Returns the exit code and stderr.
fn ask(address: &str, variables: &[(&str, &str)], flags: &[&str]) -> (i32, String) {
    let address = format!("-http-addr={address}");
    let args = [&["catalog", "datacenters", &address][..], flags].concat();
    let (code, _, err) = cli_with(variables, &args);
    (code, err)
}

#[test]
fn boolean_variables_are_read_strictly() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_leader();
    let ask = |variables: &[(&str, &str)]| ask(&dev.address(), variables, &[]);

    for prefix in ["MUSTER", "CONSUL"] {
        for name in ["HTTP_SSL", "HTTP_SSL_VERIFY"] {
            let variable = format!("{prefix}_{name}");
            let (code, said) = ask(&[(&variable, "yes")]);
            let wanted = format!("invalid {variable} \"yes\": expected true or false");
            assert!(code == 1 && said.contains(&wanted), "{variable}: {code} {said}");

            for value in ["", "f", "0", "False"] {
                assert_eq!(ask(&[(&variable, value)]), (0, String::new()), "{variable}={value}");
            }
        }
    }

    let (_, said) = ask(&[("MUSTER_HTTP_SSL", ""), ("CONSUL_HTTP_SSL", "ture")]);
    assert!(said.contains("CONSUL_HTTP_SSL \"ture\""), "{said}");
    assert_eq!(ask(&[("MUSTER_HTTP_SSL", "0"), ("CONSUL_HTTP_SSL", "ture")]), (0, String::new()));
}

#[test]
fn command_line_uses_https_and_explains_errors() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let dev = https_agent(dir, json!({}));
    dev.wait_for_leader();
    let other = tempfile::tempdir().expect("a directory");
    created(other.path(), &["ca", "create"]);
    let flag = |dir: &Path| format!("-ca-file={}", dir.join("consul-agent-ca.pem").display());
    let (ca, wrong, name) = (flag(dir), flag(other.path()), "-tls-server-name=server.dc1.consul");
    let https = format!("https://{}:8501", dev.ip);
    assert_eq!(ask(&https, &[], &[&ca, name]), (0, String::new()));
    let ca_path = dir.join("consul-agent-ca.pem").display().to_string();
    let variables = [
        ("CONSUL_HTTP_SSL", "true"),
        ("CONSUL_CACERT", ca_path.as_str()),
        ("MUSTER_TLS_SERVER_NAME", "localhost"),
    ];
    assert_eq!(ask(&format!("{}:8501", dev.ip), &variables, &[]), (0, String::new()));
    assert_eq!(ask(&https, &[("CONSUL_HTTP_SSL_VERIFY", "false")], &[]), (0, String::new()));
    let none = [("SSL_CERT_FILE", "/dev/null"), ("SSL_CERT_DIR", "/dev/null")];
    for (address, variables, flags, said) in [
        (&https, &[][..], &[&*wrong, name][..], "signed by an unknown authority"),
        (&https, &[], &[&ca], "but for server.dc1.consul, localhost, 127.0.0.1;"),
        (&https, &none, &[], "trusts no certificate authority"),
        (&https, &[], &["-ca-file=/none"], "cannot read /none"),
        (&https, &[], &["-client-cert=a"], "must be set together"),
        (&format!("https://{}", dev.address()), &[], &[&ca], "it does not use TLS"),
        (
            &format!("http://{}:8501", dev.ip),
            &[],
            &[],
            "code: 400 (Client sent an HTTP request to an HTTPS server.)",
        ),
    ] {
        let (code, err) = ask(address, variables, flags);
        assert!(code == 1 && err.contains(said), "{flags:?}: {err}");
    }
    let own = dev.json("/v1/agent/self");
    assert_eq!(own["DebugConfig"]["HTTPSPort"], 8501);
}

#[test]
fn reload_replaces_the_certificate_of_https() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let dev = https_agent(dir, json!({}));
    dev.wait_for_leader();
    let mut params = rcgen::CertificateParams::new(vec![dev.ip.clone()]).expect("an address");
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let key = rcgen::KeyPair::generate().expect("a key");
    let expired = params.self_signed(&key).expect("signed");
    std::fs::write(dir.join("own.pem"), expired.pem()).expect("written");
    let https = format!("https://{}:8501", dev.ip);
    let flag = format!("-ca-file={}", dir.join("own.pem").display());
    // The key file still has the old key, so the reload fails and the agent keeps the old
    // certificate.
    assert_eq!(dev.http("PUT", "/v1/agent/reload", "").status, 500);
    let log = std::fs::read_to_string(&dev.log).expect("the log");
    assert!(log.contains("reload failed, keeping the old settings"), "{log}");
    let (_, err) = ask(&https, &[], &[&flag]);
    assert!(err.contains("unknown authority"), "{err}");
    std::fs::write(dir.join("own.key"), key.serialize_pem()).expect("written");
    dev.put("/v1/agent/reload", "");
    let (code, err) = ask(&https, &[], &[&flag]);
    assert!(code == 1 && err.contains("its certificate has expired"), "{err}");
}

#[test]
fn agent_that_requires_certificates_accepts_its_users_and_its_own_watches() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let called = dir.join("called");
    let watch = json!({"type": "key", "key": "k", "args": ["touch", called]});
    let more = json!({"ports": {"http": -1}, "watches": [watch],
        "tls": {"https": {"verify_incoming": true}}});
    let dev = https_agent(dir, more);
    created(dir, &["cert", "create", "-cli"]);
    let path = |name: &str| dir.join(name).display().to_string();
    let ca = format!("-ca-file={}", path("consul-agent-ca.pem"));
    let name = "-tls-server-name=localhost";
    let certificate = format!("-client-cert={}", path("dc1-cli-consul-0.pem"));
    let key = format!("-client-key={}", path("dc1-cli-consul-0-key.pem"));
    let https = format!("https://{}:8501", dev.ip);
    eventually("the agent answers", || match ask(&https, &[], &[&ca, name, &certificate, &key]) {
        (0, _) => Ok(()),
        (_, err) => Err(err),
    });
    let (code, err) = ask(&https, &[], &[&ca, name]);
    assert!(code == 1 && err.contains("set -client-cert and -client-key"), "{err}");
    eventually("the watch calls its program", || match called.exists() {
        true => Ok(()),
        false => Err(std::fs::read_to_string(&dev.log).unwrap_or_default()),
    });
}
