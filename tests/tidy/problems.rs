//! Work that retries reports to `rt::problems`, and the web UI can translate what it reports.

use regex::Regex;

use super::{read, root, sources};

/// Files and folders that retry without a report of their own, each with the reason.
const EXEMPT: [(&str, &str); 22] = [
    ("tests", "not part of the program"),
    ("cli/src", "a command prints its errors"),
    ("src/commands", "a command prints its errors"),
    ("cli/sync", "a process without an agent; `doctor` reads its check"),
    ("cli/proxy", "a process without an agent, which reports only in its log"),
    ("lib/net/src/client", "the caller of the request gets the error"),
    ("lib/net/src/retry_pause.rs", "the caller of the request gets the error"),
    ("server/src/endpoint", "the caller of the request gets the error"),
    ("agent/gossip/src/discovery", "the attempt to join gets the error, and reports it"),
    ("agent/gossip/src/join/attempt.rs", "the loop that repeats the attempt reports"),
    ("agent/peers", "no I/O, and only during an outage, which has its findings"),
    ("agent/cluster/src/view/overlay.rs", "only during an outage"),
    ("server/src/raft/replication/connections.rs", "the pool of connections reports"),
    ("server/src/raft/storage/disk_space.rs", "`doctor` measures the disk itself"),
    ("server/src/undo/copier.rs", "an undo looks on all servers, and says if none has its file"),
    ("server/src/leader/primary/previous_release.rs", "its driver reports"),
    ("agent/src/containers/tracker.rs", "its driver reports"),
    ("agent/src/peer_driver/grant_store.rs", "its driver reports"),
    (
        "agent/src/registries/dormant.rs",
        "anti-entropy has the same token and connection, and reports",
    ),
    ("agent/src/templates/follow.rs", "its driver reports"),
    ("agent/src/templates/schedule.rs", "its driver reports"),
    ("lib/rt", "the mechanism itself"),
];

#[test]
fn files_that_retry_report_their_problems() {
    let retries =
        Regex::new(r#"\bBackoff\b|;[\s\\]+(retrying|trying again")|will retry|keeps trying"#)
            .expect("a pattern");
    // The proposals of the leader's tasks report by themselves.
    let reports = Regex::new(r"problems::|_problem\(|context\.propose(_in)?\(").expect("a pattern");

    let mut silent = sources();
    silent.retain(|path| !EXEMPT.iter().any(|(exempt, _)| path.starts_with(root().join(exempt))));
    silent.retain(|path| {
        let text = read(path);
        retries.is_match(&text) && !reports.is_match(&text)
    });
    assert!(silent.is_empty(), "these should report to lib/rt/src/problems: {silent:#?}");
}

#[test]
fn each_kind_of_problem_has_its_own_name_and_chinese_texts() {
    let kind = Regex::new(r#"ProblemKind::new\(\s*"([a-z-]+)""#).expect("a pattern");
    let chinese = read(&root().join("agent/ui/js/text/tasks.js"));

    let mut tasks = std::collections::BTreeSet::new();
    for path in sources().iter().filter(|path| !path.ends_with("tests.rs")) {
        for found in kind.captures_iter(&read(path)) {
            let task = &found[1];
            assert!(tasks.insert(task.to_owned()), "two kinds are named {task}");
            assert!(chinese.contains(&format!("'{task}':")), "{task} lacks Chinese texts");
        }
    }
    assert!(tasks.len() > 30, "{tasks:?}");
}

#[test]
fn readers_of_reports_know_each_kind_of_problem_of_an_agent() {
    let kind = Regex::new(r"static (\w+): ProblemKind").expect("a pattern");
    let known = read(&root().join("agent/src/problems/known.rs"));

    let mut paths = sources();
    paths.retain(|path| !path.ends_with("tests.rs") && !path.starts_with(root().join("server")));
    for path in paths {
        for found in kind.captures_iter(&read(&path)) {
            let name = &found[1];
            assert!(known.contains(&format!("::{name},")), "add {name} to problems/known.rs");
        }
    }
}
