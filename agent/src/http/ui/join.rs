//! Joins the scripts and the styles of the web UI, so that a page appears after few round trips.
//!
//! A browser learns what a module imports only after it has loaded the module, and over HTTP/1.1 it
//! loads at most six files at the same time. One by one, the fifty modules of the start page would
//! take more than ten round trips.
//!
//! So `js/main.js` is sent with all modules that it imports. Any further script is sent with its
//! own modules, except those that `js/main.js` already contains. Each module becomes a function:
//!
//! ```js
//! // import { agent } from './agent.js';
//! // export function pathOf(datacenter, parts) { … }
//! $modules['js/address.js'] = ($export) => {
//!   $export({ get pathOf() { return pathOf; } });
//!   const { agent } = $import('js/agent.js');
//!   function pathOf(datacenter, parts) { … }
//! };
//! ```
//!
//! `$import` runs a module when it is first needed. If the scripts of several pages contain the
//! same module, it still runs only once.
//!
//! This is no parser of JavaScript. It relies on the rules in `agent/ui/README.md`, and a test
//! checks that all our scripts keep them.

use std::collections::BTreeMap;

/// Name and content of all files.
type Assets<'a> = &'a [(&'a str, &'a [u8])];

/// The script that starts the UI. All other scripts are loaded after it.
pub(super) const MAIN: &str = "js/main.js";

/// The folder with scripts that a bundler has made. They are sent as they are.
pub(super) const VENDOR: &str = "js/vendor/";

/// The beginning of `js/main.js`.
const LOADER: &str = "\
/** Functions that run the modules, by name. */
export const $modules = {};
const $exports = new Map();

/** Returns what a module exports. The first call runs the module. */
export function $import(name) {
  if (!$exports.has(name)) $modules[name]((exports) => $exports.set(name, exports));
  return $exports.get(name);
}
";

/// Returns a script with the modules that it needs.
pub(super) fn script(assets: Assets<'_>, name: &str) -> String {
    let mut needed = modules(assets, name);
    let (start, end) = if name == MAIN {
        (LOADER.to_owned(), format!("$import('{name}');\n"))
    } else {
        for known in modules(assets, MAIN).keys() {
            needed.remove(known);
        }
        let up = "../".repeat(name.matches('/').count().saturating_sub(1));
        (
            format!("import {{ $import, $modules }} from './{up}main.js';\n"),
            format!("export default $import('{name}').default;\n"),
        )
    };
    let functions = needed.iter().map(|(name, text)| function(name, text));
    [start].into_iter().chain(functions).chain([end]).collect()
}

/// Returns a style sheet, including the content of the style sheets that it imports.
pub(super) fn style(assets: Assets<'_>, name: &str) -> String {
    let mut style = String::new();
    for line in text(assets, name).unwrap_or_default().lines() {
        let path = line.strip_prefix("@import '").and_then(|rest| rest.strip_suffix("';"));
        let imported = path.and_then(|path| text(assets, &resolved(name, path)));
        style.push_str(imported.unwrap_or(line));
        style.push('\n');
    }
    style
}

/// Returns the text of a module, and of all modules that it imports directly or indirectly.
fn modules<'a>(assets: Assets<'a>, name: &str) -> BTreeMap<String, &'a str> {
    let mut found = BTreeMap::new();
    let mut names = vec![name.to_owned()];
    while let Some(name) = names.pop() {
        if found.contains_key(&name) {
            continue;
        }
        if let Some(text) = text(assets, &name) {
            names.extend(text.lines().filter_map(import).map(|(_, path)| resolved(&name, path)));
            found.insert(name, text);
        }
    }
    found
}

/// Returns a module as a function that runs it.
fn function(name: &str, text: &str) -> String {
    let mut exports = String::new();
    let mut code = String::with_capacity(text.len());
    for line in text.lines() {
        if let Some((names, path)) = import(line) {
            code.push_str(&format!("const {names} = $import('{}');", resolved(name, path)));
        } else if let Some(Export { exported, local, declaration }) = export(line) {
            // Export a getter, because the module's constants and classes do not exist yet at this
            // point. Its functions do, so two modules can import functions from each other.
            exports.push_str(&format!(" get {exported}() {{ return {local}; }},"));
            code.push_str(&declaration);
        } else {
            code.push_str(line);
        }
        code.push('\n');
    }
    format!("$modules['{name}'] = ($export) => {{\n$export({{{exports} }});\n{code}}};\n")
}

/// Reads a line such as `import { say as common } from '../text/shell.js';`. Returns the names in
/// the form that a `const` declaration needs, `{ say: common }`, and the path.
fn import(line: &str) -> Option<(String, &str)> {
    let (names, path) = line.strip_prefix("import ")?.split_once(" from '")?;
    let names = match names.strip_prefix("* as ") {
        Some(name) => name.to_owned(),
        None if names.starts_with('{') => names.replace(" as ", ": "),
        None => return None,
    };
    Some((names, path.strip_suffix("';")?))
}

/// The first line of an exported declaration.
struct Export<'a> {
    /// Name for other modules.
    exported: &'a str,
    /// Name within the module.
    local: &'a str,
    /// The line without `export`.
    declaration: String,
}

fn export(line: &str) -> Option<Export<'_>> {
    const UNNAMED: &str = "$default";
    let rest = line.strip_prefix("export ")?;
    let Some(default) = rest.strip_prefix("default ") else {
        let name = declared(rest)?;
        return Some(Export { exported: name, local: name, declaration: rest.to_owned() });
    };
    let (local, declaration) = match declared(default) {
        Some(name) => (name, default.to_owned()),
        None => (UNNAMED, format!("const {UNNAMED} = {default}")),
    };
    Some(Export { exported: "default", local, declaration })
}

/// Returns the name of the function, class or constant that a line declares.
fn declared(line: &str) -> Option<&str> {
    let (kind, rest) = line.strip_prefix("async ").unwrap_or(line).split_once(' ')?;
    let is_known = matches!(kind, "function" | "function*" | "class" | "const");
    let name = rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next()?;
    (is_known && !name.is_empty()).then_some(name)
}

fn text<'a>(assets: Assets<'a>, name: &str) -> Option<&'a str> {
    let (_, content) = assets.iter().find(|(asset, _)| *asset == name)?;
    std::str::from_utf8(content).ok()
}

/// Resolves a relative path that is written in the file `from`. Returns the name of the file that
/// it leads to.
fn resolved(from: &str, path: &str) -> String {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in path.split('/') {
        match part {
            "." => {}
            ".." => {
                parts.pop();
            }
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::super::assets::ASSETS;
    use super::*;

    const EXAMPLE: Assets<'static> = &[
        ("css/all.css", b"@import './main.css';\n"),
        ("css/main.css", b"p { margin: 0; }\n"),
        ("js/dom.js", b"export const A = 1;\nexport function* f() {\n}\n"),
        ("js/main.js", b"import { A } from './dom.js';\nstart(A);\n"),
        ("js/pages/a/one.js", b"import { f as g } from '../../dom.js';\nexport default page(g);\n"),
        (
            "js/pages/two.js",
            b"import * as one from './a/one.js';\nexport default async function two(page) {\n}\n",
        ),
    ];

    #[test]
    fn main_script_contains_what_it_imports() {
        let rest = "\
$modules['js/dom.js'] = ($export) => {
$export({ get A() { return A; }, get f() { return f; }, });
const A = 1;
function* f() {
}
};
$modules['js/main.js'] = ($export) => {
$export({ });
const { A } = $import('js/dom.js');
start(A);
};
$import('js/main.js');
";
        assert_eq!(script(EXAMPLE, MAIN).strip_prefix(LOADER), Some(rest));
    }

    #[test]
    fn other_scripts_contain_what_the_main_script_lacks() {
        let one = "\
$modules['js/pages/a/one.js'] = ($export) => {
$export({ get default() { return $default; }, });
const { f: g } = $import('js/dom.js');
const $default = page(g);
};
";
        let two = "\
$modules['js/pages/two.js'] = ($export) => {
$export({ get default() { return two; }, });
const one = $import('js/pages/a/one.js');
async function two(page) {
}
};
";
        let import = "import { $import, $modules } from";
        let end = "export default $import";
        assert_eq!(
            script(EXAMPLE, "js/pages/a/one.js"),
            format!("{import} './../../main.js';\n{one}{end}('js/pages/a/one.js').default;\n")
        );
        assert_eq!(
            script(EXAMPLE, "js/pages/two.js"),
            format!("{import} './../main.js';\n{one}{two}{end}('js/pages/two.js').default;\n")
        );
    }

    #[test]
    fn styles_contain_what_they_import() {
        assert_eq!(style(EXAMPLE, "css/all.css"), "p { margin: 0; }\n\n");
    }

    #[test]
    fn all_imports_and_exports_of_our_files_are_understood() {
        for (name, _) in ASSETS.iter().filter(|(name, _)| !name.starts_with(VENDOR)) {
            let text = text(ASSETS, name).expect("text");
            for (_, path) in text.lines().filter_map(import) {
                let file = resolved(name, path);
                assert!(ASSETS.iter().any(|(asset, _)| *asset == file), "{name} imports {path}");
            }
            let joined = match name.rsplit_once('.') {
                Some((_, "js")) => function(name, text),
                Some((_, "css")) => style(ASSETS, name),
                _ => continue,
            };
            let is_left = |line: &&str| {
                ["import ", "import{", "export ", "export{", "await ", "@import"]
                    .iter()
                    .any(|word| line.starts_with(word))
            };
            let left = joined.lines().find(is_left);
            assert_eq!(left, None, "{name} breaks a rule of agent/ui/README.md");
        }
    }

    /// The page loads a single style sheet, so this must import all others.
    #[test]
    fn all_styles_are_imported() {
        let all = text(ASSETS, "css/all.css").expect("text");
        for (name, _) in ASSETS.iter().filter(|(name, _)| name.starts_with("css/")) {
            let line = format!("@import '{}';", name.replace("css/", "./"));
            assert!(*name == "css/all.css" || all.contains(&line), "css/all.css lacks {name}");
        }
    }
}
