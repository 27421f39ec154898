//! `muster services register -lease` as a process.

use std::path::Path;
use std::time::Duration;

use support::PATIENCE;
use support::process::BackgroundProcess;
use support::processor_waits;

use crate::{Muster, dev, eventually, run};

/// Starts `services register -lease`, and writes its stderr to the file `errors`.
fn register(dev: &Muster, errors: &Path) -> BackgroundProcess {
    let address = format!("-http-addr={}", dev.address());
    let service = ["-name=db", "-node=db1", "-address=10.0.0.9", "-lease=3s"];
    let args = [&["services", "register", &address], &service[..]].concat();
    BackgroundProcess::with_stderr_file(&args, errors)
}

#[track_caller]
fn wait_for_db(dev: &Muster, there: bool) {
    eventually(&format!("db is there: {there}"), || {
        let found = dev.json("/v1/catalog/service/db");
        let is_there = found.as_array().is_some_and(|list| !list.is_empty());
        if is_there == there { Ok(()) } else { Err(found.to_string()) }
    });
}

#[test]
fn a_service_is_registered_while_the_command_runs() {
    let (dir, dev) = dev();
    let errors = dir.path().join("errors");
    let command = register(&dev, &errors);
    wait_for_db(&dev, true);

    // The lease lasts 3 s. If it ended, the command would say so and register the service again.
    let said = || std::fs::read_to_string(&errors).expect("the errors");
    processor_waits::repeat_after_stalls(|| {
        let before = said().len();
        std::thread::sleep(Duration::from_secs(8));
        let new = said().split_off(before);
        if new.is_empty() { Ok(()) } else { Err(new) }
    });
    wait_for_db(&dev, true);

    // Deregistering the service ends the lease, and the command must then create a new one.
    let gone = r#"{"Node": "db1", "ServiceID": "db"}"#;
    assert_eq!(dev.put("/v1/catalog/deregister", gone), "true");
    wait_for_db(&dev, true);
    assert!(said().contains("has ended; registering db again"), "{}", said());

    command.signal(libc::SIGTERM);
    let (code, out, _) = command.end(PATIENCE);
    assert!(code == 0 && out.starts_with("Registered service: db, lease "), "{code} {out}");
    assert_eq!(dev.json("/v1/catalog/service/db"), serde_json::json!([]), "removed at once");

    let command = register(&dev, &errors);
    wait_for_db(&dev, true);
    command.signal(libc::SIGKILL);
    wait_for_db(&dev, false);
}

#[test]
fn mistakes_are_explained() {
    let (_dir, dev) = dev();
    for (args, said) in [
        (&["-name=db", "-lease=30s"][..], "-lease needs -address"),
        (&["-name=db", "-address=10.0.0.9", "-lease=30"], "Invalid lease"),
        (&["-name=db", "-address=10.0.0.9", "-lease=30s", "-node=n"], "has an agent"),
        (&["-name=db", "-node=db1"], "-node needs -lease"),
    ] {
        let (code, _, error) = run(&dev, &["services", "register"], args);
        assert!(code == 1 && error.contains(said), "{args:?}: {error}");
    }
}
