//! Runs the examples in the user documentation against a real agent, and compares their output.
//!
//! In a block ```` ```console ````, a line that begins with `$ ` is a command, and `> ` continues
//! the command. All other lines are output. `…` in the output matches anything.
//!
//! Ids and indexes in the actual output may differ from those in the page. But each id or index in
//! the page must stand for exactly one actual value, throughout the page.
//!
//! One shell runs all commands of a page. A page needs no loop to wait for a change, because
//! [`Terminal::run_and_check`] repeats reads. `UPDATE=1` replaces wrong output in the page.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use regex::Regex;

use crate::terminal::Terminal;
use crate::{Muster, Network, dev_with, eventually, run};

/// Address of the agent on the pages. The test replaces it by the address of its own agent.
const LOOPBACK: &str = "127.0.0.1";

/// The command with which the quick start starts two datacenters.
pub(crate) const CLUSTER_START: &str = "scripts/dev-cluster --datacenters 2";

/// A command in a page.
pub(crate) struct Step {
    pub(crate) command: String,
    /// Lines of the page that show the command's output.
    pub(crate) shown: Range<usize>,
}

pub(crate) fn steps(page: &[&str]) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut block = "";
    for (number, line) in page.iter().enumerate() {
        if let Some(kind) = line.strip_prefix("```") {
            block = kind;
            continue;
        }
        if block != "console" {
            continue;
        }

        let next = number + 1;
        if let Some(command) = line.strip_prefix("$ ") {
            steps.push(Step { command: format!("{command}\n"), shown: next..next });
            continue;
        }

        let step = steps.last_mut().expect("a block begins with a command");
        if let Some(command) = line.strip_prefix("> ") {
            assert_eq!(step.shown.start, step.shown.end, "line {next}: > after output");
            step.command.push_str(command);
            step.command.push('\n');
            step.shown.start = next;
        }
        step.shown.end = next;
    }
    steps
}

/// Returns output as a page shows it: with the page's address, and with one newline at its end.
fn as_printed(output: &str, ip: &str) -> String {
    if output.is_empty() {
        return String::new();
    }
    let text = output.replace("\r\n", "\n").replace(ip, LOOPBACK);
    format!("{}\n", text.trim_end_matches('\n'))
}

/// Replaces each run of spaces between words by one space.
fn without_padding(text: &str) -> String {
    text.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Maps the ids and indexes in a page to those of this run.
#[derive(Default)]
pub(crate) struct Names {
    known: BTreeMap<String, String>,
}

impl Names {
    /// Compares the output in a page with the actual output.
    pub(crate) fn matches(&mut self, shown: &str, happened: &str) -> Result<(), String> {
        let names = Regex::new(
            r#"(?P<id>[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})|(?i:(CreateIndex|ModifyIndex|Consul-Index|FENCE|modify index|snapshot to index)"?[:=\s]+)(?P<index>\d+)|…"#,
        )
        .expect("a pattern");
        let mut pattern = "(?s)^".to_owned();
        let mut new = Vec::new();
        let mut end = 0;
        for found in names.captures_iter(shown) {
            let (name, any) = match (found.name("id"), found.name("index")) {
                (Some(id), _) => (id, "([0-9a-f-]{36})"),
                (_, Some(index)) => (index, r"(\d+)"),
                _ => {
                    let dots = found.get(0).expect("the whole");
                    pattern += &regex::escape(&shown[end..dots.start()]);
                    pattern += ".*?";
                    end = dots.end();
                    continue;
                }
            };
            pattern += &regex::escape(&shown[end..name.start()]);
            end = name.end();
            match self.known.get(name.as_str()) {
                Some(value) => pattern += &regex::escape(value),
                None => {
                    pattern += any;
                    new.push(name.as_str().to_owned());
                }
            }
        }
        pattern += &regex::escape(&shown[end..]);
        pattern.push('$');
        let pattern = Regex::new(&pattern).map_err(|error| error.to_string())?;
        let found = pattern.captures(happened).ok_or("it is something else")?;
        for (name, value) in new.into_iter().zip(found.iter().skip(1).flatten()) {
            let value = value.as_str().to_owned();
            match self.known.get(&name) {
                Some(known) if *known != value => {
                    return Err(format!("{name} stands for {known} and for {value}"));
                }
                Some(_) => {}
                None => {
                    if let Some((other, _)) = self.known.iter().find(|(_, known)| **known == value)
                    {
                        return Err(format!("{name} and {other} both stand for {value}"));
                    }
                    self.known.insert(name, value);
                }
            }
        }
        Ok(())
    }
}

#[expect(clippy::disallowed_methods, reason = "this variable is an argument of the tests")]
fn update() -> bool {
    std::env::var_os("UPDATE").is_some()
}

/// Returns the path of a page and its text.
pub(crate) fn read(page: &str) -> (PathBuf, String) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(page);
    let text = std::fs::read_to_string(&path).expect("the page");
    (path, text)
}

/// Returns the first block of this kind in a page.
fn first_block(page: &str, kind: &str) -> String {
    let (_, text) = read(page);
    let (_, rest) = text.split_once(&format!("```{kind}\n")).expect("a block");
    rest.split_once("```").expect("the end of the block").0.to_owned()
}

/// Starts an agent with the configuration that the page on access control shows, and with these
/// additional settings in HCL. Waits until the built-in policies and tokens exist.
fn secured(dir: &Path, ip: &str, settings: &str) -> Muster {
    let config = dir.join("acl.hcl");
    std::fs::write(&config, first_block("docs/operating/access-control.md", "hcl"))
        .expect("written");
    let (config, settings) =
        (format!("-config-file={}", config.display()), format!("-hcl={settings}"));
    let dev = Muster::dev(dir, ip, &["-node=n", &config, &settings]);
    dev.wait_for_leader();
    eventually("the anonymous token", || {
        let (code, _, error) = run(&dev, &["acl", "token", "read"], &["-self", "-token=anonymous"]);
        if code == 0 { Ok(()) } else { Err(error) }
    });
    dev
}

/// Checks a page. Fails if the page has fewer than `least` steps.
fn follow(page: &str, least: usize) {
    follow_with(&[], page, least);
}

/// Like [`follow`], but starts the agent with additional arguments.
fn follow_with(args: &[&str], page: &str, least: usize) {
    let (_dir, dev) = dev_with(args);
    follow_on(&dev, page, least);
}

/// Like [`follow`], with an agent that is already running.
pub(crate) fn follow_on(dev: &Muster, page: &str, least: usize) {
    let (path, text) = read(page);
    let lines: Vec<&str> = text.lines().collect();
    // The steps after that line need the cluster, and `quick_start` runs them.
    let for_one_agent = lines.iter().take_while(|line| line.trim() != CLUSTER_START).count();
    let steps = steps(&lines[..for_one_agent]);
    assert!(steps.len() >= least, "{page} has {} steps", steps.len());

    let address = format!("{}:8500", dev.ip);
    let mut terminal = Terminal::open(&[("MUSTER_HTTP_ADDR", address.as_str())]);
    terminal.run("PATH=$PWD/target/debug:$PATH");

    let mut names = Names::default();
    let (mut wrong, mut corrected) = (Vec::new(), Vec::new());
    let mut line = 0;
    for step in &steps {
        let range = &step.shown;
        let shown: String = lines[range.clone()].iter().map(|line| format!("{line}\n")).collect();
        let mut happened = String::new();
        let compared = terminal.run_and_check(&step.command.replace(LOOPBACK, &dev.ip), |output| {
            happened = as_printed(output, &dev.ip);
            if shown.contains(LOOPBACK) {
                // The agent's address is longer than the page's, which widens a table's column.
                names.matches(&without_padding(&shown), &without_padding(&happened))
            } else {
                names.matches(&shown, &happened)
            }
        });

        corrected.extend(lines[line..range.start].iter().map(|line| (*line).to_owned()));
        line = range.end;
        match compared {
            Ok(()) => corrected.extend(lines[range.clone()].iter().map(|line| (*line).to_owned())),
            Err(why) => {
                corrected.extend(happened.lines().map(str::to_owned));
                let (at, command) = (range.start, &step.command);
                wrong.push(format!(
                    "{page}:{at}: $ {command}shows:\n{shown}but the output is ({why}):\n{happened}"
                ));
            }
        }
    }
    if update() && !wrong.is_empty() {
        corrected.extend(lines[line..].iter().map(|line| (*line).to_owned()));
        std::fs::write(&path, corrected.join("\n") + "\n").expect("written");
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_readme_is_true() {
    follow("README.md", 6);
}

#[test]
fn the_chinese_readme_has_the_same_steps() {
    assert_eq!(first_block("README.zh-CN.md", "console"), first_block("README.md", "console"));
}

#[test]
fn the_quick_start_is_true() {
    follow("docs/quick-start.md", 5);
}

#[test]
fn the_page_on_services_is_true() {
    follow("docs/using/services.md", 25);
}

#[test]
fn the_page_on_keys_is_true() {
    follow("docs/using/kv.md", 25);
}

#[test]
fn the_page_on_configuration_files_is_true() {
    follow("docs/using/appconfig.md", 30);
}

#[test]
fn the_page_on_files_from_git_is_true() {
    follow("docs/using/sync-files.md", 4);
}

#[test]
fn the_page_on_locks_is_true() {
    follow("docs/using/locks.md", 30);
}

#[test]
fn the_page_on_scheduled_jobs_is_true() {
    follow("docs/using/scheduled-jobs.md", 4);
}

#[test]
fn the_rules_for_locks_are_true() {
    follow("docs/reference/locks.md", 6);
}

#[test]
fn the_page_on_leases_is_true() {
    follow("docs/using/leases.md", 16);
}

#[test]
fn the_page_on_namespaces_is_true() {
    follow("docs/using/namespaces.md", 17);
}

#[test]
fn the_page_on_segmentation_is_true() {
    follow("docs/using/segmentation.md", 4);
}

#[test]
fn the_page_on_traffic_rules_is_true() {
    follow("docs/using/traffic.md", 9);
}

#[test]
fn the_page_on_templates_is_true() {
    follow("docs/using/templates.md", 8);
}

#[test]
fn the_page_on_transactions_is_true() {
    follow("docs/using/transactions.md", 8);
}

#[test]
fn the_page_on_watching_is_true() {
    follow("docs/using/watching.md", 12);
}

#[test]
fn the_page_on_streams_is_true() {
    follow("docs/using/streams.md", 9);
}

#[test]
fn the_page_on_distances_is_true() {
    follow("docs/using/coordinates.md", 5);
}

#[test]
fn the_page_on_prepared_queries_is_true() {
    follow("docs/using/prepared-queries.md", 19);
}

#[test]
fn the_page_on_the_proxy_is_true() {
    follow("docs/using/proxy.md", 7);
}

#[test]
fn the_page_on_config_entries_is_true() {
    follow("docs/using/config-entries.md", 9);
}

#[test]
fn the_page_on_events_is_true() {
    follow("docs/using/events.md", 11);
}

#[test]
fn the_page_on_drains_is_true() {
    follow("docs/operating/drains.md", 4);
}

#[test]
fn the_page_on_members_is_true() {
    follow("docs/operating/members.md", 8);
}

#[test]
fn the_page_on_datacenters_is_true() {
    follow("docs/operating/datacenters.md", 14);
}

#[test]
fn the_page_on_regions_is_true() {
    follow("docs/operating/regions.md", 25);
}

#[test]
fn the_page_on_dns_is_true() {
    follow("docs/using/dns.md", 5);
}

#[test]
fn the_page_on_the_history_is_true() {
    follow("docs/reference/history.md", 3);
}

#[test]
fn the_page_on_troubleshooting_is_true() {
    follow("docs/operating/troubleshooting.md", 3);
}

#[test]
fn the_page_on_undo_is_true() {
    follow("docs/operating/undo.md", 11);
}

#[test]
fn the_page_on_backups_is_true() {
    follow("docs/operating/backup.md", 7);
}

#[test]
fn the_page_on_encryption_is_true() {
    let key = "-encrypt=AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
    follow_with(&[key], "docs/operating/encryption.md", 7);
}

#[test]
fn the_page_on_nacos_is_true() {
    follow_with(&["-nacos-port=8848"], "docs/protocols/nacos.md", 6);
}

#[test]
fn the_pages_on_eureka_and_apollo_are_true() {
    follow_with(&["-eureka-port=8761"], "docs/protocols/eureka.md", 5);
    follow_with(&["-apollo-port=8080"], "docs/protocols/apollo.md", 7);
}

#[test]
fn the_page_on_spring_is_true() {
    let key = "-hcl=spring_config { encrypt_key = \"example\" }";
    follow_with(&["-spring-config-port=8888", key], "docs/protocols/spring-config.md", 11);
}

#[test]
fn the_page_on_tls_is_true() {
    follow("docs/operating/tls.md", 5);
}

#[test]
fn the_page_on_access_control_is_true() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = secured(dir.path(), &Network::new().ip(1), "");
    follow_on(&dev, "docs/operating/access-control.md", 11);
}

#[test]
fn the_page_on_approvals_is_true() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = secured(dir.path(), &Network::new().ip(1), "");
    follow_on(&dev, "docs/using/approvals.md", 10);
}

#[test]
fn the_page_on_users_is_true() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = secured(dir.path(), &Network::new().ip(1), "");
    follow_on(&dev, "docs/operating/users.md", 10);
}

#[test]
fn different_output_is_noticed() {
    let (a, b) = ("11111111-1111-1111-1111-111111111111", "22222222-2222-2222-2222-222222222222");
    let (x, y) = ("aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa", "bbbbbbbb-bbbb-bbbb-bbbb-bbbbbbbbbbbb");
    let mut names = Names::default();
    assert_eq!(names.matches(&format!("ID {a}\n"), &format!("ID {x}\n")), Ok(()));
    assert_eq!(names.matches(&format!("{a} {b}\n"), &format!("{x} {y}\n")), Ok(()));
    assert!(names.matches(&format!("{b}\n"), &format!("{x}\n")).is_err(), "another id");
    assert!(names.matches("true\n", "false\n").is_err());
    assert!(names.matches("true\n", "true\nmore\n").is_err());
    assert_eq!(names.matches("[\n…\n]\n", "[\n 1,\n 2\n]\n"), Ok(()));
    let shown = r#""CreateIndex": 7, "ModifyIndex": 7"#;
    assert!(names.matches(shown, r#""CreateIndex": 31, "ModifyIndex": 32"#).is_err());
    assert_eq!(names.matches(shown, r#""CreateIndex": 31, "ModifyIndex": 31"#), Ok(()));
    assert!(names.matches("\"LockIndex\": 1", "\"LockIndex\": 2").is_err(), "that one counts");
}
