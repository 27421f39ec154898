//! What the log, and the clients that follow it, must not learn.

use serde_json::json;
use support::{Muster, Network};

#[test]
fn passwords_of_invalid_urls_are_in_no_output() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_leader();
    let url = "http://mon:pa#s3cret@127.0.0.1:1/";

    dev.put(
        "/v1/agent/check/register",
        json!({"Name": "c", "HTTP": url, "Interval": "1s"}).to_string(),
    );
    dev.wait_for_log("check is now critical");
    let output = dev.json("/v1/agent/checks")["c"]["Output"].to_string();
    assert!(output.contains("http://mon:***@127.0.0.1:1/"), "{output}");

    let flags = ["-name=web", &format!("-check-http={url}")];
    let (code, _, error) = dev.command(&["services", "register"], &flags);
    assert!(code == 1 && error.contains("mon:***@"), "{error}");
}
