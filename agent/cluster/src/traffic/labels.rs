//! The labels that describe a caller (no I/O).

use model::Name;
use model::hash::short_hash;
use model::row::{LabelConditionV1, NameMap};
use model::traffic::LABEL_BYTES_MAX;
use sha2::{Digest as _, Sha256};

/// Maximum number of labels in a request.
pub const LABELS_MAX: usize = 64;

/// The labels of a caller.
#[derive(Debug, Clone, Copy)]
pub struct CallerLabels<'a> {
    /// Those of its request. Of several with the same key, the last one counts.
    pub given: &'a [(Name, Name)],
    /// Those of its node, which count unless the request has the same key.
    pub node: &'a NameMap,
}

impl<'a> CallerLabels<'a> {
    /// Returns the value of a label.
    pub fn get(self, key: &str) -> Option<&'a Name> {
        let given = self.given.iter().rfind(|(own, _)| **own == *key);
        given.map(|(_, value)| value).or_else(|| self.node.get(key))
    }

    /// Whether the caller meets a condition.
    pub fn meet(self, condition: &LabelConditionV1) -> bool {
        condition.iter().all(|(key, values)| self.get(key).is_some_and(|own| values.contains(own)))
    }
}

/// Parses `key:value`. The error is a text for the client.
pub fn parse_label(text: &str) -> Result<(Name, Name), String> {
    match text.split_once(':') {
        None | Some(("", _)) => Err("a label must have the form key:value".to_owned()),
        Some((key, value)) if key.len().max(value.len()) > LABEL_BYTES_MAX => {
            Err(format!("the key and the value of a label may have {LABEL_BYTES_MAX} bytes each"))
        }
        Some((key, value)) => Ok((key.into(), value.into())),
    }
}

/// Returns a hash that is the same on all agents of all releases, and that callers cannot make
/// collide with that of another text.
pub(super) fn stable_hash(parts: &[&str]) -> u64 {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u32).to_le_bytes());
        hash.update(part);
    }
    short_hash(hash)
}
