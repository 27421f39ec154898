//! Tests `session`.

use serde_json::Value;

use crate::{dev_in, run};

support::test_in_namespaces!(
    a_session_is_made_shown_renewed_and_destroyed,
    checks_and_node_are_chosen,
);

fn a_session_is_made_shown_renewed_and_destroyed(namespace: Option<&str>) {
    let (_dir, dev) = dev_in(namespace);
    let flags = ["-name=web", "-ttl=15s", "-lock-delay=5s", "-behavior=delete"];
    let (code, out, err) = run(&dev, &["session", "create"], &flags);
    assert_eq!((code, err.as_str()), (0, ""));
    let id = out.trim();
    assert_eq!(id.len(), 36, "{id}");
    let found = dev.json(&format!("/v1/session/info/{id}"));
    assert_eq!((&found[0]["TTL"], &found[0]["Behavior"]), (&"15s".into(), &"delete".into()));

    let listed = run(&dev, &["session", "list"], &[]).1;
    let row = format!("{id}  web   n     15s  delete    5s\n");
    assert!(listed.starts_with("ID   ") && listed.ends_with(&row), "{listed}");
    assert_eq!(run(&dev, &["session", "node"], &["n"]).1, listed);
    assert_eq!(run(&dev, &["session", "node"], &["other"]).1, "");
    let shown = run(&dev, &["session", "info"], &[id]).1;
    for line in ["Name               web", "LockDelay          5s", "NodeChecks         serfHealth"]
    {
        assert!(shown.lines().any(|shown| shown == line), "{line}: {shown}");
    }
    let json = run(&dev, &["session", "info"], &["-format=json", id]).1;
    let json: Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!(json, found);

    let renewed = run(&dev, &["session", "renew"], &[id]).1;
    assert_eq!(renewed, format!("Session renewed: {id} (TTL 15s)\n"));
    let destroyed = run(&dev, &["session", "destroy"], &[id]).1;
    assert_eq!(destroyed, format!("Session destroyed: {id}\n"));
    let (code, _, err) = run(&dev, &["session", "renew"], &[id]);
    assert_eq!(code, 1);
    assert!(err.starts_with(&format!("Error! No session exists with id: {id}")), "{err}");
    let (code, _, err) = run(&dev, &["session", "info"], &[id]);
    let note = namespace.map(|name| format!(" (namespace {name})")).unwrap_or_default();
    assert_eq!((code, err), (1, format!("Error! No session exists with id: {id}{note}\n")));
}

fn checks_and_node_are_chosen(namespace: Option<&str>) {
    let (_dir, dev) = dev_in(namespace);
    let make = |flags: &[&str]| {
        let (code, out, err) = run(&dev, &["session", "create"], flags);
        assert_eq!(code, 0, "{err}");
        dev.json(&format!("/v1/session/info/{}", out.trim()))[0].clone()
    };
    assert_eq!(make(&[])["NodeChecks"], serde_json::json!(["serfHealth"]));
    assert_eq!(make(&["-no-checks"])["NodeChecks"], serde_json::json!([]));
    dev.put("/v1/agent/check/register", r#"{"ID": "c", "Name": "c", "TTL": "1h"}"#);
    dev.put("/v1/agent/check/pass/c", "");
    crate::eventually("the check is passing in the catalog", || {
        let checks = dev.json("/v1/health/state/passing").to_string();
        if checks.contains("\"c\"") { Ok(()) } else { Err(checks) }
    });
    assert_eq!(make(&["-node-check=c"])["NodeChecks"], serde_json::json!(["c"]));

    for (flags, said) in [
        (
            &["-ttl=5"][..],
            "invalid value \"5\" for flag -ttl: time: missing unit in duration \"5\"",
        ),
        (&["-behavior=x"], "invalid value \"x\" for flag -behavior: use release or delete"),
        (&["-no-checks", "-node-check=c"], "either -no-checks or -node-check"),
        (&["-ttl=1s"], "must be between [10s=24h0m0s]"),
        (&["-node=none"], "Missing node registration"),
        (&["-format=xml"], "Invalid format: xml"),
        (&["extra"], "Unexpected extra arguments"),
    ] {
        let (code, _, err) = run(&dev, &["session", "create"], flags);
        assert_eq!((code, err.lines().count()), (1, 1), "{err}");
        assert!(err.contains(said), "{err}");
    }
    for verb in ["info", "renew", "destroy"] {
        let (code, _, err) = run(&dev, &["session", verb], &[]);
        assert_eq!((code, err.as_str()), (1, "Error! Missing ID argument\n"));
    }
}
