//! Facts about the machine and about this process. Functions that are not async block the thread.

use std::io;
use std::num::NonZero;
use std::time::Duration;

use ipconfig::{Adapter, IfType, OperStatus};
use windows_sys::Win32::Foundation::FILETIME;
use windows_sys::Win32::System::ProcessStatus::{K32GetProcessMemoryInfo, PROCESS_MEMORY_COUNTERS};
use windows_sys::Win32::System::SystemInformation::{
    ComputerNamePhysicalDnsHostname, GetComputerNameExW, GetTickCount64, GlobalMemoryStatusEx,
    MEMORYSTATUSEX,
};
use windows_sys::Win32::System::Threading::{
    GetCurrentProcess, GetProcessHandleCount, GetProcessTimes,
};

use super::{size, unsupported};
use crate::os::{AccountKind, MachineDescription, MachineMemory, ProcessUsage, ThreadTimes};

/// The environment variable with the user's home folder.
pub const HOME_VARIABLE: &str = "USERPROFILE";
/// Names the origin of the system's DNS servers in messages.
pub const RESOLVER_SOURCE: &str = "the network configuration";
/// The file with the names that the machine resolves without DNS, in the usual folder of Windows.
pub const HOSTS_FILE: &str = r"C:\Windows\System32\drivers\etc\hosts";

pub(super) const NO_ACCOUNT_IDS: &str =
    "the owner of a file cannot be set on Windows; give its folder the permissions instead";

/// Flags of network interfaces, with the numbers of Linux (netdevice(7)).
const UP: u32 = 0x1;
const BROADCAST: u32 = 0x2;
const LOOPBACK: u32 = 0x8;
const POINT_TO_POINT: u32 = 0x10;
const MULTICAST: u32 = 0x1000;

/// Advances in steps of about 16 ms.
pub fn boot_time() -> Duration {
    // SAFETY: the call takes no arguments.
    Duration::from_millis(unsafe { GetTickCount64() })
}

/// Returns the name of this machine, without its domain.
pub fn host_name() -> String {
    let mut name = [0; 256];
    let mut length = name.len() as u32;
    // SAFETY: the call writes no more than `length` characters.
    let found = unsafe {
        GetComputerNameExW(ComputerNamePhysicalDnsHostname, name.as_mut_ptr(), &raw mut length)
    };
    String::from_utf16_lossy(name.get(..length as usize).filter(|_| found != 0).unwrap_or_default())
}

/// Returns `None`, because accounts have no numbers.
pub fn own_account(_kind: AccountKind) -> Option<u32> {
    None
}

/// Fails, because accounts have no numbers.
pub fn account_id(_kind: AccountKind, _name: &str) -> io::Result<Option<u32>> {
    Err(unsupported(NO_ACCOUNT_IDS))
}

/// Reads the facts about the machine, except the release of the kernel.
#[expect(clippy::disallowed_methods, reason = "the environment names the processor")]
pub fn machine_description() -> MachineDescription {
    let mut memory = MEMORYSTATUSEX { dwLength: size::<MEMORYSTATUSEX>(), ..Default::default() };
    // SAFETY: `memory` states its own size, and stays zero after a failure.
    let uptime_ms = unsafe {
        GlobalMemoryStatusEx(&raw mut memory);
        GetTickCount64()
    };
    let (total, free) = (memory.ullTotalPhys, memory.ullAvailPhys);
    let model = std::env::var("PROCESSOR_IDENTIFIER").unwrap_or_default();
    MachineDescription {
        memory: MachineMemory { total, available: free, free, ..MachineMemory::default() },
        processors: vec![model; std::thread::available_parallelism().map_or(0, NonZero::get)],
        uptime_s: uptime_ms / 1_000,
        kernel: String::new(),
    }
}

/// Reads how much memory, time and handles this process uses.
pub fn process_usage() -> ProcessUsage {
    let mut memory = PROCESS_MEMORY_COUNTERS::default();
    let [mut start, mut end, mut kernel, mut user] = [FILETIME::default(); 4];
    let mut handles = 0;
    // SAFETY: the handle of the current process is always valid, and each call writes only to the
    // variables that it is given.
    let [has_memory, has_times, has_handles] = unsafe {
        let own = GetCurrentProcess();
        [
            K32GetProcessMemoryInfo(own, &raw mut memory, size::<PROCESS_MEMORY_COUNTERS>()),
            GetProcessTimes(own, &raw mut start, &raw mut end, &raw mut kernel, &raw mut user),
            GetProcessHandleCount(own, &raw mut handles),
        ]
    }
    .map(|result| result != 0);
    ProcessUsage {
        anonymous: None,
        resident: has_memory.then_some(memory.WorkingSetSize as u64),
        swapped: None,
        reserved: has_memory.then_some(memory.PagefileUsage as u64),
        processor_time: has_times.then(|| duration(kernel) + duration(user)),
        open_files: has_handles.then_some(handles.into()),
    }
}

/// Converts a time in units of 100 ns.
fn duration(time: FILETIME) -> Duration {
    let units = u64::from(time.dwHighDateTime) << 32 | u64::from(time.dwLowDateTime);
    Duration::from_micros(units / 10)
}

/// Returns no threads.
pub fn thread_times() -> ThreadTimes {
    ThreadTimes::new()
}

fn is_up(adapter: &Adapter) -> bool {
    adapter.oper_status() == OperStatus::IfOperStatusUp
}

/// The network adapters, by the names that users see, such as `Ethernet`.
#[derive(Debug)]
pub struct InterfaceTable(Vec<Adapter>);

impl InterfaceTable {
    /// Reads the adapters from the system.
    pub fn read() -> Self {
        Self(ipconfig::get_adapters().unwrap_or_default())
    }

    /// Returns whether this adapter has the lowest metric of those with a gateway.
    pub fn is_default(&self, name: &str) -> bool {
        let routed = self.0.iter().filter(|it| is_up(it) && !it.gateways().is_empty());
        routed.min_by_key(|it| it.ipv4_metric()).is_some_and(|it| it.friendly_name() == name)
    }

    /// Returns the flags that Linux would give an interface of this type and state.
    pub fn flags(&self, name: &str) -> Option<u32> {
        let adapter = self.0.iter().find(|it| it.friendly_name() == name)?;
        let kind = match adapter.if_type() {
            IfType::SoftwareLoopback => LOOPBACK,
            IfType::Ppp | IfType::Tunnel => POINT_TO_POINT | MULTICAST,
            _ => BROADCAST | MULTICAST,
        };
        Some(if is_up(adapter) { kind | UP } else { kind })
    }
}
