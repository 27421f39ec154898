//! The parts of a release's [adapter data](crate::row::AppReleaseInfoV1::adapter_data) that belong to
//! its file. They pass to each new release, and exports carry them. All other parts belong to one
//! release, such as the key with which a client of Nacos has encrypted the content.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value, json};

/// The object of the adapter data that has the attributes. They all stem from Nacos.
pub(super) const SECTION: &str = "nacos";

/// The attribute with the [labels](super::labels).
pub(super) const LABELS: &str = "configTags";

/// The attribute with the type that Nacos shows.
const TYPE: &str = "type";

/// The attributes of a file besides its labels, by their names in Nacos.
pub type FileAttributes = BTreeMap<String, String>;

/// Says how a new release relates to the current one.
#[derive(Debug, Clone, Copy)]
pub struct Likeness {
    /// Whether both have the same content.
    pub is_same_content: bool,
    /// Whether both have the same format.
    pub is_same_format: bool,
}

/// Whether an entry of the section belongs to the file. Types other than `html` follow from the format.
/// `use`, `effect` and `schema` belong to one release, because each publication in Nacos replaces them.
pub fn belongs_to_file(name: &str, value: &str) -> bool {
    matches!((name, value), ("appName" | LABELS, _) | (TYPE, "html"))
}

/// Returns the attributes in the adapter data of a release, without the labels.
pub fn read(data: Option<&[u8]>) -> FileAttributes {
    let data = parse(data);
    let found = of_file(&data).filter(|(name, _)| *name != LABELS);
    found.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Returns the adapter data for a publication that sets these labels and attributes, and keeps all
/// that they do not name. `None` if they name nothing.
pub fn encode(labels: &[String], attributes: &FileAttributes) -> Option<String> {
    let known = attributes.iter().filter(|(name, value)| belongs_to_file(name, value));
    let mut section: Map<_, _> = known.map(|(name, value)| (name.clone(), json!(value))).collect();
    if !labels.is_empty() {
        section.insert(LABELS.to_owned(), labels.join(",").into());
    }
    (!section.is_empty()).then(|| json!({SECTION: section}).to_string())
}

/// Completes the adapter data `new` of a publication from the data `old` of the current release.
///
/// A publication keeps the attributes that it does not name. One that changes nothing but attributes
/// also keeps the rest of the old data, which may have the key of the content. Returns `None` if `new`
/// can stay as it is.
pub fn inherit(new: Option<&[u8]>, old: &[u8], likeness: Likeness) -> Option<Arc<[u8]>> {
    let current = parse(Some(old));
    let named = new.map_or_else(|| json!({}), |new| parse(Some(new)));
    let is_kept = |name: &str| name != TYPE || likeness.is_same_format;

    let mut data;
    if likeness.is_same_content && has_only_attributes(&named) {
        data = current.clone();
        let section = section_of(&mut data)?;
        section.retain(|name, _| is_kept(name));
        section.extend(named[SECTION].as_object().cloned().unwrap_or_default());
    } else {
        data = named.clone();
        for (name, value) in of_file(&current).filter(|(name, _)| is_kept(name)) {
            section_of(&mut data)?.entry(name).or_insert_with(|| value.into());
        }
    }
    data.as_object_mut()?.retain(|_, section| *section != json!({}));

    // The state compares bytes to see whether a publication changes anything.
    let bytes = match data {
        _ if data == current => old.to_vec(),
        _ if data == named => return None,
        data => data.to_string().into_bytes(),
    };
    (bytes.len() <= super::limits::TEXT_BYTES_MAX).then(|| bytes.into())
}

pub(super) fn parse(data: Option<&[u8]>) -> Value {
    data.and_then(|data| serde_json::from_slice(data).ok()).unwrap_or_default()
}

/// Returns the attributes that are not empty.
fn of_file(data: &Value) -> impl Iterator<Item = (&str, &str)> {
    let entries = data[SECTION].as_object().into_iter().flatten();
    let texts = entries.filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)));
    texts.filter(|(name, value)| !value.is_empty() && belongs_to_file(name, value))
}

fn has_only_attributes(data: &Value) -> bool {
    let mut entries = data[SECTION].as_object().into_iter().flatten();
    data.as_object().is_some_and(|data| data.keys().all(|name| name == SECTION))
        && entries.all(|(name, value)| value.as_str().is_some_and(|it| belongs_to_file(name, it)))
}

/// Returns the section, and creates it if necessary. `None` if the data has another form.
fn section_of(data: &mut Value) -> Option<&mut Map<String, Value>> {
    data.as_object_mut()?.entry(SECTION).or_insert_with(|| json!({})).as_object_mut()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_inherits_what_belongs_to_the_file() {
        let old = json!({"type": "html", "appName": "cart", "encryptedDataKey": "k"});
        let stored = json!({"nacos": old}).to_string();
        for (new, is_same_content, is_same_format, expected) in [
            (None, false, true, json!({"type": "html", "appName": "cart"})),
            (None, false, false, json!({"appName": "cart"})),
            (None, true, true, old.clone()),
            (Some(json!({"type": "text"})), true, true, json!({"type": "text", "appName": "cart"})),
            (Some(json!({"appName": ""})), false, true, json!({"type": "html", "appName": ""})),
            (
                Some(json!({"configTags": "a"})),
                true,
                true,
                json!({"type": "html", "appName": "cart", "encryptedDataKey": "k", "configTags": "a"}),
            ),
        ] {
            let new = new.map(|new| json!({"nacos": new}).to_string().into_bytes());
            let likeness = Likeness { is_same_content, is_same_format };
            let completed = inherit(new.as_deref(), stored.as_bytes(), likeness);
            assert_eq!(parse(completed.as_deref().or(new.as_deref()))["nacos"], expected);
        }
    }

    #[test]
    fn an_import_cannot_set_what_belongs_to_a_release() {
        let named = [("appName", "cart"), ("encryptedDataKey", "k"), ("type", "yaml")];
        let named = named.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let expected = r#"{"nacos":{"appName":"cart","configTags":"a,b"}}"#;
        assert_eq!(encode(&["a".into(), "b".into()], &named).as_deref(), Some(expected));
    }
}
