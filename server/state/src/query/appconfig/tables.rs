//! The data of the configuration centre that a server needs in addition to the reads of clients:
//! to prepare writes, and for the tasks of the leader.

use std::sync::Arc;

use model::Name;
use model::appconfig::{AppChangeV1, AppRead, FileEditV1};
use model::row::{AppContentV1, AppDataKeyV1, AppFileIdV1, AppFileV1, AppReleaseV1};

use super::lists::{ListVisibility, is_adapter_draft};
use crate::query::QueryResult;
use crate::state::{Space, State};
use crate::table::AppWriteTarget;

/// The tables of the configuration centre in one namespace.
#[derive(Debug, Clone, Copy)]
pub struct AppTables<'a> {
    space: &'a Space,
}

/// The size of the configuration centre in one namespace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AppUsage {
    /// Number of files that are not deleted.
    pub files: usize,
    /// Number of releases.
    pub releases: usize,
    /// Size in bytes, as the budget counts it.
    pub bytes: u64,
    /// The budget in bytes.
    pub budget: u64,
}

impl State {
    /// Returns the tables of the configuration centre in a namespace.
    pub fn appconfig(&self, namespace: &str) -> AppTables<'_> {
        AppTables { space: self.space(namespace) }
    }
}

impl<'a> AppTables<'a> {
    /// Like [`query()`](crate::query()), for a reader that sees only some entries of a list.
    pub fn read_for(self, read: &AppRead, visibility: &dyn ListVisibility) -> QueryResult {
        super::read_for(self.space, read, visibility)
    }

    /// Whether any app is bound to a prefix of keys.
    pub fn has_bindings(self) -> bool {
        self.space.appconfig.has_bindings()
    }

    /// Returns the format of the content of this change, and whether it must be encrypted.
    pub fn write_target<C>(self, id: &AppFileIdV1, edit: &FileEditV1<C>) -> AppWriteTarget {
        self.space.appconfig.write_target(id, edit)
    }

    /// Whether a file is secret, by its own flag or by the policy of its app.
    pub fn is_secret(self, id: &AppFileIdV1) -> bool {
        self.space.appconfig.is_secret(id)
    }

    /// Returns the unencrypted releases of secret files from which a change would make new ones.
    pub fn plain_sources<C>(self, change: &AppChangeV1<C>) -> Vec<Arc<AppReleaseV1>> {
        self.space.appconfig.plain_sources(change)
    }

    /// Returns the revision of a file's draft, if its content is encrypted.
    pub fn secret_draft(self, id: &AppFileIdV1) -> Option<u64> {
        let (row, content) = self.space.appconfig.draft(id)?;
        content.data_key.map(|_| row.revision)
    }

    /// Whether changes of an app need approvals.
    pub fn needs_approvals(self, app: &model::Name) -> bool {
        self.space.appconfig.review_policy(app).is_some()
    }

    /// Whether the namespace, or any of its apps, requires approvals.
    pub fn has_approvals(self) -> bool {
        self.space.appconfig.has_review_policies()
    }

    /// Whether the draft of a file proposes its deletion.
    pub fn draft_deletes(self, id: &AppFileIdV1) -> bool {
        self.space.appconfig.draft_deletes(id)
    }

    /// Whether a file exists and is not deleted.
    pub fn is_live(self, id: &AppFileIdV1) -> bool {
        self.space.appconfig.live_file(id).is_some()
    }

    /// Returns the release that clients get without a grey rule, unless the file is deleted.
    pub fn current_release(self, id: &AppFileIdV1) -> Option<&'a AppReleaseV1> {
        self.space.appconfig.live_file(id)?.current().map(|release| &**release)
    }

    /// Returns the row of a file, unless it is missing or deleted.
    pub fn live_file(self, id: &AppFileIdV1) -> Option<&'a AppFileV1> {
        self.space.appconfig.live_file(id).map(|file| &*file.row)
    }

    /// Returns a release that the history of a file still has.
    pub fn release(self, id: &AppFileIdV1, number: u64) -> Option<&'a AppReleaseV1> {
        self.space.appconfig.file(id)?.release(number).map(|release| &**release)
    }

    /// Returns the files that are not deleted, in order, each with its current release.
    pub fn current_releases(self) -> impl Iterator<Item = (&'a AppFileV1, &'a AppReleaseV1)> {
        let files = self.space.appconfig.apps().values().flat_map(|app| app.live());
        files.filter_map(|file| Some((&*file.row, &**file.current()?)))
    }

    /// Returns the files that only exist as drafts, in order.
    pub fn unpublished_files(self) -> impl Iterator<Item = &'a AppFileIdV1> {
        let drafts = self.space.appconfig.apps().values().flat_map(|app| app.drafts.values());
        let files = drafts.filter(|draft| draft.content.is_some()).map(|draft| &draft.file);
        files.filter(move |id| !is_adapter_draft(id) && !self.is_live(id))
    }

    /// Returns the content of a file's draft.
    pub fn draft_content(self, id: &AppFileIdV1) -> Option<&'a AppContentV1> {
        self.space.appconfig.draft(id).map(|(_, content)| content)
    }

    /// Whether any variant of a file is secret.
    pub fn has_secret_variant(self, id: &AppFileIdV1) -> bool {
        let Some(app) = self.space.appconfig.app(&id.app) else {
            return false;
        };
        let first = AppFileIdV1::new(Name::clone(&id.app), Name::clone(&id.name));
        let rows = app.files.range::<_, AppFileIdV1>(first..).map(|(_, file)| &file.row);
        rows.take_while(|row| row.id.name == id.name).any(|row| row.secret && !row.deleted)
    }

    /// Returns all data keys, ordered by id. The last one is the active one.
    pub fn data_keys(self) -> impl DoubleEndedIterator<Item = &'a Arc<AppDataKeyV1>> {
        self.space.appconfig.data_keys()
    }

    /// Returns the sizes of the tables. Takes the same time for small and large ones.
    pub fn usage(self) -> AppUsage {
        let (tables, budget) = (&self.space.appconfig, self.space.limits().appconfig_bytes_max);
        let (files, releases) = (tables.live_files(), tables.releases());
        AppUsage { files, releases, bytes: tables.bytes(), budget }
    }

    /// Returns the number of keys below bound prefixes that have no file. Visits all keys below
    /// these prefixes.
    pub fn plain_keys(self) -> usize {
        let tables = &self.space.appconfig;
        let counts = tables.bindings().map(|policy| {
            let keys = self.space.kv.under(policy.key_prefix.as_bytes()).count();
            keys.saturating_sub(tables.app(&policy.app).map_or(0, |app| app.keyed().count()))
        });
        counts.sum()
    }

    /// Returns the wall time in Unix milliseconds from which on
    /// [`Trim`](model::appconfig::AppChangeV1::Trim) removes a release. `None` if that needs another
    /// change first.
    pub fn next_trim_ms(self) -> Option<u64> {
        let tables = &self.space.appconfig;
        if tables.bytes() > self.space.limits().appconfig_bytes_max
            && tables.oldest_removable().is_some()
        {
            return Some(0);
        }
        tables.next_expiry().map(|(time_ms, _)| time_ms)
    }
}
