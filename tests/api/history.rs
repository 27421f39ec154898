//! `/v1/operator/history`: the settings of the history.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use serde_json::json;
use support::{Muster, Network, eventually, http};

#[test]
fn each_namespace_has_its_own_settings_and_wrong_ones_change_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_leader();
    dev.wait_for_node("n");
    dev.put("/v1/namespace", r#"{"Name": "dev"}"#);
    dev.put("/v1/operator/history/kv?ns=dev", r#"{"Mode": "forbidden", "MaxBytes": 65536}"#);
    let settings = |query: &str| {
        let kv = &dev.json(&format!("/v1/operator/history{query}"))[0];
        json!([kv["Topic"], kv["Mode"], kv["MaxAge"], kv["MaxBytes"]])
    };
    for (topic, body, reason) in [
        ("keys", "{}", "must be kv, catalog or znodes"),
        ("kv", r#"{"Mode": "yes"}"#, "must be on, off or forbidden"),
        ("kv", r#"{"Mode": "on", "MaxAge": "-1h"}"#, "between 10s and 8760h"),
        ("kv", r#"{"Mode": "on", "MaxBytes": 100}"#, "between 64 KiB and 8 GiB"),
        ("kv", r#"{"Age": "1h"}"#, "unknown field"),
    ] {
        let path = format!("/v1/operator/history/{topic}");
        let answer = http(&dev.address(), "PUT", &path, body.as_bytes()).expect("an answer");
        assert!(answer.status == 400 && answer.text().contains(reason), "{}", answer.text());
    }
    assert_eq!(settings(""), json!(["kv", "off", "1h0m0s", 256 << 20]));
    assert_eq!(settings("?ns=dev"), json!(["kv", "forbidden", "1h0m0s", 65_536]));
    let listed = dev.json("/v1/operator/history?ns=dev")[0].to_string();
    dev.put("/v1/operator/history/kv", listed);
    assert_eq!(settings(""), settings("?ns=dev"), "a response can be sent back");
}

#[test]
fn readers_without_a_past_keep_two_minutes_until_another_one_or_an_operator_wants_more() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_leader();
    dev.wait_for_node("n");

    // Each row has a namespace of its own. A step is the query of a stream, or the settings of an operator.
    for (row, (steps, wanted)) in [
        (&["&recent", "&recent&stale"][..], "on 2m0s"),
        (&["&recent", ""], "on 1h0m0s"),
        (&["&recent", "&stale"], "on 1h0m0s"),
        (&["", "&recent"], "on 1h0m0s"),
        (&[r#"{"MaxAge": "5m"}"#, "&recent", ""], "on 5m0s"),
        (&["&recent", r#"{"MaxAge": "2m"}"#, ""], "on 2m0s"),
        (&["&recent", r#"{"Mode": "off"}"#], "off 1h0m0s"),
    ]
    .into_iter()
    .enumerate()
    {
        dev.put("/v1/namespace", json!({"Name": format!("n{row}")}).to_string());
        for step in steps {
            if step.starts_with('{') {
                dev.put(&format!("/v1/operator/history/kv?ns=n{row}"), step);
            } else {
                open_stream(&dev, &format!("/v1/stream?topic=kv&ns=n{row}{step}"));
            }
        }
        eventually(wanted, || {
            let kv = &dev.json(&format!("/v1/operator/history?ns=n{row}"))[0];
            let found = format!("{} {}", kv["Mode"], kv["MaxAge"]).replace('"', "");
            if found == wanted { Ok(()) } else { Err(format!("{steps:?}: {found}")) }
        });
    }
}

/// Returns when the stream has begun, and closes it.
fn open_stream(agent: &Muster, path: &str) {
    let mut socket = TcpStream::connect(agent.address()).expect("a connection");
    write!(socket, "GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("sent");

    let mut status = String::new();
    BufReader::new(socket).read_line(&mut status).expect("a response");
    assert_eq!(status.trim_end(), "HTTP/1.1 200 OK", "{path}");
}
