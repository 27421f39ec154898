//! Reads the files of a namespace through the view, but never older than the client knows them.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter::http::{HttpParams, StatusCode};
use adapter::{AdapterContext, Sender};
use bytes::Bytes;
use cluster::appconfig::FileAnswer;
use cluster::view::ViewQuery;
use model::appconfig::{AppClient, AppRead, AppReply, ContentBody, ContentView, ReleaseSelector};
use model::row::AppFileIdV1;
use model::rpc::{Body, Consistency, RpcError};
use model::{LogIndex, Name};
use tokio::time::Instant;

use crate::error::{ApolloError, ApolloResult};
use crate::layers::{NamespaceQuery, ReleasedFile};
use crate::names;

/// The name under which grey rules see the label of a client.
pub(crate) const LABEL: &str = "label";

/// Time after which the view has certainly seen a write.
const VIEW_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of writes that are remembered for that time. The oldest are forgotten first.
const RECENT_WRITES_MAX: usize = 64;
/// Longest time to look for the leader. Java's client waits 5 s for a response.
const LEADER_HOLD: Duration = Duration::from_secs(1);

/// Reads files for the clients of one listener.
pub(crate) struct FileReader {
    pub(crate) context: Arc<AdapterContext>,
    /// The last writes of the open API, oldest first.
    recent_writes: Mutex<VecDeque<(AppFileIdV1, LogIndex, Instant)>>,
}

impl FileReader {
    pub(crate) fn new(context: &Arc<AdapterContext>) -> Self {
        Self { context: Arc::clone(context), recent_writes: Mutex::default() }
    }

    /// Returns a client as grey rules see it.
    pub(crate) fn client(&self, sender: &Sender, app: &Name, query: &HttpParams) -> AppClient {
        let agent = &self.context.agent;
        let label = query.filled(LABEL).map(|label| (Name::from(LABEL), Name::from(label)));
        let described = AppClient {
            app: Name::clone(app),
            labels: label.into_iter().collect(),
            address: query.get("ip").and_then(|ip| ip.parse().ok()),
            ..AppClient::default()
        };
        described.located(sender.address, &agent.node_name, agent.advertise)
    }

    /// Records a write, so that the next read of the file sees it.
    pub(crate) fn on_write(&self, file: AppFileIdV1, index: LogIndex) {
        let mut writes = rt::lock(&self.recent_writes);
        if writes.len() == RECENT_WRITES_MAX {
            writes.pop_front();
        }
        writes.push_back((file, index, self.context.clock.now()));
    }

    /// Returns the index of the last recent write that can concern a namespace.
    fn last_write(&self, query: &NamespaceQuery) -> LogIndex {
        let mut writes = rt::lock(&self.recent_writes);
        while writes.front().is_some_and(|(.., at)| self.context.clock.now() > *at + VIEW_DELAY) {
            writes.pop_front();
        }
        let found = writes.iter().rfind(|(file, ..)| {
            file.name.eq_ignore_ascii_case(&query.name)
                && (file.app.eq_ignore_ascii_case(&query.app) || &*file.name != names::APPLICATION)
        });
        found.map_or(LogIndex::ZERO, |(_, index, _)| *index)
    }

    /// Returns the files of a namespace. They are at least as new as `announced`, if there is a
    /// leader and it knows that index.
    pub(crate) async fn files(
        &self,
        sender: &Sender,
        query: &NamespaceQuery,
        announced: LogIndex,
    ) -> ApolloResult<FileAnswer> {
        let answer = self.context.read_files(sender, query.read()).await?;
        if answer.index() >= announced.max(self.last_write(query)) {
            return Ok(answer);
        }
        Ok(Box::pin(self.files_of_leader(sender, query)).await.unwrap_or(answer))
    }

    /// Returns the files as the leader has them; `None` if it does not answer.
    pub(crate) async fn files_of_leader(
        &self,
        sender: &Sender,
        query: &NamespaceQuery,
    ) -> Option<FileAnswer> {
        let view = &self.context.agent.cluster.view;
        if !view.contact().has_leader() {
            return None;
        }
        let question = self.context.question(sender, query.read().into());
        let question = ViewQuery { consistency: Consistency::Default, ..question };
        let answer = view.ask_within(question, LEADER_HOLD).await.ok()?;
        FileAnswer::new(Some(answer).filter(|answer| answer.reply.meta.known_leader)?).ok()
    }

    /// Returns the content of a release. Fetches it if it did not fit into the reply.
    pub(crate) async fn content(
        &self,
        sender: &Sender,
        layer: ReleasedFile<'_>,
    ) -> ApolloResult<Bytes> {
        if layer.release.content.body != ContentBody::Omitted {
            return bytes_of(&layer.release.content);
        }
        let number = ReleaseSelector::Number(layer.release.info.number);
        let read = AppRead::Release(layer.view.file.id.clone(), number);
        let answer = self.context.read(sender, read.into()).await?;
        if let Body::AppConfig(reply) = &answer.reply.body
            && let AppReply::Release(Some((_, release))) = &**reply
        {
            return bytes_of(&release.content);
        }
        Err(ApolloError::unavailable("the release has just been removed"))
    }
}

/// Returns the bytes of a content, or the reason for their absence.
pub(crate) fn bytes_of(content: &ContentView) -> ApolloResult<Bytes> {
    match &content.body {
        ContentBody::Plain(text) => Ok(text.0.clone()),
        ContentBody::Hidden(refusal) => Err(ApolloError::new(StatusCode::FORBIDDEN, refusal)),
        ContentBody::Unavailable(reason) => Err(ApolloError::unavailable(reason)),
        ContentBody::Omitted | ContentBody::Encrypted(..) => Err(RpcError::NoServers.into()),
    }
}
