//! `connect …` and `intention …`: the commands of service segmentation.

mod authority;
mod intention;

use cmdline::Command;

pub(super) fn commands() -> Vec<Command> {
    let mut commands = Vec::from(authority::COMMANDS);
    commands.extend(intention::COMMANDS);
    commands
}
