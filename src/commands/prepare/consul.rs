//! Reads the settings with which a Consul agent runs. The gossip keys and the tokens in its data directory
//! take precedence over those of its configuration.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use cluster::acl::TokenKind;
use cmdline::{flags, input};
use model::NodeId;
use model::text::encoding::decode;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::config::{self, MachineFacts, SettingsTree};

/// Maximum size of a keyring, and of the file with tokens.
const SECRETS_BYTES_MAX: u64 = 64 << 10;

/// The Consul agent of this machine.
pub(super) struct ConsulAgent {
    /// Those of its settings that Muster has too.
    pub(super) settings: SettingsTree,
    pub(super) data_dir: PathBuf,
    /// The files and directories that its flags name.
    config_paths: Vec<PathBuf>,
    /// The keys of its keyring file, the primary one first.
    pub(super) keyring: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl ConsulAgent {
    /// Reads what a command line names. It may begin with the program and `agent`.
    pub(super) fn read(words: &[String]) -> Result<Self, String> {
        let first = words.iter().take(2).position(|word| word == "agent").map_or(0, |at| at + 1);
        let given = flags::parse(&[&config::flags()], &words[first..])
            .map_err(|error| format!("Consul's command line: {error}"))?;
        if first == words.len() || !given.rest.is_empty() {
            let example = "-- consul agent -config-dir=/etc/consul.d";
            return Err(format!("give Consul's command line last, as in: {example}"));
        }

        let mut tree = config::load(&given)?;
        let data_dir = tree.filled("data_dir").filter(|_| !given.is("dev"));
        let data_dir = data_dir.ok_or("Consul's flags and files name no data directory")?;
        let data_dir = PathBuf::from(data_dir);
        // Muster's file gets the current names.
        let mut warnings = tree.warnings.clone();
        warnings.retain(|warning| !warning.contains("field is deprecated"));

        let mut keyring = Vec::new();
        if !tree.is_on("disable_keyring_file") {
            keyring = secrets(&data_dir.join("serf/local.keyring"))?;
            let wan: Vec<String> = secrets(&data_dir.join("serf/remote.keyring"))?;
            if wan.first().is_some_and(|key| !keyring.contains(key)) {
                let text = "Consul's WAN pool has a gossip key of its own, but Muster uses the keys of \
                            the LAN pool for both; all datacenters need the same ones";
                warnings.push(text.to_owned());
            }
        }
        if let Some(key) = keyring.first() {
            tree.set("local.keyring", "encrypt", Value::from(String::clone(key)))?;
        }

        if tree.is_on("acl.enable_token_persistence") {
            let tokens: BTreeMap<String, String> = secrets(&data_dir.join("acl-tokens.json"))?;
            for (name, secret) in tokens.into_iter().filter(|(_, secret)| !secret.is_empty()) {
                let Some(kind) = TokenKind::parse(&name) else { continue };
                tree.set("acl-tokens.json", &format!("acl.tokens.{}", kind.name()), secret.into())?;
            }
        }

        let paths = given.list("config-dir").iter().chain(given.list("config-file"));
        let config_paths = paths.map(PathBuf::from).collect();
        Ok(Self { settings: tree, data_dir, config_paths, keyring, warnings })
    }

    /// Returns why Muster could not start with these settings, with the place in Consul's files.
    pub(super) fn mistake(&self) -> Option<String> {
        let machine = MachineFacts::here().ok()?;
        config::build(&self.settings, false, &machine, |_| Ok(NodeId([0; 16]))).err()
    }

    /// Whether an absolute path is in Consul's data directory, or is a directory that it reads settings from.
    pub(super) fn uses(&self, dir: &Path) -> bool {
        let is_same = |one: &Path, other: &Path| {
            one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
        };
        dir.ancestors().any(|above| is_same(above, &self.data_dir))
            || self.config_paths.iter().any(|path| is_same(dir, path))
    }
}

/// Parses a JSON file that may be missing or empty. Errors quote nothing of it.
fn secrets<T: DeserializeOwned + Default>(path: &Path) -> Result<T, String> {
    let failed = |why: String| format!("cannot read {}: {why}", path.display());
    let bytes = match input::file(path, SECRETS_BYTES_MAX) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        read => read.map_err(|error| failed(error.to_string()))?,
    };

    let text = decode(&bytes).map_err(failed)?;
    if text.trim().is_empty() {
        return Ok(T::default());
    }
    serde_json::from_str(&text).map_err(|error| {
        failed(format!("line {} is not the JSON that Consul writes", error.line()))
    })
}
