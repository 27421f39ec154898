//! Moves the data of Consul, from a running cluster or from a snapshot.

use cmdline::CommandResult;
use cmdline::flags::ParsedArgs;

use super::cluster::ClusterPair;
use super::records::ConsulSnapshot;
use super::source::MigrationMode;
use super::{compare, copy, follow};

/// Carries out the command. Without a snapshot, `-from` is the address of a Consul agent.
pub(super) async fn run(
    given: &ParsedArgs,
    mode: MigrationMode,
    _snapshot: Option<ConsulSnapshot>,
) -> CommandResult {
    match mode {
        MigrationMode::Follow => follow::run(given).await,
        MigrationMode::Compare => compare::run(&ClusterPair::connect(given).await?).await,
        MigrationMode::DryRun => copy::run(&ClusterPair::connect(given).await?, true).await,
        MigrationMode::Copy => copy::run(&ClusterPair::connect(given).await?, false).await,
    }
}

pub(super) use super::follow::clean_up;
