//! The tables of the configuration centre. Rows are grouped by app, and releases by file.
//!
//! | module | contents |
//! |---|---|
//! | `app` | the rows of one app |
//! | `file` | a file with its releases, and which of them may be removed when |
//! | `target` | in which format and form new content is stored |
//! | `budget` | what each row counts against the budget of the namespace |
//! | `restore` | which releases a change publishes again |
//! | `reviews` | the table of approvals |
//! | `records` | describes the other six tables to the rest of the crate |
//! | `verify` | the invariants |

mod app;
mod budget;
mod file;
mod records;
mod restore;
mod reviews;
mod target;
mod verify;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::Name;
use model::row::{
    AppContentV1, AppDataKeyV1, AppDraftV1, AppFileIdV1, AppFileV1, AppPolicyV1, AppReleaseV1,
    AppReviewV1, AppTagV1,
};

pub(crate) use self::app::AppRows;
pub(crate) use self::file::FileHistory;
pub(crate) use self::reviews::ReviewKey;
pub use self::target::AppWriteTarget;
use super::record::{count_down, count_up, reindex_key};

/// Files ordered by a time in Unix milliseconds.
type FileQueue = OrdSet<(u64, Arc<AppFileIdV1>)>;

/// All rows of the configuration centre in one namespace.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct AppConfig {
    /// Contains only apps that have a row.
    apps: OrdMap<Name, Arc<AppRows>>,
    reviews: OrdMap<ReviewKey, Arc<AppReviewV1>>,
    data_keys: OrdMap<u32, Arc<AppDataKeyV1>>,
    /// Number of releases and drafts that need each data key. Has no entry for an unused key.
    data_key_users: OrdMap<u32, u64>,
    /// The policies that bind a prefix, by prefix. No prefix begins with another.
    bindings: OrdMap<Arc<[u8]>, Arc<AppPolicyV1>>,
    /// The public files, including deleted ones, by their names in lower case.
    public: OrdSet<(Name, AppFileIdV1)>,
    /// The files that have a removable release, by the time of their oldest one.
    by_age: FileQueue,
    /// The files by the time at which retention next removes one of their releases.
    by_expiry: FileQueue,
    /// Number of files that are not deleted.
    live_files: usize,
    /// Number of releases.
    releases: usize,
    /// Size of all rows, as the budget counts it.
    bytes: u64,
}

impl AppConfig {
    pub(crate) fn app(&self, name: &str) -> Option<&AppRows> {
        self.apps.get(name).map(|app| &**app)
    }

    pub(crate) fn apps(&self) -> &OrdMap<Name, Arc<AppRows>> {
        &self.apps
    }

    pub(crate) fn file(&self, id: &AppFileIdV1) -> Option<&FileHistory> {
        self.app(&id.app)?.files.get(id).map(|file| &**file)
    }

    /// Returns a file unless it is deleted.
    pub(crate) fn live_file(&self, id: &AppFileIdV1) -> Option<&FileHistory> {
        self.file(id).filter(|file| !file.row.deleted)
    }

    /// Returns the public files that have this name in upper or lower case, ordered by app.
    pub(crate) fn public_files(&self, name: &str) -> impl Iterator<Item = &FileHistory> {
        let first = public_files_id(name);
        let name = Name::clone(&first.name);
        let rest = self.public.range::<_, (Name, AppFileIdV1)>((Name::clone(&name), first)..);
        rest.take_while(move |(other, _)| *other == name).filter_map(|(_, id)| self.file(id))
    }

    /// Returns the row of a draft, even if the draft has ended.
    pub(crate) fn draft_row(&self, id: &AppFileIdV1) -> Option<&Arc<AppDraftV1>> {
        self.app(&id.app)?.drafts.get(id)
    }

    /// Returns a draft with its content, unless it has ended.
    pub(crate) fn draft(&self, id: &AppFileIdV1) -> Option<(&Arc<AppDraftV1>, &AppContentV1)> {
        let row = self.draft_row(id)?;
        Some((row, row.content.as_ref()?))
    }

    pub(crate) fn tag(&self, app: &str, name: &str) -> Option<&Arc<AppTagV1>> {
        self.app(app)?.tags.get(name)
    }

    pub(crate) fn policy(&self, app: &str) -> Option<&Arc<AppPolicyV1>> {
        self.app(app)?.policy.as_ref()
    }

    /// Returns the prefix to which an app is bound.
    pub(crate) fn key_prefix(&self, app: &str) -> Option<&Name> {
        self.policy(app).map(|policy| &policy.key_prefix).filter(|prefix| !prefix.is_empty())
    }

    /// Whether a file is secret, by its own flag or by the policy of its app. In a bound app, only a
    /// deleted file can have the flag, and loses it when it returns.
    pub(crate) fn is_secret(&self, id: &AppFileIdV1) -> bool {
        match self.policy(&id.app) {
            Some(policy) if policy.secret || !policy.key_prefix.is_empty() => policy.secret,
            _ => self.file(id).is_some_and(|file| file.row.secret),
        }
    }

    pub(crate) fn has_bindings(&self) -> bool {
        !self.bindings.is_empty()
    }

    /// The policies that bind a prefix, ordered by prefix.
    pub(crate) fn bindings(&self) -> impl Iterator<Item = &Arc<AppPolicyV1>> {
        self.bindings.values()
    }

    /// Returns the policy whose bound prefix this key begins with.
    pub(crate) fn binding_of(&self, key: &[u8]) -> Option<&Arc<AppPolicyV1>> {
        let (prefix, policy) = self.bindings.get_prev(key)?;
        key.starts_with(prefix).then_some(policy)
    }

    pub(crate) fn data_key(&self, id: u32) -> Option<&Arc<AppDataKeyV1>> {
        self.data_keys.get(&id)
    }

    /// All data keys, ordered by id. The last one is the active one.
    pub(crate) fn data_keys(&self) -> impl DoubleEndedIterator<Item = &Arc<AppDataKeyV1>> {
        self.data_keys.values()
    }

    /// Returns the number of releases and drafts that need a data key.
    pub(crate) fn data_key_users(&self, id: u32) -> u64 {
        self.data_key_users.get(&id).copied().unwrap_or(0)
    }

    /// Returns the oldest release that may be removed.
    pub(crate) fn oldest_removable(&self) -> Option<&Arc<AppReleaseV1>> {
        self.file(&self.by_age.get_min()?.1)?.removable().next()
    }

    /// Returns the release that retention removes next, with the time at which it does.
    pub(crate) fn next_expiry(&self) -> Option<(u64, &Arc<AppReleaseV1>)> {
        let (time_ms, id) = self.by_expiry.get_min()?;
        Some((*time_ms, self.file(id)?.removable().next()?))
    }

    pub(crate) fn live_files(&self) -> usize {
        self.live_files
    }

    pub(crate) fn releases(&self) -> usize {
        self.releases
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    // The following functions change one row, and return the row as it was before.

    pub(crate) fn put_file(&mut self, row: Arc<AppFileV1>) -> Option<Arc<AppFileV1>> {
        let app = self.app_mut(&row.id.app);
        app.files_index = app.files_index.max(row.modify_index);
        let before = if app.files.contains_key(&row.id) {
            self.update_file(&row.id, |file| std::mem::replace(&mut file.row, Arc::clone(&row)))
        } else {
            let file = FileHistory::new(Arc::clone(&row));
            app.files.insert(Arc::new(row.id.clone()), Arc::new(file));
            None
        };
        self.count_file(&row.id.app, before.as_deref(), Some(&row));
        before
    }

    /// Removes a file that has no releases any more.
    pub(crate) fn remove_file(&mut self, id: &AppFileIdV1) -> Option<Arc<AppFileV1>> {
        let file = Arc::make_mut(self.apps.get_mut(&*id.app)?).files.remove(id)?;
        self.count_file(&id.app, Some(&file.row), None);
        self.forget_if_empty(&id.app);
        Some(Arc::clone(&file.row))
    }

    /// Adds a release to its file, which must exist.
    pub(crate) fn put_release(&mut self, row: Arc<AppReleaseV1>) -> Option<Arc<AppReleaseV1>> {
        let before = self.update_file(&row.file, |file| file.put(Arc::clone(&row)))?;
        self.count_release(before.as_deref(), Some(&row));
        before
    }

    pub(crate) fn remove_release(
        &mut self,
        id: &AppFileIdV1,
        number: u64,
    ) -> Option<Arc<AppReleaseV1>> {
        let before = self.update_file(id, |file| file.remove(number))?;
        self.count_release(before.as_deref(), None);
        before
    }

    /// Stores a draft, or removes its row.
    pub(crate) fn set_draft(
        &mut self,
        id: &AppFileIdV1,
        row: Option<Arc<AppDraftV1>>,
    ) -> Option<Arc<AppDraftV1>> {
        let app = self.app_mut(&id.app);
        let before = match &row {
            Some(row) => app.drafts.insert(Arc::new(id.clone()), Arc::clone(row)),
            None => app.drafts.remove(id),
        };
        let rows = [before.as_deref(), row.as_deref()];
        let [old, new] = rows.map(|row| row.and_then(|row| row.content.as_ref()));
        app.open_drafts = app.open_drafts + usize::from(new.is_some()) - usize::from(old.is_some());
        self.count_data_keys(old, new);
        self.count_bytes(rows.map(|row| row.map(budget::of_draft)));
        self.forget_if_empty(&id.app);
        before
    }

    /// Stores or removes a tag.
    pub(crate) fn set_tag(
        &mut self,
        app: &Name,
        name: &Name,
        row: Option<Arc<AppTagV1>>,
    ) -> Option<Arc<AppTagV1>> {
        let tags = &mut self.app_mut(app).tags;
        let before = match &row {
            Some(row) => tags.insert(Name::clone(name), Arc::clone(row)),
            None => tags.remove(name),
        };
        for (id, number) in before.iter().flat_map(|tag| &tag.releases) {
            self.update_file(id, |file| file.untag(*number));
        }
        for (id, number) in row.iter().flat_map(|tag| &tag.releases) {
            self.update_file(id, |file| file.tag(*number));
        }
        self.count_bytes([before.as_deref(), row.as_deref()].map(|row| row.map(budget::of_tag)));
        self.forget_if_empty(app);
        before
    }

    /// Stores or removes a policy.
    pub(crate) fn set_policy(
        &mut self,
        name: &Name,
        row: Option<Arc<AppPolicyV1>>,
    ) -> Option<Arc<AppPolicyV1>> {
        let app = self.app_mut(name);
        let retention = app.retention();
        let before = std::mem::replace(&mut app.policy, row.clone());
        if app.retention() != retention {
            let files: Vec<_> = app.files.keys().cloned().collect();
            for id in &files {
                self.update_file(id, |_| ());
            }
        }
        if let Some(before) = &before {
            self.bindings.remove(before.key_prefix.as_bytes());
        }
        if let Some(row) = row.filter(|row| !row.key_prefix.is_empty()) {
            self.bindings.insert(Arc::from(row.key_prefix.as_bytes()), row);
        }
        self.forget_if_empty(name);
        before
    }

    /// Stores or removes a data key.
    pub(crate) fn set_data_key(
        &mut self,
        id: u32,
        row: Option<Arc<AppDataKeyV1>>,
    ) -> Option<Arc<AppDataKeyV1>> {
        match row {
            Some(row) => self.data_keys.insert(id, row),
            None => self.data_keys.remove(&id),
        }
    }

    fn app_mut(&mut self, name: &Name) -> &mut AppRows {
        Arc::make_mut(self.apps.entry(Name::clone(name)).or_default())
    }

    fn forget_if_empty(&mut self, name: &str) {
        if self.app(name).is_some_and(AppRows::is_empty) {
            self.apps.remove(name);
        }
    }

    /// Changes a file, and updates its places in the queues. Returns `None` if it does not exist.
    fn update_file<T>(
        &mut self,
        id: &AppFileIdV1,
        change: impl FnOnce(&mut FileHistory) -> T,
    ) -> Option<T> {
        let app = Arc::make_mut(self.apps.get_mut(&*id.app)?);
        let retention = app.retention();
        let (key, file) = app.files.get_key_value_mut(id)?;
        let file = Arc::make_mut(file);
        let before = file.times;
        let result = change(file);
        file.update_times(&retention);
        let entry = |time_ms: Option<u64>| time_ms.map(|time_ms| (time_ms, Arc::clone(key)));
        reindex_key(&mut self.by_age, entry(before.oldest_ms), entry(file.times.oldest_ms));
        reindex_key(&mut self.by_expiry, entry(before.expiry_ms), entry(file.times.expiry_ms));
        Some(result)
    }

    fn count_file(&mut self, app: &Name, before: Option<&AppFileV1>, after: Option<&AppFileV1>) {
        let rows = [before, after];
        let [old, new] = rows.map(|row| {
            let id = &row.filter(|row| row.public)?.id;
            Some((public_files_id(&id.name).name, id.clone()))
        });
        reindex_key(&mut self.public, old, new);
        let [was, is] = rows.map(|row| usize::from(row.is_some_and(|row| !row.deleted)));
        if was != is {
            self.live_files = self.live_files + is - was;
            let app = self.app_mut(app);
            app.live_files = app.live_files + is - was;
        }
        self.count_bytes(rows.map(|row| row.map(budget::of_file)));
    }

    fn count_release(&mut self, before: Option<&AppReleaseV1>, after: Option<&AppReleaseV1>) {
        self.releases =
            self.releases + usize::from(after.is_some()) - usize::from(before.is_some());
        self.count_data_keys(before.map(|row| &row.content), after.map(|row| &row.content));
        self.count_bytes([before, after].map(|row| row.map(budget::of_release)));
    }

    fn count_bytes(&mut self, [before, after]: [Option<u64>; 2]) {
        self.bytes = self.bytes + after.unwrap_or(0) - before.unwrap_or(0);
    }

    fn count_data_keys(&mut self, before: Option<&AppContentV1>, after: Option<&AppContentV1>) {
        if let Some(id) = after.and_then(|content| content.data_key) {
            count_up(&mut self.data_key_users, id);
        }
        if let Some(id) = before.and_then(|content| content.data_key) {
            count_down(&mut self.data_key_users, &id);
        }
    }
}

/// Returns the identity under which reads wait for all public files with this name. No file has it.
pub(crate) fn public_files_id(name: &str) -> AppFileIdV1 {
    AppFileIdV1::new(Name::default(), name.to_ascii_lowercase())
}
