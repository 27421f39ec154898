//! `docs`: lists, prints and searches the pages of the manual.

use cmdline::flags::{Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, out};
use manual::Page;
use model::text::suggest;

pub(crate) const COMMAND: Command = Command {
    name: "docs",
    summary: "Shows the manual of this release. Needs no agent.
Without arguments, it lists the pages. Words that name no page are searched for. In a page, the
names in brackets are links, which this command also takes.

    muster docs quick-start
    muster docs using/locks#leader-election
    muster docs fencing tokens",
    arguments: "[<page>[#<section>] | <word>…]",
    flags: || vec![flag("search", Kind::Bool, "Search for the words, also if they name a page.")],
    client: false,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    let words = given.rest.join(" ");
    if given.is("search") {
        return search(&words);
    }
    if words.is_empty() {
        list();
        return Ok(());
    }
    if let Some(example) = manual::file(&words).filter(|_| words.starts_with("examples/")) {
        out::raw(example);
        return Ok(());
    }

    let (name, anchor) = words.split_once('#').unwrap_or((&words, ""));
    let Some(page) = find(name) else { return search(&words) };
    let missing = || format!("{0} has no section {anchor}; see muster docs {0}", page.name);
    out::lines(page.lines(anchor).ok_or_else(missing)?);
    Ok(())
}

fn list() {
    let row = |page: &Page| vec![page.name.to_owned(), page.title.to_owned()];
    out::print_table(&["Page", "Title"], manual::pages().iter().map(row).collect());
    out::lines(["", "\"muster docs PAGE\" prints a page, and \"muster docs WORDS\" searches all."]);
}

/// Returns the page with this name or path, or else the first one with this name in any folder.
fn find(typed: &str) -> Option<&'static Page> {
    let name = typed.trim_start_matches("docs/").trim_end_matches(".md");
    let in_folder = || manual::pages().iter().find(|page| last_part(page.name) == name);
    manual::page(name).or_else(in_folder)
}

fn last_part(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

fn search(words: &str) -> CommandResult {
    let hits = manual::search(words);
    if hits.is_empty() {
        let names = manual::pages().iter().flat_map(|page| [page.name, last_part(page.name)]);
        let advice = match suggest::nearest(words, names) {
            Some(name) => format!("did you mean the page \"{name}\"?"),
            None => "\"muster docs\" lists the pages".to_owned(),
        };
        return Err(format!("the manual has nothing about \"{words}\"; {advice}").into());
    }

    let lines = |hit: &manual::SearchHit| {
        vec![hit.topic.to_owned(), format!("  {}", hit.title), format!("  {}", hit.excerpt)]
    };
    out::lines(hits.iter().map(lines).collect::<Vec<_>>().join(&String::new()));
    Ok(())
}
