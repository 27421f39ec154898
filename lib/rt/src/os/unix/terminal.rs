//! Reads passwords and single keys from the terminal.

use std::fs::File;
use std::io::{self, Stdin};

use rustix::io::Errno;
use rustix::process::{Signal, getpid, kill_process};
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetwinsize, tcsetattr,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The byte for Ctrl-C.
const INTERRUPT: u8 = 3;
/// Maximum length of a line that is typed on a terminal of Linux, in bytes.
const LINE_BYTES_MAX: usize = 4_096;

/// Opens the terminal for reading, even if the standard input is a file or a pipe.
pub fn open_keyboard() -> io::Result<File> {
    File::open("/dev/tty")
}

/// Returns whether the terminal understands the sequences that move the cursor.
#[expect(clippy::disallowed_methods, reason = "the environment describes the terminal")]
pub fn can_draw() -> bool {
    std::env::var_os("TERM").is_some_and(|name| !name.is_empty() && name != "dumb")
}

/// Turns off the echo, calls `ask`, and reads a line without its end. Returns `None` if the user
/// gives up, for example with Ctrl-C.
pub fn read_hidden_line(ask: impl FnOnce()) -> io::Result<Option<Vec<u8>>> {
    let before = tcgetattr(io::stdin())?;
    let mut hidden = before.clone();
    // Ctrl-C ends the line instead of the process, so that the terminal is always restored.
    hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    hidden.special_codes[SpecialCodeIndex::VEOL] = INTERRUPT;
    tcsetattr(io::stdin(), OptionalActions::Now, &hidden)?;
    ask();
    let mut bytes = [0_u8; LINE_BYTES_MAX];
    let length = rustix::io::read(io::stdin(), &mut bytes);
    tcsetattr(io::stdin(), OptionalActions::Now, &before)?;
    Ok(bytes.get(..length?).and_then(|line| line.strip_suffix(b"\n")).map(<[u8]>::to_vec))
}

/// The terminal of the standard input and output, for a program that reads single keys.
#[derive(Debug)]
pub struct RawTerminal {
    input: AsyncFd<Stdin>,
    /// The settings to restore.
    before: Termios,
}

impl RawTerminal {
    /// Remembers the terminal's settings. Must be called inside the runtime.
    pub fn open() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        #[expect(unsafe_code, reason = "tokio has no other way to wait for keys without a thread")]
        // SAFETY: the standard input stays open as long as the process runs, and `Stdin` always has
        // the same descriptor.
        let input = unsafe { AsyncFd::register_with_interest(io::stdin(), Interest::READABLE) }?;
        Ok(Self { input, before })
    }

    /// Lets each key arrive immediately, without Enter and without echo. Ctrl-C and Ctrl-Z still
    /// send signals.
    pub fn enter(&self) -> io::Result<()> {
        let mut modes = self.before.clone();
        modes.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
        // A read returns immediately, even if there is no key.
        modes.special_codes[SpecialCodeIndex::VMIN] = 0;
        modes.special_codes[SpecialCodeIndex::VTIME] = 0;
        Ok(tcsetattr(io::stdin(), OptionalActions::Now, &modes)?)
    }

    /// Restores the settings.
    pub fn leave(&self) {
        // If this fails, the terminal is gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.before);
    }

    /// Stops this process until the user continues it.
    pub fn suspend(&self) -> io::Result<()> {
        Ok(kill_process(getpid(), Signal::STOP)?)
    }

    /// Returns the numbers of columns and rows.
    pub fn size(&self) -> Option<(u16, u16)> {
        tcgetwinsize(io::stdout()).ok().map(|size| (size.ws_col, size.ws_row))
    }

    /// Waits for keys, and returns their bytes. There are none if the terminal was closed.
    pub async fn read(&self) -> io::Result<Vec<u8>> {
        loop {
            let mut ready = self.input.readable().await?;
            let mut bytes = [0; 256];
            match rustix::io::read(io::stdin(), &mut bytes) {
                // A closed terminal stays readable forever.
                Ok(0) if ready.ready().is_read_closed() => return Ok(Vec::new()),
                Ok(0) | Err(Errno::AGAIN | Errno::INTR) => ready.clear_ready(),
                Ok(length) => return Ok(bytes.get(..length).unwrap_or_default().to_vec()),
                Err(error) => return Err(error.into()),
            }
        }
    }
}
