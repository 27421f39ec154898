//! Locks in another datacenter.

use std::fs;

use serde_json::json;
use support::eventually;
use support::process::signal;

use super::Federation;

#[test]
fn job_ends_before_its_lock_in_a_silent_datacenter_can_pass_on() {
    let both = Federation::start(&[1, 1]);
    let far = &both.servers[1][0];
    let lock = |rest: &[&str]| both.client.command(&["lock", "-datacenter=dc2"], rest);
    eventually("dc2 takes sessions of other datacenters", || match lock(&["p", "echo ran"]) {
        (0, out, _) if out == "ran\n" => Ok(()),
        other => Err(format!("{other:?}")),
    });
    assert_eq!(lock(&["-n=2", "s", "echo ran"]).1, "ran\n");

    // Within one datacenter, an unknown node is still a mistake.
    let local =
        far.http("PUT", "/v1/session/create", r#"{"Node": "n3", "TTL": "15s", "Checks": []}"#);
    assert!(local.text().contains("Missing node registration"), "{}", local.text());

    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("job");
    let script = format!("echo $$ >{}; exec sleep 100", file.display());
    let _command = both.client.start_command(&["lock", "-datacenter=dc2"], &["p", &script]);
    let job: u32 = eventually("the job runs", || {
        fs::read_to_string(&file).unwrap_or_default().trim().parse().map_err(|_| String::new())
    });
    let session = far.json("/v1/session/list")[0].clone();
    assert_eq!((&session["Node"], &session["NodeChecks"]), (&json!("n3"), &json!([])));
    assert_eq!(
        far.command(&["lock"], &["-timeout=100ms", "-busy-exit-code=75", "p", "true"]).0,
        75
    );

    // All requests for dc2 go through this server, so they now get no response.
    both.servers[0][0].signal(libc::SIGSTOP);
    eventually("the job ends", || if signal(job, 0) { Err("it runs".into()) } else { Ok(()) });
    assert_eq!(far.json("/v1/kv/p/.lock")[0]["Session"], session["ID"]);
}
