//! Tests the health checks that `muster services register` takes from flags and from files.

use serde_json::json;

use crate::{Muster, dev, eventually, run};

/// Registers the service `web` with these additional flags.
fn register(dev: &Muster, flags: &[&str]) {
    let (code, out, err) = run(dev, &["services", "register", "-name=web"], flags);
    assert_eq!((code, out.as_str(), err.as_str()), (0, "Registered service: web\n", ""));
}

/// Waits until the catalog has exactly one check of `web`, with these properties.
fn wait_for_check(dev: &Muster, kind: &str, interval: &str, status: &str) {
    eventually("the check in the catalog", || {
        let checks = dev.json("/v1/health/checks/web");
        let check = &checks[0];
        let is_expected =
            check["Type"] == kind && check["Interval"] == interval && check["Status"] == status;
        if is_expected && checks[1].is_null() { Ok(()) } else { Err(checks.to_string()) }
    });
}

#[test]
fn http_check_has_an_interval_of_ten_seconds_by_default() {
    let (_dir, dev) = dev();

    register(&dev, &[&format!("-check-http=http://{}/v1/status/leader", dev.address())]);
    wait_for_check(&dev, "http", "10s", "passing");
}

#[test]
fn registering_again_replaces_the_check() {
    let (_dir, dev) = dev();

    let missing_page = format!("-check-http=http://{}/v1/kv/missing", dev.address());
    register(&dev, &[&missing_page, "-check-interval=2s"]);
    wait_for_check(&dev, "http", "2s", "critical");

    let open_port = format!("-check-tcp={}", dev.address());
    register(&dev, &[&open_port, "-check-interval=1s"]);
    wait_for_check(&dev, "tcp", "1s", "passing");
}

#[test]
fn service_gets_exactly_the_checks_of_its_file() {
    let (dir, dev) = dev();
    let file = dir.path().join("top.hcl");
    let register = |text: &str| {
        std::fs::write(&file, text).expect("written");
        let (code, _, err) = run(&dev, &["services", "register"], &[&file.display().to_string()]);
        assert_eq!(code, 0, "{err}");
        let checks = dev.json("/v1/agent/checks");
        (Vec::from_iter(checks.as_object().expect("a map").keys().cloned()).join(" "), err)
    };

    let (ids, err) = register(
        r#"service { name = "top", checks = [{ ttl = "1h" }, { ttl = "2h" }] }
        check { name = "port", service_id = "top", ttl = "1h" }
        check { name = "disk", ttl = "1h" }"#,
    );
    assert_eq!(ids, "port service:top:1 service:top:2");
    assert!(err.contains(r#"line 3: check "disk": not registered"#), "{err}");

    assert_eq!(run(&dev, &["maint"], &["-enable", "-service=top"]).0, 0);
    let (ids, err) = register(r#"service { name = "top", checks = [{ ttl = "1h" }] }"#);
    assert_eq!((&*ids, &*err), ("_service_maintenance:top service:top", ""));
}

#[test]
fn service_has_no_check_without_the_flags() {
    let (_dir, dev) = dev();

    register(&dev, &["-port=80"]);
    assert_eq!(dev.json("/v1/agent/checks"), json!({}));
}

#[test]
fn wrong_flags_are_refused_with_their_reason() {
    let (_dir, dev) = dev();

    for (flags, reason) in [
        ("-check-interval=5s", "-check-interval needs -check-http or -check-tcp"),
        ("-check-http=http://IP -check-tcp=IP:80", "either -check-http or -check-tcp"),
        ("-check-http=", "-check-http: expected a URL that begins with http://"),
        ("-check-http=IP:80/health", "begins with http://"),
        ("-check-http=ftp://IP", "begins with http://"),
        ("-check-http=http://", "empty host"),
        ("-check-http=http:///IP", "empty host"),
        ("-check-http=http://IP:70000", "invalid port"),
        ("-check-tcp=", "-check-tcp: expected host:port"),
        ("-check-tcp=IP", "expected host:port"),
        ("-check-tcp=::1", "expected host:port"),
        ("-check-tcp=IP:0", "expected host:port"),
        ("-check-tcp=IP:70000", "expected host:port"),
        ("-check-tcp=tcp://IP:80", "expected host:port"),
        ("-check-tcp=IP:80 -check-interval=", "invalid duration"),
        ("-check-tcp=IP:80 -check-interval=10", "missing unit"),
        ("-check-tcp=IP:80 -check-interval=0", "-check-interval: the minimum is 1s"),
        ("-check-tcp=IP:80 -check-interval=-5s", "the minimum is 1s"),
        ("-check-http=http://IP -check-interval=500ms", "the minimum is 1s"),
        ("-check-tcp=IP:80 -address=IP -lease=30s", "with -lease no agent runs them"),
    ] {
        let flags = flags.replace("IP", &dev.ip);
        let args: Vec<&str> = flags.split(' ').collect();
        let (code, _, err) = run(&dev, &["services", "register", "-name=web"], &args);
        assert!(code == 1 && err.contains(reason), "{flags}: {err}");
    }

    assert!(dev.json("/v1/agent/services")["web"].is_null());
}

#[test]
fn flags_for_checks_are_refused_together_with_files() {
    let (dir, dev) = dev();
    let file = dir.path().join("web.json").display().to_string();
    std::fs::write(&file, r#"{"service": {"name": "web"}}"#).expect("written");

    for flag in ["-check-http=http://IP", "-check-tcp=IP:80", "-check-interval=5s"] {
        let flag = flag.replace("IP", &dev.ip);
        let (code, _, err) = run(&dev, &["services", "register"], &[&flag, &file]);
        assert!(code == 1 && err.contains("does not apply to files"), "{flag}: {err}");
    }

    assert!(dev.json("/v1/agent/services")["web"].is_null());
}
