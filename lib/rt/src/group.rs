//! Runs external programs in process groups, so that they can be killed with all their children.

use std::io;

use tokio::process::{Child, Command};

/// A program that leads a process group. Dropping this value kills the whole group, unless the
/// program has already ended.
#[derive(Debug)]
pub struct ProcessGroup(pub Child);

impl ProcessGroup {
    /// Starts the program. Consumes `command`, because it holds copies of the write ends of the
    /// output pipes. Reading the output only ends when all copies are closed.
    pub fn start(mut command: Command) -> io::Result<Self> {
        crate::with_given_open_files(command.as_std_mut());
        command.process_group(0).kill_on_drop(true).spawn().map(Self)
    }

    /// Kills the whole group, unless its leader has already been reaped.
    pub fn kill(&self) {
        let Some(leader) = self.0.id().and_then(|id| i32::try_from(id).ok()) else { return };
        #[expect(unsafe_code, reason = "the standard library kills processes, not groups")]
        // SAFETY: kill(2) takes two integers and touches no memory of this process. The group is
        // the one that was created for this program: `id` is `Some` only until the leader is
        // reaped, and until then the kernel does not reuse the id.
        unsafe {
            libc::kill(-leader, libc::SIGKILL);
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
    }
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use tokio::io::{AsyncBufReadExt as _, BufReader};

    use super::*;

    /// Whether a process is gone, or is a zombie that init has not reaped yet.
    fn has_ended(process: &str) -> bool {
        let stat = std::fs::read_to_string(format!("/proc/{process}/stat"));
        stat.map_or(true, |stat| stat.contains(") Z "))
    }

    #[tokio::test]
    async fn dropping_a_group_kills_the_children_of_its_leader() {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "sleep 1000 & echo $!; wait"]).stdout(Stdio::piped());
        let mut group = ProcessGroup::start(command).expect("started");
        let mut lines = BufReader::new(group.0.stdout.take().expect("piped")).lines();
        let child = lines.next_line().await.expect("readable").expect("the number of the child");
        assert!(!has_ended(&child));
        drop(group);
        while !has_ended(&child) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    }
}
