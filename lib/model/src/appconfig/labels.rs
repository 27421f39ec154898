//! The labels of a file. They are the tags of Nacos, so both are stored in one place: the
//! [adapter data](crate::row::AppReleaseInfoV1::adapter_data) of the current release.

use std::sync::Arc;

use super::attributes::{self, LABELS};

/// Maximum size of a list of labels in bytes, with its commas.
const LIST_BYTES_MAX: usize = 512;

/// Returns the labels in the adapter data of a release.
pub fn read(data: Option<&[u8]>) -> Vec<String> {
    let data = attributes::parse(data);
    split(data[attributes::SECTION][LABELS].as_str().unwrap_or_default())
        .map(str::to_owned)
        .collect()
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
    let data = serde_json::json!({attributes::SECTION: {LABELS: labels.join(",")}});
    Ok(data.to_string().into_bytes().into())
}

fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', '，', '、', '；']).map(str::trim).filter(|label| !label.is_empty())
}
