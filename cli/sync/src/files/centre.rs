//! Reads the configuration centre of a cluster: its apps, their files, and who has made each file.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use client::{ApiClient, ApiError, ApiRequest, ApiResponse, ApiResult, per_object};
use futures_util::{StreamExt as _, stream};
use percent_encoding::percent_decode_str;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::mark::{SourceKind, SyncMark, describe_change};
use super::record::{
    ContentHash, CopiedRelease, FileAttributes, FileId, SourceApp, SourceFile, SourceState,
    StoredApp, StoredDraft, StoredFile, hash_of,
};

/// Time limit of a request, which can carry 8 MiB between regions.
pub(super) const REQUEST_MAX: Duration = Duration::from_secs(30);
/// Files that are read at the same time.
const READS_MAX: usize = 8;
/// Times that a list is begun again because it has changed between two pages.
const RESTARTS_MAX: usize = 3;
/// Releases on the first page of a history. The mark is usually on the newest.
const FIRST_PAGE: &str = "4";

/// Begins a request with the time limit of a sync of files.
pub(super) fn request<'a>(agent: &'a ApiClient, method: Method, path: &str) -> ApiRequest<'a> {
    agent.request(method, path).within(REQUEST_MAX)
}

/// An entry of the list of apps.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ListedApp {
    pub(super) name: String,
    pub(super) files: u64,
}

#[derive(Clone, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedFile {
    #[serde(flatten)]
    id: FileId,
    #[serde(flatten)]
    attributes: FileAttributes,
    /// 0 if there is only a draft.
    release: u64,
    deleted: bool,
    secret: bool,
    draft: u64,
    #[serde(default)]
    hash: String,
    #[serde(default)]
    modify_index: u64,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ListedRelease {
    release: u64,
    kind: String,
    hash: String,
    secret: bool,
    author: String,
    comment: String,
    index: u64,
    adapter_data: Option<String>,
    review: ListedDraft,
}

/// The fields that the descriptions of drafts, of proposals and of reviews have between them.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ListedDraft {
    variant: String,
    comment: String,
    editors: Vec<String>,
    delete: bool,
    base: u64,
    secret: bool,
}

/// A file of another cluster, with the description of its current release.
pub(super) type OriginalFile = (SourceState, String);

/// Remembers what was read about each file, for as long as its entry in the list stays the same.
pub(super) struct FileCache<T>(BTreeMap<FileId, (ListedFile, T)>);

impl<T> Default for FileCache<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Clone> FileCache<T> {
    async fn update(
        &mut self,
        listed: &[ListedFile],
        read: impl AsyncFn(&ListedFile) -> ApiResult<T>,
    ) -> ApiResult<BTreeMap<FileId, Result<T, String>>> {
        let (old, read) = (std::mem::take(&mut self.0), &read);
        let old = &old;
        let reads = stream::iter(listed).map(|file| async move {
            match old.get(&file.id).filter(|(known, _)| known == file) {
                Some((_, value)) => (file, Ok(value.clone())),
                None => (file, read(file).await),
            }
        });
        let (mut reads, mut all) = (reads.buffer_unordered(READS_MAX), BTreeMap::new());
        while let Some((file, result)) = reads.next().await {
            let result = per_object(result)?;
            if let Ok(value) = &result {
                self.0.insert(file.id.clone(), (file.clone(), value.clone()));
            }
            all.insert(file.id.clone(), result);
        }
        Ok(all)
    }
}

/// A client of the configuration centre of this cluster or another one.
#[derive(Clone, Copy)]
pub(super) struct ConfigCentre<'a>(pub(super) &'a ApiClient);

impl<'a> ConfigCentre<'a> {
    /// Returns the apps, and an index that changes with each of their files.
    pub(super) async fn apps(self) -> ApiResult<(Vec<ListedApp>, u64)> {
        self.list("/v1/appconfig/apps", &[]).await
    }

    /// Reads an app of this cluster for the sync with this name.
    pub(super) async fn stored_app(
        self,
        app: &str,
        sync: &str,
        cache: &mut FileCache<StoredFile>,
    ) -> ApiResult<StoredApp> {
        #[derive(Deserialize)]
        struct AppPolicy {
            #[serde(default, rename = "Approvals")]
            approvals: u32,
        }
        let mut listed = self.files(app).await?;
        let policy = self.get(&client::path("/v1/appconfig/policy", app), &[]).await?;
        let needs_approvals = policy.json::<AppPolicy>()?.approvals > 0;
        if !needs_approvals {
            listed.iter_mut().for_each(|file| file.draft = 0);
        }
        let files = cache.update(&listed, async |file| self.stored_file(app, file, sync).await);
        Ok(StoredApp { files: files.await?, needs_approvals })
    }

    /// Reads an app of another cluster. Also returns the description of each file's current release.
    pub(super) async fn source_app(
        self,
        app: &str,
        cache: &mut FileCache<Option<OriginalFile>>,
    ) -> ApiResult<(SourceApp, BTreeMap<FileId, String>)> {
        let mut listed = self.files(app).await?;
        listed.retain(|file| file.release > 0);
        let (mut source, mut changes) = (SourceApp::default(), BTreeMap::new());
        for (id, file) in cache.update(&listed, async |file| self.original(app, file).await).await?
        {
            match file {
                Ok(Some((state, change))) => {
                    changes.insert(id.clone(), change);
                    source.files.insert(id, state);
                }
                Ok(None) => {}
                Err(why) => source.problems.push(format!("{} in the source: {why}", id.title(app))),
            }
        }
        Ok((source, changes))
    }

    /// Returns `None` for a copy from a third cluster, which could otherwise return to its origin.
    async fn original(self, app: &str, file: &ListedFile) -> ApiResult<Option<OriginalFile>> {
        let (current, copied) = self.history(app, file).await?;
        if copied.is_some_and(|(mark, _)| mark.source == SourceKind::Cluster) {
            return Ok(None);
        }
        let id = format!("release {}", file.release);
        let change = describe_change(&current.comment, &current.author, &id);
        if file.deleted {
            return Ok(Some((SourceState::Removed, change)));
        }
        let original = SourceFile {
            is_secret: file.secret || current.secret,
            attributes: Some(file.attributes.clone()),
            adapter_data: current.adapter_data,
            ..SourceFile::new(self.content(app, &file.id, file.release).await?.into())
        };
        Ok(Some((SourceState::Present(Rc::new(original)), change)))
    }

    async fn stored_file(self, app: &str, file: &ListedFile, sync: &str) -> ApiResult<StoredFile> {
        let (is_secret, attributes) = (file.secret, file.attributes.clone());
        let mut stored = StoredFile { is_secret, attributes, ..StoredFile::default() };
        if file.draft > 0 {
            stored.draft = Some(self.draft(app, file, sync).await?);
        }
        if file.release == 0 {
            return Ok(stored);
        }
        let (current, copied) = self.history(app, file).await?;
        let is_own = copied.as_ref().is_some_and(|(mark, _)| mark.sync == sync);
        // The hash of a secret depends on a key of the servers. Those of others are never read.
        let hash = async |release: &ListedRelease| -> ApiResult<Option<ContentHash>> {
            Ok(match release.kind.as_str() {
                "delete" => None,
                _ if is_own && (file.secret || release.secret) => {
                    Some(hash_of(&self.content(app, &file.id, release.release).await?))
                }
                _ => Some(release.hash.clone()),
            })
        };
        stored.hash = hash(&current).await?;
        stored.release = if file.deleted { 0 } else { file.release };
        if let Some((mark, release)) = copied {
            let is_current = release.release == file.release;
            let hash = if is_current { stored.hash.clone() } else { hash(&release).await? };
            let (comment, index) = (release.comment + &release.review.comment, release.index);
            stored.copy = Some(CopiedRelease { mark, hash, comment, index });
        }
        Ok(stored)
    }

    /// Returns the current release, and the newest one with a mark. A file that a user has created
    /// after a sync had deleted it has no mark.
    async fn history(
        self,
        app: &str,
        file: &ListedFile,
    ) -> ApiResult<(ListedRelease, Option<(SyncMark, ListedRelease)>)> {
        let (mut current, mut next_kind) = (None, String::new());
        let (mut before, mut limit) = (file.release.saturating_add(1), FIRST_PAGE);
        let copied = 'pages: loop {
            let query = [("before", &*before.to_string()), ("limit", limit)];
            let response = self.get_file("history", app, &file.id, &query).await?;
            let (continues, start) = (response.header("X-Muster-Next").is_some(), before);
            for release in response.json::<Vec<ListedRelease>>()? {
                before = before.min(release.release);
                if release.kind == "grey" {
                    continue;
                }
                current.get_or_insert_with(|| release.clone());
                let mark = SyncMark::of(&release.comment);
                if let Some(mark) = mark.or(SyncMark::of(&release.review.comment)) {
                    let is_new =
                        release.kind == "delete" && !matches!(&*next_kind, "" | "rollback");
                    break 'pages (!is_new).then_some((mark, release));
                }
                next_kind = release.kind;
            }
            if !continues || before == start {
                break None;
            }
            limit = "1000";
        };
        let gone = || ApiError::Refused(StatusCode::CONFLICT, "its release is gone".to_owned());
        Ok((current.filter(|it| it.release == file.release).ok_or_else(gone)?, copied))
    }

    async fn draft(self, app: &str, file: &ListedFile, sync: &str) -> ApiResult<StoredDraft> {
        let query = [("app", app), ("name", &file.id.name)];
        let proposals: Vec<ListedDraft> =
            self.get("/v1/appconfig/approvals", &query).await?.json()?;
        let own = proposals.into_iter().find(|it| {
            it.variant == file.id.variant
                && it.editors.len() == 1
                && SyncMark::of(&it.comment).is_some_and(|mark| mark.sync == sync)
        });
        let (revision, is_own) = (file.draft, own.is_some());
        let mut draft = StoredDraft { revision, is_own, ..StoredDraft::default() };
        if let Some(proposal) = own {
            draft.comment = proposal.comment;
            let meta: ListedDraft =
                self.get_file("draft", app, &file.id, &[("meta", "")]).await?.json()?;
            (draft.base, draft.is_secret) = (meta.base, meta.secret);
            if !proposal.delete {
                draft.hash = Some(hash_of(
                    &self.get_file("draft", app, &file.id, &[]).await?.accepted()?.body,
                ));
            }
        }
        Ok(draft)
    }

    async fn content(self, app: &str, id: &FileId, release: u64) -> ApiResult<Vec<u8>> {
        Ok(self
            .get_file("file", app, id, &[("release", &release.to_string())])
            .await?
            .accepted()?
            .body)
    }

    async fn files(self, app: &str) -> ApiResult<Vec<ListedFile>> {
        let path = client::path("/v1/appconfig/files", app);
        Ok(self.list(&path, &[("deleted", "")]).await?.0)
    }

    /// Joins the pages of a list, and returns it with its index.
    async fn list<T: DeserializeOwned>(
        self,
        path: &str,
        query: &[(&str, &str)],
    ) -> ApiResult<(Vec<T>, u64)> {
        let (mut all, mut after, mut index, mut restarts) = (Vec::new(), None::<String>, None, 0);
        loop {
            let page = after.as_deref().map(|after| ("after", after));
            let response = self.get(path, &[query, page.as_slice()].concat()).await?;
            let next = response.header("X-Muster-Next");
            let next = next.map(|next| percent_decode_str(next).decode_utf8_lossy().into_owned());
            let first_index = *index.get_or_insert(response.index);
            // Pages from different states could have half of a batch.
            if response.index != first_index && restarts < RESTARTS_MAX {
                (all, after, index, restarts) = (Vec::new(), None, None, restarts + 1);
                continue;
            }
            all.extend(response.json::<Vec<T>>()?);
            if next.is_none() || next == after {
                return Ok((all, first_index));
            }
            after = next;
        }
    }

    async fn get_file(
        self,
        kind: &str,
        app: &str,
        id: &FileId,
        query: &[(&str, &str)],
    ) -> ApiResult<ApiResponse> {
        self.file_request(Method::GET, kind, app, id).query(query).await
    }

    /// Begins a request to `/v1/appconfig/<kind>/<app>/<name>`.
    pub(super) fn file_request(
        self,
        method: Method,
        kind: &str,
        app: &str,
        id: &FileId,
    ) -> ApiRequest<'a> {
        let path = client::path(&format!("/v1/appconfig/{kind}"), &format!("{app}/{}", id.name));
        let variant = (!id.variant.is_empty()).then_some(("variant", id.variant.as_str()));
        request(self.0, method, &path).query(variant.as_slice())
    }

    async fn get(self, path: &str, query: &[(&str, &str)]) -> ApiResult<ApiResponse> {
        request(self.0, Method::GET, path).query(query).await
    }
}
