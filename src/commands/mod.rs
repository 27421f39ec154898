//! Chooses the command to run. The crate [`cli`] has most commands. This folder has those that need
//! the agent's code, the server's, the log, or the list of all commands.

pub(crate) mod agent;
mod completion;
mod docs;
mod help;
mod idle_flags;
mod init;
mod man;
mod master_key;
mod prepare;
mod proxy;
mod raft_reset;
mod services;
mod snapshot;
mod template;
mod validate;

use std::process::ExitCode;

use cli::offline::version;
use cmdline::flags::{self, Flag, FlagError, ParsedArgs};
use cmdline::{Command, CommandResult, Failure, out};
use model::text::suggest;

use crate::log;

fn commands() -> Vec<Command> {
    let mut commands = cli::commands();
    commands.extend([agent::COMMAND, proxy::COMMAND, validate::COMMAND]);
    commands.extend([completion::COMMAND, docs::COMMAND, help::COMMAND, man::COMMAND]);
    commands.extend([init::COMMAND, master_key::COMMAND, prepare::COMMAND, raft_reset::COMMAND]);
    commands.extend(services::COMMANDS);
    commands.extend(snapshot::COMMANDS);
    commands.extend(sync::commands());
    commands.extend(template::COMMANDS);
    commands.sort_by_key(|command| command.name);
    commands
}

/// Runs the command line and returns the exit code.
pub(crate) fn run(args: &[String]) -> ExitCode {
    let commands = commands();
    if let Some(line) = completion::CommandLine::from_environment() {
        return finish(line.answer(&commands));
    }
    match args.first().map(String::as_str) {
        Some("-v" | "--version" | "-version") => {
            return finish(version::run(&ParsedArgs::default()));
        }
        Some("-h" | "--help" | "-help") => {
            out::lines(help::overview(&commands));
            return finish(Ok(()));
        }
        Some("-autocomplete-install" | "--autocomplete-install") => {
            return finish(completion::install());
        }
        Some("-autocomplete-uninstall" | "--autocomplete-uninstall") => {
            return finish(completion::uninstall());
        }
        _ => {}
    }
    // Find the longest sequence of first arguments that is the name of a command.
    let words: Vec<&str> =
        args.iter().map(String::as_str).take_while(|word| !word.starts_with('-')).take(3).collect();
    for count in (1..=words.len()).rev() {
        let name = words[..count].join(" ");
        if let Some(command) = commands.iter().find(|command| command.name == name) {
            return one(command, &args[count..]);
        }
        if commands.iter().any(|command| in_group(command, &name)) {
            if args[count..].iter().any(|arg| asks_for_help(arg)) {
                out::lines(help::group(&commands, &name));
                return finish(Ok(()));
            }
            // Print the help to stderr, because a script expects a value on stdout.
            match words.get(count) {
                Some(word) => out::error(unknown(&commands, &format!("{name} "), word)),
                None => out::errors(help::group(&commands, &name)),
            }
            return ExitCode::from(1);
        }
    }
    match words.first() {
        Some(word) => out::error(unknown(&commands, "", word)),
        None if args.len() > 1 => {
            out::error(
                "options follow the command, as in \"muster members -http-addr=…\"; see muster -help",
            );
        }
        None => out::errors(help::overview(&commands)),
    }
    ExitCode::from(127)
}

/// Consul's commands for features that Muster does not have, and these features.
const ABSENT: [(&str, &str); 5] = [
    ("license", "licenses"),
    ("partition", "partitions"),
    ("peering", "cluster peering"),
    ("resource", "resources"),
    ("troubleshoot", "support for Envoy"),
];

/// Commands that users expect from other programs, and those that do their job.
const EXPECTED: [(&str, &str); 9] = [
    ("status", "doctor\" or \"members"),
    ("manual", "docs"),
    ("services list", "catalog services"),
    ("services ls", "catalog services"),
    ("nodes", "catalog nodes"),
    ("kv list", "kv get -keys"),
    ("kv ls", "kv get -keys"),
    ("kv set", "kv put"),
    ("backup", "snapshot save"),
];

/// Returns an error for an unknown word, with a suggestion if a command is similar. `group` is
/// empty or ends with a space.
fn unknown(commands: &[Command], group: &str, word: &str) -> String {
    if let Some((_, feature)) = ABSENT.iter().find(|(name, _)| group.is_empty() && *name == word) {
        return format!("command \"{word}\" is not supported: Muster does not have {feature}");
    }
    let words = commands.iter().filter_map(|command| command.name.strip_prefix(group));
    let words = words.filter_map(|rest| rest.split(' ').next());
    let expected = EXPECTED.iter().find(|(name, _)| name.strip_prefix(group) == Some(word));
    let similar = || suggest::nearest(word, words).map(|nearest| format!("{group}{nearest}"));
    let advice = match expected.map(|(_, meant)| (*meant).to_owned()).or_else(similar) {
        Some(meant) => format!("did you mean \"{meant}\"?"),
        None => format!("see muster {group}-help"),
    };
    format!("unknown command \"{group}{word}\"; {advice}")
}

fn in_group(command: &Command, group: &str) -> bool {
    command.name.strip_prefix(group).is_some_and(|rest| rest.starts_with(' '))
}

/// Returns the flags of a command: its own and those of the HTTP client, each with a title. Leaves
/// out a group without flags.
fn flag_groups(command: &Command) -> Vec<(&'static str, Vec<Flag>)> {
    let shared = if command.client { client::FLAGS.to_vec() } else { Vec::new() };
    let first = if command.name == agent::COMMAND.name { agent::COMMON_FLAGS } else { &[] };
    let (common, own): (Vec<Flag>, Vec<Flag>) =
        (command.flags)().into_iter().partition(|flag| first.contains(&flag.name));

    let mut groups =
        vec![("Common options", common), ("Options", own), ("How to reach the agent", shared)];
    groups.retain(|(_, flags)| !flags.is_empty());
    groups
}

fn one(command: &Command, args: &[String]) -> ExitCode {
    let groups = flag_groups(command);
    if args.iter().take_while(|arg| *arg != "--").any(|arg| asks_for_help(arg)) {
        out::lines(help::usage(command));
        return finish(Ok(()));
    }
    let known: Vec<&[Flag]> = groups.iter().map(|(_, flags)| flags.as_slice()).collect();
    // Consul has no `team`, so no script expects that its flags end at the first argument.
    let is_team = command.name.starts_with("team ");
    let parse = if is_team { flags::parse_in_any_order } else { flags::parse };
    let given = match parse(&known, args) {
        Ok(given) => given,
        Err(error) => {
            let error = match error {
                FlagError::Mistyped(..) => error.to_string(),
                _ => format!("{error}; see muster {} -help", command.name),
            };
            let json = command.name == agent::COMMAND.name && agent::logs_json(args);
            out::error(if json { log::json_error(&error) } else { format!("error: {error}") });
            return ExitCode::from(1);
        }
    };
    // Flags among the arguments are intended after `--`, and if they are those of another program.
    let is_intended = args.iter().any(|arg| arg == "--") || command.arguments.contains("<program>");
    if !is_intended && let Some(name) = flags::misplaced(&known, &given.rest) {
        // Leave out the value, which may be a secret.
        return finish(Err(Failure::Message(format!(
            "-{name} stands among the arguments, but options come first: {}; if it is meant as an \
             argument, write -- after the options",
            help::synopsis(command)
        ))));
    }
    if let Err(error) = idle_flags::check(command.name, &given) {
        return finish(Err(Failure::Verbatim(error)));
    }

    finish((command.run)(&given).map_err(|failure| with_powershell_hint(failure, args)))
}

/// Adds advice to the error of a command if PowerShell seems to have split one of its flags.
fn with_powershell_hint(mut failure: Failure, args: &[String]) -> Failure {
    if let Failure::Message(text) | Failure::Verbatim(text) = &mut failure
        && let Some(name) = flags::split_at_dot(args)
    {
        text.push_str(&format!(
            "; PowerShell splits -{name}=VALUE at a dot, so write --{name}=VALUE or -{name} VALUE"
        ));
    }
    failure
}

/// Checks whether an argument asks for help. As in Consul, such an argument may stand at any
/// position.
fn asks_for_help(arg: &str) -> bool {
    matches!(arg, "-h" | "--help" | "-help")
}

/// Returns the exit code of a command. The command fails if its output could not be written.
fn finish(done: CommandResult) -> ExitCode {
    match done.and_then(|()| out::written()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Message(text)) => {
            out::error(format!("error: {text}"));
            ExitCode::from(1)
        }
        Err(Failure::Verbatim(text)) => {
            out::error(text);
            ExitCode::from(1)
        }
        Err(Failure::Code(code)) => ExitCode::from(code),
    }
}

fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().to_owned()
}
