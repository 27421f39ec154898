//! Progress bar on stderr, shown only on a terminal.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

/// Progress bar that is erased when dropped.
pub struct Progress {
    bar: ProgressBar,
}

impl Progress {
    /// Creates a progress bar for `total` items.
    pub fn count(what: &'static str, total: u64) -> Self {
        let template = "{msg} {bar:30} {pos}/{len}, {eta} left";
        Self::new(ProgressBar::new(total), what, template)
    }

    /// Creates a counter for an unknown number of items.
    pub fn open_ended(what: &'static str) -> Self {
        Self::new(ProgressBar::no_length(), what, "{msg} {pos}")
    }

    /// Creates a progress bar for bytes, or a counter if their number is unknown.
    pub fn bytes(what: &'static str, total: Option<u64>) -> Self {
        match total {
            Some(total) => Self::new(
                ProgressBar::new(total),
                what,
                "{msg} {bar:30} {bytes}/{total_bytes}, {elapsed}",
            ),
            None => Self::new(ProgressBar::no_length(), what, "{msg} {bytes}, {elapsed}"),
        }
    }

    /// Returns a function that does what [`Progress::add`] does.
    pub fn counter(&self) -> impl Fn(u64) + Send + 'static {
        let bar = self.bar.clone();
        move |more| bar.inc(more)
    }

    fn new(bar: ProgressBar, what: &'static str, template: &str) -> Self {
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        bar.set_message(what);
        if !bar.is_hidden() {
            bar.enable_steady_tick(Duration::from_millis(200));
        }
        Self { bar }
    }

    /// Counts `more` items as done.
    pub fn add(&self, more: u64) {
        self.bar.inc(more);
    }

    /// Hides the bar while `print` writes to the terminal.
    pub fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        self.bar.suspend(print)
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
