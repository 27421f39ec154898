//! Tests that names cannot forge lines of the log or of a command's output, control the terminal, or run in a shell.

use std::process::Command;

use serde_json::{Value, json};
use support::process::{BackgroundProcess, program};

use crate::{dev, eventually, run};

const NAME: &str = "db\x1b[2J\r\nghost\u{9b}\u{202e}";
const ESCAPED: &str = r"db\u{1b}[2J\r\nghost\u{9b}\u{202e}";
/// The catalog refuses control characters in names, but accepts this one, which reverses the text.
const CATALOG_NAME: &str = "db-ghost\u{202e}";
const ESCAPED_END: &str = r"ghost\u{202e}";

#[track_caller]
fn assert_harmless(text: &str) {
    assert!(!text.contains(['\x1b', '\r', '\u{9b}', '\u{202e}']), "{text:?}");
    assert!(!text.contains("\nghost"), "{text:?}");
}

#[test]
fn commands_escape_names_but_not_values() {
    let (_dir, dev) = dev();
    let service = json!({"Service": CATALOG_NAME, "Tags": ["a  b"]});
    let node = json!({"Node": CATALOG_NAME, "Address": "192.0.2.1", "Service": service});
    dev.put("/v1/catalog/register", node.to_string());
    dev.put("/v1/txn", json!([{"KV": {"Verb": "set", "Key": NAME}}]).to_string());
    dev.put("/v1/session/create", json!({"Name": NAME, "Checks": []}).to_string());
    assert_eq!(run(&dev, &["maint"], &["-enable", "-reason", NAME]).0, 0);
    for (words, rest) in [
        (&["catalog", "nodes"][..], &[][..]),
        (&["catalog", "services"], &[]),
        (&["catalog", "services"], &["-tags"]),
        (&["kv", "get"], &["-keys"]),
        (&["kv", "get"], &["-recurse"]),
        (&["kv", "get"], &["-recurse", "-detailed"]),
        (&["maint"], &[]),
        (&["session", "list"], &[]),
        (&["top"], &["-once"]),
        (&["kv", "put"], &[&format!("/{NAME}")]),
    ] {
        let (_, out, err) = run(&dev, words, rest);
        let text = out + &err;
        let is_of_catalog = matches!(words[0], "catalog" | "top");
        let escaped = if is_of_catalog { ESCAPED_END } else { ESCAPED };
        assert!(text.contains(escaped), "{words:?} {rest:?}: {text:?}");
        assert_harmless(&text);
    }
    assert!(run(&dev, &["catalog", "services"], &["-tags"]).1.contains(r"a \u{20}b"));

    let exported = run(&dev, &["kv", "export"], &[]).1;
    let watched = run(&dev, &["watch"], &["-type=keyprefix", "-prefix=db"]).1;
    for (text, field) in [(exported, "key"), (watched, "Key")] {
        assert_harmless(&text);
        assert_eq!(serde_json::from_str::<Value>(&text).expect("JSON")[0][field], NAME);
    }
    dev.put("/v1/kv/value", NAME);
    assert_eq!(run(&dev, &["kv", "get"], &["value"]).1, format!("{NAME}\n"));
}

#[test]
fn log_and_monitor_escape_names() {
    let (dir, dev) = dev();
    let (file, address) = (dir.path().join("monitor"), format!("-http-addr={}", dev.address()));
    let _monitor = BackgroundProcess::with_stdout_file(&["monitor", &address], &file);
    let mut number = 0;
    for log in [&file, &dev.log] {
        let text = eventually("the reason of a drain is logged", || {
            number += 1;
            let service = format!("-service=web{number}");
            dev.put(
                "/v1/agent/service/register",
                json!({"Name": format!("web{number}")}).to_string(),
            );
            assert_eq!(run(&dev, &["maint"], &["-enable", &service, "-reason", NAME]).0, 0);
            let text = std::fs::read_to_string(log).map_err(|error| error.to_string())?;
            if text.contains("ghost") { Ok(text) } else { Err(text) }
        });
        assert_harmless(&text);
    }
}

#[test]
fn advice_of_doctor_can_be_pasted_into_a_shell() {
    let (dir, dev) = dev();
    let ids = ["api 1; touch RAN", "it's  $(touch RAN)", "a\u{202e}'; touch RAN; '"];
    for id in ids {
        dev.put("/v1/agent/service/register", json!({"Name": "api", "ID": id}).to_string());
        assert_eq!(run(&dev, &["maint"], &["-enable", "-node=n", "-service", id]).0, 0);
    }

    let commands = eventually("doctor names each drain", || {
        let report = run(&dev, &["doctor"], &["api"]).1;
        let advised = report.split('`').filter_map(|part| part.strip_prefix("muster maint "));
        let advised: Vec<String> = advised.map(str::to_owned).collect();
        if advised.len() == ids.len() { Ok(advised) } else { Err(report) }
    });
    for flags in commands {
        let line = format!("\"$0\" maint -http-addr={} {flags}", dev.address());
        let mut shell = Command::new("bash");
        let done = shell.args(["-c", &line, program()]).current_dir(&dir).output().expect("bash");
        assert!(done.status.success(), "{flags}: {done:?}");
    }

    assert!(!dir.path().join("RAN").exists());
    assert_eq!(dev.json("/v1/agent/checks"), json!({}));
}
