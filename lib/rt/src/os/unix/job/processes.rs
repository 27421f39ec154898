//! Finds the descendants of this process. Only Linux lists them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use rustix::process::{Pid, Signal, getpid, kill_process, kill_process_group};

/// Most searches for new processes while a signal is sent to all. It only matters if processes that may not
/// be signalled keep starting others.
const ROUNDS_MAX: usize = 100;

/// The facts about a process in `/proc/PID/stat`; see proc_pid_stat(5).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ProcessEntry {
    pub(super) id: Pid,
    parent: i32,
    /// Id of its process group.
    pub(super) group: i32,
    /// Clock ticks from the start of the machine to that of the process.
    pub(super) started: u64,
    pub(super) is_stopped: bool,
    /// Whether it has ended, and only waits for its parent.
    is_zombie: bool,
}

impl ProcessEntry {
    pub(super) fn read(id: Pid) -> Option<Self> {
        Self::parse(id, &fs::read(format!("/proc/{}/stat", id.as_raw_pid())).ok()?)
    }

    fn parse(id: Pid, line: &[u8]) -> Option<Self> {
        // The name of the program is in parentheses, and may contain any bytes.
        let after_name = line.rsplit(|byte| *byte == b')').next()?;
        let fields: Vec<&str> = str::from_utf8(after_name).ok()?.split_whitespace().collect();
        let state = *fields.first()?;
        let threads = *fields.get(17)?;

        Some(Self {
            id,
            parent: fields.get(1)?.parse().ok()?,
            group: fields.get(2)?.parse().ok()?,
            started: fields.get(19)?.parse().ok()?,
            is_stopped: matches!(state, "T" | "t"),
            // The state is that of the first thread, which can end before the others.
            is_zombie: matches!(state, "Z" | "X") && matches!(threads, "0" | "1"),
        })
    }
}

/// A selection of the descendants of this process.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Descendants {
    /// Children that have started earlier are left out with their descendants. A shell that has run `exec` can
    /// leave such children to this process.
    pub(super) since: u64,
    /// A process that is left out, without its descendants.
    pub(super) except: Option<Pid>,
}

impl Descendants {
    /// Returns those that have not ended, parents first. `None` if the system does not list processes.
    pub(super) fn list(self) -> Option<Vec<ProcessEntry>> {
        // The folder may belong to another namespace, in which the ids mean other processes.
        let own = getpid().as_raw_pid();
        if fs::read_link("/proc/self").ok()?.to_str()?.parse() != Ok(own) {
            return None;
        }

        let mut by_parent: BTreeMap<i32, Vec<ProcessEntry>> = BTreeMap::new();
        for file in fs::read_dir("/proc").ok()?.flatten() {
            let id = file.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?));
            if let Some(process) = id.and_then(ProcessEntry::read) {
                by_parent.entry(process.parent).or_default().push(process);
            }
        }

        let mut found = by_parent.remove(&own).unwrap_or_default();
        found.retain(|child| child.started >= self.since);
        let mut next = 0;
        while let Some(parent) = found.get(next).map(|process| process.id.as_raw_pid()) {
            found.extend(by_parent.remove(&parent).unwrap_or_default());
            next += 1;
        }

        found.retain(|process| !process.is_zombie && Some(process.id) != self.except);
        Some(found)
    }

    /// Sends a signal once to each, also to those that are started meanwhile. Returns false if the system does
    /// not list processes.
    pub(super) fn signal(self, signal: Signal) -> bool {
        let mut reached = BTreeSet::new();
        for _ in 0..ROUNDS_MAX {
            let Some(mut new) = self.list() else { return false };
            new.retain(|process| reached.insert(process.id.as_raw_pid()));
            if new.is_empty() {
                break;
            }
            for process in new {
                // It may have ended, or belong to another user.
                let _ = kill_process(process.id, signal);
            }
        }
        true
    }

    /// Sends a signal to a process group, and to the other processes that exist now. Those that a handler of the
    /// signal starts do not get it.
    pub(super) fn signal_once(self, group: Pid, signal: Signal) {
        let processes = self.list();
        let _ = kill_process_group(group, signal);

        for process in processes.into_iter().flatten().filter(|it| it.group != group.as_raw_pid()) {
            let _ = kill_process(process.id, signal);
        }
    }

    /// Kills each. If the system does not list processes, kills a process group instead.
    pub(super) fn kill(self, group: Pid) {
        if !self.signal(Signal::KILL) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Chooses whether a descendant whose parent ends becomes a child of this process, and not of `init`.
#[cfg(target_os = "linux")]
pub(super) fn adopt_orphans(adopts: bool) {
    // Without this, the process group and the descendants with a parent are still found.
    let _ = rustix::process::set_child_subreaper(adopts.then(getpid));
}

#[cfg(not(target_os = "linux"))]
pub(super) fn adopt_orphans(_adopts: bool) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_program_cannot_forge_fields() {
        let line = |state: &str, threads: u8| {
            let rest = format!(") {state} 7 8 9 0 -1 0 0 0 0 0 0 0 0 0 20 0 {threads} 0 555 0\n");
            [b"5 (a) S 1 \xff\n", rest.as_bytes()].concat()
        };
        let parse = |line: Vec<u8>| ProcessEntry::parse(getpid(), &line).expect("valid");

        let stopped = parse(line("T", 1));
        assert_eq!((stopped.parent, stopped.group, stopped.started), (7, 8, 555));
        assert!(stopped.is_stopped && !stopped.is_zombie);
        assert!(parse(line("Z", 1)).is_zombie);
        assert!(!parse(line("Z", 2)).is_zombie);
        assert_eq!(ProcessEntry::parse(getpid(), b"5 (a) S 1"), None);
    }
}
