//! Sends a request that takes something back, after a preview and a question.

use client::BlockingClient;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{CommandResult, input};
use reqwest::Method;

use super::Report;

/// The flag of all commands that print a [`Report`].
pub const DRY_RUN: Flag = flag("dry-run", Kind::Bool, "Only show what would change.");

/// Sends a request that returns a report. On a terminal, it first shows a preview, and asks the question.
pub fn change(
    given: &ParsedArgs,
    agent: &BlockingClient,
    path: &str,
    query: &[(&str, &str)],
    question: &str,
) -> CommandResult {
    let is_dry_run = given.is("dry-run");
    if is_dry_run || (!given.is("yes") && input::is_interactive()) {
        let preview = agent.ok(Method::PUT, path, &[query, &[("dry-run", "")]].concat(), None)?;
        Report::print(given, agent, &preview)?;
        if is_dry_run {
            return Ok(());
        }
        if input::user_declines(question) {
            return Err("nothing was changed".into());
        }
    }

    Report::print(given, agent, &agent.ok(Method::PUT, path, query, None)?)
}
