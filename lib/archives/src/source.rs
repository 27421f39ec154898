//! Finds the files to import in a folder or ZIP archive from Muster, Nacos or Apollo.

use std::fs::File;
use std::io::{self, BufReader, Cursor};
use std::path::{Path, PathBuf};

use crate::apollo::{self, ApolloExport};
use crate::archive::{self, ArchiveLimits};
use crate::folder::{self, ManifestEntry};
use crate::nacos;
use crate::tree::{FILE_BYTES_MAX, FileTree};
use crate::warning::ImportWarning;

/// What the user says about an export.
#[derive(Clone, Copy, Default)]
pub struct ImportOptions<'a> {
    /// The app that gets all files, with their paths as names.
    pub app: Option<&'a str>,
    /// The environment to take from an export of Apollo.
    pub environment: Option<&'a str>,
}

/// A folder, an archive or a single file to import.
pub struct ImportSource {
    tree: FileTree,
    /// The files with their paths, sorted by their names.
    pub files: Vec<(PathBuf, ManifestEntry)>,
    /// The parts that are left out.
    pub warnings: Vec<ImportWarning>,
    /// The environments of Apollo, if the user has yet to choose one. There are no files then.
    pub environments: Vec<String>,
}

impl ImportSource {
    /// Lists the files of a folder or file on the disk.
    pub fn open(path: &Path, options: ImportOptions<'_>) -> Result<Self, String> {
        if !path.is_file() {
            return Self::list(FileTree::Disk, path, options);
        }
        let file = File::open(path).map_err(|error| unreadable(path, &error))?;
        let tree = archive::unpack(BufReader::new(file), path, ArchiveLimits::OF_COMMANDS);
        Self::list(tree.map_err(|error| unreadable(path, &error))?, path, options)
    }

    /// Lists the files of an upload with this name, without any access to the disk.
    pub fn of_upload(name: &str, bytes: &[u8], options: ImportOptions<'_>) -> Result<Self, String> {
        let path = Path::new(name);
        let tree = archive::unpack(Cursor::new(bytes), path, ArchiveLimits::OF_REQUESTS);
        Self::list(tree.map_err(|error| unreadable(path, &error))?, path, options)
    }

    /// Returns the content to publish for one of the files.
    pub fn read(&self, path: &Path, entry: &ManifestEntry) -> Result<Vec<u8>, String> {
        let content =
            self.tree.read(path, FILE_BYTES_MAX).map_err(|error| unreadable(path, &error))?;
        // The exports of Muster and Nacos name the format, and have the contents as they are.
        if entry.format.is_some() {
            return Ok(content);
        }
        if apollo::resembles_items(&content) {
            apollo::check_items(&self.tree, path)?;
        }
        let converted = apollo::content(path, &content);
        Ok(converted.map_or(content, String::into_bytes))
    }

    fn list(tree: FileTree, root: &Path, options: ImportOptions<'_>) -> Result<Self, String> {
        let wrapped = wrapped_export(&tree, root);
        let root = wrapped.as_deref().unwrap_or(root);
        let mut warnings = Vec::new();

        if options.app.is_none()
            && !tree.has_file(&root.join(folder::MANIFEST))
            && let Some(export) = apollo::list(&tree, root, options.environment, &mut warnings)?
        {
            let ApolloExport { files, environments } = export;
            return Ok(Self { tree, files, warnings, environments });
        }
        if options.environment.is_some() {
            return Err("-env applies only to a whole export of Apollo".to_owned());
        }

        let items = nacos::listed_items(&tree, root)?;
        let listed = nacos::listed_paths(&items);
        let mut files = folder::read(&tree, root, options.app, &listed, &mut warnings)?;
        warnings.extend(nacos::missing_paths(listed, root, &files).map(ImportWarning::Missing));
        nacos::describe(&items, &mut files);
        nacos::add_old_app_names(&tree, root, &mut files)?;
        Ok(Self { tree, files, warnings, environments: Vec::new() })
    }
}

fn unreadable(path: &Path, error: &io::Error) -> String {
    format!("cannot read {}: {error}", path.display())
}

/// Returns the only folder of an archive, if that is an export of Muster or Nacos. File managers add
/// this level when they pack a folder.
fn wrapped_export(tree: &FileTree, root: &Path) -> Option<PathBuf> {
    let FileTree::Memory(_) = tree else { return None };
    let children = tree.children(root).ok()?;
    let [(only, _)] = &children[..] else { return None };
    let marks = [folder::MANIFEST, nacos::METADATA, nacos::OLD_METADATA];
    marks.iter().any(|mark| tree.has_file(&only.join(mark))).then(|| only.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::name::FileName;

    fn entry(name: &str) -> ManifestEntry {
        let file = FileName { app: "shop".into(), variant: String::new(), name: name.into() };
        ManifestEntry { file, ..Default::default() }
    }

    #[test]
    fn packed_files_with_any_name_come_back() {
        let mut names = ["a", "a/b", "A", "c/d", "c", "c.d", ".env", "../x", "e\\f", "商"];
        let files = names.map(|name| (entry(name), name.as_bytes().to_vec()));
        let packed = archive::pack(files.into()).expect("packed");

        let source =
            ImportSource::of_upload("a.zip", &packed, ImportOptions::default()).expect("read");
        names.sort_unstable();
        assert_eq!(source.files.len(), names.len());
        for ((path, entry), name) in source.files.iter().zip(names) {
            assert_eq!(entry.file.name, name);
            assert_eq!(source.read(path, entry).expect("read"), name.as_bytes());
        }
    }

    #[test]
    fn an_export_in_a_folder_with_names_in_gbk_opens() {
        // The second byte of the last character is a backslash in GBK.
        let names = [("FOLDERNAME", "新建文件夹"), ("README", "说明乗")];
        let mut writer = archive::ArchiveWriter::new();
        for (path, content) in [
            ("FOLDERNAME/.meta.yml", "shop.a~yml.app=cart"),
            ("FOLDERNAME/shop/a.yml", "a: 1"),
            ("FOLDERNAME/README.txt", "text"),
        ] {
            writer.add_metadata(path, content.as_bytes()).expect("written");
        }
        let mut packed = writer.finish().expect("packed");
        for (placeholder, name) in names {
            let name = encoding_rs::GBK.encode(name).0;
            while let Some(at) =
                packed.windows(name.len()).position(|it| it == placeholder.as_bytes())
            {
                packed[at..at + name.len()].copy_from_slice(&name);
            }
        }

        let source =
            ImportSource::of_upload("a.zip", &packed, ImportOptions::default()).expect("read");
        let [(_, found)] = &source.files[..] else { panic!("{} files", source.files.len()) };
        assert_eq!(
            (found.file.path(), &*found.attributes["appName"]),
            ("shop/a.yml".into(), "cart")
        );
        let warnings: Vec<_> = source.warnings.iter().map(ToString::to_string).collect();
        assert!(matches!(&warnings[..], [only] if only.contains("说明乗.txt")), "{warnings:?}");
    }

    #[test]
    fn limits_count_entries_and_unpacked_bytes() {
        let packed = archive::pack(vec![(entry("a"), vec![0; 10_000])]).expect("packed");
        for (entries, bytes, fits) in [(2, 11_000, true), (1, 11_000, false), (2, 9_000, false)] {
            let limits = ArchiveLimits { entries, bytes };
            let tree = archive::unpack(Cursor::new(&packed[..]), Path::new("a.zip"), limits);
            assert_eq!(tree.is_ok(), fits);
        }
    }
}
