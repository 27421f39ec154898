//! Reads, lists and watches files.
//!
//! Clients ignore a version below the one that they have, but the number of their release goes back
//! when a grey rule ends. So the version of a file is the index of its last change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use adapter::{ErrorKind, Sender, if_namespace_exists};
use cluster::appconfig::{
    FileAnswer, FileWatch, HeldRelease, STREAM_FILES_MAX, SubscriberGuard, WaitKind,
};
use cluster::traffic::LABELS_MAX;
use cluster::view::{ViewAnswer, ViewQuery};
use futures_util::future::select_all;
use model::Name;
use model::appconfig::{AppClient, AppRead, ContentBody, FileView, ReleaseView};
use model::hash::md5_text;
use model::row::AppFileIdV1;
use model::rpc::Consistency;
use prost::Message as _;
use tokio::time::Instant;

use super::{file_id, not_found, response, text_of};
use crate::call::Call;
use crate::error::{Code, PolarisError, PolarisResult};
use crate::messages::{
    ClientLabel, FileInfo, FileQuery, FileResponse, GroupRequest, GroupResponse, WatchRequest,
    revision_of, text, time_text,
};

/// Time after which a watch ends without a change, as in Polaris.
const WATCH_TIME: Duration = Duration::from_secs(30);

/// Time after which it ends if a file cannot be followed. The client's next watch tries again.
const RETRY_TIME: Duration = Duration::from_secs(2);

/// Maximum number of namespaces in one watch.
const NAMESPACES_MAX: usize = 32;

/// Longest time that a read looks for the leader, if the agent knows less than its client.
const LEADER_HOLD: Duration = Duration::from_secs(1);

pub(crate) async fn file(call: Call, query: FileQuery) -> PolarisResult<FileResponse> {
    let (sender, id) = (call.sender(text(&query.namespace))?, file_id(&query.group, &query.name)?);
    let read = AppRead::File(id.clone());
    let answer = if_namespace_exists(call.context.read_files(&sender, read.clone()).await)?;
    let mut answer = answer.ok_or_else(|| not_found(&id))?;
    // The client has heard of a change from another agent, and would not be told again.
    if answer.index().0 < query.version.unwrap_or(0)
        && let Some(current) = from_leader(&call, &sender, read).await
    {
        answer = FileAnswer::new(current)?;
    }
    let view = answer.file().ok_or_else(|| not_found(&id))?;
    let (release, _) = view.choose(&identity(&call, &sender, &query.labels));
    let content = text_of(&release.content)?.into_owned();
    let info = FileInfo {
        md5: Some(md5_text(content.as_bytes())),
        content: Some(content),
        release_name: Some(release.info.number.to_string()),
        release_time: Some(time_text(release.info.time_ms)),
        ..named(text(&query.namespace), &id, answer.index().0)
    };
    Ok(response(Code::Success, Some(info)))
}

async fn from_leader(call: &Call, sender: &Sender, read: AppRead) -> Option<Arc<ViewAnswer>> {
    let context = Some(&call.context).filter(|context| context.has_leader())?;
    let question = context.question(sender, read.into());
    let question = ViewQuery { consistency: Consistency::Default, ..question };
    context.agent.cluster.view.ask_within(question, LEADER_HOLD).await.ok()
}

/// Lists the files of a group.
pub(crate) async fn group(call: Call, request: GroupRequest) -> PolarisResult<GroupResponse> {
    let asked = request.group.unwrap_or_default();
    let (namespace, group) = (asked.namespace.unwrap_or_default(), asked.name.unwrap_or_default());
    model::appconfig::check_short_name("group", &group).map_err(PolarisError::invalid)?;
    let (app, variant) = (group.as_str().into(), Some(Name::default()));
    let read = AppRead::Files { app, variant, names: None, content_bytes_max: 0 };
    let answer = call.context.read_files(&call.sender(&namespace)?, read).await;
    let answer = if_namespace_exists(answer)?;
    let views = answer.iter().flat_map(FileAnswer::files).filter(|view| !view.file.deleted);
    let listed = |view: &FileView| FileInfo {
        release_name: Some(view.current.info.number.to_string()),
        release_time: Some(time_text(view.current.info.time_ms)),
        ..named(&namespace, &view.file.id, view.file.modify_index.0)
    };
    let files = views.map(listed).collect();
    let mut list = GroupResponse { files, namespace, group, ..GroupResponse::default() };
    list.revision = Some(revision_of(&list));
    (list.code, list.info) = Code::Success.fields();
    if list.revision == request.revision {
        list.files.clear();
        (list.code, list.info) = Code::NoChange.fields();
    }
    Ok(list)
}

/// The files of one namespace in a watch.
struct WatchedFiles<'a> {
    watch: FileWatch,
    client: AppClient,
    listed: SubscriberGuard,
    /// The versions that the client knows.
    versions: BTreeMap<AppFileIdV1, u64>,
    namespace: &'a str,
}

/// Waits until a file has a higher version than the client knows, and names that file.
pub(crate) async fn watch(call: Call, request: WatchRequest) -> PolarisResult<FileResponse> {
    let mut namespaces = watched_files(&call, &request.files)?;
    let response = wait_for_change(&call, &request, &mut namespaces).await?;
    for WatchedFiles { listed, versions, .. } in &mut namespaces {
        versions.keys().for_each(|id| listed.expect_next_poll_for(id));
    }
    Ok(response)
}

async fn wait_for_change(
    call: &Call,
    request: &WatchRequest,
    namespaces: &mut [WatchedFiles<'_>],
) -> PolarisResult<FileResponse> {
    let context = &call.context;
    let mut end: Instant = context.clock.now() + WATCH_TIME;
    loop {
        let answers = namespaces.iter_mut().map(|it| Box::pin(it.watch.next_answer()));
        let ((id, answer), at) = tokio::select! {
            biased;
            (next, at, _) = select_all(answers) => (next, at),
            () = context.clock.sleep_until(end) => return Ok(response(Code::NoChange, None)),
            () = call.connection.closing() => return Ok(response(Code::NoChange, None)),
        };
        let WatchedFiles { versions, namespace, client, listed, .. } = &mut namespaces[at];
        let known = versions.get(&id).copied().unwrap_or(0);
        if let Ok(answer) = &answer {
            // Some clients send the version of a notification, even if they could not read the file.
            let chosen = answer.file().map(|view| view.choose(client));
            let is_hidden = |(release, _): (&ReleaseView, _)| {
                matches!(release.content.body, ContentBody::Hidden(_))
            };
            match answer.index().0 <= known && !chosen.is_some_and(is_hidden) {
                true => listed.confirm(&id, chosen.map(HeldRelease::of).unwrap_or_default()),
                false => listed.add(&id),
            }
        }
        match answer {
            // A file that has never existed has an index too.
            Ok(answer) if answer.files().is_empty() && known == 0 => {}
            Ok(answer) if answer.index().0 <= known => {}
            Ok(answer) => {
                call.connection.pace(context, &request.encode_to_vec()).await;
                return Ok(response(Code::Success, Some(named(namespace, &id, answer.index().0))));
            }
            // One file must not hold up the others.
            Err(error) => match ErrorKind::of(&error) {
                ErrorKind::UnknownToken => return Err(error.into()),
                ErrorKind::Denied => {}
                _ => end = end.min(context.clock.now() + RETRY_TIME),
            },
        }
    }
}

/// Begins to follow files. The result is not empty.
fn watched_files<'a>(call: &Call, files: &'a [FileQuery]) -> PolarisResult<Vec<WatchedFiles<'a>>> {
    if !(1..=STREAM_FILES_MAX).contains(&files.len()) {
        return Err(PolarisError::invalid(format!("a watch needs 1 to {STREAM_FILES_MAX} files")));
    }
    let mut namespaces: Vec<WatchedFiles<'a>> = Vec::new();
    for query in files {
        let namespace = text(&query.namespace);
        if namespaces.iter().all(|it| it.namespace != namespace) {
            if namespaces.len() == NAMESPACES_MAX {
                let text = format!("a watch can name {NAMESPACES_MAX} namespaces at most");
                return Err(PolarisError::invalid(text));
            }
            let sender = call.sender(namespace)?;
            let client = identity(call, &sender, &query.labels);
            let reader = call.context.file_client(&sender, client.clone());
            let follower = &call.context.agent.cluster.files;
            let listed = follower.subscribers.enlist(&reader, WaitKind::Poll);
            let watch = FileWatch::new(follower, reader);
            let versions = BTreeMap::new();
            namespaces.push(WatchedFiles { watch, client, listed, versions, namespace });
        }
        // A file with an invalid name can never exist.
        if let Some(own) = namespaces.iter_mut().find(|it| it.namespace == namespace)
            && let Ok(id) = file_id(&query.group, &query.name)
        {
            own.watch.add(id.clone());
            own.versions.insert(id, query.version.unwrap_or(0));
        }
    }
    Ok(namespaces)
}

/// Returns the client as grey rules see it.
fn identity(call: &Call, sender: &Sender, labels: &[ClientLabel]) -> AppClient {
    let pair = |label: &ClientLabel| (text(&label.key).into(), text(&label.value).into());
    let labels = labels.iter().take(LABELS_MAX).map(pair).collect();
    AppClient { labels, ..call.context.app_client(sender) }
}

fn named(namespace: &str, id: &AppFileIdV1, version: u64) -> FileInfo {
    FileInfo {
        namespace: Some(namespace.to_owned()),
        group: Some(id.app.to_string()),
        name: Some(id.name.to_string()),
        version: Some(version),
        ..FileInfo::default()
    }
}
