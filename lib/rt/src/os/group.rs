//! Runs external programs in process groups, so that they can be killed with all their children.

use std::io;

use tokio::process::{Child, Command};

use super::GroupHandle;

/// A program that leads a process group. Dropping this value kills the whole group, unless the
/// program has already ended.
#[derive(Debug)]
pub struct ProcessGroup(pub Child, GroupHandle);

impl ProcessGroup {
    /// Starts the program. Consumes `command`, because it holds copies of the write ends of the
    /// output pipes. Reading the output only ends when all copies are closed.
    pub fn start(mut command: Command) -> io::Result<Self> {
        let (leader, group) = GroupHandle::spawn(&mut command)?;
        Ok(Self(leader, group))
    }

    /// Returns the group, which may still have processes after its leader has ended.
    pub fn handle(&self) -> &GroupHandle {
        &self.1
    }

    /// Kills the whole group, unless its leader has already been reaped. After that, Unix may give
    /// the group's id to another process.
    pub fn kill(&self) {
        if self.0.id().is_some() {
            let _ = self.1.kill();
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
    }
}
