//! Turns the links between Markdown files into links between the pages of the manual.

use std::collections::BTreeSet;
use std::path::Path;

/// The page that lists all others. Like all paths here, it begins at the root of the repository.
pub(crate) const INDEX: &str = "docs/README.md";

/// The pages outside of `docs/`, with their names.
pub(crate) const READMES: [(&str, &str); 2] =
    [("README.md", "overview"), ("README.zh-CN.md", "zh-CN/overview")];

/// This page is about the source code, which does not come with the program.
const ARCHITECTURE: &str = "docs/ARCHITECTURE.md";

/// Resolves links, and collects what they lead to.
pub(crate) struct LinkResolver<'a> {
    root: &'a Path,
    /// Paths of the pages, in the order in which they were first linked.
    pub(crate) pages: Vec<String>,
    /// Pictures and examples, by their paths below `docs/`.
    pub(crate) files: BTreeSet<String>,
}

impl<'a> LinkResolver<'a> {
    pub(crate) fn new(root: &'a Path) -> Self {
        Self { root, pages: Vec::new(), files: BTreeSet::new() }
    }

    /// Returns the tag and the target of the element for a link on a page.
    pub(crate) fn resolve(&mut self, page: &str, link: &str) -> (&'static str, String) {
        if link.contains(':') {
            return ("url", link.to_owned());
        }

        let (file, anchor) = link.split_at(link.find('#').unwrap_or(link.len()));
        let path = if file.is_empty() { page.to_owned() } else { joined(page, file) };
        let in_docs = path.strip_prefix("docs/").filter(|_| path != ARCHITECTURE);
        let is_readme = READMES.iter().any(|(readme, _)| *readme == path);

        if is_readme || in_docs.is_some_and(|name| name.ends_with(".md")) {
            let topic = page_name(&path) + anchor;
            if !self.pages.contains(&path) {
                self.pages.push(path);
            }
            return ("topic", topic);
        }
        match in_docs.filter(|_| self.root.join(&path).is_file()) {
            Some(name) => {
                self.files.insert(name.to_owned());
                ("file", name.to_owned())
            }
            None => ("source", path),
        }
    }
}

/// Returns the name of a page, such as `using/dns`.
pub(crate) fn page_name(path: &str) -> String {
    if let Some((_, name)) = READMES.iter().find(|(readme, _)| *readme == path) {
        return (*name).to_owned();
    }
    if path == INDEX {
        return "index".to_owned();
    }
    path.trim_start_matches("docs/").trim_end_matches(".md").trim_end_matches("/README").to_owned()
}

/// Returns the path that a relative link on a page leads to.
fn joined(page: &str, link: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            ".." => drop(parts.pop()),
            "." | "" => {}
            name => parts.push(name),
        }
    }
    parts.join("/")
}
