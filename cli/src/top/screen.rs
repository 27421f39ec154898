//! Draws everything as lines, for a terminal of any size.

use tokio::time::Instant;

use super::facts::ClusterFacts;
use super::summary::{ClusterSummary, problems};
use super::table::Table;
use super::tables::Tab;
use super::text::{ScreenLine, TextStyle, clean, width};
use super::view::{HELP, TableSize, TableView};

/// Number of spaces between two columns of a table.
const GAP: usize = 2;
/// Maximum width of a column of a table, in percent of the screen's width. Does not apply to the
/// last column if it contains text.
const COLUMN_PERCENT: usize = 40;
/// Largest number of errors that are shown.
const PROBLEMS_MAX: usize = 2;
/// Smallest height of the screen, in lines, at which the last changes are shown below another
/// table.
const HEIGHT_WITH_CHANGES: usize = 20;

/// The size of a terminal, and whether it shows colours.
#[derive(Debug, Clone, Copy)]
pub(super) struct TerminalSize {
    pub(super) columns: usize,
    pub(super) rows: usize,
    pub(super) colours: bool,
}

impl TerminalSize {
    fn line(self) -> ScreenLine {
        ScreenLine::new(self.columns, self.colours)
    }
}

/// Returns the lines of the screen, and the size of the table on it.
pub(super) fn draw(
    facts: &ClusterFacts,
    view: &TableView,
    size: TerminalSize,
    now: Instant,
) -> (Vec<String>, TableSize) {
    let mut lines = vec![title(facts, size)];
    if view.help {
        lines.extend(help(size));
        lines.truncate(size.rows);
        return (lines, TableSize::default());
    }
    for (name, parts) in ClusterSummary::new(facts).lines() {
        let mut line = size.line().column(name, 10, false, TextStyle::Strong);
        for (i, (text, tone)) in parts.iter().enumerate() {
            line = line.add(if i > 0 { ", " } else { "" }, TextStyle::Plain).add(text, *tone);
        }
        lines.push(line.finish());
    }
    for problem in problems(facts).iter().take(PROBLEMS_MAX) {
        lines.push(size.line().add(problem, TextStyle::Critical).finish());
    }
    lines.push(tabs(view, size));

    let mut table = view.tab().table(facts, now);
    table.filter(&view.filter);
    if let Some(column) = view.column {
        table.sort(column, view.reverse);
    } else if view.reverse {
        table.rows.reverse();
    }
    let with_changes = size.rows >= HEIGHT_WITH_CHANGES && view.tab() != Tab::Changes;
    let below = if with_changes { size.rows / 4 } else { 0 };
    // One line has the titles of the columns.
    let visible = size.rows.saturating_sub(lines.len() + below + 1);
    let extent = TableSize { visible, rows: table.rows.len(), columns: table.columns.len() };
    let above = view.above.min(extent.rows.saturating_sub(visible));
    let sorted = view.column.map(|column| (column, view.reverse));
    lines.extend(rows(&table, sorted, above..above + visible, size));
    if with_changes {
        lines.resize(size.rows - below, String::new());
        lines.push(size.line().add("Last changes", TextStyle::Strong).finish());
        let mut changes = Tab::Changes.table(facts, now);
        changes.rows.truncate(below - 1);
        lines.extend(rows(&changes, None, 0..below - 1, size).into_iter().skip(1));
    }
    lines.truncate(size.rows);
    (lines, extent)
}

fn title(facts: &ClusterFacts, size: TerminalSize) -> String {
    let place = format!("  {} through {}", facts.datacenter(), facts.agent.node_name);
    let line =
        size.line().add("muster top", TextStyle::Strong).add(&clean(&place), TextStyle::Plain);
    let hint = "? keys  q quit";
    let space = line.left().saturating_sub(width(hint));
    line.add(&" ".repeat(space), TextStyle::Plain).add(hint, TextStyle::Faint).finish()
}

fn help(size: TerminalSize) -> Vec<String> {
    let line = |(keys, effect): &(&str, &str)| {
        size.line()
            .column(keys, 20, false, TextStyle::Strong)
            .add(effect, TextStyle::Plain)
            .finish()
    };
    std::iter::once(String::new()).chain(HELP.iter().map(line)).collect()
}

/// Returns the line with the names of all tables, and with the filter.
fn tabs(view: &TableView, size: TerminalSize) -> String {
    let mut line = size.line();
    for (i, tab) in Tab::ALL.into_iter().enumerate() {
        let tone = if tab == view.tab() { TextStyle::Selected } else { TextStyle::Faint };
        line = line.add(&format!(" {} {} ", i + 1, tab.title()), tone);
    }
    if view.typing || !view.filter.is_empty() {
        let cursor = if view.typing { "_" } else { "" };
        line = line.add(&format!("  /{}{cursor}", clean(&view.filter)), TextStyle::Strong);
    }
    line.finish()
}

/// Returns a line with the titles of the columns, followed by the rows of the table in `range`.
/// `sorted` is the column by which the table is sorted, and whether its order is reversed.
fn rows(
    table: &Table,
    sorted: Option<(usize, bool)>,
    range: std::ops::Range<usize>,
    size: TerminalSize,
) -> Vec<String> {
    let title = |i: usize| match sorted {
        Some((column, reverse)) if column == i => {
            format!("{}{}", table.columns[i].title, if reverse { '▼' } else { '▲' })
        }
        _ => table.columns[i].title.to_owned(),
    };
    let titles: Vec<String> = (0..table.columns.len()).map(title).collect();
    // Measure only the visible rows: a table can have a hundred thousand.
    let shown: Vec<(Vec<String>, TextStyle)> = table
        .rows
        .iter()
        .skip(range.start)
        .take(range.len())
        .map(|row| (row.cells.iter().map(super::table::Cell::shown).collect(), row.tone))
        .collect();
    let most = size.columns * COLUMN_PERCENT / 100;
    let mut widths: Vec<usize> = titles.iter().map(|title| width(title)).collect();
    for (cells, _) in &shown {
        for (wanted, cell) in widths.iter_mut().zip(cells) {
            *wanted = (*wanted).max(width(cell).min(most));
        }
    }
    let line = |cells: &[String], tone: TextStyle| {
        let mut line = size.line();
        for (i, (cell, column)) in cells.iter().zip(table.columns).enumerate() {
            // If the last column contains text, it uses the rest of the line.
            let fills = i + 1 == cells.len() && !column.is_number;
            let columns = if fills { line.left() } else { widths[i] };
            line = line.column(cell, columns, column.is_number, tone);
            line = line.add(&" ".repeat(GAP), TextStyle::Plain);
        }
        line.finish().trim_end().to_owned()
    };
    let rows = shown.iter().map(|(cells, tone)| line(cells, *tone));
    std::iter::once(line(&titles, TextStyle::Strong)).chain(rows).collect()
}
