//! Lays a page out as lines of plain text.

use textwrap::core::display_width;
use textwrap::{Options, WordSplitter};

use crate::node::{Element, Node, plain_text};

/// Width of the text, in columns. Examples keep their lines, so that they can be copied.
const WIDTH: usize = 80;

/// Returns the lines of some blocks.
pub(crate) fn lines(nodes: &[Node]) -> Vec<String> {
    blocks(nodes, WIDTH).join(&String::new())
}

/// Returns the lines of each block. Inline nodes that follow each other are one paragraph.
fn blocks(nodes: &[Node], width: usize) -> Vec<Vec<String>> {
    let block = |nodes: &[Node]| match nodes {
        [node @ Node::Element(Element(tag, target, children))] if !node.is_inline() => {
            match tag.as_str() {
                "h1" => underlined(inline(children), "="),
                "h2" => underlined(inline(children), "-"),
                "h3" | "h4" => underlined(inline(children), "."),
                "pre" => plain_text(children).lines().map(|line| indented("    ", line)).collect(),
                "ul" | "ol" => list(children, target.parse().ok(), width),
                "table" => table(children, width),
                _ => blocks(children, width).join(&String::new()),
            }
        }
        words => wrapped(&inline(words), width, ""),
    };
    nodes.chunk_by(|one, next| one.is_inline() && next.is_inline()).map(block).collect()
}

/// Returns the text of a paragraph. The target of a link follows it in brackets.
fn inline(nodes: &[Node]) -> String {
    let text = |node: &Node| match node {
        Node::Text(text) => text.clone(),
        Node::Element(Element(tag, target, children)) => match (tag.as_str(), inline(children)) {
            ("code", text) => format!("`{text}`"),
            ("strong", text) => format!("*{text}*"),
            ("img", text) => format!("[picture: {text}]"),
            ("source", text) => format!("{text} [source code: {target}]"),
            ("topic" | "file" | "url", text) if text != *target => format!("{text} [{target}]"),
            (_, text) => text,
        },
    };
    nodes.iter().map(text).collect()
}

fn underlined(title: String, mark: &str) -> Vec<String> {
    let line = mark.repeat(display_width(&title));
    vec![title, line]
}

fn indented(indent: &str, line: &str) -> String {
    format!("{indent}{line}").trim_end().to_owned()
}

fn wrapped(text: &str, width: usize, indent: &str) -> Vec<String> {
    // Chinese has no spaces. In English, a long word is a name that must stay whole.
    let has_wide_letters = display_width(text) > text.chars().count();
    let options = Options::new(width)
        .initial_indent(indent)
        .subsequent_indent(indent)
        .word_splitter(WordSplitter::NoHyphenation)
        .break_words(has_wide_letters);
    textwrap::wrap(text, options).into_iter().map(String::from).collect()
}

/// Lays out the items of a list, with numbers if there is a `first` one.
fn list(items: &[Node], first: Option<usize>, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for (at, Element(_, _, children)) in items.iter().filter_map(Node::element).enumerate() {
        let mut mark = first.map_or("- ".to_owned(), |first| format!("{}. ", first + at));
        for line in blocks(children, width.saturating_sub(mark.len())).join(&String::new()) {
            lines.push(indented(&mark, &line));
            mark = " ".repeat(mark.len());
        }
    }
    lines
}

/// Lays out a table in columns if these fit, and else as one record for each row.
fn table(rows: &[Node], width: usize) -> Vec<String> {
    let cells = |Element(_, _, cells): &Element| {
        cells.iter().filter_map(Node::element).map(|cell| inline(&cell.2)).collect()
    };
    let rows: Vec<Vec<String>> = rows.iter().filter_map(Node::element).map(cells).collect();
    let Some((titles, body)) = rows.split_first() else { return Vec::new() };

    let widest = |column| {
        rows.iter().filter_map(|row| row.get(column)).map(|it: &String| display_width(it)).max()
    };
    let widths: Vec<usize> = (0..titles.len()).filter_map(widest).collect();
    if widths.iter().map(|width| width + 2).sum::<usize>() > width + 2 {
        let records: Vec<_> = body.iter().map(|row| record(titles, row, width)).collect();
        return records.join(&String::new());
    }

    let padded = |(cell, width): (&String, &usize)| {
        cell.clone() + &" ".repeat(width + 2 - display_width(cell))
    };
    let line =
        |row: &Vec<String>| indented("", &row.iter().zip(&widths).map(padded).collect::<String>());
    rows.iter().map(line).collect()
}

/// Lays out a row as one paragraph for each cell. All but the first are indented.
fn record(titles: &[String], row: &[String], width: usize) -> Vec<String> {
    let cells = titles.iter().zip(row).enumerate().filter(|(_, (_, cell))| !cell.is_empty());
    let paragraph = |(column, (title, cell)): (usize, (&String, &String))| {
        let text = if title.is_empty() { cell.clone() } else { format!("{title}: {cell}") };
        wrapped(&text, width, if column == 0 { "" } else { "    " })
    };
    cells.flat_map(paragraph).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn laid_out(nodes: Value, width: usize) -> String {
        let nodes: Vec<Node> = serde_json::from_value(nodes).expect("a tree");
        blocks(&nodes, width).join(&String::new()).join("\n")
    }

    #[test]
    fn text_is_wrapped_but_examples_and_names_stay_whole() {
        let item = json!([
            "li",
            "",
            [
                "See ",
                ["topic", "using/dns#names", ["the names"]],
                ["pre", "", ["muster kv get a/long/key\n"]]
            ]
        ]);
        let text = laid_out(json!([["h2", "a", ["中文"]], ["ol", "9", [item]]]), 16);
        let wanted = "中文\n----\n\n9. See the names\n   [using/dns#names]\n\n       muster kv get a/long/key";
        assert_eq!(text, wanted);
    }

    #[test]
    fn table_that_is_too_wide_becomes_records() {
        let row =
            |tag, cells: [&str; 2]| json!([tag, "", cells.map(|cell| json!(["td", "", [cell]]))]);
        let rows = [row("thead", ["port", "use"]), row("tr", ["8600", "answers DNS"])];
        let table = json!([["table", "", rows]]);
        assert_eq!(laid_out(table.clone(), 17), "port  use\n8600  answers DNS");
        assert_eq!(laid_out(table, 16), "port: 8600\n    use: answers\n    DNS");
    }
}
