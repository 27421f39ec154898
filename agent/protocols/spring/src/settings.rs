//! The block `spring_config`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;

use adapter::{AdapterSettings, Setting, SettingKind};
use model::text::encoding;

use crate::cipher::CipherKey;

/// Maximum size of the file with the key, in bytes.
const KEY_FILE_BYTES_MAX: u64 = 4 << 10;

/// Maximum number of search paths.
const SEARCH_PATHS_MAX: usize = 16;

pub(crate) const DECLARED: &[Setting] = &[
    adapter::TEAM_NAMESPACES,
    Setting::new("prefix", SettingKind::Text),
    Setting::new("search_paths", SettingKind::Texts),
    Setting::new("accept_empty", SettingKind::Bool),
    Setting::new("accept_incomplete", SettingKind::Bool),
    Setting::new("overrides", SettingKind::TextMap),
    Setting::new("decrypt", SettingKind::Bool),
    Setting::new("encrypt_key", SettingKind::Secret),
    Setting::new("namespace_key_files", SettingKind::TextMap),
    Setting::new("encrypt_salt", SettingKind::Text),
    Setting::new("encrypt_format", SettingKind::Text),
];

pub(crate) struct SpringSettings {
    /// The parts of the path below which the API is served.
    pub(crate) prefix: Vec<String>,
    /// Folders within an app that also have files. They can contain placeholders.
    pub(crate) search_paths: Vec<String>,
    /// Whether an application without files gets an empty environment, instead of the status 404.
    pub(crate) accept_empty: bool,
    /// Whether files that the token may not read are left out, instead of the status 403.
    pub(crate) accept_incomplete: bool,
    /// Properties that all applications get, above those of their files.
    pub(crate) overrides: Vec<(String, String)>,
    /// Whether `{cipher}` values are decrypted. If not, clients get them as they are.
    pub(crate) decrypt: bool,
    key: Option<CipherKey>,
    /// The keys that replace the common one in some namespaces.
    namespace_keys: BTreeMap<String, CipherKey>,
    /// Whether `/encrypt` uses Spring's format.
    pub(crate) encrypts_legacy: bool,
}

impl SpringSettings {
    /// Checks the settings, and reads the files with the keys of namespaces.
    pub(crate) fn read(settings: &AdapterSettings) -> Result<Self, String> {
        let prefix = settings.text("prefix").unwrap_or_default().split('/');
        let search_paths = settings.texts("search_paths");
        if search_paths.len() > SEARCH_PATHS_MAX {
            return Err(format!(
                "spring_config.search_paths has more than {SEARCH_PATHS_MAX} entries"
            ));
        }
        if search_paths.iter().any(|path| path.contains('*')) {
            return Err("spring_config.search_paths cannot contain *; name each folder".into());
        }
        let encrypts_legacy = match settings.text("encrypt_format") {
            None | Some("muster") => false,
            Some("legacy") => true,
            Some(_) => return Err("spring_config.encrypt_format must be muster or legacy".into()),
        };
        let salt = hex::decode(settings.text("encrypt_salt").unwrap_or("deadbeef"))
            .map_err(|_| "spring_config.encrypt_salt must be pairs of hexadecimal digits")?;
        let overrides = settings.text_map("overrides").into_iter();
        Ok(Self {
            prefix: prefix.filter(|part| !part.is_empty()).map(str::to_owned).collect(),
            search_paths: search_paths.iter().map(|it| it.trim_matches('/').to_owned()).collect(),
            accept_empty: settings.bool("accept_empty").unwrap_or(true),
            accept_incomplete: settings.bool("accept_incomplete").unwrap_or(false),
            overrides: overrides.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
            decrypt: settings.bool("decrypt").unwrap_or(true),
            key: password(settings)?.map(|password| CipherKey::derive(&password, &salt)),
            namespace_keys: (namespace_passwords(settings)?.into_iter())
                .map(|(name, password)| (name, CipherKey::derive(&password, &salt)))
                .collect(),
            encrypts_legacy,
        })
    }

    /// Returns the key for the values of a namespace.
    pub(crate) fn key(&self, namespace: &str) -> Option<CipherKey> {
        let key = self.namespace_keys.get(namespace).or(self.key.as_ref())?;
        Some(key.clone().bound_to(namespace))
    }
}

fn namespace_passwords(settings: &AdapterSettings) -> Result<BTreeMap<String, String>, String> {
    let read = |(namespace, path): (&str, &str)| {
        let setting = format!("namespace_key_files.{namespace}");
        let text = read_key_file(path)
            .map_err(|cause| format!("spring_config.{setting} {path}: {cause}"))?;
        Ok((namespace.to_ascii_lowercase(), symmetric(&setting, text)?))
    };
    settings.text_map("namespace_key_files").into_iter().map(read).collect()
}

/// Returns the text from which the key is derived, which is Spring's `encrypt.key`.
fn password(settings: &AdapterSettings) -> Result<Option<String>, String> {
    settings.text("encrypt_key").map(|text| symmetric("encrypt_key", text.to_owned())).transpose()
}

fn symmetric(setting: &str, text: String) -> Result<String, String> {
    if text.contains("-----BEGIN") {
        return Err(format!("spring_config.{setting} is a key pair, but it must be a password"));
    }
    Ok(text)
}

fn read_key_file(path: &str) -> Result<String, String> {
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(|error| error.to_string())?;
    file.take(KEY_FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    if bytes.len() as u64 > KEY_FILE_BYTES_MAX {
        return Err(format!("the file has more than {KEY_FILE_BYTES_MAX} bytes"));
    }
    match encoding::decode(&bytes)?.trim() {
        "" => Err("the file is empty".to_owned()),
        text => Ok(text.to_owned()),
    }
}
