//! The folder that `export` writes and `import` reads.
//!
//! A file is at `<app>/<name>`, or at `<app>+<variant>/<name>`; no app has a `+` in its name. The
//! manifest records what a path cannot say: format, description, attributes and flags. It also has
//! the true names of the files that needed another path, such as `../x`, or `a/b` next to a file `a`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{MAIN_SEPARATOR, Path, PathBuf};

use model::appconfig::attributes::{self, FileAttributes};
use model::appconfig::labels;
use model::row::{AppFileV1, AppReleaseInfoV1};
use model::text::encoding::decode;
use rt::os;
use serde::{Deserialize, Serialize};

use crate::name::FileName;
use crate::tree::{FileTree, PathKind};
use crate::warning::ImportWarning;

pub(crate) const MANIFEST: &str = ".muster.json";
/// The folder of the files that cannot be stored under their own name.
const RENAMED: &str = "+renamed";
/// Most bytes of a manifest, which is enough for all files of a namespace.
const MANIFEST_BYTES_MAX: u64 = 256 << 20;
/// Most characters of a name that [`plain_name`] returns.
const PLAIN_NAME_MAX: usize = 100;

/// The manifest's entry for one file.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ManifestEntry {
    /// The true name of the file.
    #[serde(flatten)]
    pub file: FileName,
    /// `None` keeps the format of an existing file, and else follows the extension.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// What the file is for; may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Whether the servers encrypt the file. An export has it unencrypted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub secret: bool,
    /// Whether Apollo's clients of other apps get the file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub public: bool,
    /// The labels of the file. If there are none, an existing file keeps its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// Its other attributes, such as `appName`. An existing file keeps those that are missing.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: FileAttributes,
}

impl ManifestEntry {
    /// Returns the entry for a stored file with its current release.
    pub fn of(row: &AppFileV1, current: &AppReleaseInfoV1) -> Self {
        let [app, variant, name] =
            [&row.id.app, &row.id.variant, &row.id.name].map(ToString::to_string);
        Self {
            file: FileName { app, variant, name },
            format: Some(row.format.as_str().to_owned()),
            description: row.description.to_string(),
            secret: row.secret,
            public: row.public,
            labels: labels::read(current.adapter_data.as_deref()),
            attributes: attributes::read(current.adapter_data.as_deref()),
        }
    }

    /// Returns the adapter data that gives a file the labels and attributes of this entry.
    pub fn adapter_data(&self) -> Option<String> {
        attributes::encode(&self.labels, &self.attributes)
    }
}

/// The entries of the manifest, by their path in the folder.
pub(crate) type Manifest = BTreeMap<String, ManifestEntry>;

/// Returns the end of a name, with only characters that are harmless in a path.
pub fn plain_name(name: &str) -> String {
    let last = name.rsplit('/').next().unwrap_or_default();
    let harmless = |c: char| if c.is_ascii_alphanumeric() || "._-".contains(c) { c } else { '_' };
    let plain: String = last.chars().map(harmless).collect();
    match &plain[plain.len().saturating_sub(PLAIN_NAME_MAX)..] {
        "" | "." | ".." => "file".to_owned(),
        plain if os::is_literal_name(plain) => plain.to_owned(),
        plain => format!("_{}", plain.trim_end_matches('.')),
    }
}

/// Returns the path that shows the name of a file, unless it would leave the folder, mean another
/// file, or lead into a hidden folder such as `.git`.
pub(crate) fn natural_path(file: &FileName) -> Option<String> {
    let separator = if file.variant.is_empty() { "" } else { "+" };
    let path = format!("{}{separator}{}/{}", file.app, file.variant, file.name);
    let (folders, last) = path.rsplit_once('/')?;
    let is_safe = folders.split('/').all(|folder| !folder.is_empty() && !folder.starts_with('.'))
        && !matches!(&*last.to_ascii_lowercase(), "" | "." | ".." | ".git");
    (is_safe && os::is_literal_path(&path)).then_some(path)
}

/// Returns the path for the next file of a manifest, if it cannot have its natural one.
pub(crate) fn renamed_path(manifest: &Manifest, file: &FileName) -> String {
    format!("{RENAMED}/{}-{}", manifest.len() + 1, plain_name(&file.name))
}

/// A folder that is being exported.
pub struct FolderWriter<'a> {
    root: &'a Path,
    manifest: Manifest,
}

impl<'a> FolderWriter<'a> {
    /// Creates the folder. An existing one may only contain hidden entries, which are never
    /// entered. So no link in it can lead a write to another place.
    pub fn create(root: &'a Path) -> io::Result<Self> {
        fs::create_dir_all(root)?;
        for entry in fs::read_dir(root)? {
            if !entry?.file_name().as_encoded_bytes().starts_with(b".") {
                return Err(io::Error::other("it is not empty; name a new folder, or empty it"));
            }
        }
        Ok(FolderWriter { root, manifest: Manifest::new() })
    }

    /// Writes a file, and notes it for the manifest.
    pub fn add(&mut self, entry: ManifestEntry, content: &[u8]) -> io::Result<()> {
        let create = |path: String| {
            let whole = self.root.join(&path);
            fs::create_dir_all(whole.parent().unwrap_or(self.root))?;
            let mode = if entry.secret { os::PRIVATE } else { 0o666 };
            let file = os::create_new(&whole, mode)?;
            io::Result::Ok((path, file))
        };
        // Only the file system knows all names that it refuses, or takes for the same.
        let (path, mut file) = match natural_path(&entry.file).map(create) {
            Some(Ok(created)) => created,
            _ => create(renamed_path(&self.manifest, &entry.file))?,
        };
        self.manifest.insert(path, entry);
        file.write_all(content)
    }

    /// Writes the manifest, and returns the number of files.
    pub fn finish(self) -> io::Result<usize> {
        let path = self.root.join(MANIFEST);
        // The manifest of an earlier export is removed, not overwritten, because it may be a link.
        let _ = fs::remove_file(&path);
        let json = serde_json::to_string_pretty(&self.manifest)? + "\n";
        File::create_new(path)?.write_all(json.as_bytes())?;
        Ok(self.manifest.len())
    }
}

/// Returns the files in a folder, each with its path, sorted by their names. The manifest only
/// describes files that are found, so it cannot name anything outside the folder. With `app`, the
/// folder has the files of this app only, at `<name>`. `listed` has further paths that count even if
/// they are hidden.
pub(crate) fn read(
    tree: &FileTree,
    root: &Path,
    app: Option<&str>,
    listed: &BTreeSet<String>,
    warnings: &mut Vec<ImportWarning>,
) -> Result<Vec<(PathBuf, ManifestEntry)>, String> {
    let manifest = read_manifest(tree, &root.join(MANIFEST))?;
    if app.is_some() && !manifest.is_empty() {
        return Err(format!("{} is an export, which names its apps; omit -app", root.display()));
    }
    let mut found = BTreeMap::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        let failed = |error: io::Error| format!("cannot read {}: {error}", folder.display());
        for (path, kind) in tree.children(&folder).map_err(failed)? {
            let Some(relative) = path.strip_prefix(root).ok().and_then(Path::to_str) else {
                return Err(format!("the name of {} is not UTF-8", path.display()));
            };
            let relative = &*relative.replace(MAIN_SEPARATOR, "/");
            let name = relative.rsplit('/').next().unwrap_or_default();
            let is_hidden =
                (name.starts_with('.') || name.ends_with('~')) && !listed.contains(relative);
            let shown = || path.display().to_string();
            let in_app = app.filter(|_| !is_hidden).map(|app| (app, relative));
            let entry = match (manifest.get(relative), in_app.or(relative.split_once('/'))) {
                (Some(entry), _) if kind == PathKind::File => entry.clone(),
                (_, Some((top, name)))
                    if kind == PathKind::File && !is_hidden && top != RENAMED =>
                {
                    let (app, variant) = top.split_once('+').unwrap_or((top, ""));
                    let [app, variant, name] = [app, variant, name].map(str::to_owned);
                    ManifestEntry { file: FileName { app, variant, name }, ..Default::default() }
                }
                (_, inside_app) => {
                    match inside_app {
                        _ if kind == PathKind::Folder && !name.starts_with('.') => {
                            folders.push(path.clone())
                        }
                        None if is_hidden => {}
                        _ if kind == PathKind::Other => {
                            warnings.push(ImportWarning::Irregular(shown()))
                        }
                        None => warnings.push(ImportWarning::NoApp(shown())),
                        Some(_) => warnings.push(ImportWarning::Unlisted(shown())),
                    }
                    continue;
                }
            };
            if let Some((other, entry)) = found.insert(entry.file.clone(), (path.clone(), entry)) {
                let (path, other) = (path.display(), other.display());
                return Err(format!("both {path} and {other} are {}", entry.file));
            }
        }
    }
    Ok(found.into_values().collect())
}

fn read_manifest(tree: &FileTree, path: &Path) -> Result<Manifest, String> {
    let manifest = match tree.read(path, MANIFEST_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Manifest::new()),
        Err(error) => Err(error.to_string()),
        Ok(bytes) => decode(&bytes).and_then(|text| parse_manifest(&text)),
    };
    manifest.map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn parse_manifest(text: &str) -> Result<Manifest, String> {
    let mut manifest: Manifest = serde_json::from_str(text).map_err(|error| error.to_string())?;
    for entry in manifest.values_mut() {
        entry.labels = labels::read(Some(&labels::encode(&entry.labels.join(","))?));
        entry.attributes.retain(|name, value| attributes::belongs_to_file(name, value));
    }
    Ok(manifest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_with_any_name_stay_in_the_folder_and_come_back() {
        let outer = tempfile::tempdir().expect("a folder");
        let root = outer.path().join("in/side");
        let (long, absolute) = ("n".repeat(400), format!("{}/x", outer.path().display()));
        let names = ["a", "a/b", "c/d.yml", ".env", "../x", "../../x", "..", "e//f", "g/", "h~"];
        let names = names.into_iter().chain([".git", ".git/config", &*long, &*absolute]);
        let mut expected = BTreeMap::new();
        let mut writer = FolderWriter::create(&root).expect("created");
        for name in names {
            for (app, variant) in [("shop", ""), ("shop", "eu"), ("..", "")] {
                let [app, variant, name] = [app, variant, name].map(str::to_owned);
                let file = FileName { app, variant, name };
                let entry = ManifestEntry { file: file.clone(), ..Default::default() };
                writer.add(entry, file.to_string().as_bytes()).expect("written");
                expected.insert(file.clone(), file.to_string());
            }
        }
        writer.finish().expect("finished");
        let content = |path| fs::read_to_string(path).expect("a text");
        let found = read(&FileTree::Disk, &root, None, &BTreeSet::new(), &mut Vec::new())
            .expect("read")
            .into_iter();
        let found: BTreeMap<_, _> =
            found.map(|(path, entry)| (entry.file, content(path))).collect();
        assert_eq!(found, expected);
        assert!(root.join("shop+eu/c/d.yml").is_file() && !root.join("shop/.git").exists());
        for folder in [outer.path(), &outer.path().join("in")] {
            assert_eq!(fs::read_dir(folder).expect("a folder").count(), 1);
        }
        assert!(FolderWriter::create(&root).is_err(), "it is not empty");
    }
}
