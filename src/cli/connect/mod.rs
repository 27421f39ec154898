//! `connect …` and `intention …`: the commands of service segmentation.

mod authority;
mod intention;
mod proxy;

use super::Command;

pub(super) fn commands() -> Vec<Command> {
    let mut commands = vec![proxy::COMMAND];
    commands.extend(authority::COMMANDS);
    commands.extend(intention::COMMANDS);
    commands
}
