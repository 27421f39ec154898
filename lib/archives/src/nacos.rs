//! The exports of Nacos. They have the files at `<group>/<data id>`, and their types and descriptions
//! in `.metadata.yml`. The older form has no types, and at most a `.meta.yml`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use model::appconfig::attributes::belongs_to_file;
use model::appconfig::{has_cipher_prefix, labels};
use model::row::AppFormatV1;
use model::text::encoding::decode;

use crate::archive::ArchiveLimits;
use crate::folder::ManifestEntry;
use crate::name::FileName;
use crate::tree::{FILE_BYTES_MAX, FileTree};

pub(crate) const METADATA: &str = ".metadata.yml";
pub(crate) const OLD_METADATA: &str = ".meta.yml";
/// The attribute with the name of a file's application.
pub(crate) const APP_NAME: &str = "appName";
/// The field with the tags of a file, which are its labels in Muster.
const TAGS: &str = "configTags";

/// The fields of each item in the list of `.metadata.yml`, without the empty ones.
pub(crate) type ListedItems = BTreeMap<String, BTreeMap<String, String>>;

/// Reads the metadata. A folder without any has no items.
pub(crate) fn listed_items(tree: &FileTree, root: &Path) -> Result<ListedItems, String> {
    let path = root.join(METADATA);
    if !tree.has_file(&path) {
        return Ok(ListedItems::new());
    }
    read_items(tree, &path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// Returns the paths of the listed files within the export.
pub(crate) fn listed_paths(items: &ListedItems) -> BTreeSet<String> {
    items.values().filter_map(listed_path).collect()
}

pub(crate) fn listed_path(item: &BTreeMap<String, String>) -> Option<String> {
    Some(format!("{}/{}", item.get("group")?, item.get("dataId")?))
}

/// Returns the listed paths that are neither the name nor the place of one of the files.
pub(crate) fn missing_paths(
    mut listed: BTreeSet<String>,
    root: &Path,
    files: &[(PathBuf, ManifestEntry)],
) -> impl Iterator<Item = String> {
    for (_, entry) in files {
        listed.remove(&entry.file.path());
    }

    let places: BTreeSet<&PathBuf> = files.iter().map(|(path, _)| path).collect();
    listed.into_iter().filter(move |path| !places.contains(&root.join(path)))
}

/// Adds to the files what the metadata says.
pub(crate) fn describe(items: &ListedItems, files: &mut [(PathBuf, ManifestEntry)]) {
    let by_name: BTreeMap<_, _> =
        items.values().map(|item| ((item.get("group"), item.get("dataId")), item)).collect();
    for (_, entry) in files {
        // Nacos encrypts these files, but exports them in plain text, and often without any metadata.
        // Only an export of Muster has formats by now, and it says which files are secret.
        entry.secret |= entry.format.is_none() && has_cipher_prefix(&entry.file.name);
        let Some(item) = by_name.get(&(Some(&entry.file.app), Some(&entry.file.name))) else {
            continue;
        };
        let format =
            item.get("type").map(|name| AppFormatV1::parse(name).unwrap_or(AppFormatV1::Text));
        entry.format = format.map(|format| format.as_str().to_owned());
        entry.description = item.get("desc").cloned().unwrap_or_default();
        let attributes = item.iter().filter(|(name, value)| belongs_to_file(name, value));
        entry.attributes.extend(attributes.map(|(name, value)| (name.clone(), value.clone())));

        entry.labels = labels::read(entry.adapter_data().as_deref().map(str::as_bytes));
        entry.attributes.remove(TAGS);
    }
}

/// Adds to the files the names of their applications from the older metadata, if there is any.
pub(crate) fn add_old_app_names(
    tree: &FileTree,
    root: &Path,
    files: &mut [(PathBuf, ManifestEntry)],
) -> Result<(), String> {
    let path = root.join(OLD_METADATA);
    if !tree.has_file(&path) {
        return Ok(());
    }
    let unreadable = |why: String| format!("cannot read {OLD_METADATA}: {why}");
    let content =
        tree.read(&path, FILE_BYTES_MAX).map_err(|error| unreadable(error.to_string()))?;
    let text = decode(&content).map_err(unreadable)?;
    let pairs = text.split(['\r', '\n']).filter_map(|line| line.split_once('='));
    let names: BTreeMap<_, _> = pairs.take(ArchiveLimits::OF_COMMANDS.entries).collect();

    for (_, entry) in files {
        if let Some(name) = names.get(&*old_key(&entry.file)) {
            entry.attributes.entry(APP_NAME.to_owned()).or_insert_with(|| (*name).to_owned());
        }
    }
    Ok(())
}

/// Returns the key under which the old metadata has the application of a file.
pub(crate) fn old_key(file: &FileName) -> String {
    match file.name.rsplit_once('.') {
        Some((stem, extension)) => format!("{}.{stem}~{extension}.app", file.app),
        None => format!("{}.{}.app", file.app, file.name),
    }
}

fn read_items(tree: &FileTree, path: &Path) -> Result<ListedItems, String> {
    let content = tree.read(path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    let documents =
        formats::flat::documents(AppFormatV1::Yaml, &content).map_err(|error| error.to_string())?;
    let mut items: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for property in documents.iter().flatten().filter(|property| property.value != "") {
        let Some((item, field)) = property.key.split_once('.') else { continue };
        let text =
            property.value.as_str().map_or_else(|| property.value.to_string(), str::to_owned);
        items.entry(item.to_owned()).or_default().insert(field.to_owned(), text);
    }
    Ok(items)
}
