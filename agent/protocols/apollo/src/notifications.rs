//! The long polls, which tell a client that a namespace has changed.
//!
//! The id of a notification is the index of the last change of the namespace's files. All clients of
//! a namespace are notified of a grey release, because polls do not carry labels.

use std::collections::BTreeMap;
use std::time::Duration;

use adapter::http::{HttpParams, HttpResponse, StatusCode, empty, response};
use adapter::{ClientConnection, Sender};
use cluster::appconfig::{FileAnswer, WaitKind};
use cluster::view::ViewSubscription;
use futures_util::future::select_all;
use model::LogIndex;
use model::appconfig::{AppClient, ContentBody, FileView};
use model::rpc::RpcError;
use serde_json::{Map, Value, json};

use crate::error::{ApolloError, ApolloResult, JSON};
use crate::layers::{NamespaceQuery, ReleasedFile, notification_id};
use crate::names;
use crate::reader::FileReader;

/// Maximum number of namespaces in a poll.
const NAMESPACES_MAX: usize = 500;
/// Number of first reads that a poll sends at the same time.
const FIRST_READS_MAX: usize = 32;
/// Time after which a poll ends without a change, unless a setting names another.
const USUAL_WAIT: Duration = Duration::from_secs(60);
/// That time if one of the namespaces could not be read, so that the next poll tries it again soon.
const SHORT_WAIT: Duration = Duration::from_secs(5);

/// A namespace in a poll.
struct WatchedNamespace {
    /// Its name in the client's spelling.
    name: String,
    query: NamespaceQuery,
    /// The last id that the client got; 0 if none.
    known: u64,
}

impl WatchedNamespace {
    /// Returns the index of the change after which the client has read a layer, if all went well.
    fn notified(&self, answer: &FileAnswer, layer: ReleasedFile<'_>) -> LogIndex {
        let is_readable =
            matches!(layer.release.content.body, ContentBody::Plain(_) | ContentBody::Omitted);
        // Any other id can stem from another cluster.
        let is_current = notification_id(answer.files()) == Some(self.known);
        if is_readable && is_current { LogIndex(self.known) } else { LogIndex::ZERO }
    }
}

/// A long poll.
pub(crate) struct LongPoll<'a> {
    pub(crate) reader: &'a FileReader,
    pub(crate) sender: &'a Sender,
    pub(crate) query: &'a HttpParams,
    pub(crate) connection: &'a ClientConnection,
}

impl LongPoll<'_> {
    /// Answers `/notifications/v2`.
    pub(crate) async fn of_many(&self) -> ApolloResult<HttpResponse> {
        let text = self.query.get("notifications").unwrap_or_default();
        let watched =
            self.watched(&serde_json::from_str::<Vec<Value>>(text).unwrap_or_default())?;
        let changes = self.wait(&watched).await?;
        Ok(answer(Some(changes).filter(|changes| !changes.is_empty()).map(Value::Array)))
    }

    /// Answers `/notifications`, which older clients send for each namespace.
    pub(crate) async fn of_one(&self) -> ApolloResult<HttpResponse> {
        let watched = self.watched(&[json!({
            "namespaceName": self.query.filled("namespace").unwrap_or("application"),
            "notificationId": self.query.get("notificationId"),
        })])?;
        Ok(answer(self.wait(&watched).await?.pop()))
    }

    /// Of several spellings of a namespace, the one with the lowest id counts.
    fn watched(&self, entries: &[Value]) -> ApolloResult<Vec<WatchedNamespace>> {
        if entries.len() > NAMESPACES_MAX {
            return Err(ApolloError::invalid(format!("more than {NAMESPACES_MAX} namespaces")));
        }
        let app = self.query.get("appId").unwrap_or_default();
        let cluster = self.query.get("cluster").unwrap_or_default();
        let mut watched = BTreeMap::<String, WatchedNamespace>::new();
        for entry in entries {
            let name = entry["namespaceName"].as_str().filter(|name| !name.is_empty());
            let Some(name) = name.map(names::namespace) else { continue };
            let query = NamespaceQuery::new(app, cluster, self.query.filled("dataCenter"), name)?;
            let id = &entry["notificationId"];
            let known = id.as_u64().or_else(|| id.as_str()?.parse().ok()).unwrap_or(0);
            let key = name.to_ascii_lowercase();
            if watched.get(&key).is_none_or(|other| known < other.known) {
                watched.insert(key, WatchedNamespace { name: name.to_owned(), query, known });
            }
        }
        match watched.is_empty() {
            true => Err(ApolloError::invalid("Invalid format of notifications")),
            false => Ok(watched.into_values().collect()),
        }
    }

    /// Returns the notifications as soon as there are any, or none when the time is over. Fails only
    /// if no namespace can be read, because the client would stop watching the others too.
    async fn wait(&self, watched: &[WatchedNamespace]) -> ApolloResult<Vec<Value>> {
        let context = &self.reader.context;
        let app = names::app(self.query.get("appId").unwrap_or_default())?;
        // The list of subscribers has the label and the releases of the client's reads.
        let identity = self.reader.client(self.sender, &app, self.query);
        let client = context.file_client(self.sender, AppClient { labels: Vec::new(), ..identity });
        let mut listed = context.agent.cluster.files.subscribers.enlist(&client, WaitKind::Poll);
        let mut wait = context.settings.duration("poll_timeout").unwrap_or(USUAL_WAIT);
        let mut changes = Vec::new();
        let mut waits = Vec::new();
        let mut failure = None;
        for group in watched.chunks(FIRST_READS_MAX) {
            let mut started = Vec::new();
            for namespace in group {
                started
                    .push(context.agent.cluster.files.subscribe(&client, namespace.query.read()));
            }
            for (namespace, subscription) in group.iter().zip(started) {
                match first_answer(subscription.map_err(RpcError::from)).await {
                    Ok((subscription, answer)) => {
                        changes.extend(self.notification(namespace, &answer).await);
                        let layers = namespace.query.layers(answer.files(), &client.identity);
                        for layer in layers {
                            listed.add_notified(
                                &layer.view.file.id,
                                namespace.notified(&answer, layer),
                            );
                        }
                        waits.push(Box::pin(self.next_change(namespace, subscription)));
                    }
                    Err(error) => {
                        wait = if error.is_denied() { wait } else { wait.min(SHORT_WAIT) };
                        failure = Some(error);
                    }
                }
            }
        }
        if waits.is_empty() {
            return failure.map_or(Ok(changes), Err);
        }
        if !changes.is_empty() {
            let ids: Vec<u8> = watched.iter().flat_map(|it| it.known.to_le_bytes()).collect();
            let text = self.query.get("notifications").or(self.query.get("namespace"));
            let poll = [app.as_bytes(), text.unwrap_or_default().as_bytes(), &ids[..]].concat();
            listed.expect_next_poll();
            self.connection.pace(context, &poll).await;
            return Ok(changes);
        }
        let _permit = self.connection.admit_long_poll(context, self.sender)?;
        tokio::select! {
            biased;
            (change, ..) = select_all(waits) => changes.extend(change),
            _ = tokio::time::timeout(wait, self.connection.closing()) => {}
        }
        listed.expect_next_poll();
        Ok(changes)
    }

    /// Returns `None` if the namespace can no longer be read. The next poll learns why.
    async fn next_change(
        &self,
        namespace: &WatchedNamespace,
        mut subscription: ViewSubscription,
    ) -> Option<Value> {
        loop {
            let answer = FileAnswer::new(subscription.answer().await.ok()?).ok()?;
            if let Some(change) = self.notification(namespace, &answer).await {
                return Some(change);
            }
        }
    }

    /// Returns the notification if the client's id is not the current one.
    async fn notification(
        &self,
        namespace: &WatchedNamespace,
        answer: &FileAnswer,
    ) -> Option<Value> {
        // A higher id stems from an agent that is ahead of this one, or from another cluster, such as
        // the Apollo that was replaced. Only the leader can tell which.
        let confirmed;
        let mut files = answer.files();
        if notification_id(files)? < namespace.known {
            confirmed =
                Box::pin(self.reader.files_of_leader(self.sender, &namespace.query)).await?;
            files = confirmed.files();
        }
        let id = notification_id(files).filter(|id| *id != namespace.known)?;
        let mut details = Map::new();
        for FileView { file, .. } in files {
            let key =
                [&*file.id.app, names::cluster(&file.id.variant), names::namespace(&file.id.name)];
            details.insert(key.join("+"), file.modify_index.0.into());
        }
        Some(json!({
            "namespaceName": namespace.name,
            "notificationId": id,
            "messages": {"details": details},
        }))
    }
}

async fn first_answer(
    subscription: Result<ViewSubscription, RpcError>,
) -> ApolloResult<(ViewSubscription, FileAnswer)> {
    let mut subscription = subscription?;
    let answer = FileAnswer::new(subscription.answer().await.map_err(RpcError::from)?)?;
    Ok((subscription, answer))
}

fn answer(notifications: Option<Value>) -> HttpResponse {
    match notifications {
        Some(body) => response(StatusCode::OK, JSON, body.to_string()),
        None => empty(StatusCode::NOT_MODIFIED),
    }
}
