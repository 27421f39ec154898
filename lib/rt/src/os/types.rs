//! The values that the functions of all systems take and return.

use std::collections::BTreeMap;
use std::process::ExitStatus;
use std::time::Duration;

/// The permissions and the owner of a file on Unix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileAccess {
    /// Permission bits, up to `0o7777`.
    pub mode: u32,
    /// Id of the owner.
    pub user: u32,
    /// Id of the group.
    pub group: u32,
}

/// One of the two kinds of accounts that own a file on Unix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccountKind {
    /// A user.
    User,
    /// A group of users.
    Group,
}

/// The size of a file system, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct DiskSpace {
    /// Used and free space together.
    pub total: u64,
    /// The space that this process can still fill.
    pub free: u64,
}

/// A change of a job to which its command must react.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobEvent {
    /// The program has ended by itself.
    Finished(ExitStatus),
    /// The program has ended because of a signal, or may have.
    Interrupted(ExitStatus),
    /// The job and its command must be suspended.
    Suspend(SuspendCause),
}

/// The reason for which a job is suspended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SuspendCause {
    /// The command has got SIGTSTP.
    SignalToCommand,
    /// The job has got SIGTSTP, usually because it had the terminal when Ctrl-Z was typed.
    SignalToJob,
    /// The job needs the terminal, and its command runs in the background.
    NeedsTerminal,
}

/// A signal that a process can handle. Windows has only the first three.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// SIGINT. On Windows: Ctrl-C or Ctrl-Break.
    Interrupt,
    /// SIGTERM. On Windows: the console is closed, the service is stopped, or the machine shuts down.
    Terminate,
    /// SIGHUP. On Windows: the service gets the control `paramchange`.
    Hangup,
    /// SIGQUIT.
    Quit,
    /// SIGUSR1.
    User1,
    /// SIGUSR2.
    User2,
    /// SIGALRM.
    Alarm,
    /// SIGWINCH.
    Resize,
    /// SIGCONT.
    Continue,
    /// SIGTSTP.
    Suspend,
}

/// The state of a service of Windows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceState {
    /// The service runs.
    Running,
    /// The service changes its state, or is paused. The word says which, such as `starting`.
    Between(&'static str),
    /// The service does not run.
    Stopped,
}

/// Facts about the machine. Values that the system does not report are empty or 0.
#[derive(Debug, Clone, Default)]
pub struct MachineDescription {
    /// Its memory.
    pub memory: MachineMemory,
    /// The model of each processor.
    pub processors: Vec<String>,
    /// Seconds since the machine has started.
    pub uptime_s: u64,
    /// The release of the kernel.
    pub kernel: String,
}

/// The memory of the machine, in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct MachineMemory {
    /// All memory.
    pub total: u64,
    /// Memory that programs can get without swapping.
    pub available: u64,
    /// Memory that has no use.
    pub free: u64,
    /// The kernel's buffers for block devices.
    pub buffers: u64,
    /// The kernel's cache of files.
    pub cached: u64,
}

/// The resources that this process uses. A value is `None` if the system does not report it.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProcessUsage {
    /// Bytes in physical memory.
    pub resident: Option<u64>,
    /// The part of these that belongs to no file, such as the program. Only Linux reports it.
    pub anonymous: Option<u64>,
    /// Bytes in swap space.
    pub swapped: Option<u64>,
    /// Bytes of virtual memory.
    pub reserved: Option<u64>,
    /// Processor time of all threads, in user and kernel mode.
    pub processor_time: Option<Duration>,
    /// Number of open files, or of handles on Windows.
    pub open_files: Option<u64>,
}

/// Name and processor time of each thread, by its id.
pub type ThreadTimes = BTreeMap<String, (String, Duration)>;
