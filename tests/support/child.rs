//! Running programs, and the processor time and memory that they use.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

/// Duration of a clock tick in the files of /proc. It is the same on all supported Linux systems.
const TICK: Duration = Duration::from_millis(10);

/// A running program; killed with SIGKILL on drop.
#[derive(Debug)]
pub struct ChildProcess(pub(crate) Child);

impl ChildProcess {
    /// Starts a program, whose output is appended to the file `log`.
    pub fn start(command: &mut Command, log: &Path) -> io::Result<Self> {
        let log = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn().map(Self)
    }

    pub fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// What a process has used.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProcessUsage {
    pub cpu: Duration,
    /// The highest resident memory since [`Processes::reset_peaks`], in KiB.
    pub peak_kib: u64,
    /// Bytes that it has sent to the disk.
    pub written_bytes: u64,
}

impl ProcessUsage {
    /// Subtracts what the process had used at an earlier time.
    pub fn since(self, earlier: Self) -> Self {
        Self {
            cpu: self.cpu.saturating_sub(earlier.cpu),
            peak_kib: self.peak_kib,
            written_bytes: self.written_bytes.saturating_sub(earlier.written_bytes),
        }
    }
}

/// Running programs. They are killed when this value is dropped.
#[derive(Default)]
pub struct Processes(Vec<ChildProcess>);

impl Drop for Processes {
    fn drop(&mut self) {
        // Ignore errors, which mean that a process has already ended. Kill all processes before
        // waiting for any, so that none of them has time to react to the end of the others.
        for child in &self.0 {
            let _ = kill_process(Pid::from_child(&child.0), stop_signal());
        }
        self.0.iter_mut().for_each(|child| drop(child.0.wait()));
    }
}

impl Processes {
    /// Starts a program like [`ChildProcess::start`], and adds it.
    pub fn start(&mut self, command: &mut Command, log: &Path) -> io::Result<()> {
        ChildProcess::start(command, log).map(|child| self.push(child))
    }

    pub fn push(&mut self, child: ChildProcess) {
        self.0.push(child);
    }

    /// Replaces process `n`, or adds the process if there are only `n`.
    pub fn set(&mut self, n: usize, child: ChildProcess) {
        match self.0.get_mut(n) {
            Some(old) => *old = child,
            None => self.push(child),
        }
    }

    /// Kills the process that was started last, with SIGKILL.
    pub fn kill_last(&mut self) {
        self.0.pop();
    }

    /// Kills process `n` with SIGKILL. Its processor time still counts.
    pub fn kill(&self, n: usize) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.0[n].0), Signal::KILL)?)
    }

    /// Returns the numbers of the processes that have ended.
    pub fn ended(&self) -> impl Iterator<Item = usize> {
        // A zombie process has also ended: its parent has not called `wait` yet.
        (0..self.0.len()).filter(|n| status(&self.0[*n]).is_none_or(|text| text.starts_with('Z')))
    }

    /// Returns the processor time that all processes have used so far, with their children that have ended.
    pub fn cpu(&self) -> Duration {
        self.0.iter().filter_map(cpu).sum()
    }

    /// Returns the resident memory of all processes, in KiB. A page that several processes share,
    /// such as one of the program, counts for each of them.
    pub fn resident_kib(&self) -> u64 {
        self.0.iter().filter_map(|child| number(child, "status", "VmRSS:")).sum()
    }

    /// Returns what process `n` has used so far, unless it has ended.
    pub fn usage(&self, n: usize) -> Option<ProcessUsage> {
        let child = &self.0[n];
        Some(ProcessUsage {
            cpu: cpu(child)?,
            peak_kib: number(child, "status", "VmHWM:")?,
            written_bytes: number(child, "io", "write_bytes:").unwrap_or(0),
        })
    }

    /// Sets the peak of each process to its present memory.
    pub fn reset_peaks(&self) {
        for child in &self.0 {
            // This fails for a process that has ended. See proc_pid_clear_refs(5).
            let _ = fs::write(format!("/proc/{}/clear_refs", child.pid()), "5");
        }
    }
}

/// Returns the processor time of a process, and of its children that have ended.
#[expect(unsafe_code, reason = "no library reads the clock of another process")]
fn cpu(child: &ChildProcess) -> Option<Duration> {
    let text = status(child)?;
    let ticks = text.split_whitespace().skip(13).take(2).map(|ticks| ticks.parse::<u32>().ok());
    let of_children = TICK * ticks.sum::<Option<u32>>()?;

    // This clock has nanoseconds, which the time of an idle agent needs.
    let id = child.0.id().try_into().ok()?;
    let mut clock = 0;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: both calls only write to these variables.
    let is_read = unsafe {
        libc::clock_getcpuclockid(id, &raw mut clock) == 0
            && libc::clock_gettime(clock, &raw mut time) == 0
    };
    let own = Duration::new(time.tv_sec.try_into().ok()?, time.tv_nsec.try_into().ok()?);
    is_read.then(|| own + of_children)
}

/// Returns the number after `label` in a file of /proc/PID.
fn number(child: &ChildProcess, file: &str, label: &str) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{}/{file}", child.pid())).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns the signal that ends a program. A program that records a profile for the compiler (see
/// `scripts/build-optimized`) only writes it if it exits normally.
fn stop_signal() -> Signal {
    #[expect(clippy::disallowed_methods, reason = "the measured programs inherit this variable")]
    let is_recorded = std::env::var_os("LLVM_PROFILE_FILE").is_some();
    if is_recorded { Signal::TERM } else { Signal::KILL }
}

/// Returns the fields of /proc/PID/stat that follow the name of the program.
fn status(child: &ChildProcess) -> Option<String> {
    let text = fs::read_to_string(format!("/proc/{}/stat", child.pid())).ok()?;
    Some(text.rsplit(')').next()?.trim_start().to_owned())
}
