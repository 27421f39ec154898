//! Everything that differs between operating systems. No other module calls the interface of one
//! system; `tests/tidy/systems.rs` checks this.
//!
//! The folders `unix` (Linux and macOS) and `windows` have the same modules with the same items.
//! The comments in `unix` say what an item does, and those in `windows` say how it differs there.
//!
//! | module | what |
//! |---|---|
//! | `files` | private files, syncs and renames, free space |
//! | `process`, `open_files` | shells, process groups, pipes, and the limit of open files |
//! | `job` | the program of a command in the foreground, with all its descendants and the terminal |
//! | `signals`, `service` | signals and Ctrl-C; systemd and the services of Windows |
//! | `sockets`, `datagram` | options of TCP and UDP sockets |
//! | `refusal` | whether a closed port or a firewall has refused a connection |
//! | `local_sockets` | Unix sockets, syslog, and the socket of Docker |
//! | `machine` | facts about the machine and about this process |
//! | `terminal` | passwords and single keys |
//!
//! The modules `captured`, `deadline`, `group`, `names` and `types` are for all systems. Linux alone has `vfork`,
//! which starts the programs of `captured` at a lower cost.

mod captured;
mod deadline;
mod group;
mod names;
mod types;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io;
use std::path::Path;

pub use self::captured::{CapturedGroup, CapturedLeader, ProgramLaunch};
pub use self::deadline::{DeadlineAction, DeadlineTimer, JobDeadline, sleep_until_boot_time};
pub use self::group::{GroupLeader, ProcessGroup};
pub use self::names::{is_literal_name, is_literal_path};
pub use self::system::datagram::{DatagramAddresses, DatagramBuffers, DatagramSocket};
pub use self::system::files::{
    FileStamp, MEMORY_FOLDER, STDIN_PATH, STDOUT_PATH, access_of, check_folder_is_writable,
    copy_permissions, create_draft, create_new, create_private_folder, create_private_folders,
    disk_space, forget_cached, is_device_error, lock_folder, make_private, open_input,
    open_or_create, position, private_folder_permissions, rename, reserve_space, set_mode,
    set_owner, stdin_file, sync_file, sync_folder, write_all_at,
};
pub use self::system::job::{JobHandle, PreparedJob, job_command, suspend_process};
pub use self::system::local_sockets::{
    DOCKER_SCHEME, DOCKER_SOCKET, SYSLOG_SOCKETS, SyslogSocket, UnixDatagram, UnixListener,
    UnixStream, check_unix_sockets, connect_docker, connect_unix_datagram, listen_unix,
};
pub use self::system::machine::{
    HOME_VARIABLE, HOSTS_FILE, InterfaceTable, RESOLVER_SOURCE, account_id, boot_time, host_name,
    machine_description, own_account, process_usage, thread_times,
};
pub use self::system::open_files::{open_file_usage, open_files, raise_open_files};
pub use self::system::process::{
    DEFAULT_EDITOR, GroupHandle, OutputPipe, SCRIPT_SUFFIX, USES_SYSTEM_ALLOCATOR, ask_to_end,
    command, editor_command, ending_signal, output_text, raise_thread_priority, replace_process,
    run_main, shell_words, user_shell_words,
};
pub(crate) use self::system::refusal::connect_for_probe;
pub use self::system::service::{SystemService, notify_systemd, service_state};
pub use self::system::signals::SignalListener;
pub use self::system::sockets::{answer_or_refusal, bind_tcp, bind_udp};
pub(crate) use self::system::sockets::{
    ask_for_arrival_times, bind_tcp_ipv6_only, set_keepalive, try_receive,
};
pub use self::system::terminal::{RawTerminal, can_draw, open_keyboard, read_hidden_line};
pub use self::types::{
    AccountKind, DiskSpace, FileAccess, JobEvent, MachineDescription, MachineMemory, ProcessUsage,
    ServiceState, Signal, SuspendCause, ThreadTimes,
};
#[cfg(unix)]
use self::unix as system;
#[cfg(windows)]
use self::windows as system;

/// The mode of a file that only its owner may read and write.
pub const PRIVATE: u32 = 0o600;

/// Renames a file or a folder, and syncs the folder around it, so that the new name survives a
/// power failure.
pub fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    rename(from, to)?;
    sync_folder(folder_of(to))
}

/// Returns the folder that contains a file. For a bare name, that is the current folder.
pub fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests;
