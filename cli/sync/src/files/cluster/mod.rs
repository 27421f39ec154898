//! Copies apps and keys from another cluster or datacenter.
//!
//! The source's streams only say what to read again. So a lost event does no harm: after each
//! interval, the indexes of both sides show whether anything is left to compare.

mod access;
mod changes;
mod keys;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use client::{ApiClient, ApiError, ApiResult};
use cmdline::CommandResult;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use rt::Clock;

use self::access::SourceSelection;
use self::changes::{ChangeWatcher, SourceChanges};
use self::keys::KeyCopier;
use super::SharedOptions;
use super::centre::{ConfigCentre, FileCache, OriginalFile};
use super::mark::{SourceKind, SyncMark};
use super::plan::{FileChange, FilePlanner};
use super::record::{FileId, SourceApp};
use super::target::{FileSource, FileTarget};
use crate::address::{SourceAddress, about_source, public_form};
use crate::driver::{RETRY, SyncDescription, SyncDriver};
use crate::pattern::NamePatterns;

/// Begins the errors of the other cluster.
const SOURCE: &str = "source";

/// Longest time without asking whether the source still answers. Its streams do not show that.
const SILENCE_MAX: Duration = Duration::from_secs(10);

pub(super) static FLAGS: &[Flag] = &[
    flag(
        "app",
        Kind::List,
        "muster: Pattern of the apps to copy. Default: *. An empty one means none.",
    ),
    flag("prefix", Kind::List, "muster: Prefix of the keys to copy. Default: no keys."),
    flag(
        "from-datacenter",
        Kind::Value,
        "muster: Datacenter to copy from. Default: that of the address.",
    ),
    flag(
        "from-namespace",
        Kind::Value,
        "muster: Namespace to copy from. Default: the same as here.",
    ),
];

pub(super) async fn run(given: &ParsedArgs, address: &str, shared: SharedOptions) -> CommandResult {
    let parsed = SourceAddress::parse(given, address, "muster", 8500)?.ok_or("invalid address")?;
    // Two syncs that differ only in these flags must get different names.
    let places = ["from-datacenter", "from-namespace"].iter().filter_map(|flag| given.get(flag));
    let title = places.fold(public_form(address), |title, place| format!("{title}/{place}"));
    let driver = SyncDriver::new(
        given,
        SyncDescription { kind: "files", address: &title, selectors: &["app", "prefix"] },
    )
    .await?;
    let namespace = given.get("from-namespace").or(driver.muster.named_namespace());
    let flags = namespace.map_or_else(|| given.clone(), |it| given.with("from-namespace", it));
    let mut agent = parsed.cluster_client(&flags, SOURCE, &driver.muster).await?;
    agent.name_missing_namespace();
    let apps = given.list("app");
    let apps = if apps.is_empty() { NamePatterns::new(&["*"]) } else { NamePatterns::new(apps) };
    let mark = SyncMark { sync: driver.name.clone(), source: SourceKind::Cluster };
    let planner = FilePlanner { mark, adopts: shared.adopts };
    driver
        .run(async || {
            let mut sync = ClusterSync {
                driver: &driver,
                source: ClusterSource { agent: &agent, chosen: &apps, apps: BTreeMap::new() },
                target: FileTarget::new(&driver, &planner),
                keys: KeyCopier::new(&driver, &planner, &agent, given.list("prefix")),
                index: None,
            };
            if driver.is_cleanup {
                sync.target.clean_up(&mut sync.source).await?;
                let selects_all = driver.is_named
                    || (given.get("app").is_none() && given.get("prefix").is_none());
                return sync.keys.clean_up(selects_all).await;
            }
            match driver.is_once {
                true => sync.round(&SourceChanges::default()).await,
                false => sync.follow(shared.interval).await,
            }
        })
        .await
}

/// Says that an error is that of the other cluster.
fn of_source(error: ApiError) -> ApiError {
    error.reworded(|why| about_source(SOURCE, why))
}

struct ClusterSync<'a> {
    driver: &'a SyncDriver,
    source: ClusterSource<'a>,
    target: FileTarget<'a>,
    keys: KeyCopier<'a>,
    /// The index of the source's list of apps before the last complete round.
    index: Option<u64>,
}

impl ClusterSync<'_> {
    async fn follow(&mut self, interval: Duration) -> Result<(), String> {
        let mut watcher =
            ChangeWatcher::new(self.source.agent, self.source.chosen, self.keys.prefixes());
        let clock = Clock::system();
        let mut changes = SourceChanges::default();
        let mut next_round = clock.now();
        let mut next_probe = clock.now();
        loop {
            let is_due = clock.now() >= next_round;
            let probes = is_due || clock.now() >= next_probe;
            let result = match is_due {
                true => self.round(&changes).await,
                false => self.apply(&changes, probes).await,
            };
            if let Err(why) = result {
                self.driver.report.fail(why);
                tokio::time::sleep(interval.min(RETRY.longest)).await;
                next_round = clock.now();
                self.index = None;
                continue;
            }

            if is_due {
                next_round = clock.now() + interval;
            }
            if probes {
                next_probe = clock.now() + SILENCE_MAX;
            }
            watcher.follow_files(self.source.variants());
            changes = watcher.wait(next_round.min(next_probe)).await;
        }
    }

    /// Compares everything that may have changed on either side.
    async fn round(&mut self, changes: &SourceChanges) -> Result<(), String> {
        let agent = self.source.agent;
        agent.require_live_datacenter().await.map_err(of_source)?;
        let (listed, index) = ConfigCentre(agent).apps().await.map_err(of_source)?;
        if self.index.is_none() {
            let selection =
                SourceSelection { apps: self.source.chosen, key_prefixes: self.keys.prefixes() };
            selection.require_access(agent, &listed).await.map_err(of_source)?;
        }

        let mut changed = changes.apps.clone();
        if self.index.take() != Some(index) {
            changed.extend(
                listed.into_iter().map(|app| app.name).filter(|it| self.source.chosen.matches(it)),
            );
            changed.extend(self.target.copied_apps());
        }
        self.target.round(&mut self.source, changed).await?;
        self.index = Some(index);
        self.keys.round(&changes.deleted_keys).await?;
        self.succeed();
        Ok(())
    }

    /// Compares only what the streams have named. With `probes`, it first asks whether the source answers.
    async fn apply(&mut self, changes: &SourceChanges, probes: bool) -> Result<(), String> {
        if probes {
            self.source.agent.require_live_datacenter().await.map_err(of_source)?;
        }
        self.target.update(&mut self.source, changes.apps.clone()).await?;
        self.keys.update(&changes.keys, &changes.deleted_keys).await?;
        self.succeed();
        Ok(())
    }

    fn succeed(&self) {
        self.driver.report.succeed(self.target.summary() + &self.keys.summary());
    }
}

struct ClusterSource<'a> {
    agent: &'a ApiClient,
    chosen: &'a NamePatterns,
    apps: BTreeMap<String, ReadApp>,
}

#[derive(Default)]
struct ReadApp {
    cache: FileCache<Option<OriginalFile>>,
    /// The description of the current release of each file.
    changes: BTreeMap<FileId, String>,
}

impl ClusterSource<'_> {
    /// Returns the apps that have originals in each variant.
    fn variants(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut variants = BTreeMap::<String, BTreeSet<String>>::new();
        for (name, app) in &self.apps {
            let own: BTreeSet<&String> = app.changes.keys().map(|id| &id.variant).collect();
            for variant in own {
                variants.entry(variant.clone()).or_default().insert(name.clone());
            }
        }
        variants
    }
}

impl FileSource for ClusterSource<'_> {
    async fn app(&mut self, app: &str) -> ApiResult<Rc<SourceApp>> {
        if !self.chosen.matches(app) {
            return Ok(Rc::default());
        }
        let read = self.apps.entry(app.to_owned()).or_default();
        let found = ConfigCentre(self.agent).source_app(app, &mut read.cache).await;
        let (files, changes) = found.map_err(of_source)?;
        read.changes = changes;
        Ok(Rc::new(files))
    }

    async fn describe(&self, app: &str, changes: &[FileChange], _: &str) -> Vec<String> {
        let all = changes.iter().filter_map(|it| self.apps.get(app)?.changes.get(&it.id));
        all.cloned().collect::<BTreeSet<_>>().into_iter().collect()
    }

    async fn selects(&mut self, app: &str, _: &FileId, _: &str) -> bool {
        self.chosen.matches(app)
    }
}
