//! Reads the files and contents that a request needs.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use adapter::{AdapterContext, ErrorKind, Sender};
use bytes::Bytes;
use cluster::appconfig::{FileAnswer, app_read};
use model::Name;
use model::appconfig::{
    AppClient, AppRead, AppReply, ContentBody, ReleaseSelector, ReleaseView, check_short_name,
    check_tag_name, file_name_hash,
};
use model::row::{AppFileIdV1, AppTagV1};
use model::rpc::{Body, RpcError};
use model::text::shortened;
use rt::{BoundedCache, MemoryShare};
use tokio::sync::Semaphore;

use crate::error::{SpringError, SpringResult};
use crate::layout::{AppLayout, CURRENT_LABELS, label_variant};
use crate::render::FilePart;
use crate::render::directives::FileDirectives;
use crate::search::SHARED;

/// Number of requests that parse files at the same time. Further requests wait.
const PARSING_MAX: usize = 2;

/// Maximum number of tokens that are remembered as having no permission for the shared app.
const REFUSED_TOKENS_MAX: usize = 4_096;

/// A file with the release that the client gets.
#[derive(Clone)]
pub(crate) struct ChosenFile {
    pub(crate) id: AppFileIdV1,
    pub(crate) release: ReleaseView,
    pub(crate) part: FilePart,
}

/// The files of one app, as one label selects them.
#[derive(Default)]
pub(crate) struct AppFiles {
    current: Option<FileAnswer>,
    tag: Option<Arc<AppTagV1>>,
    /// Whether the token may not read all files.
    pub(crate) is_filtered: bool,
    /// The sorted hashes of the names of these files.
    withheld: Vec<u64>,
    /// Whether the app has the tag, or any file in the variant.
    exists: bool,
    pub(crate) layout: AppLayout,
}

/// Selects the files of an app.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FileSet<'a> {
    Current,
    Tag(&'a str),
    Variant(&'a str),
}

/// A file that exists. If a tag names it, only the number of its release is known.
pub(crate) enum FoundFile<'a> {
    Current(&'a AppFileIdV1, &'a ReleaseView),
    Tagged(&'a AppFileIdV1, u64),
}

impl AppFiles {
    /// Returns the file, or the refusal if the token may not read it.
    pub(crate) fn look_up(
        &self,
        app: &str,
        name: &str,
        client: &AppClient,
    ) -> Option<Result<FoundFile<'_>, String>> {
        let refusal =
            || Err(format!("Permission denied: this needs 'appconfig:read' on \"{app}/{name}\""));
        self.find(name, client).map(Ok).or_else(|| self.withholds(name).then(refusal))
    }

    /// Whether the app has a file with this name that the token may not read.
    fn withholds(&self, name: &str) -> bool {
        !self.withheld.is_empty() && self.withheld.binary_search(&file_name_hash(name)).is_ok()
    }

    fn find(&self, name: &str, client: &AppClient) -> Option<FoundFile<'_>> {
        if let Some(tag) = &self.tag {
            let order = |id: &AppFileIdV1| (&*id.name, &*id.variant).cmp(&(name, ""));
            let place = tag.releases.binary_search_by(|(id, _)| order(id)).ok()?;
            return tag.releases.get(place).map(|(id, number)| FoundFile::Tagged(id, *number));
        }
        let files = self.current.as_ref()?.files();
        let place = files.binary_search_by(|view| (*view.file.id.name).cmp(name)).ok()?;
        let view = files.get(place).filter(|view| !view.file.deleted)?;
        Some(FoundFile::Current(&view.file.id, view.choose(client).0))
    }
}

/// Reads files through the view.
pub(crate) struct Repository {
    context: Arc<AdapterContext>,
    /// Tokens that may read nothing of the shared app. The view keeps no refusals, so without this
    /// list their requests would fail during an outage.
    refused: Mutex<BTreeSet<Name>>,
    /// Whether the servers are asked for the files that a token may not read.
    finds_withheld: bool,
    directives: Mutex<BoundedCache<ContentKey, Arc<FileDirectives>>>,
    pub(crate) parsing: Arc<Semaphore>,
}

/// The hash and the format of a content.
type ContentKey = ([u8; 32], &'static str);

impl Repository {
    pub(crate) fn new(context: Arc<AdapterContext>, finds_withheld: bool) -> Self {
        Self {
            finds_withheld: finds_withheld && context.agent.acl_enabled,
            context,
            refused: Mutex::default(),
            directives: Mutex::new(BoundedCache::new("spring_directives", MemoryShare(8))),
            parsing: Arc::new(Semaphore::new(PARSING_MAX)),
        }
    }

    /// Returns the imports and profiles that a file names.
    pub(crate) async fn directives(
        &self,
        sender: &Sender,
        file: &ChosenFile,
    ) -> SpringResult<Arc<FileDirectives>> {
        let format = file.part.format;
        let key = (file.release.content.hash, format.as_str());
        if let Some(found) = rt::lock(&self.directives).get(&key).cloned() {
            return Ok(found);
        }
        let content = Box::pin(self.content(sender, file)).await?;
        let permit = Arc::clone(&self.parsing).acquire_owned().await;
        if let Some(found) = rt::lock(&self.directives).get(&key).cloned() {
            return Ok(found);
        }
        let work =
            tokio::task::spawn_blocking(move || (FileDirectives::read(format, &content), permit));
        let (found, _permit) =
            work.await.map_err(|error| SpringError::broken(error.to_string()))?;
        let found =
            Arc::new(found.map_err(|why| SpringError::broken(format!("{}: {why}", file.id)))?);
        rt::lock(&self.directives).put(key, Arc::clone(&found), found.bytes());
        Ok(found)
    }

    /// Returns the content of a file. The list of an app's files lacks the large ones.
    pub(crate) async fn content(&self, sender: &Sender, file: &ChosenFile) -> SpringResult<Bytes> {
        let mut body = file.release.content.body.clone();
        if body == ContentBody::Omitted {
            let release = self.release(sender, &file.id, file.release.info.number).await?;
            // After a restore, the same number can stand for another content.
            if release.content.hash == file.release.content.hash {
                body = release.content.body;
            }
        }
        match body {
            ContentBody::Plain(text) => Ok(text.0),
            ContentBody::Unavailable(why) => {
                Err(SpringError::broken(format!("{}: {why}", file.id)))
            }
            _ => Err(unavailable(&file.id)),
        }
    }

    /// Reads the files of all apps. An app that lacks the label has its current files.
    pub(crate) async fn read_apps(
        &self,
        sender: &Sender,
        apps: &[&str],
        label: Option<&str>,
    ) -> SpringResult<Vec<AppFiles>> {
        let required = label.filter(|label| !CURRENT_LABELS.contains(label));
        let tag = required.filter(|tag| check_tag_name(tag).is_ok()).map(FileSet::Tag);
        let variant = label.and_then(label_variant);
        let sets = [tag, variant.as_deref().map(FileSet::Variant), Some(FileSet::Current)];
        let (mut all, mut has_label) = (Vec::with_capacity(apps.len()), false);
        for app in apps {
            let (mut files, may_be_left_out) =
                (AppFiles::default(), *app == SHARED && apps.len() > 1);
            for set in sets.into_iter().flatten().filter(|_| check_short_name("app", app).is_ok()) {
                let is_optional = required.is_none() && set != FileSet::Current;
                files = match self.read_set(sender, app, set, may_be_left_out).await {
                    Err(error) if is_optional && error.kind().is_outage() => continue,
                    files => files?,
                };
                if let Some(found) = files.look_up(app, AppLayout::FILE, &AppClient::default()) {
                    files.layout = Box::pin(self.layout(sender, found)).await?;
                }
                has_label |= files.exists && set != FileSet::Current;
                if files.exists && !files.layout.is_current {
                    break;
                }
            }
            all.push(files);
        }
        match required.filter(|_| !has_label) {
            Some(label) => {
                Err(SpringError::not_found(format!("No such label: {}", shortened(label))))
            }
            None => Ok(all),
        }
    }

    /// Reads the files of one app, and finds those that the token may not read.
    async fn read_set(
        &self,
        sender: &Sender,
        app: &str,
        set: FileSet<'_>,
        may_be_left_out: bool,
    ) -> Result<AppFiles, RpcError> {
        let read = self.read_app(sender, app, set).await;
        let mut files = match may_be_left_out && self.is_refused(&sender.token, read.as_ref().err())
        {
            true => AppFiles { is_filtered: true, ..AppFiles::default() },
            false => read?,
        };
        // Replies to the anonymous token never say that they are filtered.
        if self.finds_withheld
            && (files.is_filtered || matches!(&*sender.token, "" | "anonymous"))
            && let Some(withheld) = Box::pin(self.withheld(sender, app, set)).await?
        {
            files.exists |= matches!(set, FileSet::Tag(_)) || !withheld.is_empty();
            files.withheld = withheld;
        }
        Ok(files)
    }

    async fn layout(
        &self,
        sender: &Sender,
        found: Result<FoundFile<'_>, String>,
    ) -> SpringResult<AppLayout> {
        let file = self.with_release(sender, found.map_err(RpcError::Forbidden)?, 0).await?;
        if let ContentBody::Hidden(refusal) = file.release.content.body {
            return Err(RpcError::Forbidden(refusal).into());
        }
        let content = self.content(sender, &file).await?;
        AppLayout::parse(&content).map_err(|why| SpringError::broken(format!("{}: {why}", file.id)))
    }

    /// Returns `None` if the app lacks the tag.
    async fn withheld(
        &self,
        sender: &Sender,
        app: &str,
        set: FileSet<'_>,
    ) -> Result<Option<Vec<u64>>, RpcError> {
        let tag = match set {
            FileSet::Current => None,
            FileSet::Tag(tag) => Some(tag.into()),
            FileSet::Variant(variant) => Some(format!("+{variant}").into()),
        };
        let read = AppRead::Withheld { app: app.into(), tag };
        let answer = self.context.read(sender, read.into()).await?;
        if let Body::AppConfig(reply) = &answer.reply.body
            && let AppReply::Withheld(hashes) = &**reply
        {
            return Ok(hashes.clone());
        }
        Err(RpcError::unexpected_reply())
    }

    async fn read_app(
        &self,
        sender: &Sender,
        app: &str,
        set: FileSet<'_>,
    ) -> Result<AppFiles, RpcError> {
        let app = Name::from(app);
        let read = match set {
            FileSet::Current => app_read(&app, &Name::default()),
            FileSet::Tag(tag) => AppRead::Tag { app, name: tag.into() },
            FileSet::Variant(variant) => app_read(&app, &variant.into()),
        };
        let answer = self.context.read(sender, read.into()).await?;
        let files = AppFiles { is_filtered: answer.reply.meta.filtered, ..AppFiles::default() };
        if let Body::AppConfig(reply) = &answer.reply.body
            && let AppReply::Tag(tag) = &**reply
        {
            return Ok(AppFiles { exists: tag.is_some(), tag: tag.clone(), ..files });
        }
        let current = FileAnswer::new(answer)?;
        let exists = current.files().iter().any(|view| !view.file.deleted);
        Ok(AppFiles { exists, current: Some(current), ..files })
    }

    /// Returns whether a token may read nothing of the shared app, after a read with this error.
    fn is_refused(&self, token: &Name, error: Option<&RpcError>) -> bool {
        if !self.context.agent.acl_enabled {
            return false;
        }
        let mut refused = rt::lock(&self.refused);
        match error.map(ErrorKind::of) {
            Some(ErrorKind::Denied) => {
                if refused.len() == REFUSED_TOKENS_MAX {
                    refused.pop_first();
                }
                refused.insert(Name::clone(token));
                true
            }
            Some(ErrorKind::Unavailable) => refused.contains(token),
            Some(_) => false,
            None => {
                refused.remove(token);
                false
            }
        }
    }

    pub(crate) async fn with_release(
        &self,
        sender: &Sender,
        found: FoundFile<'_>,
        label: usize,
    ) -> SpringResult<ChosenFile> {
        let (id, release) = match found {
            FoundFile::Current(id, release) => (id, release.clone()),
            FoundFile::Tagged(id, number) => (id, self.release(sender, id, number).await?),
        };
        Ok(ChosenFile { id: id.clone(), release, part: FilePart::whole(&id.name, label) })
    }

    async fn release(
        &self,
        sender: &Sender,
        id: &AppFileIdV1,
        number: u64,
    ) -> SpringResult<ReleaseView> {
        let read = AppRead::Release(id.clone(), ReleaseSelector::Number(number));
        let answer = self.context.read(sender, read.into()).await?;
        if let Body::AppConfig(reply) = &answer.reply.body
            && let AppReply::Release(Some((_, release))) = &**reply
        {
            return Ok(release.clone());
        }
        Err(unavailable(id))
    }
}

/// Returns the error for a content that this agent does not have now, such as that of a secret file
/// after a restart during an outage.
fn unavailable(id: &AppFileIdV1) -> SpringError {
    SpringError::new(ErrorKind::Unavailable.status(), format!("{id} cannot be read now"))
}
