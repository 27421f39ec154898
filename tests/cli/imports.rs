//! Tests `appconfig import` with the exports of Muster, Nacos and Apollo.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use serde_json::json;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::appconfig::{content, done, publish, refused, text};
use crate::{dev, dev_with_acls};

fn archive(folder: &Path, entries: &[(&str, &str)]) -> String {
    let path = folder.join("export.zip");
    let mut writer = ZipWriter::new(File::create(&path).expect("created"));
    for (name, content) in entries {
        writer.start_file(*name, SimpleFileOptions::default()).expect("begun");
        writer.write_all(content.as_bytes()).expect("written");
    }
    writer.finish().expect("finished");
    text(&path).to_owned()
}

#[test]
fn an_export_of_apollo_becomes_files_that_stay_public_in_another_export() {
    let (dir, dev) = dev();
    publish(&dev, "a/ready", "x");
    let items = json!([{"key": "b c", "value": "商\n", "comment": "why", "lineNum": 2}, {"key": "", "comment": "# head", "lineNum": 1}]).to_string();
    let path = archive(
        dir.path(),
        &[
            ("ops/shop/PRO/shop+default+fx.common.properties", &items),
            ("ops\\shop\\PRO\\shop+eu+db.yml", r#"[{"key":"content","value":"a: 1","lineNum":1}]"#),
            ("ops/shop/DEV/shop+eu+db.yml", "[{"),
            ("ops/shop/app.metadata", "{}"),
            (
                "shop+fx.common.appnamespace.metadata",
                r#"{"appId":"shop","name":"fx.common","isPublic":true}"#,
            ),
        ],
    );
    assert!(refused(&dev, "appconfig import", &[&path]).contains("-env: DEV, PRO"));
    let error = refused(&dev, "appconfig import", &["-env=dev", &path]);
    assert!(error.contains("export.zip/ops/shop/DEV/shop+eu+db.yml: line 1"), "{error}");
    assert!(done(&dev, "appconfig import", &["-env=pro", &path]).contains("Published 2 of 2"));
    let wanted = "# head\n# why\nb\\ c=商\\n\n";
    assert_eq!(content(&dev, "shop/fx.common.properties"), wanted);
    assert_eq!(content(&dev, "shop/db.yml?variant=eu"), "a: 1");

    let single = dir.path().join("application.properties");
    fs::write(&single, format!("\u{feff}{items}")).expect("written");
    done(&dev, "appconfig import", &["-app=pay", text(&single)]);
    assert_eq!(content(&dev, "pay/application.properties"), wanted);
    fs::write(&single, items.replace("}]", "},]")).expect("written");
    let error = refused(&dev, "appconfig import", &["-app=pay", text(&single)]);
    assert!(error.contains("not the JSON that Apollo exports"), "{error}");
    let said = done(&dev, "appconfig publish", &["pay/raw.properties", &items]);
    assert!(said.contains("looks like an export of Apollo"), "{said}");

    let folder = dir.path().join("files");
    done(&dev, "appconfig export", &[text(&folder), "shop"]);
    done(&dev, "namespace create", &["copy"]);
    done(&dev, "appconfig import", &["-namespace=copy", text(&folder)]);
    assert!(done(&dev, "appconfig list", &["-namespace=copy", "shop"]).contains("public"));
}

#[test]
fn an_export_of_nacos_keeps_its_types_and_a_harmful_archive_is_refused() {
    let (dir, dev) = dev();
    publish(&dev, "a/ready", "x");
    let metadata = "metadata:\n- {dataId: db, desc: stock, group: PAY, type: yaml}\n";
    for (folder, text) in [("", "a: 1"), ("packed again/", "a: 2")] {
        let [file, list] = ["PAY/db", ".metadata.yml"].map(|name| format!("{folder}{name}"));
        done(
            &dev,
            "appconfig import",
            &[&archive(dir.path(), &[(&file, text), (&list, metadata)])],
        );
        let file = dev.get("/v1/appconfig/file/PAY/db?meta").json();
        assert_eq!([&file["Format"], &file["Description"]], ["yaml", "stock"]);
        assert_eq!(content(&dev, "PAY/db"), text);
    }
    let (large, outside) = ("x".repeat(17 << 20), dir.path().join("outside"));
    for (name, content, said) in [
        ("a/../../b", "x", "leaves the archive"),
        (text(&outside), "x", "leaves the archive"),
        ("a/large", &large, "\"a/large\": "),
    ] {
        let error = refused(&dev, "appconfig import", &[&archive(dir.path(), &[(name, content)])]);
        assert!(error.contains(said), "{error}");
    }
    assert!(!outside.exists());
}

#[test]
fn empty_namespaces_and_plain_contents_of_apollo_are_read_as_apollo_serves_them() {
    let (dir, dev) = dev();
    publish(&dev, "a/ready", "x");
    let entries = [
        (
            "o/shop/PRO/shop+default+application.properties",
            r#"[{"key":"a","value":"1","lineNum":1}]"#,
        ),
        ("o/shop/PRO/shop+eu+application.properties", "[]"),
        ("o/shop/PRO/shop+eu+db.yml", ""),
        ("o/shop/PRO/shop+default+empty.json", ""),
        // Apollo 1.7 to 1.9 export the content itself.
        ("o/pay/PRO/pay+default+application.properties", "b=2"),
        ("o/pay/PRO/pay+eu+list.json", r#"[{"id": 1}]"#),
    ];
    let said = done(&dev, "appconfig import", &["-env=PRO", &archive(dir.path(), &entries)]);
    assert!(
        said.contains("Published 3 of 3") && said.contains("which namespaces are public"),
        "{said}"
    );
    assert_eq!(dev.get("/v1/appconfig/file/shop/application.properties?variant=eu").status, 404);
    assert_eq!(content(&dev, "shop/application.properties"), "a=1\n");
    assert_eq!(content(&dev, "pay/application.properties"), "b=2");
    assert_eq!(content(&dev, "pay/list.json?variant=eu"), entries[5].1);
}

#[test]
fn an_export_of_nacos_shows_no_secret_loses_no_file_and_is_measured_first() {
    let (dir, dev) = dev();
    publish(&dev, "a/ready", "x");
    let secret =
        archive(dir.path(), &[("DEFAULT_GROUP/cipher-aes-db.properties", "password=hunter2")]);
    let error = refused(&dev, "appconfig import", &[&secret]);
    assert!(error.contains("master key") && !error.contains("hunter2"), "{error}");

    let metadata = "metadata:\n- {dataId: .env, group: PAY, type: text}\n";
    done(
        &dev,
        "appconfig import",
        &[&archive(dir.path(), &[("PAY/.env", "A=1"), (".metadata.yml", metadata)])],
    );
    assert_eq!(content(&dev, "PAY/.env"), "A=1");

    let large = archive(dir.path(), &[("PAY/large", &"x".repeat(2 << 20))]);
    let error = refused(&dev, "appconfig import", &["-dry-run", &large]);
    assert!(error.contains("PAY/large: it has 2097152 bytes") && error.len() < 1_000, "{error}");
}

#[test]
fn an_export_says_that_files_are_left_out_and_a_publication_that_it_assumes_latin1() {
    let (dir, dev) = dev_with_acls("root", &[]);
    publish(&dev, "a/f?token=root", "x");
    publish(&dev, "b/f?token=root", "x");
    let folder = |name: &str| text(&dir.path().join(name)).to_owned();
    let error = refused(&dev, "appconfig export", &[&folder("none")]);
    assert!(error.contains("may read no file"), "{error}");
    assert!(done(&dev, "appconfig list", &["a"]).contains("are left out"));
    assert!(!done(&dev, "appconfig list", &["-token=root", "a"]).contains("warning"));

    let rules = r#"appconfig_prefix "a/" { policy = "read" }"#;
    dev.put("/v1/acl/policy?token=root", json!({"Name": "a", "Rules": rules}).to_string());
    let grant = json!({"Policies": [{"Name": "a"}]}).to_string();
    let token = dev.http("PUT", "/v1/acl/token?token=root", &grant).json();
    dev.put("/v1/acl/token/00000000-0000-0000-0000-000000000002?token=root", &grant);
    for token in [token["SecretID"].as_str().expect("a secret"), ""] {
        let flag = format!("-token={token}");
        let said = done(&dev, "appconfig export", &[&flag, &folder(&format!("with-{token}"))]);
        assert!(said.contains("Exported 1 file") && said.contains("are left out"), "{said}");
        assert!(!done(&dev, "appconfig list", &[&flag, "a"]).contains("warning"));
    }

    let path = dir.path().join("gbk.properties");
    fs::write(&path, b"name=\xc9\xcc\xb3\xc7").expect("written");
    let said = done(
        &dev,
        "appconfig publish",
        &["-token=root", "a/f.properties", &format!("@{}", text(&path))],
    );
    assert!(said.contains("taken for Latin-1"), "{said}");
}

#[test]
fn entries_of_nacos_metadata_without_a_file_are_named() {
    let (dir, dev) = dev();
    publish(&dev, "a/ready", "x");
    let metadata = "metadata:\n- {group: shop, dataId: a.yml}\n- {group: shop, dataId: gone.yml}\n\
                    - {group: PAY, dataId: b.yml}\n";
    let entries = [(".metadata.yml", metadata), ("shop/a.yml", "a: 1"), ("pay/b.yml", "b: 1")];

    let said = done(&dev, "appconfig import", &[&archive(dir.path(), &entries)]);
    for (entry, is_named) in [("shop/gone.yml", true), ("PAY/b.yml", true), ("shop/a.yml", false)] {
        assert_eq!(said.contains(&format!("skipped the entry {entry}")), is_named, "{said}");
    }
}
