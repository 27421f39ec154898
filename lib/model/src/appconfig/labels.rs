//! The labels of a file. They are the tags of Nacos, so both are stored in one place: the
//! [adapter data](crate::row::AppReleaseInfoV1::adapter_data) of the current release.

use std::sync::Arc;

use serde_json::{Value, json};

/// Maximum size of a list of labels in bytes, with its commas.
const LIST_BYTES_MAX: usize = 512;

/// Returns the labels in the adapter data of a release.
pub fn read(data: Option<&[u8]>) -> Vec<String> {
    split(list_in(&parse(data)).unwrap_or_default()).map(str::to_owned).collect()
}

/// Returns the adapter data for a publication that sets the labels in a list with commas.
pub fn encode(list: &str) -> Result<Arc<[u8]>, String> {
    let mut labels = Vec::new();
    if list.len() > LIST_BYTES_MAX || list.contains(char::is_control) {
        return Err(format!("the labels must be one line of at most {LIST_BYTES_MAX} bytes"));
    }
    for label in split(list) {
        if !labels.contains(&label) {
            labels.push(label);
        }
    }
    Ok(only(&labels.join(",")).to_string().into_bytes().into())
}

/// Completes the adapter data `new` of a publication from the data `old` of the current release.
///
/// A publication that names no labels keeps the old ones. One that changes nothing but labels also
/// keeps the rest of the old data, which may have the key of the content. Returns `None` if `new`
/// can stay as it is.
pub fn inherit(new: Option<&[u8]>, old: &[u8], is_same_content: bool) -> Option<Arc<[u8]>> {
    let (named, current) = (parse(new), parse(Some(old)));
    let (mut data, list) = match list_in(&named) {
        Some(list) if is_same_content && named == only(list) => (current.clone(), list),
        Some(_) => return None,
        None => {
            let list = list_in(&current).filter(|list| !list.is_empty())?;
            match new {
                None if is_same_content => (current.clone(), list),
                None => (json!({}), list),
                Some(_) => (named.clone(), list),
            }
        }
    };
    let own = data.as_object_mut()?.entry("nacos").or_insert_with(|| json!({}));
    own.as_object_mut()?.insert("configTags".to_owned(), list.into());
    // The state compares bytes to see whether a publication changes anything.
    let bytes = if data == current { old.to_vec() } else { data.to_string().into_bytes() };
    (bytes.len() <= super::limits::TEXT_BYTES_MAX).then(|| bytes.into())
}

fn parse(data: Option<&[u8]>) -> Value {
    data.and_then(|data| serde_json::from_slice(data).ok()).unwrap_or_default()
}

fn list_in(data: &Value) -> Option<&str> {
    data["nacos"]["configTags"].as_str()
}

fn only(list: &str) -> Value {
    json!({"nacos": {"configTags": list}})
}

fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', '，', '、', '；']).map(str::trim).filter(|label| !label.is_empty())
}
