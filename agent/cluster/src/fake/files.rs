//! Configuration files for tests.

use std::sync::Arc;

use model::appconfig::{ContentBody, ContentView, FileView, PlainText, ReleaseView};
use model::row::{AppFileIdV1, AppFileV1, AppFormatV1, AppReleaseInfoV1, AppReleaseKindV1};
use model::{LogIndex, Name};

/// Returns the file at the release with this number. Its hash and its index follow from the number.
pub fn file_at(id: &AppFileIdV1, number: u64) -> FileView {
    let (format, index) = (AppFormatV1::Text, LogIndex(10 * number));
    let file = AppFileV1 {
        id: id.clone(),
        format,
        description: Name::default(),
        current: number,
        next_release: number + 1,
        next_rule: 1,
        rules: Vec::new(),
        deleted: false,
        public: false,
        secret: false,
        create_index: LogIndex(10),
        modify_index: index,
    };
    let info = AppReleaseInfoV1 {
        number,
        kind: AppReleaseKindV1::Publish,
        format,
        previous: 0,
        source: 0,
        author: Default::default(),
        time_ms: 0,
        comment: Name::default(),
        adapter_data: None,
        create_index: index,
    };
    let (hash, body) = ([number as u8; 32], ContentBody::Plain(PlainText::default()));
    let content = ContentView { hash, size: 0, secret: false, encrypted: false, body };
    let current = ReleaseView { info: Arc::new(info), content };
    FileView { file: Arc::new(file), current, grey: Vec::new() }
}
