//! Generates the manual's page of commands from the texts of the help, and tests that the page in
//! the repository is current. `UPDATE=1` rewrites it.

use std::fmt::Write as _;
use std::path::Path;

use cmdline::Command;
use cmdline::flags::Flag;

use super::{by_topic, synopsis};
use crate::commands::commands;

const PAGE: &str = "docs/reference/commands.md";

const INTRODUCTION: &str = "# Commands

<!-- Generated from the help. To rewrite it: UPDATE=1 cargo test --bin muster page_of_commands -->

This page has the same texts as `muster help`. Options come before arguments, and are written as
`-name=value` or `-name value`. Every command that prints a list takes `-format=json`.
";

/// Returns the page in Markdown.
fn page(commands: &[Command]) -> String {
    let topics = by_topic(commands);
    let mut page = format!("{INTRODUCTION}\n| topic | commands |\n|---|---|\n");
    for (title, commands) in &topics {
        // A group links to its first command.
        let mut firsts = commands.clone();
        firsts.dedup_by_key(|command| first_word(command));
        let link = |command: &Command| {
            format!("[{}](#muster-{})", first_word(command), command.name.replace(' ', "-"))
        };
        let links: Vec<String> = firsts.into_iter().map(link).collect();
        let _ = writeln!(page, "| {title} | {} |", links.join(", "));
    }
    page.push_str(
        "\n## Connection options\n\nCommands that talk to an agent take these options.\n",
    );
    write_flags(&mut page, client::FLAGS);
    for (title, commands) in topics {
        let _ = writeln!(page, "\n## {title}");
        commands.into_iter().for_each(|command| write_command(&mut page, command));
    }
    page
}

fn first_word(command: &Command) -> &'static str {
    command.name.split(' ').next().unwrap_or_default()
}

fn write_command(page: &mut String, command: &Command) {
    let _ = writeln!(page, "\n### muster {}\n\n    {}\n", command.name, synopsis(command));
    for line in command.summary.lines() {
        // Indented lines are examples, which Markdown shows as they are.
        let line = if line.starts_with("    ") { line.to_owned() } else { escape(line) };
        let _ = writeln!(page, "{line}");
    }
    write_flags(page, &(command.flags)());
    if command.client {
        page.push_str("\nTakes the [connection options](#connection-options).\n");
    }
}

fn write_flags(page: &mut String, flags: &[Flag]) {
    if !flags.is_empty() {
        page.push_str("\n| option | meaning |\n|---|---|\n");
    }
    for Flag { name, kind, help } in flags {
        let _ = writeln!(page, "| `-{name}{}` | {} |", kind.value(), escape(help));
    }
}

/// Escapes the characters that Markdown would take for emphasis, HTML or the end of a cell.
fn escape(text: &str) -> String {
    ['\\', '*', '<', '|']
        .iter()
        .fold(text.to_owned(), |text, c| text.replace(*c, &format!("\\{c}")))
}

#[test]
#[expect(clippy::disallowed_methods, reason = "this variable is an argument of the test")]
fn page_of_commands_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(PAGE);
    let wanted = page(&commands());
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, &wanted).expect("written");
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    let difference = found.lines().zip(wanted.lines()).find(|(found, wanted)| found != wanted);
    assert!(found == wanted, "{PAGE} is stale; run this test with UPDATE=1: {difference:?}");
}
