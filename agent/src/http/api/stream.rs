//! `GET /v1/stream`: every change of keys or of the catalog, with one line of JSON for each log entry.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::contact::Contact;
use cluster::feed::{ChangeSubscription, FeedChange, FeedClient, FeedScope, FeedUpdate};
use futures_util::{StreamExt as _, stream};
use model::api::catalog;
use model::api::json::{Json, ObjectWriter};
use model::history::{RowChange, RowVersions, TopicV1};
use model::range::{KeyRangeV1, RangeRejectionV1};
use model::rpc::{ClientProtocol, Consistency, RpcError};
use model::{LogIndex, Name};
use tokio::time::timeout;

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

/// Time without changes after which a stream gets a line.
const HEARTBEAT: Duration = Duration::from_secs(10);

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::get("/v1/stream", open).uncompressed().following_changes()]
}

/// A running stream.
struct ChangeStream {
    subscription: ChangeSubscription,
    format: LineFormat,
    contact: Contact,
    /// Time without a leader after which the stream ends, in milliseconds; `None` if it waits.
    leaderless_ms_max: Option<u64>,
}

/// The contents of a stream's lines.
struct LineFormat {
    datacenter: Name,
    namespace: Name,
    /// Beginning of the names of the wanted services, in any case.
    service_prefix: Bytes,
    has_values: bool,
}

async fn open(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let topic = TopicV1::parse(&call.params.text("topic"))
        .filter(|topic| *topic != TopicV1::Znodes)
        .ok_or_else(|| ApiError::BadRequest("The parameter topic must be kv or catalog".into()))?;
    let prefix = Bytes::copy_from_slice(call.params.bytes("prefix").unwrap_or_default());
    let after = Some(options::min_index(&call.params)?).filter(|index| *index > LogIndex::ZERO);
    let has_values = !call.params.is_on("keys")?;
    let scope = FeedScope {
        dc: Name::clone(&options.dc),
        namespace: Name::clone(&options.namespace),
        topic,
        token: options.token,
        protocol: ClientProtocol::HTTP,
        is_remote: topic == TopicV1::Kv && call.is_remote(),
        needs_whole_ranges: false,
    };
    let mut client = FeedClient::new(&call.context.feed, scope);
    (client.consistency, client.hold_ms) = (options.consistency, rt::millis(options.hold));
    client.needs_past = !call.params.is_on("recent")?;
    let range = (topic == TopicV1::Kv).then(|| KeyRangeV1::prefix(prefix.clone()));
    let subscription = client.subscribe(range.as_ref(), after).await.map_err(stream_error)?;
    if subscription.after() > subscription.applied() {
        // The index is from another cluster. The stream would leave out all changes up to it.
        let newest = subscription.applied();
        return Err(stream_error(RangeRejectionV1::Future { newest }.into()));
    }

    let (is_local, start) = (options.dc.is_empty(), subscription.after());
    let needs_leader = is_local && options.consistency != Consistency::Stale;
    let running = ChangeStream {
        subscription,
        format: LineFormat {
            datacenter: if is_local {
                call.context.config.datacenter.as_str().into()
            } else {
                options.dc
            },
            namespace: options.namespace,
            service_prefix: prefix,
            has_values,
        },
        contact: call.context.view.contact().clone(),
        leaderless_ms_max: needs_leader.then_some(client.hold_ms),
    };
    let rest = stream::unfold(Some(running), |running| async move {
        let mut running = running?;
        Some(match running.next_lines().await {
            Ok(lines) => (lines, Some(running)),
            Err(error) => (stream_error(error).last_line(), None),
        })
    });
    let lines = stream::iter([heartbeat(start)]).chain(rest).map(Ok::<_, RpcError>);
    let index = http::HeaderName::from_static("x-consul-index");
    Ok(ApiResponse::lines(Box::pin(lines)).header(index, start.0.into()))
}

/// Gives the status 410 also to an index of another cluster: the client must read its data again.
fn stream_error(error: RpcError) -> ApiError {
    match error.range_rejection() {
        Some(RangeRejectionV1::Future { .. }) => ApiError::Gone(error.to_string()),
        _ => error.into(),
    }
}

impl ChangeStream {
    /// Waits for the next changes, or until a heartbeat is due.
    async fn next_lines(&mut self) -> Result<Bytes, RpcError> {
        let (subscription, format) = (&mut self.subscription, &self.format);
        let changed = async {
            loop {
                let lines = format.lines(&subscription.next_update().await?);
                if !lines.is_empty() {
                    return Ok::<_, RpcError>(Bytes::from(lines));
                }
            }
        };
        if let Ok(lines) = timeout(HEARTBEAT, changed).await {
            return lines;
        }
        // A heartbeat would claim that nothing changes, but other agents may still reach a leader.
        let (link, leaderless_ms) =
            (self.contact.status().link, rt::millis(self.contact.leaderless()));
        let is_over = self.leaderless_ms_max.is_some_and(|max| leaderless_ms > max);
        match (link.connected, link.leader_known) {
            (false, _) if is_over => Err(RpcError::NoServers),
            (true, false) if is_over => Err(RpcError::NoLeader),
            _ => Ok(heartbeat(self.subscription.complete())),
        }
    }
}

fn heartbeat(index: LogIndex) -> Bytes {
    format!("{{\"Index\":{},\"Changes\":[]}}\n", index.0).into()
}

impl LineFormat {
    fn lines(&self, update: &FeedUpdate) -> Vec<u8> {
        let mut lines = Vec::new();
        for (index, changes) in update.entries() {
            let mut wanted = changes.iter().filter(|change| self.wants(change)).peekable();
            if wanted.peek().is_none() {
                continue;
            }
            lines.extend_from_slice(format!("{{\"Index\":{},\"Changes\":[", index.0).as_bytes());
            for change in wanted {
                lines.extend_from_slice(change.encoded(self.has_values, || self.encode(change)));
                lines.push(b',');
            }
            lines.pop();
            lines.extend_from_slice(b"]}\n");
        }
        lines
    }

    /// Nodes and their own checks are always wanted, because the health of instances depends on them.
    fn wants(&self, change: &FeedChange) -> bool {
        let is_wanted = |name: &Name| {
            let start = name.as_bytes().get(..self.service_prefix.len());
            start.is_some_and(|start| start.eq_ignore_ascii_case(&self.service_prefix))
        };
        match &change.row {
            RowChange::Key(_) | RowChange::Node(_) => true,
            // Consul's view of an instance is its service and its check.
            RowChange::Details(_) | RowChange::Znode(_) => false,
            RowChange::Service(RowVersions { before, after }) => {
                before.iter().chain(after).any(|row| is_wanted(&row.name))
            }
            RowChange::Check(RowVersions { before, after }) => {
                let mut rows = before.iter().chain(after);
                rows.any(|row| row.service_id.is_empty() || is_wanted(&row.service_name))
            }
        }
    }

    fn encode(&self, change: &FeedChange) -> Vec<u8> {
        let mut json = Json::with_capacity(128).in_namespace(&self.namespace);
        json.object(|fields| match &change.row {
            RowChange::Key(versions) => {
                let Some(row) = verb(fields, versions) else { return };
                fields.name("Key").bytes_as_text(&row.key);
                match &row.value[..] {
                    _ if versions.after.is_none() || !self.has_values => {}
                    [] => fields.text("Value", ""),
                    value => fields.name("Value").base64_or_null(value),
                }
            }
            RowChange::Node(versions) => {
                let Some(row) = verb(fields, versions) else { return };
                self.object(fields, ["node", &row.name, ""], &|json| {
                    catalog::node(json, row, &self.datacenter);
                });
            }
            RowChange::Service(versions) => {
                let Some(row) = verb(fields, versions) else { return };
                let write = |json: &mut Json| catalog::service(json, row);
                self.object(fields, ["service", &row.node, &row.id], &write);
            }
            RowChange::Check(versions) => {
                let Some(row) = verb(fields, versions) else { return };
                let write = |json: &mut Json| catalog::check(json, row);
                self.object(fields, ["check", &row.node, &row.id], &write);
            }
            RowChange::Details(_) | RowChange::Znode(_) => {}
        });
        json.into_bytes()
    }

    /// Writes an object of the catalog, with what identifies it.
    fn object(
        &self,
        fields: &mut ObjectWriter<'_>,
        [kind, node, id]: [&str; 3],
        write: &dyn Fn(&mut Json),
    ) {
        fields.text("Kind", kind);
        fields.text("Node", node);
        fields.text_unless_empty("ID", id);
        if self.has_values {
            write(fields.name("Object"));
        }
    }
}

/// Writes the verb of a change, and returns the row that it is about.
fn verb<'a, T>(fields: &mut ObjectWriter<'_>, versions: &'a RowVersions<T>) -> Option<&'a T> {
    fields.text("Verb", if versions.after.is_some() { "set" } else { "delete" });
    versions.latest().map(Arc::as_ref)
}
