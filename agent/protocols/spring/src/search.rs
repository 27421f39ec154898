//! The names of the files for a request, in Spring's order.

use crate::error::{SpringError, SpringResult};
use crate::route::ConfigQuery;

/// The app with the files that all applications share, which is also the stem of their names.
pub(crate) const SHARED: &str = "application";

/// The extensions of property sources. For one stem, an earlier one wins.
const EXTENSIONS: [&str; 4] = [".properties", ".yml", ".yaml", ".json"];

/// Maximum number of folders that the search paths may stand for in one request.
const FOLDERS_MAX: usize = 64;

/// Lists the places where the files for a request and one of its labels can be.
pub(crate) struct FileSearch<'a> {
    /// The apps whose files count, the most specific first. The last one is [`SHARED`].
    pub(crate) apps: Vec<&'a str>,
    profiles: &'a [String],
    /// Folders within each app, the most specific first. The last one is empty, and the others end
    /// with a slash.
    folders: Vec<String>,
}

impl<'a> FileSearch<'a> {
    pub(crate) fn new(query: &'a ConfigQuery, label: &str, paths: &[String]) -> SpringResult<Self> {
        let own = query.apps.iter().rev().map(String::as_str).filter(|app| *app != SHARED);
        let mut folders = Vec::new();
        for path in paths.iter().rev().filter(|path| !path.is_empty()) {
            for profile in query.profiles.iter().rev() {
                for app in query.apps.iter().rev() {
                    let folder = path.replace("{application}", app).replace("{profile}", profile);
                    let folder = folder.replace("{label}", label) + "/";
                    if !folders.contains(&folder) {
                        folders.push(folder);
                    }
                }
                if folders.len() > FOLDERS_MAX {
                    let text = format!("the request names more than {FOLDERS_MAX} folders");
                    return Err(SpringError::bad_request(text));
                }
            }
        }
        folders.push(String::new());
        Ok(Self { apps: own.chain([SHARED]).collect(), profiles: &query.profiles, folders })
    }

    /// Calls `visit` for each possible property source, the most specific first. It gets the position
    /// of an app in `apps`, and the name of a file.
    pub(crate) fn sources(&self, visit: &mut dyn FnMut(usize, &str)) {
        let mut name = String::new();
        for profile in self.profiles.iter().rev().map(Some).chain([None]) {
            let (hyphen, profile) = profile.map_or(("", ""), |profile| ("-", profile.as_str()));
            for stem in &self.apps {
                for (place, app) in self.apps.iter().enumerate() {
                    if app != stem && *app != SHARED && *stem != SHARED {
                        continue;
                    }
                    for folder in &self.folders {
                        for extension in EXTENSIONS {
                            name.clear();
                            name.extend([folder.as_str(), *stem, hyphen, profile, extension]);
                            visit(place, &name);
                        }
                    }
                }
            }
        }
    }

    /// Like [`FileSearch::sources`], for a plain file. Here, the first profile wins.
    pub(crate) fn plain_files(&self, name: &str, visit: &mut dyn FnMut(usize, &str)) {
        let dot = name.rfind('.').filter(|dot| !name[*dot..].contains('/'));
        let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
        for place in 0..self.apps.len() {
            for folder in &self.folders {
                for profile in self.profiles.iter().filter(|profile| *profile != "default") {
                    visit(place, &format!("{folder}{stem}-{profile}{extension}"));
                }
                visit(place, &format!("{folder}{name}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::query_of;

    /// Returns the YAML sources of a request as `app:file`, with `*` for the shared name.
    fn order(target: &str, paths: &[String]) -> String {
        let query = query_of(target).expect("valid");
        let (search, mut found) = (FileSearch::new(&query, "v1", paths).expect("few"), Vec::new());
        search.sources(&mut |app, name| {
            found.extend(name.strip_suffix(".yml").map(|it| format!("{}:{it}", search.apps[app])));
        });
        found.join(" ").replace(SHARED, "*")
    }

    #[test]
    fn later_profiles_and_applications_win_and_shared_files_come_last() {
        let wanted = "a:a-eu *:a-eu a:*-eu *:*-eu a:a-dev *:a-dev a:*-dev *:*-dev a:a *:a a:* *:*";
        assert_eq!(order("/a/dev,eu", &[]), wanted);
        assert!(order("/a,b/dev", &[]).ends_with(" b:b *:b a:a *:a b:* a:* *:*"));
        let paths = ["conf".to_owned(), "{label}/{profile}".to_owned()];
        let wanted = "*:v1/p/*-p *:conf/*-p *:*-p *:v1/p/* *:conf/* *:*";
        assert_eq!(order("/application/p", &paths), wanted);
    }

    #[test]
    fn a_plain_file_is_first_searched_for_each_profile() {
        let query = query_of("/application/dev,default,eu").expect("valid");
        let search = FileSearch::new(&query, "", &[]).expect("few");
        for (name, wanted) in [
            ("a.b.conf", "a.b-dev.conf a.b-eu.conf a.b.conf"),
            ("a.d/b", "a.d/b-dev a.d/b-eu a.d/b"),
        ] {
            let mut found = Vec::new();
            search.plain_files(name, &mut |_, name| found.push(name.to_owned()));
            assert_eq!(found.join(" "), wanted);
        }
    }
}
