//! Tests `muster docs`, and the errors that lead to the next step.

use support::process::cli;

use crate::{dev_with, run};

fn printed(args: &[&str]) -> String {
    let (code, out, err) = cli(&[&["docs"], args].concat());
    assert_eq!((code, err.as_str()), (0, ""), "{args:?}");
    out
}

#[test]
fn pages_are_listed_printed_and_searched_without_an_agent() {
    let list = printed(&[]);
    assert!(list.contains("\nquick-start  ") && list.contains("\nusing/dns  "), "{list}");

    let page = printed(&["using/dns"]);
    assert!(page.contains("\nNames\n-----\n") && !page.contains("]("), "{page}");
    assert_eq!(printed(&["dns"]), page);
    assert_eq!(printed(&["docs/using/dns.md"]), page);
    assert!(printed(&["examples/haproxy.cfg"]).contains("\nbackend "));

    let hits = printed(&["leader", "election"]);
    let topic = hits.lines().next().expect("a hit");
    assert!(printed(&[topic]).starts_with("Leader election\n"), "{hits}");
    assert!(printed(&["-search", "dns"]).contains("using/dns#"));

    for (words, advice) in
        [("quick-strat", "the page \"quick-start\""), ("dns#x", "has no section x")]
    {
        let (code, out, err) = cli(&["docs", words]);
        assert!(code == 1 && out.is_empty() && err.contains(advice), "{err}");
    }
}

#[test]
fn mistakes_lead_to_the_next_step() {
    let (dir, dev) = dev_with(&["-encrypt=AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="]);
    let file = dir.path().join("web.hcl");
    let service =
        "service {\n name = \"web\"\n check {\n args = [\"true\"]\n interval = \"9s\"\n }\n}";
    std::fs::write(&file, service).expect("written");
    let file = file.to_str().expect("text");

    for (command, rest, wanted_code, hint) in [
        (&["services", "register"][..], &[file][..], 1, "agent's configuration directory"),
        (&["keyring"], &["-remove=AAAAAAAAAAAAAAAAAAAAAA=="], 0, "no member has this key"),
        (&["query", "put"], &["-name=g-", "-service=${name.suffix}"], 0, "only a template"),
        (&["kv", "queue"], &["jobs/r"], 0, "name jobs/r/.lock"),
    ] {
        let (code, _, err) = run(&dev, command, rest);
        assert!(code == wanted_code && err.contains(hint), "{command:?}: {code} {err}");
    }

    let settings = dir.path().join("name.hcl");
    std::fs::write(&settings, "bind_addr = \"127.0.0.1\"\nservice { name = \"web\" }")
        .expect("written");
    for (args, wanted_code, hint) in [
        (&["validate", settings.to_str().expect("text")][..], 0, "these files set no data_dir"),
        (&["-http-addr=x", "members"], 127, "options follow the command"),
        (&["status"], 127, "\"doctor\" or \"members\""),
    ] {
        let (code, _, err) = cli(args);
        assert!(code == wanted_code && err.contains(hint), "{args:?}: {code} {err}");
    }
}
