//! What the log, and the clients that follow it, must not learn.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use serde_json::json;
use support::{Muster, Network, eventually};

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

#[test]
fn query_and_body_of_a_check_stay_in_its_output_and_the_timeline() {
    let dir = tempfile::tempdir().expect("a directory");
    let ip = Network::new().ip(1);
    let dev = Muster::dev(dir.path(), &ip, &["-node=n", "-log-level=trace"]);
    dev.wait_for_leader();
    let service = TcpListener::bind((&*ip, 0)).expect("a port");
    let url = format!("http://{}/health?apikey=s3cret", service.local_addr().expect("an address"));

    let check = json!({"CheckID": "c", "HTTP": url, "Interval": "1s", "Status": "passing"});
    dev.put("/v1/agent/service/register", json!({"Name": "web", "Check": check}).to_string());
    dev.put(
        "/v1/agent/check/register",
        json!({"Name": "alias", "AliasService": "web", "Status": "passing"}).to_string(),
    );
    let (mut probe, _) = service.accept().expect("a probe");
    BufReader::new(&probe).lines().find(|line| line.as_ref().expect("a header").is_empty());
    probe.write_all(b"HTTP/1.1 503 Busy\r\nContent-Length: 9\r\n\r\ndb=s3cret").expect("sent");

    dev.wait_for_log("check=c service=web output=\"503 Busy\"");
    eventually("the timeline has the output", || {
        let events = dev.get("/v1/catalog/history?service=web").text();
        if events.contains("db=s3cret") { Ok(()) } else { Err(events) }
    });
    let log = dev.wait_for_log("check is now critical: check=alias");
    assert!(!log.contains("s3cret"), "{log}");
}
