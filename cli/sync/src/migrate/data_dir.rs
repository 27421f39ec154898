//! `migrate -from-data-dir`: registers with a running agent of Muster what clients had registered with
//! the Consul agent of the same machine.

use std::path::Path;

use client::BlockingClient;
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, out};
use serde_json::Value;

use super::cluster::require_muster;
use crate::takeover::{self, RunningAgent, StoredRegistrations, TargetAgent as _};

pub(super) fn run(given: &ParsedArgs, dir: &str, dry_run: bool) -> CommandResult {
    let dir = Path::new(dir);
    let stored = StoredRegistrations::read(dir)?;
    let mut agent = RunningAgent(BlockingClient::new(given)?);
    require_muster(&agent.0.get::<Value>("/v1/agent/self", &[])?)?;

    if dir.join("acl-tokens.json").exists() {
        out::line("not copied: the agent's tokens in acl-tokens.json: use muster migrate prepare");
    }
    if dry_run {
        return takeover::rehearse(&stored, &agent.contents()?, None);
    }
    takeover::run(&stored, &mut agent, None)
}
