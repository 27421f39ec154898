//! Sends a request that takes something back, after a preview and a question.

use client::BlockingClient;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{CommandResult, Failure, input};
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
    let send = |preview: &[(&str, &str)]| {
        Ok(agent.ok(Method::PUT, path, &[query, preview].concat(), None)?)
    };
    let declines = input::is_interactive().then_some(|| input::user_declines(question));
    change_by(given, agent, send, declines)
}

/// Like [`change`]. `send` gets the parameters that ask for a preview, and returns the body of the response.
/// `declines` asks the question, if there is a terminal.
pub fn change_by(
    given: &ParsedArgs,
    agent: &BlockingClient,
    mut send: impl FnMut(&[(&str, &str)]) -> Result<Vec<u8>, Failure>,
    declines: Option<impl FnOnce() -> bool>,
) -> CommandResult {
    const PREVIEW: &[(&str, &str)] = &[("dry-run", "")];
    if given.is("dry-run") {
        return Report::print(given, agent, &send(PREVIEW)?);
    }

    if let Some(declines) = declines.filter(|_| !given.is("yes")) {
        Report::print(given, agent, &send(PREVIEW)?)?;
        if declines() {
            return Err("nothing was changed".into());
        }
    }
    Report::print(given, agent, &send(&[])?)
}
