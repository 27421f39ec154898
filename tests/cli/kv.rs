//! `kv`: output and exit codes.

use std::io::Write as _;
use std::process::{Command, Stdio};

use support::process::program;

use crate::{Muster, dev, run};

#[track_caller]
fn done(dev: &Muster, verb: &str, rest: &[&str]) -> String {
    let (code, out, err) = run(dev, &["kv", verb], rest);
    let is_quiet = err.lines().all(|line| line.contains("To take this back: muster undo"));
    assert!(code == 0 && is_quiet, "{verb} {rest:?}: {code} {err}");
    out
}

#[track_caller]
fn refused(dev: &Muster, verb: &str, rest: &[&str]) -> String {
    let (code, out, err) = run(dev, &["kv", verb], rest);
    assert_eq!((code, out.as_str()), (1, ""), "{verb} {rest:?}");
    err.trim_end().to_owned()
}

#[test]
fn values_are_read_from_arguments_files_and_stdin() {
    let (dir, dev) = dev();
    let file = dir.path().join("value");
    std::fs::write(&file, b"a\0b\xff").expect("written");
    let at_file = format!("@{}", file.display());
    assert_eq!(done(&dev, "put", &["f", &at_file]), "Success! Data written to: f\n");
    assert_eq!(dev.get("/v1/kv/f?raw").body, b"a\0b\xff");
    assert_eq!(done(&dev, "get", &["-base64", "f"]), "YQBi/w==\n");
    // Accept line breaks in base64, because `base64` and `openssl` wrap their output.
    done(&dev, "put", &["-base64", "b", "aG\r\nk=\n"]);
    assert_eq!(done(&dev, "get", &["b"]), "hi\n");
    done(&dev, "put", &["empty"]);
    assert_eq!(done(&dev, "get", &["empty"]), "\n");
    done(&dev, "put", &["dash", "-x"]);
    assert_eq!(done(&dev, "get", &["/dash"]), "-x\n", "a leading slash is dropped");
    assert_eq!(done(&dev, "get", &["-stale", "-datacenter=dc1", "dash"]), "-x\n");

    let mut child = Command::new(program())
        .args(["kv", "put", &format!("-http-addr={}", dev.address()), "in", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .expect("the program runs");
    child.stdin.take().expect("a pipe").write_all(b"from stdin").expect("written");
    assert!(child.wait().expect("its end").success());
    assert_eq!(done(&dev, "get", &["in"]), "from stdin\n");

    assert!(
        refused(&dev, "put", &["x", "@/none/file"]).starts_with("Error! Failed to read file: ")
    );
    assert!(
        refused(&dev, "put", &["-base64", "x", "!"]).starts_with("Error! Cannot base 64 decode")
    );
    let slash = "Error! Failed writing data: Invalid key. Key must not begin with a '/': /x";
    assert_eq!(refused(&dev, "put", &["/x", "v"]), slash);
    assert_eq!(refused(&dev, "put", &[]), "Error! Missing KEY argument");
    let many = refused(&dev, "put", &["a", "b", "c"]);
    assert_eq!(many, "Error! Too many arguments (expected 1 or 2, got 3)");
    let many = refused(&dev, "get", &["a", "b"]);
    assert_eq!(many, "Too many arguments (expected 1, got 2)");
    assert_eq!(refused(&dev, "get", &[]), "Error! Missing KEY argument");
    let elsewhere = refused(&dev, "get", &["-datacenter=mars", "dash"]);
    let said = "Error querying Consul agent: Unexpected response code: 500 (No path to datacenter)";
    assert_eq!(elsewhere, said);
}

#[test]
fn lists_show_keys_values_or_all_fields() {
    let (_dir, dev) = dev();
    for (key, value) in [("a/b/c", "1"), ("a/b/d", "2"), ("a/e", "3"), ("z", "4")] {
        done(&dev, "put", &["-flags=18446744073709551615", key, value]);
    }
    assert_eq!(done(&dev, "get", &["-keys"]), "a/\nz\n");
    assert_eq!(done(&dev, "get", &["-keys", "a/"]), "a/b/\na/e\n");
    assert_eq!(done(&dev, "get", &["-keys", "-recurse", "a/"]), "a/b/c\na/b/d\na/e\n");
    assert_eq!(done(&dev, "get", &["-keys", "-separator=", "a/b"]), "a/b/c\na/b/d\n");
    assert_eq!(done(&dev, "get", &["-keys", "-separator=/b", "a"]), "a/b\na/e\n");
    assert_eq!(done(&dev, "get", &["-keys", "none"]), "");
    assert_eq!(done(&dev, "get", &["-recurse", "a/b"]), "a/b/c:1\na/b/d:2\n");
    assert_eq!(done(&dev, "get", &["-recurse", "-base64", "z"]), "z:NA==\n");
    let index = |key: &str| dev.json(&format!("/v1/kv/{key}"))[0]["ModifyIndex"].to_string();
    let table = |key: &str, value: &str| {
        let index = index(key);
        format!(
            "CreateIndex      {index}\nFlags            18446744073709551615\nKey              {key}\n\
             LockIndex        0\nModifyIndex      {index}\nSession          -\n\
             Value            {value}\n"
        )
    };
    assert_eq!(done(&dev, "get", &["-detailed", "z"]), table("z", "4"));
    done(&dev, "put", &["-flags=18446744073709551615", "none"]);
    let empty = table("none", "").replace("Value            ", "Value");
    assert_eq!(done(&dev, "get", &["-detailed", "none"]), empty);
    let both = format!("{}\n{}", table("a/b/c", "MQ=="), table("a/b/d", "Mg=="));
    assert_eq!(done(&dev, "get", &["-detailed", "-base64", "-recurse", "a/b"]), both);
}

#[test]
fn writes_can_depend_on_indexes_and_sessions() {
    let (_dir, dev) = dev();
    done(&dev, "put", &["-cas", "-modify-index=0", "k", "1"]);
    let there = refused(&dev, "put", &["-cas", "k", "2"]);
    let said = "Error! Did not write to k: CAS performed with index=0 and key already exists.";
    assert_eq!(there, said);
    let stale = refused(&dev, "put", &["-cas", "-modify-index=1", "k", "2"]);
    assert_eq!(stale, "Error! Did not write to k: CAS failed");
    let index = format!("-modify-index={}", dev.json("/v1/kv/k")[0]["ModifyIndex"]);
    done(&dev, "put", &["-cas", &index, "k", "2"]);

    let session = run(&dev, &["session", "create"], &[]).1;
    let session = format!("-session={}", session.trim());
    let missing = "Error! Missing -session (required with -acquire and -release)";
    assert_eq!(refused(&dev, "put", &["-acquire", "l"]), missing);
    let taken = done(&dev, "put", &["-acquire", &session, "l", "me"]);
    assert_eq!(taken, "Success! Lock acquired on: l\n");
    let other = run(&dev, &["session", "create"], &[]).1;
    let other = format!("-session={}", other.trim());
    assert_eq!(refused(&dev, "put", &["-acquire", &other, "l"]), "Error! Did not acquire lock");
    assert_eq!(refused(&dev, "put", &["-release", &other, "l"]), "Error! Did not release lock");
    let given = done(&dev, "put", &["-release", &session, "l", "me"]);
    assert_eq!(given, "Success! Lock released on: l\n");
    let unknown = refused(&dev, "put", &["-acquire", "-session=none", "l"]);
    assert!(unknown.starts_with("Error! Failed writing data: Unexpected response code: 500"));
    assert!(unknown.contains("invalid session"), "{unknown}");

    let deleted = |rest: &[&str]| refused(&dev, "delete", rest);
    let nothing =
        "Cannot delete a key that does not exist. Provide a -modify-index greater than 0.";
    assert_eq!(deleted(&["-cas", "k"]), nothing);
    assert_eq!(deleted(&["-modify-index=3", "k"]), "Cannot specify -modify-index without -cas!");
    let both = deleted(&["-cas", "-modify-index=3", "-recurse", "k"]);
    assert_eq!(both, "Cannot specify both -cas and -recurse!");
    let stale = deleted(&["-cas", "-modify-index=1", "k"]);
    assert_eq!(stale, "Error! Did not delete key k: CAS failed");
    let index = format!("-modify-index={}", dev.json("/v1/kv/k")[0]["ModifyIndex"]);
    assert_eq!(done(&dev, "delete", &["-cas", &index, "k"]), "Success! Deleted key: k\n");
    assert_eq!(deleted(&[]), "Error! Missing KEY argument");
    let tree = done(&dev, "delete", &["-recurse", "l"]);
    assert_eq!(tree, "Success! Deleted keys with prefix: l\n");
}

/// Runs a command on a pseudo-terminal, and returns everything that it shows, including stderr.
fn on_terminal(command: &str) -> String {
    let shown = Command::new("script")
        .args(["-qec", &format!("{} {command}", program()), "/dev/null"])
        .env("TERM", "xterm")
        .stdin(Stdio::null())
        .output()
        .expect("script (of util-linux) runs");
    String::from_utf8_lossy(&shown.stdout).into_owned()
}

#[test]
fn a_tree_is_exported_and_imported_as_json() {
    let (dir, dev) = dev();
    done(&dev, "put", &["-flags=7", "app/a", "1"]);
    done(&dev, "put", &["app/dir/"]);
    let exported = done(&dev, "export", &["/app"]);
    let file = dir.path().join("tree.json");
    std::fs::write(&file, &exported).expect("written");
    done(&dev, "delete", &["-recurse", "app"]);
    let at_file = format!("@{}", file.display());
    assert_eq!(done(&dev, "import", &[&at_file]), "Imported: app/a\nImported: app/dir/\n");
    assert_eq!(done(&dev, "export", &["app"]), exported);
    // The progress bar appears only on a terminal, so it was not in the output above.
    let shown = on_terminal(&format!("kv import -http-addr={} {at_file}", dev.address()));
    assert!(shown.contains("importing ") && shown.contains("Imported: app/dir/"), "{shown:?}");
    let shown = on_terminal(&format!("kv export -http-addr={} app", dev.address()));
    assert!(shown.contains("exporting ") && shown.contains("\"app/dir/\""), "{shown:?}");
    let below = done(&dev, "import", &["-prefix=/copy/", &exported]);
    assert_eq!(below, "Imported: copy/app/a\nImported: copy/app/dir/\n");
    // An import file written by hand, with a slash at the start of a key and line breaks in a
    // value.
    let by_hand = r#"[{"key": "/app/limit", "value": "Mj\nUw\n"}]"#;
    assert_eq!(done(&dev, "import", &[by_hand]), "Imported: app/limit\n");
    assert_eq!(done(&dev, "get", &["/app/limit"]), "250\n");
    // The same import file as saved by PowerShell's `>`: UTF-16 with a byte order mark.
    let wide: Vec<u8> =
        format!("\u{feff}{by_hand}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&file, wide).expect("written");
    assert_eq!(done(&dev, "import", &[&at_file]), "Imported: app/limit\n");
    let unmarked: Vec<u8> = by_hand.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (bytes, cause) in [
        (
            &b"[\n{\"key\": \"\xc9\xcc\", \"value\": \"\"}]"[..],
            "line 2: the byte 0xC9 is not UTF-8; save",
        ),
        (&unmarked[..], "UTF-16 without a byte order mark; save"),
    ] {
        std::fs::write(&file, bytes).expect("written");
        let error = refused(&dev, "import", &[&at_file]);
        assert!(error.contains(cause), "{error}");
    }
    assert_eq!(refused(&dev, "import", &[]), "Error! Missing DATA argument");
    assert_eq!(refused(&dev, "import", &[""]), "Error! Empty DATA argument");
    let many = refused(&dev, "import", &["a", "b"]);
    assert_eq!(many, "Error! Too many arguments (expected 1, got 2)");
    assert!(refused(&dev, "import", &["{"]).starts_with("Cannot unmarshal data: "));
    let broken = refused(&dev, "import", &[r#"[{"key": "k", "value": "!"}]"#]);
    assert!(broken.starts_with("Error base 64 decoding value for key k: "), "{broken}");
}

#[test]
fn an_export_has_the_exact_keys() {
    use base64::Engine as _;
    let (_dir, dev) = dev();
    let keys: [&[u8]; 8] = [
        b"/",
        b"/\xff",
        b"/lead/k",
        b"lead/k",
        b"b/\xff\xfe",
        b"b/\xfe\xff",
        b"b/\0\xe2\x80",
        "b/\u{fffd}\u{fffd}".as_bytes(),
    ];
    let send = |verb: &str, key: &[u8]| {
        let key = base64::engine::general_purpose::STANDARD.encode(key);
        let txn = serde_json::json!([{"KV": {"Verb": verb, "KeyBase64": key, "Value": key}}]);
        dev.put("/v1/txn", txn.to_string()).contains(&key)
    };
    for key in keys {
        send("set", key);
    }
    let exported = done(&dev, "export", &[]);
    done(&dev, "delete", &["-recurse"]);
    let said = refused(&dev, "import", &[&exported.replace("\"b/", "\"c/")]);
    assert!(said.contains("key_base64 does not match the key c/"), "{said}");
    assert_eq!(done(&dev, "import", &[&exported]).lines().count(), keys.len());
    assert!(keys.iter().all(|key| send("get", key)));
    assert_eq!(dev.get("/v1/kv/b/%FF%FE?raw").body, b"b/\xff\xfe");
}

/// Keys with segments that are empty, `.` or `..`, together with the keys that result from
/// normalising such paths.
const ODD: [&str; 9] = [".", "..", "/lead", "a/../x", "a//b", "a//c/", "a/b", "lead", "x"];

#[test]
fn keys_that_differ_only_in_slashes_are_not_confused() {
    let (_dir, dev) = dev();
    let keys = |dev: &Muster| done(dev, "get", &["-keys", "-recurse"]);
    let list = |each: &dyn Fn(&str) -> String| ODD.map(each).concat();
    let plain = |each: &dyn Fn(&str) -> String| {
        list(&|key| if key.starts_with('/') { String::new() } else { each(key) })
    };
    let pairs: Vec<_> = ODD
        .iter()
        .filter(|key| !key.starts_with('/'))
        .map(|key| serde_json::json!({"key": key, "value": "eA=="}))
        .collect();
    let imported = done(&dev, "import", &[&serde_json::json!(pairs).to_string()]);
    assert_eq!(imported, plain(&|key| format!("Imported: {key}\n")));

    // Exported keys can be imported again.
    let exported = done(&dev, "export", &[]);
    done(&dev, "delete", &["-recurse"]);
    assert_eq!(keys(&dev), "");
    done(&dev, "import", &[&exported]);
    assert_eq!(done(&dev, "export", &[]), exported);
    assert_eq!(keys(&dev), plain(&|key| format!("{key}\n")));

    // A key that begins with a slash can be written only over HTTP. No command may confuse it with
    // another key.
    dev.put("/v1/kv/%2Flead", "x");
    assert_eq!(keys(&dev), list(&|key| format!("{key}\n")));
    let said = refused(&dev, "import", &["-prefix=copy", &done(&dev, "export", &[])]);
    assert!(said.contains("/lead and lead are both in the list"), "{said}");

    // Commands remove one leading slash from a key in their arguments.
    for key in ODD {
        let argument = format!("/{key}");
        if !key.starts_with('/') {
            done(&dev, "put", &[key, key]);
            assert_eq!(done(&dev, "get", &[&argument]), format!("{key}\n"));
        }
        let (code, out, _) = run(&dev, &["watch"], &["-type=key", &format!("-key={argument}")]);
        let watched: serde_json::Value = serde_json::from_str(&out).expect("JSON");
        assert_eq!((code, watched["Key"].as_str()), (0, Some(key)));
    }
    let left_after = |delete: &[&str]| {
        done(&dev, "delete", delete);
        let left = keys(&dev);
        ODD.into_iter().filter(|key| !left.lines().any(|line| line == *key)).collect::<Vec<_>>()
    };
    assert_eq!(left_after(&["-recurse", "none/../"]), [""; 0]);
    assert_eq!(left_after(&["a//b"]), ["a//b"]);
    assert_eq!(left_after(&["-recurse", "a//"]), ["a//b", "a//c/"]);
    assert_eq!(left_after(&[".."]), ["..", "a//b", "a//c/"]);
}

#[test]
fn redirects_are_not_followed_for_writes() {
    use std::io::{Read as _, Write as _};
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = format!("-http-addr={}", listener.local_addr().expect("its address"));
    let requests = support::thread(move || {
        let mut stream = listener.accept().expect("a connection").0;
        let mut request = [0; 4096];
        let length = stream.read(&mut request).expect("a request");
        let moved =
            "HTTP/1.1 301 Moved Permanently\r\nLocation: /v1/kv/b\r\nContent-Length: 0\r\n\r\n";
        stream.write_all(moved.as_bytes()).expect("an answer");
        let more = stream.read(&mut request).expect("the end of the connection");
        (length > 0, more)
    });
    let (code, out, err) = crate::cli(&["kv", "delete", &address, "a"]);
    let said = "Error deleting key a: Unexpected response code: 301 (redirected to /v1/kv/b, which \
                is not followed)\n";
    assert_eq!((code, out.as_str(), err.as_str()), (1, "", said));
    assert_eq!(requests.join().expect("no panic"), (true, 0));
}

#[test]
fn another_namespace_is_refused() {
    let (_dir, dev) = dev();
    for flag in ["-namespace=x", "-partition=x"] {
        let err = refused(&dev, "put", &[flag, "k", "v"]);
        assert!(err.contains("code: 400 (Invalid query parameter: "), "{err}");
    }
    let address = format!("-http-addr={}", dev.address());
    let (code, _, err) =
        support::process::cli_with(&[("CONSUL_NAMESPACE", "x")], &["kv", "put", &address, "k"]);
    assert!(code == 1 && err.contains("Enterprise feature"), "{err}");
    assert_eq!(dev.get("/v1/kv/k").status, 404);
    done(&dev, "put", &["-namespace=default", "-partition=default", "k", "v"]);
}

#[test]
fn an_answer_of_the_agent_can_be_imported() {
    let (_dir, dev) = dev();
    done(&dev, "put", &["-flags=7", "app/a", "1"]);
    done(&dev, "put", &["app/b"]);
    let answer = dev.get("/v1/kv/app/?recurse").text();
    let imported = done(&dev, "import", &["-prefix=copy", &answer]);
    assert_eq!(imported, "Imported: copy/app/a\nImported: copy/app/b\n");
    let copy = dev.json("/v1/kv/copy/app/a");
    assert_eq!((copy[0]["Flags"].as_u64(), copy[0]["Value"].as_str()), (Some(7), Some("MQ==")));
}

#[test]
fn an_option_or_field_without_effect_writes_nothing() {
    let (_dir, dev) = dev();
    done(&dev, "put", &["k", "old"]);
    for (line, said) in [
        ("kv put -modify-index=1 k v", "-modify-index without -cas"),
        ("kv put -modify-index=0 -cas=false k v", "-modify-index without -cas"),
        ("kv put -session=a k v", "-session without -acquire or -release"),
        ("kv put -cas -session=a k v", "-session without -acquire or -release"),
        ("kv put k -token=s3cret", "options come first"),
        ("kv delete -modify-index=0 k", "-modify-index without -cas"),
        (r#"kv import [{"key":"k","val":"bmV3"}]"#, r#"unknown field "val""#),
        (r#"kv import [{"key":"k","value":"bmV3","flag":1}]"#, r#"unknown field "flag""#),
        (r#"kv import [{"key":"k"}]"#, "it has no value"),
        (r#"kv import [{"key":"k","value":"","Namespace":"dev"}]"#, "with -namespace"),
        ("appconfig publish shop/db -dry-run", "options come first"),
        ("intention create -deny -file a.json", "both -file and -deny"),
        ("acl token create -var=name:web", "-var without -templated-policy!"),
        ("acl policy delete -id=1 -name=a", "both -id and -name"),
        ("migrate -from=etcd1:8500 -from-prefix=a", "only with -from=etcd://"),
    ] {
        let words: Vec<_> = line.split(' ').collect();
        let name = words
            .iter()
            .take_while(|word| word.len() > 1 && word.bytes().all(|it| it.is_ascii_lowercase()));
        let (command, rest) = words.split_at(name.count());
        let (code, _, err) = run(&dev, command, rest);
        assert!(code == 1 && err.contains(said) && !err.contains("s3cret"), "{line}: {err}");
    }
    assert_eq!(done(&dev, "get", &["k"]), "old\n");

    done(&dev, "import", &["-namespace=default", r#"[{"key":"k","value":"","Namespace":"dev"}]"#]);
    done(&dev, "put", &["foo", "-5"]);
    done(&dev, "put", &["--", "foo", "-token=x"]);
}

#[test]
fn deleting_all_keys_needs_a_yes_on_a_terminal_only() {
    let (_dir, dev) = dev();
    for (rest, typed, is_asked, is_deleted) in [
        ("", "\n", true, false),
        ("/", "no\n", true, false),
        ("", "yes\n", true, true),
        ("-force", "", false, true),
        ("app/", "", false, true),
        ("</dev/null", "", false, true),
    ] {
        done(&dev, "put", &["app/a", "1"]);
        let command =
            format!("{} kv delete -http-addr={} -recurse {rest}", program(), dev.address());
        let mut terminal = Command::new("script")
            .args(["--quiet", "--return", "--command", &command, "/dev/null"])
            .env("SHELL", "/bin/sh")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("script runs");
        terminal.stdin.take().expect("piped").write_all(typed.as_bytes()).expect("typed");
        let output = terminal.wait_with_output().expect("it ends");
        let screen = String::from_utf8_lossy(&output.stdout);
        let is_gone = done(&dev, "get", &["-keys"]).is_empty();
        assert_eq!(
            (screen.contains("Delete ALL keys?"), output.status.success(), is_gone),
            (is_asked, is_deleted, is_deleted),
            "{rest} {typed}: {screen}"
        );
    }
}
