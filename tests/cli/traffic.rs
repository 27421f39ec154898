//! Tests `traffic`. The manual's examples cover the rest.

use serde_json::{Value, json};

use crate::{Muster, dev, eventually, run};

/// Registers an instance of `web`.
fn register(dev: &Muster, id: &str, version: &str, status: &str) {
    let instance = json!({"Node": id, "Address": dev.ip, "NodeMeta": {"rack": id},
        "Service": {"ID": id, "Service": "web", "Meta": {"version": version}},
        "Check": {"CheckID": id, "ServiceID": id, "Status": status}});
    dev.put("/v1/catalog/register", instance.to_string());
}

#[test]
fn write_prints_the_shares_that_callers_get_and_what_matches_nothing() {
    let (dir, dev) = dev();
    for (id, version, status) in
        [("a", "1", "passing"), ("b", "2", "passing"), ("c", "3", "critical")]
    {
        register(&dev, id, version, status);
    }
    let file = dir.path().join("web.hcl");
    let write = |text: &str, arguments: &[&str]| {
        std::fs::write(&file, text).expect("written");
        let (code, out, err) =
            run(&dev, &["traffic", "write"], &[arguments, &[&file.to_string_lossy()]].concat());
        assert_eq!(code, 0, "{err}");
        (out, err)
    };
    let route = |to: &str| format!("Routes = [{{ Name = \"r\",\nTo = [{to}] }}]");
    let canary =
        r#"{ Meta = { verison = "1" }, Weight = 95 }, { Meta = { version = "2" }, Weight = 5 }"#;
    let (out, err) = write(&route(canary), &["-dry-run", "web"]);
    let table = "Route  Group          Healthy  Share
r      verison=1      0        -
r      version=2      1        100.0%
r      (in no group)  1        -
";
    assert_eq!(out, format!("Traffic rules are valid, and were not written: web\n{table}"));
    let warning =
        "line 2: Routes[0].To[0].Meta: no instance has verison=1; did you mean \"version\"?";
    assert!(err.contains(warning) && err.lines().count() == 1, "{err}");
    assert_eq!(dev.json("/v1/traffic/rules"), json!([]));
    let written = ("Traffic rules written: web\n".to_owned(), format!("{table}{err}"));
    assert_eq!(write(&route(canary), &["web"]), written);

    // Each group has one instance, so the table must agree with what the agent does.
    for to in [
        r#"{ Meta = { version = "1" }, Weight = 3 }, { Meta = { rack = "b" }, Weight = 1 }"#,
        r#"{ Meta = { rack = "a" }, Weight = 1 }, { Meta = { rack = "b" }, Weight = 4 }, { Meta = { rack = "c" } }"#,
        r#"{ Meta = { rack = "a" }, Priority = 2 }, { Meta = { rack = "b" }, Priority = 1 }, { Meta = { rack = "c" } }"#,
        r#"{ Meta = { rack = "a" }, Weight = 0 }, { Meta = { rack = "c" } }"#,
    ] {
        let (_, table) = write(&route(to), &["web"]);
        let printed: Vec<&str> = table.split_whitespace().filter(|it| it.ends_with('%')).collect();
        eventually("the agent has the same shares", || {
            let found = dev.json("/v1/traffic/explain/web");
            let shares = found["Instances"].as_array().into_iter().flatten();
            let shares =
                shares.filter_map(|it: &Value| it["Share"].as_f64()).filter(|it| *it > 0.0);
            let shares: Vec<String> = shares.map(|it| format!("{:.1}%", it * 100.0)).collect();
            if shares == printed { Ok(()) } else { Err(format!("{table}{found}")) }
        });
    }

    let hidden = r#"Routes = [{ Name = "a", When = { user = ["x", "y"] }, To = [{}] },
        { Name = "b", When = { user = ["x"], app = ["z"] }, To = [{}] }]"#;
    for (text, service, said) in [
        ("Breaker = {}", "wbe", "\"wbe\" has no instance that you may read; did you mean \"web\"?"),
        ("Nearby = {}", "web", "Nearby: no instance has the metadata zone or region"),
        (hidden, "web", "line 2: Routes[1]: never applies: \"a\" takes its callers first"),
    ] {
        let (_, err) = write(text, &[service]);
        assert!(err.contains(said), "{err}");
    }
}

#[test]
fn files_are_read_however_they_were_saved_and_mistakes_have_their_line() {
    let (dir, dev) = dev();
    register(&dev, "a", "1", "passing");
    let file = dir.path().join("web.hcl");
    let path = file.to_str().expect("text");
    let write = |bytes: &[u8], flags: &[&str]| {
        std::fs::write(&file, bytes).expect("written");
        run(&dev, &["traffic", "write"], &[flags, &["web", path]].concat())
    };
    let text = "\u{feff}limits {\r\n  name = \"all\"\r\n  rate = 7\r\n}\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16] {
        assert_eq!(
            write(bytes, &[]),
            (0, "Traffic rules written: web\n".to_owned(), String::new())
        );
    }
    let (_, stored, _) = run(&dev, &["traffic", "read"], &["web"]);
    assert!(stored.contains("\"Rate\": 7"), "{stored}");
    assert_eq!(write(stored.as_bytes(), &[]).0, 0, "what is read can be written");
    for (text, flags, said) in [
        (
            "limits {\n name = \"all\"\n rate = 0\n}",
            &[][..],
            "web.hcl: line 3: Limits[0].Rate: must be",
        ),
        (
            "{\"Breaker\": {\n\"Pase\": \"1s\"}}",
            &[],
            "line 2: Breaker.Pase: unknown field; did you mean Pause?",
        ),
        ("breaker {}", &["-modify-index=0"], "nothing was changed"),
    ] {
        let (code, _, error) = write(text.as_bytes(), flags);
        assert!(code == 1 && error.contains(said), "{text}: {error}");
    }
    let (code, _, error) = run(&dev, &["traffic", "read"], &["db"]);
    assert!(code == 1 && error.contains("has no traffic rules"), "{error}");
}
