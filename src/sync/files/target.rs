//! Brings the apps of this cluster up to date with a source, and reports what is left.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cli::batch::batches;
use cli::console::out;
use model::appconfig::limits::{BATCH_BYTES_MAX, BATCH_FILES_MAX};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::centre::{ConfigCentre, FileCache, RequestError, RequestResult, per_object, send};
use super::plan::{AppPlan, FileChange, FilePlanner};
use super::record::{SourceApp, StoredApp, StoredFile, variant_suffix};
use crate::driver::SyncDriver;

/// The side from which files are copied.
pub(super) trait FileSource {
    async fn app(&mut self, app: &str) -> RequestResult<Rc<SourceApp>>;

    /// Describes what has led to these changes of one variant, the newest first. `previous` is the
    /// comment of the last copy in that variant.
    async fn describe(&self, app: &str, changes: &[FileChange], previous: &str) -> Vec<String>;
}

/// The source of a cleanup.
struct NoFiles;

impl FileSource for NoFiles {
    async fn app(&mut self, _: &str) -> RequestResult<Rc<SourceApp>> {
        Ok(Rc::new(SourceApp::empty()))
    }

    async fn describe(&self, _: &str, _: &[FileChange], _: &str) -> Vec<String> {
        vec!["cleanup".to_owned()]
    }
}

/// What is known about an app from the last time that it was compared.
#[derive(Default)]
struct KnownApp {
    cache: FileCache<StoredFile>,
    /// Number of copies in each variant.
    copies: BTreeMap<String, usize>,
    /// Whether the app has neither problems nor drafts, so that only a change can give it work.
    is_settled: bool,
}

/// The configuration centre of this cluster, as one sync writes to it.
pub(super) struct FileTarget<'a> {
    driver: &'a SyncDriver,
    planner: &'a FilePlanner,
    apps: BTreeMap<String, KnownApp>,
    /// The index of the list of apps before the last complete round.
    index: Option<u64>,
}

impl<'a> FileTarget<'a> {
    pub(super) fn new(driver: &'a SyncDriver, planner: &'a FilePlanner) -> Self {
        Self { driver, planner, apps: BTreeMap::new(), index: None }
    }

    fn centre(&self) -> ConfigCentre<'a> {
        ConfigCentre(&self.driver.muster)
    }

    pub(super) fn summary(&self) -> String {
        let counts = self.apps.values().map(|app| app.copies.values().sum::<usize>());
        let apps = counts.clone().filter(|count| *count > 0).count();
        format!("files: {}, apps: {apps}", counts.sum::<usize>())
    }

    /// Returns the variants that have copies. Before the first round, it reads all apps for this.
    pub(super) async fn copied_variants(&mut self) -> Result<BTreeSet<String>, String> {
        if self.apps.is_empty() {
            for app in self.centre().apps().await?.0 {
                // The round reports a refusal.
                let _ = per_object(self.read(&app.name).await)?;
            }
        }
        Ok(self.apps.values().flat_map(|app| app.copies.keys().cloned()).collect())
    }

    pub(super) async fn clean_up(&mut self) -> Result<(), String> {
        self.round(&mut NoFiles, BTreeSet::new()).await
    }

    /// Updates the apps that have `changed` in the source, and those that may have work for another
    /// reason.
    pub(super) async fn round(
        &mut self,
        source: &mut impl FileSource,
        mut changed: BTreeSet<String>,
    ) -> Result<(), String> {
        let (listed, index) = self.centre().apps().await?;
        let has_changed = self.index.take() != Some(index);
        changed.extend(listed.into_iter().map(|app| app.name).filter(|_| has_changed));
        let known = self.apps.iter().filter(|(_, app)| has_changed || !app.is_settled);
        changed.extend(known.map(|(name, _)| name.clone()));
        self.update(source, changed).await?;
        self.index = Some(index);
        Ok(())
    }

    /// Returns the apps that have copies.
    pub(super) fn copied_apps(&self) -> impl Iterator<Item = String> {
        self.apps.iter().filter(|(_, app)| !app.copies.is_empty()).map(|(name, _)| name.clone())
    }

    /// Updates these apps. Those that lose files come last, in case the files have moved to another.
    pub(super) async fn update(
        &mut self,
        source: &mut impl FileSource,
        mut apps: BTreeSet<String>,
    ) -> Result<(), String> {
        for is_last in [false, true] {
            for app in std::mem::take(&mut apps) {
                self.apps.entry(app.clone()).or_default().is_settled = false;
                let plan = match self.update_app(source, &app, is_last).await {
                    Ok(Some(plan)) => plan,
                    // A conflict means that another client has changed the app since it was read.
                    Ok(None) | Err(RequestError::Refused(StatusCode::CONFLICT, _)) if !is_last => {
                        apps.insert(app);
                        continue;
                    }
                    Ok(None) => AppPlan::default(),
                    Err(RequestError::Refused(_, why)) => AppPlan {
                        problems: vec![format!("app {app}: {why}")],
                        ..AppPlan::default()
                    },
                    Err(RequestError::Unreachable(why)) => return Err(why),
                };
                let is_settled = plan.problems.is_empty() && plan.notes.is_empty();
                self.driver.report.set_problems(&format!("app {app}"), plan.problems);
                self.driver.report.set_notes(&format!("app {app}"), plan.notes);
                self.apps.entry(app).or_default().is_settled = is_settled;
            }
        }
        Ok(())
    }

    async fn read(&mut self, app: &str) -> RequestResult<StoredApp> {
        let (centre, planner) = (self.centre(), self.planner);
        let known = self.apps.entry(app.to_owned()).or_default();
        let stored = centre.stored_app(app, &planner.mark.sync, &mut known.cache).await?;
        known.copies.clear();
        for (id, file) in &stored.files {
            if file.as_ref().is_ok_and(|file| file.hash.is_some() && planner.owns(file)) {
                *known.copies.entry(id.variant.clone()).or_default() += 1;
            }
        }
        Ok(stored)
    }

    /// Returns the problems and notes that remain. Unless `is_last`, it returns `None` in place of
    /// removing a file, and an error for a conflict.
    async fn update_app(
        &mut self,
        source: &mut impl FileSource,
        app: &str,
        is_last: bool,
    ) -> RequestResult<Option<AppPlan>> {
        let original = source.app(app).await?;
        let has_copies = self.apps.get(app).is_some_and(|known| !known.copies.is_empty());
        let stored = match self.read(app).await {
            // The token needs no permission for the apps of others.
            Err(RequestError::Refused(StatusCode::FORBIDDEN, _))
                if original.files.is_empty() && !has_copies =>
            {
                StoredApp::default()
            }
            stored => stored?,
        };
        let mut plan = self.planner.plan(app, &original, &stored);
        if !is_last && plan.changes.iter().flatten().any(|change| change.file.is_none()) {
            return Ok(None);
        }
        let mut refusals = Vec::new();
        for changes in &plan.changes {
            let variant = changes.first().map_or("", |change| &change.id.variant);
            let previous = self.last_comment(&stored, variant);
            let comment = self.planner.mark.comment(&source.describe(app, changes, previous).await);
            match self.write(app, changes, &comment, stored.needs_approvals).await {
                Err(RequestError::Refused(status, why))
                    if is_last || status != StatusCode::CONFLICT =>
                {
                    refusals.push(format!("app {app}{}: {why}", variant_suffix(variant)));
                }
                result => result?,
            }
        }
        for (id, revision) in &plan.dropped_drafts {
            if !self.driver.is_dry_run {
                self.driver.before_write().await;
                let query = [("cas", &*revision.to_string())];
                self.centre().send_file(Method::DELETE, "draft", app, id, &query, None).await?;
            }
            self.announce(["Dropped", "Would drop"], &format!("the draft of {}", id.title(app)));
        }
        if !plan.changes.is_empty() && !self.driver.is_dry_run {
            plan = self.planner.plan(app, &original, &self.read(app).await?);
        }
        plan.problems.extend(refusals);
        Ok(Some(plan))
    }

    fn last_comment<'b>(&self, stored: &'b StoredApp, variant: &str) -> &'b str {
        let files = stored.files.iter().filter(|(id, _)| id.variant == variant);
        let own = files.flat_map(|(_, file)| file).filter(|file| self.planner.owns(file));
        let newest = own.flat_map(|file| &file.copy).max_by_key(|copy| copy.index);
        newest.map_or("", |copy| &copy.comment)
    }

    /// Writes the changes of one variant: as drafts, or else in one batch if they fit.
    async fn write(
        &self,
        app: &str,
        changes: &[FileChange],
        comment: &str,
        as_drafts: bool,
    ) -> RequestResult<()> {
        let files_max = if as_drafts { 1 } else { BATCH_FILES_MAX };
        let size = |it: &FileChange| (1, it.file.as_ref().map_or(0, |file| file.content.len()));
        for batch in batches(changes, files_max, BATCH_BYTES_MAX, size) {
            if !self.driver.is_dry_run {
                self.driver.before_write().await;
                match batch {
                    [change] if as_drafts => self.save_draft(app, change, comment).await?,
                    _ => self.publish(app, batch, comment).await?,
                }
            }
            for change in batch {
                let verbs = match (as_drafts, change.file.is_some()) {
                    (false, true) => ["Published", "Would publish"],
                    (false, false) => ["Deleted", "Would delete"],
                    (true, true) => ["Saved a draft of", "Would save a draft of"],
                    (true, false) => ["Proposed to delete", "Would propose to delete"],
                };
                self.announce(verbs, &change.id.title(app));
            }
        }
        Ok(())
    }

    fn announce(&self, verbs: [&str; 2], object: &str) {
        out::line(format!("{} {object}", verbs[usize::from(self.driver.is_dry_run)]));
    }

    async fn publish(&self, app: &str, changes: &[FileChange], comment: &str) -> RequestResult<()> {
        let files: Vec<Value> = changes.iter().map(|change| batch_entry(app, change)).collect();
        let body = json!({"Files": files}).to_string().into_bytes();
        // The planner has checked the formats. With `force`, an equal content gets its mark too.
        let query = [("force", ""), ("comment", comment)];
        send(&self.driver.muster, Method::PUT, "/v1/appconfig/batch", &query, Some(body)).await?;
        Ok(())
    }

    async fn save_draft(&self, app: &str, change: &FileChange, comment: &str) -> RequestResult<()> {
        let [base, cas] = [change.release, change.draft].map(|number| number.to_string());
        let mut query = vec![("comment", comment), ("base", &base), ("cas", &cas)];
        query.extend(change.file.is_none().then_some(("delete", "")));
        query.extend(change.is_secret.then_some(("secret", "")));
        let attributes = change.file.as_ref().and_then(|file| file.attributes.as_ref());
        query.extend(attributes.map(|it| ("format", it.format.as_str())));
        let body = change.file.as_ref().map(|file| file.content.to_vec());
        self.centre().send_file(Method::PUT, "draft", app, &change.id, &query, body).await?;
        Ok(())
    }
}

fn batch_entry(app: &str, change: &FileChange) -> Value {
    let FileChange { id, release, .. } = change;
    let mut entry = json!({"App": app, "Variant": id.variant, "Name": id.name, "CAS": release});
    let Some(file) = &change.file else {
        entry["Delete"] = true.into();
        return entry;
    };
    entry["ContentBase64"] = STANDARD.encode(&file.content).into();
    // Null keeps a file secret that is secret only here.
    entry["Secret"] = change.is_secret.then_some(true).into();
    entry["AdapterData"] = file.adapter_data.clone().into();
    if let Some(attributes) = &file.attributes {
        entry["Format"] = attributes.format.clone().into();
        entry["Description"] = attributes.description.clone().into();
        entry["Public"] = attributes.public.into();
    }
    entry
}
