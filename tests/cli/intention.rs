//! Tests `intention`, and the mistakes that `connect proxy` reports at its start.

use crate::{dev, run};

#[test]
fn intentions_are_created_checked_listed_and_deleted() {
    let (dir, dev) = dev();
    let intention = |command: &str, rest: &[&str]| run(&dev, &["intention", command], rest);
    let said = |code, text: &str| (code, format!("{text}\n"), String::new());
    assert_eq!(intention("list", &[]), (2, String::new(), "There are no intentions.\n".into()));
    assert_eq!(intention("create", &["-deny", "*", "db"]), said(0, "Created: * => db (deny)"));
    assert_eq!(intention("check", &["web", "db"]), said(1, "Denied"));
    let created = intention("create", &["-meta=team=shop", "-description=orders", "web", "db"]);
    assert_eq!(created, said(0, "Created: web => db (allow)"));
    assert_eq!(intention("check", &["web", "db"]), said(0, "Allowed"));
    assert_eq!(intention("check", &["web"]).0, 2);
    assert_eq!(intention("match", &["db"]), said(0, "web => db (allow)\n* => db (deny)"));
    assert_eq!(intention("match", &["-source", "api"]), said(0, "* => db (deny)"));

    let (_, shown, _) = intention("get", &["web", "db"]);
    let field = |name: &str| shown.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    assert_eq!((field("Description:"), field("Meta[team]:")), (Some("orders"), Some("shop")));
    let id = field("ID:").expect("an id");
    assert_eq!(intention("get", &[id]).1, shown);
    let (_, table, _) = intention("list", &[]);
    let first: Vec<&str> = table.lines().nth(1).expect("a row").split_whitespace().collect();
    assert_eq!(first, [id, "web", "allow", "db", "9"]);

    // Intentions with and without an id can be replaced, also from a file that Windows has saved.
    let (code, _, error) = intention("create", &["-deny", "web", "db"]);
    assert!(code == 1 && error.ends_with("use -replace\n"), "{error}");
    let replaced = intention("create", &["-deny", "-replace", "web", "db"]);
    assert_eq!(replaced, said(0, "Replaced: web => db (deny)"));
    dev.put("/v1/connect/intentions/exact?source=web&destination=api", r#"{"Action": "allow"}"#);
    let file = dir.path().join("api.json").display().to_string();
    let text =
        "\u{feff}{\"SourceName\": \"web\",\r\n\"DestinationName\": \"api\", \"Action\": \"deny\"}";
    std::fs::write(&file, text).expect("written");
    let replaced = intention("create", &["-replace", "-file", &file]);
    assert_eq!(replaced, said(0, "Replaced: web => api (deny)"));

    for names in [&[id][..], &["web", "api"], &["*", "db"]] {
        assert_eq!(intention("delete", names), said(0, "Intention deleted."));
        assert_eq!(intention("delete", names).0, 1);
    }
    assert_eq!(intention("list", &["-format=json"]), said(0, "[]"));
}

#[test]
fn proxy_names_the_mistake_that_keeps_it_from_starting() {
    let (_dir, dev) = dev();
    dev.put("/v1/agent/service/register", r#"{"Name": "plain"}"#);
    let taken = format!("-upstream=db:{}", dev.address());
    for (flags, wanted) in [
        (&[][..], "-sidecar-for, -proxy-id or -service must be specified"),
        (&["-sidecar-for=plain"], "No sidecar proxy registered for plain"),
        (&["-proxy-id=plain"], "service \"plain\" is not of the kind connect-proxy"),
        (&["-proxy-id=none"], "cannot read the definition of none: 404"),
        (&["-sidecar-for=web", "-upstream=db:1"], "-upstream needs -service"),
        (&["-service=web", "-upstream=db"], "invalid value \"db\" for flag -upstream"),
        (&["-service=web", "-listen=:1"], "-listen and -service-addr must be specified together"),
        (&["-service=web", "-upstream=a:1", "-upstream=b:1"], "two upstreams listen on"),
        (&["-service=web", &taken], "cannot listen on"),
    ] {
        let (code, _, error) = run(&dev, &["connect", "proxy"], flags);
        assert!(code == 1 && error.contains(wanted), "{flags:?}: {error}");
    }
}
