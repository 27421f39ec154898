//! Settings of the templates that the agent renders.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::row::SecretV1;
use template::{HostFacts, Template};

use super::vault::VaultClientSettings;

/// All templates of the agent.
#[derive(Debug, Clone, Default)]
pub struct TemplateSettings {
    /// The templates. Each has its own destination.
    pub definitions: Vec<Arc<TemplateDefinition>>,
    /// The facts about this node that templates can use.
    pub host: Arc<HostFacts>,
    /// The Vault that has their secrets.
    pub vault: Option<Arc<VaultClientSettings>>,
}

/// A template, the file that it writes, and the commands that belong to that file.
#[derive(Debug)]
pub struct TemplateDefinition {
    /// The parsed template.
    pub template: Template,
    /// The file that the template comes from; `None` if its text is in the configuration.
    pub source: Option<PathBuf>,
    /// The file to write.
    pub destination: TemplateDestination,
    /// Command line that checks a new file, whose path is `{{.src}}`.
    pub check: Option<Template>,
    /// Command that makes a program read the new file.
    pub reload: Option<ReloadCommand>,
    /// How long changes are collected.
    pub wait: TemplateWait,
    /// Token for the reads. If it is `None`, the agent's default token is used.
    pub token: Option<SecretV1>,
    /// Time between two looks at whether another program has changed the file.
    pub interval: Duration,
    /// Why the template could not be loaded. It is then never rendered, and only shows this error.
    pub load_error: Option<String>,
}

/// The file that a template writes. An attribute that is `None` stays as it is in the old file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TemplateDestination {
    /// Absolute path of the file.
    pub path: PathBuf,
    /// Permission bits.
    pub mode: Option<u32>,
    /// Id of the owner.
    pub user: Option<u32>,
    /// Id of the group.
    pub group: Option<u32>,
    /// Whether missing folders are created.
    pub creates_folders: bool,
    /// Whether the old file is kept, with `.bak` after its name.
    pub keeps_backup: bool,
}

/// The command that runs after a file has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReloadCommand {
    /// The program and its arguments.
    pub words: Vec<String>,
    /// Time after which the program is killed.
    pub timeout: Duration,
    /// How its environment differs from ours.
    pub environment: CommandEnvironment,
}

/// Changes of the environment variables that a command inherits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CommandEnvironment {
    /// Names of the variables that the command does not inherit.
    pub removed: Vec<String>,
    /// Variables that replace all others with their names.
    pub added: Vec<(String, SecretV1)>,
}

/// How long a template collects changes before it is rendered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TemplateWait {
    /// The time without further changes.
    pub min: Duration,
    /// The longest time after the first change.
    pub max: Duration,
}

impl Default for TemplateWait {
    fn default() -> Self {
        Self { min: Duration::from_millis(200), max: Duration::from_secs(2) }
    }
}
