//! The optional parts of a new cluster: the web UI, adapters, a master key and scheduled snapshots.

use crate::console::flags::{ParsedArgs, invalid};
use crate::control::keyring;

/// An adapter that the agents can turn on.
#[derive(Debug, Clone, Copy)]
pub struct AdapterPort {
    /// Its name in the settings.
    pub name: &'static str,
    /// The port that the other system usually has.
    pub port: u16,
}

/// What the flags have turned on.
#[derive(Default)]
pub(super) struct ClusterFeatures {
    pub(super) has_ui: bool,
    pub(super) adapters: Vec<AdapterPort>,
    /// Content of the file of master keys.
    pub(super) master_keys: Option<String>,
    pub(super) has_backups: bool,
}

impl ClusterFeatures {
    /// Reads the flags. `known` has all adapters.
    pub(super) fn new(given: &ParsedArgs, known: &[AdapterPort]) -> Result<Self, String> {
        let names = given.list("adapter").iter().flat_map(|list| list.split(','));
        let names: Vec<String> =
            names.map(|name| name.trim().to_ascii_lowercase().replace('-', "_")).collect();
        if let Some(name) = names.iter().find(|name| !known.iter().any(|it| it.name == **name)) {
            let all: Vec<&str> = known.iter().map(|adapter| adapter.name).collect();
            return Err(invalid(name, "adapter", &format!("use one of {}", all.join(", "))));
        }
        let is_wanted = |adapter: &AdapterPort| names.iter().any(|name| name == adapter.name);
        let master_key = given.is("master-key").then(keyring::new_key).transpose()?;
        Ok(Self {
            has_ui: given.is("ui"),
            adapters: known.iter().copied().filter(is_wanted).collect(),
            master_keys: master_key.map(|key| key + "\n"),
            has_backups: given.is("backups"),
        })
    }
}
