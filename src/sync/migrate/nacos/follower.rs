//! Keeps the copies of one namespace current, while its instances are mirrored.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cli::CommandResult;
use cli::console::flags::ParsedArgs;
use cli::console::out;
use futures_util::future::LocalBoxFuture;
use model::Name;
use rt::Clock;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::client::NacosClient;
use super::files::FileCopier;
use super::persistent::InstanceCopier;
use super::target::{CopyReport, CopyTarget};
use crate::migrate::follow::ProblemLog;
use crate::migrate::inventory::SkippedItem;
use crate::migrate::mirror::InstanceMirror;
use crate::services::connector::{Connector, Observer, poll};
use crate::services::record::{Instance, ObservedInstances, ServiceChange};

/// The pause between two reads of all files is this many times as long as the last read took. Nacos
/// lists files only with their contents.
const PAUSE_FACTOR: u32 = 10;

/// The longest such pause.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A namespace, with what was copied of it so far.
pub(super) struct NamespaceFollower {
    nacos: NacosClient,
    target: CopyTarget,
    files: FileCopier,
    instances: InstanceCopier,
    /// The problems of files, and those of persistent instances.
    problems: [ProblemLog; 2],
    /// The service, id and record of each instance in the last list.
    known: BTreeSet<(Name, Name, String)>,
    files_due: Instant,
}

impl NamespaceFollower {
    pub(super) fn new(
        nacos: NacosClient,
        target: CopyTarget,
        files: FileCopier,
        instances: InstanceCopier,
    ) -> Self {
        let (problems, known, files_due) =
            (Default::default(), BTreeSet::new(), Clock::system().now());
        Self { nacos, target, files, instances, problems, known, files_due }
    }

    /// Follows Nacos until a signal ends the process. Fails if the first read does.
    pub(super) fn run(self, given: &ParsedArgs) -> CommandResult {
        let given = &given.with("namespace", &self.target.namespace);
        let source = &FollowedNamespace {
            origin: self.nacos.url().to_owned(),
            follower: Arc::new(Mutex::new(self)),
        };
        InstanceMirror { given, scheme: super::SOURCE.scheme, source }.follow()
    }

    /// Updates the copies, and returns the instances to mirror.
    fn round(&mut self) -> Result<BTreeMap<Name, ObservedInstances>, String> {
        let Self { nacos, target, files, instances, problems, known, files_due } = self;
        let (listing, persistent) = nacos.instances(&target.source_id)?;
        let mut listed = BTreeSet::new();
        for (name, seen) in &listing {
            let all = seen.instances.iter().flatten();
            listed.extend(all.map(|it| (name.clone(), it.id.clone(), it.record.clone())));
        }
        // Dubbo describes a provider in files, which callers need as soon as they see it.
        let clock = Clock::system();
        let start = clock.now();
        if start >= *files_due || !listed.is_subset(known) {
            logged(&mut problems[0], |report| files.run(nacos, target, report));
            *files_due = clock.now() + ((clock.now() - start) * PAUSE_FACTOR).min(PAUSE_MAX);
        }
        *known = listed;
        logged(&mut problems[1], |report| instances.run(persistent, target, report));
        Ok(listing)
    }
}

/// A follower as the source of mirrors.
struct FollowedNamespace {
    origin: String,
    follower: Arc<Mutex<NamespaceFollower>>,
}

impl Connector for FollowedNamespace {
    fn origin(&self) -> String {
        self.origin.clone()
    }

    fn watch<'a>(
        &'a self,
        observer: &'a dyn Observer,
    ) -> LocalBoxFuture<'a, Result<Infallible, String>> {
        Box::pin(poll(observer, async || {
            let follower = Arc::clone(&self.follower);
            spawn_blocking(move || rt::lock(&follower).round())
                .await
                .map_err(|it| it.to_string())?
        }))
    }

    fn stored_form(&self, _: &str, _: Instance) -> Result<Option<Instance>, String> {
        Ok(None)
    }

    fn write<'a>(&'a self, _: &'a ServiceChange) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async { Err("a migration does not write to Nacos".to_owned()) })
    }
}

/// Makes copies, and prints the changes and the new problems. A failure does not stop the mirror.
fn logged(problems: &mut ProblemLog, copy: impl FnOnce(&mut CopyReport) -> Result<(), String>) {
    let mut report = CopyReport::default();
    let failure = copy(&mut report).err().map(|error| format!("cannot copy; retrying: {error}"));
    out::lines(report.lines);
    problems.update(report.omissions.iter().map(SkippedItem::line).chain(failure));
}
