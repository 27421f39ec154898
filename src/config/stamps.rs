//! Notices that files of the configuration or certificates have changed.
//!
//! The agent looks at the files regularly. Notifications of the kernel (inotify(7)) would miss
//! changes on network file systems. They would also miss changes by Kubernetes, which does not
//! change a file itself, but a symbolic link on the way to it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use cmdline::flags::ParsedArgs;
use rt::os::FileStamp;

use super::image::ImageSources;
use super::sources;
use super::tree::SettingsTree;

/// Blocks below `tls` in which settings name certificates.
const BLOCKS: [&str; 4] = ["defaults", "internal_rpc", "https", "dns"];

/// State of the files that the settings come from, at one time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FileStamps(BTreeMap<PathBuf, FileStamp>);

impl FileStamps {
    /// Looks at the files and directories that the flags and the image name.
    pub(crate) fn of_sources(given: &ParsedArgs, image: &ImageSources) -> Self {
        let mut stamps = Self::default();
        let named = given.list("config-file").iter().chain(given.list("config-dir"));
        for path in named.map(Path::new).chain(image.config_dir.as_deref()) {
            stamps.add(path, |file| sources::is_read(given, file));
        }
        stamps
    }

    /// Looks at certificates, keys and directories of certificates.
    pub(crate) fn add_certificates(&mut self, paths: &[PathBuf]) {
        paths.iter().for_each(|path| self.add(path, |_| true));
    }

    /// Looks at a file, or at those files of a directory that `counts` accepts. A missing file has
    /// no stamp.
    fn add(&mut self, path: &Path, counts: impl Fn(&Path) -> bool) {
        let Ok(about) = fs::metadata(path) else { return };
        if !about.is_dir() {
            self.0.insert(path.to_owned(), FileStamp::of(&about));
            return;
        }
        let Ok(entries) = fs::read_dir(path) else { return };
        for entry in entries.flatten().take(sources::FILES_MAX) {
            let file = entry.path();
            // Follow links, because Kubernetes replaces their targets.
            if let Ok(about) = fs::metadata(&file)
                && about.is_file()
                && counts(&file)
            {
                self.0.insert(file, FileStamp::of(&about));
            }
        }
    }

    /// Returns which of these certificates have changed since `before`.
    pub(crate) fn changed<'a>(&self, before: &Self, paths: &'a [PathBuf]) -> Vec<&'a Path> {
        let of = |stamps: &Self, path: &Path| {
            let files = stamps.0.iter().filter(|(file, _)| file.starts_with(path));
            files.map(|(file, stamp)| (file.clone(), *stamp)).collect::<Vec<_>>()
        };
        let changed = |path: &&Path| {
            let old = of(before, path);
            !old.is_empty() && old != of(self, path)
        };
        paths.iter().map(PathBuf::as_path).filter(changed).collect()
    }
}

/// Returns the files with certificates or secrets that the settings name.
pub(crate) fn watched_files(tree: &SettingsTree) -> Vec<PathBuf> {
    [certificates(tree), tree.secret_files.clone()].concat()
}

/// Returns the files with certificates that the settings name.
pub(crate) fn certificates(tree: &SettingsTree) -> Vec<PathBuf> {
    let keys = ["cert_file", "key_file", "ca_file", "ca_path"];
    let paths = BLOCKS.iter().flat_map(|block| keys.map(|key| format!("tls.{block}.{key}")));
    // `tls.dns` has no authorities.
    let paths = paths.filter(|path| super::keys::find(path).is_some());
    let mut files: Vec<PathBuf> =
        paths.filter_map(|path| tree.filled(&path).map(PathBuf::from)).collect();
    files.sort();
    files.dedup();
    files
}

#[cfg(test)]
mod tests {
    use cmdline::flags;
    use serde_json::json;

    use super::*;

    #[test]
    fn changes_of_files_that_count_are_noticed() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name);
        let (config, certificate) = (path("conf"), path("cert.pem"));
        fs::create_dir(&config).expect("made");
        fs::write(config.join("a.json"), "{}").expect("written");
        fs::write(&certificate, "1").expect("written");
        let args = [format!("-config-dir={}", config.display())];
        let given = flags::parse(&[&sources::flags()], &args).expect("flags");
        let settings = json!({"tls": {"defaults": {"cert_file": certificate}}});
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &settings).expect("known settings");
        let certificates = certificates(&tree);
        let look = || {
            let mut stamps = FileStamps::of_sources(&given, &ImageSources::default());
            stamps.add_certificates(&certificates);
            stamps
        };
        let first = look();
        assert_eq!(look(), first);
        fs::write(config.join("a.json.swp"), "x").expect("written");
        assert_eq!(look(), first, "the agent does not read this file");
        fs::write(config.join("b.hcl"), "").expect("written");
        let second = look();
        assert_ne!(second, first);
        assert!(second.changed(&first, &certificates).is_empty());
        // Programs that renew certificates write a new file and rename it.
        fs::write(path("new"), "2").expect("written");
        fs::rename(path("new"), &certificate).expect("renamed");
        let third = look();
        assert_eq!(third.changed(&second, &certificates), [certificate.as_path()]);
        fs::remove_file(config.join("b.hcl")).expect("removed");
        assert_ne!(look(), third);
    }
}
