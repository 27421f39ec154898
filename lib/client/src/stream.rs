//! A response whose body is read while it arrives.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use reqwest::Response;
use serde::de::DeserializeOwned;
use tls::http::innermost_cause;
use tokio::time::{Instant, timeout};

use super::{ApiError, ApiResult, parse};

/// Maximum size of a line, in bytes. One line has all changes of a transaction.
const LINE_BYTES_MAX: usize = 256 << 20;

/// A body that arrives in parts. Its futures can be dropped without losing any of it.
pub struct ResponseStream {
    response: Response,
    silence_max: Duration,
    heard: Instant,
    /// Bytes that have arrived, but are not part of a returned line yet.
    received: BytesMut,
    /// Number of bytes at the start of `received` that contain no line end.
    searched: usize,
}

impl ResponseStream {
    pub(super) fn new(response: Response, silence_max: Option<Duration>) -> Self {
        let silence_max = silence_max.unwrap_or(Duration::MAX);
        Self {
            response,
            silence_max,
            heard: Instant::now(),
            received: BytesMut::new(),
            searched: 0,
        }
    }

    /// Returns the next bytes, or `None` at the end.
    pub async fn part(&mut self) -> ApiResult<Option<Bytes>> {
        let left = self.silence_max.saturating_sub(self.heard.elapsed());
        let part = timeout(left, self.response.chunk()).await;
        self.heard = Instant::now();
        let why = match part {
            Ok(Ok(part)) => return Ok(part),
            Ok(Err(error)) => {
                format!("the agent's response was cut off: {}; try again", innermost_cause(&error))
            }
            Err(_) => "the agent has stopped responding".to_owned(),
        };
        Err(ApiError::Unreachable(why))
    }

    /// Returns the next line with its line end. The end of the stream is an error.
    pub async fn line(&mut self) -> ApiResult<Bytes> {
        loop {
            if let Some(at) = self.received[self.searched..].iter().position(|byte| *byte == b'\n')
            {
                let length = std::mem::take(&mut self.searched) + at + 1;
                return Ok(self.received.split_to(length).freeze());
            }
            self.searched = self.received.len();
            if self.searched > LINE_BYTES_MAX {
                let text = format!("a line from the agent is over {LINE_BYTES_MAX} bytes");
                return Err(ApiError::Malformed(text));
            }
            let lost = || ApiError::Unreachable("the connection to the agent is lost".to_owned());
            let part = self.part().await?.ok_or_else(lost)?;
            self.received.extend_from_slice(&part);
        }
    }

    /// Parses the next line as JSON.
    pub async fn json_line<T: DeserializeOwned>(&mut self) -> ApiResult<T> {
        parse(&self.line().await?).map_err(ApiError::Malformed)
    }
}
