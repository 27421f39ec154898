//! Moves the data of Consul, from a running cluster or from a snapshot.

mod report;
mod trial;

use cmdline::CommandResult;
use cmdline::flags::ParsedArgs;

use super::cluster::{ClusterClient, ClusterPair};
pub(super) use super::follow::clean_up;
use super::read::ClusterContents;
use super::records::ConsulSnapshot;
use super::source::MigrationMode;
use super::{compare, copy, follow};

/// Carries out the command. Without a snapshot, `-from` is the address of a Consul agent.
pub(super) async fn run(
    given: &ParsedArgs,
    mode: MigrationMode,
    snapshot: Option<ConsulSnapshot>,
) -> CommandResult {
    let (consul, muster) = match (mode, snapshot.map(ClusterContents::of_snapshot)) {
        (MigrationMode::Follow, None) => return follow::run(given).await,
        (MigrationMode::Follow, Some(_)) => {
            return Err("-follow needs a running Consul; a snapshot does not change".into());
        }
        (MigrationMode::DryRun, Some(consul)) => return report::run(given, &consul).await,
        (MigrationMode::DryRun, None) => {
            let consul = ClusterContents::read(&ClusterClient::source(given).await?).await?;
            return report::run(given, &consul).await;
        }
        (_, Some(consul)) => (consul, ClusterClient::target(given).await?),
        (_, None) => {
            let ClusterPair { source, target } = ClusterPair::connect(given).await?;
            (ClusterContents::read(&source).await?, target)
        }
    };

    match mode {
        MigrationMode::Compare => compare::run(&consul, &muster).await,
        _ => copy::run(&consul, &muster).await,
    }
}
