//! Text on a terminal: its width, colours, and a form without control characters.

use cmdline::escape;
use unicode_width::UnicodeWidthChar as _;

/// Marks the end of a text that was cut.
const CUT: char = '…';

/// Meaning of a text, shown by its colour. The colour repeats what the words say, so a terminal
/// without colours shows the same information.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum TextStyle {
    #[default]
    Plain,
    Good,
    Warning,
    Critical,
    /// Less important than the text around it.
    Faint,
    /// A title.
    Strong,
    /// The selected one of several words.
    Selected,
}

impl TextStyle {
    /// Returns the parameter of the terminal's SGR command (ECMA-48 §8.3.117).
    fn code(self) -> &'static str {
        match self {
            TextStyle::Plain => "0",
            TextStyle::Good => "32",
            TextStyle::Warning => "33",
            TextStyle::Critical => "31",
            TextStyle::Faint => "2",
            TextStyle::Strong => "1",
            TextStyle::Selected => "7",
        }
    }
}

/// Returns the text with escapes instead of characters that would control the terminal.
pub(super) fn clean(text: &str) -> String {
    escape::text(text).into_owned()
}

/// Returns the number of columns that a text needs.
pub(super) fn width(text: &str) -> usize {
    text.chars().map(|c| c.width().unwrap_or(0)).sum()
}

/// Returns the text, cut to this number of columns.
pub(super) fn fit(text: &str, columns: usize) -> String {
    if width(text) <= columns {
        return text.to_owned();
    }
    let mut left = columns.saturating_sub(1);
    let mut kept = String::new();
    for c in text.chars() {
        let width = c.width().unwrap_or(0);
        if width > left {
            break;
        }
        left -= width;
        kept.push(c);
    }
    if columns > 0 {
        kept.push(CUT);
    }
    kept
}

/// A line that is never wider than the terminal.
pub(super) struct ScreenLine {
    text: String,
    left: usize,
    colours: bool,
}

impl ScreenLine {
    pub(super) fn new(columns: usize, colours: bool) -> Self {
        Self { text: String::new(), left: columns, colours }
    }

    /// Appends a text. It must not contain control characters; see [`clean`].
    pub(super) fn add(mut self, text: &str, tone: TextStyle) -> Self {
        let text = fit(text, self.left);
        self.left -= width(&text);
        if self.colours && tone != TextStyle::Plain && !text.is_empty() {
            self.text.push_str(&format!("\x1b[{}m{text}\x1b[0m", tone.code()));
        } else {
            self.text.push_str(&text);
        }
        self
    }

    /// Appends a text that takes up exactly this number of columns. It is cut if it is too long. If
    /// it is shorter, spaces follow it, or precede it if `right` is set.
    pub(super) fn column(self, text: &str, columns: usize, right: bool, tone: TextStyle) -> Self {
        let text = fit(text, columns);
        let space = " ".repeat(columns - width(&text));
        match right {
            true => self.add(&space, TextStyle::Plain).add(&text, tone),
            false => self.add(&text, tone).add(&space, TextStyle::Plain),
        }
    }

    /// Returns the number of columns that are still free.
    pub(super) fn left(&self) -> usize {
        self.left
    }

    pub(super) fn finish(self) -> String {
        self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_characters_are_cut_at_the_right_column() {
        assert_eq!(width("数据库-1"), 8);
        for (columns, cut) in [(8, "数据库-1"), (7, "数据库…"), (6, "数据…"), (1, "…"), (0, "")]
        {
            assert_eq!(fit("数据库-1", columns), cut, "{columns}");
        }
    }

    #[test]
    fn lines_end_at_the_edge() {
        let line = |colours| ScreenLine::new(9, colours).column("数据", 5, true, TextStyle::Good);
        assert_eq!(line(false).add("abcdef", TextStyle::Plain).finish(), " 数据abc…");
        assert_eq!(line(true).finish(), " \x1b[32m数据\x1b[0m");
        assert_eq!(line(false).add("abcdef", TextStyle::Plain).left(), 0);
    }
}
