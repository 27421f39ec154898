//! Reads files and the standard input, up to a limit. A wrong path can name a disk image, or a
//! device that never ends.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal as _, Read};
use std::path::Path;

use super::flags::{Flag, Kind, flag};
use super::out;

/// The flag of commands that ask before they do harm.
pub const YES: Flag = flag("yes", Kind::Bool, "Do not ask first. Only a terminal is ever asked.");

/// Maximum size in bytes of a file that a command reads into memory. This is more than the largest
/// value in base64, and more than any request that an agent accepts.
pub const BYTES_MAX: u64 = 16 << 20;

/// Number of bytes that are read of the answer to a question.
const ANSWER_BYTES_MAX: u64 = 64;

/// Reads all of `source`. Fails as soon as it has more than `bytes_max` bytes.
pub fn read(source: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let text = format!("it is too large: the limit is {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(bytes)
}

/// Like [`read`], for the file at `path`.
pub fn file(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<Vec<u8>> {
    read(File::open(path)?, bytes_max)
}

/// Fails if a path is written as `@path`, which only arguments that can also be a text need.
pub fn refuse_at_sign(argument: &str) -> Result<(), String> {
    match argument.strip_prefix('@').filter(|_| !Path::new(argument).exists()) {
        Some(path) => Err(format!("this argument is always a file; write {path} without @")),
        None => Ok(()),
    }
}

/// Reads the first `length` bytes of `source`, or fewer if it ends before.
pub fn beginning(source: impl Read, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(length as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Returns whether a person can see a question and answer it.
pub fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks a question on the terminal, and returns whether the answer is anything other than yes.
/// Without a terminal it asks nothing and returns false, so that scripts never wait.
pub fn user_declines(question: &str) -> bool {
    is_interactive() && is_declined(question, io::stdin().lock())
}

/// Like [`user_declines`], for a command that has read its data from the standard input.
pub fn user_declines_after_input(question: &str) -> bool {
    io::stderr().is_terminal()
        && rt::os::open_keyboard().is_ok_and(|keys| is_declined(question, BufReader::new(keys)))
}

fn is_declined(question: &str, keys: impl BufRead) -> bool {
    out::error(format!("{question} [y/N]"));
    let mut answer = String::new();
    let read = keys.take(ANSWER_BYTES_MAX).read_line(&mut answer);
    read.is_err() || !matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_input_is_refused_at_the_limit() {
        assert_eq!(read(&b"abc"[..], 3).expect("it fits"), b"abc");
        let error = read(io::repeat(0), 3).expect_err("endless");
        assert_eq!(error.to_string(), "it is too large: the limit is 3 bytes");
    }
}
