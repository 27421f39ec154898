//! Mirrors instances in both directions.
//!
//! A read of a whole catalog is followed by a pause. Changes of health do not wait for its end: the
//! checks that fail are a short list, and show which nodes must be read.

use std::collections::BTreeSet;
use std::time::Duration;

use client::ApiError;
use cmdline::out;
use rt::Clock;
use tokio::time::Instant;

use super::confirm_reads;
use super::rounds::{Changes, Follower, PAUSE_FACTOR, RoundOutcome, watch};
use crate::fields::text;
use crate::migrate::cluster::{ClusterClient, ClusterPair};
use crate::migrate::inventory::{NodeInventory, SkippedItem};
use crate::migrate::plan::nodes::{self, MirrorDirection, NodeChange};
use crate::migrate::read::{self, FailingChecks};
use crate::migrate::write;

/// Longest pause between two reads of a whole catalog. Registrations wait that long, and so does the
/// removal of an instance, whose callers may already fail.
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// Most nodes that are read singly in place of the whole catalog.
const SINGLE_READS_MAX: usize = 32;

#[derive(Default)]
pub(super) struct NodeFollower {
    /// The catalogs of Consul and of Muster; `None` after a round that has failed.
    catalogs: Option<[KnownCatalog; 2]>,
}

impl Follower for NodeFollower {
    const WHAT: &'static str = "instances";

    fn watches(pair: &ClusterPair) -> Vec<Changes<'_>> {
        let watch = |cluster| watch(cluster, read::NODES_PATH.to_owned(), read::NO_NODES);
        vec![watch(&pair.source), watch(&pair.target)]
    }

    async fn round(&mut self, pair: &ClusterPair) -> Result<RoundOutcome, ApiError> {
        // While one cluster is down, the other need not be read.
        confirm_reads(pair).await?;
        let [mut consul, mut muster] = self.catalogs.take().unwrap_or_default();
        let waits = tokio::try_join!(consul.refresh(&pair.source), muster.refresh(&pair.target))?;
        confirm_reads(pair).await?;

        let mut refused = Vec::new();
        let to_muster =
            nodes::mirrors(&consul.nodes, &muster.nodes, MirrorDirection::ToMuster, &mut refused);
        let to_consul =
            nodes::mirrors(&muster.nodes, &consul.nodes, MirrorDirection::ToConsul, &mut refused);
        refused.extend(muster.change(&pair.target, &to_muster).await?);
        refused.extend(consul.change(&pair.source, &to_consul).await?);

        self.catalogs = Some([consul, muster]);
        let unfinished = waits.0.into_iter().chain(waits.1).min();
        Ok(RoundOutcome { refused, unfinished, ..RoundOutcome::default() })
    }
}

/// A catalog as it was last read.
#[derive(Default)]
struct KnownCatalog {
    nodes: NodeInventory,
    /// The index before the last read of all nodes.
    index: Option<u64>,
    /// The end of the pause after that read.
    pause_end: Option<Instant>,
    /// The names in lower case of the nodes that the command has changed since it has read them.
    written: BTreeSet<String>,
}

impl KnownCatalog {
    /// Reads what has changed. If that was only a part, returns the time until the rest can be read.
    async fn refresh(&mut self, cluster: &ClusterClient) -> Result<Option<Duration>, ApiError> {
        let clock = Clock::system();
        let index = read::nodes_index(cluster).await?;
        let mut changed = std::mem::take(&mut self.written);
        if self.index == Some(index) && changed.is_empty() {
            return Ok(None);
        }

        if let Some(wait) = self.pause_end.and_then(|end| end.checked_duration_since(clock.now())) {
            let failing = read::failing_checks(cluster).await?;
            let before = self.failing_checks();
            changed.extend(failing.symmetric_difference(&before).map(|(node, ..)| node.clone()));
            if changed.len() <= SINGLE_READS_MAX && self.read_singly(cluster, changed).await? {
                return Ok(Some(wait));
            }
        }

        let start = clock.now();
        self.nodes = read::nodes(cluster).await?;
        let pause = clock.now().duration_since(start) * PAUSE_FACTOR;
        self.pause_end = Some(clock.now() + pause.min(PAUSE_MAX));
        self.index = Some(index);
        Ok(None)
    }

    /// Returns false if the cluster refuses a name.
    async fn read_singly(
        &mut self,
        cluster: &ClusterClient,
        names: BTreeSet<String>,
    ) -> Result<bool, ApiError> {
        for name in names {
            match client::per_object(read::node(cluster, &name).await)? {
                Ok(Some(node)) => self.nodes.insert(name, node),
                Ok(None) => self.nodes.remove(&name),
                Err(_) => return Ok(false),
            };
        }
        Ok(true)
    }

    fn failing_checks(&self) -> FailingChecks {
        let mut failing = FailingChecks::new();
        for (name, node) in &self.nodes {
            let checks = node.checks.iter().map(|(id, check)| (id, text(check, "Status")));
            let checks = checks.filter(|(_, status)| read::FAILING.contains(status));
            failing
                .extend(checks.map(|(id, status)| (name.clone(), id.clone(), status.to_owned())));
        }
        failing
    }

    async fn change(
        &mut self,
        cluster: &ClusterClient,
        changes: &[NodeChange],
    ) -> Result<Vec<SkippedItem>, ApiError> {
        self.written.extend(changes.iter().map(|change| text(&change.row, "Node").to_lowercase()));
        change_nodes(cluster, changes).await
    }
}

pub(super) async fn change_nodes(
    cluster: &ClusterClient,
    changes: &[NodeChange],
) -> Result<Vec<SkippedItem>, ApiError> {
    let mut refused = Vec::new();
    for change in changes {
        let failures = write::node(cluster, change).await?;
        if failures.is_empty() {
            out::line(format!("{}: {} {}", cluster.name, change.verb, change.what()));
        }
        refused.extend(failures);
    }
    Ok(refused)
}
