//! `validate`: reads configuration as the agent would, without starting it.

use std::path::Path;

use cmdline::flags::{Flag, Kind, ParsedArgs, flag, parse};
use cmdline::{Command, CommandResult, out};
use model::NodeId;

use crate::config::{self, MachineFacts, Settings, data_dir};

pub(crate) const COMMAND: Command = Command {
    name: "validate",
    summary: "Checks configuration files and directories without starting an agent.",
    arguments: "<file or directory>…",
    flags: || FLAGS.to_vec(),
    client: false,
    run,
};

static FLAGS: &[Flag] = &[
    flag("config-format", Kind::Value, "hcl or json: format of all files, whatever their names."),
    flag("quiet", Kind::Bool, "Print nothing if the configuration is valid."),
];

/// Stands for the data directory if the files name none. It is not read.
const ASSUMED_DIR: &str = ".";
const NO_DIR: &str =
    "these files set no data_dir, so the agent needs it from another file or from -data-dir";

fn run(given: &ParsedArgs) -> CommandResult {
    if given.rest.is_empty() {
        return Err("Must specify at least one config file or directory".into());
    }
    let mut args: Vec<String> =
        given.rest.iter().map(|path| format!("-config-file={path}")).collect();
    args.extend(given.get("config-format").map(|format| format!("-config-format={format}")));
    let agent_flags = parse(&[&config::flags()], &args)?;
    match check(&agent_flags) {
        Ok(settings) => {
            for warning in settings.warnings {
                out::error(warning);
            }
            if !given.is("quiet") {
                out::line("Configuration is valid!");
            }
            Ok(())
        }
        Err(error) => Err(format!("Config validation failed: {error}").into()),
    }
}

/// Builds the settings as the agent does at its start, but does not write to the data directory.
pub(super) fn check(given: &ParsedArgs) -> Result<Settings, String> {
    let mut tree = config::load(given)?;
    // The agent may get its directory from a flag, or from a file that is not being checked.
    let lacks_dir = tree.filled("data_dir").is_none();
    if lacks_dir {
        tree = config::load(&given.with("data-dir", ASSUMED_DIR))?;
    }

    let mut warning = lacks_dir.then(|| NO_DIR.to_owned());
    let identity = |configured: Option<&str>| {
        if let Some(dir) = tree.filled("data_dir").filter(|_| !lacks_dir) {
            warning = data_dir::check(Path::new(dir), configured)?;
        }
        Ok::<_, String>(NodeId([0; 16]))
    };
    let mut settings = config::build(&tree, false, &MachineFacts::here()?, identity)?;
    settings.warnings.extend(warning);
    let build = node::build();
    let wan = settings.agent.wan_pool(&build).map(|(pool, _)| pool);
    for pool in [settings.agent.lan_pool(&build)].iter().chain(&wan) {
        gossip::check(pool).map_err(|error| match error {
            gossip::GossipError::RecordTooLarge { .. } => {
                tree.locate_at(&["node_name"], error.to_string())
            }
            _ => error.to_string(),
        })?;
    }
    Ok(settings)
}
