//! Reads passwords and single keys from the console.

use std::fs::File;
use std::future::poll_fn;
use std::io::{self, Read as _};
use std::os::windows::io::AsRawHandle;
use std::sync::Mutex;

use tokio::sync::mpsc;
use windows_sys::Win32::System::Console::{
    CONSOLE_SCREEN_BUFFER_INFO, ENABLE_ECHO_INPUT, ENABLE_LINE_INPUT, ENABLE_PROCESSED_INPUT,
    ENABLE_PROCESSED_OUTPUT, ENABLE_VIRTUAL_TERMINAL_INPUT, ENABLE_VIRTUAL_TERMINAL_PROCESSING,
    GetConsoleMode, GetConsoleScreenBufferInfo, SetConsoleMode,
};

use super::{checked, unsupported};

/// The bytes for Ctrl-C and Backspace.
const INTERRUPT: u8 = 3;
const BACKSPACE: u8 = 8;
/// Maximum length of a hidden line, in bytes.
const LINE_BYTES_MAX: u64 = 4_096;
/// The modes in which the output understands the sequences that move the cursor.
const DRAWING: u32 = ENABLE_PROCESSED_OUTPUT | ENABLE_VIRTUAL_TERMINAL_PROCESSING;

fn mode(console: &impl AsRawHandle) -> io::Result<u32> {
    let mut mode = 0;
    // SAFETY: the call writes only the number, and fails for a handle that is no console.
    checked(unsafe { GetConsoleMode(console.as_raw_handle(), &raw mut mode) })?;
    Ok(mode)
}

fn set_mode(console: &impl AsRawHandle, mode: u32) -> io::Result<()> {
    // SAFETY: the call fails for a handle that is no console.
    checked(unsafe { SetConsoleMode(console.as_raw_handle(), mode) })
}

/// Opens the console for reading, even if the standard input is a file or a pipe.
pub fn open_keyboard() -> io::Result<File> {
    File::open("CONIN$")
}

/// Returns whether the console can be switched to the sequences that move the cursor.
pub fn can_draw() -> bool {
    let Ok(before) = mode(&io::stdout()) else { return false };
    set_mode(&io::stdout(), before | DRAWING).and_then(|()| set_mode(&io::stdout(), before)).is_ok()
}

/// Turns off the echo, calls `ask`, and reads a line. Returns `None` after Ctrl-C.
pub fn read_hidden_line(ask: impl FnOnce()) -> io::Result<Option<Vec<u8>>> {
    let before = mode(&io::stdin())?;
    // Ctrl-C arrives as a key, so that the console is always restored.
    let off = ENABLE_ECHO_INPUT | ENABLE_LINE_INPUT | ENABLE_PROCESSED_INPUT;
    set_mode(&io::stdin(), before & !off)?;
    ask();
    let line = edit_line(io::stdin().lock().take(LINE_BYTES_MAX).bytes());
    set_mode(&io::stdin(), before)?;
    line
}

fn edit_line(keys: impl Iterator<Item = io::Result<u8>>) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    for key in keys {
        match key? {
            b'\r' | b'\n' => return Ok(Some(line)),
            INTERRUPT => break,
            // Remove all bytes of the last character in UTF-8.
            BACKSPACE => while line.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {},
            byte => line.push(byte),
        }
    }
    Ok(None)
}

/// The console of the standard input and output, for a program that reads single keys.
#[derive(Debug)]
pub struct RawTerminal {
    /// The modes of the input and of the output to restore.
    before: (u32, u32),
    /// The keys from the reading thread, once that runs.
    keys: Mutex<Option<mpsc::Receiver<Vec<u8>>>>,
}

impl RawTerminal {
    /// Remembers the console's modes.
    pub fn open() -> io::Result<Self> {
        Ok(Self { before: (mode(&io::stdin())?, mode(&io::stdout())?), keys: Mutex::default() })
    }

    /// Lets each key arrive immediately and without echo, in the sequences of a Unix terminal.
    pub fn enter(&self) -> io::Result<()> {
        let input = self.before.0 & !(ENABLE_ECHO_INPUT | ENABLE_LINE_INPUT);
        set_mode(&io::stdin(), input | ENABLE_VIRTUAL_TERMINAL_INPUT)?;
        set_mode(&io::stdout(), self.before.1 | DRAWING)?;
        let mut keys = crate::lock(&self.keys);
        if keys.is_none() {
            *keys = Some(start_reading()?);
        }
        Ok(())
    }

    /// Restores the modes.
    pub fn leave(&self) {
        // If this fails, the console is gone.
        let _ = set_mode(&io::stdin(), self.before.0);
        let _ = set_mode(&io::stdout(), self.before.1);
    }

    /// Fails, because a console cannot put a process into the background.
    pub fn suspend(&self) -> io::Result<()> {
        Err(unsupported("Windows has no job control"))
    }

    /// Returns the numbers of columns and rows of the window.
    pub fn size(&self) -> Option<(u16, u16)> {
        let mut screen = CONSOLE_SCREEN_BUFFER_INFO::default();
        let output = io::stdout().as_raw_handle();
        // SAFETY: the call writes only to `screen`, and fails for a handle that is no console.
        checked(unsafe { GetConsoleScreenBufferInfo(output, &raw mut screen) }).ok()?;
        let window = screen.srWindow;
        let count = |first: i16, last: i16| last.abs_diff(first).saturating_add(1);
        Some((count(window.Left, window.Right), count(window.Top, window.Bottom)))
    }

    /// Waits for keys, and returns their bytes. There are none if the console was closed.
    pub async fn read(&self) -> io::Result<Vec<u8>> {
        let keys = poll_fn(|context| match &mut *crate::lock(&self.keys) {
            Some(keys) => keys.poll_recv(context),
            None => None.into(),
        });
        Ok(keys.await.unwrap_or_default())
    }
}

/// Reads keys on a thread, because the runtime cannot wait for a console. The thread waits while
/// its queue is full.
fn start_reading() -> io::Result<mpsc::Receiver<Vec<u8>>> {
    let (sender, keys) = mpsc::channel(1);
    std::thread::Builder::new().name("keys".to_owned()).spawn(move || {
        let mut bytes = [0; 256];
        // Ctrl-Z reads as the end of the input, but more keys can follow.
        while let Ok(length) = io::stdin().read(&mut bytes) {
            let typed = bytes.get(..length).unwrap_or_default().to_vec();
            if length > 0 && sender.blocking_send(typed).is_err() {
                break;
            }
        }
    })?;
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_line_can_be_corrected_or_given_up() {
        let typed = |keys: &str| edit_line(keys.bytes().map(Ok)).expect("no error");
        assert_eq!(typed("\x08a密\x08b\rc"), Some(b"ab".to_vec()));
        assert_eq!(typed("ab\x03\r"), None);
        assert_eq!(typed("ab"), None);
    }
}
