//! Keeps a write for one environment from replacing the values of another.
//!
//! Without the setting `envs`, all environments would mean the same files. So each of Apollo's namespaces
//! belongs to the environment of its first write, which its declaration records. A token that may write the
//! namespace may also write that draft.

use model::appconfig::{FileEditV1, PlainText, check_short_name};
use model::row::{AppFileIdV1, AppFormatV1};
use serde_json::{Map, Value};

use super::call::{FileChange, OpenApiCall, declaration_id};
use crate::error::{ApolloError, ApolloResult};
use crate::reader::bytes_of;

/// The field of a declaration with the environment.
const FIELD: &str = "env";

/// Fails if the namespace of a file belongs to another environment. If it has none yet, returns the change
/// that records this one. It must be part of the write, so that only one of two first writes succeeds.
pub(super) async fn claim(
    call: &OpenApiCall<'_>,
    file: &AppFileIdV1,
    env: &str,
) -> ApolloResult<Option<FileChange>> {
    let id = declaration_id(&file.app, &file.name);
    let draft = call.draft(&id).await?;
    let bytes = draft.as_ref().map(|draft| bytes_of(&draft.content)).transpose()?;
    let parsed = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let mut fields: Map<String, Value> = parsed.unwrap_or_default();

    match fields.get(FIELD).and_then(Value::as_str) {
        Some(owner) if owner.eq_ignore_ascii_case(env) => return Ok(None),
        Some(owner) => {
            return Err(ApolloError::invalid(format!(
                "this namespace has the values of the environment {owner}; to use further \
                 environments, list all of them in the setting apollo.envs"
            )));
        }
        None => check_short_name("environment", env).map_err(ApolloError::invalid)?,
    }

    fields.insert(FIELD.to_owned(), env.to_ascii_uppercase().into());
    let edit = FileEditV1::SaveDraft {
        content: PlainText(Value::Object(fields).to_string().into()),
        format: Some(AppFormatV1::Json),
        secret: false,
        base: None,
        cas: Some(draft.map_or(0, |draft| draft.revision)),
    };
    Ok(Some((id, edit)))
}
