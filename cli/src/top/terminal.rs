//! The terminal while `top` runs: a screen of its own, and keys without echo. Dropping [`Terminal`]
//! restores everything, also after a panic.

use std::io::{self, IsTerminal as _};

use cmdline::{CommandResult, out};
use rt::os::{self, RawTerminal};

use super::screen::TerminalSize;
use super::view::{KeyPress, keys};

/// Sequences that switch to the terminal's second screen and back (XTerm Control Sequences). The
/// second screen has no cursor, and does not break lines at its edge.
const ENTER: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l\x1b[2J";
const LEAVE: &str = "\x1b[0m\x1b[?7h\x1b[?25h\x1b[?1049l";
/// Largest size that is drawn. A terminal can claim any size.
const COLUMNS_MAX: u16 = 1_000;
const ROWS_MAX: u16 = 500;
/// Size that is assumed if the terminal does not report one.
const USUAL: (u16, u16) = (80, 24);

pub(super) struct Terminal {
    raw: RawTerminal,
    colours: bool,
}

/// Returns whether keys can be read and a screen can be drawn.
pub(super) fn is_usable() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal() && os::can_draw()
}

/// Returns whether the user wants colours (no-color.org).
#[expect(clippy::disallowed_methods, reason = "the environment has the user's choice")]
fn wants_colours() -> bool {
    std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

impl Terminal {
    /// Takes over the terminal. Must be called inside the runtime.
    pub(super) fn open() -> Result<Self, String> {
        let failed = |error: io::Error| format!("cannot use the terminal: {error}");
        let terminal = Self { raw: RawTerminal::open().map_err(failed)?, colours: wants_colours() };
        terminal.enter().map_err(failed)?;
        Ok(terminal)
    }

    fn enter(&self) -> io::Result<()> {
        self.raw.enter()?;
        out::raw(ENTER.as_bytes());
        Ok(())
    }

    fn leave(&self) {
        out::raw(LEAVE.as_bytes());
        self.raw.leave();
    }

    /// Gives the terminal back, stops this process until the user continues it, and takes the
    /// terminal over again.
    pub(super) fn suspend(&self) -> CommandResult {
        self.leave();
        self.raw
            .suspend()
            .and_then(|()| self.enter())
            .map_err(|error| format!("cannot suspend: {error}").into())
    }

    pub(super) fn size(&self) -> TerminalSize {
        let (columns, rows) = self.raw.size().filter(|(x, y)| *x > 0 && *y > 0).unwrap_or(USUAL);
        TerminalSize {
            columns: columns.min(COLUMNS_MAX).into(),
            rows: rows.min(ROWS_MAX).into(),
            colours: self.colours,
        }
    }

    /// Replaces the screen. Fails if the terminal is gone.
    pub(super) fn show(&self, lines: &[String]) -> CommandResult {
        // Each line overwrites the old line in the same place and erases what is left of it. So the
        // screen never looks empty during a redraw.
        let text = lines.join("\x1b[K\r\n");
        out::raw(format!("\x1b[H{text}\x1b[K\x1b[J").as_bytes());
        out::written()
    }

    /// Waits for keys.
    pub(super) async fn keys(&self) -> Result<Vec<KeyPress>, String> {
        match self.raw.read().await {
            Ok(bytes) if bytes.is_empty() => Err("the terminal was closed".to_owned()),
            Ok(bytes) => Ok(keys(&bytes)),
            Err(error) => Err(format!("cannot read from the terminal: {error}")),
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.leave();
    }
}
