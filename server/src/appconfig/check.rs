//! Checks the sizes and formats of the contents that a write stores or publishes.

use model::appconfig::{
    AppChangeV1, AppRejectionV1, AppWrite, FileEditV1, FormatProblemV1, PlainText,
};
use model::row::{AppFileIdV1, AppFormatV1};
use model::rpc::RpcError;

use super::store::AppStore;

/// Number of problems after which no further file of a request is checked for more.
const PROBLEMS_MAX: usize = 100;

/// The contents whose formats must be checked. They do not borrow the request, so that the check
/// can run on another thread.
pub(crate) struct FormatChecks(Vec<CheckedContent>);

struct CheckedContent {
    file: AppFileIdV1,
    format: AppFormatV1,
    text: PlainText,
    /// Whether the content is stored even if it has problems.
    is_tolerated: bool,
    /// Whether clients get the content, so that its author should hear of probable mistakes.
    is_published: bool,
}

impl FormatChecks {
    /// Finds the contents of a write and their formats. Fails if a content is too large.
    pub(crate) fn new(store: &AppStore<'_>, write: &AppWrite) -> Result<Self, RpcError> {
        let bytes_max = store.state.limits(store.namespace).appconfig_file_bytes_max;
        let mut checks = Vec::new();
        for change in &write.changes {
            let AppChangeV1::File(file, edit) = change else { continue };
            let bytes = edit.content().map_or(0, |text| text.0.len() as u64);
            if bytes > bytes_max {
                return Err(AppRejectionV1::TooLarge(format!(
                    "file {file} has {bytes} bytes, but the namespace allows at most {bytes_max}"
                ))
                .into());
            }
            let format = store.tables().write_target(file, edit).format;
            if format == AppFormatV1::Text {
                continue;
            }
            let text = match edit {
                // Without this draft, the state rejects the write. Only it can, because the write
                // may be the retry of one that has published the draft.
                FileEditV1::PublishDraft { revision, .. } => match store.draft(file, *revision) {
                    Some(body) => store.plain_text(file, body)?,
                    None => None,
                },
                edit => edit.content().cloned(),
            };
            let is_published = !matches!(edit, FileEditV1::SaveDraft { .. });
            let is_tolerated = write.ignore_problems || !is_published;
            let file = file.clone();
            checks.extend(text.map(|text| CheckedContent {
                file,
                format,
                text,
                is_tolerated,
                is_published,
            }));
        }
        Ok(Self(checks))
    }

    /// Returns the size of all contents in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(|content| content.text.0.len()).sum()
    }

    /// Returns the problems that do not prevent the write, or fails with those that do.
    pub(crate) fn run(self) -> Result<Vec<FormatProblemV1>, AppRejectionV1> {
        let (mut tolerated, mut fatal) = (Vec::new(), Vec::new());
        for CheckedContent { file, format, text, is_tolerated, is_published } in self.0 {
            if is_published && tolerated.len() < PROBLEMS_MAX {
                let doubts = formats::doubts(format, &text.0).into_iter();
                tolerated.extend(doubts.map(|doubt| doubt.in_file(&file)));
            }

            let problems: &mut Vec<_> = if is_tolerated { &mut tolerated } else { &mut fatal };
            if problems.len() < PROBLEMS_MAX {
                let found = formats::check(format, &text.0).into_iter();
                problems.extend(found.map(|problem| FormatProblemV1 {
                    file: file.clone(),
                    line: problem.line,
                    column: problem.column,
                    text: problem.text,
                }));
            }
        }
        if fatal.is_empty() { Ok(tolerated) } else { Err(AppRejectionV1::Problems(fatal)) }
    }
}
