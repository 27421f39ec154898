//! Starts and ends programs. The shell is `cmd`, and a process group is a job object.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::windows::io::{AsRawHandle as _, IntoRawHandle as _, OwnedHandle};
use std::path::Path;
use std::pin::Pin;
use std::process::{ExitCode, ExitStatus};
use std::ptr::{null, null_mut};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::windows::named_pipe::NamedPipeServer;
use tokio::process::{Child, Command};
use windows_sys::Win32::Globalization::{CP_OEMCP, MultiByteToWideChar};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_FLAG_FIRST_PIPE_INSTANCE, FILE_FLAG_OVERLAPPED, PIPE_ACCESS_INBOUND,
};
use windows_sys::Win32::System::Console::{
    CTRL_BREAK_EVENT, GenerateConsoleCtrlEvent, SetConsoleCtrlHandler,
};
use windows_sys::Win32::System::Diagnostics::ToolHelp::{
    CreateToolhelp32Snapshot, TH32CS_SNAPTHREAD, THREADENTRY32, Thread32First, Thread32Next,
};
use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE,
    JOBOBJECT_BASIC_ACCOUNTING_INFORMATION, JOBOBJECT_EXTENDED_LIMIT_INFORMATION,
    JobObjectBasicAccountingInformation, JobObjectExtendedLimitInformation,
    QueryInformationJobObject, SetInformationJobObject, TerminateJobObject,
};
use windows_sys::Win32::System::Pipes::{CreateNamedPipeW, PIPE_REJECT_REMOTE_CLIENTS};
use windows_sys::Win32::System::Threading::{
    CREATE_NEW_PROCESS_GROUP, CREATE_SUSPENDED, GetCurrentThread, OpenThread, ResumeThread,
    SetThreadPriority, THREAD_PRIORITY_HIGHEST, THREAD_SUSPEND_RESUME,
};
use windows_sys::core::BOOL;

use super::{checked, owned, size, wide};
use crate::Rng;

/// The editor of users who have not chosen one.
pub const DEFAULT_EDITOR: &str = "notepad";
/// The end of the name of a batch file.
pub const SCRIPT_SUFFIX: &str = ".bat";
/// Built with MinGW, mimalloc never frees the memory of a thread that has ended
/// (microsoft/mimalloc#1349), and many checks start a thread for each run.
pub const USES_SYSTEM_ALLOCATOR: bool = true;

const SHELL: &str = "cmd";
/// Size of the main thread's stack on Linux. Windows gives it as little as 1 MiB.
const MAIN_STACK_BYTES: usize = 8 << 20;
/// Number of bytes that a program can write before it waits for the reader.
const PIPE_BYTES: u32 = 64 << 10;
/// Exit code of a killed program: the one that a Unix shell reports. A check would take 1 for a
/// warning.
const KILLED: u32 = 137;

/// Returns the words that run a command line with `cmd /C`.
pub fn shell_words(line: &str) -> Vec<String> {
    [SHELL, "/C", line].map(str::to_owned).into()
}

/// Returns [`shell_words`]. The variable `SHELL` has a path there that only Git's shell can find.
pub fn user_shell_words(line: &str) -> Vec<String> {
    shell_words(line)
}

/// Builds a command from a program and its arguments. A single line after `cmd /C` is passed as it
/// is, because `cmd` does not understand the quoting of other programs.
pub fn command(words: &[String]) -> Option<Command> {
    let (program, arguments) = words.split_first()?;
    let is_shell = Path::new(program).file_stem().is_some_and(|it| it.eq_ignore_ascii_case(SHELL));
    let mut command = Command::new(program);
    match arguments {
        [option, line] if is_shell && option.eq_ignore_ascii_case("/C") => {
            command.raw_arg(format!("/C \"{line}\""))
        }
        _ => command.args(arguments),
    };
    Some(command)
}

/// Builds the command that opens a file in an editor. `editor` is a line for `cmd`.
pub fn editor_command(editor: &OsStr, file: &Path) -> Command {
    let mut line = OsString::from("/C \"");
    line.extend([editor, OsStr::new(" \""), file.as_os_str(), OsStr::new("\"\"")]);
    let mut command = Command::new(SHELL);
    command.raw_arg(line);
    command
}

/// Reads output as UTF-8 if it is valid. Otherwise uses the code page in which `cmd` and the tools
/// of Windows write, such as 936 in China.
pub fn output_text(bytes: &[u8], is_cut: bool) -> String {
    decode(bytes, is_cut, CP_OEMCP)
}

fn decode(bytes: &[u8], is_cut: bool, code_page: u32) -> String {
    // Up to three bytes remain of a character in UTF-8 that was cut.
    let remains = bytes.iter().take(3).take_while(|byte| is_cut && **byte & 0xc0 == 0x80).count();
    if let Ok(text) = str::from_utf8(&bytes[remains..]) {
        return text.to_owned();
    }

    // No byte becomes more than one unit of UTF-16.
    let mut units = vec![0; bytes.len()];
    let length = i32::try_from(bytes.len()).unwrap_or(i32::MAX);
    // SAFETY: both buffers have at least `length` elements.
    let written = unsafe {
        MultiByteToWideChar(code_page, 0, bytes.as_ptr(), length, units.as_mut_ptr(), length)
    };
    match usize::try_from(written) {
        Ok(written @ 1..) => String::from_utf16_lossy(&units[..written]),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    }
}

/// Kills a program, because it cannot be asked to end.
pub fn ask_to_end(child: &mut Child) {
    let _ = child.start_kill();
}

/// Runs a program and returns its exit code. Ctrl-C reaches both processes, and this one ignores it.
pub fn replace_process(command: &mut std::process::Command) -> io::Result<ExitCode> {
    extern "system" fn ignore(_event: u32) -> BOOL {
        1
    }
    // SAFETY: the handler does nothing. Unlike a null handler, it is not inherited.
    checked(unsafe { SetConsoleCtrlHandler(Some(ignore), 1) })?;
    let code = command.status()?.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Runs the main function of the program on a thread with a large stack.
pub fn run_main(main: fn() -> ExitCode) -> ExitCode {
    let thread = std::thread::Builder::new().name("main".to_owned()).stack_size(MAIN_STACK_BYTES);
    match thread.spawn(main) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(_) => main(),
    }
}

/// Lets the calling thread run before others.
pub fn raise_thread_priority() {
    // SAFETY: the handle of the current thread is always valid.
    unsafe { SetThreadPriority(GetCurrentThread(), THREAD_PRIORITY_HIGHEST) };
}

/// Returns `None`, because every program ends with an exit code.
pub fn ending_signal(_status: ExitStatus) -> Option<String> {
    None
}

/// A job object with a program and all processes that it starts. They also form a process group of
/// the console, which Ctrl-C does not reach.
#[derive(Debug)]
pub struct GroupHandle {
    job: OwnedHandle,
    leader: u32,
}

impl GroupHandle {
    /// Starts a program in a new job. Dropping the returned child kills the program.
    pub fn spawn(command: &mut Command) -> io::Result<(Child, Self)> {
        Self::spawn_with_limits(command, 0)
    }

    /// Like [`GroupHandle::spawn`], but the death of this process kills the job.
    pub(super) fn spawn_tied(command: &mut Command) -> io::Result<(Child, Self)> {
        Self::spawn_with_limits(command, JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE)
    }

    fn spawn_with_limits(command: &mut Command, limits: u32) -> io::Result<(Child, Self)> {
        // SAFETY: both arguments may be null, and the handle is new.
        let job = unsafe { owned(CreateJobObjectW(null(), null())) }?;
        // The program must not run before it is in the job. Otherwise its first children could
        // escape.
        command.creation_flags(CREATE_NEW_PROCESS_GROUP | CREATE_SUSPENDED);
        let child = command.kill_on_drop(true).spawn()?;
        let (leader, process) =
            child.id().zip(child.raw_handle()).ok_or(io::ErrorKind::NotFound)?;
        let group = Self { job, leader };
        if limits != 0 {
            group.set_limits(limits)?;
        }
        // SAFETY: both handles are open.
        checked(unsafe { AssignProcessToJobObject(group.job.as_raw_handle(), process) })?;
        resume(leader)?;
        Ok((child, group))
    }

    /// Returns the process id of the program.
    pub fn id(&self) -> u32 {
        self.leader
    }

    /// Sends Ctrl-Break to all processes. Without a console, as in a service, kills them.
    pub fn terminate(&self) -> io::Result<()> {
        if !self.is_alive() {
            return Ok(());
        }
        // SAFETY: the call takes two numbers.
        let sent = checked(unsafe { GenerateConsoleCtrlEvent(CTRL_BREAK_EVENT, self.leader) });
        sent.or_else(|_| self.kill())
    }

    /// Kills all processes.
    pub fn kill(&self) -> io::Result<()> {
        // SAFETY: the handle is open.
        checked(unsafe { TerminateJobObject(self.job.as_raw_handle(), KILLED) })
    }

    /// Returns whether the job still has a process.
    pub fn is_alive(&self) -> bool {
        let mut counts = JOBOBJECT_BASIC_ACCOUNTING_INFORMATION::default();
        // SAFETY: the handle is open, and the size is that of `counts`. After a failure, `counts`
        // stays zero.
        unsafe {
            QueryInformationJobObject(
                self.job.as_raw_handle(),
                JobObjectBasicAccountingInformation,
                (&raw mut counts).cast(),
                size::<JOBOBJECT_BASIC_ACCOUNTING_INFORMATION>(),
                null_mut(),
            );
        }
        counts.ActiveProcesses > 0
    }

    fn set_limits(&self, flags: u32) -> io::Result<()> {
        let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
        limits.BasicLimitInformation.LimitFlags = flags;
        // SAFETY: the handle is open, and the size is that of `limits`.
        checked(unsafe {
            SetInformationJobObject(
                self.job.as_raw_handle(),
                JobObjectExtendedLimitInformation,
                (&raw const limits).cast(),
                size::<JOBOBJECT_EXTENDED_LIMIT_INFORMATION>(),
            )
        })
    }
}

impl Drop for GroupHandle {
    /// Lets processes that the program has left behind keep running, as on Unix.
    fn drop(&mut self) {
        let _ = self.set_limits(0);
    }
}

/// Resumes a process that was created as suspended. The standard library does not hand out its
/// thread, so this function searches the list of all threads.
fn resume(process: u32) -> io::Result<()> {
    let mut entry = THREADENTRY32 { dwSize: size::<THREADENTRY32>(), ..Default::default() };
    let mut result = Err(io::Error::other("the new process has no thread"));
    // SAFETY: both kinds of handles are new, and `entry` states its own size.
    unsafe {
        let threads = owned(CreateToolhelp32Snapshot(TH32CS_SNAPTHREAD, 0))?;
        let mut found = Thread32First(threads.as_raw_handle(), &raw mut entry);
        while found != 0 {
            if entry.th32OwnerProcessID == process
                && let Ok(thread) = owned(OpenThread(THREAD_SUSPEND_RESUME, 0, entry.th32ThreadID))
                && ResumeThread(thread.as_raw_handle()) != u32::MAX
            {
                result = Ok(());
            }
            found = Thread32Next(threads.as_raw_handle(), &raw mut entry);
        }
    }
    result
}

/// Standard output and standard error of a program. The pipe has a name, because reading from an
/// unnamed one would block a thread.
#[derive(Debug)]
pub struct OutputPipe(NamedPipeServer);

impl OutputPipe {
    /// Redirects both outputs of a command. Must be called inside the runtime.
    pub fn attach(command: &mut Command) -> io::Result<Self> {
        let name =
            format!(r"\\.\pipe\muster-{:032x}", u128::from_le_bytes(Rng::from_os().bytes16()));
        let flags = PIPE_ACCESS_INBOUND | FILE_FLAG_OVERLAPPED | FILE_FLAG_FIRST_PIPE_INSTANCE;
        let (path, mode) = (wide(&name)?, PIPE_REJECT_REMOTE_CLIENTS);
        // SAFETY: the name ends with a zero, and the handle is new.
        let reader = unsafe {
            owned(CreateNamedPipeW(path.as_ptr(), flags, mode, 1, 0, PIPE_BYTES, 0, null()))
        }?;
        // The pipe admits one client, so this fails if another process has connected first.
        let writer = File::options().write(true).open(name)?;
        command.stdout(writer.try_clone()?).stderr(writer);
        // SAFETY: the handle is that of an overlapped pipe, and is given away.
        unsafe { NamedPipeServer::from_raw_handle(reader.into_raw_handle()) }.map(Self)
    }

    /// Closes the pipe. Processes that still write to it get errors, but are not ended.
    pub fn discard_rest(self) -> io::Result<()> {
        Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_read_as_utf_8_or_in_the_code_page() {
        assert_eq!(decode(b"\xd6\xd0\xce\xc4 ok", false, 936), "中文 ok");
        assert_eq!(decode("中文 ok".as_bytes(), false, 936), "中文 ok");
        assert_eq!(decode(&"中文 ok".as_bytes()[1..], true, 936), "文 ok");
        assert_eq!(decode(b"\x9aber", false, 850), "Über");
        assert_eq!(decode(b"", true, 936), "");
    }
}
