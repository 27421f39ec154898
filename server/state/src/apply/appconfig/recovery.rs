//! Adds the files of an earlier state that a namespace lacks, with their releases and data keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Name;
use model::appconfig::AppCommandV1;
use model::appconfig::limits::TAGS_MAX;
use model::row::{
    AppContentV1, AppDataKeyV1, AppDraftV1, AppFileIdV1, AppFileV1, AppPolicyV1, AppReviewV1,
    AppTagV1,
};
use model::undo::{EffectV1, ItemKindV1};

use super::AppEditor;
use crate::apply::ApplyContext;
use crate::change::{Row, Table};
use crate::kv_row::KvRow;
use crate::state::Space;
use crate::table::{AppRows, FileHistory, TableRecord as _};
use crate::undo::ReportBuilder;

/// Copies rows from `source`, and remembers which.
struct AppRecovery<'a, 'b, 'c> {
    editor: AppEditor<'a, 'b>,
    source: &'c Space,
    report: &'c mut ReportBuilder,
    files: BTreeSet<AppFileIdV1>,
    drafts: BTreeSet<AppFileIdV1>,
    has_new_data_key: bool,
}

impl ApplyContext<'_> {
    pub(in crate::apply) fn recover_apps(
        &mut self,
        source: &Space,
        wall_ms: u64,
        report: &mut ReportBuilder,
    ) {
        let command =
            AppCommandV1 { key_value_bytes_max: u64::MAX, ..AppCommandV1::new(Vec::new()) };
        let mut recovery = AppRecovery {
            editor: AppEditor::new(self, &command, wall_ms),
            source,
            report,
            files: BTreeSet::new(),
            drafts: BTreeSet::new(),
            has_new_data_key: false,
        };

        for (name, app) in source.appconfig.apps() {
            recovery.app(name, app);
        }
        recovery.reviews();
        recovery.settle_data_keys();
    }
}

impl AppRecovery<'_, '_, '_> {
    fn app(&mut self, name: &Name, app: &AppRows) {
        let effect = app.policy.as_ref().map(|policy| self.policy(policy));
        effect.into_iter().for_each(|effect| self.report.add(ItemKindV1::Policy, effect, &**name));

        let known_files = self.files.len();
        for file in app.files.values() {
            let effect = self.file(file);
            if !file.row.deleted {
                self.report.add(ItemKindV1::File, effect, file.row.id.to_string());
            }
        }
        app.drafts.values().for_each(|draft| self.draft(draft));
        app.tags.values().for_each(|tag| self.tag(tag));

        if self.files.len() > known_files || effect == Some(EffectV1::Restored) {
            self.align_bound_keys(name);
        }
    }

    /// A policy sets conditions for the files of its app, so it comes back only with the whole app.
    fn policy(&mut self, policy: &Arc<AppPolicyV1>) -> EffectV1 {
        let tables = self.editor.tables();
        let is_unbound = policy.key_prefix.is_empty();
        let may_bind = || {
            self.editor.check_prefix(policy).is_ok() && tables.review_policy(&policy.app).is_none()
        };

        match tables.app(&policy.app) {
            Some(app) if app.policy.as_ref() == Some(policy) => EffectV1::Unchanged,
            Some(_) => EffectV1::ChangedSince,
            None if is_unbound || may_bind() => {
                let modify_index = self.editor.context.index;
                self.insert(Arc::new(AppPolicyV1 { modify_index, ..(**policy).clone() }));
                EffectV1::Restored
            }
            None => EffectV1::Conflict,
        }
    }

    fn file(&mut self, file: &FileHistory) -> EffectV1 {
        let id = &file.row.id;
        let content = |file: &FileHistory| file.current().map(|release| release.content.hash);
        if let Some(current) = self.editor.tables().file(id) {
            let is_same =
                content(current) == content(file) && current.row.deleted == file.row.deleted;
            return if is_same { EffectV1::Unchanged } else { EffectV1::ChangedSince };
        }
        if self.is_bound_to_lock(id) {
            return EffectV1::Held;
        }
        let contents = || file.releases.values().map(|release| &release.content);
        if !self.fits_policy(&file.row) || !contents().all(|it| self.has_room_for_data_key(it)) {
            return EffectV1::Conflict;
        }

        contents().for_each(|content| self.data_key(content.data_key));
        let modify_index = self.editor.context.index;
        self.insert(Arc::new(AppFileV1 { modify_index, ..(*file.row).clone() }));
        file.releases.values().for_each(|release| self.insert(Arc::clone(release)));
        self.files.insert(id.clone());
        EffectV1::Restored
    }

    fn is_bound_to_lock(&self, id: &AppFileIdV1) -> bool {
        let prefix = self.source.appconfig.key_prefix(&id.app).filter(|_| id.variant.is_empty());
        let key = prefix.map(|prefix| [prefix.as_bytes(), id.name.as_bytes()].concat());
        key.is_some_and(|key| self.source.kv.get(&key).is_some_and(KvRow::is_lock))
    }

    fn fits_policy(&self, file: &AppFileV1) -> bool {
        self.editor.tables().policy(&file.id.app).is_none_or(|policy| match file.secret {
            true => policy.key_prefix.is_empty() || file.deleted,
            false => !policy.secret,
        })
    }

    fn draft(&mut self, draft: &AppDraftV1) {
        let tables = self.editor.tables();
        let id = &draft.file;
        let has_own_file = tables.file(id).is_some() && !self.files.contains(id);
        let fits = match &draft.content {
            Some(content) => self.has_room_for_data_key(content),
            None => self.files.contains(id),
        };

        let effect = match tables.draft_row(id) {
            Some(current) if current.content == draft.content => EffectV1::Unchanged,
            Some(_) => EffectV1::ChangedSince,
            None if has_own_file => EffectV1::ChangedSince,
            None if fits => EffectV1::Restored,
            None => EffectV1::Conflict,
        };
        if effect == EffectV1::Restored {
            self.data_key(draft.content.as_ref().and_then(|content| content.data_key));
            let modify_index = self.editor.context.index;
            self.insert(Arc::new(AppDraftV1 { modify_index, ..draft.clone() }));
            self.drafts.insert(id.clone());
        }
        if draft.content.is_some() {
            self.report.add(ItemKindV1::Draft, effect, id.to_string());
        }
    }

    /// The numbers in a tag are only right for the files that have come back with it.
    fn tag(&mut self, tag: &AppTagV1) {
        let tables = self.editor.tables();
        let has_room = tables.app(&tag.app).is_none_or(|app| app.tags.len() < TAGS_MAX);
        let has_files = tag.releases.iter().all(|(id, _)| self.files.contains(id));

        let effect = match tables.tag(&tag.app, &tag.name) {
            Some(current) if current.releases == tag.releases => EffectV1::Unchanged,
            Some(_) => EffectV1::ChangedSince,
            None if has_room && has_files => EffectV1::Restored,
            None => EffectV1::Conflict,
        };
        if effect == EffectV1::Restored {
            let modify_index = self.editor.context.index;
            self.insert(Arc::new(AppTagV1 { modify_index, ..tag.clone() }));
        }
        self.report.add(ItemKindV1::Tag, effect, format!("{}/{}", tag.app, tag.name));
    }

    /// Makes keys and files equal, if the app is bound. Keys that were written since then win.
    fn align_bound_keys(&mut self, name: &Name) {
        let Some(app) = self.editor.tables().app(name).cloned() else { return };
        if let Some(policy) = app.policy.as_ref().filter(|policy| !policy.key_prefix.is_empty()) {
            // It can only fail for a value that is too large, and the command has no limit.
            _ = self.editor.bind(&app, policy);
        }
    }

    fn reviews(&mut self) {
        for row in Table::AppReviews.rows(self.source) {
            let Row::AppReview(review) = row else { continue };
            let fits = review.admit(self.editor.context.space).is_ok();

            let is_wanted = match &*review {
                AppReviewV1::Policy(app, _) => {
                    let is_missing = self.editor.tables().stored_review_policy(app).is_none();
                    let effect = if fits { EffectV1::Restored } else { EffectV1::Conflict };
                    if is_missing {
                        self.report.add(ItemKindV1::Policy, effect, format!("approvals of {app}"));
                    }
                    is_missing
                }
                AppReviewV1::Draft(id, _) => self.drafts.contains(id),
                AppReviewV1::Release(id, ..) => self.files.contains(id),
            };
            if is_wanted && fits {
                self.insert(review);
            }
        }
    }

    /// Encrypted content names its data key by number, which a new namespace may have given to another key.
    fn has_room_for_data_key(&self, content: &AppContentV1) -> bool {
        content.data_key.is_none_or(|id| {
            let earlier = self.source.appconfig.data_key(id).map(|key| key.time_ms);
            self.editor.tables().data_key(id).is_none_or(|key| Some(key.time_ms) == earlier)
        })
    }

    fn data_key(&mut self, id: Option<u32>) {
        let is_missing = |id: &u32| self.editor.tables().data_key(*id).is_none();
        if let Some(key) = id.filter(is_missing).and_then(|id| self.source.appconfig.data_key(id)) {
            self.insert(Arc::clone(key));
            self.has_new_data_key = true;
        }
    }

    /// Makes the newest data key the only active one, so that a rotation stays in effect.
    fn settle_data_keys(&mut self) {
        if !self.has_new_data_key {
            return;
        }
        self.data_key(self.source.appconfig.data_keys().next_back().map(|key| key.id));

        let keys: Vec<_> = self.editor.tables().data_keys().rev().cloned().collect();
        for (age, key) in keys.into_iter().enumerate() {
            if key.active != (age == 0) {
                self.editor.store_data_key(AppDataKeyV1 { active: age == 0, ..(*key).clone() });
            }
            self.editor.remove_unused_data_key(Some(key.id));
        }
    }

    fn insert(&mut self, row: impl Into<Row>) {
        self.editor.context.insert_row(row);
    }
}
