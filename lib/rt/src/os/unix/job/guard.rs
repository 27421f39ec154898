//! The guard of a job: a second process of this program, between the command and the job's program.
//!
//! It adopts the job's orphans, so that they can be found. It kills the job when the command's end of their
//! socket closes. It is also a member of the job's process group, and so learns of each signal that the
//! terminal sends there.

use std::future::poll_fn;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsRawFd as _, BorrowedFd, FromRawFd as _, RawFd};
use std::os::unix::net::UnixStream as BlockingStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::task::Poll;

use rustix::io::{Errno, FdFlags, fcntl_setfd};
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, getppid, kill_process_group, setpgid, wait,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::signal::unix::{self, SignalKind};

use super::super::process::with_given_settings;
use super::super::signals::listen_unless_ignored;
use super::processes::{Descendants, adopt_orphans};

/// The name in lists of processes. It differs from that of the command, so that `killall` spares the guard.
const NAME: &str = "job-guard";

/// The variable that makes a process a guard. It has the number of the socket to the command.
const SOCKET_VARIABLE: &str = "MUSTER_JOB_GUARD";

/// The signals that the guard survives and reports.
const REPORTED: [Signal; 10] = [
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TERM,
    Signal::USR1,
    Signal::USR2,
    Signal::ALARM,
    Signal::TSTP,
    Signal::TTIN,
    Signal::TTOU,
];

/// A line that the guard sends to the command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GuardReport {
    /// The program runs with this process id.
    Started(i32),
    /// The program could not be started, with this error number.
    Failed(i32),
    /// The job's process group has got this signal.
    Signal(i32),
    /// The program has ended with this status of wait(2).
    Ended(i32),
}

impl GuardReport {
    pub(super) fn parse(line: &str) -> Option<Self> {
        let (kind, number) = line.split_once(' ')?;
        let number = number.parse().ok()?;
        match kind {
            "started" => Some(Self::Started(number)),
            "failed" => Some(Self::Failed(number)),
            "signal" => Some(Self::Signal(number)),
            "ended" => Some(Self::Ended(number)),
            _ => None,
        }
    }

    async fn send(self, socket: &mut UnixStream) {
        let line = match self {
            Self::Started(id) => format!("started {id}\n"),
            Self::Failed(error) => format!("failed {error}\n"),
            Self::Signal(signal) => format!("signal {signal}\n"),
            Self::Ended(status) => format!("ended {status}\n"),
        };
        // If the command has died, the next read says so.
        let _ = socket.write_all(line.as_bytes()).await;
    }
}

/// Builds the command that runs a program with its arguments below a guard. Pass it to
/// [`JobHandle::spawn`](super::JobHandle::spawn). Returns `None` if there are no words.
pub fn job_command(words: &[String]) -> Option<tokio::process::Command> {
    words.first()?;
    let mut command = tokio::process::Command::new(own_program());
    command.arg0(NAME).args(words);
    Some(command)
}

fn own_program() -> PathBuf {
    // This link also works after an upgrade has replaced the file.
    let link = Path::new("/proc/self/exe");
    if link.exists() {
        return link.into();
    }
    std::env::current_exe()
        .unwrap_or_else(|_| std::env::args_os().next().unwrap_or_default().into())
}

/// Starts the guard. Returns it, and the socket on which it reports.
pub(super) fn spawn(
    mut command: tokio::process::Command,
) -> io::Result<(tokio::process::Child, UnixStream)> {
    let (ours, theirs) = BlockingStream::pair()?;
    command.env(SOCKET_VARIABLE, theirs.as_raw_fd().to_string()).process_group(0);
    with_given_settings(command.as_std_mut());
    // SAFETY: the hook runs between fork and exec. It makes one system call, allocates no memory and takes
    // no lock.
    #[expect(unsafe_code, reason = "the standard library passes only three files to a child")]
    unsafe {
        command.pre_exec(move || Ok(fcntl_setfd(&theirs, FdFlags::empty())?));
    }

    ours.set_nonblocking(true)?;
    let socket = UnixStream::from_std(ours)?;
    Ok((command.spawn()?, socket))
}

/// Does the work of a guard, if this process was started as one.
pub(in crate::os) fn run_if_guard() -> Option<ExitCode> {
    #[expect(clippy::disallowed_methods, reason = "the command passes the socket in this way")]
    let number: RawFd = std::env::var(SOCKET_VARIABLE).ok()?.parse().ok().filter(|it| *it > 2)?;
    // SAFETY: this process has opened no file yet, so nothing else owns the number. The first call fails if it
    // is not open.
    #[expect(unsafe_code, reason = "the socket is inherited")]
    let socket = unsafe {
        fcntl_setfd(BorrowedFd::borrow_raw(number), FdFlags::CLOEXEC).ok()?;
        BlockingStream::from_raw_fd(number)
    };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    let guarded = runtime.and_then(|runtime| runtime.block_on(guard(socket)));
    Some(if guarded.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Starts the program, and stays until the job has no process left, or the command has died.
async fn guard(socket: BlockingStream) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    let mut socket = UnixStream::from_std(socket)?;
    let mut ends = unix::signal(SignalKind::child())?;
    let mut listeners = Vec::new();
    for signal in REPORTED {
        listeners.extend(listen_unless_ignored(signal)?.map(|listener| (signal, listener)));
    }
    #[cfg(target_os = "linux")]
    rustix::thread::set_name(&std::ffi::CString::new(NAME)?)?;
    adopt_orphans(true);

    let program = match start_program() {
        Ok(program) => program,
        Err(error) => {
            GuardReport::Failed(error.raw_os_error().unwrap_or(libc::EINVAL))
                .send(&mut socket)
                .await;
            return Err(error);
        }
    };
    GuardReport::Started(program.as_raw_pid()).send(&mut socket).await;

    loop {
        tokio::select! {
            biased;
            // The command sends nothing.
            _ = socket.read_u8() => break,
            signal = next_signal(&mut listeners) => {
                GuardReport::Signal(signal.as_raw()).send(&mut socket).await;
            }
            _ = ends.recv() => {
                if !reap_children(program, &mut socket).await {
                    return Ok(());
                }
            }
        }
    }

    Descendants::default().signal(Signal::KILL);
    // This ends the guard too.
    Ok(kill_process_group(program, Signal::KILL)?)
}

async fn next_signal(listeners: &mut [(Signal, unix::Signal)]) -> Signal {
    poll_fn(|context| {
        let mut all = listeners.iter_mut();
        let arrived =
            all.find_map(|(signal, it)| it.poll_recv(context).is_ready().then_some(*signal));
        arrived.map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

/// Collects the children that have ended. Returns whether any are left.
async fn reap_children(program: Pid, socket: &mut UnixStream) -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((id, status))) if id == program => {
                GuardReport::Ended(status.as_raw()).send(socket).await;
            }
            Ok(Some(_)) | Err(Errno::INTR) => {}
            Ok(None) => return true,
            Err(_) => return false,
        }
    }
}

/// Starts the program as the leader of a new process group, which this process joins.
fn start_program() -> io::Result<Pid> {
    let mut words = std::env::args_os().skip(1);
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words).env_remove(SOCKET_VARIABLE).process_group(0);
    with_given_settings(&mut command);

    // The program must not run before the guard is in its group, or a signal could be missed. `spawn`
    // returns too late for that, so a thread joins the group while the new process waits.
    let (ours, mut theirs) = BlockingStream::pair()?;
    std::thread::Builder::new().name("join-group".into()).spawn(move || join_group(ours))?;
    let guard = getpid();
    // SAFETY: the hook runs between fork and exec. It only makes system calls, allocates no memory and takes
    // no lock.
    #[expect(unsafe_code, reason = "the standard library cannot tie a child to its parent")]
    unsafe {
        command.pre_exec(move || {
            #[cfg(target_os = "linux")]
            rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
            // The guard may have died before the signal was set up.
            if getppid() != Some(guard) {
                return Err(Errno::SRCH.into());
            }
            theirs.write_all(&getpid().as_raw_pid().to_ne_bytes())?;
            theirs.read_exact(&mut [0])
        });
    }

    command.spawn().map(|program| Pid::from_child(&program))
}

fn join_group(mut program: BlockingStream) -> io::Result<()> {
    let mut id = [0; 4];
    program.read_exact(&mut id)?;
    // The new process also gets its answer after a failure, because it would wait forever.
    let joined = setpgid(None, Pid::from_raw(i32::from_ne_bytes(id)));
    program.write_all(&[0])?;
    Ok(joined?)
}
