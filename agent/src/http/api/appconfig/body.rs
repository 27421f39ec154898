//! The JSON of requests.
//!
//! Unlike in Consul's endpoints, invalid characters are not replaced, because contents must arrive
//! byte for byte. An unknown field is an error, because a mistyped condition would be ignored.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use cluster::appconfig::{KnownFile, STREAM_FILES_MAX, StreamRequest, parse_hash};
use model::Name;
use model::appconfig::attributes::{self, FileAttributes};
use model::appconfig::{
    AppAttributesV1, AppChangeV1, FileEditV1, PlainText, PolicyUpdateV1, RuleUpdateV1, labels,
};
use model::row::{AppConditionV1, AppFileIdV1, AppNetworkV1};
use model::text::duration::GoDuration;
use model::text::{encoding, shortened};
use serde::de::{DeserializeOwned, Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::request;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::params::invalid;

/// Maximum length of a list of objects. Each takes far more memory than its shortest text.
const LIST_MAX: usize = STREAM_FILES_MAX;

/// Size in bytes from which a body is decoded on another thread.
const LARGE_BYTES: usize = 256 << 10;

/// Decodes the body of a request.
pub(super) async fn decode<T: DeserializeOwned + Send + 'static>(
    call: &Call,
) -> Result<T, ApiError> {
    let bytes = call.bytes()?;
    let decoded = match bytes.len() {
        0..LARGE_BYTES => from_json(&bytes),
        _ => call.computed(move || from_json(&bytes)).await?,
    };
    decoded
        .map_err(|why| ApiError::BadRequest(format!("Request decode failed: {}", shortened(&why))))
}

fn from_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    serde_json::from_str(&encoding::decode(bytes)?).map_err(|error| {
        // Errors are logged, so they must not quote a misplaced value, which may be a secret.
        let text = error.to_string();
        match text.rsplit_once(", expected ").filter(|_| text.starts_with("invalid ")) {
            Some((_, wanted)) => format!("invalid value, expected {wanted}"),
            None => text,
        }
    })
}

/// A list of at most [`LIST_MAX`] items.
struct BoundedList<T>(Vec<T>);

struct ListVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for BoundedList<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ListVisitor(PhantomData))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
    type Value = BoundedList<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element()? {
            if items.len() == LIST_MAX {
                return Err(A::Error::custom(format!("a list has more than {LIST_MAX} entries")));
            }
            items.push(item);
        }
        Ok(BoundedList(items))
    }
}

/// Returns the items of a list that may be missing or `null`.
fn items<T>(list: Option<BoundedList<T>>) -> Vec<T> {
    list.map(|list| list.0).unwrap_or_default()
}

fn content(text: Option<String>, base64: Option<String>) -> Result<Option<PlainText>, ApiError> {
    let bytes = match (text, base64) {
        (None, None) => return Ok(None),
        (Some(text), None) => text.into_bytes(),
        (None, Some(encoded)) => {
            STANDARD.decode(encoded).map_err(|_| request::bad("ContentBase64 is not base64"))?
        }
        (Some(_), Some(_)) => return Err(request::bad("send Content or ContentBase64, not both")),
    };
    Ok(Some(PlainText(Bytes::from(bytes))))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, expecting = "an object")]
pub(super) struct RuleBody {
    r#match: Option<BoundedList<ConditionBody>>,
    priority: Option<i32>,
    pub(super) comment: Option<Name>,
    content: Option<String>,
    content_base64: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, expecting = "an object")]
struct ConditionBody {
    labels: Option<BTreeMap<Name, BoundedList<Name>>>,
    addresses: Option<BoundedList<Name>>,
    apps: Option<BoundedList<Name>>,
    nodes: Option<BoundedList<Name>>,
    percent: Option<f64>,
}

impl RuleBody {
    pub(super) fn into_update(self, id: Option<Name>) -> Result<RuleUpdateV1<PlainText>, ApiError> {
        let conditions: Option<Result<_, _>> =
            self.r#match.map(|list| list.0.into_iter().map(condition).collect());
        Ok(RuleUpdateV1 {
            id,
            priority: self.priority,
            conditions: conditions.transpose()?,
            content: content(self.content, self.content_base64)?,
            adapter_data: None,
        })
    }
}

fn condition(body: ConditionBody) -> Result<AppConditionV1, ApiError> {
    if body.percent.is_some_and(|percent| !(0.0..=100.0).contains(&percent)) {
        return Err(request::bad("a percentage must be between 0 and 100"));
    }
    let network = |text: Name| shortened(&text).parse::<AppNetworkV1>();
    let addresses: Result<_, _> = items(body.addresses).into_iter().map(network).collect();
    Ok(AppConditionV1 {
        labels: body.labels.into_iter().flatten().map(|(name, values)| (name, values.0)).collect(),
        addresses: addresses.map_err(ApiError::BadRequest)?,
        apps: items(body.apps),
        nodes: items(body.nodes),
        basis_points: body.percent.map(|percent| (percent * 100.0).round() as u16),
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, expecting = "an object")]
pub(super) struct BatchBody {
    files: BoundedList<BatchFileBody>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, expecting = "an object")]
struct BatchFileBody {
    app: Name,
    variant: Option<Name>,
    name: Name,
    content: Option<String>,
    content_base64: Option<String>,
    draft: Option<u64>,
    delete: Option<bool>,
    #[serde(rename = "CAS")]
    cas: Option<u64>,
    format: Option<Name>,
    description: Option<Name>,
    secret: Option<bool>,
    public: Option<bool>,
    labels: Option<BoundedList<String>>,
    attributes: Option<FileAttributes>,
    adapter_data: Option<String>,
}

impl BatchBody {
    /// Returns the changes. `variant` is that of the files that name none.
    pub(super) fn into_changes(
        self,
        variant: &Name,
        force: bool,
        import: bool,
    ) -> Result<Vec<AppChangeV1<PlainText>>, ApiError> {
        let mut changes = Vec::new();
        for entry in self.files.0 {
            let variant = entry.variant.unwrap_or_else(|| Name::clone(variant));
            let (file, cas) =
                (AppFileIdV1 { app: entry.app, name: entry.name, variant }, entry.cas);
            file.validate().map_err(ApiError::BadRequest)?;
            let labels = items(entry.labels);
            labels::encode(&labels.join(",")).map_err(ApiError::BadRequest)?;
            let named = attributes::encode(&labels, &entry.attributes.unwrap_or_default());
            let attributes = AppAttributesV1 {
                format: request::format(entry.format.as_deref().unwrap_or_default())?,
                description: entry.description,
                secret: entry.secret,
                public: entry.public,
                adapter_data: entry.adapter_data.or(named).map(|text| text.into_bytes().into()),
            };
            let content = content(entry.content, entry.content_base64)?;
            let edit = match (content, entry.draft, entry.delete == Some(true)) {
                (Some(content), None, false) => {
                    FileEditV1::Publish { content, attributes, import, force, cas }
                }
                (None, Some(revision), false) => {
                    FileEditV1::PublishDraft { revision, content: None, attributes, force, cas }
                }
                (None, None, true) => FileEditV1::Delete { cas },
                _ => {
                    let text =
                        format!("file {file} needs exactly one of Content, Draft and Delete");
                    return Err(ApiError::BadRequest(text));
                }
            };
            changes.push(AppChangeV1::File(file, edit));
        }
        Ok(changes)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, expecting = "an object")]
pub(super) struct PropertiesBody {
    content: Option<String>,
    content_base64: Option<String>,
    changes: Option<BoundedList<PropertyChangeBody>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, expecting = "an object")]
pub(super) struct PropertyChangeBody {
    pub(super) key: String,
    /// Must be present, so that a key is never removed by mistake.
    #[serde(deserialize_with = "Option::deserialize")]
    pub(super) value: Option<String>,
    pub(super) comment: Option<String>,
}

impl PropertiesBody {
    pub(super) fn into_parts(self) -> Result<(PlainText, Vec<PropertyChangeBody>), ApiError> {
        let content = content(self.content, self.content_base64)?.unwrap_or_default();
        if content.0.len() > super::CONTENT_MAX {
            return Err(request::bad("the content is larger than any file can be"));
        }
        Ok((content, items(self.changes)))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, expecting = "an object")]
pub(super) struct PolicyBody {
    keep_releases: Option<u32>,
    keep_for: Option<String>,
    max_releases: Option<u32>,
    secret: Option<bool>,
    prefix: Option<Name>,
    pub(super) approvals: Option<u32>,
}

impl PolicyBody {
    pub(super) fn into_update(self) -> Result<PolicyUpdateV1, ApiError> {
        let age_ms = |text: String| match GoDuration::parse(&text) {
            Ok(age) if !text.starts_with('-') => Ok(rt::millis(age.to_std())),
            _ => Err(invalid("KeepFor", &text, "a duration such as 720h")),
        };
        Ok(PolicyUpdateV1 {
            releases_min: self.keep_releases,
            age_ms: self.keep_for.map(age_ms).transpose()?,
            releases_max: self.max_releases,
            secret: self.secret,
            key_prefix: self.prefix,
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, expecting = "an object")]
pub(super) struct WatchBody {
    apps: Option<BoundedList<Name>>,
    files: Option<BoundedList<WatchedFileBody>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, expecting = "an object")]
struct WatchedFileBody {
    app: Name,
    name: Name,
    release: Option<u64>,
    hash: Option<Name>,
}

impl WatchBody {
    pub(super) fn into_request(self, variant: Name) -> Result<StreamRequest, ApiError> {
        let mut stream = StreamRequest { variant, ..StreamRequest::default() };
        for app in items(self.apps) {
            stream.apps.insert(request::short_name("app", &app)?);
        }
        for WatchedFileBody { app, name, release, hash } in items(self.files) {
            let file = AppFileIdV1 { app, name, variant: Name::clone(&stream.variant) };
            file.validate().map_err(ApiError::BadRequest)?;
            let parse = |text: Name| {
                parse_hash(&text).ok_or_else(|| invalid("Hash", &text, "64 hexadecimal digits"))
            };
            let hash = hash.filter(|text| !text.is_empty()).map(parse).transpose()?;
            stream.files.push((file, KnownFile { release: release.unwrap_or(0), hash }));
        }
        if stream.apps.is_empty() && stream.files.is_empty() {
            return Err(request::bad("the request names neither Apps nor Files"));
        }
        Ok(stream)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, expecting = "an object")]
pub(super) struct ExportBody {
    files: BoundedList<ExportedFileBody>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, expecting = "an object")]
struct ExportedFileBody {
    app: Name,
    variant: Option<Name>,
    name: Name,
}

impl ExportBody {
    /// Returns the files, sorted and without repetitions.
    pub(super) fn into_files(self) -> Result<Vec<AppFileIdV1>, ApiError> {
        let mut files = Vec::new();
        for ExportedFileBody { app, variant, name } in self.files.0 {
            let file = AppFileIdV1 { app, name, variant: variant.unwrap_or_default() };
            file.validate().map_err(ApiError::BadRequest)?;
            files.push(file);
        }
        files.sort();
        files.dedup();
        Ok(files)
    }
}
