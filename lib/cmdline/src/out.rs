//! Output of commands: results on stdout, errors on stderr.
//!
//! Commands print without checking for errors. The first failed write is remembered. When the
//! command has ended, [`written`] turns the failure into the exit code. So no command can forget
//! the check.
//!
//! All text is escaped ([`escape`]), so a command can print any name as it is. A line break in a
//! text is escaped too: [`lines`] prints several lines. Only [`raw`] and [`Stdout`] change nothing.

use std::io::{self, Write};
use std::sync::OnceLock;

use unicode_width::UnicodeWidthStr as _;

use crate::{CommandResult, Failure, escape};

/// The error of the first failed write to stdout. After this error, nothing more is written.
static FAILED: OnceLock<io::Error> = OnceLock::new();

/// Standard output. Every write is flushed immediately.
pub struct Stdout;

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(error) = FAILED.get() {
            return Err(error.kind().into());
        }
        let mut stdout = io::stdout().lock();
        stdout.write_all(bytes).and_then(|()| stdout.flush()).map_err(|error| {
            let kind = error.kind();
            let _ = FAILED.set(error);
            kind.into()
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Exit code if the reader of stdout has closed the pipe, as `| head` does. A program killed by
/// SIGPIPE has the same exit code. The exit code is not 0, because the reader may have failed, for
/// example while it stored a backup.
const PIPE_CLOSED: u8 = 141;

/// Fails if a write to stdout has failed. The failure has no message if the reader has closed the
/// pipe. Commands with long output call this after each part, to stop early.
pub fn written() -> CommandResult {
    match FAILED.get() {
        None => Ok(()),
        Some(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(Failure::Code(PIPE_CLOSED)),
        Some(error) => Err(Failure::Message(format!("cannot write to standard output: {error}"))),
    }
}

/// Prints a text as one line to stdout.
pub fn line(text: impl AsRef<str>) {
    lines([text]);
}

/// Prints each text as one line to stdout.
pub fn lines(texts: impl IntoIterator<Item: AsRef<str>>) {
    raw(joined(texts).as_bytes());
}

/// Prints JSON to stdout, and ends its last line.
pub fn json(json: impl AsRef<[u8]>) {
    let json = String::from_utf8_lossy(json.as_ref());
    let end = if json.is_empty() || json.ends_with('\n') { "" } else { "\n" };
    raw(format!("{}{end}", escape::json(&json)).as_bytes());
}

/// Prints a value to stdout as indented JSON.
pub fn value(value: &serde_json::Value) {
    json(model::api::json::indented(value.to_string().as_bytes()));
}

/// Writes bytes to stdout unchanged. Only for values of keys, and for text that no user chooses.
pub fn raw(bytes: &[u8]) {
    // `Stdout` remembers the error in `FAILED`, so ignore it here.
    let _ = Stdout.write_all(bytes);
}

/// Like [`lines`], but ignores errors, because an agent must keep running when its terminal is
/// closed.
pub fn notice(texts: impl IntoIterator<Item: AsRef<str>>) {
    let _ = io::stdout().lock().write_all(joined(texts).as_bytes());
}

/// Prints a text as one line to stderr.
pub fn error(text: impl AsRef<str>) {
    errors([text]);
}

/// Prints each text as one line to stderr.
pub fn errors(texts: impl IntoIterator<Item: AsRef<str>>) {
    let _ = io::stderr().lock().write_all(joined(texts).as_bytes());
}

/// Removes the complete lines from text that arrives in parts, and returns them. A line that has
/// grown beyond `line_bytes_max` counts as complete.
pub fn take_lines(received: &mut Vec<u8>, line_bytes_max: usize) -> String {
    let end = match received.iter().rposition(|byte| *byte == b'\n') {
        Some(end) => end + 1,
        None if received.len() > line_bytes_max => received.len(),
        None => 0,
    };
    String::from_utf8_lossy(received.drain(..end).as_slice()).into_owned()
}

fn joined(texts: impl IntoIterator<Item: AsRef<str>>) -> String {
    let mut all = String::new();
    for text in texts {
        all.push_str(&escape::except_tabs(text.as_ref()));
        all.push('\n');
    }
    all
}

/// Prints a table whose first line has the titles of the columns.
pub fn print_table(titles: &[&str], mut rows: Vec<Vec<String>>) {
    rows.insert(0, titles.iter().map(|title| (*title).to_owned()).collect());
    lines(table(&rows));
}

/// Returns the lines of a table. Columns are left-aligned and two spaces apart; trailing spaces are
/// trimmed.
pub fn table(rows: &[Vec<String>]) -> Vec<String> {
    table_with_gap(rows, 2)
}

/// Like [`table`], with `gap` spaces between columns.
pub fn table_with_gap(rows: &[Vec<String>], gap: usize) -> Vec<String> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let mut widths = vec![0; columns];
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(escape::cell(cell).width());
        }
    }
    let line = |row: &Vec<String>| {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(&widths) {
            let cell = escape::cell(cell);
            line.push_str(&cell);
            line.extend(std::iter::repeat_n(' ', width + gap - cell.width()));
        }
        line.trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn columns_line_up_without_trailing_blanks() {
        let rows = [["Node", "Status"], ["a-long-name", "alive"], ["a  b\n", "left"]]
            .map(|row| row.map(str::to_owned).to_vec());
        let lines = ["Node         Status", "a-long-name  alive", r"a \u{20}b\n  left"];
        assert_eq!(super::table(&rows), lines);
    }

    #[test]
    fn wide_and_combining_characters_keep_the_columns() {
        let rows = [["订单.yml", "1"], ["e\u{301}.yml", "2"], ["order.yml", "3"]]
            .map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(super::table(&rows), ["订单.yml   1", "e\u{301}.yml      2", "order.yml  3"]);
    }
}
