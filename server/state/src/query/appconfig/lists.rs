//! The lists of apps, files, releases, proposals, tags and data keys. None of them has contents.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Bound;
use std::sync::Arc;

use model::appconfig::limits::{LATEST_RELEASES, NEW_RELEASES_MAX};
use model::appconfig::{
    AppSummary, DataKeySummary, FileSummary, NewRelease, ProposedChange, ReleaseView, TagSummary,
};
use model::row::{AppDataKeyV1, AppFileIdV1, AppReleaseInfoV1, AppTagV1};
use model::{LogIndex, Name};

use super::views::ViewBuilder;
use crate::table::{AppConfig, FileHistory};

pub(super) fn apps(tables: &AppConfig, after: &str) -> Vec<AppSummary> {
    let apps = tables.apps().range::<_, str>((Bound::Excluded(after), Bound::Unbounded));
    apps.map(|(name, app)| AppSummary {
        name: Name::clone(name),
        files: app.live_files as u64,
        drafts: app.open_drafts as u64,
        tags: app.tags.len() as u64,
        policy: app.policy.clone(),
    })
    .collect()
}

/// Decides which entries of a list count towards its limit: those that the reader will see. The list also has
/// the other entries up to there, which the server removes.
pub trait ListVisibility {
    /// Whether the reader sees this entry of a list of files.
    fn shows_summary(&self, row: &FileSummary, with_deleted: bool) -> bool;

    /// Whether the reader sees the releases of this file.
    fn shows_releases(&self, file: &AppFileIdV1) -> bool;
}

/// The visibility for a reader that may read everything.
pub(super) struct AllVisible;

impl ListVisibility for AllVisible {
    fn shows_summary(&self, _: &FileSummary, _: bool) -> bool {
        true
    }

    fn shows_releases(&self, _: &AppFileIdV1) -> bool {
        true
    }
}

/// Returns the files and drafts of an app in their order. It builds each entry only when that is needed.
pub(super) fn files<'a>(
    tables: &'a AppConfig,
    app: &str,
    after: Option<&'a AppFileIdV1>,
    variant: Option<&'a Name>,
) -> impl Iterator<Item = FileSummary> + use<'a> {
    let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
    tables.app(app).into_iter().flat_map(move |app| {
        let mut files = app.files.range::<_, AppFileIdV1>(range).map(|(id, _)| &**id).peekable();
        let mut drafts = app.drafts.range::<_, AppFileIdV1>(range).map(|(id, _)| &**id).peekable();
        let ids = std::iter::from_fn(move || {
            let id = *files.peek().into_iter().chain(drafts.peek()).min()?;
            files.next_if_eq(&id);
            drafts.next_if_eq(&id);
            Some(id)
        });

        let mut views = ViewBuilder::bare(tables);
        ids.filter(move |id| super::has_variant(id, variant)).map(move |id| FileSummary {
            id: id.clone(),
            file: app.files.get(id).and_then(|file| views.file(file)),
            draft_revision: tables.draft(id).map_or(0, |(row, _)| row.revision),
        })
    })
}

/// Returns the first entries, up to the one with which `limit` of them are visible.
pub(super) fn page<T>(
    mut entries: impl Iterator<Item = T>,
    limit: usize,
    is_visible: impl Fn(&T) -> bool,
) -> Vec<T> {
    let mut page = Vec::new();
    let mut visible = 0;
    while visible < limit
        && let Some(entry) = entries.next()
    {
        visible += usize::from(is_visible(&entry));
        page.push(entry);
    }
    page
}

pub(super) fn releases(
    tables: &AppConfig,
    file: &FileHistory,
    before: Option<u64>,
    limit: u32,
) -> Vec<ReleaseView> {
    let mut views = ViewBuilder::bare(tables);
    let releases = file.releases.range(..before.unwrap_or(u64::MAX)).rev();
    let count = usize::try_from(limit).unwrap_or(usize::MAX);
    releases.take(count).map(|(_, release)| views.release(file, release)).collect()
}

/// Apollo's adapter keeps its own data in the drafts of these variants, and never publishes them.
pub(super) fn is_adapter_draft(id: &AppFileIdV1) -> bool {
    id.variant.ends_with("@branch") || &*id.variant == "@declared"
}

pub(super) fn proposals(
    tables: &AppConfig,
    app: Option<&Name>,
    name: Option<&Name>,
) -> Vec<ProposedChange> {
    let is_listed =
        |id: &AppFileIdV1| !is_adapter_draft(id) && name.is_none_or(|name| id.name == *name);
    let mut found = Vec::new();
    for (app, required) in tables.reviewed_apps().filter(|it| app.is_none_or(|app| it.0 == app)) {
        let drafts = tables.app(app).into_iter().flat_map(|app| app.drafts.values());
        for draft in drafts.filter(|draft| is_listed(&draft.file)) {
            found.extend(tables.draft_review(&draft.file).map(|review| ProposedChange {
                file: draft.file.clone(),
                revision: draft.revision,
                author: draft.author.clone(),
                time_ms: draft.time_ms,
                required,
                review,
            }));
        }
    }
    found
}

/// Returns the first releases after an index, or else the current ones of the files that have changed last.
/// The server shortens the list, after it has removed what the token may not read.
pub(super) fn new_releases(
    tables: &AppConfig,
    app: Option<&Name>,
    name: Option<&Name>,
    after: Option<LogIndex>,
    visibility: &dyn ListVisibility,
) -> Vec<NewRelease> {
    let apps = tables.apps().iter().filter(|(own, _)| app.is_none_or(|app| *own == app));
    let changed = apps.filter(|(_, rows)| Some(rows.files_index) > after);
    let files = changed.flat_map(|(_, rows)| rows.files.values());
    let mut found = Vec::new();
    // Names of files can have slashes too, so `a/b` can be a name, or an app and a name.
    let path = name.and_then(|name| name.split_once('/')).filter(|_| app.is_none());
    for file in files {
        let id = &file.row.id;
        if name.is_some_and(|name| id.name != *name) && path != Some((&*id.app, &*id.name)) {
            continue;
        }
        let newer =
            file.releases.values().rev().take_while(|it| Some(it.info.create_index) > after);
        found.extend(newer.take(after.map_or(1, |_| usize::MAX)).map(|it| (&**file, &*it.info)));
    }

    // A heap sorts only the few releases that are taken from it.
    let order =
        found.iter().enumerate().map(|(at, (_, info))| (info.create_index, info.number, at));
    let is_visible =
        |&(.., at): &(LogIndex, u64, usize)| visibility.shows_releases(&found[at].0.row.id);
    let mut chosen;
    if after.is_some() {
        let mut oldest: BinaryHeap<_> = order.map(Reverse).collect();
        let mut sorted = std::iter::from_fn(|| oldest.pop().map(|it| it.0));
        chosen = page(&mut sorted, NEW_RELEASES_MAX, is_visible);
        // A client continues after the index of the last release, so no log entry is split.
        let last = chosen.last().map(|(index, ..)| *index);
        chosen.extend(sorted.take_while(|(index, ..)| Some(*index) == last));
    } else {
        let mut newest: BinaryHeap<_> = order.collect();
        chosen = page(std::iter::from_fn(|| newest.pop()), LATEST_RELEASES, is_visible);
        chosen.reverse();
    }
    chosen.into_iter().map(|(.., at)| new_release(tables, found[at].0, found[at].1)).collect()
}

fn new_release(tables: &AppConfig, file: &FileHistory, info: &AppReleaseInfoV1) -> NewRelease {
    let id = &file.row.id;
    let is_encrypted =
        |number| file.release(number).is_some_and(|it| it.content.data_key.is_some());
    NewRelease {
        file: id.clone(),
        info: AppReleaseInfoV1 { adapter_data: None, ..info.clone() },
        is_secret: tables.is_secret(id) || is_encrypted(info.number) || is_encrypted(info.previous),
        review: tables.release_review(id, info.number).cloned(),
    }
}

pub(super) fn tags(tables: &AppConfig, app: &str) -> Vec<TagSummary> {
    let summary = |tag: &Arc<AppTagV1>| TagSummary {
        name: Name::clone(&tag.name),
        files: tag.releases.len() as u64,
        author: tag.author.clone(),
        time_ms: tag.time_ms,
        comment: Name::clone(&tag.comment),
        modify_index: tag.modify_index,
    };
    tables.app(app).into_iter().flat_map(|app| app.tags.values()).map(summary).collect()
}

pub(super) fn data_keys(tables: &AppConfig) -> Vec<DataKeySummary> {
    let summary = |key: &Arc<AppDataKeyV1>| DataKeySummary {
        id: key.id,
        master_key: Name::clone(&key.master_key),
        active: key.active,
        encryptions: key.encryptions,
        time_ms: key.time_ms,
        contents: tables.data_key_users(key.id),
    };
    tables.data_keys().map(summary).collect()
}
