//! Errors, findings and pages of the web UI link to sections of the manual that exist.

use std::collections::BTreeSet;

use regex::Regex;

use crate::{files, read, root};

/// Returns the first group of each match in the product's sources below a path.
fn named(below: &str, pattern: &str) -> BTreeSet<String> {
    let pattern = Regex::new(pattern).expect("a pattern");
    let mut paths = files();
    paths.retain(|path| {
        path.starts_with(root().join(below)) && !path.starts_with(root().join("tests"))
    });
    paths.retain(|path| path.extension().is_some_and(|it| it == "rs" || it == "js"));
    paths.retain(|path| !path.iter().any(|part| part == "node_modules"));

    let in_text =
        |text: String| pattern.captures_iter(&text).map(|it| it[1].to_owned()).collect::<Vec<_>>();
    paths.iter().map(|path| read(path)).flat_map(in_text).collect()
}

#[test]
fn links_to_the_manual_lead_to_its_sections() {
    for (below, pattern, least) in [
        ("", r"muster docs (?:\\\s+)?([a-z]+[/-][a-z0-9/#_-]*[a-z0-9])", 8),
        ("agent/src/doctor/topics.rs", r#"(?:=>|=> \{)\s+"([^"]+)""#, 40),
        ("agent/ui/js", r"(?:manual: |manualLink\(|manualPath\()'([^']+)'", 20),
    ] {
        let mut topics = named(below, pattern);
        assert!(topics.len() >= least, "{pattern} finds only {topics:?}");
        topics.retain(|topic| !manual::has_topic(topic));
        assert!(topics.is_empty(), "the manual lacks {topics:?}");
    }
}

#[test]
fn messages_cite_no_file_that_users_lack() {
    let cited = named("", r#"(?m)^[^/*\n]*[ "](docs/[a-z/-]+\.md) "#);
    assert!(cited.is_empty(), "name a topic of `muster docs` instead of {cited:?}");
}
