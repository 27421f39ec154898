//! Finds the imports between the top-level modules of a library crate.
//!
//! The search starts at `lib.rs` and follows the declarations of modules. It ignores comments,
//! strings, code that only tests compile, and files of modules named `fake`. Every path that begins
//! with `crate::` or `super::` counts, whether or not it is part of a `use`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;

/// For each module, the modules that it imports, each with one of the files that do so.
pub(crate) type ImportGraph = BTreeMap<String, BTreeMap<String, String>>;

/// Matches a comment, a raw string, a string, a character, a word or a punctuation mark.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = concat!(
        r"(?s)//[^\n]*|/\*.*?\*/",
        r###"|[bc]?r##".*?"##|[bc]?r#".*?"#|[bc]?r".*?""###,
        r#"|"(?:\\.|[^"\\])*"|'(?:\\.[^']*|[^'\\])'"#,
        r"|\w+|::|\S",
    );
    Regex::new(pattern).expect("a pattern")
});

/// Returns the imports of a crate. `read` returns the text of a file below `src/`, if it exists.
pub(crate) fn import_graph(read: impl Fn(&str) -> Option<String>) -> ImportGraph {
    let root = read("lib.rs").expect("a library");
    let root = product_tokens(&root);
    let modules: Vec<&str> = root.windows(3).filter_map(declared_module).collect();
    let owners = owners(&root, &modules);
    let mut graph = ImportGraph::new();
    let mut unread: Vec<String> = modules.iter().map(|module| (*module).to_owned()).collect();
    while let Some(module) = unread.pop() {
        let (file, text) = [format!("{module}.rs"), format!("{module}/mod.rs")]
            .into_iter()
            .find_map(|file| read(&file).map(|text| (file, text)))
            .unwrap_or_else(|| panic!("the module {module} has no file"));
        let top = module.split('/').next().unwrap_or_default();
        let (children, names) = scan(&module, &product_tokens(&text));
        unread.extend(children);
        for owner in names.iter().filter_map(|name| owners.get(name)) {
            if *owner != top {
                let imported = graph.entry(top.to_owned()).or_default();
                imported.entry((*owner).to_owned()).or_insert_with(|| file.clone());
            }
        }
    }
    graph
}

/// Returns the top-level module for each name in `lib.rs`: for the modules themselves, and for the
/// items that `lib.rs` imports from them.
fn owners<'a>(root: &[&'a str], modules: &[&'a str]) -> BTreeMap<&'a str, &'a str> {
    let mut owners: BTreeMap<&str, &str> = modules.iter().map(|name| (*name, *name)).collect();
    for at in (0..root.len()).filter(|at| root[*at] == "use") {
        let rest = &root[at + 1..];
        let statement = &rest[..length(rest, &[";"])];
        let first = names_in_root(0, statement).first().copied();
        let Some(module) = first.filter(|name| modules.contains(name)) else { continue };
        for pair in statement.windows(2) {
            if pair[0].starts_with(char::is_alphabetic) && matches!(pair[1], "," | "}" | ";") {
                owners.entry(pair[0]).or_insert(module);
            }
        }
    }
    owners
}

/// Returns the modules whose files a file declares, and the names in the crate's root that it
/// refers to. Modules are written like `acl/login`.
fn scan<'a>(module: &str, tokens: &[&'a str]) -> (Vec<String>, Vec<&'a str>) {
    let (mut children, mut names) = (Vec::new(), Vec::new());
    // The modules around the current token, each with the position at which it ends.
    let mut around: Vec<(&str, usize)> = module.split('/').map(|name| (name, usize::MAX)).collect();
    for at in 0..tokens.len() {
        around.retain(|(_, end)| at < *end);
        let rest = &tokens[at..];
        if let Some(child) = declared_module(rest) {
            let parents: Vec<&str> = around.iter().map(|(name, _)| *name).collect();
            children.push(format!("{}/{child}", parents.join("/")));
        } else if let ["mod", name, "{", ..] = rest {
            around.push((*name, at + length(rest, &["}"])));
        } else if matches!(rest, ["crate" | "super", "::", ..]) && !tokens[..at].ends_with(&["::"])
        {
            names.extend(names_in_root(around.len(), rest));
        }
    }
    (children, names)
}

/// Returns the name of the module if the tokens begin with `mod name;`.
fn declared_module<'a>(tokens: &[&'a str]) -> Option<&'a str> {
    match tokens {
        ["mod", name, ";", ..] if *name != "fake" => Some(*name),
        _ => None,
    }
}

/// Returns the names in the crate's root to which the path at the start of `tokens` leads. The path
/// is written in a module that is `depth` levels below the root.
fn names_in_root<'a>(depth: usize, tokens: &[&'a str]) -> Vec<&'a str> {
    match tokens {
        ["crate", "::", rest @ ..] => names_in_root(0, rest),
        ["super", "::", rest @ ..] => names_in_root(depth.saturating_sub(1), rest),
        ["self", "::", rest @ ..] => names_in_root(depth, rest),
        ["{", list @ ..] => {
            let (mut names, mut rest) = (Vec::new(), list);
            while !matches!(rest, [] | ["}", ..]) {
                names.extend(names_in_root(depth, rest));
                rest = &rest[length(rest, &[","]).max(1)..];
            }
            names
        }
        [name, ..] if depth == 0 => vec![*name],
        _ => Vec::new(),
    }
}

/// Returns the tokens of a file, without comments and without the items that only tests compile.
fn product_tokens(text: &str) -> Vec<&str> {
    let all: Vec<&str> = TOKEN
        .find_iter(text)
        .map(|found| found.as_str())
        .filter(|token| !token.starts_with("//") && !token.starts_with("/*"))
        .collect();
    let (mut kept, mut rest) = (Vec::new(), all.as_slice());
    loop {
        match rest {
            [] => return kept,
            ["#", "[", "cfg", "(", "test", ..]
            | ["#", "[", "cfg", "(", "any" | "all", "(", "test", ..] => {
                rest = &rest[length(rest, &[";", "}"])..];
            }
            [token, later @ ..] => {
                kept.push(*token);
                rest = later;
            }
        }
    }
}

/// Counts the tokens up to and including the first of `ends` that leaves no bracket open. Stops
/// before a closing bracket that was opened before the first token.
fn length(tokens: &[&str], ends: &[&str]) -> usize {
    let mut open = 0_usize;
    for (at, token) in tokens.iter().enumerate() {
        match *token {
            "(" | "[" | "{" => open += 1,
            ")" | "]" | "}" if open == 0 => return at,
            ")" | "]" | "}" => open -= 1,
            _ => {}
        }
        if open == 0 && ends.contains(token) {
            return at + 1;
        }
    }
    tokens.len()
}
