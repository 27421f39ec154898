//! Checks that the top-level modules of a crate import each other in no circle.

use std::collections::{BTreeSet, VecDeque};
use std::fs;

use crate::imports::{ImportGraph, import_graph};
use crate::root;

#[test]
fn modules_import_each_other_in_no_circle() {
    for folder in ["agent/src", "agent/cluster/src", "server/src"] {
        let graph = import_graph(|file| fs::read_to_string(root().join(folder).join(file)).ok());
        assert!(!graph.is_empty(), "found no imports in {folder}");
        if let Some(steps) = shortest_circle(&graph) {
            panic!("modules in {folder} import each other in a circle:\n{}", steps.join("\n"));
        }
    }
}

/// Returns the steps of the shortest circle, because that one is the easiest to understand.
fn shortest_circle(graph: &ImportGraph) -> Option<Vec<String>> {
    graph.keys().filter_map(|start| circle_through(graph, start)).min_by_key(Vec::len)
}

/// Searches breadth first for a way from a module back to itself.
fn circle_through(graph: &ImportGraph, start: &str) -> Option<Vec<String>> {
    let mut seen = BTreeSet::new();
    let mut queue = VecDeque::from([(start, Vec::<String>::new())]);
    while let Some((module, steps)) = queue.pop_front() {
        for (imported, file) in graph.get(module).into_iter().flatten() {
            let mut steps = steps.clone();
            steps.push(format!("{module} imports {imported} in {file}"));
            if imported.as_str() == start {
                return Some(steps);
            }
            if seen.insert(imported) {
                queue.push_back((imported.as_str(), steps));
            }
        }
    }
    None
}

/// Returns the circle in a crate in which `a` imports `b`, and `b` imports `c`. `text` is the
/// content of `c/inner.rs`.
fn circle_with(text: &str) -> Option<Vec<String>> {
    let files = [
        ("lib.rs", "mod a; mod b; mod c; pub use a::{Exported, f};"),
        ("a.rs", "use crate::b::B;"),
        ("b.rs", "use super::c::C;"),
        ("c/mod.rs", "mod inner; mod fake; #[cfg(test)] mod tests;"),
        ("c/inner.rs", text),
        ("c/fake.rs", "use crate::a::A;"),
        ("c/tests.rs", "use crate::a::A;"),
    ];
    let read = |wanted: &str| {
        files.iter().find(|(name, _)| *name == wanted).map(|(_, text)| (*text).to_owned())
    };
    shortest_circle(&import_graph(read))
}

#[test]
fn a_planted_circle_is_named_with_its_files() {
    let steps = ["a imports b in a.rs", "b imports c in b.rs", "c imports a in c/inner.rs"];
    for text in [
        "use crate::a::A;",
        "use crate::{c::{C, D}, a};",
        "use crate::Exported;",
        "fn f() { crate::a::f() }",
        "use super::super::a::A;",
        "use super::{C, super::a::A};",
        "mod deeper { use super::super::super::a::A; }",
        "mod deeper {} use super::super::a::A;",
        "#[cfg(test)] fn f() { g('}'); } use crate::a::A;",
        "#[cfg(not(test))] use crate::a::A;",
    ] {
        assert_eq!(circle_with(text).unwrap_or_default(), steps, "{text}");
    }
}

#[test]
fn tests_comments_and_inner_modules_close_no_circle() {
    for text in [
        "/// See [`crate::a`].",
        "const TEXT: &str = \"crate::a\";",
        "#[cfg(test)] mod tests { fn f() {} use crate::a::A; }",
        "#[cfg(any(test, fuzzing))] use crate::{a::A};",
        "use super::a::A;",
        "use crate::c::{C, a};",
        "mod deeper { use super::super::a::A; }",
    ] {
        assert_eq!(circle_with(text), None, "{text}");
    }
}
