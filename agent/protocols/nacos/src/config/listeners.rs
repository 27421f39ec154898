//! Follows the files of one client, and tells when the MD5 sum that it would get is another one.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use adapter::Sender;
use adapter::http::StatusCode;
use cluster::appconfig::{FileAnswer, FileWatch, HeldRelease, SubscriberGuard, WaitKind};
use futures_util::future::join_all;
use model::Name;
use model::api::json::ObjectWriter;
use model::appconfig::{AppClient, ReleaseView};
use model::backend::BoxFuture;
use model::row::AppFileIdV1;
use model::rpc::RpcError;

use super::ConfigService;
use crate::error::{NacosError, NacosResult};

/// Maximum number of files that one long poll or one connection follows.
pub(crate) const LISTENED_MAX: usize = 10_000;

/// Maximum number of namespaces that they are in.
const TENANTS_MAX: usize = 64;

/// Number of files that are read at the same time.
const READS_MAX: usize = 32;

/// The MD5 sum of no bytes. Clients differ in whether they send it or an empty text.
const EMPTY_MD5: &str = "d41d8cd98f00b204e9800998ecf8427e";

/// A file that a client follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListenedFile {
    /// The id of the namespace as the client wrote it, and as it expects it in answers.
    pub(crate) tenant: Name,
    pub(crate) file: AppFileIdV1,
    /// The MD5 sum of its copy, or of the content that it is told to fetch. Empty if the file is
    /// missing or empty.
    pub(crate) md5: Name,
    /// The MD5 sum that the client has sent.
    sent_md5: Name,
}

impl ListenedFile {
    pub(crate) fn new(tenant: &str, file: AppFileIdV1, md5: &str) -> Self {
        // Any other text differs from all sums, so its length does not matter.
        let md5 = if md5 == EMPTY_MD5 { "" } else { &md5[..md5.floor_char_boundary(40)] };
        let md5 = Name::from(md5);
        Self { tenant: tenant.into(), file, sent_md5: Name::clone(&md5), md5 }
    }

    /// Writes the names by which the client finds the file.
    pub(crate) fn write_fields(&self, object: &mut ObjectWriter<'_>) {
        object.text("dataId", &self.file.name);
        object.text("group", &self.file.app);
        object.text("tenant", &self.tenant);
    }
}

pub(crate) fn too_many_files() -> NacosError {
    NacosError::invalid(format!(
        "a client can listen to at most {LISTENED_MAX} files in {TENANTS_MAX} namespaces"
    ))
}

impl ConfigService {
    /// Returns the files that differ for the client, and gives them their current sums.
    ///
    /// A file that cannot be read counts as unchanged, so that it does not hold up the others.
    /// Fails only if the client may read none.
    pub(crate) async fn compare(
        &self,
        sender: &Sender,
        client: &AppClient,
        files: &mut [ListenedFile],
    ) -> NacosResult<Vec<ListenedFile>> {
        let (count, mut changed, mut refusals) = (files.len(), Vec::new(), 0);
        for chunk in files.chunks_mut(READS_MAX) {
            let reads: Vec<_> = chunk.iter().map(|it| self.read_md5(sender, client, it)).collect();
            let sums = join_all(reads).await;
            for (listened, sum) in chunk.iter_mut().zip(sums) {
                match sum {
                    Ok(sum) if sum != listened.md5 => {
                        listened.md5 = sum;
                        changed.push(listened.clone());
                    }
                    Err(error) if error.status == StatusCode::FORBIDDEN => {
                        refusals += 1;
                        if refusals == count {
                            return Err(error);
                        }
                    }
                    _ => {}
                }
            }
        }
        Ok(changed)
    }

    /// Keeps a client in the list of subscribers until its next poll, also if this one has failed.
    pub(crate) fn expect_next_poll(
        &self,
        sender: &Sender,
        client: &AppClient,
        files: &[ListenedFile],
    ) {
        let context = &self.access.context;
        for files in files.chunk_by(|one, next| one.tenant == next.tenant) {
            let Ok(scope) = self.access.scope(sender, &files[0].tenant) else { continue };
            let reader = context.file_client(&scope.sender, client.clone());
            let mut listed =
                context.agent.cluster.files.subscribers.enlist(&reader, WaitKind::Poll);
            files.iter().for_each(|it| listed.expect_next_poll_for(&it.file));
        }
    }

    async fn read_md5(
        &self,
        sender: &Sender,
        client: &AppClient,
        listened: &ListenedFile,
    ) -> NacosResult<Name> {
        let scope = self.access.scope(sender, &listened.tenant)?;
        self.md5_for(self.read(&scope.sender, &listened.file).await?.as_ref(), client)
    }

    fn md5_for(&self, answer: Option<&FileAnswer>, client: &AppClient) -> NacosResult<Name> {
        match answer.and_then(FileAnswer::file).map(|view| view.choose(client).0) {
            Some(release) if release.content.size > 0 => self.md5(release),
            _ => Ok(Name::default()),
        }
    }

    /// Returns the release that has the sum which a client has sent, if the answer has it.
    fn release_with(
        &self,
        md5: &str,
        answer: &FileAnswer,
        client: &AppClient,
    ) -> Option<HeldRelease> {
        let Some(view) = answer.file() else { return md5.is_empty().then(HeldRelease::default) };
        let has_sum = |release: &ReleaseView| match release.content.size {
            0 => md5.is_empty(),
            _ => self.md5(release).is_ok_and(|sum| *sum == *md5),
        };

        let grey = view.grey.iter().zip(view.file.rules.iter().map(Some));
        let mut releases = [view.choose(client), (&view.current, None)].into_iter().chain(grey);
        releases.find(|(release, _)| has_sum(release)).map(HeldRelease::of)
    }
}

/// The files that one client follows.
pub(crate) struct FileListeners {
    configs: Arc<ConfigService>,
    kind: WaitKind,
    tenants: BTreeMap<Name, TenantListeners>,
}

/// The files that one client follows in one namespace.
struct TenantListeners {
    sender: Sender,
    /// The sender from which that one was made.
    in_public: Sender,
    client: AppClient,
    watch: FileWatch,
    listed: SubscriberGuard,
    sums: BTreeMap<AppFileIdV1, FileSums>,
    /// The files that are followed again after `pause`.
    failed: BTreeSet<AppFileIdV1>,
    pause: Option<BoxFuture<'static, ()>>,
}

/// See the fields of [`ListenedFile`].
#[derive(Clone, PartialEq, Eq)]
struct FileSums {
    md5: Name,
    sent_md5: Name,
}

impl FileListeners {
    /// Creates the listeners of a connection.
    pub(crate) fn new(configs: &Arc<ConfigService>) -> Self {
        Self { configs: Arc::clone(configs), kind: WaitKind::Connection, tenants: BTreeMap::new() }
    }

    /// Creates the listeners of a long poll.
    pub(crate) fn of_poll(configs: &Arc<ConfigService>) -> Self {
        Self { kind: WaitKind::Poll, ..Self::new(configs) }
    }

    /// Follows further files. If the client has a new token or new labels, they also apply to its
    /// other files in these namespaces.
    pub(crate) fn add(
        &mut self,
        sender: &Sender,
        client: &AppClient,
        files: Vec<ListenedFile>,
    ) -> NacosResult<()> {
        let access = &self.configs.access;
        let mut count: usize = self.tenants.values().map(|own| own.sums.len()).sum();
        for ListenedFile { tenant, file, md5, sent_md5 } in files {
            let old = self.tenants.get(&tenant);
            let is_new = old.is_none_or(|old| !old.sums.contains_key(&file));
            count += usize::from(is_new);
            if count > LISTENED_MAX || (old.is_none() && self.tenants.len() >= TENANTS_MAX) {
                return Err(too_many_files());
            }
            if old.is_none_or(|old| old.in_public != *sender || old.client != *client) {
                let in_public = sender.clone();
                let sender = access.scope(sender, &tenant)?.sender;
                let reader = access.context.file_client(&sender, client.clone());
                let follower = &access.context.agent.cluster.files;
                let (sums, listed) = match self.tenants.remove(&tenant) {
                    Some(old) => {
                        let is_same =
                            old.client == *client && old.sender.namespace == sender.namespace;
                        (old.sums, is_same.then_some(old.listed))
                    }
                    None => (BTreeMap::new(), None),
                };
                let listed =
                    listed.unwrap_or_else(|| follower.subscribers.enlist(&reader, self.kind));
                let mut watch = FileWatch::new(follower, reader);
                sums.keys().for_each(|file| watch.add(file.clone()));
                let (client, failed) = (client.clone(), BTreeSet::new());
                let new = TenantListeners {
                    sender,
                    in_public,
                    client,
                    watch,
                    listed,
                    sums,
                    failed,
                    pause: None,
                };
                self.tenants.insert(Name::clone(&tenant), new);
            }
            if let Some(own) = self.tenants.get_mut(&tenant) {
                // The file may have changed since `md5` was compared. Then its state must come
                // again.
                let sums = FileSums { md5, sent_md5 };
                let old = own.sums.insert(file.clone(), sums.clone());
                if old.as_ref() != Some(&sums) {
                    own.watch.remove(&file);
                }
                // That state also says which release the new sum belongs to.
                if old.is_some_and(|old| old.sent_md5 != sums.sent_md5) {
                    own.listed.remove(&file);
                }
                own.watch.add(file);
            }
        }
        Ok(())
    }

    pub(crate) fn remove(&mut self, files: &[ListenedFile]) {
        for ListenedFile { tenant, file, .. } in files {
            if let Some(own) = self.tenants.get_mut(tenant) {
                own.sums.remove(file);
                own.failed.remove(file);
                own.listed.remove(file);
                own.watch.remove(file);
            }
        }
        self.tenants.retain(|_, own| !own.sums.is_empty());
    }

    /// Waits for a file that has changed. Fails if the client's token no longer exists. After
    /// [`FileListeners::add`], it must be polled again.
    pub(crate) fn poll_change(&mut self, cx: &mut Context<'_>) -> Poll<NacosResult<ListenedFile>> {
        for (tenant, own) in &mut self.tenants {
            if let Poll::Ready(change) = own.poll_change(&self.configs, cx) {
                return Poll::Ready(
                    change.map(|(file, md5)| ListenedFile::new(tenant, file, &md5)),
                );
            }
        }
        Poll::Pending
    }
}

impl TenantListeners {
    fn poll_change(
        &mut self,
        configs: &ConfigService,
        cx: &mut Context<'_>,
    ) -> Poll<NacosResult<(AppFileIdV1, Name)>> {
        loop {
            if self.pause.as_mut().is_some_and(|pause| pause.as_mut().poll(cx).is_ready()) {
                self.pause = None;
                std::mem::take(&mut self.failed).into_iter().for_each(|file| self.watch.add(file));
            }
            // The watch owns all that it waits for, so it also wakes us after this future is
            // dropped.
            let (file, answer) = ready!(pin!(self.watch.next_answer()).poll(cx));
            let sum = match answer {
                Ok(answer) => {
                    let sent = self.sums.get(&file).map(|sums| &sums.sent_md5);
                    match sent.and_then(|md5| configs.release_with(md5, &answer, &self.client)) {
                        Some(held) => self.listed.confirm(&file, held),
                        None => self.listed.add(&file),
                    }
                    configs.md5_for(Some(&answer), &self.client).ok()
                }
                Err(error @ RpcError::AclNotFound) => return Poll::Ready(Err(error.into())),
                Err(error) => {
                    self.failed.insert(file.clone());
                    if self.pause.is_none() {
                        self.pause = Some(configs.access.pause_after(&self.sender, &error));
                    }
                    error.is_missing_namespace().then(Name::default)
                }
            };
            if let (Some(sum), Some(FileSums { md5: known, .. })) = (sum, self.sums.get_mut(&file))
                && *known != sum
            {
                known.clone_from(&sum);
                return Poll::Ready(Ok((file, sum)));
            }
        }
    }
}
