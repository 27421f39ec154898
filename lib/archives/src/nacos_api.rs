//! The archives that Nacos's API exports and imports. Unlike the command, this import takes only the
//! entries that Nacos would take.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Cursor};
use std::path::{MAIN_SEPARATOR, Path};

use formats::yaml_text::quoted;

use crate::archive::{self, ArchiveLimits, ArchiveWriter};
use crate::folder::{self, MANIFEST, ManifestEntry};
use crate::nacos::{self, APP_NAME, METADATA, OLD_METADATA, old_key};
use crate::name::FileName;
use crate::tree::{FILE_BYTES_MAX, FileTree};

/// The name of an upload in errors.
const ROOT: &str = "archive";

/// A file in an archive of Nacos.
pub struct NacosFile {
    /// Its name, description and flags.
    pub entry: ManifestEntry,
    /// Its type in Nacos, which has more types than Muster has formats.
    pub content_type: Option<String>,
    /// Its attribute `appName`.
    pub app_name: Option<String>,
    /// Its content, unencrypted.
    pub content: Vec<u8>,
}

/// The form in which an archive describes its files.
#[derive(Clone, Copy)]
pub enum NacosLayout {
    /// `.meta.yml`, with only the names of applications.
    Old,
    /// `.metadata.yml`, also with types, descriptions and tags.
    Current,
}

impl NacosLayout {
    /// Returns a ZIP archive. It also has Muster's manifest if a flag or a name would be lost without it.
    pub fn pack(self, files: Vec<NacosFile>) -> io::Result<Vec<u8>> {
        let (name, metadata) = match self {
            Self::Old => (OLD_METADATA, files.iter().filter_map(old_line).collect()),
            Self::Current if files.is_empty() => (METADATA, "metadata: []\n".to_owned()),
            Self::Current => {
                (METADATA, format!("metadata:\n{}", files.iter().map(item).collect::<String>()))
            }
        };

        let mut writer = ArchiveWriter::new();
        for file in files {
            writer.add(file.entry, &file.content)?;
        }
        if !metadata.is_empty() {
            writer.add_metadata(name, metadata.as_bytes())?;
        }

        let mut entries = writer.manifest.iter();
        if entries.any(|(path, it)| it.secret || it.public || !is_usual_path(path, &it.file)) {
            writer.add_manifest()?;
        }
        writer.finish()
    }
}

/// The contents of an uploaded archive.
pub struct NacosUpload {
    /// The files, sorted by their names.
    pub files: Vec<NacosFile>,
    /// The paths that are not imported, including those that only the metadata has.
    pub unrecognized: BTreeSet<String>,
}

impl NacosUpload {
    /// Unpacks an archive within the limits of a request. Anything but an archive has no files.
    pub fn read(bytes: &[u8]) -> Result<Self, String> {
        let root = Path::new(ROOT);
        let unreadable = |error: io::Error| format!("cannot read the archive: {error}");
        let tree = archive::unpack(Cursor::new(bytes), root, ArchiveLimits::OF_REQUESTS)
            .map_err(unreadable)?;
        let mut unrecognized = paths(&tree);
        let has_manifest = unrecognized.remove(MANIFEST);
        let has_metadata = unrecognized.remove(METADATA);
        unrecognized.remove(OLD_METADATA);

        let items = nacos::listed_items(&tree, root)?;
        let mut found = folder::read(&tree, root, None, &unrecognized, &mut Vec::new())?;
        nacos::describe(&items, &mut found);
        nacos::add_old_app_names(&tree, root, &mut found)?;
        let mut listed: BTreeMap<_, _> =
            items.values().filter_map(|item| Some((nacos::listed_path(item)?, item))).collect();

        let mut files = Vec::new();
        for (path, entry) in found {
            let item = listed.remove(&entry.file.path());
            let has_name = has_manifest || is_usual_path(&relative(&path), &entry.file);
            if !has_name || !entry.file.variant.is_empty() || (has_metadata && item.is_none()) {
                continue;
            }

            let field = |name: &str| item?.get(name).cloned();
            unrecognized.remove(&relative(&path));
            files.push(NacosFile {
                content_type: field("type").or_else(|| entry.format.clone()),
                app_name: entry.attributes.get(APP_NAME).cloned(),
                content: tree.read(&path, FILE_BYTES_MAX).map_err(unreadable)?,
                entry,
            });
        }
        unrecognized.extend(listed.into_keys());
        Ok(Self { files, unrecognized })
    }
}

fn paths(tree: &FileTree) -> BTreeSet<String> {
    let FileTree::Memory(files) = tree else { return BTreeSet::new() };
    files.keys().map(|path| relative(path)).collect()
}

fn relative(path: &Path) -> String {
    path.strip_prefix(ROOT).unwrap_or(path).to_string_lossy().replace(MAIN_SEPARATOR, "/")
}

/// Whether Nacos takes the entry at this path for this file.
fn is_usual_path(path: &str, file: &FileName) -> bool {
    path == file.path() && !file.name.contains('/')
}

fn old_line(file: &NacosFile) -> Option<String> {
    let app =
        file.app_name.as_ref().filter(|app| !app.is_empty() && !app.contains(['\r', '\n']))?;
    Some(format!("{}={app}\r\n", old_key(&file.entry.file)))
}

fn item(file: &NacosFile) -> String {
    let tags = match &file.entry.labels[..] {
        [] => String::new(),
        labels => format!("  configTags: {}\n", quoted(&labels.join(","))),
    };
    format!(
        "- appName: {}\n{tags}  dataId: {}\n  desc: {}\n  group: {}\n  type: {}\n",
        quoted(file.app_name.as_deref().unwrap_or_default()),
        quoted(&file.entry.file.name),
        quoted(&file.entry.description),
        quoted(&file.entry.file.app),
        quoted(file.content_type.as_deref().unwrap_or("text")),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const DESCRIPTION: &str = "a: \"b\" \\ #\n\u{85}商";

    fn file(name: &str) -> NacosFile {
        let file = FileName { app: "007".into(), variant: String::new(), name: name.into() };
        let secret = name == "secret";
        NacosFile {
            entry: ManifestEntry {
                file,
                secret,
                description: DESCRIPTION.into(),
                ..Default::default()
            },
            content_type: Some("html".into()),
            app_name: Some("no".into()),
            content: name.into(),
        }
    }

    #[test]
    fn odd_names_and_secrets_come_back_from_both_layouts() {
        for layout in [NacosLayout::Old, NacosLayout::Current] {
            for names in [&[".env", "1.10", "x~"][..], &["A", "a"], &["a/b"], &["secret"], &[]] {
                let packed =
                    layout.pack(names.iter().copied().map(file).collect()).expect("packed");
                let upload = NacosUpload::read(&packed).expect("read");

                assert_eq!(upload.unrecognized, BTreeSet::new());
                assert_eq!(upload.files.len(), names.len());
                for (found, name) in upload.files.iter().zip(names) {
                    assert_eq!(found.entry.file, file(name).entry.file);
                    assert_eq!(found.entry.secret, *name == "secret");
                    assert_eq!(found.app_name.as_deref(), Some("no"));
                    assert_eq!(found.content, name.as_bytes());
                }
            }
        }
    }

    #[test]
    fn the_current_layout_keeps_any_description_and_type() {
        let packed = NacosLayout::Current.pack(vec![file("a")]).expect("packed");
        let upload = NacosUpload::read(&packed).expect("read");
        assert_eq!(upload.files[0].entry.description, DESCRIPTION);
        assert_eq!(upload.files[0].content_type.as_deref(), Some("html"));
    }
}
