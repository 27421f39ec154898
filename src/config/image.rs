//! The variables and folders of Consul's container image. That image turns them into flags. Here the
//! agent reads them, because only it knows whether a file names a data directory.

use std::env::VarError;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use cmdline::flags::ParsedArgs;

use super::interface::interfaces;

/// The variable with settings in JSON.
pub(super) const LOCAL_CONFIG: &str = "CONSUL_LOCAL_CONFIG";

/// The variables that name a network interface, each with the setting that gets its address.
const INTERFACES: [(&str, &str); 2] =
    [("CONSUL_BIND_INTERFACE", "bind_addr"), ("CONSUL_CLIENT_INTERFACE", "client_addr")];

/// The variables for which Consul's image starts as root, each with its replacement.
const NEED_ROOT: [(&str, &str); 3] = [
    ("CONSUL_UID", "set the user of the container"),
    ("CONSUL_GID", "set the user of the container"),
    ("CONSUL_ALLOW_PRIVILEGED_PORTS", "net.ipv4.ip_unprivileged_port_start decides about ports"),
];

/// The sources of settings that the environment adds to those of the command line.
#[derive(Default)]
pub(crate) struct ImageSources {
    /// A directory whose files are read before all others.
    pub(super) config_dir: Option<PathBuf>,
    pub(super) local_config: Option<LocalConfig>,
    /// The data directory, unless a flag or a file names one.
    pub(super) data_dir: Option<String>,
    /// Addresses that override files but not flags, each after its variable and its setting.
    pub(super) addresses: Vec<(&'static str, &'static str, IpAddr)>,
    pub(super) warnings: Vec<String>,
}

/// The content of [`LOCAL_CONFIG`].
pub(super) struct LocalConfig {
    /// The file that Consul's image would write. The text replaces it, and has its precedence.
    pub(super) path: PathBuf,
    pub(super) text: String,
}

impl ImageSources {
    /// Reads the variables. Without `-image-defaults`, only [`LOCAL_CONFIG`] counts: it may turn on
    /// access control, so it must also reach an agent that a script starts.
    pub(crate) fn read(given: &ParsedArgs) -> Result<Self, String> {
        let named_dir = variable("CONSUL_CONFIG_DIR")?;
        let config_dir = Path::new(named_dir.as_deref().unwrap_or("/consul/config"));
        let path = config_dir.join("local.json");
        let local_config = variable(LOCAL_CONFIG)?.map(|text| LocalConfig { path, text });
        let mut sources = Self { local_config, ..Self::default() };
        if !given.is("image-defaults") {
            return Ok(sources);
        }

        // A volume at /consul hides the directory. Any other failure to read it stops the start.
        if named_dir.is_some() || config_dir.try_exists().unwrap_or(true) {
            sources.config_dir = Some(config_dir.to_owned());
        }
        if !given.is("dev") {
            sources.data_dir = variable("CONSUL_DATA_DIR")?.or_else(|| Some("/consul/data".into()));
        }

        for (name, setting) in INTERFACES {
            if let Some(interface) = variable(name)? {
                let address = address_of(&interface).map_err(|why| format!("{name}: {why}"))?;
                sources.addresses.push((name, setting, address));
            }
        }
        for (name, advice) in NEED_ROOT {
            if variable(name)?.is_some() {
                sources.warnings.push(format!("{name} has no effect; {advice}"));
            }
        }
        Ok(sources)
    }
}

/// Returns the value of a variable, unless it is empty.
#[expect(clippy::disallowed_methods, reason = "these variables are a source of settings")]
fn variable(name: &str) -> Result<Option<String>, String> {
    match std::env::var(name) {
        Err(VarError::NotUnicode(_)) => Err(format!("{name} is not valid UTF-8")),
        found => Ok(found.ok().filter(|value| !value.is_empty())),
    }
}

/// Returns the first IPv4 address of a network interface.
fn address_of(interface: &str) -> Result<IpAddr, String> {
    let mut all = interfaces()?;
    all.retain(|one| one.ip.is_ipv4());
    if let Some(found) = all.iter().find(|one| one.name == interface.trim()) {
        return Ok(found.ip);
    }

    let mut names: Vec<&str> = all.iter().map(|one| one.name.as_str()).collect();
    names.dedup();
    Err(format!("no interface {interface:?} has an IPv4 address; choose from {}", names.join(", ")))
}
