//! Reads of the configuration centre.
//!
//! The reads that applications wait with, `File`, `Files` and `Layers`, have the index of their
//! files. All others have the index of their tables, but wake only for their own file or app.

mod lists;
mod tables;
mod views;

use std::collections::BTreeSet;
use std::sync::Arc;

use model::appconfig::limits::LISTED_REVIEWS_MAX;
use model::appconfig::{ALL_APPS, AppRead, AppReply, ReleaseSelector};
use model::row::{AppFileIdV1, AppPolicyV1};
use model::text::case::fold;
use model::{LogIndex, Name};

pub use self::lists::ListVisibility;
pub use self::tables::{AppTables, AppUsage};
use self::views::ViewBuilder;
use super::QueryResult;
use crate::change::Table;
use crate::state::Space;
use crate::table::{AppConfig, FileHistory, public_files_id};
use crate::watch::WatchedData;

pub(super) fn read(space: &Space, read: &AppRead) -> QueryResult {
    read_for(space, read, &lists::AllVisible)
}

fn read_for(space: &Space, read: &AppRead, visibility: &dyn ListVisibility) -> QueryResult {
    let tables = &*space.appconfig;
    let mut own_index = None;
    let reply = match read {
        AppRead::File(id) => {
            let file = tables.file(id);
            own_index = Some(file_index(space, file));
            AppReply::File(file.and_then(|file| ViewBuilder::full(tables).file(file)))
        }
        AppRead::Files { app, variant, names, content_bytes_max } => {
            let (files, index) = match named_files(read) {
                Some(ids) => files_with_ids(space, &ids),
                None => files_of_app(space, app, variant.as_ref(), names.as_deref()),
            };
            own_index = Some(index);
            let mut views = ViewBuilder::limited(tables, *content_bytes_max);
            AppReply::Files(files.into_iter().filter_map(|file| views.file(file)).collect())
        }
        AppRead::Layers { app, name, variants } => {
            let (app, spelling_index) = spelling(tables, app, name);
            let files = layers(tables, app, name, variants);
            let indexes = files.iter().map(|file| file.row.modify_index).chain(spelling_index);
            own_index = Some(indexes.fold(space.indexes.file_extinction, LogIndex::max));
            let mut views = ViewBuilder::limited(tables, u32::MAX);
            AppReply::Files(files.into_iter().filter_map(|file| views.file(file)).collect())
        }
        AppRead::Apps { after, .. } => AppReply::Apps(lists::apps(tables, after)),
        AppRead::List { app, variant, deleted, after, limit } => {
            let rows = lists::files(tables, app, after.as_ref(), variant.as_ref()).filter(|row| {
                let is_live = row.file.as_ref().is_some_and(|view| !view.file.deleted);
                *deleted || is_live || row.draft_revision > 0
            });
            AppReply::List(lists::page(rows, *limit as usize, |row| {
                visibility.shows_summary(row, *deleted)
            }))
        }
        AppRead::History { file, before, limit } => {
            AppReply::History(tables.file(file).map(|file| {
                (Arc::clone(&file.row), lists::releases(tables, file, *before, *limit))
            }))
        }
        AppRead::Release(id, selector) => AppReply::Release(tables.file(id).and_then(|file| {
            let release = file.release(selected_release(tables, file, selector)?)?;
            Some((Arc::clone(&file.row), ViewBuilder::full(tables).release(file, release)))
        })),
        AppRead::Draft(id) => AppReply::Draft(ViewBuilder::full(tables).draft(id)),
        AppRead::Tags { app } => AppReply::Tags(lists::tags(tables, app)),
        AppRead::Tag { app, name } => AppReply::Tag(tables.tag(app, name).cloned()),
        AppRead::Policy { app } => {
            let default = || Arc::new(AppPolicyV1 { app: Name::clone(app), ..Default::default() });
            AppReply::Policy(tables.policy(app).cloned().unwrap_or_else(default))
        }
        AppRead::Binding { key } => AppReply::Binding(tables.binding_of(key).cloned()),
        AppRead::BoundPrefixes => AppReply::BoundPrefixes(
            tables.bindings().map(|policy| Name::clone(&policy.key_prefix)).collect(),
        ),
        AppRead::Proposals { app, name } => {
            AppReply::Proposals(lists::proposals(tables, app.as_ref(), name.as_ref()))
        }
        AppRead::OutdatedProposals { app, name } => {
            let mut proposals = lists::proposals(tables, app.as_ref(), name.as_ref());
            proposals.retain(|proposal| tables.is_draft_outdated(&proposal.file));
            AppReply::Proposals(proposals)
        }
        AppRead::NewReleases { app, name, after } => AppReply::NewReleases(lists::new_releases(
            tables,
            app.as_ref(),
            name.as_ref(),
            *after,
            visibility,
        )),
        AppRead::RequiredApprovals { app } => {
            AppReply::RequiredApprovals(tables.review_policy(app).map_or(0, |it| it.approvals))
        }
        AppRead::ReleaseReviews { file, numbers } => {
            let numbers = numbers.iter().take(LISTED_REVIEWS_MAX);
            AppReply::ReleaseReviews(
                numbers.map(|it| tables.release_review(file, *it).cloned()).collect(),
            )
        }
        AppRead::DataKeys => AppReply::DataKeys(lists::data_keys(tables)),
        AppRead::Withheld { app, tag } => return self::read(space, &listing(app, tag.as_ref())),
    };
    let index = own_index.unwrap_or_else(|| {
        let watched: Vec<Table> = watched(read).iter().map(WatchedData::group).collect();
        space.indexes.max(&watched)
    });
    let missing = matches!(
        reply,
        AppReply::File(None)
            | AppReply::History(None)
            | AppReply::Release(None)
            | AppReply::Draft(None)
            | AppReply::Tag(None)
            | AppReply::Binding(None)
    );
    QueryResult { missing, ..QueryResult::new(index.max(space.indexes.floor), reply.into()) }
}

/// Returns the changes that wake a read.
pub(super) fn watched(read: &AppRead) -> Vec<WatchedData> {
    use Table::{AppDataKeys, AppDrafts, AppFiles, AppPolicies, AppReleases, AppReviews, AppTags};
    let of_file = |table, id: &AppFileIdV1| WatchedData::AppFile(table, Arc::new(id.clone()));
    let of_app = |table, app: &Name| WatchedData::App(table, fold(app));
    match read {
        AppRead::File(id) => vec![of_file(AppFiles, id)],
        AppRead::Files { app, .. } => match named_files(read) {
            Some(ids) => ids.iter().map(|id| of_file(AppFiles, id)).collect(),
            None => vec![of_app(AppFiles, app)],
        },
        AppRead::Layers { app, name, .. } => {
            vec![of_app(AppFiles, app), of_file(AppFiles, &public_files_id(name))]
        }
        AppRead::Apps { .. } => {
            [AppFiles, AppDrafts, AppTags, AppPolicies].map(WatchedData::Table).into()
        }
        AppRead::List { app, .. } => vec![of_app(AppFiles, app), of_app(AppDrafts, app)],
        AppRead::Release(id, ReleaseSelector::Tag(_)) => {
            vec![of_file(AppFiles, id), of_app(AppTags, &id.app)]
        }
        AppRead::History { file: id, .. } | AppRead::Release(id, _) => {
            vec![of_file(AppFiles, id), of_file(AppReleases, id)]
        }
        // The file and the policy decide whether the draft is secret.
        AppRead::Draft(id) => {
            vec![of_file(AppDrafts, id), of_file(AppFiles, id), of_app(AppPolicies, &id.app)]
        }
        AppRead::Tags { app } | AppRead::Tag { app, .. } => vec![of_app(AppTags, app)],
        // Agents show the number of approvals as a part of the policy.
        AppRead::Policy { app } | AppRead::RequiredApprovals { app } => {
            vec![
                of_app(AppPolicies, app),
                of_app(AppReviews, app),
                of_app(AppReviews, &ALL_APPS.into()),
            ]
        }
        // A release makes the draft of its file outdated.
        AppRead::Proposals { .. } | AppRead::OutdatedProposals { .. } => {
            [AppReviews, AppDrafts, AppFiles].map(WatchedData::Table).into()
        }
        AppRead::NewReleases { .. } => {
            [AppReleases, AppFiles, AppPolicies, AppReviews].map(WatchedData::Table).into()
        }
        AppRead::ReleaseReviews { file, .. } => vec![of_file(AppReviews, file)],
        AppRead::Binding { .. } | AppRead::BoundPrefixes => vec![WatchedData::Table(AppPolicies)],
        AppRead::DataKeys => [AppDataKeys, AppReleases, AppDrafts].map(WatchedData::Table).into(),
        AppRead::Withheld { app, tag } => watched(&listing(app, tag.as_ref())),
    }
}

/// Returns the read that lists the files of an app, of its tag or of its `+variant`, without contents.
fn listing(app: &Name, tag: Option<&Name>) -> AppRead {
    let named = tag.and_then(|tag| tag.strip_prefix('+'));
    let (app, variant) = (Name::clone(app), Some(named.unwrap_or_default().into()));
    match tag.filter(|_| named.is_none()) {
        Some(name) => AppRead::Tag { app, name: Name::clone(name) },
        None => AppRead::Files { app, variant, names: None, content_bytes_max: 0 },
    }
}

/// Returns the sorted files of a read that names them exactly.
fn named_files(read: &AppRead) -> Option<Vec<AppFileIdV1>> {
    let AppRead::Files { app, variant: Some(variant), names: Some(names), .. } = read else {
        return None;
    };
    let id = |name: &Name| AppFileIdV1 {
        app: Name::clone(app),
        name: Name::clone(name),
        variant: Name::clone(variant),
    };
    let mut ids: Vec<AppFileIdV1> = names.iter().map(id).collect();
    ids.sort();
    ids.dedup();
    Some(ids)
}

/// A missing file has the index of the last removal of any file's row. So its index never goes
/// back, and does not rise with the changes of other files.
fn file_index(space: &Space, file: Option<&FileHistory>) -> LogIndex {
    file.map_or(space.indexes.file_extinction, |file| file.row.modify_index)
}

fn files_with_ids<'a>(space: &'a Space, ids: &[AppFileIdV1]) -> (Vec<&'a FileHistory>, LogIndex) {
    let files: Vec<_> = ids.iter().map(|id| space.appconfig.file(id)).collect();
    let index = files.iter().map(|file| file_index(space, *file)).max();
    (files.into_iter().flatten().collect(), index.unwrap_or_default())
}

fn files_of_app<'a>(
    space: &'a Space,
    app: &str,
    variant: Option<&Name>,
    names: Option<&[Name]>,
) -> (Vec<&'a FileHistory>, LogIndex) {
    let extinction = space.indexes.file_extinction;
    let Some(app) = space.appconfig.app(app) else { return (Vec::new(), extinction) };
    let names: Option<BTreeSet<&Name>> = names.map(|names| names.iter().collect());
    let files = app.files.iter().filter(|(id, _)| {
        has_variant(id, variant) && names.as_ref().is_none_or(|names| names.contains(&id.name))
    });
    (files.map(|(_, file)| &**file).collect(), app.files_index.max(extinction))
}

/// Returns the app that a client means which asks for the file `name`. If no app with files has exactly this
/// name, it is the only one that has it in another case. Also returns the index of that choice, if there was one.
fn spelling<'a>(tables: &'a AppConfig, app: &'a str, name: &str) -> (&'a str, Option<LogIndex>) {
    let exact = tables.app(app).filter(|rows| !rows.files.is_empty());
    if exact.is_some_and(|rows| rows.files.keys().any(|id| id.name.eq_ignore_ascii_case(name))) {
        return (app, None);
    }

    let with_files = tables.apps().iter().filter(|(_, rows)| !rows.files.is_empty());
    let alike: Vec<_> = with_files.filter(|(other, _)| other.eq_ignore_ascii_case(app)).collect();
    match alike[..] {
        [_] if exact.is_some() => (app, None),
        [(only, rows)] => (only, Some(rows.files_index)),
        _ => (app, alike.iter().map(|(_, rows)| rows.files_index).max()),
    }
}

fn layers<'a>(
    tables: &'a AppConfig,
    app: &str,
    name: &str,
    variants: &[Name],
) -> Vec<&'a FileHistory> {
    let own = tables.app(app).into_iter().flat_map(|app| app.files.values()).map(|file| &**file);
    let own = own.filter(|file| file.row.id.name.eq_ignore_ascii_case(name));
    let public = tables.public_files(name).filter(|file| &*file.row.id.app != app);
    own.chain(public).filter(|file| variants.contains(&file.row.id.variant)).collect()
}

fn has_variant(id: &AppFileIdV1, variant: Option<&Name>) -> bool {
    variant.is_none_or(|variant| id.variant == *variant)
}

fn selected_release(
    tables: &AppConfig,
    file: &FileHistory,
    selector: &ReleaseSelector,
) -> Option<u64> {
    let row = &file.row;
    match selector {
        ReleaseSelector::Current => Some(row.current),
        ReleaseSelector::Number(number) => Some(*number),
        ReleaseSelector::Rule(id) => row.rules.iter().find(|it| it.id == *id).map(|it| it.release),
        ReleaseSelector::Tag(name) => {
            let releases = &tables.tag(&row.id.app, name)?.releases;
            let place = releases.binary_search_by(|(id, _)| id.cmp(&row.id)).ok()?;
            releases.get(place).map(|(_, number)| *number)
        }
    }
}
