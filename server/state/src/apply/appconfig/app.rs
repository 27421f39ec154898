//! Changes of a whole app: tags, the policy, and the rollback to a point in time.

use std::sync::Arc;

use model::Name;
use model::appconfig::limits::TAGS_MAX;
use model::appconfig::{AppEditV1, AppRejectionV1, PolicyUpdateV1, ReviewRefusalV1};
use model::row::{AppFileIdV1, AppFileV1, AppPolicyV1, AppReleaseInfoV1, AppRetentionV1, AppTagV1};

use super::{AppEditor, EditResult};
use crate::table::AppRows;

impl AppEditor<'_, '_> {
    pub(super) fn edit_app(&mut self, name: &Name, edit: &AppEditV1) -> EditResult {
        // An O(1) copy, through which the following steps iterate while they change the tables.
        let app = self.tables().app(name).cloned().unwrap_or_default();
        match edit {
            AppEditV1::Rollback { time_ms, name_prefix, variant } => {
                let files = app.select(name, name_prefix, variant.as_ref());
                if files.is_empty() {
                    return Err(AppRejectionV1::NoFiles(Name::clone(name)));
                }
                for file in files {
                    self.restore(&file.row.id, file.release_at(*time_ms)?, &|grey| {
                        grey.time_ms > *time_ms
                    })?;
                }
            }
            AppEditV1::SetTag(tag) => self.set_tag(name, &app, tag)?,
            AppEditV1::DeleteTag(tag) => {
                let before = self.tables_mut().set_tag(name, tag, None);
                self.context.changed(before, None);
            }
            AppEditV1::ApplyTag(tag) => {
                let missing = || AppRejectionV1::NoTag(Name::clone(name), Name::clone(tag));
                let tag = app.tags.get(tag).ok_or_else(missing)?;
                for (id, number) in &tag.releases {
                    self.restore(id, Some(*number), &|grey| grey.create_index > tag.modify_index)?;
                }
            }
            AppEditV1::SetPolicy(update) => self.set_policy(&app, updated(name, &app, update))?,
            AppEditV1::DeletePolicy => {
                self.set_policy(&app, default_policy(name))?;
                self.end_approvals(name);
            }
        }
        Ok(())
    }

    /// Rolls a file back to a release, or deletes it. Ends the grey rules whose release `is_later`.
    fn restore(
        &mut self,
        id: &AppFileIdV1,
        release: Option<u64>,
        is_later: &dyn Fn(&AppReleaseInfoV1) -> bool,
    ) -> EditResult {
        let start = self.start_of(id);
        let mut ended = Vec::new();
        if let Some(file) = self.tables().file(id).filter(|_| self.encrypted_copies.is_some()) {
            let rules = file.row.rules.iter();
            let later = rules
                .filter(|rule| file.release(rule.release).is_some_and(|it| is_later(&it.info)));
            ended.extend(later.map(|rule| Name::clone(&rule.id)));
        }
        for rule in &ended {
            self.end_rule(id, Some(rule));
        }
        match release {
            Some(number) => self.roll_back(id, number)?,
            None => self.delete(id),
        }
        if self.has_changed_since(start.changes)
            && let Some(entry) = self.report(id, start)
        {
            entry.rule = ended.join(" ").into();
        }
        Ok(())
    }

    fn set_tag(&mut self, name: &Name, app: &AppRows, tag: &Name) -> EditResult {
        let releases: Vec<_> = app.live().map(|it| (it.row.id.clone(), it.row.current)).collect();
        let (old, comment) = (app.tags.get(tag), Name::clone(&self.command.comment));
        if releases.is_empty() {
            return Err(AppRejectionV1::NoFiles(Name::clone(name)));
        }
        if old.is_none() && app.tags.len() >= TAGS_MAX {
            return Err(AppRejectionV1::TooManyTags(Name::clone(name)));
        }
        if old.is_some_and(|old| old.releases == releases && old.comment == comment) {
            return Ok(());
        }
        let row = self.context.interned(AppTagV1 {
            app: Name::clone(name),
            name: Name::clone(tag),
            releases,
            author: self.command.author.clone(),
            time_ms: self.wall_ms,
            comment,
            create_index: old.map_or(self.context.index, |old| old.create_index),
            modify_index: self.context.index,
        });
        let before = self.tables_mut().set_tag(name, tag, Some(Arc::clone(&row)));
        self.context.changed(before, Some(row));
        Ok(())
    }

    /// The indexes of `policy` are 0.
    fn set_policy(&mut self, app: &AppRows, policy: AppPolicyV1) -> EditResult {
        let name = Name::clone(&policy.app);
        let old = updated(&name, app, &PolicyUpdateV1::default());
        if policy == old {
            return Ok(());
        }
        let AppRetentionV1 { releases_min: min, releases_max: max, .. } = policy.retention;
        if min > max {
            return Err(AppRejectionV1::Retention { min, max });
        }
        let is_bound = !policy.key_prefix.is_empty();
        if is_bound && (policy.secret || app.live().any(|file| file.row.secret)) {
            return Err(AppRejectionV1::SecretAndBound(name));
        }
        if is_bound && self.tables().review_policy(&name).is_some() {
            return Err(ReviewRefusalV1::Bound(name).into());
        }
        let has_new_prefix = is_bound && policy.key_prefix != old.key_prefix;
        if has_new_prefix {
            self.check_prefix(&policy)?;
        }
        let modify_index = self.context.index;
        let create_index = app.policy.as_ref().map_or(modify_index, |old| old.create_index);
        let row = (policy != default_policy(&name))
            .then(|| Arc::new(AppPolicyV1 { create_index, modify_index, ..policy.clone() }));
        let before = self.tables_mut().set_policy(&name, row.clone());
        self.context.changed(before, row);
        if policy.secret {
            for file in app.files.values() {
                let start = self.start_of(&file.row.id);
                self.store_file(AppFileV1 { secret: true, ..AppFileV1::clone(&file.row) });
                self.report_if_changed(&file.row.id, start);
            }
        }
        if has_new_prefix { self.bind(app, &policy) } else { Ok(()) }
    }
}

fn default_policy(app: &Name) -> AppPolicyV1 {
    AppPolicyV1 { app: Name::clone(app), ..AppPolicyV1::default() }
}

/// Returns the policy of an app after an update, with indexes of 0.
fn updated(name: &Name, app: &AppRows, update: &PolicyUpdateV1) -> AppPolicyV1 {
    let default = default_policy(name);
    let old = app.policy.as_deref().unwrap_or(&default);
    AppPolicyV1 {
        retention: AppRetentionV1 {
            releases_min: update.releases_min.unwrap_or(old.retention.releases_min),
            age_ms: update.age_ms.unwrap_or(old.retention.age_ms),
            releases_max: update.releases_max.unwrap_or(old.retention.releases_max),
        },
        secret: update.secret.unwrap_or(old.secret),
        key_prefix: Name::clone(update.key_prefix.as_ref().unwrap_or(&old.key_prefix)),
        ..default_policy(name)
    }
}
