//! Lists and changes the keys of a properties file that the request brings. Nothing is stored.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use formats::properties::{PropertiesFile, PropertyChange};
use http::StatusCode;

use super::body::{self, PropertiesBody, PropertyChangeBody};
use super::encode;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;

pub(super) async fn edit(call: Call) -> Result<ApiResponse, ApiError> {
    call.caller().await?;
    let (content, changes) = body::decode::<PropertiesBody>(&call).await?.into_parts()?;
    let json = call.computed(move || {
        let changes: Vec<_> = changes.iter().map(change).collect();
        let file = PropertiesFile::parse(&content.0);
        match file.and_then(|file| if changes.is_empty() { Ok(file) } else { file.edit(&changes) })
        {
            Ok(file) => Ok(as_json(&file, !changes.is_empty())),
            Err(problem) => Err(encode::problems(&[problem])),
        }
    });
    Ok(match json.await? {
        Ok(json) => ApiResponse::json(json),
        Err(json) => ApiResponse::json(json).status(StatusCode::UNPROCESSABLE_ENTITY),
    })
}

fn change(body: &PropertyChangeBody) -> PropertyChange<'_> {
    let PropertyChangeBody { key, value, comment } = body;
    PropertyChange { key, value: value.as_deref(), comment: comment.as_deref() }
}

fn as_json(file: &PropertiesFile, with_content: bool) -> Vec<u8> {
    encode::object(&|fields| {
        encode::objects(fields.name("Properties"), &file.items(), |fields, item| {
            fields.text("Key", &item.key);
            fields.text("Value", &item.value);
            fields.text("Comment", &item.comment);
        });
        if with_content {
            fields.text("ContentBase64", &STANDARD.encode(file.content()));
        }
    })
}
