//! `migrate -from=eureka://…`: mirrors the instances of an Eureka server.

use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, Failure, out};

use super::cluster::ClusterClient;
use super::mirror::InstanceMirror;
use super::source::{MigrationMode, MigrationSource};
use crate::address::SourceAddress;
use crate::services::eureka::{EurekaConnector, PORT, SCHEME};

pub(super) const SOURCE: MigrationSource = MigrationSource {
    scheme: SCHEME.name,
    port: PORT,
    run: |given, address, mode| Box::pin(run(given, address, mode)),
};

async fn run(given: &ParsedArgs, address: &SourceAddress, mode: MigrationMode) -> CommandResult {
    if mode == MigrationMode::Copy {
        return Err("a copy of instances would soon be wrong; use -follow".into());
    }
    let source = &EurekaConnector::new(given, address).await?;
    let muster = &ClusterClient::target(given).await?;
    let mirror = InstanceMirror { muster, scheme: SOURCE.scheme, source };
    if mode == MigrationMode::Follow {
        return mirror.follow().await;
    }
    let (lines, has_problems) = mirror.differences().await?;
    let is_equal = lines.is_empty() && !has_problems;
    out::lines(if is_equal { vec!["No differences".to_owned()] } else { lines });
    if mode == MigrationMode::Compare && !is_equal { Err(Failure::Code(1)) } else { Ok(()) }
}
