//! The master keys, which encrypt the data keys. Each server reads them from a file of its own.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::Name;
use sha2::{Digest as _, Sha256};

/// Length of master keys and data keys in bytes.
pub(crate) const KEY_BYTES: usize = 32;
/// Maximum length of an id. It is less than that of a key in base64, so a key in the wrong column
/// cannot become an id, which is public.
const ID_BYTES_MAX: usize = 32;

/// The master keys of this server, the newest last. Clones share them, so that a reload can replace
/// the keys of the running server.
#[derive(Debug, Clone, Default)]
pub struct MasterKeys(Arc<ArcSwap<Vec<MasterKey>>>);

#[derive(Clone)]
pub(crate) struct MasterKey {
    pub(crate) id: Name,
    pub(crate) bytes: [u8; KEY_BYTES],
}

impl MasterKeys {
    /// Parses the text of a file. Each line has a key in base64, and may have an id in front of it.
    /// `#` begins a comment.
    ///
    /// # Errors
    /// The text has no key, or an invalid line. Errors never quote the text.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut keys: Vec<MasterKey> = Vec::new();
        for (number, line) in (1..).zip(model::text::hcl::unix_line_ends(text).lines()) {
            let key = parse_line(line).map_err(|why| format!("line {number}: {why}"))?;
            let Some(key) = key else { continue };
            if keys.iter().any(|earlier| earlier.id == key.id) {
                return Err(format!("line {number}: an earlier key has the same id"));
            }
            keys.push(key);
        }
        if keys.is_empty() {
            return Err("the file has no key; `muster keygen` prints one".to_owned());
        }
        Ok(Self(Arc::new(ArcSwap::from_pointee(keys))))
    }

    /// Replaces these keys, also for all clones.
    pub fn replace(&self, new: &Self) {
        self.0.store(new.0.load_full());
    }

    /// Returns the key that encrypts new data keys.
    pub(crate) fn newest(&self) -> Option<MasterKey> {
        self.0.load().last().cloned()
    }

    /// Returns the ids of all keys, the newest last.
    pub(crate) fn ids(&self) -> Vec<Name> {
        self.0.load().iter().map(|key| Name::clone(&key.id)).collect()
    }

    pub(crate) fn get(&self, id: &str) -> Option<MasterKey> {
        self.0.load().iter().find(|key| &*key.id == id).cloned()
    }
}

/// Returns `None` for a line without a key.
fn parse_line(line: &str) -> Result<Option<MasterKey>, String> {
    // Each part of a file that was joined from several may begin with a byte order mark.
    let line = line.split('#').next().unwrap_or_default().trim_start_matches('\u{feff}');
    let (id, key) = match line.split_whitespace().collect::<Vec<_>>()[..] {
        [] => return Ok(None),
        [key] => (None, key),
        [id, key] => (Some(id), key),
        _ => return Err("expected a key, or an id and a key".to_owned()),
    };
    let bytes: [u8; KEY_BYTES] = STANDARD
        .decode(key)
        .ok()
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or("the key must be 32 bytes in base64, as `muster keygen` prints it")?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let id = match id {
        None => fingerprint(&bytes),
        Some(id) if id.len() <= ID_BYTES_MAX && id.bytes().all(is_allowed) => id.into(),
        Some(_) => {
            return Err(format!("an id has at most {ID_BYTES_MAX} letters, digits, -, _ and ."));
        }
    };
    Ok(Some(MasterKey { id, bytes }))
}

/// Returns the id of a key that the file does not name. Data keys store it, so it must not change.
fn fingerprint(key: &[u8; KEY_BYTES]) -> Name {
    let hash = Sha256::new().chain_update("muster master key id 1").chain_update(key).finalize();
    model::text::hex(&hash[..4]).into()
}

impl fmt::Debug for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MasterKey").field("id", &self.id).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ONES: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
    const TWOS: &str = "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";

    #[test]
    fn the_last_key_is_the_newest_and_a_key_without_id_gets_one() {
        for end in ["\n", "\r\n", "\r"] {
            let text = format!("# keys{end}{end}  {ONES}{end}2027\t{TWOS} # new{end}");
            let keys = MasterKeys::parse(&text).expect("valid");
            assert_eq!(keys.get("1fd2ebc7").map(|key| key.bytes), Some([1; 32]));
            assert_eq!(
                keys.newest().map(|key| (key.id, key.bytes)),
                Some(("2027".into(), [2; 32]))
            );
            assert!(!format!("{keys:?}").contains("2, 2"), "{keys:?}");
        }
    }

    #[test]
    fn mistakes_name_the_line_and_show_no_key() {
        for (text, said) in [
            ("# none".to_owned(), "the file has no key"),
            (format!("a {ONES}\na {TWOS}"), "line 2: an earlier key has the same id"),
            (format!("{ONES} a"), "line 1: the key must be 32 bytes"),
            (format!("{ONES} {TWOS}"), "line 1: an id has at most"),
            (format!("a = {ONES}"), "line 1: expected a key, or an id and a key"),
            (format!("\n{}", &ONES[4..]), "line 2: the key must be 32 bytes"),
        ] {
            let error = MasterKeys::parse(&text).expect_err(said);
            assert!(error.starts_with(said) && !error.contains("AQEB"), "{error}");
        }
    }

    proptest! {
        #[test]
        fn any_key_is_read_back_whatever_the_comment(bytes: [u8; 32], comment in "[^\r\n]*") {
            let keys = MasterKeys::parse(&format!("k {} #{comment}", STANDARD.encode(bytes)));
            prop_assert_eq!(keys.ok().and_then(|keys| keys.get("k")).map(|key| key.bytes), Some(bytes));
        }
    }
}
