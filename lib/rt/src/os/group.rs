//! Runs external programs in process groups, so that they can be killed with all their children.

use std::io;

use tokio::process::{Child, Command};

use super::GroupHandle;

/// A program that leads a process group. Dropping this value kills the whole group, unless the
/// program has already ended.
#[derive(Debug)]
pub struct ProcessGroup<L: GroupLeader = Child>(pub L, pub(super) GroupHandle);

/// The first process of a group.
pub trait GroupLeader {
    /// Whether its exit status has been collected. After that, Unix may give its id to another process.
    fn is_reaped(&self) -> bool;
}

impl GroupLeader for Child {
    fn is_reaped(&self) -> bool {
        self.id().is_none()
    }
}

impl ProcessGroup {
    /// Starts the program. Consumes `command`, because it holds copies of the write ends of the
    /// output pipes. Reading the output only ends when all copies are closed.
    ///
    /// This costs more the more memory this process has. [`ProgramLaunch`](super::ProgramLaunch) does not.
    pub fn start(mut command: Command) -> io::Result<Self> {
        let (leader, group) = GroupHandle::spawn(&mut command)?;
        Ok(Self(leader, group))
    }
}

impl<L: GroupLeader> ProcessGroup<L> {
    /// Returns the group, which may still have processes after its leader has ended.
    pub fn handle(&self) -> &GroupHandle {
        &self.1
    }

    /// Kills the whole group, unless its leader has already been reaped.
    pub fn kill(&self) {
        if !self.0.is_reaped() {
            let _ = self.1.kill();
        }
    }
}

impl<L: GroupLeader> Drop for ProcessGroup<L> {
    fn drop(&mut self) {
        self.kill();
    }
}
