//! Checks the relative links in all Markdown files, and that the manual's index is complete.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

use crate::{files, read, root, walk};

fn is_markdown(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

/// Returns all Markdown files of this repository.
fn pages() -> Vec<PathBuf> {
    let mut found = files();
    for folder in ["docs", "packaging", "scripts"] {
        walk(&root().join(folder), &mut found);
    }
    let top = fs::read_dir(root()).expect("a folder");
    found.extend(top.map(|entry| entry.expect("an entry").path()));
    found.retain(|path| is_markdown(path) && !path.iter().any(|part| part == "node_modules"));
    found
}

/// Returns the lines of a page that are outside of fenced code blocks.
fn prose(page: &str) -> Vec<&str> {
    let mut in_block = false;
    let mut lines = Vec::new();
    for line in page.lines() {
        if line.trim_start().starts_with("```") {
            in_block = !in_block;
        } else if !in_block {
            lines.push(line);
        }
    }
    lines
}

/// Returns the targets of a page's links and images, except those on other sites.
fn relative_links(page: &str) -> Vec<String> {
    // The first alternative skips inline code, in which brackets are no link.
    let link = Regex::new(r"`[^`]*`|\]\(([^)\s]+)\)").expect("a pattern");
    let text = prose(page).join("\n");
    text.split("\n\n")
        .flat_map(|paragraph| link.captures_iter(paragraph))
        .filter_map(|found| found.get(1))
        .map(|target| target.as_str().to_owned())
        .filter(|target| !target.contains(':'))
        .collect()
}

/// Returns the anchors of a page's headings, by GitHub's rules: lower case, no punctuation, hyphens
/// for spaces, and a number after a repeated heading.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for line in prose(page).into_iter().filter(|line| line.starts_with('#')) {
        let Some(title) = line.trim_start_matches('#').strip_prefix(' ') else { continue };
        let mut name = title.trim().to_lowercase().replace(' ', "-");
        name.retain(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_'));
        let (mut anchor, mut repeats) = (name.clone(), 0);
        while !found.insert(anchor) {
            repeats += 1;
            anchor = format!("{name}-{repeats}");
        }
    }
    found
}

/// Returns the file or folder to which a link on `page` leads, or says what is missing.
fn resolve(page: &Path, link: &str) -> Result<PathBuf, &'static str> {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    let target = target.canonicalize().or(Err("no such file"))?;
    if anchor.is_empty() || (is_markdown(&target) && anchors(&read(&target)).contains(anchor)) {
        Ok(target)
    } else {
        Err("no such heading")
    }
}

#[test]
fn all_relative_links_resolve() {
    let (mut checked, mut broken) = (0, Vec::new());
    for page in pages() {
        for link in relative_links(&read(&page)) {
            checked += 1;
            if let Err(why) = resolve(&page, &link) {
                broken.push(format!("{}: {link}: {why}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
    assert!(checked > 300, "only {checked} links were found");
}

#[test]
fn the_index_links_to_every_page_of_the_manual() {
    let index = root().join("docs/README.md");
    let links = relative_links(&read(&index));
    let listed: BTreeSet<PathBuf> =
        links.iter().filter_map(|link| resolve(&index, link).ok()).collect();
    let mut missing = pages();
    missing.retain(|page| page.starts_with(root().join("docs")) && *page != index);
    missing.retain(|page| !listed.contains(&page.canonicalize().expect("a file")));
    assert!(missing.is_empty(), "docs/README.md lacks {missing:?}");
}

#[test]
fn missing_files_and_headings_are_noticed() {
    let dir = tempfile::tempdir().expect("a directory");
    let page = dir.path().join("a.md");
    let text = "# The host's `dns_config`\n## Twice\n## Twice\n```sh\n# Comment [x](fenced.md)\n```\n\
                `[x](code.md)` [`x`](a.md) [two\nlines](#twice) [![x](b.png)](https://example.com)\n";
    fs::write(&page, text).expect("written");
    assert_eq!(relative_links(text), ["a.md", "#twice", "b.png"]);
    for (link, error) in [
        ("a.md", None),
        ("a.md#the-hosts-dns_config", None),
        ("#twice-1", None),
        ("#twice-2", Some("no such heading")),
        ("#comment-xfencedmd", Some("no such heading")),
        ("b.png", Some("no such file")),
    ] {
        assert_eq!(resolve(&page, link).err(), error, "{link}");
    }
}
