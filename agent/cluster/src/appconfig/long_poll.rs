//! Waits until the content of one file changes for one client.

use std::sync::Arc;
use std::time::Duration;

use model::LogIndex;
use model::appconfig::{AppRead, ContentBody};
use model::row::AppFileIdV1;

use super::{FileClient, FileFollower, HeldRelease, WaitKind, files_of};
use crate::view::{ViewAnswer, ViewError};

/// The version of a file that a client knows, and how long it waits for another one.
#[derive(Debug, Clone, Copy)]
pub struct PollCondition {
    /// The index of the client's last answer.
    pub index: LogIndex,
    /// The hash of its content. Without it, the agent can only tell the client's content while the
    /// file still has that index, and otherwise answers at once.
    pub hash: Option<[u8; 32]>,
    /// The longest wait.
    pub wait: Duration,
}

/// The state of a file at the end of a long poll.
#[derive(Debug, Clone)]
pub struct PollAnswer {
    /// The reply to [`AppRead::File`].
    pub answer: Arc<ViewAnswer>,
    /// Its age, if no server can confirm it now.
    pub outage_age: Option<Duration>,
}

impl FileFollower {
    /// Returns the file as soon as the client's content is another one, or when the time is over.
    ///
    /// Returns `None` if the agent knows nothing as new as the client's index by then. Either its
    /// server lags or the cluster was replaced, and only the leader can tell which.
    pub async fn poll(
        &self,
        client: &FileClient,
        file: &AppFileIdV1,
        condition: PollCondition,
    ) -> Result<Option<PollAnswer>, ViewError> {
        let mut subscription = self.subscribe(client, AppRead::File(file.clone()))?;
        let mut timeout = std::pin::pin!(tokio::time::sleep(condition.wait));
        // The hash of the client's content, once it is known. It has none if there is no file.
        let mut known = condition.hash.map(Some);
        let mut listed = self.subscribers.enlist(client, WaitKind::Poll);
        let mut newest = None;
        let mut answer = subscription.answer().await?;
        loop {
            // Clients never get the index 0.
            let index = answer.reply.meta.index.max(LogIndex(1));
            // The view only goes back after a restore, so the index counts until it is reached
            // once.
            if newest.is_some() || index >= condition.index {
                let found = files_of(&answer.reply)?.first().filter(|found| !found.file.deleted);
                let chosen = found.map(|found| found.choose(&client.identity));
                let content = chosen.map(|(release, _)| &release.content);
                let hash = content.map(|content| content.hash);
                if index == condition.index {
                    known.get_or_insert(hash);
                }
                let is_hidden = content.is_some_and(|it| matches!(it.body, ContentBody::Hidden(_)));
                // The client has this content already, or gets it in the response.
                match is_hidden {
                    true => listed.add(file),
                    false => listed.confirm(file, chosen.map(HeldRelease::of).unwrap_or_default()),
                }
                newest = Some(answer);
                if known != Some(hash) || is_hidden {
                    break;
                }
            }
            answer = tokio::select! {
                biased;
                next = subscription.answer() => next?,
                () = &mut timeout => break,
            };
        }
        listed.expect_next_poll();
        let outage_age = subscription.outage_age()?;
        Ok(newest.map(|answer| PollAnswer { answer, outage_age }))
    }
}
