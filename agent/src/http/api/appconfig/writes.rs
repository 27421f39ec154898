//! Changes of files, drafts, grey rules, tags, policies and data keys.

use std::sync::Arc;

use http::StatusCode;
use model::api::json::ObjectWriter;
use model::appconfig::{
    ALL_APPS, AppAttributesV1, AppChangeV1, AppEditV1, AppOp, AppOutcomeV1, AppRead,
    AppRejectionV1, AppReply, AppWrite, DataKeySummary, FileEditV1, FileOutcomeV1, FormatProblemV1,
    OldReleasesV1, PlainText, PolicyUpdateV1, ReviewChangeV1, labels,
};
use model::command::Rejection;
use model::row::AppPolicyV1;
use model::rpc::RpcError;
use model::text::date::parse_rfc3339;
use model::{LogIndex, Name};

use super::body::{self, BatchBody, PolicyBody, RuleBody};
use super::{approvals, encode, request};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::params::invalid;
use crate::http::response::ApiResponse;

/// The result of a write.
pub(super) struct WriteResult {
    outcome: AppOutcomeV1,
    /// Problems of contents that were accepted nevertheless.
    problems: Vec<FormatProblemV1>,
    index: LogIndex,
}

/// Makes the response to a write.
type Render = fn(&WriteResult) -> Result<ApiResponse, ApiError>;

impl WriteResult {
    /// Returns the outcome for the only file of the write.
    fn file(&self) -> Result<&FileOutcomeV1, ApiError> {
        self.outcome.files.first().ok_or_else(unexpected_reply)
    }

    /// Writes what the author should know although the write has succeeded.
    fn warnings(&self, fields: &mut ObjectWriter<'_>) {
        let mut warnings: Vec<String> = self.problems.iter().map(ToString::to_string).collect();
        for FileOutcomeV1 { file, unencrypted_releases: count, .. } in &self.outcome.files {
            if *count > 0 {
                warnings.push(format!(
                    "{file} is secret, but has earlier releases that are not encrypted: {count}"
                ));
            }
        }
        if let count @ 1.. = self.outcome.plain_keys {
            warnings.push(format!("keys that cannot become files have no history: {count}"));
        }
        if !warnings.is_empty() {
            fields.name("Warnings").texts(warnings);
        }
    }
}

/// Returns a write with the options of the request. Every write honours `?dry-run`, because
/// ignoring it would do what the client wants to avoid.
fn write_of(call: &Call, mut changes: Vec<AppChangeV1<PlainText>>) -> Result<AppWrite, ApiError> {
    if let Some(reason) = request::text(call, "override") {
        changes.insert(0, ReviewChangeV1::Override { reason }.into());
    }
    Ok(AppWrite {
        changes,
        comment: request::text(call, "comment").unwrap_or_default(),
        ignore_problems: call.params.is_on("force")?,
        dry_run: call.params.is_on("dry-run")?,
    })
}

async fn send(call: &Call, write: AppWrite) -> Result<WriteResult, ApiError> {
    let options = call.write_options()?;
    write.validate().map_err(request::rejected)?;
    let reply = call.send(&options, write.into()).await?;
    let AppReply::Written { outcome, problems } = reply.body.try_into()? else {
        return Err(unexpected_reply());
    };
    Ok(WriteResult { outcome, problems, index: reply.meta.index })
}

/// Turns conflicts and problems of contents into JSON. `names_file` adds the file that they are
/// about.
fn explained(error: ApiError, names_file: bool) -> Result<ApiResponse, ApiError> {
    let ApiError::Rpc(RpcError::Rejected(Rejection::AppConfig(reason))) = &error else {
        return Err(error);
    };
    match &**reason {
        AppRejectionV1::Conflict { file, expected, current, .. } => {
            let json = encode::object(&|fields| {
                fields.number("Expected", *expected);
                fields.number("Current", *current);
                if names_file {
                    encode::file_name(fields, file);
                }
            });
            Ok(ApiResponse::json(json).status(StatusCode::CONFLICT))
        }
        AppRejectionV1::Problems(all) => {
            let first = all.chunk_by(|one, next| one.file == next.file).next().unwrap_or_default();
            let json = encode::object(&|fields| {
                encode::objects(fields.name("Problems"), first, encode::problem);
                if let Some(problem) = first.first().filter(|_| names_file) {
                    encode::file_name(fields, &problem.file);
                }
            });
            Ok(ApiResponse::json(json).status(StatusCode::UNPROCESSABLE_ENTITY))
        }
        _ => Err(error),
    }
}

/// Changes the file that the request names.
async fn edit_file(
    call: &Call,
    edit: FileEditV1<PlainText>,
    render: Render,
) -> Result<ApiResponse, ApiError> {
    change_file(call, AppChangeV1::File(request::file(call)?, edit), render).await
}

/// Sends a change that concerns one file.
pub(super) async fn change_file(
    call: &Call,
    change: AppChangeV1<PlainText>,
    render: Render,
) -> Result<ApiResponse, ApiError> {
    let write = write_of(call, vec![change])?;
    send(call, write).await.map_or_else(|error| explained(error, false), |result| render(&result))
}

async fn edit_app(call: &Call, app: Name, edit: AppEditV1) -> Result<WriteResult, ApiError> {
    send(call, write_of(call, vec![AppChangeV1::App(app, edit)])?).await
}

fn released(result: &WriteResult) -> Result<ApiResponse, ApiError> {
    let file = result.file()?;
    Ok(ApiResponse::json(encode::object(&|fields| {
        fields.number("Release", file.release);
        fields.number("Index", result.index.0);
        fields.bool("Changed", has_new_release(file));
        if !file.active_rules.is_empty() {
            fields.name("Rules").texts(&file.active_rules);
        }
        result.warnings(fields);
    })))
}

/// Whether a release was created. A file also counts as changed if only its draft has ended.
fn has_new_release(file: &FileOutcomeV1) -> bool {
    file.changed && file.release != file.previous
}

fn released_many(result: &WriteResult) -> ApiResponse {
    ApiResponse::json(encode::object(&|fields| {
        fields.number("Index", result.index.0);
        let ends_rules = result.outcome.files.iter().any(|file| !file.rule.is_empty());
        fields.bool("Changed", result.outcome.created_releases > 0 || ends_rules);
        fields.number("Releases", result.outcome.created_releases);
        encode::objects(fields.name("Files"), &result.outcome.files, |fields, file| {
            encode::file_name(fields, &file.file);
            fields.number("Release", file.release);
            fields.bool("Changed", has_new_release(file));
            fields.bool_if_true("Deleted", file.deleted);
            if !file.rule.is_empty() {
                fields.name("EndedRules").texts(file.rule.split(' '));
            }
        });
        result.warnings(fields);
    }))
}

pub(super) async fn publish(call: Call) -> Result<ApiResponse, ApiError> {
    let labels = request::text(&call, "labels").map(|list| labels::encode(&list));
    let attributes = AppAttributesV1 {
        format: request::format(&call.params.text("format"))?,
        description: request::text(&call, "description"),
        public: call.params.boolean("public")?,
        secret: call.params.boolean("secret")?,
        adapter_data: labels.transpose().map_err(ApiError::BadRequest)?,
    };
    let force = call.params.is_on("force")?;
    let cas = call.params.number("cas")?;
    let content = PlainText(call.bytes()?);
    let edit = match call.params.number("draft")? {
        None => FileEditV1::Publish { content, attributes, import: false, force, cas },
        Some(revision) if content.0.is_empty() => {
            FileEditV1::PublishDraft { revision, content: None, attributes, force, cas }
        }
        Some(_) => {
            return Err(request::bad("a request that publishes the draft cannot have a body"));
        }
    };
    edit_file(&call, edit, released).await
}

pub(super) async fn delete(call: Call) -> Result<ApiResponse, ApiError> {
    edit_file(&call, FileEditV1::Delete { cas: call.params.number("cas")? }, released).await
}

pub(super) async fn save_draft(call: Call) -> Result<ApiResponse, ApiError> {
    let edit = FileEditV1::SaveDraft {
        content: PlainText(call.bytes()?),
        format: request::format(&call.params.text("format"))?,
        secret: call.params.is_on("secret")?,
        base: call.params.number("base")?,
        cas: call.params.number("cas")?,
    };
    let render: Render = |result| {
        let file = result.file()?;
        Ok(ApiResponse::json(encode::object(&|fields| {
            fields.number("Revision", file.draft_revision);
            fields.number("Base", file.draft_base);
            encode::objects(fields.name("Problems"), &result.problems, encode::problem);
        })))
    };
    if !call.params.is_on("delete")? {
        return edit_file(&call, edit, render).await;
    }
    if edit.content().is_some_and(|content| !content.0.is_empty()) {
        return Err(request::bad("a request that proposes a deletion cannot have a body"));
    }
    let file = request::file(&call)?;
    let cas = call.params.number("cas")?;
    change_file(&call, ReviewChangeV1::ProposeDeletion { file, cas }.into(), render).await
}

pub(super) async fn drop_draft(call: Call) -> Result<ApiResponse, ApiError> {
    let edit = FileEditV1::DropDraft { cas: call.params.number("cas")? };
    edit_file(&call, edit, |result| Ok(ApiResponse::bool(result.outcome.changed))).await
}

pub(super) async fn remove_releases(call: Call) -> Result<ApiResponse, ApiError> {
    let old = match (call.params.number("before")?, call.params.is_on("unencrypted")?) {
        (before, false) => OldReleasesV1::Before(before.unwrap_or(u64::MAX)),
        (None, true) => OldReleasesV1::Unencrypted,
        (Some(_), true) => return Err(request::bad("use either before or unencrypted")),
    };
    let render: Render = |result| {
        let removed = result.outcome.removed_releases;
        Ok(ApiResponse::json(encode::object(&|fields| fields.number("Removed", removed))))
    };
    edit_file(&call, FileEditV1::RemoveReleases(old), render).await
}

pub(super) async fn rollback(call: Call) -> Result<ApiResponse, ApiError> {
    if request::path(&call)?.trim_end_matches('/').contains('/') {
        let to = call.params.number("to")?.ok_or_else(|| request::missing("to"))?;
        let edit = FileEditV1::Rollback { to, cas: call.params.number("cas")? };
        return edit_file(&call, edit, released).await;
    }
    let at = request::text(&call, "at").ok_or_else(|| request::missing("at"))?;
    // A `+` that the client has not escaped arrives as a space.
    let time_ms = parse_rfc3339(&at.replace(' ', "+")).and_then(|ms| u64::try_from(ms).ok());
    let edit = AppEditV1::Rollback {
        time_ms: time_ms
            .ok_or_else(|| invalid("at", &at, "a time such as 2030-01-31T12:00:00Z"))?,
        name_prefix: request::text(&call, "prefix").unwrap_or_default(),
        variant: request::variant(&call)?,
    };
    Ok(released_many(&edit_app(&call, request::app(&call)?, edit).await?))
}

pub(super) async fn set_rule(call: Call) -> Result<ApiResponse, ApiError> {
    let file = request::file(&call)?;
    let mut body: RuleBody = body::decode(&call).await?;
    let comment = body.comment.take();
    let edit = FileEditV1::SetRule(body.into_update(request::text(&call, "rule"))?);
    let mut write = write_of(&call, vec![AppChangeV1::File(file, edit)])?;
    write.comment = comment.unwrap_or(write.comment);
    let result = match send(&call, write).await {
        Ok(result) => result,
        Err(error) => return explained(error, false),
    };
    let file = result.file()?;
    Ok(ApiResponse::json(encode::object(&|fields| {
        fields.text("Rule", &file.rule);
        fields.number("Release", file.release);
        result.warnings(fields);
    })))
}

pub(super) async fn end_rule(call: Call) -> Result<ApiResponse, ApiError> {
    let file = request::file(&call)?;
    let id = request::text(&call, "rule").ok_or_else(|| request::missing("rule"))?;
    let edit = FileEditV1::EndRule { id: Some(Name::clone(&id)) };
    let result = send(&call, write_of(&call, vec![AppChangeV1::File(file.clone(), edit)])?).await?;
    match result.outcome.changed {
        true => Ok(ApiResponse::bool(true)),
        false => Err(request::rejected(AppRejectionV1::NoRule(file, id))),
    }
}

pub(super) async fn promote(call: Call) -> Result<ApiResponse, ApiError> {
    let id = request::text(&call, "rule").ok_or_else(|| request::missing("rule"))?;
    edit_file(&call, FileEditV1::Promote { id, cas: call.params.number("cas")? }, released).await
}

pub(super) async fn set_tag(call: Call) -> Result<ApiResponse, ApiError> {
    let (app, tag) = request::tag(&call)?;
    if call.params.is_on("apply")? {
        return Ok(released_many(&edit_app(&call, app, AppEditV1::ApplyTag(tag)).await?));
    }
    edit_app(&call, app, AppEditV1::SetTag(tag)).await?;
    Ok(ApiResponse::bool(true))
}

pub(super) async fn delete_tag(call: Call) -> Result<ApiResponse, ApiError> {
    let (app, tag) = request::tag(&call)?;
    Ok(ApiResponse::bool(edit_app(&call, app, AppEditV1::DeleteTag(tag)).await?.outcome.changed))
}

pub(super) async fn batch(call: Call) -> Result<ApiResponse, ApiError> {
    let variant = request::variant(&call)?.unwrap_or_default();
    let force = call.params.is_on("force")?;
    let import = call.params.is_on("import")?;
    let changes = body::decode::<BatchBody>(&call).await?.into_changes(&variant, force, import)?;
    match send(&call, write_of(&call, changes)?).await {
        Ok(result) => Ok(released_many(&result)),
        Err(error) => explained(error, true),
    }
}

pub(super) async fn set_policy(call: Call) -> Result<ApiResponse, ApiError> {
    let app = request::app_or_all(&call)?;
    let body: PolicyBody = body::decode(&call).await?;
    let options = call.write_options()?;
    // A client may send back the policy that it has read. That needs no change of the approvals.
    let wanted = match body.approvals {
        Some(0) if approvals::required(&call, options, Name::clone(&app)).await? == 0 => None,
        wanted => wanted,
    };
    let (given, update) = (body.approvals, body.into_update()?);
    let require = |approvals| ReviewChangeV1::Require { app: Name::clone(&app), approvals }.into();
    let changes = match (&*app, given) {
        (ALL_APPS, Some(approvals)) if update == PolicyUpdateV1::default() => {
            vec![require(approvals)]
        }
        (ALL_APPS, _) => {
            return Err(ApiError::BadRequest(
                "The policy of all apps has only the field Approvals".into(),
            ));
        }
        _ => {
            let mut changes =
                vec![AppChangeV1::App(Name::clone(&app), AppEditV1::SetPolicy(update))];
            if let Some(approvals) = wanted {
                // Approvals and a binding exclude each other, so the one that ends comes first.
                changes.insert(usize::from(approvals > 0), require(approvals));
            }
            changes
        }
    };
    let result = send(&call, write_of(&call, changes)?).await?;
    let required = approvals::required(&call, call.write_options()?, Name::clone(&app)).await?;
    let read = AppRead::Policy { app };
    let policy: Arc<AppPolicyV1> = call.ask_for(&call.write_options()?, read.into()).await?.body;
    Ok(ApiResponse::json(encode::object(&|fields| {
        encode::policy(fields, &policy, required);
        result.warnings(fields);
    })))
}

pub(super) async fn delete_policy(call: Call) -> Result<ApiResponse, ApiError> {
    let result = edit_app(&call, request::app(&call)?, AppEditV1::DeletePolicy).await?;
    Ok(ApiResponse::bool(result.outcome.changed))
}

pub(super) async fn change_data_keys(call: Call) -> Result<ApiResponse, ApiError> {
    let is_on = |name| call.params.is_on(name);
    let op = match [is_on("rotate")?, is_on("rewrap")?, is_on("dry-run")?] {
        [true, false, false] => AppOp::RotateDataKey,
        [false, true, false] => AppOp::RewrapDataKeys,
        _ => return Err(request::bad("use either rotate or rewrap, without dry-run")),
    };
    let keys: Vec<DataKeySummary> = call.send_for(&call.write_options()?, op.into()).await?;
    Ok(ApiResponse::json(encode::list(&keys, encode::data_key)))
}
