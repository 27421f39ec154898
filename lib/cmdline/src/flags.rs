//! Flags in Go's syntax: `-name value`, `-name=value`, `--name`. Parsing stops at `--` or at the
//! first argument that is not a flag.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use model::text::duration::GoDuration;
use model::text::suggest;

/// A flag that a command accepts.
#[derive(Debug, Clone, Copy)]
pub struct Flag {
    /// Name without the leading hyphen.
    pub name: &'static str,
    /// The values that the flag takes.
    pub kind: Kind,
    /// Description for `-help`, one line.
    pub help: &'static str,
}

/// Kind of value that a flag takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// `-name`, or `-name=true` / `-name=false`.
    Bool,
    /// One value. If the flag is repeated, the last value counts, except that a repeated datacenter is
    /// an error.
    Value,
    /// May be repeated. All values are kept.
    List,
}

impl Kind {
    /// Describes the value of a flag in help texts.
    pub fn value(self) -> &'static str {
        match self {
            Kind::Bool => "",
            Kind::Value => "=<value>",
            Kind::List => "=<value> (may be repeated)",
        }
    }
}

/// Parsed command line.
#[derive(Debug, Clone, Default)]
pub struct ParsedArgs {
    values: BTreeMap<&'static str, Vec<String>>,
    /// Arguments after the flags.
    pub rest: Vec<String>,
}

/// Short constructor for the tables of flags.
pub const fn flag(name: &'static str, kind: Kind, help: &'static str) -> Flag {
    Flag { name, kind, help }
}

/// Pairs of names for the same thing that are too different for [`suggest::nearest`].
const SYNONYMS: [(&str, &str); 5] = [
    ("dc", "datacenter"),
    ("datacenter", "dc"),
    ("ns", "namespace"),
    ("addr", "http-addr"),
    ("address", "http-addr"),
];

/// Flags that must not be repeated. A user who names two datacenters expects an effect in both.
const ONLY_ONCE: [&str; 3] = ["datacenter", "datacenters", "from-datacenter"];

/// A command line that cannot be parsed. The texts have the wording of Go's `flag` package.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FlagError {
    /// An argument begins with hyphens, but has no name.
    #[error("bad flag syntax: {0}")]
    Syntax(String),
    /// The command has no such flag.
    #[error("flag provided but not defined: -{0}")]
    Unknown(String),
    /// The command has no such flag, but the second one is similar.
    #[error("flag provided but not defined: -{0}; did you mean -{1}?")]
    Mistyped(String, String),
    /// The flag with this name has a value that is not true or false.
    #[error("invalid boolean value \"{1}\" for -{0}: use true or false")]
    NotBoolean(&'static str, String),
    /// The flag is the last argument, but needs a value.
    #[error("flag needs an argument: -{0}")]
    MissingValue(&'static str),
    /// The flag is given several times, and all but one of its values would be ignored.
    #[error("flag may be given only once: -{0}")]
    Repeated(&'static str),
}

impl From<FlagError> for String {
    fn from(error: FlagError) -> Self {
        error.to_string()
    }
}

/// Parses flags and arguments.
pub fn parse(known: &[&[Flag]], args: &[String]) -> Result<ParsedArgs, FlagError> {
    let mut given = ParsedArgs::default();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let Some(body) = arg.strip_prefix('-').filter(|body| !body.is_empty()) else {
            given.rest.push(arg.clone());
            break;
        };
        if body == "-" {
            break;
        }
        let body = body.strip_prefix('-').unwrap_or(body);
        let (name, inline) = match body.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (body, None),
        };
        if name.is_empty() || name.starts_with('-') {
            return Err(FlagError::Syntax(arg.clone()));
        }
        let Some(flag) = known.iter().copied().flatten().find(|flag| flag.name == name) else {
            let names = known.iter().copied().flatten().map(|flag| flag.name);
            let synonym = names.clone().find(|known| SYNONYMS.contains(&(name, *known)));
            return Err(match synonym.or_else(|| suggest::nearest(name, names)) {
                Some(meant) => FlagError::Mistyped(name.to_owned(), meant.to_owned()),
                None => FlagError::Unknown(name.to_owned()),
            });
        };
        let value = match (flag.kind, inline) {
            (Kind::Bool, None) => "true".to_owned(),
            (Kind::Bool, Some(text)) => match parse_bool(&text) {
                Some(value) => value.to_string(),
                None => return Err(FlagError::NotBoolean(flag.name, text)),
            },
            (_, Some(text)) => text,
            (_, None) => match args.next() {
                Some(text) => text.clone(),
                None => return Err(FlagError::MissingValue(flag.name)),
            },
        };
        let values = given.values.entry(flag.name).or_default();
        if !values.is_empty() && ONLY_ONCE.contains(&flag.name) {
            return Err(FlagError::Repeated(flag.name));
        }
        if flag.kind != Kind::List {
            values.clear();
        }
        values.push(value);
    }
    given.rest.extend(args.cloned());
    Ok(given)
}

/// Like [`parse`], but flags may also follow the arguments.
pub fn parse_in_any_order(known: &[&[Flag]], args: &[String]) -> Result<ParsedArgs, FlagError> {
    let (mut args, mut rest) = (args.to_vec(), Vec::new());
    loop {
        let given = parse(known, &args)?;
        if given.rest.is_empty() {
            return Ok(ParsedArgs { rest, ..given });
        }
        rest.push(args.remove(args.len() - given.rest.len()));
    }
}

/// Returns the name of the first argument that is spelled like a known flag. The user probably meant
/// the flag, and does not know that flags must come first.
pub fn misplaced(known: &[&[Flag]], arguments: &[String]) -> Option<&'static str> {
    arguments.iter().find_map(|argument| {
        let body = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-'))?;
        let name = body.split('=').next()?;
        known.iter().copied().flatten().map(|flag| flag.name).find(|known| *known == name)
    })
}

/// Returns the name of a flag that PowerShell seems to have split. It passes `-bind=127.0.0.1` as
/// `-bind=127` and `.0.0.1`, but leaves a word with two hyphens whole.
pub fn split_at_dot(args: &[String]) -> Option<&str> {
    args.iter().zip(args.iter().skip(1)).find_map(|(first, next)| {
        let (name, value) = first.strip_prefix('-')?.split_once('=')?;
        let rest = next.strip_prefix('.')?;

        // After a value, `./file` or `..` is more likely an argument.
        let continues = value.is_empty() || rest.starts_with(char::is_alphanumeric);
        (continues && !name.starts_with('-') && !first.contains('.')).then_some(name)
    })
}

/// Returns the error for `text` as the value of the flag `name`.
pub fn invalid(text: &str, name: &str, why: &str) -> String {
    format!("invalid value \"{text}\" for flag -{name}: {why}")
}

/// Parses a boolean in any of Go's spellings.
pub fn parse_bool(text: &str) -> Option<bool> {
    model::text::strconv::parse_bool(text).ok()
}

impl ParsedArgs {
    /// Returns the same command line with another value for a flag.
    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let mut changed = self.clone();
        changed.values.insert(name, vec![value.to_owned()]);
        changed
    }

    /// Returns the value of a flag, or `None` if the flag was not given.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name)?.last().map(String::as_str)
    }

    /// Whether a boolean flag is on.
    pub fn is(&self, name: &str) -> bool {
        self.get(name) == Some("true")
    }

    /// All values of a list flag, in order.
    pub fn list(&self, name: &str) -> &[String] {
        self.values.get(name).map_or(&[], Vec::as_slice)
    }

    /// Returns the value of a numeric flag. The error names the flag.
    pub fn number(&self, name: &str) -> Result<Option<u64>, String> {
        let parse =
            |text: &str| text.parse().map_err(|_| invalid(text, name, "not a whole number"));
        self.get(name).map(parse).transpose()
    }

    /// Returns the value of a flag that takes a duration in Go's syntax. A negative duration counts
    /// as 0.
    pub fn duration(&self, name: &str) -> Result<Option<Duration>, String> {
        let parse = |text| {
            let parsed = GoDuration::parse(text).map(GoDuration::to_std);
            parsed.map_err(|error| invalid(text, name, &error.to_string()))
        };
        self.get(name).map(parse).transpose()
    }
}

/// Returns the help text of a command: usage line, description and flags.
pub fn usage(line: &str, text: &str, groups: &[(&str, Vec<Flag>)]) -> String {
    let mut out = format!("Usage: {line}\n\n");
    for line in text.lines() {
        let _ = writeln!(out, "{}", format!("  {line}").trim_end());
    }
    for (title, flags) in groups {
        let _ = write!(out, "\n{title}\n");
        for flag in flags {
            let _ = write!(out, "\n  -{}{}\n     {}\n", flag.name, flag.kind.value(), flag.help);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLAGS: &[Flag] = &[
        flag("dev", Kind::Bool, ""),
        flag("node", Kind::Value, ""),
        flag("retry-join", Kind::List, ""),
    ];

    fn given(args: &[&str]) -> Result<ParsedArgs, String> {
        Ok(parse(&[FLAGS], &args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<_>>())?)
    }

    #[test]
    fn all_notations_of_flags_are_accepted() {
        let given = given(&[
            "-dev",
            "--node",
            "n1",
            "-retry-join=a",
            "-retry-join",
            "b",
            "x",
            "-dev=false",
        ])
        .expect("valid");
        assert!(given.is("dev"));
        assert_eq!(given.get("node"), Some("n1"));
        assert_eq!(given.list("retry-join"), ["a", "b"]);
        assert_eq!(given.rest, ["x", "-dev=false"]);
    }

    #[test]
    fn only_known_flags_count_as_misplaced() {
        for (argument, wanted) in [
            ("-node=x", Some("node")),
            ("--dev", Some("dev")),
            ("node", None),
            ("-5", None),
            ("-", None),
            ("-nodes", None),
        ] {
            assert_eq!(misplaced(&[FLAGS], &["key".to_owned(), argument.to_owned()]), wanted);
        }
    }

    #[test]
    fn flags_that_powershell_has_split_are_recognized() {
        for (args, wanted) in [
            (["-bind=127", ".0.0.1"], Some("bind")),
            (["-data-dir=", ".\\data"], Some("data-dir")),
            (["--bind=127", ".0.0.1"], None),
            (["-http-addr=127.0.0.1", ".env"], None),
            (["-config-format=hcl", "./a"], None),
            (["-dev", ".a"], None),
        ] {
            assert_eq!(split_at_dot(&args.map(str::to_owned)), wanted, "{args:?}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (args, said) in [
            (&["-bogus"][..], "flag provided but not defined: -bogus"),
            (
                &["-retry_join=a"],
                "flag provided but not defined: -retry_join; did you mean -retry-join?",
            ),
            (&["-node"], "flag needs an argument: -node"),
            (&["-dev=maybe"], "invalid boolean value \"maybe\" for -dev: use true or false"),
            (&["-=x"], "bad flag syntax: -=x"),
        ] {
            assert_eq!(given(args).expect_err("a mistake"), said);
        }
    }
}
