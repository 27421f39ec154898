//! Checks the source tree. The folders that docs/ARCHITECTURE.md names must exist. The code must
//! not contain unfinished parts, debug output or ignored tests. Dependencies must point in the
//! allowed direction, and the released binary must not contain the simulator.
//!
//! | module | purpose |
//! |---|---|
//! | `crates` | which crate may use which |
//! | `circles` | the modules of a crate import each other in no circle |
//! | `features` | which builds get the features for tests |
//! | `imports` | finds the imports between the modules of a crate |
//! | `links` | the links in Markdown files lead to files and headings that exist |
//! | `routes` | literal paths of the HTTP API in the commands and the web UI are routes |
//! | `systems` | only `rt::os` calls the interface of one operating system |
//! | `topics` | links to the manual lead to sections that exist |
//! | `translations` | the Chinese pages have the commands of the English ones |

mod circles;
mod crates;
mod features;
mod imports;
mod links;
mod problems;
mod routes;
mod systems;
mod topics;
mod translations;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use regex::Regex;

/// The folders at the top level that contain Rust code.
const CODE_FOLDERS: [&str; 6] = ["src", "cli", "agent", "server", "lib", "tests"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns all files in the folders with code.
fn files() -> Vec<PathBuf> {
    let mut found = Vec::new();
    for folder in CODE_FOLDERS {
        walk(&root().join(folder), &mut found);
    }
    found
}

/// Returns all Rust source files of this repository.
fn sources() -> Vec<PathBuf> {
    let mut found = files();
    found.retain(|path| path.extension().is_some_and(|extension| extension == "rs"));
    found
}

/// Returns the manifests of all crates of this repository.
fn manifests() -> Vec<PathBuf> {
    let mut found = files();
    found.retain(|path| path.ends_with("Cargo.toml"));
    found.push(root().join("Cargo.toml"));
    found
}

fn walk(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display())) {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            if path.file_name().is_some_and(|name| name != "target") {
                walk(&path, found);
            }
        } else {
            found.push(path);
        }
    }
}

#[test]
fn the_top_level_has_nine_folders() {
    let found: BTreeSet<String> = fs::read_dir(root())
        .expect("a folder")
        .map(|entry| entry.expect("an entry"))
        .filter(|entry| entry.path().is_dir())
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| !name.starts_with('.') && name != "target")
        .collect();
    let expected = CODE_FOLDERS.into_iter().chain(["scripts", "docs", "packaging"]);
    assert_eq!(found, expected.map(str::to_owned).collect::<BTreeSet<_>>());
}

#[test]
fn folders_named_in_the_architecture_exist() {
    let crates =
        ["src", "cli", "agent", "agent/cluster", "server"].map(|it| format!("{it}/README.md"));
    let pages = crates.iter().map(String::as_str).chain(["docs/ARCHITECTURE.md"]);
    let text: String = pages.map(|page| read(&root().join(page))).collect();

    let mut named = 0;
    for word in text.split(['`', ' ', '|', '(', ')', '\n']) {
        if word.ends_with('/') && word.len() > 1 && !word.starts_with("http") && !word.contains('<')
        {
            assert!(
                root().join(word).is_dir(),
                "docs/ARCHITECTURE.md or the README of a crate names {word}, which is no folder"
            );
            named += 1;
        }
    }
    assert!(named > 10, "only {named} folders are named");
}

#[test]
fn nothing_is_left_over() {
    // Split each word in two, so that this test does not find its own source.
    let words = [["to", "do!("], ["db", "g!("], ["unimple", "mented!("], ["#[ign", "ore"]];
    for path in sources() {
        let text = read(&path);
        for word in words.map(|halves| halves.concat()) {
            assert!(!text.contains(&word), "{} holds {word}", path.display());
        }
    }
}

#[test]
fn small_mechanisms_are_not_written_again() {
    for (pattern, home) in [
        (r"(pause|retry) \* 2\)\.(min\([A-Z]|clamp)|saturating_mul\(1 <<", "lib/rt/src/backoff.rs"),
        (r"fs::rename\(&(draft|temporary)", "lib/rt/src/disk.rs"),
        (r"Cell<Option<Bug>>", "lib/rt/src/planted.rs"),
        (r#""1" \| "t" \| "T""#, "lib/model/src/text/strconv.rs"),
        (r"fadvise", "lib/rt/src/os/unix/files.rs"),
        (r#""/etc/resolv.conf""#, "lib/rt/src/os/unix/machine.rs"),
        (r"_MAX \{\s+(cache|kept|known)\.(clear|pop_first)", "lib/rt/src/cache.rs"),
    ] {
        let pattern = Regex::new(pattern).expect("a pattern");
        for path in sources().iter().filter(|path| !path.starts_with(root().join("tests"))) {
            let is_copy = !path.ends_with(home) && pattern.is_match(&read(path));
            assert!(!is_copy, "{} should use {home}", path.display());
        }
    }
}

/// If a module judged the connection to the servers itself, it could disagree with the others about
/// whether there is an outage.
#[test]
fn only_the_contact_decides_about_an_outage() {
    let others = [
        // These are backends that pass the connection on.
        "agent/cluster/src/acl/restore_guard.rs",
        "agent/cluster/src/index_check.rs",
        "agent/cluster/src/known_lists.rs",
        "agent/cluster/src/rpc_limits.rs",
        "agent/src/token_backend.rs",
        // These only choose when or what to send, and answer no client.
        "agent/cluster/src/acl/identity_reader.rs",
        "agent/gossip/src/coordinate/upload.rs",
        "agent/node/src/auto_encrypt.rs",
        "agent/src/local/sync/mod.rs",
        "agent/src/registries/dormant.rs",
    ];
    for path in sources().iter().filter(|path| path.starts_with(root().join("agent"))) {
        let may_read = path.ends_with("agent/cluster/src/contact.rs")
            || others.iter().any(|other| path.ends_with(other));
        assert!(
            may_read || !read(path).contains(".link()"),
            "{} should use Contact",
            path.display()
        );
    }
}

#[test]
fn every_file_is_reached_by_a_module() {
    for path in sources() {
        let name = path.file_stem().and_then(|name| name.to_str()).expect("a name").to_owned();
        let dir = path.parent().expect("a folder");
        let root = matches!(name.as_str(), "main" | "lib" | "packets");
        if root || dir.ends_with("bin") || dir.ends_with("fuzz_targets") {
            continue;
        }
        let (module, parent_dir) = if name == "mod" {
            (
                dir.file_name().and_then(|name| name.to_str()).expect("a name").to_owned(),
                dir.parent(),
            )
        } else {
            (name, Some(dir))
        };
        let parent_dir = parent_dir.expect("a parent");
        let parent_file = parent_dir.with_extension("rs");
        let candidates = ["mod.rs", "lib.rs", "main.rs"]
            .map(|file| parent_dir.join(file))
            .into_iter()
            .chain([parent_file]);
        let declared = candidates.filter(|file| file.exists()).any(|file| {
            let text = read(&file);
            text.contains(&format!("mod {module};")) || text.contains(&format!("{module}/mod.rs"))
        });
        assert!(declared, "no module declares {}", path.display());
    }
}

/// The metrics in the sources and in docs/reference/metrics.md must be the same.
#[test]
fn every_metric_is_explained() {
    let call = r#"(?:(?:counter|gauge|histogram)!|\bKey::from_(?:name|parts))\(\s*"([^"]+)""#;
    let call = Regex::new(call).expect("a pattern");
    let mut counted = BTreeSet::new();
    for path in sources().iter().filter(|path| !path.starts_with(root().join("tests"))) {
        let text = read(path);
        let text = text.split("mod tests {").next().unwrap_or_default();
        counted.extend(call.captures_iter(text).map(|found| found[1].replace(['.', '-'], "_")));
    }
    let page = read(&root().join("docs/reference/metrics.md"));
    let row = Regex::new(r"(?m)^\| `([A-Za-z_]+)`").expect("a pattern");
    let rows: Vec<String> = row
        .captures_iter(&page)
        .map(|found| found[1].to_owned())
        // The exporter adds the prefix `consul_` to Consul's own names.
        .map(|name| match name.strip_prefix("consul_") {
            Some(rest) if !counted.contains(&name) => rest.to_owned(),
            _ => name,
        })
        .collect();
    let explained = BTreeSet::from_iter(rows.clone());
    assert_eq!(
        explained.len(),
        rows.len(),
        "docs/reference/metrics.md has one of these twice: {rows:?}"
    );
    let missing: Vec<_> = counted.difference(&explained).collect();
    let gone: Vec<_> = explained.difference(&counted).collect();
    assert!(
        missing.is_empty() && gone.is_empty(),
        "docs/reference/metrics.md lacks {missing:?}, has {gone:?}"
    );
}

/// Operators read the log, so it has no values in Rust's debug format, and says "non-voter" as the
/// manual does. Durations are the exception, because their debug format is the usual one: `1.5s`.
#[test]
fn logs_use_the_words_of_the_manual() {
    // The arguments of a call consist of strings, nested parentheses and other characters.
    let (string, nested) = (r#""(?:[^"\\]|\\(?s:.))*""#, r"\((?:[^()]|\([^()]*\))*\)");
    let call = format!(r#"\b(?:trace|debug|info|warn|error)!\((?:{string}|{nested}|[^"()])*"#);
    let call = Regex::new(&call).expect("a pattern");
    let wrong = Regex::new(r"[(,=]\s*\?([\w.]+)|:#?\?\}|learner").expect("a pattern");
    let durations = ["took", "pause", "silence", "limit", "LEAVE_MAX", "READY_MAX"];
    for path in sources().iter().filter(|path| !path.starts_with(root().join("tests"))) {
        let text = read(path);
        let text = text.split("mod tests {").next().unwrap_or_default();
        for call in call.find_iter(text).map(|call| call.as_str()) {
            for found in wrong.captures_iter(call) {
                let is_duration =
                    found.get(1).is_some_and(|name| durations.contains(&name.as_str()));
                assert!(is_duration, "{}: {call}", path.display());
            }
        }
    }
}

/// Borrowing the value of a watch channel takes a lock, and two borrows at once can deadlock.
/// Therefore, only two files of the server may use watch channels: server/src/watched.rs and
/// server/src/raft/metrics.rs. Their functions never return a borrow.
#[test]
fn the_server_watches_without_borrowing() {
    let mut found = Vec::new();
    walk(&root().join("server/src"), &mut found);
    let mut watching = 0;
    for path in found {
        let text = read(&path);
        let wrapper = path.ends_with("src/watched.rs") || path.ends_with("raft/metrics.rs");
        let words = ["sync::watch", "WatchReceiver", "borrow_watched", "borrow_and_update"];
        match words.iter().find(|word| text.contains(**word)) {
            Some(_) if wrapper => watching += 1,
            Some(word) => panic!("{} holds {word}: see server/src/watched.rs", path.display()),
            None => {}
        }
    }
    assert_eq!(watching, 2, "only the two named files use watch channels");
}

/// Only tests/sim may enable the simulator. A binary with the simulator refuses to serve and prints
/// a message. This test searches the released binary for the text of this message.
#[test]
fn the_binary_carries_no_simulator_and_no_planted_bug() {
    let text = "this build carries the simulator";
    for file in ["server/src/start.rs", "agent/gossip/src/config.rs"] {
        assert!(read(&root().join(file)).contains(text), "{file}: the text has changed");
    }
    for binary in [env!("CARGO_BIN_EXE_muster"), env!("CARGO_BIN_EXE_agent")] {
        // A search of our own would need many seconds in a debug build.
        let search = Command::new("grep").args(["-qF", text, binary]).status().expect("grep runs");
        assert_eq!(search.code(), Some(1), "{binary} has the simulator: build without --workspace");
    }
    for path in manifests().iter().filter(|path| !path.starts_with(root().join("tests"))) {
        let manifest = read(path);
        // Ignore `required-features`. Benchmarks use it to name the features that they need, but it
        // does not enable these features.
        let asking = |line: &&str| line.contains("features = [") && !line.starts_with("required-");
        for line in manifest.lines().filter(asking) {
            let asks = line.contains("\"sim\"") || line.contains("\"planted\"");
            assert!(!asks, "{}: {line}", path.display());
        }
        assert!(!manifest.contains("default = ["), "{} has default features", path.display());
    }
}

#[test]
fn the_chart_shows_the_results_of_the_benchmark() {
    let drawn = Command::new(root().join("scripts/draw-benchmarks")).output().expect("it runs");
    let committed = read(&root().join("docs/reference/benchmarks.svg"));
    assert!(drawn.stdout == committed.as_bytes(), "run scripts/draw-benchmarks as its head says");
}
