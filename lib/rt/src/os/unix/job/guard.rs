//! The guard of a job: a second process of this program, between the command and the job's program.
//!
//! It can be started ahead of the job, and then waits for a [`StartOrder`].
//!
//! It adopts the job's orphans, so that they can be found. It kills the job when the command's end of their
//! socket closes, and ends it at its deadline, also if the command is paused. It is a member of the job's
//! process group, and so learns of each signal that the terminal sends there.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsRawFd as _, BorrowedFd, FromRawFd as _, RawFd};
use std::os::unix::net::UnixStream as BlockingStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::task::Poll;
use std::time::Duration;

use futures_util::future::OptionFuture;
use rustix::io::{Errno, FdFlags, fcntl_setfd};
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, getppid, kill_process_group, setpgid, wait,
};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, WriteHalf};
use tokio::signal::unix::{self, SignalKind};

use super::super::process::with_given_settings;
use super::super::signals::listen_unless_ignored;
use super::processes::{Descendants, adopt_orphans};
use crate::os::{DeadlineAction, DeadlineTimer, JobDeadline, boot_time, sleep_until_boot_time};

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

/// The first message of the command to the guard. Its fields end with a zero byte, which no variable can contain:
/// the deadline as a [`GuardOrder`], each variable as `NAME=value`, and an empty field.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StartOrder {
    pub(super) deadline: Option<JobDeadline>,
    /// Further variables for the program.
    pub(super) variables: Vec<(String, String)>,
}

impl StartOrder {
    pub(super) fn encode(&self) -> io::Result<String> {
        let deadline = self.deadline.map(|it| GuardOrder::Deadline(it).line());
        let variables = self.variables.iter().map(|(name, value)| format!("{name}={value}"));
        let fields: Vec<String> =
            [deadline.unwrap_or_default()].into_iter().chain(variables).collect();

        if fields.iter().any(|field| field.contains('\0')) {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "a variable has a zero byte"));
        }
        Ok(fields.join("\0") + "\0\0")
    }

    /// Fails if the command has ended without starting the job.
    async fn read(orders: impl AsyncBufRead + Unpin) -> io::Result<Self> {
        let mut fields = orders.split(0);
        let mut next_field = async || {
            let field = fields.next_segment().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
            String::from_utf8(field).map_err(io::Error::other)
        };

        let mut order = Self::default();
        if let Some(GuardOrder::Deadline(deadline)) = GuardOrder::parse(&next_field().await?) {
            order.deadline = Some(deadline);
        }
        while let Some((name, value)) = next_field().await?.split_once('=') {
            order.variables.push((name.to_owned(), value.to_owned()));
        }
        Ok(order)
    }
}

/// A line that the command sends to the guard while the job runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GuardOrder {
    /// The job may run until this deadline.
    Deadline(JobDeadline),
    /// The command has asked the job to end.
    Terminated,
}

impl GuardOrder {
    fn parse(line: &str) -> Option<Self> {
        let time = |text: &str| text.parse().ok().map(Duration::from_millis);
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["deadline", terminate_at, kill_at] => Some(Self::Deadline(JobDeadline {
                terminate_at: time(terminate_at)?,
                kill_at: time(kill_at)?,
            })),
            ["terminated"] => Some(Self::Terminated),
            _ => None,
        }
    }

    pub(super) fn line(self) -> String {
        match self {
            Self::Deadline(JobDeadline { terminate_at, kill_at }) => {
                format!("deadline {} {}\n", terminate_at.as_millis(), kill_at.as_millis())
            }
            Self::Terminated => "terminated\n".to_owned(),
        }
    }
}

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
    /// Like `Ended`, after the guard has signalled the job because of its deadline.
    Expired(i32),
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
            "expired" => Some(Self::Expired(number)),
            _ => None,
        }
    }

    async fn send(self, socket: &mut WriteHalf<'_>) {
        let line = match self {
            Self::Started(id) => format!("started {id}\n"),
            Self::Failed(error) => format!("failed {error}\n"),
            Self::Signal(signal) => format!("signal {signal}\n"),
            Self::Ended(status) => format!("ended {status}\n"),
            Self::Expired(status) => format!("expired {status}\n"),
        };
        // If the command has died, the next read says so.
        let _ = socket.write_all(line.as_bytes()).await;
    }
}

/// Builds the command that runs a program with its arguments below a guard. Pass it to
/// [`PreparedJob::new`](super::PreparedJob::new). Returns `None` if there are no words.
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

/// Starts the guard. Returns it, and a socket to it that never blocks.
pub(super) fn spawn(
    mut command: tokio::process::Command,
) -> io::Result<(tokio::process::Child, BlockingStream)> {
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
    Ok((command.spawn()?, ours))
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

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let guarded = runtime.and_then(|runtime| runtime.block_on(guard(socket)));
    Some(if guarded.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Starts the program, and stays until the job has no process left, or the command has died.
async fn guard(socket: BlockingStream) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    let mut socket = UnixStream::from_std(socket)?;
    let (orders, mut socket) = socket.split();
    #[cfg(target_os = "linux")]
    rustix::thread::set_name(&std::ffi::CString::new(NAME)?)?;

    // Signals before the start are not meant for the job, so they are not reported.
    let mut orders = BufReader::new(orders);
    let start = StartOrder::read(&mut orders).await?;

    let mut ends = unix::signal(SignalKind::child())?;
    let mut listeners = Vec::new();
    for signal in REPORTED {
        listeners.extend(listen_unless_ignored(signal)?.map(|listener| (signal, listener)));
    }
    adopt_orphans(true);

    let program = match start_program(&start) {
        Ok(program) => program,
        Err(error) => {
            GuardReport::Failed(error.raw_os_error().unwrap_or(libc::EINVAL))
                .send(&mut socket)
                .await;
            return Err(error);
        }
    };
    GuardReport::Started(program.as_raw_pid()).send(&mut socket).await;

    // Reports block if the command is paused for long, so the deadline has a future of its own.
    let is_expired = Cell::new(false);
    let reporting = async {
        loop {
            tokio::select! {
                biased;
                signal = next_signal(&mut listeners) => {
                    GuardReport::Signal(signal.as_raw()).send(&mut socket).await;
                }
                _ = ends.recv() => {
                    if !reap_children(program, &is_expired, &mut socket).await {
                        return;
                    }
                }
            }
        }
    };
    tokio::select! {
        biased;
        () = follow_orders(orders, start.deadline, program, &is_expired) => {}
        () = reporting => return Ok(()),
    }

    Descendants::default().signal(Signal::KILL);
    // This ends the guard too.
    Ok(kill_process_group(program, Signal::KILL)?)
}

/// Enforces the deadline, and takes new ones. Returns when the command has died.
async fn follow_orders(
    orders: BufReader<ReadHalf<'_>>,
    deadline: Option<JobDeadline>,
    program: Pid,
    is_expired: &Cell<bool>,
) {
    let mut lines = orders.lines();
    let mut timer = deadline.map(DeadlineTimer::new);

    loop {
        let due = timer.and_then(|timer| timer.next_deadline()).map(sleep_until_boot_time);
        let order = tokio::select! {
            biased;
            line = lines.next_line() => match line {
                Ok(Some(line)) => GuardOrder::parse(&line),
                Ok(None) | Err(_) => return,
            },
            Some(()) = OptionFuture::from(due) => None,
        };

        let Some(timer) = &mut timer else { continue };
        match order {
            Some(GuardOrder::Deadline(deadline)) => timer.extend(deadline),
            Some(GuardOrder::Terminated) => timer.on_terminated(),
            None => {}
        }
        if let Some(action) = timer.on_tick(boot_time()) {
            is_expired.set(true);
            match action {
                // No SIGCONT follows, so that a suspended job does not run again.
                DeadlineAction::Terminate => {
                    Descendants::default().signal_once(program, Signal::TERM)
                }
                DeadlineAction::Kill => Descendants::default().kill(program),
            }
        }
    }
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
async fn reap_children(program: Pid, is_expired: &Cell<bool>, socket: &mut WriteHalf<'_>) -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((id, status))) if id == program => {
                let report =
                    if is_expired.get() { GuardReport::Expired } else { GuardReport::Ended };
                report(status.as_raw()).send(socket).await;
            }
            Ok(Some(_)) | Err(Errno::INTR) => {}
            Ok(None) => return true,
            Err(_) => return false,
        }
    }
}

/// Starts the program as the leader of a new process group, which this process joins.
fn start_program(start: &StartOrder) -> io::Result<Pid> {
    if start.deadline.is_some_and(|deadline| boot_time() >= deadline.terminate_at) {
        return Err(Errno::TIMEDOUT.into());
    }

    let mut words = std::env::args_os().skip(1);
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words).env_remove(SOCKET_VARIABLE).process_group(0);
    command.envs(start.variables.iter().cloned());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn start_order_keeps_any_text_and_leaves_the_next_order() {
        let time = Duration::from_millis(7);
        for deadline in [None, Some(JobDeadline { terminate_at: time, kill_at: time * 2 })] {
            let variables = vec![("KEY".into(), "a=b\n中".into()), ("EMPTY".into(), String::new())];
            let order = StartOrder { deadline, variables };
            let sent = order.encode().expect("no zero byte") + "terminated\n";

            let mut rest = sent.as_bytes();
            assert_eq!(StartOrder::read(&mut rest).await.expect("whole"), order);
            assert_eq!(rest, b"terminated\n");
        }

        StartOrder::read(&b""[..]).await.expect_err("the command has ended");
        let variables = vec![("KEY".into(), "a\0".into())];
        StartOrder { deadline: None, variables }.encode().expect_err("a zero byte");
    }
}
