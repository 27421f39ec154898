//! `connect …` and `intention …`: the commands of service segmentation.

mod intention;
mod proxy;

use super::Command;

pub(super) fn commands() -> Vec<Command> {
    let mut commands = vec![proxy::COMMAND];
    commands.extend(intention::COMMANDS);
    commands
}
