//! `connect …` and `intention …`: the commands of service segmentation.

use super::Command;

pub(super) fn commands() -> Vec<Command> {
    let mut commands = Vec::new();
    commands
}
