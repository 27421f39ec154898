//! `man`: writes manual pages, from the same texts as `-help`.

use std::fmt::Write as _;
use std::path::Path;

use cmdline::flags::{Flag, ParsedArgs};
use cmdline::{Command, CommandResult, out};
use model::MUSTER_VERSION;

use crate::commands::{commands, first_line, flag_groups};

pub(crate) const COMMAND: Command = Command {
    name: "man",
    summary: "Writes the manual pages of all commands to a directory.
They have the same texts as -help. Existing pages are replaced.

    muster man /usr/local/share/man/man1
    man muster-kv-get",
    arguments: "<directory>",
    flags: Vec::new,
    client: false,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    let [directory] = given.rest.as_slice() else {
        return Err("name one directory for the pages".into());
    };
    let directory = Path::new(directory);
    std::fs::create_dir_all(directory)
        .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
    let commands = commands();
    let mut pages = vec![("muster".to_owned(), overview(&commands))];
    pages.extend(commands.iter().map(|command| (page_name(command), page(command))));
    for (name, text) in &pages {
        let path = directory.join(format!("{name}.1"));
        std::fs::write(&path, text)
            .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    out::line(format!("Wrote {} pages to {}", pages.len(), directory.display()));
    Ok(())
}

/// Name of a command's page, such as `muster-kv-get`.
fn page_name(command: &Command) -> String {
    format!("muster-{}", command.name.replace(' ', "-"))
}

/// Returns the beginning of a page, up to and including the section `NAME`.
fn head(name: &str, summary: &str) -> String {
    format!(
        ".TH {} 1 \"\" \"Muster {MUSTER_VERSION}\" \"Muster\"\n.SH NAME\n{} \\- {}\n",
        escape(&name.to_uppercase()),
        escape(name),
        escape(summary.trim_end_matches('.')),
    )
}

/// Returns the page about the program, with a list of all commands.
fn overview(commands: &[Command]) -> String {
    let mut page = head("muster", "a service registry with the interface of Consul");
    page.push_str(
        ".SH SYNOPSIS\n.B muster\n.I command\n[options] [arguments]\n.SH COMMANDS\n\
         Each command has a page of its own.\n",
    );
    for command in commands {
        let (name, summary) = (escape(&page_name(command)), first_line(command.summary));
        let _ = writeln!(page, ".TP\n.BR {name} (1)\n{}", escape(&summary));
    }
    page.push_str(".SH SEE ALSO\n.B muster docs\nshows the manual.\n");
    page
}

/// Returns the page of a command.
fn page(command: &Command) -> String {
    let mut page = head(&page_name(command), &first_line(command.summary));
    let _ = writeln!(page, ".SH SYNOPSIS\n.B muster {}\n[options]", escape(command.name));
    if !command.arguments.is_empty() {
        let _ = writeln!(page, "{}", escape(command.arguments));
    }
    page.push_str(".SH DESCRIPTION\n");
    describe(&mut page, command.summary);
    for (title, flags) in flag_groups(command) {
        let _ = writeln!(page, ".SH {}", escape(&title.to_uppercase()));
        flags.iter().for_each(|flag| describe_flag(&mut page, flag));
    }
    page.push_str(".SH SEE ALSO\n.BR muster (1)\n");
    page
}

/// Writes a description. Chooses new line breaks for each paragraph, except for indented ones, such
/// as examples.
fn describe(page: &mut String, text: &str) {
    const INDENT: &str = "    ";
    for (i, paragraph) in text.split("\n\n").enumerate() {
        if i > 0 {
            page.push_str(".PP\n");
        }
        let is_example = paragraph.starts_with(INDENT);
        page.push_str(if is_example { ".RS 4\n.nf\n" } else { "" });
        for line in paragraph.lines() {
            let _ = writeln!(page, "{}", escape(line.strip_prefix(INDENT).unwrap_or(line)));
        }
        page.push_str(if is_example { ".fi\n.RE\n" } else { "" });
    }
}

fn describe_flag(page: &mut String, flag: &Flag) {
    let (name, value) = (escape(flag.name), escape(flag.kind.value()));
    let _ = writeln!(page, ".TP\n.B \\-{name}{value}\n{}", escape(flag.help));
}

/// Escapes a line of text for the program that formats the page. That program would treat some
/// characters as commands, and replace others with similar ones.
fn escape(line: &str) -> String {
    let mut escaped = String::with_capacity(line.len() + 8);
    for (i, c) in line.chars().enumerate() {
        match c {
            '.' if i == 0 => escaped.push_str("\\&."),
            '\\' => escaped.push_str("\\e"),
            '-' => escaped.push_str("\\-"),
            '\'' => escaped.push_str("\\(aq"),
            '`' => escaped.push_str("\\(ga"),
            '^' => escaped.push_str("\\(ha"),
            '~' => escaped.push_str("\\(ti"),
            '…' => escaped.push_str("..."),
            c => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_page_with_all_its_flags() {
        let commands = commands();
        let overview = overview(&commands);
        for command in &commands {
            let text = page(command);
            assert!(
                text.starts_with(&format!(".TH {}", escape(&page_name(command).to_uppercase())))
            );
            for flag in flag_groups(command).iter().flat_map(|(_, flags)| flags) {
                assert!(text.contains(&format!("\n.B \\-{}", escape(flag.name))), "{text}");
            }
            // A line that begins with a dot is a command.
            for line in text.lines().filter(|line| line.starts_with(['.', '\''])) {
                let known = ["TH", "SH", "TP", "PP", "RS", "RE", "B", "BR", "nf", "fi"];
                let name = line[1..].split(' ').next().unwrap_or_default();
                assert!(known.contains(&name), "{}: {line}", command.name);
            }
            assert_eq!(text.matches(".nf").count(), text.matches(".fi").count());
            assert!(overview.contains(&format!(".BR {} (1)", escape(&page_name(command)))));
        }
    }

    #[test]
    fn examples_are_kept_as_they_are() {
        let mut text = String::new();
        describe(
            &mut text,
            "Does it.\nMore about it.\n\n    muster it 'a b'\n    muster it -x\n\nThe end.",
        );
        let wanted = "Does it.\nMore about it.\n.PP\n.RS 4\n.nf\nmuster it \\(aqa b\\(aq\nmuster it \
                      \\-x\n.fi\n.RE\n.PP\nThe end.\n";
        assert_eq!(text, wanted);
    }
}
