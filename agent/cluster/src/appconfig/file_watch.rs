//! Follows a changing set of files for one client, and leaves all comparisons to its protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::future::{AbortHandle, Abortable};
use futures_util::stream::FuturesUnordered;
use model::LogIndex;
use model::appconfig::{AppRead, FileView};
use model::backend::BoxFuture;
use model::row::AppFileIdV1;
use model::rpc::RpcError;

use super::{FileClient, FileFollower, files_of};
use crate::view::{ViewAnswer, ViewError, ViewSubscription};

/// Number of first reads that a watch sends at the same time.
const FIRST_READS_MAX: usize = 32;

/// The reply to [`AppRead::File`] or [`AppRead::Files`].
#[derive(Debug, Clone)]
pub struct FileAnswer(Arc<ViewAnswer>);

impl FileAnswer {
    /// Fails if the answer belongs to another read.
    pub fn new(answer: Arc<ViewAnswer>) -> Result<Self, RpcError> {
        files_of(&answer.reply)?;
        Ok(Self(answer))
    }

    /// Returns all files, including deleted ones.
    pub fn files(&self) -> &[FileView] {
        files_of(&self.0.reply).unwrap_or_default()
    }

    /// Returns the file of [`AppRead::File`], unless it is missing or deleted.
    pub fn file(&self) -> Option<&FileView> {
        self.files().first().filter(|found| !found.file.deleted)
    }

    /// Returns the index of the reply.
    pub fn index(&self) -> LogIndex {
        self.0.reply.meta.index
    }
}

type NextAnswer = (AppFileIdV1, ViewSubscription, Result<Arc<ViewAnswer>, ViewError>);

/// Reports the states of the files that one client follows. It has no queue: a caller that reads
/// slowly skips releases.
pub struct FileWatch {
    follower: Arc<FileFollower>,
    client: FileClient,
    /// Files whose first read has not begun.
    queued: BTreeSet<AppFileIdV1>,
    /// Files whose first read is running.
    asked: BTreeSet<AppFileIdV1>,
    /// All files that are not queued.
    files: BTreeMap<AppFileIdV1, AbortHandle>,
    answers: FuturesUnordered<Abortable<BoxFuture<'static, NextAnswer>>>,
}

impl FileWatch {
    /// Creates a watch without files.
    pub fn new(follower: &Arc<FileFollower>, client: FileClient) -> Self {
        Self {
            follower: Arc::clone(follower),
            client,
            queued: BTreeSet::new(),
            asked: BTreeSet::new(),
            files: BTreeMap::new(),
            answers: FuturesUnordered::new(),
        }
    }

    /// Begins to follow a file, which need not exist. Does nothing if it is already followed.
    pub fn add(&mut self, file: AppFileIdV1) {
        if !self.files.contains_key(&file) {
            self.queued.insert(file);
        }
    }

    /// Stops following a file.
    pub fn remove(&mut self, file: &AppFileIdV1) {
        self.queued.remove(file);
        self.asked.remove(file);
        if let Some(waiting) = self.files.remove(file) {
            waiting.abort();
        }
    }

    /// Returns the number of files.
    pub fn len(&self) -> usize {
        self.queued.len() + self.files.len()
    }

    /// Whether there are no files.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Waits for the first state of a file, or for a later one, which may be the same. After an
    /// error, that file is no longer followed. Never returns without files. Cancelling it loses
    /// nothing.
    pub async fn next_answer(&mut self) -> (AppFileIdV1, Result<FileAnswer, RpcError>) {
        while self.asked.len() < FIRST_READS_MAX
            && let Some(file) = self.queued.pop_first()
        {
            match self.follower.subscribe(&self.client, AppRead::File(file.clone())) {
                Ok(subscription) => {
                    self.asked.insert(file.clone());
                    self.wait_for(file, subscription);
                }
                Err(error) => return (file, Err(error.into())),
            }
        }
        let (file, subscription, answer) = loop {
            match self.answers.next().await {
                Some(Ok(next)) => break next,
                Some(Err(_removed)) => {}
                None => std::future::pending().await,
            }
        };
        self.asked.remove(&file);
        let answer = answer.map_err(RpcError::from).and_then(FileAnswer::new);
        match &answer {
            Ok(_) => self.wait_for(file.clone(), subscription),
            Err(_) => self.remove(&file),
        }
        (file, answer)
    }

    /// Waits for the next answer about a file.
    fn wait_for(&mut self, file: AppFileIdV1, mut subscription: ViewSubscription) {
        let (waiting, registration) = AbortHandle::new_pair();
        self.files.insert(file.clone(), waiting);
        let next: BoxFuture<'static, NextAnswer> = Box::pin(async move {
            let answer = subscription.answer().await;
            (file, subscription, answer)
        });
        self.answers.push(Abortable::new(next, registration));
    }
}
