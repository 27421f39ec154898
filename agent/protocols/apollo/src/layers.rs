//! Chooses the releases that a client gets for a namespace (no I/O).

use std::fmt::Write as _;

use model::Name;
use model::appconfig::{AppClient, AppRead, FileView, ReleaseView, check_short_name};
use model::row::AppRuleV1;

use crate::error::ApolloResult;
use crate::names;

/// A namespace as a client asks for it.
#[derive(Debug, Clone)]
pub(crate) struct NamespaceQuery {
    pub(crate) app: Name,
    /// Name of the file, in the client's case.
    pub(crate) name: Name,
    /// The variants to try, in order.
    variants: Vec<Name>,
}

/// A file with its release for one client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReleasedFile<'a> {
    pub(crate) view: &'a FileView,
    pub(crate) release: &'a ReleaseView,
    pub(crate) rule: Option<&'a AppRuleV1>,
}

impl NamespaceQuery {
    pub(crate) fn new(
        app: &str,
        cluster: &str,
        data_center: Option<&str>,
        namespace: &str,
    ) -> ApolloResult<Self> {
        let mut variants = Vec::new();
        for cluster in std::iter::once(cluster).chain(data_center) {
            let variant = names::variant(cluster);
            // A cluster with an invalid name has no releases, so its clients get those of `default`.
            let is_valid = !variant.is_empty() && check_short_name("cluster", &variant).is_ok();
            if is_valid && !variants.contains(&variant) {
                variants.push(variant);
            }
        }
        variants.push(Name::default());
        Ok(Self { app: names::app(app)?, name: names::file(namespace)?, variants })
    }

    /// Returns the read that finds all files that can concern the client.
    pub(crate) fn read(&self) -> AppRead {
        let Self { app, name, variants } = self.clone();
        AppRead::Layers { app, name, variants }
    }

    /// Returns the release of the app's own file, and then that of a public file, as far as they
    /// exist. If several apps have such a public file, the oldest file counts.
    pub(crate) fn layers<'a>(
        &self,
        files: &'a [FileView],
        client: &AppClient,
    ) -> Vec<ReleasedFile<'a>> {
        let app = self.own_app(files);
        let own = self.file_of(app, files);
        let is_complete = own.is_some_and(|own| own.file.public)
            || self.name.eq_ignore_ascii_case(names::APPLICATION);
        let others = files.iter().filter(|it| it.file.id.app != *app && !it.file.deleted);
        let oldest = others.min_by_key(|view| view.file.create_index).filter(|_| !is_complete);
        let public = oldest.and_then(|oldest| self.file_of(&oldest.file.id.app, files));
        let layer = |view: &'a FileView| {
            let (release, rule) = view.choose(client);
            ReleasedFile { view, release, rule }
        };
        own.into_iter().chain(public).map(layer).collect()
    }

    /// Returns the client's app as the files spell it. The servers list its files first.
    fn own_app<'a>(&'a self, files: &'a [FileView]) -> &'a Name {
        let first = files.first().map(|view| &view.file.id.app);
        first.filter(|app| app.eq_ignore_ascii_case(&self.app)).unwrap_or(&self.app)
    }

    fn file_of<'a>(&self, app: &Name, files: &'a [FileView]) -> Option<&'a FileView> {
        self.variants.iter().find_map(|variant| {
            let live = files.iter().filter(|view| !view.file.deleted);
            let found = live.filter(|it| it.file.id.app == *app && it.file.id.variant == *variant);
            found.min_by_key(|view| view.file.id.name != self.name)
        })
    }
}

/// Returns the index of the last change of these files; `None` if there are none.
pub(crate) fn notification_id(files: &[FileView]) -> Option<u64> {
    files.iter().map(|view| view.file.modify_index.0).max()
}

/// Returns the text by which a client recognises these releases. It has a part of the form
/// `yyyyMMddHHmmss-` and 16 hexadecimal digits for each.
pub(crate) fn release_key(layers: &[ReleasedFile<'_>]) -> String {
    let mut key = String::with_capacity(64);
    for ReleasedFile { release, .. } in layers {
        let time = model::text::date::utc(release.info.time_ms).strftime("%Y%m%d%H%M%S");
        // The releases of a batch have the same time and index.
        let hash = release.content.hash.first_chunk().copied().map_or(0, u64::from_be_bytes);
        let number = hash ^ release.info.create_index.0;
        let separator = if key.is_empty() { "" } else { "+" };
        let _ = write!(key, "{separator}{time}-{number:016x}");
    }
    key
}
