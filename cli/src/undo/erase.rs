//! `undo -erase`: erases earlier values, and says where they may remain.

use client::BlockingClient;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{CommandResult, input, out};
use reqwest::Method;

use super::PATH;

pub(super) fn flags() -> Vec<Flag> {
    vec![flag("erase", Kind::Bool, "Erase all that is kept for undo, on all servers.")]
}

pub(super) fn run(given: &ParsedArgs, agent: &BlockingClient) -> CommandResult {
    if given.is("dry-run") {
        return Err("-erase has no dry run; muster undo lists what is kept".into());
    }
    let question = "Erase the history of all keys, all undo files and the default snapshots?";
    if !given.is("yes") && input::user_declines(question) {
        return Err("nothing was erased".into());
    }

    agent.ok(Method::DELETE, PATH, &[], None)?;
    out::line("Erased all that was kept for undo. Each server deletes its files within seconds.");
    Ok(())
}
