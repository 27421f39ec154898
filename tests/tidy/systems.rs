//! Checks that only the module `rt::os` knows about operating systems. The ordinary CI run compiles
//! only that crate for Windows and macOS, so it would not notice such code elsewhere.
//!
//! Tests may use Linux, because they run only there.

use std::path::Path;

use regex::Regex;

use crate::{manifests, read, root, sources};

const HOME: &str = "lib/rt/src/os";

/// For each rule: what code must not contain, and what it should use.
const RULES: &[(&str, &str)] = &[
    (r"\bos::(unix|linux|macos|darwin|windows|fd)\b", "a function of rt::os"),
    (r"\b(libc|nix|rustix|windows_sys|windows_service)::", "a function of rt::os"),
    (r"\b(net|signal|io)::(unix|windows)\b|\bnet::(\{[^}]*)?\bUnix", "a type of rt::os"),
    (r"cfg(_attr|!|_select!)? ?[({].*\b(unix|windows|target_(os|env|family|vendor))\b", "rt::os"),
    (r"\.unix_socket\(", "rt::with_unix_socket!"),
    (r"\.(process_group|pre_exec)\(", "rt::ProcessGroup"),
    (r"set_reuse_(address|port)|set_tcp_user_timeout", "rt::net"),
    (r"raw_os_error", "io::ErrorKind, because each system has its own numbers"),
    (r"\bfs::rename\(", "rt::os::rename"),
    (r"File::open\(&?\w*(dir|folder)\w*\)", "rt::os::sync_folder or lock_folder"),
    (r#""/(proc|sys|dev|bin|tmp)/|"/etc/(passwd|group)"|"(HOME|SHELL)""#, "a fact from rt::os"),
];

/// For each exception: the file, the text that it may contain, and the reason.
const EXCEPTIONS: &[(&str, &str, &str)] = &[
    ("src/main.rs", "target_env", "only the program itself knows that it contains glibc"),
    ("agent/src/containers/rules.rs", "/bin/sh", "this shell runs inside a container"),
];

/// Returns the lines of a file that are neither comments nor tests, each with its number.
fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let end = text.find("#[cfg(test)]\nmod tests {").unwrap_or(text.len());
    (1..).zip(text[..end].lines()).filter(|(_, line)| !line.trim_start().starts_with("//"))
}

fn is_test(path: &Path) -> bool {
    path.iter().any(|part| part == "tests" || part == "tests.rs")
}

fn rules() -> Vec<(Regex, &'static str)> {
    RULES.iter().map(|(rule, advice)| (Regex::new(rule).expect("a pattern"), *advice)).collect()
}

#[test]
fn only_one_module_calls_the_interface_of_one_system() {
    let (rules, mut found, mut unused) = (rules(), Vec::new(), EXCEPTIONS.to_vec());
    for source in sources() {
        let path = source.strip_prefix(root()).expect("below the root");
        if path.starts_with(HOME) || is_test(path) {
            continue;
        }
        for (number, line) in code(&read(&source)) {
            let Some((_, advice)) = rules.iter().find(|(rule, _)| rule.is_match(line)) else {
                continue;
            };
            let allows = |(file, text, _): &(&str, &str, _)| path == *file && line.contains(text);
            unused.retain(|exception| !allows(exception));
            if !EXCEPTIONS.iter().any(allows) {
                found.push(format!("{}:{number}: use {advice}: {}", path.display(), line.trim()));
            }
        }
    }
    assert!(found.is_empty(), "code for one system outside of {HOME}:\n{}", found.join("\n"));
    assert!(unused.is_empty(), "these exceptions are no longer needed: {unused:?}");
}

#[test]
fn only_one_crate_depends_on_the_library_of_one_system() {
    let library = Regex::new(r"(?m)^(libc|nix|rustix|windows-\w+)\b").expect("a pattern");
    for manifest in manifests() {
        let path = manifest.strip_prefix(root()).expect("below the root");
        if path.starts_with("lib/rt") || is_test(path) {
            continue;
        }
        for table in read(&manifest).split("\n[") {
            let is_bound = table.starts_with("target.")
                || table.starts_with("dependencies]") && library.is_match(table);
            assert!(!is_bound, "{} should use rt::os", path.display());
        }
    }
}

#[test]
fn rules_tell_calls_of_one_system_from_portable_code() {
    let rules = rules();
    let is_refused = |line: &str| rules.iter().any(|(rule, _)| rule.is_match(line));
    for line in [
        "use std::os::unix::fs::PermissionsExt as _;",
        "use tokio::net::{TcpStream, UnixStream};",
        "use tokio::signal::unix::signal;",
        r#"#[cfg(not(target_os = "linux"))]"#,
        "if cfg!(windows) {",
        "cause.raw_os_error() == Some(5)",
        "File::open(directory)?.sync_all()",
        r#"Command::new("/bin/sh")"#,
    ] {
        assert!(is_refused(line), "{line}");
    }
    for line in ["use rt::os::{self, UnixStream};", r#"#[cfg(feature = "sim")]"#, "all.windows(2)"]
    {
        assert!(!is_refused(line), "{line}");
    }
}
