//! Clients of the configuration centre. Publishers publish single files and batches, set tags and
//! roll back. Subscribers follow all files through random servers.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use model::LogIndex;
use model::appconfig::limits::RETAINED_RELEASES_MAX;
use model::appconfig::{
    AppAttributesV1, AppChangeV1, AppEditV1, AppOp, AppRead, AppReply, AppWrite, ContentBody,
    FileEditV1, FileView, PlainText, PolicyUpdateV1,
};
use model::row::AppFileIdV1;
use model::rpc::{Body, Consistency, Request};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{Client, Written};
use crate::history::KnownContent;

const APP: &str = "shop";
/// The file that is published alone.
const SINGLE: &str = "single";
/// The files that are only changed together, so that they always have the same content.
const BATCH: [&str; 3] = ["a", "b", "c"];
/// Maximum time in milliseconds that a subscriber waits for a change.
const WAIT_MS: u64 = 500;

type FileNumbers = BTreeMap<AppFileIdV1, u64>;

fn id(name: &str) -> AppFileIdV1 {
    AppFileIdV1::new(APP, name)
}

fn change_batch(edit: &FileEditV1<PlainText>) -> Vec<AppChangeV1<PlainText>> {
    BATCH.map(|name| AppChangeV1::File(id(name), edit.clone())).into()
}

fn change_app(edit: AppEditV1) -> Vec<AppChangeV1<PlainText>> {
    vec![AppChangeV1::App(APP.into(), edit)]
}

impl Client {
    /// Sets a policy that keeps all releases of a run. Waits until the cluster has the state version
    /// for that.
    pub(crate) async fn keep_all_releases(self) {
        let count = Some(RETAINED_RELEASES_MAX);
        let update = PolicyUpdateV1 { releases_max: count, ..Default::default() };
        let write = AppWrite::new(change_app(AppEditV1::SetPolicy(update)));
        while !matches!(self.write(write.clone().into()).await.0, Written::Yes(_)) {
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// Changes files until `stop` is cancelled.
    pub(crate) async fn publish(self, stop: CancellationToken) {
        let rng = &self.world.rng;
        while !stop.is_cancelled() {
            self.think().await;
            if self.world.is_hushed() {
                continue;
            }
            let known = self.world.history().releases.acknowledged();
            let newest = |name: &str| known.get(&id(name)).copied().unwrap_or(0);
            let earlier = |name: &str| FileEditV1::Rollback {
                to: 1 + rng.below(newest(name).max(1)),
                cas: None,
            };
            let single = |edit| vec![AppChangeV1::File(id(SINGLE), edit)];
            let text = Bytes::from(self.world.value().to_string());
            let (content, mut cas) = (PlainText(text.clone()), None);
            let changes = match rng.below(100) {
                0..20 => single(FileEditV1::publish(content)),
                20..40 => {
                    cas = Some(newest(SINGLE));
                    let attributes = AppAttributesV1::default();
                    single(FileEditV1::Publish {
                        content,
                        attributes,
                        import: false,
                        force: false,
                        cas,
                    })
                }
                40..50 => single(earlier(SINGLE)),
                50..80 => change_batch(&FileEditV1::publish(content)),
                80..90 => change_batch(&earlier(BATCH[0])),
                90..95 => change_app(AppEditV1::SetTag("good".into())),
                _ => change_app(AppEditV1::ApplyTag("good".into())),
            };
            self.change_files(changes, &text, cas).await;
        }
    }

    /// Sends a write, and records the releases that it has created. `text` is the content of its
    /// publications, and `cas` their condition.
    async fn change_files(
        &self,
        changes: Vec<AppChangeV1<PlainText>>,
        text: &Bytes,
        cas: Option<u64>,
    ) {
        let (Written::Yes(reply), _) = self.write(AppWrite::new(changes).into()).await else {
            return;
        };
        let Some(AppReply::Written { outcome, .. }) = reply_of(reply.body) else {
            return self.world.fail("a write of files got the reply to another request");
        };
        for created in outcome.files.iter().filter(|file| file.changed) {
            let (file, number) = (&created.file, created.release);
            if cas.is_some_and(|expected| expected != created.previous) {
                return self.world.fail(format!("{created:?} ignored the condition {cas:?}"));
            }
            let content = match created.source {
                0 => KnownContent::Bytes(text.clone()),
                source => KnownContent::CopyOf(source),
            };
            self.note(format_args!("release {number} of {file} is {content:?}"));
            let mut history = self.world.history();
            history.counts.releases += 1;
            history.releases.acknowledge(file, number, content);
        }
    }

    /// Reads all files again and again, each time from a random server. Like an agent, the client
    /// names the newest index that it knows in `not_before`.
    pub(crate) async fn subscribe(self) {
        let rng = &self.world.rng;
        let (mut index, mut have) = (LogIndex::ZERO, FileNumbers::new());
        loop {
            self.think().await;
            let Some(server) = self.world.any() else { continue };
            let read = AppRead::Files {
                app: APP.into(),
                variant: None,
                names: None,
                content_bytes_max: 64,
            };
            let mut request = Request::new(AppOp::Read { read, not_before: index }.into());
            if rng.below(2) == 0 {
                (request.min_index, request.wait_ms) = (index, WAIT_MS);
            }
            // Only a default read must have all releases that were acknowledged before it.
            let mut acknowledged = self.world.history().releases.acknowledged();
            if rng.below(4) > 0 {
                request.consistency = Consistency::Stale;
                acknowledged.clear();
            }
            let Some(Ok(reply)) = self.ask(&server, request).await else { continue };
            let Some(AppReply::Files(views)) = reply_of(reply.body) else {
                return self.world.fail("a read of files got the reply to another request");
            };
            let now: FileNumbers =
                views.iter().map(|it| (it.file.id.clone(), it.file.current)).collect();
            self.note(format_args!("files at {}: {:?}", server.number, now.values()));
            let judged = judge_batch(&views)
                .and_then(|()| at_least(&now, &have, "a client goes back to an older release"))
                .and_then(|()| at_least(&now, &acknowledged, "a release is lost"));
            if let Err(what) = judged {
                return self.world.fail(format!("{what} (server {})", server.number));
            }
            let mut history = self.world.history();
            history.counts.reads += 1;
            for view in &views {
                let content = KnownContent::Bytes(text_of(view));
                history.releases.see(&view.file.id, view.file.current, content);
            }
            (index, have) = (reply.meta.index, now);
        }
    }

    async fn think(&self) {
        sleep(Duration::from_millis(5 + self.world.rng.below(60))).await;
    }
}

fn reply_of(body: Body) -> Option<AppReply> {
    match body {
        Body::AppConfig(reply) => Some(*reply),
        _ => None,
    }
}

fn text_of(view: &FileView) -> Bytes {
    match &view.current.content.body {
        ContentBody::Plain(text) => text.0.clone(),
        _ => Bytes::new(),
    }
}

fn judge_batch(views: &[FileView]) -> Result<(), String> {
    let texts = BATCH.map(|name| views.iter().find(|it| &*it.file.id.name == name).map(text_of));
    if texts.iter().all(|text| *text == texts[0]) {
        return Ok(());
    }
    Err(format!("a batch is seen in part: its files have {texts:?}"))
}

/// Fails with the text `broken` if a file has a lower release in `found` than in `wanted`.
fn at_least(found: &FileNumbers, wanted: &FileNumbers, broken: &str) -> Result<(), String> {
    match wanted.iter().find(|(file, number)| found.get(*file) < Some(*number)) {
        Some((file, number)) => {
            Err(format!("{broken}: {file} has release {:?} after {number}", found.get(file)))
        }
        None => Ok(()),
    }
}
