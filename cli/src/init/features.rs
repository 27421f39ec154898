//! The optional parts of a cluster: the web UI, adapters, a master key and scheduled snapshots.

use cmdline::flags::{ParsedArgs, invalid};

use crate::control::keyring;

/// Apollo's usual port, 8080, is also that of most applications next to a client agent.
const APOLLO_PORT: u16 = 18080;

/// An adapter that the agents can turn on.
#[derive(Debug, Clone, Copy)]
pub struct AdapterPort {
    /// Its name in the settings.
    pub name: &'static str,
    /// The port that the other system usually has.
    pub port: u16,
}

/// What the flags have turned on.
pub(super) struct ClusterFeatures {
    pub(super) has_ui: bool,
    pub(super) adapters: Vec<AdapterPort>,
    /// `None` in clusters up to release 0.4.0, which keep the usual port.
    pub(super) apollo_port: Option<u16>,
    /// Content of the file of master keys.
    pub(super) master_keys: Option<String>,
    pub(super) has_backups: bool,
}

impl Default for ClusterFeatures {
    fn default() -> Self {
        Self {
            has_ui: false,
            adapters: Vec::new(),
            apollo_port: Some(APOLLO_PORT),
            master_keys: None,
            has_backups: true,
        }
    }
}

impl ClusterFeatures {
    /// Returns the port of an adapter. All agents have the same, which the web UI's samples rely on.
    pub(super) fn port_of(&self, adapter: &AdapterPort) -> u16 {
        self.apollo_port.filter(|_| adapter.name == "apollo").unwrap_or(adapter.port)
    }

    /// Whether agents that run with the features `before` get these only through a restart.
    pub(super) fn need_restart(&self, before: &Self) -> bool {
        let ports =
            |it: &Self| -> Vec<u16> { it.adapters.iter().map(|one| it.port_of(one)).collect() };
        self.has_ui != before.has_ui
            || self.has_backups != before.has_backups
            || ports(self) != ports(before)
    }

    /// Changes what the flags name. `known` has all adapters.
    pub(super) fn apply(
        &mut self,
        given: &ParsedArgs,
        known: &[AdapterPort],
    ) -> Result<(), String> {
        let names = given.list("adapter").iter().flat_map(|list| list.split(','));
        let names: Vec<String> =
            names.map(|name| name.trim().to_ascii_lowercase().replace('-', "_")).collect();
        if let Some(name) = names.iter().find(|name| !known.iter().any(|it| it.name == **name)) {
            let all: Vec<&str> = known.iter().map(|adapter| adapter.name).collect();
            return Err(invalid(name, "adapter", &format!("use one of {}", all.join(", "))));
        }
        let is_wanted = |adapter: &AdapterPort| {
            names.iter().any(|name| name == adapter.name)
                || self.adapters.iter().any(|it| it.name == adapter.name)
        };
        self.adapters = known.iter().copied().filter(is_wanted).collect();
        if given.is("master-key") && self.master_keys.is_none() {
            self.master_keys = Some(keyring::new_key()? + "\n");
        }
        for (name, feature) in [("ui", &mut self.has_ui), ("backups", &mut self.has_backups)] {
            if given.get(name).is_some() {
                *feature = given.is(name);
            }
        }
        Ok(())
    }
}
