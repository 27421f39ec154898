//! Follows many files and apps for one client.
//!
//! The view reads from any server, which may know less than a client that comes from another agent.
//! So a change that would take such a client back is first confirmed by the leader. If the leader
//! agrees, a grey rule has ended or a snapshot was restored, and the client gets the change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::appconfig::AppRead;
use model::backend::BoxFuture;
use model::row::AppFileIdV1;
use model::rpc::Consistency;
use model::{LogIndex, Name};
use tokio::time::Instant;

use super::client_files::{ClientFiles, FileChange, FileFreshness, FileScope, KnownFile};
use super::{FileClient, FileFollower, SubscriberGuard, WaitKind, files_of};
use crate::last_known::app_read;
use crate::view::{ViewAnswer, ViewError, ViewQuery, ViewSubscription};

/// Maximum number of files and apps that a client can name for one stream.
pub const STREAM_FILES_MAX: usize = 5_000;

/// Time between two heartbeats.
const HEARTBEAT: Duration = Duration::from_secs(10);

/// Number of first reads that a new stream sends at the same time.
const FIRST_READS_MAX: usize = 32;

/// The files that a stream follows.
#[derive(Debug, Clone, Default)]
pub struct StreamRequest {
    /// The variant of all files.
    pub variant: Name,
    /// Apps whose files are all followed.
    pub apps: BTreeSet<Name>,
    /// Single files, and the files of `apps` that the client has.
    pub files: Vec<(AppFileIdV1, KnownFile)>,
}

/// The next message for the client of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamUpdate {
    /// The files whose content has changed for the client. A heartbeat has none.
    pub changes: Vec<FileChange>,
    /// In a heartbeat: the checksum of the files that the client should have.
    pub checksum: Option<[u8; 32]>,
    /// Whether no server can confirm the data now.
    pub is_last_known: bool,
}

/// A file or an app that a stream follows.
struct FollowedScope {
    scope: FileScope,
    /// The index that the leader has last reported. Older answers of the view are not used.
    floor: LogIndex,
    /// Whether the view has caught up with the client. From then on, it never lags behind it.
    is_in_step: bool,
}

/// The files that differ from those of the client.
type Comparison = Vec<(FileFreshness, FileChange)>;

/// The position of a scope, its subscription, and the next answer.
type NextAnswer = (usize, ViewSubscription, Result<Arc<ViewAnswer>, ViewError>);

/// The changes of files for one client. It has no queue: a client that reads slowly skips releases.
pub struct FileStream {
    follower: Arc<FileFollower>,
    client: FileClient,
    variant: Name,
    files: ClientFiles,
    scopes: Vec<FollowedScope>,
    answers: FuturesUnordered<BoxFuture<'static, NextAnswer>>,
    /// Answers that the leader could not confirm, with the positions of their scopes. Each
    /// heartbeat tries again.
    unconfirmed: Vec<(usize, Arc<ViewAnswer>)>,
    heartbeat: Instant,
    /// `None` until all first reads have succeeded.
    listed: Option<SubscriberGuard>,
}

impl FileStream {
    /// Opens a stream. Returns it with everything that differs from the client's files.
    pub async fn open(
        follower: &Arc<FileFollower>,
        client: FileClient,
        request: StreamRequest,
    ) -> Result<(Self, StreamUpdate), ViewError> {
        let StreamRequest { variant, apps, files } = request;
        let single = files.iter().map(|(file, _)| file).filter(|file| !apps.contains(&file.app));
        let single = single.cloned().collect::<BTreeSet<_>>().into_iter().map(FileScope::File);
        let scopes = apps.into_iter().map(FileScope::App).chain(single);
        let new = |scope| FollowedScope { scope, floor: LogIndex::ZERO, is_in_step: false };
        let scopes: Vec<FollowedScope> = scopes.map(new).collect();
        let mut stream = Self {
            follower: Arc::clone(follower),
            client,
            variant,
            files: ClientFiles::new(files),
            scopes,
            answers: FuturesUnordered::new(),
            unconfirmed: Vec::new(),
            heartbeat: follower.clock.now() + HEARTBEAT,
            listed: None,
        };
        let (count, mut changes) = (stream.scopes.len(), Vec::new());
        for start in (0..count).step_by(FIRST_READS_MAX) {
            let mut started = Vec::new();
            for at in start..count.min(start + FIRST_READS_MAX) {
                started.push((at, follower.subscribe(&stream.client, stream.read(at))?));
            }
            for (at, mut subscription) in started {
                let answer = subscription.answer().await?;
                changes.extend(stream.on_answer(at, answer).await?);
                stream.wait_for(at, subscription);
            }
        }

        let mut listed = follower.subscribers.enlist(&stream.client, WaitKind::Connection);
        stream.files.names().for_each(|file| list(&mut listed, &stream.files, file));
        stream.listed = Some(listed);

        let first = stream.update(changes);
        Ok((stream, first))
    }

    /// Waits for the next change or heartbeat. After an error, the stream has ended.
    pub async fn next_update(&mut self) -> Result<StreamUpdate, ViewError> {
        loop {
            let next = tokio::select! {
                biased;
                () = self.follower.clock.sleep_until(self.heartbeat) => None,
                Some(next) = self.answers.next() => Some(next),
            };
            let Some((at, subscription, answer)) = next else {
                let mut changes = Vec::new();
                for (at, answer) in std::mem::take(&mut self.unconfirmed) {
                    changes.extend(self.on_answer(at, answer).await?);
                }
                self.heartbeat = self.follower.clock.now() + HEARTBEAT;
                return Ok(self.update(changes));
            };
            let changes = self.on_answer(at, answer?).await?;
            self.wait_for(at, subscription);
            if !changes.is_empty() {
                return Ok(self.update(changes));
            }
        }
    }

    fn wait_for(&mut self, at: usize, mut subscription: ViewSubscription) {
        self.answers.push(Box::pin(async move {
            let answer = subscription.answer().await;
            (at, subscription, answer)
        }));
    }

    fn read(&self, at: usize) -> AppRead {
        match &self.scopes[at].scope {
            FileScope::File(file) => AppRead::File(file.clone()),
            FileScope::App(app) => app_read(app, &self.variant),
        }
    }

    fn update(&mut self, changes: Vec<FileChange>) -> StreamUpdate {
        let checksum = if changes.is_empty() { self.files.checksum() } else { None };
        let is_last_known = !self.follower.view.contact().has_leader();
        StreamUpdate { changes, checksum, is_last_known }
    }

    /// Returns the changes that an answer of the view means for the client, and records them.
    async fn on_answer(
        &mut self,
        at: usize,
        answer: Arc<ViewAnswer>,
    ) -> Result<Vec<FileChange>, ViewError> {
        self.unconfirmed.retain(|(other, _)| *other != at);
        let index = answer.reply.meta.index;
        let mut changes = self.compare(at, &answer)?;
        let lags = index < self.scopes[at].floor;
        let trusted =
            if self.scopes[at].is_in_step { FileFreshness::Back } else { FileFreshness::Forward };
        if !lags && changes.iter().all(|(direction, _)| *direction <= trusted) {
            self.scopes[at].is_in_step = true;
        } else if let Some((floor, confirmed)) = Box::pin(self.confirm(at)).await? {
            (self.scopes[at].floor, self.scopes[at].is_in_step) = (floor, index >= floor);
            changes = confirmed;
        } else {
            changes.retain(|(direction, _)| !lags && *direction <= trusted);
            self.unconfirmed.push((at, answer));
        }
        changes.retain(|(_, change)| {
            let is_sent = self.files.apply(change);
            if let Some(listed) = &mut self.listed {
                list(listed, &self.files, &change.file);
            }
            is_sent
        });
        Ok(changes.into_iter().map(|(_, change)| change).collect())
    }

    fn compare(&self, at: usize, answer: &ViewAnswer) -> Result<Comparison, ViewError> {
        let (views, index) = (files_of(&answer.reply)?, answer.reply.meta.index);
        Ok(self.files.compare(&self.client.identity, &self.scopes[at].scope, views, index)?)
    }

    /// Compares the client's files with those of the leader. Returns the leader's index and the
    /// changes, or `None` if there is no leader.
    async fn confirm(&mut self, at: usize) -> Result<Option<(LogIndex, Comparison)>, ViewError> {
        let Some(answer) = self.ask_leader(self.read(at)).await? else { return Ok(None) };
        let changes = self.compare(at, &answer)?;
        let is_app = matches!(self.scopes[at].scope, FileScope::App(_));
        for (direction, change) in &changes {
            let may_be_hidden = is_app && *direction == FileFreshness::Gone;
            // This read fails if the file is only missing because the token may no longer read it.
            if may_be_hidden && self.ask_leader(AppRead::File(change.file.clone())).await?.is_none()
            {
                return Ok(None);
            }
        }
        Ok(Some((answer.reply.meta.index, changes)))
    }

    async fn ask_leader(&mut self, read: AppRead) -> Result<Option<Arc<ViewAnswer>>, ViewError> {
        let view = &self.follower.view;
        if self.client.dc.is_empty() && !view.contact().has_leader() {
            return Ok(None);
        }
        let question =
            ViewQuery { consistency: Consistency::Default, ..self.client.question(read) };
        match view.ask(question).await {
            Ok(answer) => Ok(answer.reply.meta.known_leader.then_some(answer)),
            Err(ViewError::Outage) => Ok(None),
            Err(ViewError::Rpc(error)) if error.kind().is_outage() => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Brings the list of subscribers up to date for one file.
fn list(listed: &mut SubscriberGuard, files: &ClientFiles, file: &AppFileIdV1) {
    match files.release_of(file) {
        Some(held) => listed.confirm(file, held),
        None => listed.remove(file),
    }
}
