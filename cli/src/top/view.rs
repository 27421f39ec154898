//! The view that the user has chosen, and the keys that change it.

use super::tables::Tab;

/// Longest filter, in characters.
const FILTER_MAX: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyPress {
    Char(char),
    Enter,
    Escape,
    Backspace,
    Tab,
    BackTab,
    Up,
    Down,
    Left,
    Right,
    PageUp,
    PageDown,
    Home,
    End,
}

/// All keys with their effects, for the help.
pub(super) const HELP: &[(&str, &str)] = &[
    ("1 to 6", "show services, members, requests, sessions, changes or findings"),
    ("Tab, ← →", "show the next or the previous table"),
    ("↑ ↓, j k", "scroll by one row"),
    ("Page Up, Page Down", "scroll by one page"),
    ("Home, End, g G", "go to the first or the last row"),
    ("/", "show only rows that contain a text; Enter keeps it, Esc removes it"),
    ("s", "sort by the next column; after the last one, the most important rows are first"),
    ("r", "reverse the order of the sorted column"),
    ("?", "show or hide this help"),
    ("q, Ctrl-C", "quit"),
];

/// The selected table, with its order and the visible part.
#[derive(Debug, Default)]
pub(super) struct TableView {
    /// Position in [`Tab::ALL`].
    tab: usize,
    /// The column by which the table is sorted. `None`: the most important rows are first.
    pub(super) column: Option<usize>,
    pub(super) reverse: bool,
    pub(super) filter: String,
    /// Whether the user is typing the filter.
    pub(super) typing: bool,
    pub(super) help: bool,
    /// Number of rows above the first visible one.
    pub(super) above: usize,
}

/// Size of the table when a key is pressed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TableSize {
    /// Number of rows that fit on the screen.
    pub(super) visible: usize,
    /// Number of rows that match the filter.
    pub(super) rows: usize,
    pub(super) columns: usize,
}

impl TableView {
    pub(super) fn tab(&self) -> Tab {
        Tab::ALL.get(self.tab).copied().unwrap_or(Tab::Services)
    }

    /// Handles a key. Returns false if the command must end.
    pub(super) fn on_key(&mut self, key: KeyPress, extent: TableSize) -> bool {
        if self.typing {
            self.on_filter_key(key);
            return true;
        }
        if self.help {
            self.help = false;
            return key != KeyPress::Char('q');
        }
        let TableSize { visible, rows, columns } = extent;
        let last = rows.saturating_sub(visible);
        let tabs = Tab::ALL.len();
        match key {
            KeyPress::Char('q') => return false,
            KeyPress::Char('?' | 'h') => self.help = true,
            KeyPress::Char('/') => self.typing = true,
            KeyPress::Escape => self.set_filter(String::new()),
            KeyPress::Char('s') => {
                let next = self.column.map_or(0, |column| column + 1);
                self.column = Some(next).filter(|next| *next < columns);
                (self.reverse, self.above) = (false, 0);
            }
            KeyPress::Char('r') => (self.reverse, self.above) = (!self.reverse, 0),
            KeyPress::Char(digit @ '1'..='9') => {
                let tab = digit as usize - '1' as usize;
                if tab < tabs {
                    self.select(tab);
                }
            }
            KeyPress::Tab | KeyPress::Right => self.select((self.tab + 1) % tabs),
            KeyPress::BackTab | KeyPress::Left => self.select((self.tab + tabs - 1) % tabs),
            KeyPress::Up | KeyPress::Char('k') => self.above = self.above.saturating_sub(1),
            KeyPress::Down | KeyPress::Char('j') => self.above += 1,
            KeyPress::PageUp => self.above = self.above.saturating_sub(visible.max(1)),
            KeyPress::PageDown => self.above += visible.max(1),
            KeyPress::Home | KeyPress::Char('g') => self.above = 0,
            KeyPress::End | KeyPress::Char('G') => self.above = last,
            _ => {}
        }
        self.above = self.above.min(last);
        true
    }

    fn on_filter_key(&mut self, key: KeyPress) {
        match key {
            KeyPress::Enter => self.typing = false,
            KeyPress::Escape => {
                self.typing = false;
                self.set_filter(String::new());
            }
            KeyPress::Backspace => {
                let mut filter = self.filter.clone();
                filter.pop();
                self.set_filter(filter);
            }
            KeyPress::Char(c) if self.filter.chars().count() < FILTER_MAX => {
                self.set_filter(format!("{}{c}", self.filter));
            }
            _ => {}
        }
    }

    fn set_filter(&mut self, filter: String) {
        self.filter = filter;
        self.above = 0;
    }

    /// Selects a table. The filter remains, because the same name often occurs in several tables.
    fn select(&mut self, tab: usize) {
        (self.tab, self.column, self.reverse, self.above) = (tab, None, false, 0);
    }
}

/// Returns the keys that a terminal has sent as these bytes (XTerm Control Sequences, "PC-Style
/// Function Keys"). Ignores unknown sequences.
pub(super) fn keys(bytes: &[u8]) -> Vec<KeyPress> {
    let text = String::from_utf8_lossy(bytes);
    let mut rest = text.as_ref();
    let mut keys = Vec::new();
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        let key = match c {
            '\x1b' => match rest.strip_prefix(['[', 'O']) {
                Some(sequence) => {
                    let (key, after) = function_key(sequence);
                    rest = after;
                    key
                }
                None => Some(KeyPress::Escape),
            },
            '\r' | '\n' => Some(KeyPress::Enter),
            '\t' => Some(KeyPress::Tab),
            '\x7f' | '\x08' => Some(KeyPress::Backspace),
            char::REPLACEMENT_CHARACTER => None,
            c if c.is_control() => None,
            c => Some(KeyPress::Char(c)),
        };
        keys.extend(key);
    }
    keys
}

/// Returns the key of a control sequence, and what follows the sequence.
fn function_key(sequence: &str) -> (Option<KeyPress>, &str) {
    // A sequence ends with a character from @ to ~.
    let end = sequence.find(|c| matches!(c, '@'..='~'));
    let Some(end) = end else { return (None, "") };
    let (name, after) = sequence.split_at(end + 1);
    let key = match name {
        "A" => KeyPress::Up,
        "B" => KeyPress::Down,
        "C" => KeyPress::Right,
        "D" => KeyPress::Left,
        "H" | "1~" | "7~" => KeyPress::Home,
        "F" | "4~" | "8~" => KeyPress::End,
        "5~" => KeyPress::PageUp,
        "6~" => KeyPress::PageDown,
        "Z" => KeyPress::BackTab,
        _ => return (None, after),
    };
    (Some(key), after)
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXTENT: TableSize = TableSize { visible: 10, rows: 25, columns: 2 };

    fn pressed(view: &mut TableView, keys: &[KeyPress]) {
        assert!(keys.iter().all(|key| view.on_key(*key, EXTENT)), "{keys:?}");
    }

    #[test]
    fn bytes_of_a_terminal_are_keys() {
        let sent = "j\x1b[A\x1bOB\x1b[6~\x1b[1;5C\r\x7fé\x1b".as_bytes();
        let wanted = [
            KeyPress::Char('j'),
            KeyPress::Up,
            KeyPress::Down,
            KeyPress::PageDown,
            KeyPress::Enter,
            KeyPress::Backspace,
            KeyPress::Char('é'),
            KeyPress::Escape,
        ];
        assert_eq!(keys(sent), wanted);
        assert_eq!(keys(b"\x1b[\xff"), [], "an incomplete sequence");
    }

    #[test]
    fn scrolling_stops_at_both_ends() {
        let mut view = TableView::default();
        for (key, above) in [
            (KeyPress::Up, 0),
            (KeyPress::PageDown, 10),
            (KeyPress::PageDown, 15),
            (KeyPress::Down, 15),
            (KeyPress::Up, 14),
            (KeyPress::Home, 0),
            (KeyPress::End, 15),
        ] {
            pressed(&mut view, &[key]);
            assert_eq!(view.above, above, "{key:?}");
        }
        pressed(&mut view, &[KeyPress::Char('3')]);
        assert_eq!((view.tab(), view.above), (Tab::Requests, 0));
        pressed(&mut view, &[KeyPress::Char('9'), KeyPress::BackTab]);
        assert_eq!(view.tab(), Tab::Members);
    }

    #[test]
    fn columns_are_sorted_one_after_the_other() {
        let mut view = TableView::default();
        for column in [Some(0), Some(1), None, Some(0)] {
            pressed(&mut view, &[KeyPress::Char('s')]);
            assert_eq!(view.column, column);
        }
        pressed(&mut view, &[KeyPress::Char('r')]);
        assert!(view.reverse);
    }

    #[test]
    fn every_character_can_be_part_of_the_filter() {
        let mut view = TableView::default();
        pressed(
            &mut view,
            &[KeyPress::Char('/'), KeyPress::Char('q'), KeyPress::Char('2'), KeyPress::Char('x')],
        );
        pressed(&mut view, &[KeyPress::Backspace, KeyPress::Enter]);
        assert_eq!((view.filter.as_str(), view.typing), ("q2", false));
        pressed(&mut view, &[KeyPress::Escape]);
        assert_eq!(view.filter, "");
        pressed(&mut view, &[KeyPress::Char('?'), KeyPress::Char('1')]);
        assert!(!view.help, "any key closes the help");
        assert!(!view.on_key(KeyPress::Char('q'), EXTENT));
    }
}
