//! The parameters of a query string or a form.

use bytes::Bytes;
use futures_util::stream;
use url::form_urlencoded;

use super::BodyError;

/// Maximum number of parameters. Further ones are ignored, as in Tomcat.
const PARAMS_MAX: usize = 1_024;

/// Decoded parameters, in the client's order. Malformed escapes stay as they are, and bytes that are
/// not UTF-8 become U+FFFD.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct HttpParams {
    texts: Vec<(String, String)>,
    /// The parts of a multipart form that have a file name.
    uploads: Vec<(String, Bytes)>,
}

impl HttpParams {
    /// Decodes a query string, or a body of the type `application/x-www-form-urlencoded`.
    pub fn parse(encoded: &[u8]) -> Self {
        let mut params = Self::default();
        params.append(encoded);
        params
    }

    /// Adds further parameters after the present ones.
    pub fn append(&mut self, encoded: &[u8]) {
        let room = PARAMS_MAX.saturating_sub(self.texts.len());
        self.texts.extend(form_urlencoded::parse(encoded).into_owned().take(room));
    }

    /// Adds the parts of a body of the type `multipart/form-data`.
    pub(super) async fn append_parts(
        &mut self,
        content_type: &str,
        body: Bytes,
    ) -> Result<(), BodyError> {
        let malformed = |_: multer::Error| BodyError::Multipart;
        let boundary = multer::parse_boundary(content_type).map_err(malformed)?;
        let mut form = multer::Multipart::new(stream::iter([Ok::<_, !>(body)]), boundary);

        for _ in self.texts.len()..PARAMS_MAX {
            let Some(part) = form.next_field().await.map_err(malformed)? else { break };
            let name = part.name().unwrap_or_default().to_owned();
            let is_upload = part.file_name().is_some();
            let bytes = part.bytes().await.map_err(malformed)?;

            if is_upload {
                self.uploads.push((name, bytes));
            } else {
                let text = str::from_utf8(&bytes).map_err(|_| BodyError::NotUtf8)?;
                self.texts.push((name, text.to_owned()));
            }
        }
        Ok(())
    }

    /// Returns the content of the file that a multipart form has under this name.
    pub fn upload(&self, name: &str) -> Option<&Bytes> {
        self.uploads.iter().find(|(own, _)| own == name).map(|(_, content)| content)
    }

    /// Returns the first value of a parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(own, _)| *own == name).map(|(_, value)| value)
    }

    /// Returns the first value of a parameter, unless it is empty.
    pub fn filled(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    /// Returns all names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.texts.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}
