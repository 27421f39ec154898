//! A log that clients can follow.

use bytes::Bytes;
use futures_util::stream;
use model::backend::ByteStream;
use tracing::Level;

use crate::http::{LogPermission, LogSource};

/// A log with a single line, which names the level and the format that the client asked for.
pub(crate) struct FakeLog;

impl LogSource for FakeLog {
    fn follow(&self, level: Level, json: bool, _: LogPermission) -> Option<ByteStream> {
        // This combination stands for a log that too many clients follow.
        if level == Level::TRACE && json {
            return None;
        }
        let line = Bytes::from(format!("{level} json={json}\n"));
        Some(Box::pin(stream::iter([Ok(line)])))
    }
}
