//! Follows tokens, policies and the other objects from Consul to Muster.

use std::collections::BTreeSet;
use std::time::Duration;

use client::ApiError;
use cmdline::out;
use rt::Clock;
use serde_json::Value;

use super::rounds::{Changes, Follower, PAUSE_FACTOR, RoundOutcome, watch};
use super::{confirm_reads, save};
use crate::migrate::cluster::{ClusterClient, ClusterPair};
use crate::migrate::inventory::{CopyVerdict, KeyRange, SkippedItem};
use crate::migrate::plan::objects::{ObjectComparison, announce};
use crate::migrate::plan::record::CopyRecord;
use crate::migrate::read::{self, ClusterObjects, ObjectReader};
use crate::migrate::write;

/// Prefix of the keys of the objects' record.
const RECORD_PREFIX: &str = "muster-migrate/objects/";
/// Longest pause after a read. It is short because of revocations, and only spares a Consul at which
/// programs log in all the time.
const PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct ObjectFollower {
    /// Whether the global objects reach this datacenter by replication.
    is_secondary: bool,
    consul: ObjectReader,
    muster: ObjectReader,
    /// Consul's objects in the last round, if it has left nothing to do.
    finished: Option<ClusterObjects>,
    /// The notes of the last round; `None` before the first.
    notes: Option<BTreeSet<String>>,
}

impl ObjectFollower {
    pub(super) async fn new(muster: &ClusterClient) -> Result<Self, ApiError> {
        let roles: Value = muster.get("/v1/operator/primary", &[]).await?;
        let primary =
            roles["Primary"].as_str().filter(|it| !it.is_empty() && roles["Datacenter"] != *it);
        if let Some(primary) = primary {
            out::line(format!(
                "Policies, roles, global tokens and config entries follow only in the primary datacenter {primary}"
            ));
        }
        Ok(Self { is_secondary: primary.is_some(), ..Self::default() })
    }

    /// Prints all notes of the first round, and later only new changes: each login would add a note.
    fn print_notes(&mut self, notes: &[SkippedItem]) {
        let is_new = |note: &&SkippedItem| match &self.notes {
            Some(printed) => {
                note.verdict == CopyVerdict::Changed && !printed.contains(&note.line())
            }
            None => true,
        };
        out::lines(notes.iter().filter(is_new).map(SkippedItem::line));
        self.notes = Some(notes.iter().map(SkippedItem::line).collect());
    }
}

impl Follower for ObjectFollower {
    const WHAT: &'static str = "ACLs, queries, config entries and settings";

    fn watches(pair: &ClusterPair) -> Vec<Changes<'_>> {
        read::object_paths().into_iter().map(|path| watch(&pair.source, path, &[])).collect()
    }

    async fn round(&mut self, pair: &ClusterPair) -> Result<RoundOutcome, ApiError> {
        let clock = Clock::system();
        let start = clock.now();
        let consul = read_objects(&mut self.consul, &pair.source).await?;
        let pause = (clock.now().duration_since(start) * PAUSE_FACTOR).min(PAUSE_MAX);
        if self.finished.as_ref().is_some_and(|old| old.inventory == consul.inventory) {
            return Ok(RoundOutcome { pause, ..RoundOutcome::default() });
        }

        self.finished = None;
        let muster = read_objects(&mut self.muster, &pair.target).await?;
        let stored = read::keys(&pair.target, &KeyRange::Prefix(RECORD_PREFIX.to_owned())).await?;
        confirm_reads(pair).await?;

        let mut record = CopyRecord::new(RECORD_PREFIX, &stored);
        let mut comparison = ObjectComparison::new(&consul, &muster);
        // Without ACLs on one side, the record must outlast the tokens that are not compared.
        if consul.has_acls && muster.has_acls {
            record.keep_only(&comparison.identities());
        }
        if self.is_secondary {
            comparison.keep_local();
        }
        let writes = comparison.writes(&record, clock.wall_ms());
        announce(&mut record, &writes);
        // A refused part is written again below, and reported there.
        save(&pair.target, &mut record).await?;
        let failures =
            write::objects(&pair.target, &writes, |it| out::line(format!("Muster: {}", it.line())))
                .await?;

        let failed = failures.iter().map(|(write, _)| write.identity).collect();
        comparison.remember(&mut record, &writes.iter().map(|it| it.identity).collect(), &failed);
        let (mut refused, notes): (Vec<_>, Vec<_>) =
            comparison.omissions.into_iter().partition(SkippedItem::is_error);
        refused
            .extend(failures.into_iter().map(|(write, why)| SkippedItem::error(write.what(), why)));
        refused.extend(save(&pair.target, &mut record).await?);

        self.print_notes(&notes);
        self.finished = refused.is_empty().then_some(consul);
        Ok(RoundOutcome { refused, pause, unfinished: None })
    }
}

async fn read_objects(
    reader: &mut ObjectReader,
    cluster: &ClusterClient,
) -> Result<ClusterObjects, ApiError> {
    let secret = cluster.management_secret().await?;
    Ok(ClusterObjects::new(&reader.read(cluster, secret.is_some()).await?, secret))
}
