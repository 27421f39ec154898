//! The agent as a process: its environment, and what it reports to systemd.

use std::os::unix::net::UnixDatagram;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConnection, StreamOwned};
use serde_json::{Value, json};
use support::process::cli_with;

use crate::watch::{hook, hook_over};
use crate::{Muster, Network, cli};

const SOON: Duration = Duration::from_secs(30);

#[test]
fn plain_http_needs_neither_certificates_nor_a_proxy() {
    let dir = tempfile::tempdir().expect("a directory");
    let ip = Network::new().ip(1);
    let calls = hook(&format!("{ip}:9000"));
    let watch = json!({"type": "key", "key": "k", "handler_type": "http",
        "http_handler_config": {"path": format!("http://{ip}:9000/hook")}});
    let config = dir.path().join("watch.json");
    std::fs::write(&config, json!({"watches": [watch]}).to_string()).expect("written");
    // Nothing listens at the address of the HTTP proxy.
    let (proxy, flag) = (format!("http://{ip}:1"), format!("-config-file={}", config.display()));
    let variables = [("SSL_CERT_FILE", "/dev/null"), ("HTTP_PROXY", proxy.as_str())];
    let args = ["-dev", &format!("-bind={ip}"), &format!("-client={ip}"), "-node=n", &flag];
    let args = args.map(str::to_owned).to_vec();
    let mut dev = Muster::prepare(dir.path(), &ip, "dev", args);
    for (name, value) in variables {
        dev = dev.variable(name, value);
    }
    dev.start();
    dev.wait_for_leader();
    let call = calls.recv_timeout(SOON).expect("a call of the handler");
    assert!(call.starts_with("POST /hook HTTP/1.1\r\n"), "{call}");
    let address = format!("-http-addr={}", dev.address());
    assert_eq!(cli_with(&variables, &["kv", "put", &address, "k", "v"]).0, 0);
}

#[test]
fn watch_handler_with_a_trusted_self_signed_certificate_is_called() {
    let dir = tempfile::tempdir().expect("a directory");
    let ip = Network::new().ip(1);
    // A certificate like that of `openssl req -x509`: self-signed, and marked as a CA.
    let mut params = CertificateParams::new(vec![ip.clone()]).expect("an address");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().expect("a key");
    let certificate = params.self_signed(&key).expect("signed");
    let trusted = dir.path().join("trusted.pem");
    std::fs::write(&trusted, certificate.pem()).expect("written");
    let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
    let tls = crate::tls_server::config(certificate.der().clone(), key);
    let calls = hook_over(&format!("{ip}:9443"), move |stream| {
        StreamOwned::new(ServerConnection::new(Arc::clone(&tls)).expect("valid"), stream)
    });
    let config = dir.path().join("watch.json");
    let watch = json!({"type": "key", "key": "k", "handler_type": "http",
        "http_handler_config": {"path": format!("https://{ip}:9443/hook")}});
    std::fs::write(&config, json!({"watches": [watch]}).to_string()).expect("written");
    let flag = format!("-config-file={}", config.display());
    let args = ["-dev", &format!("-bind={ip}"), &format!("-client={ip}"), "-node=n", &flag];
    let mut dev = Muster::prepare(dir.path(), &ip, "dev", args.map(str::to_owned).to_vec())
        .variable("SSL_CERT_FILE", &trusted.display().to_string());
    dev.start();
    let call = calls.recv_timeout(SOON).expect("a call of the handler");
    assert!(call.starts_with("POST /hook HTTP/1.1\r\n"), "{call}");
}

#[test]
fn systemd_is_told_when_the_agent_is_ready_and_when_it_stops() {
    let dir = tempfile::tempdir().expect("a directory");
    let ip = Network::new().ip(1);
    let path = dir.path().join("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_read_timeout(Some(SOON)).expect("a limit");
    let mut states = std::iter::from_fn(|| {
        let mut buffer = [0; 256];
        let length = socket.recv(&mut buffer).ok()?;
        Some(String::from_utf8_lossy(&buffer[..length]).into_owned())
    });
    let data = dir.path().join("data");
    let args = [
        "-server".to_owned(),
        "-bootstrap".to_owned(),
        format!("-data-dir={}", data.display()),
        format!("-bind={ip}"),
        format!("-client={ip}"),
    ];
    let mut server = Muster::prepare(dir.path(), &ip, "s", args.to_vec())
        .variable("NOTIFY_SOCKET", &path.display().to_string());
    server.start();
    let waiting = states.next().expect("a first word");
    assert!(waiting.starts_with("EXTEND_TIMEOUT_USEC="), "{waiting}");
    let ready = states.find(|state| state.starts_with("READY=1"));
    assert!(ready.is_some(), "it is never ready");
    assert_eq!(server.get("/v1/kv/none?stale").status, 404, "it answers");
    server.signal(libc::SIGTERM);
    assert!(states.any(|state| state == "STOPPING=1"));
    server.wait(SOON);
}

#[test]
fn full_disk_does_not_prevent_the_start_because_of_the_pid_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("pid");
    std::os::unix::fs::symlink("/dev/full", &path).expect("linked");
    let flag = format!("-pid-file={}", path.display());
    let mut dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n", &flag]);
    dev.wait_for_leader();
    let log = std::fs::read_to_string(&dev.log).expect("the log");
    assert!(log.contains("pid_file is not written"), "{log}");
    dev.signal(libc::SIGTERM);
    dev.wait(SOON);
    assert!(path.is_symlink(), "a device is not removed");
}

#[test]
fn error_that_ends_a_start_is_json_where_the_log_is() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = dir.path().join("a.json");
    std::fs::write(&config, r#"{"log_json": true, "bind_addr": "127.0.0.1"}"#).expect("written");
    let file = format!("-config-file={}", config.display());
    // With these arguments, the start fails: the data directory is missing, the configuration file
    // does not exist, or a flag is wrong.
    for args in [
        &["agent", &file][..],
        &["agent", "-log-json", "-config-file=/none/a.json"],
        &["agent", "-log-json", "-bogus"],
        &["agent", "-bogus", "--log-json=true"],
    ] {
        let (code, out, err) = cli(args);
        assert_eq!((code, out.as_str()), (1, ""), "{args:?}");
        let line: Value = serde_json::from_str(&err).unwrap_or_else(|_| panic!("{err}"));
        assert_eq!(line["@level"], "error", "{err}");
        assert!(line["@message"].as_str().is_some_and(|text| !text.is_empty()), "{err}");
    }
}
