//! Decides to which app each file of a repository belongs, and under which name (no I/O).

use std::collections::{BTreeMap, BTreeSet};

use model::appconfig::{SHARED_APP, check_file_name, check_short_name};
use regex::Regex;
use spring::layout::AppLayout;

const APPLICATION: &str = "{application}";
const PLACEHOLDERS: [&str; 3] = [APPLICATION, "{profile}", "{label}"];
/// Maximum number of search paths, before their wildcards are expanded.
const SEARCH_PATHS_MAX: usize = 16;

/// One of Spring's `search-paths`.
struct SearchPath {
    parts: Vec<String>,
    /// Matches a folder with its final slash, and has one group for each part.
    whole: Regex,
    /// The same up to the part with `{application}`, whose value is the last group.
    app_folder: Option<Regex>,
}

impl SearchPath {
    fn parse(text: &str) -> Result<Self, String> {
        let mut parts: Vec<String> =
            text.split('/').filter(|it| !matches!(*it, "" | ".")).map(Into::into).collect();
        // As in Config Server, `a/**` has the folders below `a`, but not `a` itself.
        if parts.last().is_some_and(|last| last == "**") {
            parts.push("*".to_owned());
        }
        let has_placeholder = |part: &str| PLACEHOLDERS.iter().any(|name| part.contains(name));
        if parts.iter().any(|part| has_wildcard(part) && has_placeholder(part)) {
            return Err(format!(
                "-search-path={text}: one folder cannot have a placeholder and a wildcard"
            ));
        }
        let compile = |pattern: String| {
            Regex::new(&format!("^{pattern}$"))
                .map_err(|_| format!("-search-path={text} is too long"))
        };
        let groups = |parts: &[String]| {
            parts.iter().map(|part| format!("({})", pattern_of(part))).collect::<String>()
        };
        let app_folder = parts.iter().enumerate().find_map(|(at, part)| {
            let (before, after) = part.split_once(APPLICATION)?;
            let (above, before) = (groups(&parts[..at]), name_pattern(before));
            Some(compile(format!("{above}{before}([^/]+){}/", name_pattern(after))))
        });
        Ok(Self { whole: compile(groups(&parts))?, app_folder: app_folder.transpose()?, parts })
    }

    /// Returns the app whose files are in or below `folder`, with the folder that is named after it.
    fn app_of<'a>(&self, folder: &'a str) -> Option<(&'a str, &'a str)> {
        ancestors(folder).find_map(|above| {
            let groups = self.app_folder.as_ref()?.captures(above)?;
            Some((groups.iter().last()??.as_str(), above))
        })
    }

    /// Returns the path once for each folder that its wildcards stand for, in Spring's order.
    fn expand(&self, folders: &BTreeSet<&str>) -> Vec<String> {
        if !self.parts.iter().any(|part| has_wildcard(part)) {
            return vec![self.parts.join("/")];
        }
        let paths = folders.iter().filter_map(|folder| self.whole.captures(folder)).map(|groups| {
            let parts = self.parts.iter().zip(groups.iter().skip(1).flatten());
            let path = parts.map(|(part, found)| match has_wildcard(part) {
                true => found.as_str().to_owned(),
                false => format!("{part}/"),
            });
            path.collect::<String>().trim_end_matches('/').to_owned()
        });
        paths.collect::<BTreeSet<_>>().into_iter().collect()
    }
}

fn has_wildcard(part: &str) -> bool {
    part.contains(['*', '?'])
}

/// Returns the regular expression for a part of a search path and the slash after it.
fn pattern_of(part: &str) -> String {
    if part == "**" { "(?:[^/]+/)*".to_owned() } else { name_pattern(part) + "/" }
}

fn name_pattern(name: &str) -> String {
    let pattern = regex::escape(name).replace(r"\*", "[^/]*").replace(r"\?", "[^/]");
    PLACEHOLDERS.iter().fold(pattern, |pattern, it| pattern.replace(&regex::escape(it), "[^/]+"))
}

/// Returns the folders of a path with their final slashes, the deepest first.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.rmatch_indices('/').map(|(at, _)| &path[..=at])
}

/// The rules that the options give.
pub(super) struct PlacementRules {
    search_paths: Vec<SearchPath>,
    single_app: Option<String>,
}

/// The files of one commit.
#[derive(Debug, Default)]
pub(super) struct PlacedFiles {
    pub(super) apps: BTreeMap<String, PlacedApp>,
    /// The search paths without wildcards.
    pub(super) search_paths: Vec<String>,
    pub(super) problems: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct PlacedApp {
    /// The beginning of the paths that the names lack.
    pub(super) folder: String,
    /// For each name, its position in the list of paths.
    pub(super) files: BTreeMap<String, usize>,
}

impl PlacementRules {
    pub(super) fn new(search_paths: &[String], single_app: Option<&str>) -> Result<Self, String> {
        let texts = search_paths.iter().flat_map(|list| list.split(',')).map(str::trim);
        let search_paths = texts.map(SearchPath::parse).collect::<Result<Vec<_>, _>>()?;
        if search_paths.len() > SEARCH_PATHS_MAX {
            return Err(format!("more than {SEARCH_PATHS_MAX} search paths"));
        }
        single_app.map_or(Ok(()), |app| check_short_name("app", app))?;
        Ok(Self { search_paths, single_app: single_app.map(Into::into) })
    }

    pub(super) fn place(&self, paths: &[&str]) -> PlacedFiles {
        let folders: BTreeSet<&str> = paths.iter().flat_map(|path| ancestors(path)).collect();
        let owners: BTreeMap<&str, _> =
            folders.iter().chain(&[""]).map(|folder| (*folder, self.owner(folder))).collect();
        let owner_of = |path: &str| owners[ancestors(path).next().unwrap_or_default()];
        let search_paths =
            self.search_paths.iter().flat_map(|path| path.expand(&folders)).collect();
        let mut placed = PlacedFiles { search_paths, ..PlacedFiles::default() };
        for (app, folder) in paths.iter().map(|path| owner_of(path)) {
            let new = || PlacedApp { folder: folder.to_owned(), ..PlacedApp::default() };
            let app = placed.apps.entry(app.to_owned()).or_insert_with(new);
            // The files of several folders keep their whole paths.
            if app.folder != folder {
                app.folder.clear();
            }
        }
        for (at, path) in paths.iter().enumerate() {
            let (app, folder) = owner_of(path);
            let Some(PlacedApp { folder: common, files }) = placed.apps.get_mut(app) else {
                continue;
            };
            let name =
                &path[if self.search_paths.is_empty() { folder.len() } else { common.len() }..];
            let valid = check_short_name("app", app).and_then(|()| check_file_name(name));
            let problem = match (valid, files.get(name)) {
                (Err(why), _) => why,
                _ if name.contains(char::REPLACEMENT_CHARACTER) => {
                    "its name is not UTF-8".to_owned()
                }
                (Ok(()), Some(other)) => format!("{} has the same name in its app", paths[*other]),
                (Ok(()), None) => {
                    files.insert(name.to_owned(), at);
                    continue;
                }
            };
            placed.problems.push(format!("{path} is not copied: {problem}"));
        }
        placed.apps.retain(|_, app| !app.files.is_empty());
        placed
    }

    /// Returns the app that the files below a folder would belong to, and how their names could begin.
    pub(super) fn locate<'a>(&'a self, folder: &'a str) -> (&'a str, Vec<&'a str>) {
        let (app, own) = self.owner(folder);
        let whole = (!self.search_paths.is_empty()).then_some(folder);
        (app, [&folder[own.len()..]].into_iter().chain(whole).collect())
    }

    /// Returns the app of the files in a folder, and the folder of this app.
    ///
    /// With search paths, every application can get the files of the shared app. So it has all that do
    /// not clearly belong to one application. The deepest folder that a search path names decides.
    fn owner<'a>(&'a self, folder: &'a str) -> (&'a str, &'a str) {
        const SHARED: (&str, &str) = (SHARED_APP, "");
        if let Some(app) = &self.single_app {
            return (app, "");
        }
        if self.search_paths.is_empty() {
            return folder.find('/').map_or(SHARED, |at| (&folder[..at], &folder[..=at]));
        }
        for above in ancestors(folder) {
            let mut claims = self.search_paths.iter().filter_map(|path| {
                let app = path.app_of(above);
                let is_named = path.whole.is_match(above) || app.is_some_and(|(_, it)| it == above);
                is_named.then_some(app)
            });
            if let Some(first) = claims.next() {
                let is_clear = claims.all(|claim| claim == first);
                let is_valid =
                    |app: &str| app != SHARED_APP && check_short_name("app", app).is_ok();
                return first.filter(|(app, _)| is_clear && is_valid(app)).unwrap_or(SHARED);
            }
        }
        SHARED
    }
}

impl PlacedFiles {
    /// Returns the layout of an app, if Spring's clients need one.
    pub(super) fn layout(&self, app: &str) -> Option<AppLayout> {
        let folder = self.apps.get(app).map(|app| app.folder.clone()).unwrap_or_default();
        let layout =
            AppLayout { folder, search_paths: self.search_paths.clone(), is_current: false };
        (!self.search_paths.is_empty()).then_some(layout)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn rules(search_paths: &str) -> PlacementRules {
        let paths: Vec<String> = search_paths.split_whitespace().map(Into::into).collect();
        PlacementRules::new(&paths, None).expect("valid")
    }

    #[test]
    fn files_go_to_the_app_that_their_folder_names() {
        for (search_paths, paths, wanted) in [
            ("", "a.yml application/b.yml shop/x/c.yml", "*:a.yml *:b.yml shop:x/c.yml"),
            (
                "{application}",
                "a.yml application/b.yml shop/c.yml",
                "*:a.yml *:application/b.yml shop:c.yml",
            ),
            ("common,{application}", "common/x/a.yml shop/b.yml", "*:common/x/a.yml shop:b.yml"),
            (
                "conf conf/{application}",
                "conf/a.yml conf/shop/b.yml x/c",
                "*:conf/a.yml *:x/c shop:b.yml",
            ),
            ("{application}/{profile}", "shop/a.yml shop/dev/b.yml", "shop:a.yml shop:dev/b.yml"),
            (
                "{profile}/{application}-conf",
                "a/shop-conf/x b/shop-conf/x",
                "shop:a/shop-conf/x shop:b/shop-conf/x",
            ),
            ("*", "shop/a.yml", "*:shop/a.yml"),
        ] {
            let placed = rules(search_paths).place(&paths.split(' ').collect::<Vec<_>>());
            let files = placed.apps.iter().flat_map(|(name, app)| {
                app.files
                    .keys()
                    .map(move |file| format!("{}:{file}", name.replace(SHARED_APP, "*")))
            });
            assert_eq!(files.collect::<Vec<_>>().join(" "), wanted, "{search_paths}");
        }
    }

    #[test]
    fn wildcards_become_the_folders_that_exist() {
        let paths = ["bar2/a", "bar1/x/a", "shop/eu/a", "cart/eu/a"];
        let placed = rules("foo,bar* {application}/e? bar1/**").place(&paths);
        assert_eq!(placed.search_paths.join(" "), "foo bar1 bar2 {application}/eu bar1/x");
        assert!(PlacementRules::new(&["{application}*".into()], None).is_err());
    }

    proptest! {
        #[test]
        fn each_file_is_placed_under_its_path_or_reported(
            search_paths in r"((\{application\}|\{profile\}|a|\*|\*\*|é\?)/?[ /]){1,4}",
            paths in prop::collection::btree_set("((a|b|é |application)/){0,3}[xy\n]", 0..8),
        ) {
            let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
            let placed = rules(&search_paths).place(&paths);
            let mut count = placed.problems.len();
            for app in placed.apps.values() {
                for (name, at) in &app.files {
                    prop_assert_eq!(format!("{}{name}", app.folder), paths[*at]);
                    count += 1;
                }
            }
            prop_assert_eq!(count, paths.len());
        }
    }
}
