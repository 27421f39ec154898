//! Tests commands with input that is too large or of the wrong kind.

use std::fs::{self, File};
use std::path::Path;

use serde_json::json;
use support::PATIENCE;
use support::http::exchange;
use support::process::cli;

use crate::{dev, dev_with, run};

/// Made by `consul snapshot save` of Consul 1.8.7.
const CONSUL_SNAPSHOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/consul.snap");

/// Creates a sparse file of zeros, and returns its path.
fn zeros(dir: &Path, bytes: u64) -> String {
    let path = dir.join(bytes.to_string());
    File::create(&path).and_then(|file| file.set_len(bytes)).expect("a file");
    path.display().to_string()
}

#[test]
fn huge_files_are_refused() {
    let (dir, dev) = dev();
    let (huge, large) = (zeros(dir.path(), 3 << 30), zeros(dir.path(), 3 << 20));
    let (at_huge, at_large) = (format!("@{huge}"), format!("@{large}"));
    let entry = dir.path().join("entry");
    fs::write(&entry, format!("[\"{}\"]", "A".repeat(17 << 20))).expect("written");
    let at_entry = format!("@{}", entry.display());
    let (too_large, two_lines) = ("too large", dir.path().join("token"));
    fs::write(&two_lines, "a\nb").expect("written");
    let two_lines = two_lines.display().to_string();
    for (words, rest, said) in [
        (&["kv", "put"][..], &["k", at_huge.as_str()][..], too_large),
        (&["kv", "put"], &["k", &at_large], too_large),
        (&["kv", "get"], &["-token-file", &huge, "k"], too_large),
        (&["kv", "get"], &["-token-file", &two_lines, "k"], "the token contains a line break"),
        (&["kv", "import"], &[&at_huge], "it is not a list of keys"),
        (&["kv", "import"], &[&at_entry], too_large),
        (&["query", "put"], &[&at_huge], too_large),
        (&["config", "write"], &[&huge], too_large),
        (&["snapshot", "restore"], &[&huge], "is not a Muster snapshot"),
    ] {
        let (code, _, err) = run(&dev, words, rest);
        assert!(code == 1 && err.contains(said), "{words:?} {rest:?}: {err}");
    }
}

#[test]
fn restore_is_refused_before_the_upload_ends() {
    let (_dir, dev) = dev();
    let head = "PUT /v1/snapshot HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\
                Content-Length: 3000000000\r\n\r\n";
    let request = [head.as_bytes(), &vec![0; 64 << 10]].concat();
    let answer = exchange(&dev.address(), &request, PATIENCE).expect("a response");
    let answer = String::from_utf8_lossy(&answer);
    assert!(answer.contains("failed to decompress snapshot"), "{answer}");
}

#[test]
fn snapshot_of_consul_is_not_called_damaged() {
    let (_dir, dev) = dev();
    let answer = dev.http("PUT", "/v1/snapshot", fs::read(CONSUL_SNAPSHOT).expect("the file"));
    for said in [
        cli(&["snapshot", "inspect", CONSUL_SNAPSHOT]).2,
        run(&dev, &["snapshot", "restore"], &[CONSUL_SNAPSHOT]).2,
        answer.text(),
    ] {
        assert!(said.contains("a snapshot of Consul") && !said.contains("damaged"), "{said}");
        assert!(said.contains("muster migrate -from="), "{said}");
    }
}

#[test]
fn import_writes_all_keys_or_none() {
    let (dir, dev) = dev_with(&["-hcl=limits { kv_max_value_size = 1000 }"]);
    let import = |key: &str, value: &str| {
        let empty = |key: &str| json!({"key": key, "value": ""});
        let mut entries: Vec<_> = (0..70).map(|n| empty(&format!("a{n}"))).collect();
        entries.extend([json!({"key": key, "flags": 7, "value": value}), empty("z")]);
        let file = dir.path().join("keys.json");
        fs::write(&file, json!(entries).to_string()).expect("written");
        run(&dev, &["kv", "import"], &[&format!("@{}", file.display())])
    };
    let (large, long) = ("AAAA".repeat(400), "k".repeat(70_000));
    for (key, value, said) in
        [("b", &*large, "too large"), ("b\tc", &*large, "too large"), (&*long, "", "exceeds 65536")]
    {
        let (code, out, err) = import(key, value);
        assert_eq!((code, out.as_str()), (1, ""), "{err}");
        assert!(err.contains(said) && err.ends_with("nothing was imported\n"), "{err}");
        assert_eq!(dev.json("/v1/kv/?keys"), json!([]));
    }
    let (code, out, err) = import("b\tc", "eA==");
    assert_eq!((code, out.lines().count()), (0, 72), "{err}");
    let entry = &dev.json("/v1/kv/b?recurse")[0];
    assert_eq!(json!([entry["Key"], entry["Flags"], entry["Value"]]), json!(["b\tc", 7, "eA=="]));
}
