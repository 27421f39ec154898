//! `serf/local.keyring`: the gossip keys of this node, in Consul's format. Next to it,
//! `serf/local.rotation` has the [`KeyRecord`].

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use model::gossip::keyring::GossipKey;
use model::text::encoding::decode;
use rt::{disk, os};
use serde_json::Value;

use crate::config::{GossipError, PoolSecurity};
use crate::keyring::record::KeyRecord;
use crate::keyring::ring::KeyList;

/// Maximum size of the file in bytes. The 32 keys that a node can have need much less space.
const FILE_MAX: u64 = 64 * 1_024;

/// Returns the path of the keyring file.
pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("serf").join("local.keyring")
}

/// Returns the gossip keys with which this node starts. The keyring file takes precedence over the
/// configuration. At the first start, the file is created with the configured keys.
pub(crate) fn begin(
    path: Option<&Path>,
    security: &PoolSecurity,
) -> Result<Vec<GossipKey>, GossipError> {
    let settings = &security.keys;
    let Some(path) = path else {
        return Ok(settings.clone());
    };
    let Some(keys) = load(path)? else {
        if !settings.is_empty() {
            // Usually there is no record. One of a deleted keyring would say that its keys were removed.
            let _ = std::fs::remove_file(record_path(path));
            match store(path, settings) {
                Err(error) if disk::is_full(&error) => {
                    tracing::warn!(path = %path.display(), %error,
                    "the disk is full: gossip keys from the configuration are used, but not saved")
                }
                written => written.map_err(|error| failed(path, error))?,
            }
        }
        return Ok(settings.clone());
    };
    if settings.is_empty() {
        tracing::warn!(path = %path.display(),
            "encrypt is not set, but the keys in the keyring file are used; to turn encryption off, \
             delete this file and restart the agent");
    }
    Ok(keys)
}

fn record_path(keyring: &Path) -> PathBuf {
    keyring.with_extension("rotation")
}

/// Reads the record that belongs to a keyring file. A damaged one counts as missing, which starts no
/// rotation.
pub(crate) fn load_record(keyring: &Path) -> Option<KeyRecord> {
    let path = record_path(keyring);
    let read = File::open(&path)
        .and_then(|file| Ok(serde_json::from_reader(io::BufReader::new(file.take(FILE_MAX)))?));
    match read {
        Ok(record) => Some(record),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(path = %path.display(), %error,
                "cannot read this file, so the setting encrypt counts as unchanged");
            None
        }
    }
}

/// Replaces the record that belongs to a keyring file.
pub(crate) fn store_record(keyring: &Path, record: &KeyRecord) -> Result<(), String> {
    let path = record_path(keyring);
    let bytes = serde_json::to_vec_pretty(record).map_err(|error| error.to_string())?;
    disk::replace(&path, &bytes).map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads the keyring file; `None` if there is none. An unreadable file is an error, because without
/// its keys this node would be alone or would gossip unencrypted.
fn load(path: &Path) -> Result<Option<Vec<GossipKey>>, GossipError> {
    let fail = |error: io::Error| failed(path, error);
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(fail(error)),
    };
    let mode = os::access_of(&file.metadata().map_err(fail)?).map_or(os::PRIVATE, |it| it.mode);
    if mode & 0o077 != 0 {
        tracing::warn!(path = %path.display(), mode = %format!("{:o}", mode & 0o777),
            "other users can read the gossip keys; run chmod 600 on this file");
    }
    let mut bytes = Vec::new();
    file.take(FILE_MAX).read_to_end(&mut bytes).map_err(fail)?;
    parse(&bytes).map(Some).map_err(|why| failed(path, why))
}

/// Checks the content of the keyring file, if there is one that this user can read.
pub(crate) fn check(path: &Path) -> Result<(), GossipError> {
    match File::open(path) {
        Ok(_) => load(path).map(drop),
        Err(_) => Ok(()),
    }
}

fn failed(path: &Path, why: impl ToString) -> GossipError {
    GossipError::Keyring { path: path.to_owned(), why: why.to_string() }
}

fn parse(bytes: &[u8]) -> Result<Vec<GossipKey>, String> {
    let text = decode(bytes)?;
    // Parse the JSON in two steps, so that error messages do not contain keys. Messages about wrong
    // syntax do not quote the file, but messages about wrong types would.
    let value: Value = serde_json::from_str(&text)
        .map_err(|error| format!("not a JSON list of keys ({error})"))?;
    let texts: Option<Vec<&str>> =
        value.as_array().and_then(|items| items.iter().map(Value::as_str).collect());
    let texts = texts.ok_or("not a JSON list of keys: write [\"KEY\"], also for a single one")?;
    let keys: Result<Vec<GossipKey>, _> = texts.iter().map(|text| text.parse()).collect();
    let keys = keys.map_err(|error| error.to_string())?;
    if KeyList::new(&keys)?.is_empty() { Err("it holds no key".to_owned()) } else { Ok(keys) }
}

/// Replaces the keyring file.
pub(crate) fn store(path: &Path, keys: &[GossipKey]) -> io::Result<()> {
    let texts: Vec<String> = keys.iter().map(GossipKey::to_base64).collect();
    let folder = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    os::create_private_folders(folder)?;
    rt::disk::replace(path, &serde_json::to_vec_pretty(&texts)?)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::keyring::ring::KeyFingerprint;

    fn security(n: u8) -> PoolSecurity {
        PoolSecurity {
            keys: vec![GossipKey::new(&[n; 16]).expect("16 bytes")],
            ..PoolSecurity::default()
        }
    }

    fn first_bytes(keys: &[GossipKey]) -> Vec<u8> {
        keys.iter().map(|key| key.bytes()[0]).collect()
    }

    #[test]
    fn the_first_start_writes_the_keyring_file_which_then_takes_precedence() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = path(dir.path());
        assert!(begin(Some(&path), &PoolSecurity::default()).expect("no keys").is_empty());
        assert!(!path.exists(), "nothing to keep");
        assert_eq!(first_bytes(&begin(None, &security(7)).expect("no file")), [7]);
        assert_eq!(first_bytes(&begin(Some(&path), &security(1)).expect("made")), [1]);
        assert_eq!(fs::metadata(&path).expect("there").permissions().mode() & 0o777, 0o600);
        let text = fs::read_to_string(&path).expect("text");
        assert_eq!(text, "[\n  \"AQEBAQEBAQEBAQEBAQEBAQ==\"\n]");
        for settings in [security(2), PoolSecurity::default()] {
            assert_eq!(first_bytes(&begin(Some(&path), &settings).expect("read")), [1]);
        }
    }

    #[test]
    fn the_record_has_no_key_and_ends_with_its_keyring() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = path(dir.path());
        let keys = begin(Some(&path), &security(1)).expect("made");
        let record = KeyRecord::new(keys.first(), vec![KeyFingerprint::of(&keys[0])]);

        store_record(&path, &record).expect("written");
        assert!(!fs::read_to_string(record_path(&path)).expect("text").contains("AQEB"));
        assert_eq!(load_record(&path), Some(record));

        fs::remove_file(&path).expect("removed");
        begin(Some(&path), &security(2)).expect("made again");
        assert_eq!(load_record(&path), None);
    }

    #[test]
    fn encodings_of_windows_editors_are_read() {
        let text = "\u{feff}[\"AQEBAQEBAQEBAQEBAQEBAQ==\"]\r\n";
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &wide] {
            assert_eq!(parse(bytes).map(|keys| first_bytes(&keys)), Ok(vec![1]));
        }
    }

    #[test]
    fn a_damaged_keyring_file_stops_the_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = path(dir.path());
        begin(Some(&path), &security(1)).expect("made");
        for (text, said) in [
            ("", "not a JSON list"),
            ("[]", "holds no key"),
            ("[\"AQ==\"]", "key size"),
            ("{\"a\":1}", "not a JSON list"),
            ("\"AQEBAQEBAQEBAQEBAQEBAQ==\"", "write [\"KEY\"]"),
            ("[[\"AQEBAQEBAQEBAQEBAQEBAQ==\"]]", "write [\"KEY\"]"),
            ("[\"AQEBAQEBAQEBAQEBAQEBAQ==\", AQEB]", "not a JSON list"),
            ("[\"AQEBAQEBAQEBAQEBAQEBAQ\"]", "local.keyring"),
        ] {
            fs::write(&path, text).expect("written");
            let error = begin(Some(&path), &security(1)).expect_err(text).to_string();
            assert!(error.contains("local.keyring") && error.contains(said), "{error}");
            assert!(!error.contains("AQEB"), "a key must not stand in a message: {error}");
        }
        fs::remove_file(&path).expect("removed");
        fs::create_dir(&path).expect("in its place");
        assert!(begin(Some(&path), &security(1)).is_err());
    }
}
