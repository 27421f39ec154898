//! Tests `namespace`, and other commands with a namespace. The manual's examples cover the rest.

use serde_json::{Value, json};

use crate::{Muster, cli, dev, dev_with, eventually, run};

/// Runs a command that must succeed, and returns its output.
#[track_caller]
fn done(dev: &Muster, words: &[&str], rest: &[&str]) -> String {
    let (code, out, err) = run(dev, words, rest);
    assert_eq!((code, &*err), (0, ""), "{words:?} {rest:?}");
    out
}

#[test]
fn update_changes_only_what_is_given_and_write_reads_files() {
    let (dir, dev) = dev();
    let change = |word: &str, rest: &[&str]| -> Value {
        let out = done(&dev, &["namespace", word], &[&["-format=json"], rest].concat());
        let found: Value = serde_json::from_str(&out).expect("JSON");
        json!([found["Description"], found["Meta"], found["Limits"]["AppConfigBytes"]])
    };
    let create = ["-name=a", "-description=d", "-meta=x=1", "-appconfig-bytes=2KiB"];
    assert_eq!(change("create", &create), json!(["d", {"x": "1"}, 2048]));
    assert_eq!(change("update", &["-description=e", "a"]), json!(["e", {"x": "1"}, 2048]));
    let merged = change("update", &["-merge-meta", "-meta=y=2", "a"]);
    assert_eq!(merged, json!(["e", {"x": "1", "y": "2"}, 2048]));
    assert_eq!(change("update", &["-meta=z=3", "a"]), json!(["e", {"z": "3"}, 2048]));

    let file = dir.path().join("a.hcl");
    let path = file.to_str().expect("text");
    let text = "\u{feff}name = \"a\"\r\nmeta { x = \"1\" }\r\nlimits { appconfig_bytes = 5 }\r\n";
    std::fs::write(&file, text).expect("written");
    assert_eq!(change("write", &[path]), json!([null, {"x": "1"}, 5]));
    std::fs::write(&file, "name = \"a\"\ndescripton = \"d\"\n").expect("written");
    for (word, rest, said) in [
        ("write", path, "a.hcl: line 2: "),
        ("create", "a", "already exists"),
        ("create", "-appconfig-bytes=1", "Missing NAME"),
        ("update", "none", "does not exist"),
        ("delete", "default", "cannot be deleted"),
    ] {
        let (code, _, err) = run(&dev, &["namespace", word], &[rest]);
        assert!(code == 1 && err.contains(said), "{word} {rest}: {err}");
    }
}

#[test]
fn watches_snapshots_and_top_know_namespaces() {
    let seen = tempfile::NamedTempFile::new().expect("a file");
    let watch = format!(
        "-hcl=watches = [{{ type = \"key\", key = \"k\", namespace = \"a\", handler = \"cat > {}\" }}]",
        seen.path().display()
    );
    let (dir, dev) = dev_with(&[&watch]);
    done(&dev, &["namespace", "create"], &["a"]);
    done(&dev, &["kv", "put"], &["k", "other"]);
    done(&dev, &["kv", "put"], &["-namespace=a", "k", "v"]);
    let is_ours = |pair: &Value| pair["Value"] == "dg==" && pair["Namespace"] == "a";
    let printed = done(&dev, &["watch"], &["-namespace=a", "-type=key", "-key=k"]);
    assert!(is_ours(&serde_json::from_str(&printed).expect("JSON")), "{printed}");
    done(&dev, &["top"], &["-namespace=a", "-once"]);

    let archive = dir.path().join("backup.snap");
    let archive = archive.to_str().expect("text");
    done(&dev, &["snapshot", "save"], &[archive]);
    let (_, decoded, _) = cli(&["snapshot", "decode", archive]);
    let records = decoded.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let ours: Vec<Value> = records.filter(|record| record["Namespace"] == "a").collect();
    assert!(ours.iter().any(|record| record["Data"]["Value"] == "dg=="), "{decoded}");

    eventually("the agent's watch", || {
        let text = std::fs::read_to_string(seen.path()).expect("the file");
        if serde_json::from_str(&text).is_ok_and(|pair| is_ours(&pair)) {
            Ok(())
        } else {
            Err(text)
        }
    });
}

#[test]
fn commands_accept_the_ids_of_nacos() {
    let (_dir, dev) = dev_with(&["-nacos-port=8848"]);
    for id in ["UAT", "dev_1"] {
        let (code, _, err) = run(&dev, &["namespace", "create"], &[id]);
        assert!(code == 0 && err.contains("need its name"), "{err}");
        done(&dev, &["appconfig", "publish"], &[&format!("-namespace={id}"), "g/a.txt", id]);
        let path = format!("/nacos/v1/cs/configs?group=g&dataId=a.txt&tenant={id}");
        eventually("the file", || {
            let text = support::http::http(&format!("{}:8848", dev.ip), "GET", &path, b"")?.text();
            if text == id { Ok(()) } else { Err(text) }
        });
        assert!(done(&dev, &["namespace", "read"], &[id]).contains(&format!("nacos-id={id}")));
    }
    // Without a namespace for the id, case does not matter. With both, nothing is guessed.
    for name in ["prod", "uat"] {
        done(&dev, &["namespace", "create"], &[name]);
    }
    done(&dev, &["kv", "put"], &["-namespace=PROD", "k", "v"]);
    for (words, rest, said) in [
        (["namespace", "create"], &["PROD"][..], "do not find it under PROD"),
        (["kv", "get"], &["-namespace=UAT", "k"], "write uat, or uat-"),
    ] {
        let (code, _, err) = run(&dev, &words, rest);
        assert!(code == 1 && err.contains(said), "{err}");
    }
}
