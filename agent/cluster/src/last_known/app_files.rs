//! Special rules for the answers with configuration files (no I/O).

use std::sync::Arc;

use model::appconfig::{
    AppOp, AppRead, AppReply, ContentBody, ContentView, FileView, ReleaseSelector, ReleaseView,
};
use model::row::{AppFileIdV1, AppFileV1};
use model::rpc::{Body, Op};
use model::{LogIndex, Name};

/// Maximum size in bytes of a content that streams carry. Clients read larger ones themselves.
pub const STREAM_CONTENT_BYTES_MAX: u32 = 64 << 10;

/// Returns the read with which streams follow all files of an app.
pub fn app_read(app: &Name, variant: &Name) -> AppRead {
    AppRead::Files {
        app: Name::clone(app),
        variant: Some(Name::clone(variant)),
        names: None,
        content_bytes_max: STREAM_CONTENT_BYTES_MAX,
    }
}

/// Returns the read of an operation, if it is one with which applications get their files.
pub(super) fn content_read(op: &Op) -> Option<&AppRead> {
    let Op::AppConfig(op) = op else { return None };
    let AppOp::Read { read, not_before: LogIndex::ZERO } = &**op else { return None };
    let has_contents = matches!(
        read,
        AppRead::File(_) | AppRead::Files { .. } | AppRead::Layers { .. } | AppRead::Release(..)
    );
    (has_contents
        || matches!(read, AppRead::Tag { .. } | AppRead::Withheld { .. } | AppRead::BoundPrefixes))
    .then_some(read)
}

/// Returns the reads whose answers may contain the answer to `read`. So a file that was sent in a
/// stream can also be read alone during an outage.
pub(super) fn wider_reads(read: &AppRead) -> Vec<AppRead> {
    match read {
        AppRead::File(file) => vec![app_read(&file.app, &file.variant)],
        AppRead::Release(file, ReleaseSelector::Number(_)) => {
            vec![AppRead::File(file.clone()), app_read(&file.app, &file.variant)]
        }
        _ => Vec::new(),
    }
}

/// Returns the answer to `read` and its index, if the answer to one of its [`wider_reads`] has it.
pub(super) fn narrowed(read: &AppRead, wider: &Body) -> Option<(LogIndex, Body)> {
    let (AppRead::File(file) | AppRead::Release(file, _)) = read else { return None };
    let view = files(wider).iter().find(|view| view.file.id == *file)?;
    let is_whole = |release: &ReleaseView| release.content.body != ContentBody::Omitted;
    let reply = match read {
        AppRead::Release(_, ReleaseSelector::Number(number)) => {
            let release = releases(view).find(|it| it.info.number == *number && is_whole(it))?;
            AppReply::Release(Some((Arc::clone(&view.file), release.clone())))
        }
        AppRead::File(_) if releases(view).all(is_whole) => AppReply::File(Some(view.clone())),
        _ => return None,
    };
    Some((view.file.modify_index, reply.into()))
}

/// Returns the files of an answer.
pub(super) fn files(body: &Body) -> &[FileView] {
    let Body::AppConfig(reply) = body else { return &[] };
    match &**reply {
        AppReply::File(view) => view.as_slice(),
        AppReply::Files(views) => views,
        _ => &[],
    }
}

/// Returns the rows of the files whose contents an answer can have.
pub(super) fn file_rows(body: &Body) -> impl Iterator<Item = &Arc<AppFileV1>> {
    files(body).iter().map(|view| &view.file).chain(single_release(body).map(|(file, _)| file))
}

fn single_release(body: &Body) -> Option<&(Arc<AppFileV1>, ReleaseView)> {
    let Body::AppConfig(reply) = body else { return None };
    let AppReply::Release(found) = &**reply else { return None };
    found.as_ref()
}

fn releases(view: &FileView) -> impl Iterator<Item = &ReleaseView> {
    std::iter::once(&view.current).chain(&view.grey)
}

/// Returns the releases of an answer, each with its file. It has none unless it is about configuration files.
pub(super) fn file_releases(body: &Body) -> impl Iterator<Item = (&AppFileIdV1, &ReleaseView)> {
    let single = single_release(body).map(|(file, release)| (&file.id, release));
    let views = files(body).iter();
    views.flat_map(|view| releases(view).map(move |release| (&view.file.id, release))).chain(single)
}

/// Returns the contents of these releases.
pub(super) fn contents(body: &Body) -> impl Iterator<Item = &ContentView> {
    file_releases(body).map(|(_, release)| &release.content)
}

/// Returns the number of bytes that the answer carries of a content.
pub(super) fn carried_bytes(content: &ContentView) -> usize {
    match &content.body {
        ContentBody::Plain(text) => text.0.len(),
        _ => 0,
    }
}

/// Returns the size of the secret contents in an answer, in bytes; `None` if it has none.
pub(super) fn secret_bytes(body: &Body) -> Option<usize> {
    let secrets = contents(body).filter(|content| content.secret);
    secrets.map(carried_bytes).reduce(usize::saturating_add)
}

/// Returns an answer in the form for the disk. It still lists the secret files, because otherwise
/// they would seem to be deleted.
pub(super) fn without_secrets(body: &Body) -> Body {
    let mut body = body.clone();
    if let Body::AppConfig(reply) = &mut body {
        reply.for_each_content(&mut |_, content| {
            if content.secret && matches!(content.body, ContentBody::Plain(_)) {
                content.body = ContentBody::Omitted;
            }
            // A plain hash would let a reader of the file test guesses.
            if content.secret && !content.encrypted {
                content.hash = [0; 32];
            }
        });
    }
    body
}
