//! Mirrors the instances of Eureka or Nacos in the catalog: an import of all services, without the
//! lock and the status of a sync. The mirrors are services of nodes such as `10-0-0-1-via-eureka`.

use std::collections::BTreeMap;

use cmdline::{CommandResult, Failure};

use super::cluster::ClusterClient;
use super::plan::nodes;
use super::read;
use crate::driver::SyncReport;
use crate::pattern::NamePatterns;
use crate::services::catalog::{CatalogConnector, CopyLayout, node_and_id};
use crate::services::connector::InstanceSource;
use crate::services::record::ServiceChange;
use crate::services::runner::{RunMode, ServiceRunner, SyncDirection};

/// The mirrors of one source.
pub(super) struct InstanceMirror<'a> {
    pub(super) muster: &'a ClusterClient,
    /// The scheme of the source's addresses, such as `eureka`.
    pub(super) scheme: &'static str,
    /// Its origin marks the mirrors, so that each source changes only its own.
    pub(super) source: &'a dyn InstanceSource,
}

impl InstanceMirror<'_> {
    /// Mirrors the instances until a signal ends the process. Fails if the first read does.
    pub(super) async fn follow(&self) -> CommandResult {
        let report = SyncReport::for_migration();
        self.run(RunMode::Plan, &report).await?;
        self.run(RunMode::Follow, &report).await.map(drop)
    }

    /// Returns a line for each node that [`InstanceMirror::follow`] would change now, and whether
    /// there are instances that it cannot mirror. These are printed.
    pub(super) async fn differences(&self) -> Result<(Vec<String>, bool), Failure> {
        let (present, report) = (read::nodes(self.muster).await?, SyncReport::default());
        let changes = self.run(RunMode::Plan, &report).await?;
        // For each node, the numbers of mirrors to write and to remove.
        let mut counts: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for (_, ServiceChange { put, remove, .. }) in &changes {
            put.iter().for_each(|copy| counts.entry(node_and_id(copy).0).or_default().0 += 1);
            remove.iter().for_each(|copy| counts.entry(node_and_id(copy).0).or_default().1 += 1);
        }
        let lines = counts.into_iter().map(|(name, counts)| {
            let verb = match present.get(name) {
                None => "create",
                Some(node) if counts == (0, node.services.len()) => nodes::removal(node).verb,
                Some(_) => "update",
            };
            format!("to {verb}: {}", nodes::describe(name))
        });
        Ok((lines.collect(), report.verdict().is_err()))
    }

    async fn run(
        &self,
        mode: RunMode,
        report: &SyncReport,
    ) -> Result<Vec<(&'static str, ServiceChange)>, Failure> {
        let muster =
            CatalogConnector::of_muster(self.muster.api().clone(), CopyLayout::Mirror(self.scheme));
        let source = Some((self.source, NamePatterns::new(&["*"])));
        let directions =
            vec![SyncDirection::new("import", source, &muster, &self.source.origin(), mode)];
        Ok(ServiceRunner { directions, mode, report, driver: None }.run().await?)
    }
}
