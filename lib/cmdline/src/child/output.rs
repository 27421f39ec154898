//! Captures a program's output and keeps only its last part.

use std::collections::VecDeque;
use std::time::Duration;

use rt::os::OutputPipe;
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;
use tokio::time::timeout;

/// How long to keep reading after the program has ended. A limit is necessary, because a process
/// that the program left behind may keep the pipe open forever.
const DRAIN: Duration = Duration::from_millis(200);

/// Standard output and standard error of a program, in the order in which they were written.
pub struct ChildOutput {
    pipe: OutputPipe,
    end: VecDeque<u8>,
    bytes_max: usize,
}

impl ChildOutput {
    /// Redirects the output of this command, and keeps its last `bytes_max` bytes.
    pub fn of(command: &mut Command, bytes_max: usize) -> Result<Self, String> {
        let pipe =
            OutputPipe::attach(command).map_err(|error| format!("cannot make a pipe: {error}"))?;
        Ok(Self::new(pipe, bytes_max))
    }

    /// Keeps the last `bytes_max` bytes from this pipe.
    pub fn new(pipe: OutputPipe, bytes_max: usize) -> Self {
        Self { pipe, end: VecDeque::new(), bytes_max }
    }

    /// Reads output until `wait` has completed, and for up to `DRAIN` longer.
    pub async fn read_beside<T>(&mut self, wait: impl Future<Output = T>) -> T {
        let mut wait = std::pin::pin!(wait);
        let mut open = true;
        let ended = loop {
            tokio::select! {
                biased;
                ended = &mut wait => break ended,
                more = self.read(), if open => open = more,
            }
        };
        let _ = timeout(DRAIN, async { while open && self.read().await {} }).await;
        ended
    }

    /// Reads some output. Returns false at its end.
    async fn read(&mut self) -> bool {
        let mut part = [0; 4096];
        match self.pipe.read(&mut part).await {
            Ok(0) | Err(_) => false,
            Ok(count) => {
                self.end.extend(&part[..count]);
                let over = self.end.len().saturating_sub(self.bytes_max);
                self.end.drain(..over);
                true
            }
        }
    }

    /// Returns the kept output as text, without trailing whitespace.
    pub fn text(&mut self) -> String {
        let is_cut = self.end.len() == self.bytes_max;
        rt::os::output_text(self.end.make_contiguous(), is_cut).trim_end().to_owned()
    }
}
