//! `completion`: completes commands and flags in a shell.
//!
//! The shell runs this program at each press of the tab key, with the line in the environment
//! variable `COMP_LINE`. The program answers from its table of commands, so the completion always
//! fits the installed release. Bash supports this with `complete -C`, which Consul uses too. So a
//! line that Consul has added to `.bashrc` also works if `consul` is a link to this program.

mod install;

use cmdline::flags::{Kind, ParsedArgs};
use cmdline::{Command, CommandResult, out};

use crate::commands::{first_line, flag_groups};

pub(in crate::commands) use install::{install, uninstall};

pub(crate) const COMMAND: Command = Command {
    name: "completion",
    summary: "Prints a script that completes commands and flags in a shell.
The script runs muster to find the words, so it stays valid after an upgrade. To add the script to the
configuration files of your shells, run muster -autocomplete-install; -autocomplete-uninstall removes
it again.

    eval \"$(muster completion bash)\"
    muster completion fish | source",
    arguments: "<bash | zsh | fish>",
    flags: Vec::new,
    client: false,
    run,
};

const BASH: &str = "complete -o default -C muster muster\n";

/// The last lines serve both ways to load the script: as a function in `fpath`, and with `eval`.
const ZSH: &str = r#"#compdef muster
_muster() {
    local -a found
    found=("${(@f)$(COMP_LINE="${(j: :)words[1,CURRENT]}" COMP_SHELL=zsh muster)}")
    if [[ -n "${found[*]}" ]]; then
        _describe muster found
    else
        _files
    fi
}
if [[ "${funcstack[1]}" == _muster ]]; then
    _muster "$@"
else
    (( $+functions[compdef] )) || { autoload -Uz compinit && compinit }
    compdef _muster muster
fi
"#;

const FISH: &str = r#"function __muster_complete
    set -lx COMP_LINE (commandline -cp)
    set -lx COMP_SHELL fish
    set -l found (muster)
    if set -q found[1]
        printf '%s\n' $found
    else
        __fish_complete_path (commandline -ct)
    end
end
complete -c muster -f -a '(__muster_complete)'
"#;

fn run(given: &ParsedArgs) -> CommandResult {
    let script = match given.rest.as_slice() {
        [shell] if shell == "bash" => BASH,
        [shell] if shell == "zsh" => ZSH,
        [shell] if shell == "fish" => FISH,
        _ => return Err("name one shell: bash, zsh or fish".into()),
    };
    out::raw(script.as_bytes());
    Ok(())
}

/// The line that a shell wants to have completed.
pub(crate) struct CommandLine {
    text: String,
    shell: String,
}

impl CommandLine {
    /// Returns the line from the environment; `None` if this is an ordinary call.
    #[expect(clippy::disallowed_methods, reason = "shells pass the line in the environment")]
    pub(crate) fn from_environment() -> Option<Self> {
        let mut text = std::env::var("COMP_LINE").ok()?;
        let cursor = std::env::var("COMP_POINT").ok().and_then(|text| text.parse().ok());
        if let Some(cursor) = cursor.filter(|cursor| text.is_char_boundary(*cursor)) {
            text.truncate(cursor);
        }
        Some(Self { text, shell: std::env::var("COMP_SHELL").unwrap_or_default() })
    }

    /// Prints the completions of the last word, one per line, in the format of the shell.
    pub(crate) fn answer(&self, commands: &[Command]) -> CommandResult {
        // The first word is the name of this program.
        let mut words: Vec<&str> = self.text.split_whitespace().skip(1).collect();
        if self.text.ends_with(char::is_whitespace) {
            words.push("");
        }
        for Candidate { word, help } in candidates(commands, &words) {
            out::line(match self.shell.as_str() {
                "fish" => format!("{word}\t{help}"),
                "zsh" => format!("{word}:{}", help.replace(':', "\\:")),
                _ => word,
            });
        }
        Ok(())
    }
}

/// A completion of a word.
#[derive(Debug, PartialEq, Eq)]
struct Candidate {
    word: String,
    /// One line about the word.
    help: String,
}

/// Returns the completions of the last word. If there are none, the shell completes file names.
fn candidates(commands: &[Command], words: &[&str]) -> Vec<Candidate> {
    let Some((last, before)) = words.split_last() else { return Vec::new() };
    // The arguments of `help` are the names of commands.
    let before = before.strip_prefix(&["help"]).unwrap_or(before);
    let names: Vec<&str> =
        before.iter().copied().take_while(|word| !word.starts_with('-')).collect();
    let named = (1..=names.len()).rev().find_map(|count| {
        let name = names[..count].join(" ");
        Some((commands.iter().find(|command| command.name == name)?, &before[count..]))
    });
    let mut found = Vec::new();
    if let Some((command, after)) = named {
        found = flags(command, after, last);
        // A command may have subcommands too, but they come before any flag or argument.
        if !after.is_empty() {
            return found;
        }
    }
    let group = names.iter().map(|name| format!("{name} ")).collect::<String>();
    for command in commands {
        let Some(rest) = command.name.strip_prefix(&group) else { continue };
        let (word, is_group) = match rest.split_once(' ') {
            Some((word, _)) => (word, true),
            None => (rest, false),
        };
        if !word.starts_with(last) || found.last().is_some_and(|other| other.word == word) {
            continue;
        }
        let help = match is_group {
            true => format!("see muster {group}{word} -help"),
            false => first_line(command.summary),
        };
        found.push(Candidate { word: word.to_owned(), help });
    }
    found
}

/// Returns the flags that complete the last word. `before` contains the words between the command
/// and the last word.
fn flags(command: &Command, before: &[&str], last: &str) -> Vec<Candidate> {
    let groups = flag_groups(command);
    let all = || groups.iter().flat_map(|(_, flags)| flags);
    let takes_value = |word: &&str| {
        let name = word.trim_start_matches('-');
        word.starts_with('-') && all().any(|flag| flag.name == name && flag.kind != Kind::Bool)
    };
    // If the command takes arguments, offer flags only for a word that begins with a hyphen.
    let wanted = last.starts_with('-') || (last.is_empty() && command.arguments.is_empty());
    if !wanted || before.last().is_some_and(takes_value) || before.contains(&"--") {
        return Vec::new();
    }
    let start = last.trim_start_matches('-');
    let found = all().filter(|flag| flag.name.starts_with(start));
    let found =
        found.map(|flag| Candidate { word: format!("-{}", flag.name), help: flag.help.to_owned() });
    found.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed(line: &str) -> Vec<String> {
        let words: Vec<&str> = line.split(' ').collect();
        let found = candidates(&crate::commands::commands(), &words);
        found.into_iter().map(|found| found.word).collect()
    }

    #[test]
    fn commands_and_flags_are_completed() {
        for (line, wanted) in [
            ("memb", &["members"][..]),
            (
                "kv ",
                &[
                    "delete", "diff", "export", "get", "history", "import", "put", "queue",
                    "rollback",
                ],
            ),
            ("kv ge", &["get"]),
            ("help kv ge", &["get"]),
            ("operator raft l", &["list-peers"]),
            ("kv get -rec", &["-recurse"]),
            ("kv get --rec", &["-recurse"]),
            ("kv get -recurse -http-a", &["-http-addr"]),
            ("kv get -http-addr -rec", &[]),
            ("kv get -http-addr=x -rec", &["-recurse"]),
            ("kv get ", &[]),
            ("kv get a", &[]),
            ("lock a -- prog -", &[]),
            ("bogus ", &[]),
            ("-", &[]),
        ] {
            assert_eq!(completed(line), wanted, "{line}");
        }
        assert!(completed("").contains(&"agent".to_owned()));
        assert!(completed("info ").contains(&"-token".to_owned()), "it takes no arguments");
    }

    #[test]
    fn every_command_is_found_word_by_word() {
        let commands = crate::commands::commands();
        for command in &commands {
            let words: Vec<&str> = command.name.split(' ').collect();
            for count in 1..=words.len() {
                let found = candidates(&commands, &words[..count]);
                let wanted = words[count - 1];
                assert!(found.iter().any(|found| found.word == wanted), "{}", command.name);
            }
        }
    }
}
