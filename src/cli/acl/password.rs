//! Reads passwords from a file or the terminal. They are never arguments, which other users of the
//! machine can see.

use std::io;

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

use super::{Failure, file_text};
use crate::console::flags::{Flag, Kind, ParsedArgs, flag};
use crate::console::{input, out};

pub(super) const FILE: Flag = flag(
    "password-file",
    Kind::Value,
    "File with the password. - for stdin. Default: ask for it on the terminal.",
);

/// The byte for Ctrl-C.
const INTERRUPT: u8 = 3;
/// Maximum length of a line that is typed on a terminal of Linux, in bytes.
const LINE_BYTES_MAX: usize = 4_096;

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
    let failed = |error: rustix::io::Errno| format!("cannot read from the terminal: {error}");
    let before = tcgetattr(io::stdin()).map_err(failed)?;
    let mut hidden = before.clone();
    // Ctrl-C ends the line instead of the process, so that the terminal is always restored.
    hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    hidden.special_codes[SpecialCodeIndex::VEOL] = INTERRUPT;
    tcsetattr(io::stdin(), OptionalActions::Now, &hidden).map_err(failed)?;
    out::error(question);
    let mut bytes = [0_u8; LINE_BYTES_MAX];
    let length = rustix::io::read(io::stdin(), &mut bytes);
    tcsetattr(io::stdin(), OptionalActions::Now, &before).map_err(failed)?;
    let line = bytes.get(..length.map_err(failed)?).and_then(|line| line.strip_suffix(b"\n"));
    let line = line.ok_or("no password was entered")?;
    String::from_utf8(line.to_vec()).map_err(|_| "the password is not valid UTF-8".into())
}
