//! How a copy of a git repository is stored. `muster sync files` writes what the adapter reads.
//!
//! A tag of an app can only name releases that were once current. So the files of a branch or tag
//! of git are a variant, which no other client gets.

use std::fmt::Write as _;

use model::appconfig::check_short_name;
use serde::{Deserialize, Serialize};

/// Labels that mean the current releases, unless a variant has files for them.
pub const CURRENT_LABELS: [&str; 3] = ["main", "master", "latest"];

/// Begins the names of the variants that stand for labels.
pub const LABEL_PREFIX: &str = "label:";

/// Returns the variant with the files of a label, or `None` if the label is too long.
pub fn label_variant(label: &str) -> Option<String> {
    let mut variant = LABEL_PREFIX.to_owned();
    for byte in label.bytes() {
        match byte {
            b'/' => variant.push(':'),
            b'_' | b'-' | b'.' => variant.push(byte.into()),
            _ if byte.is_ascii_alphanumeric() => variant.push(byte.into()),
            _ => _ = write!(variant, "@{byte:02x}"),
        }
    }
    check_short_name("variant", &variant).is_ok().then_some(variant)
}

/// Returns the label of a result of [`label_variant`], or `None` for any other variant.
pub fn label_of_variant(variant: &str) -> Option<String> {
    let escaped = variant.strip_prefix(LABEL_PREFIX)?.replace(':', "/").replace('@', "%");
    Some(percent_encoding::percent_decode_str(&escaped).decode_utf8_lossy().into_owned())
}

/// The content of the optional file [`AppLayout::FILE`], which places an app in its repository.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct AppLayout {
    /// Search paths and imports find the app's files in this folder. It is empty or ends with a slash.
    pub folder: String,
    /// They follow those of the setting `search_paths`.
    pub search_paths: Vec<String>,
    /// In the variant of a label: the label stands for the current releases.
    pub is_current: bool,
}

impl AppLayout {
    /// Name of the file.
    pub const FILE: &str = ".layout.json";
    /// Maximum number of search paths.
    pub const SEARCH_PATHS_MAX: usize = 256;
    /// Maximum size of the file, in bytes.
    const BYTES_MAX: usize = 64 << 10;

    /// Returns the content of the file.
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Parses the file, and checks its limits.
    pub fn parse(content: &[u8]) -> Result<Self, String> {
        if content.len() > Self::BYTES_MAX {
            return Err(format!("the layout has more than {} bytes", Self::BYTES_MAX));
        }
        // The error of the parser could quote a secret file.
        let layout: Self = serde_json::from_slice(content).map_err(|_| "invalid layout")?;
        if layout.search_paths.len() > Self::SEARCH_PATHS_MAX {
            return Err(format!("more than {} folders are searched", Self::SEARCH_PATHS_MAX));
        }
        Ok(layout)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_label_has_a_variant_of_its_own(one in "[/:@3aé]{1,3}", other in "[/:@3aé]{1,3}") {
            prop_assert!(label_variant(&one).is_some());
            prop_assert_eq!(label_variant(&one) == label_variant(&other), one == other);
        }
    }
}
