//! Reads the configuration again while the agent runs, and reports what has changed.
//!
//! The whole new configuration is checked, as if the agent were started with it. After that,
//! settings that need a restart keep their current values, and all others are applied.

use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use cmdline::flags::ParsedArgs;
use model::NodeId;
use rt::Clock;
use tokio::time::Instant;

use super::interface::InterfaceAddress;
use crate::config::{
    self, ChangeEffect, FileStamps, ImageSources, MachineFacts, ReloadTrigger, SettingChange,
    Settings, SettingsTree, certificates, watched_files,
};

/// How long to wait for further changes after the first changed file, as in Consul. Many programs
/// write several files one after the other, such as a certificate and its key.
const COLLECT: Duration = Duration::from_secs(1);

const MANAGEMENT: &str = "acl.tokens.initial_management";

/// Reads the configuration again.
pub(crate) struct Reloader {
    given: ParsedArgs,
    image: ImageSources,
    node_id: NodeId,
    running: Mutex<CurrentConfig>,
}

/// The configuration that the process uses.
struct CurrentConfig {
    tree: SettingsTree,
    /// Properties of this machine when the agent started or last moved. Network interfaces that are added
    /// later do not change the agent's addresses.
    machine: MachineFacts,
    /// Warnings that were already logged.
    warnings: Vec<String>,
    files: Files,
}

/// The state of the configuration files when they were last read.
#[derive(Default)]
struct Files {
    /// The files with certificates or secrets.
    watched: Vec<std::path::PathBuf>,
    stamps: FileStamps,
    /// When the first difference from `stamps` was noticed.
    changed: Option<Instant>,
}

/// A new configuration that is valid, but not applied yet.
pub(crate) struct ReloadedConfig {
    pub(crate) settings: Settings,
    tree: SettingsTree,
    changes: Vec<SettingChange>,
    /// Paths of the certificate files whose content has changed.
    certificates: Vec<String>,
    warnings: Vec<String>,
}

/// The sources and settings of the agent's start. A reload reads the same sources again, and
/// compares the settings.
pub(crate) struct StartupConfig {
    pub(crate) given: ParsedArgs,
    pub(crate) image: ImageSources,
    pub(crate) machine: MachineFacts,
    pub(crate) tree: SettingsTree,
    /// The state of the configuration files just before they were read.
    pub(crate) files: FileStamps,
}

impl Reloader {
    pub(crate) fn new(started: StartupConfig, settings: &Settings) -> Self {
        let StartupConfig { given, image, machine, tree, files: stamps } = started;
        let files = Files { watched: watched_files(&tree), stamps, changed: None };
        let warnings = settings.warnings.clone();
        let running = Mutex::new(CurrentConfig { tree, machine, warnings, files });
        Self { given, image, node_id: settings.agent.node_id, running }
    }

    /// Reads and checks the configuration. Blocks the thread.
    pub(crate) fn read(&self, trigger: ReloadTrigger) -> Result<ReloadedConfig, String> {
        // Record the state of the files before they are read. Otherwise, a change while they are
        // read would never be noticed.
        let mut stamps = FileStamps::of_sources(&self.given, &self.image);
        let loaded = config::load_with(&self.given, &self.image);
        let mut running = rt::lock(&self.running);
        if let Ok(tree) = &loaded {
            running.files.watched = watched_files(tree);
        }
        stamps.add_certificates(&running.files.watched);
        let certificates = loaded.as_ref().map(certificates).unwrap_or_default();
        let renewed = stamps.changed(&running.files.stamps, &certificates);
        let renewed = renewed.iter().map(|path| path.display().to_string()).collect();
        running.files.stamps = stamps;
        running.files.changed = None;
        let build = |tree: &SettingsTree| self.build(tree, &running.machine);
        let new = loaded?;
        let mut settings = build(&new)?;
        let warnings = settings.warnings.clone();

        // A new key starts a rotation. Turning encryption on or off needs a restart.
        let mut before = running.tree.clone();
        if has_keyring_file(&before, self.given.is("dev")) && new.filled("encrypt").is_some() {
            before.take_setting("encrypt", &new);
        }

        let has_management = new.filled(MANAGEMENT).is_some();
        let (tree, mut changes) = config::compare(&before, new, trigger);
        if changes.iter().any(|change| change.effect != ChangeEffect::Applied) {
            settings = build(&tree)?;
        }
        // The token has been created, so the removal of its setting has nothing left to change.
        changes.retain(|change| change.path != MANAGEMENT || has_management);
        Ok(ReloadedConfig { settings, tree, changes, certificates: renewed, warnings })
    }

    /// Returns the addresses of the machine on which the running settings are based.
    pub(crate) fn interfaces(&self) -> Vec<InterfaceAddress> {
        rt::lock(&self.running).machine.interfaces.clone()
    }

    /// Returns the running settings for a machine with these addresses. Changes of the configuration that
    /// no reload has applied have no effect. Blocks the thread.
    pub(crate) fn build_with(&self, interfaces: &[InterfaceAddress]) -> Result<Settings, String> {
        let running = rt::lock(&self.running);
        let mut machine = running.machine.clone();
        machine.interfaces = interfaces.to_vec();
        self.build(&running.tree, &machine)
    }

    /// Records that the agent now uses the settings from [`Reloader::build_with`].
    pub(crate) fn set_interfaces(&self, interfaces: Vec<InterfaceAddress>) {
        rt::lock(&self.running).machine.interfaces = interfaces;
    }

    fn build(&self, tree: &SettingsTree, machine: &MachineFacts) -> Result<Settings, String> {
        config::build(tree, self.given.is("dev"), machine, |_| Ok(self.node_id))
    }

    /// Records that a new configuration was applied, and logs the differences. Returns the settings
    /// that need a restart.
    pub(crate) fn applied(&self, reloaded: ReloadedConfig) -> Vec<&'static str> {
        let ReloadedConfig { tree, changes, certificates, warnings, .. } = reloaded;
        let mut running = rt::lock(&self.running);
        for warning in warnings.iter().filter(|text| !running.warnings.contains(text)) {
            tracing::warn!("{warning}");
        }
        (running.tree, running.warnings) = (tree, warnings);
        drop(running);
        for path in certificates {
            tracing::info!(path, "certificate file read again, because it has changed");
        }
        let waiting = changes.iter().filter(|change| change.effect == ChangeEffect::NeedsRestart);
        let waiting = waiting.map(|change| change.path).collect();
        for SettingChange { path, before, after, effect } in changes {
            match effect {
                ChangeEffect::Applied => {
                    tracing::info!(setting = path, before, after, "setting changed")
                }
                ChangeEffect::NeedsRestart => tracing::warn!(
                    setting = path,
                    before,
                    after,
                    "setting changed in the configuration; restart the agent to apply the new value"
                ),
                ChangeEffect::NeedsRequest => tracing::warn!(
                    setting = path,
                    before,
                    after,
                    "setting changed in the configuration; run `muster reload` to apply the new \
                     value"
                ),
            }
        }
        waiting
    }

    /// Looks at the files of the configuration. Returns whether they have changed and should be
    /// read again now. Blocks the thread.
    pub(crate) fn files_have_changed(&self, clock: &Clock) -> bool {
        let mut stamps = FileStamps::of_sources(&self.given, &self.image);
        let mut running = rt::lock(&self.running);
        stamps.add_certificates(&running.files.watched);
        running.files.look(&stamps, clock.now())
    }
}

/// Whether an agent with these settings has its gossip keys from a keyring file.
fn has_keyring_file(tree: &SettingsTree, dev: bool) -> bool {
    let dir = tree.filled("data_dir").filter(|_| !dev && !tree.is_on("disable_keyring_file"));
    dir.is_some_and(|dir| gossip::keyring_path(Path::new(dir)).exists())
}

impl Files {
    /// Compares the files with those that were read last. Returns true if the first difference was
    /// noticed at least [`COLLECT`] ago.
    fn look(&mut self, stamps: &FileStamps, now: Instant) -> bool {
        if *stamps == self.stamps {
            self.changed = None;
            return false;
        }
        let since = *self.changed.get_or_insert(now);
        now.saturating_duration_since(since) >= COLLECT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_within_a_second_are_taken_together() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("a.pem");
        let look = || {
            let mut stamps = FileStamps::default();
            stamps.add_certificates(std::slice::from_ref(&file));
            stamps
        };
        let (start, mut files) = (Instant::now(), Files::default());
        let at = |ms| start + Duration::from_millis(ms);
        assert!(!files.look(&look(), at(0)));
        std::fs::write(&file, "1").expect("written");
        assert!(!files.look(&look(), at(500)));
        std::fs::write(&file, "12").expect("written");
        assert!(!files.look(&look(), at(1_000)));
        assert!(files.look(&look(), at(1_500)));
        // The files were read, and have not changed since.
        (files.stamps, files.changed) = (look(), None);
        assert!(!files.look(&look(), at(9_000)));
        // The old file still exists, so that the new one cannot get its inode.
        std::fs::rename(&file, dir.path().join("old.pem")).expect("renamed");
        assert!(!files.look(&look(), at(9_500)));
        std::fs::write(&file, "12").expect("written");
        assert!(!files.look(&look(), at(10_000)), "a new file with the same text");
        assert!(files.look(&look(), at(10_500)));
    }
}
