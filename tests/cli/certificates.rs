//! Tests the agent with certificates and servers of OpenSSL, and its warnings about certificates.

use std::fs;
use std::process::{Child, Stdio};

use serde_json::{Value, json};
use support::openssl::{AUTHORITY, KEY_TYPES, OpenSsl, SERVER};
use support::process::cli;
use support::{Muster, Network, eventually};

use crate::doctor::finds;

/// A running `openssl s_server`.
struct OpenSslServer(Child);

impl Drop for OpenSslServer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Writes a configuration, and returns its path.
fn configure(files: &OpenSsl, settings: &Value) -> String {
    let path = files.path("agent.json");
    fs::write(&path, settings.to_string()).expect("written");
    path.display().to_string()
}

/// Returns a block of `tls` in which `own.pem` is also the authority.
fn self_signed(files: &OpenSsl) -> Value {
    let (certificate, key) = (files.path("own.pem"), files.path("own.key"));
    json!({"ca_file": certificate, "cert_file": certificate, "key_file": key})
}

#[test]
fn checks_reach_servers_with_all_keys_and_explain_old_ones() {
    let (files, network) = (OpenSsl::new(), Network::new());
    let ip = network.ip(1);
    files.certificate("own", "", &[AUTHORITY], "");
    files.version_1("old");
    let mut cases = Vec::new();
    for kind in KEY_TYPES {
        files.key(kind, kind);
        files.certificate(kind, "own", &[SERVER], "-sha512");
        cases.extend([(kind, "-tls1_2", false, "200 "), (kind, "-tls1_3", false, "200 ")]);
    }
    cases.extend([
        ("P-521", "-tls1_2", true, "200 "),
        ("P-521", "-tls1_2 -sigalgs ECDSA+SHA256", false, "200 "),
        ("P-256", "-tls1_2 -sigalgs ECDSA+SHA512", false, "200 "),
        ("P-256", "-groups P-521", false, "200 "),
        ("old", "", true, "200 "),
        ("old", "", false, "its certificate has X.509 version 1, which is not supported; replace"),
        ("P-256", "-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA", true, "such as those with CBC; enable"),
    ]);
    let (mut servers, mut checks) = (Vec::new(), Vec::new());
    for (n, (name, options, skip_verify, _)) in cases.iter().enumerate() {
        let address = format!("{ip}:{}", 9_000 + n);
        let line = format!("s_server -www -accept {address} -cert {name}.pem -key {name}.key");
        let mut command = files.command(&format!("{line} {options}"));
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        servers.push(OpenSslServer(child.expect("openssl runs")));
        checks.push(
            json!({"id": format!("c{n}"), "name": "c", "http": format!("https://{address}/"),
            "interval": "2s", "tls_skip_verify": skip_verify}),
        );
    }
    let file = configure(
        &files,
        &json!({"tls": {"defaults": self_signed(&files)}, "checks": checks,
        "enable_agent_tls_for_checks": true, "server_name": "server.dc1.consul"}),
    );
    let dev = Muster::dev(files.0.path(), &ip, &[&format!("-config-file={file}")]);
    dev.wait_for_leader();
    for (n, case) in cases.iter().enumerate() {
        eventually(&format!("the result of {case:?}"), || {
            let output = dev.json("/v1/agent/checks")[format!("c{n}")]["Output"].to_string();
            if output.contains(case.3) { Ok(()) } else { Err(output) }
        });
    }
}

#[test]
fn one_self_signed_certificate_serves_agent_and_command_line() {
    let (files, network) = (OpenSsl::new(), Network::new());
    files.key("own", "P-521");
    files.certificate("own", "", &[AUTHORITY, SERVER], "-sha512");
    let tls = json!({"defaults": self_signed(&files), "https": {"verify_incoming": true}});
    let file = configure(&files, &json!({"tls": tls, "ports": {"https": 8501}}));
    let dev = Muster::dev(files.0.path(), &network.ip(1), &[&format!("-config-file={file}")]);
    dev.wait_for_leader();
    let flag = |name: &str, file: &str| format!("-{name}={}", files.path(file).display());
    let (code, _, err) = cli(&[
        "members",
        &format!("-http-addr=https://{}:8501", dev.ip),
        "-tls-server-name=server.dc1.consul",
        &flag("ca-file", "own.pem"),
        &flag("client-cert", "own.pem"),
        &flag("client-key", "own.key"),
    ]);
    assert_eq!(code, 0, "{err}");
    let identity = "-cert own.pem -key own.key -CAfile own.pem -verify_return_error";
    files.run(&format!("s_client -tls1_2 -connect {}:8501 {identity}", dev.ip));
}

#[test]
fn expiry_is_reported_by_validate_doctor_the_log_and_metrics() {
    let (files, network) = (OpenSsl::new(), Network::new());
    let mut params = rcgen::CertificateParams::default();
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let key = rcgen::KeyPair::generate().expect("a key");
    let expired = params.self_signed(&key).expect("signed").pem();
    fs::write(files.path("own.pem"), expired).expect("written");
    fs::write(files.path("own.key"), key.serialize_pem()).expect("written");
    let mut tls = self_signed(&files);
    tls["tls_cipher_suites"] =
        json!("TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384");
    let file = configure(
        &files,
        &json!({"tls": {"defaults": tls}, "ports": {"https": 8501},
        "data_dir": files.path("data"), "bind_addr": network.ip(1)}),
    );
    let place = format!("in {} expired at 2020-01-01T00:00:00Z", files.path("own.pem").display());
    let warnings = [
        format!("the certificate {place}"),
        format!("the certificate authority {place}"),
        "tls.defaults.tls_cipher_suites: ignoring TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA as".to_owned(),
    ];
    let (code, _, err) = cli(&["validate", &file]);
    assert_eq!(code, 0, "{err}");
    let dev = Muster::dev(files.0.path(), &network.ip(1), &[&format!("-config-file={file}")]);
    dev.wait_for_leader();
    for text in [err, fs::read_to_string(&dev.log).expect("the log")] {
        assert!(warnings.iter().all(|warning| text.matches(warning).count() == 1), "{text}");
    }
    let gauges_show = |days: std::ops::Range<f64>, expiring: f64| {
        eventually("the metrics", || {
            let text = dev.get("/v1/agent/metrics?format=prometheus").text();
            let value = |name: &str| {
                text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok())
            };
            let left = ["consul_agent_tls_cert_expiry", "muster_tls_authority_expiry_seconds"];
            let fits = |name| value(name).is_some_and(|left| days.contains(&(left / 86_400.0)));
            let found = left.into_iter().all(fits)
                && value("muster_tls_certificates_expiring") == Some(expiring);
            if found { Ok(()) } else { Err(text.clone()) }
        });
    };
    gauges_show(f64::MIN..0.0, 2.0);
    assert_eq!(finds(&dev, &[], "certificate-invalid", "to 2020-01-01T00:00:00Z"), 2);
    files.certificate("own", "", &[AUTHORITY], "");
    dev.put("/v1/agent/reload", "");
    gauges_show(98.0..99.1, 0.0);
    finds(&dev, &[], "certificates-ok", "");
}
