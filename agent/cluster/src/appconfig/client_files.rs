//! Finds what differs from the files that a client has (no I/O).

use std::collections::BTreeMap;
use std::ops::Bound;

use model::appconfig::{AppClient, ContentBody, FileView, ReleaseView};
use model::row::AppFileIdV1;
use model::rpc::RpcError;
use model::{LogIndex, Name};
use sha2::{Digest as _, Sha256};

use super::HeldRelease;
use super::hash::hash_text;

/// A client's description of its copy of a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KnownFile {
    /// Number of the release; 0 if the client does not name it.
    pub release: u64,
    /// Hash of the content, if the client names it.
    pub hash: Option<[u8; 32]>,
}

/// A file of which a client needs a new state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileChange {
    /// The file.
    pub file: AppFileIdV1,
    /// Number of the release. For a deleted file, it is that of the deletion, or 0 without history.
    pub number: u64,
    /// The release for this client; `None` if the file is deleted.
    pub release: Option<ReleaseView>,
    /// Id of the grey rule that chose the release; empty if none.
    pub rule: Name,
    /// Index of the file's last change.
    pub index: LogIndex,
}

/// The files that one read covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum FileScope {
    File(AppFileIdV1),
    App(Name),
}

/// Says how a state of a file relates to the client's copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FileFreshness {
    /// The release has a higher number, or the client has no copy.
    Forward,
    /// The release may be older. The cause is the end of a grey rule, a restore, or a server that
    /// lags.
    Back,
    /// The servers say nothing about the file. The cause is the removal of its history, a restore,
    /// a lost permission, or a server that lags.
    Gone,
}

#[derive(Debug)]
struct HeldFile {
    known: KnownFile,
    rule: Name,
}

/// The files that one client has, all of one variant.
#[derive(Debug)]
pub(super) struct ClientFiles {
    files: BTreeMap<AppFileIdV1, HeldFile>,
    /// `None` after a change.
    checksum: Option<[u8; 32]>,
}

impl ClientFiles {
    /// Starts with the files that the client has named. It has no copy of those without release and
    /// hash.
    pub(super) fn new(named: Vec<(AppFileIdV1, KnownFile)>) -> Self {
        let held = named.into_iter().filter(|(_, known)| *known != KnownFile::default());
        let copy = |known| HeldFile { known, rule: Name::default() };
        Self { files: held.map(|(file, known)| (file, copy(known))).collect(), checksum: None }
    }

    /// Compares the client's copies with `views`, which are all files of the scope, sorted by name.
    /// Also returns files with the same content under another release or rule. Fails if the client
    /// may not read a file that it has named or got.
    pub(super) fn compare(
        &self,
        client: &AppClient,
        scope: &FileScope,
        views: &[FileView],
        index: LogIndex,
    ) -> Result<Vec<(FileFreshness, FileChange)>, RpcError> {
        let mut changes = Vec::new();
        for view in views {
            let held = self.files.get(&view.file.id);
            let (release, rule) = view.choose(client);
            let (number, is_deleted) = (release.info.number, view.file.deleted);
            let rule = rule.map(|rule| Name::clone(&rule.id)).unwrap_or_default();
            let hidden = match &release.content.body {
                ContentBody::Hidden(refusal) if !is_deleted => Some(refusal),
                _ => None,
            };
            let hash = (!is_deleted).then_some(release.content.hash);
            let direction = match (held, hidden) {
                (None, Some(_)) if matches!(scope, FileScope::App(_)) => continue,
                (_, Some(refusal)) => return Err(RpcError::Forbidden(refusal.clone())),
                (None, None) if is_deleted => continue,
                (None, None) => FileFreshness::Forward,
                (Some(held), None) => match held.direction(number, hash, &rule) {
                    Some(direction) => direction,
                    None => continue,
                },
            };
            let (file, release) = (view.file.id.clone(), (!is_deleted).then(|| release.clone()));
            let index = view.file.modify_index;
            changes.push((direction, FileChange { file, number, release, rule, index }));
        }
        for file in self.within(scope) {
            if views.binary_search_by(|view| view.file.id.cmp(file)).is_err() {
                let (file, rule) = (file.clone(), Name::default());
                let change = FileChange { file, number: 0, release: None, rule, index };
                changes.push((FileFreshness::Gone, change));
            }
        }
        Ok(changes)
    }

    fn within<'a>(&'a self, scope: &'a FileScope) -> impl Iterator<Item = &'a AppFileIdV1> {
        let first = match scope {
            FileScope::File(file) => file.clone(),
            FileScope::App(app) => AppFileIdV1::new(Name::clone(app), Name::default()),
        };
        let rest = self.files.range((Bound::Included(first), Bound::Unbounded));
        rest.map(|(file, _)| file).take_while(move |file| match scope {
            FileScope::File(only) => *file == only,
            FileScope::App(app) => file.app == *app,
        })
    }

    /// Records a change. Returns whether the client must get it, because the content is another
    /// one.
    pub(super) fn apply(&mut self, change: &FileChange) -> bool {
        self.checksum = None;
        let old = self.files.remove(&change.file);
        let Some(release) = &change.release else { return true };
        let hash = release.content.hash;
        let same = old.filter(|old| old.has(change.number, Some(hash)));
        let new = HeldFile {
            known: KnownFile { release: change.number, hash: Some(hash) },
            rule: Name::clone(&change.rule),
        };
        self.files.insert(change.file.clone(), new);
        same.is_none()
    }

    /// Returns the SHA-256 of the sorted lines `HASH  APP/NAME`, as `sha256sum` prints them. `None`
    /// if a hash is neither known from the client nor from the servers.
    pub(super) fn checksum(&mut self) -> Option<[u8; 32]> {
        if self.checksum.is_none() {
            let line = |(file, held): (&AppFileIdV1, &HeldFile)| {
                Some(format!("{}  {}/{}\n", hash_text(&held.known.hash?), file.app, file.name))
            };
            let mut lines = self.files.iter().map(line).collect::<Option<Vec<String>>>()?;
            lines.sort_unstable();
            self.checksum = Some(Sha256::digest(lines.concat()).into());
        }
        self.checksum
    }

    /// Returns the files that the client has.
    pub(super) fn names(&self) -> impl Iterator<Item = &AppFileIdV1> {
        self.files.keys()
    }

    /// Returns the client's release of a file, for the list of subscribers.
    pub(super) fn release_of(&self, file: &AppFileIdV1) -> Option<HeldRelease> {
        let HeldFile { known, rule } = self.files.get(file)?;
        Some(HeldRelease { number: known.release, hash: known.hash, rule: Name::clone(rule) })
    }
}

impl HeldFile {
    /// Whether this copy has the content of a release. A deletion has no hash.
    fn has(&self, number: u64, hash: Option<[u8; 32]>) -> bool {
        match self.known.hash {
            Some(own) => Some(own) == hash,
            None => hash.is_some() && self.known.release == number,
        }
    }

    /// Returns how a release relates to this copy; `None` if nothing differs.
    fn direction(&self, number: u64, hash: Option<[u8; 32]>, rule: &Name) -> Option<FileFreshness> {
        let own = self.known.release;
        if hash.is_some() && (own, self.known.hash, &self.rule) == (number, hash, rule) {
            return None;
        }
        let is_forward =
            if self.has(number, hash) { number >= own } else { own > 0 && number > own };
        Some(if is_forward { FileFreshness::Forward } else { FileFreshness::Back })
    }
}
