//! Reads the arguments of the commands: names of files, and contents.

use std::path::Path;

use archives::{FileName, resembles_items};
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, Failure, input, out};
use model::row::AppFormatV1;

use super::NOT_CONFIRMED;
use crate::kv::value_argument;

/// Reads an argument of the form `app/name`, and the flag `-variant`.
pub(super) fn file_argument(given: &ParsedArgs, argument: &str) -> Result<FileName, Failure> {
    match argument.split_once('/') {
        Some((app, name)) if !app.is_empty() && !name.is_empty() => {
            let variant = given.get("variant").unwrap_or_default().to_owned();
            Ok(FileName { app: app.to_owned(), variant, name: name.to_owned() })
        }
        _ => Err(format!("\"{argument}\" names no file; write <app>/<name>").into()),
    }
}

/// Reads the only argument of a command, which names a file.
pub(super) fn only_file(given: &ParsedArgs) -> Result<FileName, Failure> {
    let [argument] = arguments(given, [FILE])?;
    file_argument(given, argument)
}

/// The name of the argument that names a file.
pub(super) const FILE: &str = "<app>/<name>";

/// A content that the user has given as an argument.
pub(super) struct ContentArgument {
    pub(super) bytes: Vec<u8>,
    /// The path from which it was read, if any.
    pub(super) path: Option<String>,
    /// Why it is probably not what the user has meant.
    doubt: Option<&'static str>,
    is_from_stdin: bool,
}

impl ContentArgument {
    /// Reads text, `@path`, or `-` for stdin.
    pub(super) fn read(argument: &str) -> Result<Self, Failure> {
        // A path is valid YAML, so no check of the format would notice this mistake.
        if argument != "-" && Path::new(argument).is_file() {
            return Err(format!("{argument} is a file; write @{argument} for its content").into());
        }
        let option = argument.trim_start_matches('-').split('=').next().unwrap_or_default();
        let is_word = option.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
        if argument.starts_with('-') && !option.is_empty() && is_word {
            return Err(
                format!("-{option} is no content; options come before the arguments").into()
            );
        }
        let path = argument.strip_prefix('@').map(str::to_owned);
        let bytes = value_argument(Some(argument))?;
        warn_of_latin1(path.as_deref().unwrap_or("the content"), &bytes);
        let doubt = if bytes.trim_ascii().is_empty() {
            Some("is empty")
        } else if resembles_items(&bytes) {
            Some("looks like an export of Apollo, which only appconfig import converts")
        } else if path.is_none() && looks_like_path(argument) {
            Some("looks like a path, but is taken as text; @path reads a file")
        } else {
            None
        };
        Ok(ContentArgument { bytes, path, doubt, is_from_stdin: argument == "-" })
    }

    /// Warns if the content is probably a mistake, and then asks on a terminal. `-force` skips both.
    pub(super) fn confirm_if_doubtful(&self, given: &ParsedArgs) -> CommandResult {
        let Some(doubt) = self.doubt.filter(|_| !given.is("force")) else { return Ok(()) };
        out::error(format!("warning: the content {doubt}"));
        let declines = match self.is_from_stdin {
            true => input::user_declines_after_input,
            false => input::user_declines,
        };
        if !given.is("yes") && declines("Use it anyway?") {
            return Err(NOT_CONFIRMED.into());
        }
        Ok(())
    }

    /// Returns the name under which the problems of this content are shown.
    pub(super) fn label(&self, file: &FileName) -> String {
        self.path.clone().unwrap_or_else(|| file.to_string())
    }
}

/// Warns of a text that clients could get with wrong letters, such as one in GBK.
pub(super) fn warn_of_latin1(label: &str, content: &[u8]) {
    if formats::is_taken_for_latin1(content) {
        out::error(format!(
            "warning: {label} is not UTF-8, and is taken for Latin-1; if it has another encoding, \
             such as GBK, convert it to UTF-8"
        ));
    }
}

/// Whether a text is one word with a folder, or with the extension of a configuration file.
fn looks_like_path(text: &str) -> bool {
    let has_extension = AppFormatV1::of_file_name(text) != AppFormatV1::Text
        || [".txt", ".conf", ".cfg", ".ini", ".env"].iter().any(|end| text.ends_with(end));
    text.chars().all(|c| c.is_alphanumeric() || "/\\._-~+".contains(c))
        && text.contains(char::is_alphabetic)
        && (has_extension || text.contains('/'))
}

/// Returns the arguments of a command. It needs those in `names`, and may have one further one.
pub(super) fn arguments_and_optional<'a, const N: usize>(
    given: &'a ParsedArgs,
    names: [&str; N],
) -> Result<([&'a str; N], Option<&'a str>), Failure> {
    let get = |position: usize| given.rest.get(position).map(String::as_str);
    if let Some(missing) = (0..N).find(|position| get(*position).is_none_or(str::is_empty)) {
        return Err(format!("the argument {} is missing", names[missing]).into());
    }
    if given.rest.len() > N + 1 {
        return Err(TOO_MANY.into());
    }
    Ok((std::array::from_fn(|position| get(position).unwrap_or_default()), get(N)))
}

/// Returns the arguments of a command, which must be those in `names`.
pub fn arguments<'a, const N: usize>(
    given: &'a ParsedArgs,
    names: [&str; N],
) -> Result<[&'a str; N], Failure> {
    match arguments_and_optional(given, names)? {
        (required, None) => Ok(required),
        (_, Some(_)) => Err(TOO_MANY.into()),
    }
}

const TOO_MANY: &str = "too many arguments; options come before the arguments";
