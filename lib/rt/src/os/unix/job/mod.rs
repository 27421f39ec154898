//! Runs a job: the program of a command in the foreground, with all its descendants.
//!
//! The job has its own process group. So when the user continues a suspended command, the job stays
//! stopped until the command continues it too.
//!
//! | module | contents |
//! |---|---|
//! | `guard` | the process that starts the program, and ends the job at its deadline, or if the command dies |
//! | `processes` | finds the descendants. On macOS, a job is only the process group |
//! | `terminal` | lends the terminal to the job |

mod guard;
mod processes;
mod terminal;

use std::io::{self, Write as _};
use std::os::unix::net::UnixStream as BlockingStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use rustix::process::{
    Pid, Signal as RawSignal, getpid, kill_current_process_group, kill_process, kill_process_group,
    test_kill_process_group,
};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::process::{Child, ChildStdin, Command};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{sleep, timeout};

pub use self::guard::job_command;
pub(super) use self::guard::run_if_guard;
use self::guard::{GuardOrder, GuardReport, StartOrder};
use self::processes::{Descendants, ProcessEntry, adopt_orphans};
use self::terminal::SharedTerminal;
use super::process::pid_of;
use super::signals::{SignalOverride, raw};
use crate::os::{JobDeadline, JobEvent, Signal, SuspendCause, boot_time};

/// Time that processes get to stop by themselves. Editors and questions for passwords first restore the
/// terminal. If they were continued before that, they would stop afterwards, and stay stopped.
const STOP_TIME: Duration = Duration::from_millis(500);

/// Pause between two looks at whether they have stopped.
const STOP_LOOK: Duration = Duration::from_millis(10);

/// Time for the runtime to pass on a signal that has arrived already.
const SIGNAL_DELAY: Duration = Duration::from_millis(100);

/// Exit codes with which a shell says that a signal has ended its last command.
const SIGNAL_CODES: std::ops::RangeInclusive<i32> = 129..=192;

/// A running job. Dropping this value kills it, and so does the death of this process. A process can have only
/// one at a time.
pub struct JobHandle {
    guard: Child,
    reports: Lines<BufReader<UnixStream>>,
    /// The same socket, for writing.
    orders: BlockingStream,
    /// The last deadline that the guard was given.
    deadline: Option<JobDeadline>,
    is_expired: bool,
    /// Id of the program, and of the job's process group.
    program: Pid,
    processes: Descendants,
    terminal: Option<SharedTerminal>,
    /// How the program has ended.
    status: Option<ExitStatus>,
    /// Whether the program has got a signal that usually ends it. It may have caught that, and exited.
    is_signalled: bool,
    /// Why the job's process group was stopped, until this has been handled.
    stop: Option<SuspendCause>,
    is_released: bool,
}

/// A job whose guard runs already, so that the program can start sooner. Dropping this value ends the guard.
pub struct PreparedJob {
    guard: Child,
    orders: BlockingStream,
}

impl PreparedJob {
    /// Prepares a command from [`job_command`].
    pub fn new(command: Command) -> io::Result<Self> {
        let (guard, orders) = guard::spawn(command)?;
        Ok(Self { guard, orders })
    }

    /// Returns false if a signal has ended the guard meanwhile.
    pub fn can_start(&mut self) -> bool {
        matches!(self.guard.try_wait(), Ok(None))
    }

    /// Starts the program with further variables. The guard ends the job at the deadline, and does not start it
    /// after that.
    pub async fn start(
        self,
        variables: &[(String, String)],
        deadline: Option<JobDeadline>,
    ) -> io::Result<JobHandle> {
        let Self { guard, orders } = self;
        let mut socket = UnixStream::from_std(orders.try_clone()?)?;
        let order = StartOrder { deadline, variables: variables.to_vec() };
        socket.write_all(order.encode()?.as_bytes()).await?;

        let guard_id = pid_of(&guard);
        let since = guard_id.and_then(ProcessEntry::read).map_or(u64::MAX, |guard| guard.started);
        let processes = Descendants { since, except: guard_id };

        let mut reports = BufReader::new(socket).lines();
        let program = match reports.next_line().await?.as_deref().and_then(GuardReport::parse) {
            Some(GuardReport::Started(id)) => Pid::from_raw(id),
            Some(GuardReport::Failed(error)) => return Err(io::Error::from_raw_os_error(error)),
            _ => None,
        };
        let program = program.ok_or_else(|| io::Error::other("its guard process has failed"))?;
        let terminal = SharedTerminal::open(program, processes)?;

        // SIGKILL for the job's process group also kills the guard. The other groups must still be found.
        adopt_orphans(true);
        Ok(JobHandle {
            guard,
            reports,
            orders,
            deadline,
            is_expired: false,
            program,
            processes,
            terminal,
            status: None,
            is_signalled: false,
            stop: None,
            is_released: false,
        })
    }
}

impl JobHandle {
    /// Gives the guard a later deadline. This has no effect once the job has been asked to end.
    pub fn extend(&mut self, deadline: JobDeadline) {
        self.deadline = Some(deadline);
        self.order(GuardOrder::Deadline(deadline));
    }

    /// Returns whether the program has ended after the guard has signalled it because of its deadline.
    pub fn is_expired(&self) -> bool {
        self.is_expired
    }

    /// Never blocks. A guard that misses an order keeps its earlier deadline.
    fn order(&self, order: GuardOrder) {
        let _ = (&self.orders).write_all(order.line().as_bytes());
    }

    /// Returns the process id of the program.
    pub fn id(&self) -> u32 {
        self.program.as_raw_pid().unsigned_abs()
    }

    /// Returns the pipe to the program's standard input, if it has one.
    pub fn take_stdin(&mut self) -> Option<ChildStdin> {
        self.guard.stdin.take()
    }

    /// Gives the terminal to the job before it tries to use it. Returns false if this process has none, or
    /// runs in the background.
    pub fn lend_terminal(&mut self) -> bool {
        self.terminal.as_mut().is_some_and(SharedTerminal::lend)
    }

    /// Waits for an event, and lends the terminal when the job needs it. The caller may drop the returned
    /// future and call this function again.
    pub async fn next_event(&mut self) -> JobEvent {
        loop {
            if let Some(status) = self.status {
                let is_own_end = status.code().is_some_and(|code| !SIGNAL_CODES.contains(&code));
                return match is_own_end && !self.is_signalled {
                    true => JobEvent::Finished(status),
                    false => JobEvent::Interrupted(status),
                };
            }

            if self.stop == Some(SuspendCause::NeedsTerminal) {
                let group = self.program.as_raw_pid();
                wait_until_stopped(self.processes, |process| process.group == group).await;
                if self.lend_terminal() || self.terminal.is_none() {
                    self.stop = None;
                    self.signal_group(RawSignal::CONT);
                }
            }
            if let Some(cause) = self.stop.take() {
                return JobEvent::Suspend(cause);
            }

            let sharing = self.terminal.as_mut().map(SharedTerminal::serve_own_group);
            let line = tokio::select! {
                biased;
                line = self.reports.next_line() => line,
                Some(()) = OptionFuture::from(sharing) => continue,
            };
            self.on_report(line);
        }
    }

    fn on_report(&mut self, line: io::Result<Option<String>>) {
        match line.ok().flatten().as_deref().and_then(GuardReport::parse) {
            Some(GuardReport::Ended(status)) => self.status = Some(ExitStatus::from_raw(status)),
            Some(GuardReport::Expired(status)) => {
                self.status = Some(ExitStatus::from_raw(status));
                self.is_signalled = true;
                self.is_expired = true;
            }
            Some(GuardReport::Signal(libc::SIGTSTP)) => self.stop = Some(SuspendCause::SignalToJob),
            Some(GuardReport::Signal(libc::SIGTTIN | libc::SIGTTOU)) => {
                self.stop = Some(SuspendCause::NeedsTerminal);
            }
            Some(GuardReport::Signal(signal)) => self.is_signalled |= is_ending(signal),
            // The guard was killed, and the program with it.
            _ => self.status = Some(ExitStatus::from_raw(libc::SIGKILL)),
        }
    }

    /// Sends a signal to the program, but not to the rest of the job.
    pub fn signal_program(&mut self, signal: Signal) -> io::Result<()> {
        self.is_signalled |= is_ending(raw(signal).as_raw());
        match kill_process(self.program, raw(signal)) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Stops the job, and then this process. When this process continues, the job is still stopped.
    ///
    /// The system does not stop this process if no shell could continue it. That is an error if the job needs
    /// the terminal, because it can never get it.
    pub async fn suspend(&mut self, cause: SuspendCause) -> io::Result<()> {
        for process in self.processes.list().into_iter().flatten() {
            let _ = kill_process(process.id, RawSignal::TSTP);
        }
        wait_until_stopped(self.processes, |_| true).await;
        if !self.processes.signal(RawSignal::STOP) {
            self.signal_group(RawSignal::STOP);
            let _ = pid_of(&self.guard).map(|guard| kill_process(guard, RawSignal::CONT));
        }
        if let Some(terminal) = &mut self.terminal {
            terminal.take_back();
        }

        if cause != SuspendCause::NeedsTerminal {
            stop_command(cause);
            return Ok(());
        }

        let mut continued = unix::signal(SignalKind::from_raw(libc::SIGCONT))?;
        stop_command(cause);
        timeout(SIGNAL_DELAY, continued.recv()).await.map(drop).map_err(|_| {
            io::Error::other(
                "the program needs the terminal, but the command runs in the background",
            )
        })
    }

    /// Continues a suspended job.
    pub async fn resume(&mut self) {
        // A program that handles a stop signal sends it again, which is no new request. The runtime must first
        // notice the reports that have arrived while this process was stopped.
        sleep(STOP_LOOK).await;
        while self.status.is_none()
            && let Some(line) = self.reports.next_line().now_or_never()
        {
            self.on_report(line);
        }
        self.stop = None;

        if self.terminal.as_ref().is_some_and(SharedTerminal::was_lent) {
            self.lend_terminal();
        }
        self.processes.signal_once(self.program, RawSignal::CONT);
    }

    /// Asks all processes to end, unless the guard does so because of the deadline.
    pub fn terminate(&self) {
        if let Some(deadline) = self.deadline {
            if self.is_expired || boot_time() >= deadline.terminate_at {
                return;
            }
            self.order(GuardOrder::Terminated);
        }

        self.processes.signal_once(self.program, RawSignal::TERM);
        // A stopped process cannot handle the signal.
        self.processes.signal_once(self.program, RawSignal::CONT);
    }

    /// Kills all processes that this one may signal.
    pub fn kill(&self) {
        // The guard is spared if possible, because its end proves that of all others.
        self.processes.kill(self.program);
    }

    /// Returns whether the job still has a process.
    pub fn is_alive(&mut self) -> bool {
        if matches!(self.guard.try_wait(), Ok(None)) {
            return true;
        }
        match self.processes.list() {
            Some(processes) => !processes.is_empty(),
            None => test_kill_process_group(self.program).is_ok(),
        }
    }

    /// Lets the processes that the program has left behind keep running.
    pub async fn release(mut self) {
        self.is_released = true;
        adopt_orphans(false);
        // This only fails if the guard has ended.
        let _ = self.guard.kill().await;
    }

    /// Ignores errors: the processes have ended, or belong to another user. [`JobHandle::is_alive`] tells which.
    fn signal_group(&self, signal: RawSignal) {
        let _ = kill_process_group(self.program, signal);
    }
}

impl Drop for JobHandle {
    fn drop(&mut self) {
        if !self.is_released && self.is_alive() {
            self.kill();
        }
        adopt_orphans(false);

        let Some(terminal) = &mut self.terminal else { return };
        terminal.take_back();
        if !self.is_released {
            terminal.restore_settings();
        }
    }
}

/// Does what SIGTSTP does without a handler, also to the descendants of this process. Returns when the user
/// has continued it.
pub fn suspend_process() {
    Descendants::default().signal(RawSignal::STOP);
    stop_command(SuspendCause::SignalToCommand);
    Descendants::default().signal(RawSignal::CONT);
}

/// Stops this process. Unlike SIGSTOP, these signals have no effect if no shell could continue it.
fn stop_command(cause: SuspendCause) {
    let signal =
        if cause == SuspendCause::NeedsTerminal { RawSignal::TTIN } else { RawSignal::TSTP };
    let _usual_effect = SignalOverride::reset(signal);

    // The user's shell waits until our whole group has stopped, which a signal to the job has not reached.
    let _ = match cause {
        SuspendCause::SignalToCommand => kill_process(getpid(), signal),
        SuspendCause::SignalToJob | SuspendCause::NeedsTerminal => {
            kill_current_process_group(signal)
        }
    };
}

/// Waits until the selected processes have stopped, but at most for [`STOP_TIME`].
async fn wait_until_stopped(processes: Descendants, is_selected: impl Fn(&ProcessEntry) -> bool) {
    let is_running = |process: &ProcessEntry| is_selected(process) && !process.is_stopped;
    let stopping = async {
        while processes.list().is_none_or(|all| all.iter().any(is_running)) {
            sleep(STOP_LOOK).await;
        }
    };
    let _ = timeout(STOP_TIME, stopping).await;
}

fn is_ending(signal: i32) -> bool {
    matches!(signal, libc::SIGHUP | libc::SIGINT | libc::SIGQUIT | libc::SIGTERM)
}
