//! A finding: its level, what is wrong, and what to do.

use std::fmt::Display;

use model::text::shell::quoted;
use serde_json::{Map, Value, json};

use super::topics::topic_of;

/// Maximum length of an argument in characters. Outputs of checks and errors of templates can be
/// much longer.
const ARGUMENT_CHARS_MAX: usize = 400;

/// How bad a finding is, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FindingLevel {
    Fine,
    /// Something could not be checked.
    Unknown,
    Warning,
    Failure,
}

impl FindingLevel {
    fn word(self) -> &'static str {
        match self {
            Self::Fine => "ok",
            Self::Unknown => "unknown",
            Self::Warning => "warning",
            Self::Failure => "failure",
        }
    }
}

/// What all findings with one code share. In the texts, `{name}` stands for an argument. Between
/// backticks, it is part of a command, and is quoted for a shell.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FindingKind {
    pub(super) code: &'static str,
    pub(super) level: FindingLevel,
    pub(super) subject: &'static str,
    pub(super) message: &'static str,
    pub(super) advice: &'static str,
}

/// One result of a diagnosis.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(super) kind: &'static FindingKind,
    arguments: Vec<FindingArgument>,
}

#[derive(Debug, PartialEq, Eq)]
struct FindingArgument {
    name: &'static str,
    /// The value in a sentence.
    text: String,
    /// The value in a command. It is never shortened, because it would then name something else.
    words: String,
}

impl FindingKind {
    /// Returns a finding of this kind without arguments.
    pub(super) fn found(&'static self) -> Finding {
        Finding { kind: self, arguments: Vec::new() }
    }

    /// Returns a finding of this kind with its first argument.
    pub(super) fn with(&'static self, name: &'static str, value: impl Display) -> Finding {
        self.found().with(name, value)
    }
}

impl Finding {
    /// Adds an argument. Sentences have it as one line of limited length.
    pub(super) fn with(mut self, name: &'static str, value: impl Display) -> Self {
        let value = value.to_string();
        let mut text = value.split_whitespace().collect::<Vec<_>>().join(" ");
        if let Some((end, _)) = text.char_indices().nth(ARGUMENT_CHARS_MAX) {
            text.replace_range(end.., "…");
        }

        self.arguments.push(FindingArgument { name, text, words: quoted(&value) });
        self
    }

    /// Adds an argument that stands for several flags of a command, each with its value.
    pub(super) fn with_flags(mut self, name: &'static str, flags: &[(&str, &str)]) -> Self {
        let flags = flags.iter().map(|(flag, value)| format!("-{flag}={}", quoted(value)));
        let words = flags.collect::<Vec<_>>().join(" ");

        self.arguments.push(FindingArgument { name, text: words.clone(), words });
        self
    }

    /// Returns the code and the level of a warning or a failure.
    pub(crate) fn alarm(&self) -> Option<(&'static str, &'static str)> {
        (self.kind.level >= FindingLevel::Warning).then(|| (self.kind.code, self.kind.level.word()))
    }

    pub(super) fn is_failure(&self) -> bool {
        self.kind.level == FindingLevel::Failure
    }

    /// Inserts the arguments into a text. Braces in their values stay as they are.
    fn filled(&self, text: &str) -> String {
        let mut parts = text.split('{');
        let mut before = parts.next().unwrap_or_default();
        let mut filled = before.to_owned();
        let mut is_in_command = false;

        for part in parts {
            is_in_command ^= before.matches('`').count() % 2 == 1;
            let (name, rest) = part.split_once('}').unwrap_or(("", part));
            let value = match self.arguments.iter().find(|argument| argument.name == name) {
                Some(argument) if is_in_command => &argument.words,
                Some(argument) => &argument.text,
                None => "?",
            };
            filled.extend([value, rest]);
            before = rest;
        }
        filled
    }

    fn json(&self) -> Value {
        let argument = |it: &FindingArgument| (it.name.to_owned(), json!(it.text));
        json!({
            "Level": self.kind.level.word(),
            "Subject": self.kind.subject,
            "Code": self.kind.code,
            "Message": self.filled(self.kind.message),
            "Advice": self.filled(self.kind.advice),
            "Manual": topic_of(self.kind.code, self.kind.subject),
            "Arguments": self.arguments.iter().map(argument).collect::<Map<_, _>>(),
        })
    }
}

/// Returns the response with these findings, the worst first.
pub(crate) fn report(mut findings: Vec<Finding>) -> Value {
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.kind.level));
    let worst = findings.first().map_or(FindingLevel::Unknown, |finding| finding.kind.level);
    json!({"Level": worst.word(), "Findings": findings.iter().map(Finding::json).collect::<Value>()})
}

/// Joins names with commas.
pub(super) fn listed(names: impl IntoIterator<Item: AsRef<str>>) -> String {
    names.into_iter().map(|name| name.as_ref().to_owned()).collect::<Vec<_>>().join(", ")
}
