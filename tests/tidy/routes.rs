//! Checks that each literal path of the HTTP API in the commands and in the web UI is a route.
//!
//! The routes come from `permissions.txt`, which a unit test of the agent compares with the route
//! table. Methods and query parameters are not checked.

use std::sync::LazyLock;

use regex::Regex;

use crate::{read, root, walk};

/// For each exception: the start of the paths, and the reason why they are no routes.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("/v1/auth/login", "syncs and migrations log in to Nacos"),
    ("/v1/console/", "migrations read the namespaces of Nacos"),
    ("/v1/cs/", "migrations read the configuration of Nacos"),
    ("/v1/ns/", "syncs read and write the services of Nacos"),
];

/// The folders that callers complete with a name of their own, or compare a path with.
const FOLDERS: [&str; 3] = ["/v1/acl/", "/v1/agent/", "/v1/catalog"];

/// The parameters of routes whose values may contain slashes.
const NESTED_NAMES: [&str; 3] = ["<key>", "<prefix>", "<path>"];

static PATH: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"/v1/(?:[\w./%-]|\$?\{[^{}]*\})+").expect("a pattern"));

/// Matches a value in a format string of Rust, or in a template string of JavaScript.
static VALUE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\$?\{[^{}]*\}").expect("a pattern"));

/// Returns the path of each route, such as `/v1/query/<name>/execute`.
fn routes() -> Vec<String> {
    let table = read(&root().join("agent/src/http/permissions.txt"));
    let rows = table.lines().filter(|line| !line.starts_with('#'));
    let targets = rows.filter_map(|row| row.split_whitespace().nth(1));
    targets.filter_map(|target| target.split('?').next()).map(str::to_owned).collect()
}

/// Returns the paths in a line, without their queries. A `*` replaces each interpolated value.
fn paths(line: &str) -> Vec<String> {
    let found = PATH.find_iter(line).map(|path| VALUE.replace_all(path.as_str(), "*"));
    found.map(String::from).collect()
}

/// Returns whether the path is this route. It may lack the names at the route's end, because callers
/// append them.
fn is_route(path: &str, route: &str) -> bool {
    let mut given = path.trim_end_matches('/').split('/');
    for expected in route.split('/') {
        if NESTED_NAMES.contains(&expected) {
            return true;
        }
        let fits = |segment: &str| match segment.split_once('*') {
            Some((start, end)) => expected.starts_with(start) && expected.ends_with(end),
            None => segment == expected,
        };
        if !given.next().is_some_and(fits) && !expected.starts_with('<') {
            return false;
        }
    }
    given.next().is_none()
}

fn is_known(path: &str, routes: &[String]) -> bool {
    routes.iter().any(|route| is_route(path, route))
        || FOLDERS.contains(&path)
        || EXCEPTIONS.iter().any(|(start, _)| path.starts_with(start))
}

/// Checks the files with this extension, and returns how many paths they contain.
fn check(folders: &[&str], extension: &str) -> usize {
    let mut files = Vec::new();
    for folder in folders {
        walk(&root().join(folder), &mut files);
    }

    let routes = routes();
    let mut count = 0;
    let mut wrong = Vec::new();
    for file in &files {
        let name = file.strip_prefix(root()).expect("below the root");
        let is_skipped = name.iter().any(|it| it == "tests" || it == "tests.rs" || it == "vendor");
        if is_skipped || name.extension().is_none_or(|it| it != extension) {
            continue;
        }

        let text = read(file);
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let lines = (1..).zip(code.lines());
        for (number, line) in lines.filter(|(_, line)| !line.trim_start().starts_with("//")) {
            for path in paths(line) {
                count += 1;
                if !is_known(&path, &routes) {
                    wrong.push(format!("{}:{number}: {path}", name.display()));
                }
            }
        }
    }

    assert!(wrong.is_empty(), "these paths are no routes:\n{}", wrong.join("\n"));
    count
}

#[test]
fn paths_in_rust_are_routes() {
    let count = check(&["cli", "lib/client", "src"], "rs");
    assert!(count > 150, "only {count} paths were found");
}

#[test]
fn paths_in_the_web_ui_are_routes() {
    let count = check(&["agent/ui/js"], "js");
    assert!(count > 150, "only {count} paths were found");
}

#[test]
fn wrong_paths_are_refused() {
    let routes = routes();
    for (line, expected) in [
        (r#"get("/v1/catalog/nodes?stale")"#, true),
        (r#"get("/v1/catalog/nodez")"#, false),
        (r#"get("/v1/catalog/nodes/web")"#, false),
        (r#"path("/v1/health/service", name)"#, true),
        (r#"path("/v1/health", name)"#, false),
        (r#"format!("{http}/v1/kv/{app}/port")"#, true),
        (r#"format!("/v1/session/remove/{id}")"#, false),
        ("get('/v1/acl/role/', { name })", true),
        ("get('/v1/acl/rule/', { name })", false),
        ("get(`/v1/internal/ui/${type}-auth-methods`)", true),
        ("get(`/v1/internal/ui/${type}-auth-method`)", false),
        ("get(`/v1/query/${encodeURIComponent(name)}/execute`)", true),
        ("get(`/v1/query/${encodeURIComponent(name)}/run`)", false),
    ] {
        let [path] = &paths(line)[..] else { panic!("{line} has one path") };
        assert_eq!(is_known(path, &routes), expected, "{line}");
    }
}
