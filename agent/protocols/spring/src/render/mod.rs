//! Turns contents into the body of a response.
//!
//! | module | contents |
//! |---|---|
//! | `sources` | turns files into property sources, and writes them as an environment |
//! | `profiles` | decides whether a document belongs to the active profiles |
//! | `merged` | merges the sources, and writes them as properties, JSON or YAML |
//! | `nested` | turns flat keys into maps and lists |
//! | `yaml` | writes YAML |
//! | `placeholders` | replaces `${name}` and `${name:default}` |

mod merged;
mod nested;
mod placeholders;
mod profiles;
mod sources;
#[cfg(test)]
mod tests;
mod yaml;

use bytes::Bytes;
use model::row::AppFileIdV1;
use model::text::encoding;

use self::placeholders::Placeholders;
use crate::error::{SpringError, SpringResult};
use crate::route::{ConfigQuery, Output};
use crate::settings::SpringSettings;

/// Maximum size of a body, and of the properties behind it, in bytes.
const BODY_BYTES_MAX: usize = 8 << 20;

/// A file with its content.
pub(crate) struct LoadedFile {
    pub(crate) id: AppFileIdV1,
    pub(crate) hash: [u8; 32],
    /// Position of its label, the most specific first.
    pub(crate) label: usize,
    pub(crate) content: Bytes,
}

/// A request with the files that were found for it.
pub(crate) struct RenderInput {
    pub(crate) query: ConfigQuery,
    pub(crate) namespace: String,
    /// The files with properties, the most specific first.
    pub(crate) sources: Vec<LoadedFile>,
    pub(crate) plain: Option<LoadedFile>,
}

/// Returns the body for a request. Takes tens of milliseconds with large files.
pub(crate) fn body(input: &RenderInput, settings: &SpringSettings) -> SpringResult<Bytes> {
    let query = &input.query;
    if let Some(file) = &input.plain {
        return plain_file(&file.content, input, settings);
    }
    let sources = sources::read(input, settings)?;
    let text = match query.output {
        Output::Environment { origins } => sources::environment(input, sources, origins),
        _ => merged::write(&sources, query)?,
    };
    limited(text)
}

/// Returns a text file in UTF-8 with its placeholders replaced, and any other file as it is.
fn plain_file(
    content: &Bytes,
    input: &RenderInput,
    settings: &SpringSettings,
) -> SpringResult<Bytes> {
    let is_binary = matches!(input.query.output, Output::File { is_binary: true, .. });
    let text = encoding::decode(content).ok().filter(|text| !is_binary && !text.contains('\0'));
    let Some(text) = text else { return Ok(content.clone()) };
    if !input.query.resolves_placeholders || !text.contains("${") {
        return limited(text.into_owned());
    }
    let sources = sources::read(input, settings)?;
    limited(Placeholders::new(&merged::merge(&sources)).resolve(&text)?)
}

fn limited(mut text: String) -> SpringResult<Bytes> {
    if text.len() > BODY_BYTES_MAX {
        return Err(too_large());
    }
    text.shrink_to_fit();
    Ok(text.into())
}

fn too_large() -> SpringError {
    SpringError::broken(format!("the configuration is larger than {} MiB", BODY_BYTES_MAX >> 20))
}
