//! The requests and pushes of fuzzy watches.

use adapter::Sender;
use adapter::grpc::EncodedMessage;
use futures_util::{StreamExt as _, stream};

use super::GrpcApi;
use super::payload::{GrpcRequest, push};
use super::session::GrpcSession;
use crate::error::{NacosError, NacosResult};
use crate::fuzzy::{
    FuzzyWatch, MATCHES_MAX, MatchedKeys, NamePattern, WatchedKind, too_many_matches,
};

/// Maximum number of keys in one push.
const BATCH_KEYS_MAX: usize = 100;

/// The names in which the pushes about files and about services differ.
struct PushNames {
    module: &'static str,
    sync_request: &'static str,
    change_request: &'static str,
    key_field: &'static str,
    change_field: &'static str,
    added: &'static str,
    deleted: &'static str,
}

impl PushNames {
    fn of(pattern: &NamePattern) -> Self {
        match pattern.kind {
            WatchedKind::Files => Self {
                module: "config",
                sync_request: "ConfigFuzzyWatchSyncRequest",
                change_request: "ConfigFuzzyWatchChangeNotifyRequest",
                key_field: "groupKey",
                change_field: "changeType",
                added: "ADD_CONFIG",
                deleted: "DELETE_CONFIG",
            },
            WatchedKind::Services => Self {
                module: "naming",
                sync_request: "NamingFuzzyWatchSyncRequest",
                change_request: "NamingFuzzyWatchChangeNotifyRequest",
                key_field: "serviceKey",
                change_field: "changedType",
                added: "ADD_SERVICE",
                deleted: "DELETE_SERVICE",
            },
        }
    }
}

impl GrpcApi {
    /// Starts or ends a watch. Clients repeat the request every three minutes and after they have
    /// reconnected, with the keys that they know.
    pub(super) async fn fuzzy_watch(
        &self,
        kind: WatchedKind,
        request: &GrpcRequest<'_>,
        sender: &Sender,
        session: &GrpcSession,
    ) -> NacosResult<()> {
        let fields = request.fields();
        let pattern = NamePattern::parse(kind, &fields.required("groupKeyPattern")?)?;
        match &*fields.required("watchType")? {
            "WATCH" => {}
            "CANCEL_WATCH" => {
                session.end_fuzzy_watch(&pattern);
                return Ok(());
            }
            _ => return Err(NacosError::illegal("watchType", "WATCH or CANCEL_WATCH")),
        }
        let known = request.list("receivedGroupKeys");
        if known.len() > MATCHES_MAX {
            return Err(too_many_matches());
        }
        let is_new = fields.flag(&["initializing", "isInitializing"])? == Some(true);
        let (watch, keys) = FuzzyWatch::start(&self.access, sender, pattern.clone()).await?;
        let known = known.iter().filter_map(|key| key.as_str().map(str::to_owned)).collect();
        let first = first_pushes(&pattern, &known, &keys, is_new);
        let later = stream::unfold((watch, keys), |(mut watch, old)| async move {
            let new = watch.next_matches().await?;
            Some((stream::iter(change_pushes(&watch.pattern, &old, &new)), (watch, new)))
        });
        let pushes = stream::iter(first).chain(later.flatten()).map(Some);
        session.fuzzy_watch(pattern, pushes.chain(stream::iter([None])).boxed())
    }
}

/// Returns the pushes that lead a client from the keys that it has named to the current ones.
fn first_pushes(
    pattern: &NamePattern,
    known: &MatchedKeys,
    keys: &MatchedKeys,
    is_new: bool,
) -> Vec<EncodedMessage> {
    let (names, added) = (PushNames::of(pattern), Vec::from_iter(keys.difference(known)));
    let sync = |sync_type: &str, number: u64, batch: &[&String]| {
        push(names.sync_request, names.module, &|request| {
            request.text("groupKeyPattern", &pattern.to_string());
            request.text("syncType", sync_type);
            request.number("currentBatch", number);
            request.number("totalBatch", added.len().div_ceil(BATCH_KEYS_MAX) as u64);
            request.name("contexts").array(batch, |json, key| {
                json.object(|context| {
                    context.text(names.key_field, key);
                    context.text("changedType", names.added);
                });
            });
        })
    };
    let sync_type = if is_new { "FUZZY_WATCH_INIT_NOTIFY" } else { "FUZZY_WATCH_DIFF_SYNC_NOTIFY" };
    let batches = (1..).zip(added.chunks(BATCH_KEYS_MAX));
    let mut pushes: Vec<_> = batches.map(|(number, keys)| sync(sync_type, number, keys)).collect();
    // Java's client ignores the deletion of a service if it is part of a batch.
    pushes.extend(known.difference(keys).map(|key| change_push(&names, key, names.deleted)));
    pushes.extend(is_new.then(|| sync("FINISH_FUZZY_WATCH_INIT_NOTIFY", 0, &[])));
    pushes
}

fn change_pushes(
    pattern: &NamePattern,
    old: &MatchedKeys,
    new: &MatchedKeys,
) -> Vec<EncodedMessage> {
    let names = PushNames::of(pattern);
    let added = new.difference(old).map(|key| change_push(&names, key, names.added));
    added.chain(old.difference(new).map(|key| change_push(&names, key, names.deleted))).collect()
}

fn change_push(names: &PushNames, key: &str, change: &str) -> EncodedMessage {
    push(names.change_request, names.module, &|request| {
        request.text(names.key_field, key);
        request.text(names.change_field, change);
    })
}
