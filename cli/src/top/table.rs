//! Tables: filtering, sorting, and writing them as text and JSON.

use std::cmp::Ordering;

use serde_json::{Map, Value, json};

use super::text::{TextStyle, clean};
use crate::control::members::age;
use crate::session::or_hyphen;

pub(super) struct Column {
    pub(super) title: &'static str,
    /// Whether the column has numbers, which are aligned to the right.
    pub(super) is_number: bool,
}

/// Short constructor for a column with texts.
pub(super) const fn text(title: &'static str) -> Column {
    Column { title, is_number: false }
}

/// Short constructor for a column with numbers.
pub(super) const fn number(title: &'static str) -> Column {
    Column { title, is_number: true }
}

/// A value in a table.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Cell {
    /// There is no value.
    None,
    Text(String),
    Number(f64),
    /// How long ago something happened, in seconds.
    Age(u64),
}

impl From<&str> for Cell {
    fn from(text: &str) -> Self {
        if text.is_empty() { Cell::None } else { Cell::Text(text.to_owned()) }
    }
}

impl From<u64> for Cell {
    fn from(number: u64) -> Self {
        Cell::Number(number as f64)
    }
}

impl<T: Into<Cell>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Self {
        value.map_or(Cell::None, Into::into)
    }
}

impl Cell {
    /// Returns the value as text for a terminal.
    pub(super) fn shown(&self) -> String {
        match self {
            Cell::None => String::new(),
            Cell::Text(text) => clean(text),
            Cell::Number(number) => shown_number(*number),
            Cell::Age(seconds) => age(seconds * 1_000),
        }
    }

    fn compare(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Cell::Text(a), Cell::Text(b)) => a.to_lowercase().cmp(&b.to_lowercase()),
            (Cell::Number(a), Cell::Number(b)) => a.total_cmp(b),
            (Cell::Age(a), Cell::Age(b)) => a.cmp(b),
            _ => self.rank().cmp(&other.rank()),
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Cell::None => 0,
            Cell::Number(_) | Cell::Age(_) => 1,
            Cell::Text(_) => 2,
        }
    }

    fn json(&self) -> Value {
        match self {
            Cell::None => Value::Null,
            Cell::Text(text) => json!(text),
            // Write whole numbers without a fraction.
            Cell::Number(number) if number.fract() == 0.0 => json!(*number as i64),
            Cell::Number(number) => json!(number),
            Cell::Age(seconds) => json!(seconds),
        }
    }
}

/// Formats a number with at most one decimal.
pub(super) fn shown_number(number: f64) -> String {
    let is_whole = number.fract() == 0.0 || number >= 100.0;
    if is_whole { format!("{number:.0}") } else { format!("{number:.1}") }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Row {
    pub(super) cells: Vec<Cell>,
    pub(super) tone: TextStyle,
}

pub(super) struct Table {
    pub(super) columns: &'static [Column],
    /// The most important rows first.
    pub(super) rows: Vec<Row>,
}

impl Table {
    /// Keeps only the rows in which at least one cell contains this text. Ignores the case.
    pub(super) fn filter(&mut self, text: &str) {
        if text.is_empty() {
            return;
        }
        let wanted = text.to_lowercase();
        let contains = |cell: &Cell| cell.shown().to_lowercase().contains(&wanted);
        self.rows.retain(|row| row.cells.iter().any(contains));
    }

    /// Sorts the rows by a column. Rows with equal values keep their order.
    pub(super) fn sort(&mut self, column: usize, reverse: bool) {
        self.rows.sort_by(|a, b| match (a.cells.get(column), b.cells.get(column)) {
            (Some(a), Some(b)) if reverse => b.compare(a),
            (Some(a), Some(b)) => a.compare(b),
            _ => Ordering::Equal,
        });
    }

    /// Returns the titles and all rows as text. Leaves out columns without any value.
    pub(super) fn lines(&self) -> Vec<Vec<String>> {
        let has_value = |column: &usize| {
            self.rows.iter().any(|row| row.cells.get(*column) != Some(&Cell::None))
        };
        let used: Vec<usize> = (0..self.columns.len()).filter(has_value).collect();
        let titles: Vec<String> =
            used.iter().map(|column| self.columns[*column].title.to_owned()).collect();
        let shown = |row: &Row| -> Vec<String> {
            let cells = used.iter().filter_map(|column| row.cells.get(*column));
            cells.map(|cell| or_hyphen(cell.shown())).collect()
        };
        std::iter::once(titles).chain(self.rows.iter().map(shown)).collect()
    }

    /// Returns the rows as objects. The names of their fields are the titles without spaces.
    pub(super) fn json(&self) -> Value {
        let object = |row: &Row| {
            let named = self.columns.iter().zip(&row.cells);
            let fields = named.map(|(column, cell)| (field(column.title), cell.json()));
            Value::Object(fields.collect::<Map<_, _>>())
        };
        self.rows.iter().map(object).collect()
    }
}

/// Returns the name of a JSON field: `Per second` becomes `PerSecond`.
fn field(title: &str) -> String {
    let word = |word: &str| {
        let mut chars = word.chars();
        let first = chars.next().map(|c| c.to_ascii_uppercase());
        first.into_iter().chain(chars).collect::<String>()
    };
    title.split(' ').map(word).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: &[Column] = &[text("Name"), number("Per second"), text("Reason")];

    fn table() -> Table {
        let row = |name: &str, rate: f64| Row {
            cells: vec![name.into(), Cell::Number(rate), Cell::None],
            tone: TextStyle::Plain,
        };
        Table { columns: COLUMNS, rows: vec![row("web", 9.0), row("Db", 10.5), row("api", 9.0)] }
    }

    fn names(table: &Table) -> Vec<String> {
        table.rows.iter().map(|row| row.cells[0].shown()).collect()
    }

    #[test]
    fn rows_are_filtered_and_sorted() {
        let mut rows = table();
        rows.sort(1, false);
        assert_eq!(names(&rows), ["web", "api", "Db"], "as numbers, and stable");
        rows.sort(1, true);
        assert_eq!(names(&rows), ["Db", "web", "api"]);
        rows.sort(0, false);
        assert_eq!(names(&rows), ["api", "Db", "web"], "without regard to the case");
        rows.filter("DB");
        assert_eq!(names(&rows), ["Db"]);
    }

    #[test]
    fn text_and_json_have_all_values() {
        let table = table();
        assert_eq!(table.lines()[..2], [vec!["Name", "Per second"], vec!["web", "9"]]);
        let first = json!({"Name": "web", "PerSecond": 9, "Reason": null});
        assert_eq!(table.json()[0], first);
        assert_eq!(table.json()[1]["PerSecond"], json!(10.5));
    }
}
