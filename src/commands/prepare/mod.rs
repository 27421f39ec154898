//! `migrate prepare`: writes Muster's configuration and data directory from those of the Consul agent
//! on the same machine.
//!
//! | module | contents |
//! |---|---|
//! | `consul` | reads Consul's settings, gossip keys and tokens |
//! | `settings` | turns them into Muster's, without I/O |
//! | `owner` | writes files for the account of Muster's agent |
//! | `services` | finds Muster's agent, running or not, and gives it the services |

mod consul;
mod owner;
mod services;
mod settings;

use std::fs;
use std::path::{Path, PathBuf};

use cmdline::flags::{self, Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, out};
use serde_json::Value;
use sync::takeover::StoredRegistrations;

use self::consul::ConsulAgent;
use self::owner::FileOwner;
use self::services::PreparedAgent;
use self::settings::SettingsTranslation;
use super::validate;
use crate::config::{self, Settings};

pub(crate) const COMMAND: Command = Command {
    name: "migrate prepare",
    summary: "Prepares a machine that runs Consul, as a server or as a client, for Muster.

Reads Consul's flags, configuration and data directory without changing them. Writes Muster's
configuration with other ports, the gossip keys in use and the agent's tokens, and copies the
services with their checks, sidecars and maintenance modes. Repeat it to apply later changes.
Run it as root, in Consul's working directory. It finds a running agent of Muster by itself.

    muster migrate prepare -- consul agent -config-dir=/etc/consul.d
    muster migrate prepare -final-ports -- consul agent -config-dir=/etc/consul.d",
    arguments: "-- <Consul's command line>",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

static FLAGS: &[Flag] = &[
    flag("dry-run", Kind::Bool, "Check and print what would be written, and change nothing."),
    flag(
        "final-ports",
        Kind::Bool,
        "Take over Consul's ports for clients, its Unix sockets and its watches.",
    ),
    flag(
        "owner",
        Kind::Value,
        "User that runs Muster. Default for root: the owner of Muster's data directory, or muster.",
    ),
    flag(
        "port-offset",
        Kind::Value,
        "Distance of Muster's ports from Consul's, the same on all machines. Default 1000.",
    ),
    flag("to-config-dir", Kind::Value, "Muster's configuration. Default /etc/muster.d."),
    flag("to-data-dir", Kind::Value, "Muster's data directory. Default /var/lib/muster/cluster."),
];

/// The name sorts after the package's `muster.hcl`, so that this file overrides it.
const SETTINGS_FILE: &str = "muster_from_consul.json";
/// The folder of the package for logs.
const LOG_DIR: &str = "/var/log/muster";

fn run(given: &ParsedArgs) -> CommandResult {
    let consul = ConsulAgent::read(&given.rest)?;
    let stored = StoredRegistrations::read(&consul.data_dir)?;

    let config_dir = directory(given, "to-config-dir", "/etc/muster.d", &consul)?;
    let data_dir = directory(given, "to-data-dir", "/var/lib/muster/cluster", &consul)?;
    let owner = FileOwner::choose(given.get("owner"), &data_dir)?;
    let is_packaged = given.get("to-data-dir").is_none() && Path::new(LOG_DIR).is_dir();
    let offset = given.number("port-offset")?.unwrap_or(1_000);
    let translation = SettingsTranslation {
        consul: &consul.settings.to_json(),
        data_dir: &data_dir,
        log_dir: if is_packaged { Path::new(LOG_DIR) } else { &data_dir },
        offset: u16::try_from(offset).map_err(|_| "-port-offset must be below 65536")?,
    };

    // A mistake in the final settings must not show only when Consul's agent has stopped.
    let is_final = given.is("final-ports");
    let mut object = translation.settings(is_final)?;
    let chosen = check(&object, &consul, &config_dir, &data_dir)?;
    let other = check(&translation.settings(!is_final)?, &consul, &config_dir, &data_dir)?;
    let notes = translation.notes();
    let warnings = consul.warnings.iter().chain(&chosen.warnings).chain(&notes);
    out::errors(warnings.map(|text| format!("warning: {text}")));

    let file = config_dir.join(SETTINGS_FILE);
    let agent = PreparedAgent { data_dir: &data_dir, owner, chosen, other, is_final };
    if given.is("dry-run") {
        out::line(format!("write {}", file.display()));
        return agent.rehearse(given, &stored);
    }

    owner.create_folders(&config_dir)?;
    owner.create_folders(&data_dir)?;
    owner.provide_certificates(&mut object, &config_dir.join("from-consul"))?;
    // From its first start on, the agent keeps its keyring itself, and follows a change of `encrypt`.
    if !consul.keyring.is_empty() && !data_dir.join("node-id").exists() {
        let keyring = gossip::keyring_path(&data_dir);
        owner.create_folders(rt::os::folder_of(&keyring))?;
        owner.write(&keyring, Value::from(consul.keyring.clone()).to_string().as_bytes())?;
    }

    // The settings come last, because a service manager may start the agent as soon as they exist.
    let taken_over = agent.take_over(given, &stored);
    let text = format!("{object:#}\n");
    if fs::read_to_string(&file).is_ok_and(|old| old == text) {
        out::line(format!("{} is up to date", file.display()));
    } else {
        owner.write(&file, text.as_bytes())?;
        out::line(format!("Wrote {}; start or restart Muster's agent", file.display()));
    }
    taken_over
}

/// Returns the directory of Muster that a flag names, unless writing there would change Consul's files.
fn directory(
    given: &ParsedArgs,
    flag: &str,
    default: &str,
    consul: &ConsulAgent,
) -> Result<PathBuf, String> {
    let dir = std::path::absolute(given.get(flag).unwrap_or(default));
    let dir = dir.map_err(|error| format!("-{flag}: {error}"))?;
    if consul.uses(&dir) {
        return Err(format!("{} is Consul's; name another directory with -{flag}", dir.display()));
    }
    Ok(dir)
}

/// Builds the settings that the agent would have with this object in [`SETTINGS_FILE`], and with the other
/// files of its directory. Changes nothing there.
fn check(
    object: &Value,
    consul: &ConsulAgent,
    config_dir: &Path,
    data_dir: &Path,
) -> Result<Settings, String> {
    let failed = |error: std::io::Error| format!("cannot write a temporary file: {error}");
    let draft = tempfile::Builder::new().suffix(".json").tempfile().map_err(failed)?;
    fs::write(&draft, format!("{object:#}")).map_err(failed)?;

    let own = config_dir.join(SETTINGS_FILE);
    let entries = fs::read_dir(config_dir).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|end| end == "hcl" || end == "json"));
    files.push(own.clone());
    files.sort();
    files.dedup();

    let paths = files.iter().map(|file| if *file == own { draft.path() } else { file });
    let args: Vec<String> = paths.map(|path| format!("-config-file={}", path.display())).collect();
    let named = |text: &str| text.replace(&*draft.path().to_string_lossy(), SETTINGS_FILE);
    let mut settings =
        validate::check(&flags::parse(&[&config::flags()], &args)?).map_err(|why| {
            let why = consul.mistake().unwrap_or_else(|| named(&why));
            format!("Muster cannot start with these settings, so nothing was written: {why}")
        })?;
    settings.warnings.iter_mut().for_each(|warning| *warning = named(warning));

    if settings.agent.data_dir.as_deref() != Some(data_dir) {
        let dir = config_dir.display();
        return Err(format!("another file in {dir} sets data_dir; name it with -to-data-dir"));
    }
    Ok(settings)
}
