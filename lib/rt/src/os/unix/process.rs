//! Starts and ends programs.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::pin::Pin;
use std::process::{ExitCode, ExitStatus, Stdio};
use std::task::{Context, Poll};

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal as RawSignal, kill_process, kill_process_group, setsid, test_kill_process_group,
};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};

use super::huge_pages::with_given_huge_pages;
use super::open_files::with_given_open_files;

/// The editor of users who have not chosen one.
pub const DEFAULT_EDITOR: &str = "vi";
/// The end that the name of a file needs, so that the shell runs it as a script.
pub const SCRIPT_SUFFIX: &str = "";
/// Whether the program takes its memory from the system's allocator, and not from mimalloc.
pub const USES_SYSTEM_ALLOCATOR: bool = false;

const SHELL: &str = "/bin/sh";

/// Returns the words that run a command line in the system's shell. Pass them to [`command`].
pub fn shell_words(line: &str) -> Vec<String> {
    [SHELL, "-c", line].map(str::to_owned).into()
}

/// Converts the output of a program to text, and replaces invalid bytes. If its beginning is cut off,
/// it may begin inside a character.
pub fn output_text(bytes: &[u8], _is_cut: bool) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Like [`shell_words`], with the shell that the user has chosen.
#[expect(clippy::disallowed_methods, reason = "the environment names the user's shell")]
pub fn user_shell_words(line: &str) -> Vec<String> {
    let own = std::env::var("SHELL").ok().filter(|path| !path.is_empty());
    [own.as_deref().unwrap_or(SHELL), "-c", line].map(str::to_owned).into()
}

/// Builds a command from a program and its arguments. Returns `None` if there are no words.
pub fn command(words: &[String]) -> Option<Command> {
    let (program, arguments) = words.split_first()?;
    let mut command = Command::new(program);
    command.args(arguments);
    Some(command)
}

/// Builds the command that opens a file in an editor. `editor` is a line for the shell.
pub fn editor_command(editor: &OsStr, file: &Path) -> Command {
    let mut script = OsString::from("exec ");
    script.extend([editor, OsStr::new(" \"$1\"")]);
    let mut command = Command::new(SHELL);
    command.arg("-c").arg(script).arg("editor").arg(file);
    with_given_settings(command.as_std_mut());
    command
}

/// Asks a program to end, if it still runs.
pub fn ask_to_end(child: &mut Child) {
    if let Some(pid) = pid_of(child) {
        let _ = kill_process(pid, RawSignal::TERM);
    }
}

/// Gives a program those settings of the process that were changed since its start, as they were then.
pub(super) fn with_given_settings(command: &mut std::process::Command) {
    with_given_open_files(command);
    with_given_huge_pages(command);
}

pub(super) fn pid_of(child: &Child) -> Option<Pid> {
    Pid::from_raw(child.id()?.try_into().ok()?)
}

/// Runs a program in the place of this one. On Unix, returns only after an error.
pub fn replace_process(command: &mut std::process::Command) -> io::Result<ExitCode> {
    Err(command.exec())
}

/// Runs the main function of the program on a stack of the size that is usual on Linux. On Unix,
/// a process that was started as the guard of a job does only that.
pub fn run_main(main: fn() -> ExitCode) -> ExitCode {
    super::job::run_if_guard().unwrap_or_else(main)
}

/// Lets the calling thread run before others, if the system allows it.
pub fn raise_thread_priority() {
    let _ = rustix::process::nice(-10);
}

/// Returns the name of the signal that has ended a program. Common signals have the names that
/// Go's standard library uses.
pub fn ending_signal(status: ExitStatus) -> Option<String> {
    let name = match status.signal()? {
        libc::SIGHUP => "hangup",
        libc::SIGINT => "interrupt",
        libc::SIGQUIT => "quit",
        libc::SIGABRT => "aborted",
        libc::SIGKILL => "killed",
        libc::SIGUSR1 => "user defined signal 1",
        libc::SIGSEGV => "segmentation fault",
        libc::SIGUSR2 => "user defined signal 2",
        libc::SIGPIPE => "broken pipe",
        libc::SIGALRM => "alarm clock",
        libc::SIGTERM => "terminated",
        number => return Some(format!("signal {number}")),
    };
    Some(name.to_owned())
}

/// A process group: a program, and all processes that it starts. It has no terminal, so Ctrl-C does not
/// reach it, and a question for a password fails at once.
#[derive(Debug)]
pub struct GroupHandle(pub(super) Pid);

impl GroupHandle {
    /// Starts a program as the leader of a new group. Dropping the returned child kills the leader.
    pub fn spawn(command: &mut Command) -> io::Result<(Child, Self)> {
        with_given_settings(command.as_std_mut());
        // SAFETY: the hook runs between fork and exec. It makes one system call, allocates no memory
        // and takes no lock.
        #[expect(unsafe_code, reason = "the standard library cannot start a session")]
        unsafe {
            command.pre_exec(|| Ok(setsid().map(drop)?));
        }

        let leader = command.kill_on_drop(true).spawn()?;
        let id = pid_of(&leader).ok_or_else(|| io::Error::other("it has no process id"))?;
        Ok((leader, Self(id)))
    }

    /// Returns the process id of the leader.
    pub fn id(&self) -> u32 {
        self.0.as_raw_nonzero().get().unsigned_abs()
    }

    /// Asks all processes to end.
    pub fn terminate(&self) -> io::Result<()> {
        self.send(RawSignal::TERM)
    }

    /// Kills all processes.
    pub fn kill(&self) -> io::Result<()> {
        self.send(RawSignal::KILL)
    }

    /// Returns whether the group still has a process.
    pub fn is_alive(&self) -> bool {
        test_kill_process_group(self.0).is_ok()
    }

    fn send(&self, signal: RawSignal) -> io::Result<()> {
        match kill_process_group(self.0, signal) {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Standard output and standard error of a program, in the order in which they were written.
#[derive(Debug)]
pub struct OutputPipe(pipe::Receiver);

impl OutputPipe {
    /// Redirects both outputs of a command. The command holds write ends of the pipe, so the output
    /// cannot end before the command is dropped. Must be called inside the runtime.
    pub fn attach(command: &mut Command) -> io::Result<Self> {
        let (pipe, writer) = Self::open()?;
        command.stdout(writer.try_clone()?).stderr(writer);
        Ok(pipe)
    }

    /// Returns a new pipe with its write end.
    pub(super) fn open() -> io::Result<(Self, io::PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        Ok((Self(pipe::Receiver::from_owned_fd(reader.into())?), writer))
    }

    /// Keeps the pipe open for processes that the program has left running, which SIGPIPE would
    /// end. The reader is `cat`, because they may outlive us. It ends with the last of them.
    pub fn discard_rest(self) -> io::Result<()> {
        if matches!(self.0.try_read(&mut [0]), Ok(0)) {
            return Ok(());
        }
        let mut reader = Command::new("cat");
        reader.stdin(self.0.into_blocking_fd()?).stdout(Stdio::null()).stderr(Stdio::null());
        reader.process_group(0).spawn().map(drop)
    }
}

impl AsyncRead for OutputPipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}
