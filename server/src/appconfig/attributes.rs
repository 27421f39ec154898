//! Carries the attributes of files, such as their labels, over to their new releases.

use model::appconfig::{AppChangeV1, FileEditV1, attributes};
use state::AppTables;

/// Completes the adapter data of the changes that create releases.
pub(crate) fn keep_attributes(tables: AppTables<'_>, changes: &mut [AppChangeV1]) {
    for change in changes {
        let AppChangeV1::File(file, edit) = change else { continue };
        let Some(current) = tables.current_release(file) else { continue };
        let Some(old) = &current.info.adapter_data else { continue };
        let hash = edit.content().or_else(|| tables.draft_content(file)).map(|it| it.hash);
        let likeness = attributes::Likeness {
            is_same_content: hash == Some(current.content.hash),
            is_same_format: tables.write_target(file, edit).format == current.info.format,
        };

        let data = match edit {
            FileEditV1::Publish { attributes, .. }
            | FileEditV1::PublishDraft { attributes, .. } => &mut attributes.adapter_data,
            FileEditV1::SetRule(rule) if rule.content.is_some() => &mut rule.adapter_data,
            _ => continue,
        };
        if let Some(completed) = attributes::inherit(data.as_deref(), old, likeness) {
            *data = Some(completed);
        }
    }
}
