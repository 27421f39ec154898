//! The state of a sync, as its work describes it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use cmdline::out;
use rt::Clock;

use super::status_record::SyncState;

/// Most problems and notes that the status lists. The log has all.
const LINES_MAX: usize = 10;
/// Longest line of the status, in characters.
const LINE_CHARS_MAX: usize = 300;

/// Collects what the status shows, and prints each line once for as long as it lasts.
#[derive(Default)]
pub(crate) struct SyncReport {
    /// Whether the lines have the wording of `migrate -follow`.
    is_migration: bool,
    failure: RefCell<Option<String>>,
    /// What the copies are, after the first success.
    summary: RefCell<Option<String>>,
    last_success_ms: Cell<Option<u64>>,
    problems: RefCell<BTreeMap<String, Vec<String>>>,
    notes: RefCell<BTreeMap<String, Vec<String>>>,
}

impl SyncReport {
    pub(crate) fn for_migration() -> Self {
        Self { is_migration: true, ..Self::default() }
    }

    /// Records that the copies are current now, apart from the problems. `summary` counts them.
    pub(crate) fn succeed(&self, summary: String) {
        if self.failure.take().is_some() || self.summary.borrow().is_none() {
            match self.is_migration {
                true => out::line("Following instances"),
                false => out::line(format!("Up to date: {summary}")),
            }
        }
        self.summary.replace(Some(summary));
        self.last_success_ms.set(Some(Clock::system().wall_ms()));
    }

    /// Records that the whole sync does not work, until the next success.
    pub(crate) fn fail(&self, why: String) {
        if self.failure.borrow().as_ref() != Some(&why) {
            let task = if self.is_migration { "follow instances" } else { "sync" };
            out::error(format!("cannot {task}; retrying: {why}"));
            self.failure.replace(Some(why));
        }
    }

    /// Replaces the problems of one object, such as a service or an app. They make the status a
    /// warning. Each line names the object itself.
    pub(crate) fn set_problems(&self, object: &str, lines: Vec<String>) {
        out::errors(replace(&self.problems, object, lines));
    }

    /// Like [`SyncReport::set_problems`], for lines that the status shows without a warning.
    pub(crate) fn set_notes(&self, object: &str, lines: Vec<String>) {
        out::lines(replace(&self.notes, object, lines));
    }

    /// Forgets all, because another process may have worked in the meantime.
    pub(super) fn reset(&self) {
        self.failure.take();
        self.summary.take();
        self.problems.take();
        self.notes.take();
    }

    pub(super) fn last_success_ms(&self) -> Option<u64> {
        self.last_success_ms.get()
    }

    /// Fails if there are problems.
    pub(crate) fn verdict(&self) -> Result<(), String> {
        match self.problems.borrow().values().map(Vec::len).sum::<usize>() {
            0 => Ok(()),
            count => Err(format!("the sync is incomplete; problems above: {count}")),
        }
    }

    pub(super) fn is_failing(&self) -> bool {
        self.failure.borrow().is_some()
    }

    /// Returns the state, its summary, and the lines with details.
    pub(super) fn describe(&self) -> (SyncState, String, Vec<String>) {
        let (problems, notes) = (self.problems.borrow(), self.notes.borrow());
        let (state, summary) = match (&*self.failure.borrow(), &*self.summary.borrow()) {
            (Some(why), _) => (SyncState::Failing, one_line(why)),
            (None, None) => (SyncState::Starting, "reading both sides".to_owned()),
            (None, Some(summary)) if problems.is_empty() => (SyncState::Ok, one_line(summary)),
            (None, Some(summary)) => (SyncState::Incomplete, one_line(summary)),
        };
        let mut all = problems.values().chain(notes.values()).flatten();
        let mut details: Vec<String> =
            all.by_ref().take(LINES_MAX).map(|it| one_line(it)).collect();
        if let more @ 1.. = all.count() {
            details.push(format!("and {more} more"));
        }
        (state, summary, details)
    }
}

fn one_line(text: &str) -> String {
    text.replace('\n', " ").chars().take(LINE_CHARS_MAX).collect()
}

/// Replaces the lines of an object, and returns those that are new.
fn replace(
    all: &RefCell<BTreeMap<String, Vec<String>>>,
    object: &str,
    mut lines: Vec<String>,
) -> Vec<String> {
    let mut all = all.borrow_mut();
    let mut old = all.remove(object).unwrap_or_default();
    if !lines.is_empty() {
        all.insert(object.to_owned(), lines.clone());
    }
    old.sort();
    lines.retain(|line| old.binary_search(line).is_err());
    lines
}
