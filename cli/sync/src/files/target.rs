//! Brings the apps of this cluster up to date with a source, and reports what is left.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::batch::batches;
use client::{ApiError, ApiResult};
use cmdline::out;
use model::appconfig::limits::{BATCH_BYTES_MAX, BATCH_FILES_MAX};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::centre::{ConfigCentre, FileCache, request};
use super::plan::{AppPlan, FileChange, FilePlanner};
use super::record::{FileId, SourceApp, SourceState, StoredApp, StoredFile, variant_suffix};
use crate::driver::SyncDriver;

/// The side from which files are copied.
pub(super) trait FileSource {
    async fn app(&mut self, app: &str) -> ApiResult<Rc<SourceApp>>;

    /// Describes what has led to these changes of one variant, the newest first. `previous` is the
    /// comment of the last copy in that variant.
    async fn describe(&self, app: &str, changes: &[FileChange], previous: &str) -> Vec<String>;

    /// Returns whether the options select the place from which a copy with this comment has come.
    async fn selects(&mut self, app: &str, id: &FileId, comment: &str) -> bool;
}

/// The source of a cleanup: it has no files, and selects what another source does.
struct NoFiles<'a, S>(&'a mut S);

impl<S: FileSource> FileSource for NoFiles<'_, S> {
    async fn app(&mut self, _: &str) -> ApiResult<Rc<SourceApp>> {
        Ok(Rc::new(SourceApp::empty()))
    }

    async fn describe(&self, _: &str, _: &[FileChange], _: &str) -> Vec<String> {
        vec!["cleanup".to_owned()]
    }

    async fn selects(&mut self, app: &str, id: &FileId, comment: &str) -> bool {
        self.0.selects(app, id, comment).await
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

    pub(super) async fn clean_up(&mut self, source: &mut impl FileSource) -> Result<(), String> {
        self.round(&mut NoFiles(source), BTreeSet::new()).await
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
                    Ok(None) | Err(ApiError::Refused(StatusCode::CONFLICT, _)) if !is_last => {
                        apps.insert(app);
                        continue;
                    }
                    Ok(None) => AppPlan::default(),
                    Err(error) if error.is_outage() => return Err(error.into()),
                    Err(why) => AppPlan {
                        problems: vec![format!("app {app}: {why}")],
                        ..AppPlan::default()
                    },
                };
                let is_settled = plan.problems.is_empty() && plan.notes.is_empty();
                self.driver.report.set_problems(&format!("app {app}"), plan.problems);
                self.driver.report.set_notes(&format!("app {app}"), plan.notes);
                self.apps.entry(app).or_default().is_settled = is_settled;
            }
        }
        Ok(())
    }

    async fn read(&mut self, app: &str) -> ApiResult<StoredApp> {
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
    ) -> ApiResult<Option<AppPlan>> {
        let original = source.app(app).await?;
        let has_copies = self.apps.get(app).is_some_and(|known| !known.copies.is_empty());
        let mut stored = match self.read(app).await {
            // The token needs no permission for the apps of others.
            Err(ApiError::Refused(StatusCode::FORBIDDEN, _))
                if original.files.is_empty() && !has_copies =>
            {
                StoredApp::default()
            }
            stored => stored?,
        };
        let foreign = self.copies_of_other_runs(source, app, &original, &stored).await;
        stored.files.retain(|id, _| !foreign.contains(id));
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
                Err(why)
                    if !why.is_outage() && (is_last || !why.is_refusal(StatusCode::CONFLICT)) =>
                {
                    refusals.push((
                        variant.to_owned(),
                        format!("app {app}{}: {why}", variant_suffix(variant)),
                    ));
                }
                result => result?,
            }
        }
        for (id, revision) in &plan.dropped_drafts {
            if !self.driver.is_dry_run {
                self.driver.before_write().await;
                let query = [("cas", &*revision.to_string())];
                self.centre()
                    .file_request(Method::DELETE, "draft", app, id)
                    .query(&query)
                    .await?
                    .accepted()?;
            }
            self.announce(["Dropped", "Would drop"], &format!("the draft of {}", id.title(app)));
        }
        if !plan.changes.is_empty() && !self.driver.is_dry_run {
            stored = self.read(app).await?;
            stored.files.retain(|id, _| !foreign.contains(id));
            plan = self.planner.plan(app, &original, &stored);
        }
        for (variant, refusal) in refusals {
            self.planner.add_problem(&mut plan, &variant, refusal);
        }
        let titles: Vec<String> = foreign.iter().map(|id| id.title(app)).collect();
        plan.notes.extend(self.driver.note_about_kept(&titles));
        Ok(Some(plan))
    }

    /// Returns the copies and drafts that have the name of this sync, but that it must not remove: it
    /// has no `-name`, and does not select them.
    async fn copies_of_other_runs(
        &self,
        source: &mut impl FileSource,
        app: &str,
        original: &SourceApp,
        stored: &StoredApp,
    ) -> BTreeSet<FileId> {
        let mut foreign = BTreeSet::new();
        for (id, file) in stored.files.iter().filter(|_| !self.driver.is_named) {
            let (Ok(file), Some(SourceState::Removed)) = (file, original.state(id)) else {
                continue;
            };
            let copy =
                file.copy.as_ref().filter(|_| file.hash.is_some() && self.planner.owns(file));
            let draft = file.draft.as_ref().filter(|draft| draft.is_own);
            if let Some(comment) = copy.map(|it| &it.comment).or(draft.map(|it| &it.comment))
                && !source.selects(app, id, comment).await
            {
                foreign.insert(id.clone());
            }
        }
        foreign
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
    ) -> ApiResult<()> {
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

    async fn publish(&self, app: &str, changes: &[FileChange], comment: &str) -> ApiResult<()> {
        let files: Vec<Value> = changes.iter().map(|change| batch_entry(app, change)).collect();
        // The planner has checked the formats. With `force`, an equal content gets its mark too.
        let query = [("force", ""), ("comment", comment)];
        let write = request(&self.driver.muster, Method::PUT, "/v1/appconfig/batch").query(&query);
        write.json(&json!({"Files": files})).await?.accepted().map(drop)
    }

    async fn save_draft(&self, app: &str, change: &FileChange, comment: &str) -> ApiResult<()> {
        let [base, cas] = [change.release, change.draft].map(|number| number.to_string());
        let mut query = vec![("comment", comment), ("base", &base), ("cas", &cas)];
        query.extend(change.file.is_none().then_some(("delete", "")));
        query.extend(change.is_secret.then_some(("secret", "")));
        let attributes = change.file.as_ref().and_then(|file| file.attributes.as_ref());
        query.extend(attributes.map(|it| ("format", it.format.as_str())));
        let body = change.file.as_ref().map(|file| file.content.to_vec());
        let write = self.centre().file_request(Method::PUT, "draft", app, &change.id);
        write.query(&query).body(body).await?.accepted().map(drop)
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
