//! Keeps the copies of one namespace current, while its instances are mirrored.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cmdline::{CommandResult, out};
use futures_util::future::LocalBoxFuture;
use model::Name;
use rt::Clock;
use tokio::time::Instant;

use super::client::NacosClient;
use super::files::FileCopier;
use super::persistent::InstanceCopier;
use super::target::{CopyReport, CopyTarget};
use crate::migrate::follow::ProblemLog;
use crate::migrate::inventory::SkippedItem;
use crate::migrate::mirror::InstanceMirror;
use crate::services::connector::{InstanceSource, Observer, poll};
use crate::services::record::ObservedInstances;

/// The pause between two reads of all files is this many times as long as the last read took. Nacos
/// lists files only with their contents.
const PAUSE_FACTOR: u32 = 10;

/// The longest such pause.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A namespace of Nacos as the source of mirrors. Each read of it also updates the copies.
pub(super) struct NamespaceFollower<'a> {
    nacos: &'a NacosClient,
    target: CopyTarget,
    /// Empty while a round has it. If that round is dropped, the next one compares everything.
    progress: RefCell<Option<CopyProgress>>,
}

/// What was copied so far.
struct CopyProgress {
    files: FileCopier,
    instances: InstanceCopier,
    /// The problems of files, and those of persistent instances.
    problems: [ProblemLog; 2],
    /// The service, id and record of each instance in the last list.
    known: BTreeSet<(Name, Name, String)>,
    files_due: Instant,
}

impl CopyProgress {
    fn new(files: FileCopier, instances: InstanceCopier) -> Self {
        let files_due = Clock::system().now();
        Self { files, instances, problems: Default::default(), known: BTreeSet::new(), files_due }
    }
}

impl<'a> NamespaceFollower<'a> {
    pub(super) fn new(
        nacos: &'a NacosClient,
        target: CopyTarget,
        files: FileCopier,
        instances: InstanceCopier,
    ) -> Self {
        Self { nacos, target, progress: RefCell::new(Some(CopyProgress::new(files, instances))) }
    }

    /// Follows Nacos until a signal ends the process. Fails if the first read does.
    pub(super) async fn run(self) -> CommandResult {
        let mirror = InstanceMirror {
            muster: &self.target.cluster,
            scheme: super::SOURCE.scheme,
            source: &self,
        };
        mirror.follow().await
    }

    /// Like [`NamespaceFollower::update`], with the progress of the last round.
    async fn round(&self) -> Result<BTreeMap<Name, ObservedInstances>, String> {
        let afresh =
            || CopyProgress::new(FileCopier::default(), InstanceCopier::new(self.nacos.url()));
        let mut progress = self.progress.take().unwrap_or_else(afresh);
        let listing = self.update(&mut progress).await;
        self.progress.replace(Some(progress));
        listing
    }

    /// Updates the copies, and returns the instances to mirror.
    async fn update(
        &self,
        progress: &mut CopyProgress,
    ) -> Result<BTreeMap<Name, ObservedInstances>, String> {
        let Self { nacos, target, .. } = self;
        let CopyProgress { files, instances, problems, known, files_due } = progress;
        let (listing, persistent) = nacos.instances(&target.source_id).await?;
        let mut listed = BTreeSet::new();
        for (name, seen) in &listing {
            let all = seen.instances.iter().flatten();
            listed.extend(all.map(|it| (name.clone(), it.id.clone(), it.record.clone())));
        }
        // Dubbo describes a provider in files, which callers need as soon as they see it.
        let clock = Clock::system();
        let start = clock.now();
        if start >= *files_due || !listed.is_subset(known) {
            logged(&mut problems[0], async |report| files.run(nacos, target, report).await).await;
            *files_due = clock.now() + ((clock.now() - start) * PAUSE_FACTOR).min(PAUSE_MAX);
        }
        *known = listed;
        logged(&mut problems[1], async |report| instances.run(persistent, target, report).await)
            .await;
        Ok(listing)
    }
}

impl InstanceSource for NamespaceFollower<'_> {
    fn origin(&self) -> String {
        self.nacos.url().to_owned()
    }

    fn watch<'a>(&'a self, observer: &'a dyn Observer) -> LocalBoxFuture<'a, Result<!, String>> {
        Box::pin(poll(observer, async || self.round().await))
    }
}

/// Makes copies, and prints the changes and the new problems. A failure does not stop the mirror.
async fn logged(
    problems: &mut ProblemLog,
    copy: impl AsyncFnOnce(&mut CopyReport) -> Result<(), String>,
) {
    let mut report = CopyReport::default();
    let failure =
        copy(&mut report).await.err().map(|error| format!("cannot copy; retrying: {error}"));
    out::lines(report.lines);
    problems.update(report.omissions.iter().map(SkippedItem::line).chain(failure));
}
