//! Keeps the promotion of a grey rule from undoing a later release that its author has not seen.

use model::appconfig::{AppChangeV1, AppRejectionV1, ConflictKindV1, FileEditV1};
use state::AppTables;

/// Fails for a promotion without `cas` whose rule is older than the current release. Makes any other one
/// depend on that release, because a further one may be ahead of it in the log.
pub(crate) fn guard_promotions(
    tables: AppTables<'_>,
    changes: &mut [AppChangeV1],
) -> Result<(), AppRejectionV1> {
    for change in changes {
        let AppChangeV1::File(file, FileEditV1::Promote { id, cas: cas @ None }) = change else {
            continue;
        };
        let Some(row) = tables.live_file(file) else { continue };
        let Some(rule) = row.rules.iter().find(|rule| rule.id == *id) else { continue };

        if rule.release < row.current {
            return Err(AppRejectionV1::Conflict {
                file: file.clone(),
                kind: ConflictKindV1::Release,
                expected: rule.release,
                current: row.current,
            });
        }
        *cas = Some(row.current);
    }
    Ok(())
}
