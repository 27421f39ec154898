//! Reads passwords from a file or the terminal. They are never arguments, which other users of the
//! machine can see.

use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{input, out};

use super::{Failure, file_text};

pub(super) const FILE: Flag = flag(
    "password-file",
    Kind::Value,
    "File with the password. - for stdin. Default: ask for it on the terminal.",
);

/// Returns the password from `-password-file`, or else asks for it. A new one must be typed twice.
pub(super) fn read(given: &ParsedArgs, is_new: bool) -> Result<String, Failure> {
    read_from(given, FILE.name, "Password:", is_new)
}

/// Like [`read`], for the file that `flag` names, and with this question.
pub(super) fn read_from(
    given: &ParsedArgs,
    flag: &str,
    question: &str,
    is_new: bool,
) -> Result<String, Failure> {
    let password = match given.get(flag) {
        Some(file) => only_line(&file_text(file)?)?.to_owned(),
        None if !input::is_interactive() => {
            return Err(format!("there is no terminal to ask for the password: use -{flag}").into());
        }
        None => {
            let password = ask(question)?;
            if is_new && ask("Repeat the password:")? != password {
                return Err("the passwords differ".into());
            }
            password
        }
    };
    if password.is_empty() { Err("the password is empty".into()) } else { Ok(password) }
}

/// Returns the first line of a file with its spaces. Only blank lines may follow.
fn only_line(text: &str) -> Result<&str, Failure> {
    let (first, rest) = text.split_once(['\r', '\n']).unwrap_or((text, ""));
    if rest.trim().is_empty() {
        Ok(first)
    } else {
        Err("the password has more than one line".into())
    }
}

/// Reads a line from the terminal without showing it.
fn ask(question: &str) -> Result<String, Failure> {
    let line = rt::os::read_hidden_line(|| out::error(question))
        .map_err(|error| format!("cannot read from the terminal: {error}"))?;
    let line = line.ok_or("no password was entered")?;
    String::from_utf8(line).map_err(|_| "the password is not valid UTF-8".into())
}
