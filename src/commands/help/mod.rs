//! `help`: describes the program, a group of commands such as `kv`, or one command.

#[cfg(test)]
mod reference;

use cmdline::flags::{self, ParsedArgs};
use cmdline::{Command, CommandResult, Failure, out};

use crate::commands::{commands, first_line, flag_groups, in_group, unknown};

pub(crate) const COMMAND: Command = Command {
    name: "help",
    summary: "Describes a group of commands, or one command with its options.

    muster help kv
    muster help kv put
    muster help all",
    arguments: "[<group> | <command> | all]",
    flags: Vec::new,
    client: false,
    run,
};

/// The commands and groups that the overview shows first, each with a short description.
const EVERYDAY: [(&str, &str); 10] = [
    ("agent", "Runs an agent or a server."),
    ("init", "Writes the files for a secure cluster, and renews them."),
    ("members", "Lists the members of the cluster."),
    ("services", "Registers and deregisters services."),
    ("catalog", "Lists services, their instances with their health, and nodes."),
    ("kv", "Reads, writes and deletes keys."),
    ("appconfig", "Publishes configuration files, with history and rollback."),
    ("watch", "Runs a program after each change."),
    ("lock", "Runs a program while holding a lock."),
    ("doctor", "Checks the cluster, or why a service gets no calls."),
];

/// All other commands and groups, by topic.
const TOPICS: [(&str, &[&str]); 6] = [
    ("Setting up", &["migrate", "sync", "namespace", "team", "validate", "reload", "xds"]),
    (
        "Applications",
        &["template", "session", "query", "traffic", "event", "exec", "config", "search"],
    ),
    ("Operations", &["join", "leave", "force-leave", "maint", "snapshot", "undo", "operator"]),
    ("Security", &["acl", "login", "logout", "tls", "keygen", "keyring", "connect", "intention"]),
    ("Diagnosis", &["top", "info", "monitor", "debug", "rtt", "containers"]),
    ("This program", &["docs", "help", "version", "completion", "man"]),
];

fn run(given: &ParsedArgs) -> CommandResult {
    out::lines(describe(&commands(), &given.rest).map_err(Failure::Verbatim)?);
    Ok(())
}

/// Returns the help for the group or command that `words` name.
fn describe(commands: &[Command], words: &[String]) -> Result<Vec<String>, String> {
    if words.is_empty() {
        return Ok(overview(commands));
    }
    if words == ["all"] {
        return Ok(all(commands));
    }
    // The name of one command can begin that of another, so the longest counts.
    let mut names = (1..=words.len()).rev().map(|count| words[..count].join(" "));
    let find = |name: String| commands.iter().find(|command| command.name == name);
    if let Some(command) = names.find_map(find) {
        return Ok(usage(command));
    }

    let mut prefix = String::new();
    for word in words {
        let name = format!("{prefix}{word}");
        if !commands.iter().any(|command| in_group(command, &name)) {
            return Err(unknown(commands, &prefix, word));
        }
        prefix = format!("{name} ");
    }
    Ok(group(commands, prefix.trim_end()))
}

/// Returns the help for the program, which fits on a terminal of 24 lines with 80 columns.
pub(crate) fn overview(commands: &[Command]) -> Vec<String> {
    let everyday = EVERYDAY.map(|(word, text)| vec![word.to_owned(), text.to_owned()]);
    let topics = TOPICS.map(|(title, words)| {
        let known = words.iter().copied().filter(|word| named(commands, word).next().is_some());
        vec![title.to_owned(), known.collect::<Vec<_>>().join(", ")]
    });
    let mut lines = vec![usage_of_group("")];
    lines.extend(block("Everyday commands", &everyday));
    lines.extend(block("More commands", &topics));
    lines.push(String::new());
    lines.push(
        "See also \"muster help kv\", \"muster help all\", and the manual: \"muster docs\"."
            .to_owned(),
    );
    lines
}

/// Returns the list of the commands in a group, such as `kv` or `acl token`.
pub(crate) fn group(commands: &[Command], name: &str) -> Vec<String> {
    let rows: Vec<Vec<String>> = named(commands, name).map(row).collect();
    let mut lines = vec![usage_of_group(&format!("{name} "))];
    lines.extend(block("Commands", &rows));
    lines.extend([String::new(), "Every command takes -help.".to_owned()]);
    lines
}

/// Returns the help for one command, with all its flags.
pub(crate) fn usage(command: &Command) -> Vec<String> {
    let text = flags::usage(&synopsis(command), command.summary, &flag_groups(command));
    text.split('\n').map(str::to_owned).collect()
}

/// Returns the line that shows how a command is called.
pub(crate) fn synopsis(command: &Command) -> String {
    format!("muster {} [options] {}", command.name, command.arguments).trim_end().to_owned()
}

/// Returns the list of all commands, by topic.
fn all(commands: &[Command]) -> Vec<String> {
    let mut lines = vec![usage_of_group("")];
    for (title, commands) in by_topic(commands) {
        lines.extend(block(title, &commands.into_iter().map(row).collect::<Vec<_>>()));
    }
    lines
}

/// Returns the title and the commands of each topic, the everyday commands first.
fn by_topic(commands: &[Command]) -> Vec<(&'static str, Vec<&Command>)> {
    let everyday = EVERYDAY.iter().flat_map(|(word, _)| named(commands, word));
    let mut topics = vec![("Everyday commands", everyday.collect::<Vec<_>>())];
    for (title, words) in TOPICS {
        topics.push((title, words.iter().flat_map(|word| named(commands, word)).collect()));
    }
    topics
}

/// Returns the command with this name, or the commands in the group with this name.
fn named<'a>(commands: &'a [Command], name: &str) -> impl Iterator<Item = &'a Command> {
    commands.iter().filter(move |command| command.name == name || in_group(command, name))
}

/// Returns the usage line of a group. `prefix` is empty or ends with a space.
fn usage_of_group(prefix: &str) -> String {
    format!("Usage: muster {prefix}<command> [options] [arguments]")
}

fn row(command: &Command) -> Vec<String> {
    vec![command.name.to_owned(), first_line(command.summary)]
}

/// Returns an empty line, a title and an indented table.
fn block(title: &str, rows: &[Vec<String>]) -> Vec<String> {
    let mut lines = vec![String::new(), format!("{title}:")];
    lines.extend(out::table(rows).iter().map(|row| format!("  {row}")));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(line: &str) -> Result<String, String> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        describe(&commands(), &words).map(|lines| lines.join("\n"))
    }

    #[test]
    fn every_command_belongs_to_one_topic() {
        let commands = commands();
        let topics = by_topic(&commands);
        for command in &commands {
            let listed = topics.iter().flat_map(|(_, listed)| listed);
            let count = listed.filter(|other| other.name == command.name).count();
            assert_eq!(count, 1, "name {} once in EVERYDAY or TOPICS", command.name);
        }
    }

    #[test]
    fn overview_fits_on_one_screen() {
        let lines = overview(&commands());
        assert!(lines.len() < 24 && lines.iter().all(|line| line.len() <= 80), "{lines:#?}");
    }

    #[test]
    fn help_shows_only_what_is_named() {
        for (line, shown, hidden) in [
            ("", "\n  kv  ", "kv get"),
            ("all", "\n  acl token list  ", "-token="),
            ("kv", "\n  kv get  ", "catalog"),
            ("acl token", "\n  acl token list  ", "acl policy"),
            ("kv get", "\n  -recurse\n", "kv put"),
            ("kv get web/limit", "\n  -recurse\n", "kv put"),
            ("migrate prepare", "\n  -final-ports\n", "-follow"),
        ] {
            let text = described(line).expect("known");
            assert!(text.contains(shown) && !text.contains(hidden), "{line}: {text}");
        }
    }

    #[test]
    fn similar_names_are_suggested_for_typing_errors_only() {
        for (line, advice) in [
            ("membres", "did you mean \"members\"?"),
            ("kvv", "did you mean \"kv\"?"),
            ("kv gte", "did you mean \"kv get\"?"),
            ("kv del", "did you mean \"kv delete\"?"),
            ("bogus", "see muster -help"),
        ] {
            assert_eq!(described(line), Err(format!("unknown command \"{line}\"; {advice}")));
        }
    }
}
