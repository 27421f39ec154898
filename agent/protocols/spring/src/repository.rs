//! Reads the files and contents that a request needs.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use adapter::{AdapterContext, ErrorKind, Sender};
use bytes::Bytes;
use cluster::appconfig::{FileAnswer, app_read};
use model::Name;
use model::appconfig::{
    AppClient, AppRead, AppReply, ContentBody, ReleaseSelector, ReleaseView, check_short_name,
};
use model::row::{AppFileIdV1, AppTagV1};
use model::rpc::{Body, RpcError};
use model::text::shortened;

use crate::error::{SpringError, SpringResult};
use crate::route::{ConfigQuery, Output};
use crate::search::{FileSearch, SHARED};

/// Labels that mean the current releases.
const CURRENT_LABELS: [&str; 3] = ["main", "master", "latest"];

/// Maximum number of files in one response.
const FILES_MAX: usize = 64;

/// Maximum number of tokens that are remembered as having no permission for the shared app.
const REFUSED_TOKENS_MAX: usize = 4_096;

/// A file with the release that the client gets.
pub(crate) struct ChosenFile {
    pub(crate) id: AppFileIdV1,
    pub(crate) release: ReleaseView,
    /// Position of the label that has led to it, the most specific first.
    pub(crate) label: usize,
}

/// The files for one request.
#[derive(Default)]
pub(crate) struct ChosenFiles {
    /// The property sources, the most specific first.
    pub(crate) sources: Vec<ChosenFile>,
    /// The plain file, if the request asks for one that exists.
    pub(crate) plain: Option<ChosenFile>,
    /// Whether the token may not read all files of the apps.
    pub(crate) is_filtered: bool,
}

/// The files of one app, as one label selects them.
#[derive(Default)]
struct AppFiles {
    current: Option<FileAnswer>,
    tag: Option<Arc<AppTagV1>>,
}

/// A file that exists. If a tag names it, only the number of its release is known.
enum FoundFile<'a> {
    Current(&'a AppFileIdV1, &'a ReleaseView),
    Tagged(&'a AppFileIdV1, u64),
}

impl AppFiles {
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
}

impl Repository {
    pub(crate) fn new(context: Arc<AdapterContext>) -> Self {
        Self { context, refused: Mutex::default() }
    }

    /// Finds the files for a request.
    pub(crate) async fn choose(
        &self,
        sender: &Sender,
        query: &ConfigQuery,
        search_paths: &[String],
    ) -> SpringResult<ChosenFiles> {
        let app = query.apps.last().map(|app| app.as_str().into()).unwrap_or_default();
        let client = AppClient { app, ..self.context.app_client(sender) };
        let mut chosen = ChosenFiles::default();
        for place in 0..query.labels.len().max(1) {
            let label = query.labels.iter().rev().nth(place).map_or("main", String::as_str);
            let search = FileSearch::new(query, label, search_paths)?;
            let apps = self.read_apps(sender, &search.apps, label, &mut chosen.is_filtered).await?;
            let (mut sources, mut plain) = (Vec::new(), None);
            let find = |app: usize, name: &str| apps.get(app)?.find(name, &client);
            let mut needs_sources = true;
            if let Output::File { name, is_binary } = &query.output {
                search.plain_files(name, &mut |app, name| {
                    plain = plain.take().or_else(|| find(app, name));
                });
                needs_sources = query.resolves_placeholders && !is_binary;
            }
            if needs_sources {
                search.sources(&mut |app, name| sources.extend(find(app, name)));
            }
            if chosen.sources.len() + sources.len() > FILES_MAX {
                let text = format!("the configuration has more than {FILES_MAX} files");
                return Err(SpringError::broken(text));
            }
            for found in sources {
                let file = self.with_release(sender, found, place).await?;
                match file.release.content.body {
                    ContentBody::Hidden(_) => chosen.is_filtered = true,
                    _ => chosen.sources.push(file),
                }
            }
            if let Some(found) = plain.filter(|_| chosen.plain.is_none()) {
                let file = self.with_release(sender, found, place).await?;
                if let ContentBody::Hidden(refusal) = file.release.content.body {
                    return Err(RpcError::Forbidden(refusal).into());
                }
                chosen.plain = Some(file);
            }
        }
        Ok(chosen)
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

    /// Reads the files of all apps. An app that lacks the label's tag has its current files.
    async fn read_apps(
        &self,
        sender: &Sender,
        apps: &[&str],
        label: &str,
        is_filtered: &mut bool,
    ) -> SpringResult<Vec<AppFiles>> {
        let tag = Some(label).filter(|label| !CURRENT_LABELS.contains(label));
        let unknown = || SpringError::not_found(format!("No such label: {}", shortened(label)));
        if tag.is_some_and(|tag| check_short_name("tag", tag).is_err()) {
            return Err(unknown());
        }
        let mut all = Vec::with_capacity(apps.len());
        for app in apps {
            let read = match check_short_name("app", app) {
                Ok(()) => self.read_app(sender, app, tag, is_filtered).await,
                Err(_) => Ok(AppFiles::default()),
            };
            let may_be_left_out = *app == SHARED && apps.len() > 1;
            if may_be_left_out && self.is_refused(&sender.token, read.as_ref().err()) {
                *is_filtered = true;
                all.push(AppFiles::default());
            } else {
                all.push(read?);
            }
        }
        if tag.is_some() && all.iter().all(|app| app.tag.is_none()) {
            return Err(unknown());
        }
        Ok(all)
    }

    async fn read_app(
        &self,
        sender: &Sender,
        app: &str,
        tag: Option<&str>,
        is_filtered: &mut bool,
    ) -> Result<AppFiles, RpcError> {
        let app = Name::from(app);
        if let Some(tag) = tag {
            let read = AppRead::Tag { app: Name::clone(&app), name: tag.into() };
            let answer = self.context.read(sender, read.into()).await?;
            if let Body::AppConfig(reply) = &answer.reply.body
                && let AppReply::Tag(Some(tag)) = &**reply
            {
                *is_filtered |= answer.reply.meta.filtered;
                return Ok(AppFiles { current: None, tag: Some(Arc::clone(tag)) });
            }
        }
        let answer = self.context.read(sender, app_read(&app, &Name::default()).into()).await?;
        *is_filtered |= answer.reply.meta.filtered;
        Ok(AppFiles { current: Some(FileAnswer::new(answer)?), tag: None })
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

    async fn with_release(
        &self,
        sender: &Sender,
        found: FoundFile<'_>,
        label: usize,
    ) -> SpringResult<ChosenFile> {
        let (id, release) = match found {
            FoundFile::Current(id, release) => (id, release.clone()),
            FoundFile::Tagged(id, number) => (id, self.release(sender, id, number).await?),
        };
        Ok(ChosenFile { id: id.clone(), release, label })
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
