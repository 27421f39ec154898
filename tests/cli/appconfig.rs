//! Tests `appconfig`, and the history of keys. docs/using/appconfig.md covers the usual cases.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use support::PATIENCE;
use support::process::{BackgroundProcess, program};
use tempfile::TempDir;

use crate::{Muster, Network, cli, cli_with, dev, dev_with, eventually, run};

/// Runs a command that must succeed, and returns its stdout and stderr.
#[track_caller]
pub(crate) fn done(dev: &Muster, command: &str, rest: &[&str]) -> String {
    let (code, out, err) = run(dev, &command.split(' ').collect::<Vec<_>>(), rest);
    assert_eq!(code, 0, "{command} {rest:?}: {out}{err}");
    out + &err
}

/// Runs a command that must fail, and returns its stderr.
#[track_caller]
pub(crate) fn refused(dev: &Muster, command: &str, rest: &[&str]) -> String {
    let (code, out, err) = run(dev, &command.split(' ').collect::<Vec<_>>(), rest);
    assert_eq!(code, 1, "{command} {rest:?}: {out}{err}");
    err
}

/// Publishes a file. The first one waits until the new cluster accepts files.
#[track_caller]
pub(crate) fn publish(agent: &Muster, file: &str, content: impl AsRef<[u8]>) {
    eventually("the publication", || {
        let answer = agent.http("PUT", &format!("/v1/appconfig/file/{file}"), &content);
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });
}

pub(crate) fn content(agent: &Muster, file: &str) -> String {
    agent.get(&format!("/v1/appconfig/file/{file}")).text()
}

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// Starts an agent with a master key. The first folder contains the key.
fn dev_with_master_key() -> (TempDir, TempDir, Muster) {
    let keys = tempfile::tempdir().expect("a directory");
    let path = keys.path().join("master.key");
    assert_eq!(cli(&["appconfig", "key", "create", text(&path)]).0, 0);
    let (dir, dev) = dev_with(&[&format!("-hcl=appconfig {{ master_key_file = {path:?} }}")]);
    (keys, dir, dev)
}

#[test]
fn mistakes_are_explained_and_change_nothing() {
    let (dir, dev) = dev();
    publish(&dev, "a/f.json", "{}");
    let path = dir.path().join("wrong.json");
    fs::write(&path, "{\r\n  \"a\": 1,\r\n}").expect("written");
    let (at_path, problem) = (format!("@{}", text(&path)), format!("{}:2:9: JSON", text(&path)));
    assert!(cli(&["appconfig", "check", text(&path)]).2.starts_with(&problem));
    for (command, rest, said) in [
        ("publish", &["a/f.json", &at_path][..], &*problem),
        ("grey set", &["-percent=5", "a/f.json", &at_path], &problem),
        ("publish", &["a/f.yml", text(&path)], "is a file; write @"),
        ("publish", &["a/f.yml", "-comment=late"], "-comment stands among the arguments"),
        ("publish", &["a/f.yml", "-note=late"], "-note is no content"),
        ("publish", &["-cas=7", "a/f.json", "[]"], "a/f.json has release 1, not 7"),
        ("publish", &["-cas=0", "a/f.json", "[]"], "exists already"),
        ("publish", &["a/f.json"], "has no draft"),
        ("publish", &["f.json", "[]"], "write <app>/<name>"),
        ("delete", &["a/f.json", "now"], "too many arguments"),
        ("get", &["a/none"], "does not exist"),
        ("rollback", &["a/f.json"], "no such earlier release"),
        ("rollback", &["-at=yesterday", "a"], "or an age such as 15m"),
        ("grey set", &["a/f.json", "[]"], "select the clients"),
        ("grey end", &["a/f.json"], "has no grey rule"),
    ] {
        let error = refused(&dev, &format!("appconfig {command}"), rest);
        assert!(error.contains(said), "{command} {rest:?}: {error}");
    }
    assert!(refused(&dev, "kv history", &["plain"]).contains("there is no key plain"));
    assert_eq!(dev.json("/v1/appconfig/history/a/f.json").as_array().map(Vec::len), Some(1));

    // A draft must not undo a release that its editor has not seen.
    done(&dev, "appconfig draft save", &["a/f.json", "[1]"]);
    publish(&dev, "a/f.json", "[2]");
    let error = refused(&dev, "appconfig publish", &["a/f.json"]);
    assert!(error.contains("muster appconfig publish -cas=2 a/f.json"), "{error}");
    done(&dev, "appconfig publish", &["-cas=2", "a/f.json"]);
    assert_eq!(content(&dev, "a/f.json"), "[1]");
}

/// Runs a line of the shell on a terminal, types an answer, and returns what the terminal has shown.
pub(crate) fn on_terminal(dev: &Muster, line: &str, typed: &str) -> String {
    let mut terminal = Command::new("script")
        .args(["--quiet", "--return", "--command", &line.replace("muster", program()), "/dev/null"])
        .env("SHELL", "/bin/sh")
        .env("MUSTER_HTTP_ADDR", dev.address())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("script runs");
    terminal.stdin.take().expect("piped").write_all(typed.as_bytes()).expect("typed");
    String::from_utf8_lossy(&terminal.wait_with_output().expect("it ends").stdout).into_owned()
}

#[test]
fn a_terminal_sees_the_change_and_is_asked() {
    let (_dir, dev) = dev();
    publish(&dev, "a/f", "old\n");
    publish(&dev, "a/f", "new\x1b[2J\n");
    for (typed, expected) in [("n\n", "new\x1b[2J\n"), ("y\n", "old\n")] {
        let screen = on_terminal(&dev, "muster appconfig rollback a/f", typed);
        assert!(screen.contains(r"-new\u{1b}[2J") && screen.contains("[y/N]"), "{screen}");
        assert_eq!(content(&dev, "a/f"), expected);
    }
    for (line, typed, expected) in [
        ("muster appconfig publish a/f conf/db.yml", "n\n", "old\n"),
        ("true | muster appconfig publish a/f -", "n\n", "old\n"),
        ("true | muster appconfig publish a/f -", "y\n", ""),
    ] {
        let screen = on_terminal(&dev, line, typed);
        assert!(screen.contains("Use it anyway?"), "{line}: {screen}");
        assert_eq!(content(&dev, "a/f"), expected);
    }
}

#[test]
fn edit_removes_its_copy_unless_the_text_would_be_lost() {
    let (_keys, dir, dev) = dev_with_master_key();
    publish(&dev, "a/f.yml?secret", "a: 1\n");
    let (copies, editor) = (dir.path().join("copies"), dir.path().join("editor"));
    fs::create_dir(&copies).expect("a folder");
    let (address, command) = (dev.address(), format!("sh {}", text(&editor)));
    let edit = |script: &str| {
        fs::write(&editor, script).expect("written");
        let variables =
            [("VISUAL", &*command), ("TMPDIR", text(&copies)), ("MUSTER_HTTP_ADDR", &*address)];
        let (code, out, err) = cli_with(&variables, &["appconfig", "edit", "a/f.yml"]);
        let kept = fs::read_dir(&copies).expect("a folder").next();
        (code, out + &err, kept.map(|folder| folder.expect("an entry").path()))
    };
    let draft = || dev.get("/v1/appconfig/draft/a/f.yml").text();

    assert_eq!(edit("true"), (0, "Nothing changed in a/f.yml\n".to_owned(), None));
    let (code, said, kept) = edit(r#"cp "$1" "$1~"; echo 'a: 2' >>"$1""#);
    assert!(code == 0 && said.contains("a/f.yml:2:1: duplicate key") && kept.is_none(), "{said}");
    assert_eq!(draft(), "a: 1\na: 2\n");
    // The session ends while the editor is open.
    let (code, said, kept) = edit(r#"echo 'a: 3' >"$1"; kill -HUP $PPID; exec sleep 60"#);
    assert_eq!((code, kept, draft()), (0, None, "a: 3\n".to_owned()), "{said}");

    let other_editor = format!("{} appconfig draft save a/f.yml 'a: theirs'", program());
    let (code, said, kept) = edit(&format!(r#"echo 'a: mine' >"$1"; {other_editor}"#));
    assert!(
        code == 1 && said.contains("another editor") && said.contains("NOT ENCRYPTED"),
        "{said}"
    );
    let kept = kept.expect("the text is kept");
    assert_eq!(fs::read_to_string(kept.join("f.yml")).expect("a file"), "a: mine\n");
    assert_eq!(fs::metadata(&kept).expect("a folder").permissions().mode() & 0o777, 0o700);
    assert_eq!(draft(), "a: theirs");
}

#[test]
fn marking_a_file_secret_offers_to_remove_its_plain_releases() {
    let (keys, _dir, dev) = dev_with_master_key();
    publish(&dev, "a/f", "one");
    done(&dev, "appconfig tag set", &["a", "first"]);
    publish(&dev, "a/f", "two");
    let said = done(&dev, "appconfig secret", &["a/f"]);
    assert!(
        said.contains("2 unencrypted releases") && said.contains("prune -unencrypted"),
        "{said}"
    );
    let said = done(&dev, "appconfig secret", &["-prune", "a/f"]);
    assert!(said.contains("Removed 1 release") && said.contains("unencrypted: 1\n"), "{said}");
    assert_eq!(done(&dev, "appconfig get", &["a/f"]), "two");

    let rotated = done(&dev, "appconfig key rotate", &[]);
    assert_eq!(rotated.matches(" true ").count(), 1, "{rotated}");
    let (_, list, note) = run(&dev, &["appconfig", "key", "rewrap"], &[]);
    assert_eq!(list, done(&dev, "appconfig key list", &[]));
    assert!(note.starts_with("Nothing changed: the master key "), "{note}");
    let other = keys.path().join("notes");
    fs::write(&other, "no keys here").expect("written");
    assert_eq!(cli(&["appconfig", "key", "create", text(&other)]).0, 1);
    assert_eq!(fs::read_to_string(other).expect("a file"), "no keys here");
}

#[test]
fn marking_a_file_secret_covers_its_variants_unless_one_is_named() {
    let (_keys, _dir, dev) = dev_with_master_key();
    let variants = ["", "eu", "us"];
    for variant in variants {
        publish(&dev, &format!("a/f?variant={variant}"), "password");
    }
    publish(&dev, "a/other", "open");
    let is_secret =
        |file: &str| dev.json(&format!("/v1/appconfig/history/{file}"))[0]["Secret"] == true;
    let secrets = || variants.map(|variant| is_secret(&format!("a/f?variant={variant}")));

    done(&dev, "appconfig secret", &["-variant=eu", "a/f"]);
    assert_eq!(secrets(), [false, true, false]);
    let said = done(&dev, "appconfig secret", &["a/f"]);
    assert_eq!(secrets(), [true; 3]);
    assert!(!is_secret("a/other") && !said.contains("is not secret"), "{said}");
}

#[test]
fn restored_releases_and_new_variants_of_a_secret_file_are_encrypted() {
    let (_keys, _dir, dev) = dev_with_master_key();
    publish(&dev, "a/f", "one");
    let newest = || dev.json("/v1/appconfig/history/a/f")[0].clone();
    let at = format!("-at={}", newest()["Time"].as_str().expect("a time"));
    done(&dev, "appconfig tag set", &["a", "first"]);
    done(&dev, "appconfig grey set", &["-label=a=b", "a/f", "one"]);
    for (command, rest) in [
        ("grey promote", &["-cas=3", "a/f"][..]),
        ("rollback", &["-to=1", "a/f"]),
        ("rollback", &[&at, "a"]),
        ("tag apply", &["a", "first"]),
    ] {
        publish(&dev, "a/f?secret", "two");
        done(&dev, &format!("appconfig {command}"), rest);
        assert_eq!(
            (&newest()["Secret"], &*content(&dev, "a/f")),
            (&json!(true), "one"),
            "{rest:?}"
        );
    }
    assert!(done(&dev, "appconfig prune", &["-unencrypted", "a/f"]).contains("unencrypted: 1\n"));

    let files = [("eu", None), ("", Some(true)), ("open", Some(false))].map(|(variant, secret)| {
        json!({"App": "b", "Name": "f", "Variant": variant, "Secret": secret, "Content": "x"})
    });
    dev.put("/v1/appconfig/batch", json!({"Files": files}).to_string());
    for (variant, secret) in [("eu", true), ("open", false)] {
        assert_eq!(
            dev.json(&format!("/v1/appconfig/history/b/f?variant={variant}"))[0]["Secret"],
            secret
        );
    }
}

#[test]
fn rollbacks_end_later_grey_rules_and_leave_other_clients_alone() {
    let (_dir, dev) = dev();
    publish(&dev, "a/f", "old");
    publish(&dev, "a/f", "good");
    done(&dev, "appconfig grey set", &["-app=early", "a/f", "kept"]);
    done(&dev, "appconfig tag set", &["a", "ok"]);
    let time = &dev.json("/v1/appconfig/history/a/f")[0]["Time"];
    let at = format!("-at={}", time.as_str().expect("a time"));
    for (command, rest, said) in [
        ("rollback", &["a/f"][..], "Ended rule r2"),
        ("rollback", &[&at, "a/f"], "Ended rule r3"),
        ("rollback", &[&at, "a"], "end of the grey rules r4"),
        ("tag apply", &["a", "ok"], "changed 1 file"),
    ] {
        done(&dev, "appconfig grey set", &["-app=late", "a/f", "bad"]);
        let output = done(&dev, &format!("appconfig {command}"), rest);
        assert!(output.contains(said), "{output}");
        let got = ["-app=early", "-app=late"].map(|app| done(&dev, "appconfig get", &[app, "a/f"]));
        assert_eq!(got, ["kept", "good"], "{command} {rest:?}");
    }
    publish(&dev, "a/f", "fix");
    let (code, _, err) = run(&dev, &["appconfig", "grey", "promote"], &["a/f"]);
    assert!(code == 1 && err.contains("is newer than rule r1"), "{err}");
    assert_eq!(dev.http("PUT", "/v1/appconfig/promote/a/f?rule=r1", "").status, 409);
    assert_eq!(done(&dev, "appconfig get", &["a/f"]), "fix");

    let cas = err.split(' ').find(|word| word.starts_with("-cas=")).expect("advice");
    done(&dev, "appconfig grey promote", &[cas, "a/f"]);
    assert_eq!(done(&dev, "appconfig get", &["a/f"]), "kept");
}

#[test]
fn a_script_is_warned_of_empty_content_and_of_a_path() {
    let (_dir, dev) = dev();
    publish(&dev, "a/f", "good");
    for (command, rest, warns) in [
        ("publish", &["a/f", ""][..], true),
        ("publish", &["a/f", "conf/db-prod.yml"], true),
        ("draft save", &["a/f", "db.properties"], true),
        ("publish", &["-force", "a/f", ""], false),
        ("publish", &["a/f", "url=db/shop"], false),
        ("publish", &["a/f", "10.0.0.0/8"], false),
        ("grey set", &["-percent=5", "a/f", "\n"], true),
    ] {
        let said = done(&dev, &format!("appconfig {command}"), rest);
        assert_eq!(said.contains("warning: the content"), warns, "{rest:?}: {said}");
    }
}

#[test]
fn an_import_reproduces_an_export() {
    let (_keys, dir, dev) = dev_with_master_key();
    let utf16: Vec<u8> = "\u{feff}a: 1\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let files: [(&str, &[u8]); 6] = [
        ("a/f.yml?description=Limits", &utf16),
        ("a/f.yml?variant=eu", b"a: 2"),
        ("a/f.yml/inner?format=json", b"{}"),
        ("a/.git/config?format=text", b"\x00\xff"),
        ("a/empty?format=text", b""),
        ("b/password?secret", b"hunter2"),
    ];
    files.iter().for_each(|(file, content)| publish(&dev, file, content));
    dev.put("/v1/namespace", r#"{"Name": "prod"}"#);
    let folder = dir.path().join("files");
    assert!(refused(&dev, "appconfig export", &[text(&folder)]).contains("-no-secrets=false"));
    assert!(!folder.exists());
    let open = dir.path().join("open");
    let said = done(&dev, "appconfig export", &["-no-secrets", text(&open)]);
    assert!(said.contains("Left out 1 secret file") && !open.join("b").exists(), "{said}");

    let whole = ["-no-secrets=false", text(&folder)];
    assert!(done(&dev, "appconfig export", &whole).contains("1 secret file"));
    let mode = fs::metadata(folder.join("b/password")).expect("a file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert!(refused(&dev, "appconfig export", &whole).contains("not empty"));

    let target = ["-namespace=prod", text(&folder)];
    fs::write(folder.join("b/wrong.json"), "[").expect("written");
    assert!(refused(&dev, "appconfig import", &target).contains("b/wrong.json:1:2: "));
    assert_eq!(dev.json("/v1/appconfig/apps?ns=prod"), json!([]));
    fs::remove_file(folder.join("b/wrong.json")).expect("removed");
    let said = done(&dev, "appconfig import", &target);
    assert!(said.contains("Published 6 of 6 files") && !said.contains("hunter2"), "{said}");
    for (file, content) in files {
        let (name, query) = file.split_once('?').expect("a parameter");
        let variant = if query.starts_with("variant") { query } else { "variant=" };
        let path = format!("/v1/appconfig/file/{name}?{variant}");
        assert_eq!(dev.get(&format!("{path}&ns=prod")).body, content, "{file}");
        let [old, new] = ["default", "prod"].map(|ns| dev.json(&format!("{path}&ns={ns}&meta")));
        for field in ["Format", "Description", "Secret"] {
            assert_eq!(old[field], new[field], "{file}");
        }
    }
    assert_eq!(done(&dev, "appconfig import", &target), "0 of 6 files would change\n");
}

#[test]
fn an_import_that_cannot_be_atomic_needs_consent() {
    let (dir, dev) = dev();
    publish(&dev, "other/f", "");
    let folder = dir.path().join("files");
    fs::create_dir_all(folder.join("a")).expect("a folder");
    // The list of these files has more than one page.
    for number in 0..1001 {
        fs::write(folder.join(format!("a/{number} +&%")), "").expect("written");
    }
    assert!(refused(&dev, "appconfig import", &[text(&folder)]).contains("-split takes 4 steps"));
    assert_eq!(done(&dev, "appconfig list", &["a"]), "");
    done(&dev, "appconfig import", &["-split", text(&folder)]);
    assert_eq!(done(&dev, "appconfig list", &["a"]).lines().count(), 1 + 1001);
}

#[test]
fn a_bound_prefix_is_rolled_back_to_a_time() {
    let (_dir, dev) = dev();
    publish(&dev, "other/f", "");
    done(&dev, "appconfig bind", &["web", "config/"]);
    dev.put("/v1/kv/config/a", "1\n");
    let time = &dev.json("/v1/appconfig/history/web/a")[0]["Time"];
    let at = format!("-at={}", time.as_str().expect("a time"));
    // Starting the command takes more than the millisecond in which times are counted.
    assert!(done(&dev, "kv diff", &["config/a", "2\n"]).ends_with("-1\n+2\n"));
    dev.put("/v1/kv/config/a", "2\n");
    dev.put("/v1/kv/config/b", "new");
    assert!(done(&dev, "kv diff", &["config/a"]).ends_with("-1\n+2\n"));
    assert!(done(&dev, "kv rollback", &["-dry-run", &at, "config/"]).contains("would change 2"));
    assert_eq!(dev.get("/v1/kv/config/a?raw").text(), "2\n");
    done(&dev, "kv rollback", &[&at, "config/"]);
    assert_eq!(done(&dev, "kv get", &["-recurse"]), "config/a:1\n\n");
    done(&dev, "appconfig unbind", &["web"]);
    assert!(done(&dev, "kv history", &["config/a"]).starts_with("Index"));
}

#[test]
fn watch_resumes_after_a_restart_of_its_agent() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let server = Muster::server(dir.path(), &network, 1, 1);
    let mut client = Muster::client(dir.path(), &network, 2);
    server.wait_for_leader();
    client.wait_for_leader();
    for file in ["a/changed", "a/deleted", "a/same"] {
        publish(&client, file, "1");
    }
    let (address, lines) = (format!("-http-addr={}", client.address()), dir.path().join("lines"));
    let args = ["appconfig", "watch", &address, "-format=json", "-count=6", "a", "b/later"];
    let watch = BackgroundProcess::with_stdout_file(&args, &lines);
    let printed = || fs::read_to_string(&lines).expect("a file");
    let wait_for = |count: usize| {
        eventually("the changes", || {
            if printed().lines().count() == count { Ok(()) } else { Err(printed()) }
        });
    };
    wait_for(3);
    client.kill();
    let large = "x".repeat(100_000);
    publish(&server, "a/changed", &large);
    server.http("DELETE", "/v1/appconfig/file/a/deleted", "");
    client.start();
    wait_for(5);
    publish(&server, "b/later", "1");
    let (code, _, err) = watch.end(PATIENCE);
    assert!(code == 0 && err.contains("connecting again") && !err.contains("checksum"), "{err}");
    let event = |line: &str| {
        let event: Value = serde_json::from_str(line).expect("JSON");
        json!([event["Name"], event["Content"].as_str().map(str::len)])
    };
    let events: Vec<Value> = printed().lines().skip(3).map(event).collect();
    assert_eq!(json!(events), json!([["changed", large.len()], ["deleted", null], ["later", 1]]));
}

#[test]
fn common_slips_get_a_message_with_the_cure() {
    let (_dir, dev) = dev();
    publish(&dev, "shop/db.yml", "a: 1");
    let said = done(&dev, "appconfig publish", &["shop/db.yml", "server:\n  port:8080\n"]);
    assert!(said.contains("warning:") && said.contains("space after the colon"), "{said}");
    assert!(refused(&dev, "appconfig rollback", &["shop/db.yml", "1"]).contains("-to=1"));

    for flag in ["-dry-run", "-probe=/ping", "-timeout=1s"] {
        let error = refused(&dev, "appconfig publish", &[flag, "shop/db.yml", "a: 2"]);
        assert!(error.contains("nothing was published"), "{error}");
    }
}
