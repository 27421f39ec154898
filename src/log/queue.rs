//! A queue of log lines for an output that may be slow or broken. Code that logs never waits for
//! the output: if the queue is full, the line is dropped and counted.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use agent::problems::process as problems;
use rt::{Clock, OutputLossCounter};
use tracing::Level;

/// Maximum total size of the lines in the queue, in bytes.
const BYTES_MAX: usize = 4 << 20;

/// Lines for one output.
pub(super) struct LogQueue {
    /// Name of the output, for messages and metrics.
    pub(super) name: &'static str,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<LogLine>,
    bytes: usize,
    /// Whether the output must close and reopen its file or socket before it writes the next line.
    reopen: bool,
    /// Whether no further lines will come.
    closed: bool,
    /// Whether the output is busy with lines that it has taken.
    writing: bool,
    outage: OutputLossCounter,
}

/// A line of the log, with the line break.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LogLine {
    pub(super) level: Level,
    pub(super) text: String,
}

/// The next step of an output.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LogBatch {
    pub(super) reopen: bool,
    pub(super) lines: VecDeque<LogLine>,
}

impl LogQueue {
    pub(super) fn new(name: &'static str) -> Self {
        Self { name, state: Mutex::default(), changed: Condvar::new() }
    }

    /// Adds a line. If the queue is full, the line is lost. Returns true if the operator should be
    /// told about it, as [`Self::lose`] does.
    pub(super) fn push(&self, level: Level, text: &str) -> bool {
        let mut state = rt::lock(&self.state);
        if state.closed {
            return false;
        }
        if state.bytes + text.len() > BYTES_MAX {
            drop(state);
            problems::LOG_QUEUE.fail(self.name, "its queue is full");
            return self.lose(1);
        }
        state.bytes += text.len();
        state.lines.push_back(LogLine { level, text: text.to_owned() });
        drop(state);
        self.changed.notify_all();
        false
    }

    /// Counts lost lines. Returns true for the first loss of an outage, which should be reported.
    pub(super) fn lose(&self, lines: u64) -> bool {
        metrics::counter!("muster.log.lost", "output" => self.name).increment(lines);
        rt::lock(&self.state).outage.lose(lines, Clock::system().now())
    }

    /// Returns the number of lines that were lost in an outage, if the outage is now over.
    pub(super) fn recovered(&self) -> Option<u64> {
        rt::lock(&self.state).outage.ended(Clock::system().now())
    }

    /// Makes the output close and reopen its file or socket.
    pub(super) fn reopen(&self) {
        rt::lock(&self.state).reopen = true;
        self.changed.notify_all();
    }

    /// Waits for lines, and takes all of them. Returns `None` when the queue is closed and empty.
    pub(super) fn take(&self) -> Option<LogBatch> {
        let mut state = rt::lock(&self.state);
        state.writing = false;
        self.changed.notify_all();
        loop {
            if !state.lines.is_empty() || state.reopen {
                state.writing = true;
                state.bytes = 0;
                let reopen = std::mem::take(&mut state.reopen);
                return Some(LogBatch { reopen, lines: std::mem::take(&mut state.lines) });
            }
            if state.closed {
                return None;
            }
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Accepts no further lines. The output ends when it has written the lines in the queue.
    pub(super) fn close(&self) {
        rt::lock(&self.state).closed = true;
        self.changed.notify_all();
    }

    /// Waits until the output has written all lines, but no longer than `limit`.
    pub(super) fn wait_until_written(&self, limit: Duration) {
        let busy = |state: &mut State| state.writing || !state.lines.is_empty();
        // The result does not matter: an output that takes longer loses its lines.
        drop(self.changed.wait_timeout_while(rt::lock(&self.state), limit, busy));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(text: &str) -> LogLine {
        LogLine { level: Level::INFO, text: text.to_owned() }
    }

    #[test]
    fn full_queue_drops_lines_and_says_so_once() {
        let queue = LogQueue::new("file");
        let long = "x".repeat(BYTES_MAX);
        let pushed = |text: &str| queue.push(Level::INFO, text);
        assert!(!pushed(&long));
        assert!(pushed("a"), "the first loss is reported");
        assert!(!pushed("b"), "further ones are only counted");
        assert_eq!(queue.take(), Some(LogBatch { reopen: false, lines: [line(&long)].into() }));
        assert!(!pushed("c"));
        queue.close();
        assert!(!pushed("d"), "closed");
        assert_eq!(queue.take(), Some(LogBatch { reopen: false, lines: [line("c")].into() }));
        assert_eq!(queue.take(), None);
    }

    #[test]
    fn waiting_for_a_stuck_output_has_a_limit() {
        let queue = LogQueue::new("file");
        queue.wait_until_written(Duration::from_secs(60));
        queue.push(Level::INFO, "a");
        queue.wait_until_written(Duration::from_millis(1));
        assert!(queue.take().is_some());
        queue.wait_until_written(Duration::from_millis(1));
    }
}
