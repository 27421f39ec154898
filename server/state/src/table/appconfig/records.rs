//! Describes six tables of the configuration centre to the rest of the crate. Their order in
//! `Table` ensures that a snapshot lists each row after the rows that it refers to.

use std::sync::Arc;

use model::row::{
    AppAuthorV1, AppContentV1, AppDataKeyV1, AppDraftV1, AppFileIdV1, AppFileV1, AppPolicyV1,
    AppReleaseV1, AppTagV1,
};
use model::text::case::fold;
use model::{LogIndex, Name, wire};

use super::{AppConfig, AppRows, public_files_id, verify};
use crate::change::{Change, Row};
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::table::record::{Rows, TableRecord, cap_both};
use crate::watch::{AffectedData, WatchedData};

fn tables(space: &mut Space) -> &mut AppConfig {
    Arc::make_mut(&mut space.appconfig)
}

/// Returns all apps from an O(1) copy.
fn apps(space: &Space) -> impl Iterator<Item = Arc<AppRows>> + Send + use<> {
    space.appconfig.apps.clone().into_iter().map(|(_, app)| app)
}

pub(super) fn hash_file(id: &AppFileIdV1, hash: &mut RunningHash) {
    for name in [&id.app, &id.name, &id.variant] {
        hash.bytes(name.as_bytes());
    }
}

fn intern_file(id: &mut AppFileIdV1, names: &Interner) {
    for name in [&mut id.app, &mut id.name, &mut id.variant] {
        names.name(name);
    }
}

fn intern_author(author: &mut AppAuthorV1, names: &Interner) {
    for name in [&mut author.accessor, &mut author.user, &mut author.protocol] {
        names.name(name);
    }
}

pub(super) fn touch_file(id: &AppFileIdV1, change: &Change, touched: &mut AffectedData) {
    touched.key(change, WatchedData::AppFile(change.table, Arc::new(id.clone())));
}

/// Wakes the reads of all spellings of the app, because Apollo's clients find it in any case.
pub(super) fn touch_app(app: &Name, change: &Change, touched: &mut AffectedData) {
    touched.key(change, WatchedData::App(change.table, fold(app)));
}

fn admit_content(content: Option<&AppContentV1>, space: &Space) -> Result<(), &'static str> {
    match content.and_then(|content| content.data_key) {
        Some(id) if space.appconfig.data_key(id).is_none() => {
            Err("a row names a data key that does not exist")
        }
        _ => Ok(()),
    }
}

impl TableRecord for Arc<AppDataKeyV1> {
    fn type_name(&self) -> &'static str {
        "AppDataKey"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.number(self.id.into());
    }

    fn snapshot_bytes(&self) -> usize {
        wire::encoded_length(self)
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn put(self, space: &mut Space) -> bool {
        tables(space).set_data_key(self.id, Some(self)).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.appconfig.data_keys.clone().into_iter().map(|(_, row)| Row::from(row)))
    }

    fn verify(space: &Space) -> Result<(), String> {
        verify::data_keys(space)
    }
}

impl TableRecord for Arc<AppPolicyV1> {
    fn type_name(&self) -> &'static str {
        "AppPolicy"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(self.app.as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        wire::encoded_length(self)
    }

    fn intern(&mut self, names: &Interner) {
        names.name(&mut Arc::make_mut(self).app);
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        touch_app(&self.app, change, touched);
    }

    fn put(self, space: &mut Space) -> bool {
        tables(space).set_policy(&self.app, Some(Arc::clone(&self))).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(apps(space).filter_map(|app| app.policy.clone()).map(Row::from))
    }

    fn verify(space: &Space) -> Result<(), String> {
        verify::policies(space)
    }
}

impl TableRecord for Arc<AppFileV1> {
    fn type_name(&self) -> &'static str {
        "AppFile"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash_file(&self.id, hash);
    }

    fn snapshot_bytes(&self) -> usize {
        wire::encoded_length(self)
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        intern_file(&mut row.id, names);
        names.name(&mut row.description);
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        touch_file(&self.id, change, touched);
        touch_app(&self.id.app, change, touched);
        if self.public {
            touch_file(&public_files_id(&self.id.name), change, touched);
        }
    }

    fn put(self, space: &mut Space) -> bool {
        tables(space).put_file(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        let files = apps(space).flat_map(|app| app.files.clone());
        Box::new(files.map(|(_, file)| Row::from(Arc::clone(&file.row))))
    }

    fn verify(space: &Space) -> Result<(), String> {
        verify::files(space)
    }
}

impl TableRecord for Arc<AppReleaseV1> {
    fn type_name(&self) -> &'static str {
        "AppRelease"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash_file(&self.file, hash);
        hash.number(self.info.number);
    }

    fn snapshot_bytes(&self) -> usize {
        wire::encoded_length(self)
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        intern_file(&mut row.file, names);
        let info = Arc::make_mut(&mut row.info);
        intern_author(&mut info.author, names);
        names.name(&mut info.comment);
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let info = Arc::make_mut(&mut Arc::make_mut(self).info);
        info.create_index = info.create_index.min(cap);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        touch_file(&self.file, change, touched);
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        space.appconfig.file(&self.file).ok_or("a release names a file that does not exist")?;
        admit_content(Some(&self.content), space)
    }

    fn put(self, space: &mut Space) -> bool {
        tables(space).put_release(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        let files = apps(space).flat_map(|app| app.files.clone());
        Box::new(files.flat_map(|(_, file)| file.releases.clone()).map(|(_, row)| Row::from(row)))
    }

    fn verify(space: &Space) -> Result<(), String> {
        verify::releases(space)
    }
}

impl TableRecord for Arc<AppDraftV1> {
    fn type_name(&self) -> &'static str {
        "AppDraft"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash_file(&self.file, hash);
    }

    fn snapshot_bytes(&self) -> usize {
        wire::encoded_length(self)
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        intern_file(&mut row.file, names);
        intern_author(&mut row.author, names);
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        touch_file(&self.file, change, touched);
        touch_app(&self.file.app, change, touched);
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        admit_content(self.content.as_ref(), space)
    }

    fn put(self, space: &mut Space) -> bool {
        tables(space).set_draft(&self.file, Some(Arc::clone(&self))).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(apps(space).flat_map(|app| app.drafts.clone()).map(|(_, row)| Row::from(row)))
    }

    fn verify(space: &Space) -> Result<(), String> {
        verify::drafts(space)
    }
}

impl TableRecord for Arc<AppTagV1> {
    fn type_name(&self) -> &'static str {
        "AppTag"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(self.app.as_bytes());
        hash.bytes(self.name.as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        wire::encoded_length(self)
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        names.name(&mut row.app);
        intern_author(&mut row.author, names);
        row.releases.iter_mut().for_each(|(file, _)| intern_file(file, names));
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        touch_app(&self.app, change, touched);
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        let exists = |(id, number): &(AppFileIdV1, u64)| {
            let file = space.appconfig.file(id).filter(|_| id.app == self.app);
            file.is_some_and(|file| file.release(*number).is_some())
        };
        match self.releases.iter().all(exists) {
            true => Ok(()),
            false => Err("a tag names a release that does not exist"),
        }
    }

    fn put(self, space: &mut Space) -> bool {
        tables(space).set_tag(&self.app, &self.name, Some(Arc::clone(&self))).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(apps(space).flat_map(|app| app.tags.clone()).map(|(_, row)| Row::from(row)))
    }

    fn verify(space: &Space) -> Result<(), String> {
        verify::tags(space)
    }
}
