//! Facts about the machine and about this process. Most come from `/proc` (proc(5)), which macOS
//! does not have; they are then missing. Functions that are not async block the thread.

use std::time::Duration;
use std::{fs, io};

use nix::unistd::{Group, User};

use crate::os::{AccountKind, MachineDescription, MachineMemory, ProcessUsage, ThreadTimes};

/// The environment variable with the user's home folder.
pub const HOME_VARIABLE: &str = "HOME";
/// Names the origin of the system's DNS servers in messages.
pub const RESOLVER_SOURCE: &str = "/etc/resolv.conf";
/// The file with the names that the machine resolves without DNS.
pub const HOSTS_FILE: &str = "/etc/hosts";

/// The kernel reports processor time to programs in ticks of this many milliseconds.
const TICK_MS: u64 = 10;

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Returns the time since the start of the machine. All processes share this clock. It never goes back, and
/// it includes the time in which the machine was suspended.
pub fn boot_time() -> Duration {
    #[cfg(target_os = "linux")]
    const CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;
    // On macOS, this clock runs on during sleep; see clock_gettime(3).
    #[cfg(not(target_os = "linux"))]
    const CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;

    // SAFETY: zeros are a valid `timespec`, and the call only writes to it.
    #[expect(unsafe_code, reason = "the standard library does not show the value of a clock")]
    let (result, time) = unsafe {
        let mut time: libc::timespec = std::mem::zeroed();
        (libc::clock_gettime(CLOCK, &raw mut time), time)
    };
    assert_eq!(result, 0, "every supported system has this clock");
    Duration::from_secs(time.tv_sec as u64) + Duration::from_nanos(time.tv_nsec as u64)
}

/// Returns the name of this machine.
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns the id of the user or the group as which this process runs, if the system has such ids.
pub fn own_account(kind: AccountKind) -> Option<u32> {
    Some(match kind {
        AccountKind::User => rustix::process::geteuid().as_raw(),
        AccountKind::Group => rustix::process::getegid().as_raw(),
    })
}

/// Returns the id of a user or group that is given by name or number, or `None` if there is no such
/// name. Fails if the system has no such ids.
pub fn account_id(kind: AccountKind, name: &str) -> io::Result<Option<u32>> {
    if let Ok(id) = name.parse() {
        return Ok(Some(id));
    }

    // C libraries report a missing name or table with various errors; see getpwnam(3).
    Ok(match kind {
        AccountKind::User => User::from_name(name).ok().flatten().map(|user| user.uid.as_raw()),
        AccountKind::Group => Group::from_name(name).ok().flatten().map(|group| group.gid.as_raw()),
    })
}

/// Reads the facts about the machine.
pub fn machine_description() -> MachineDescription {
    let (memory, processors) = (read("/proc/meminfo"), read("/proc/cpuinfo"));
    let [total, available, free, buffers, cached] =
        ["MemTotal", "MemAvailable", "MemFree", "Buffers", "Cached"]
            .map(|name| bytes(&memory, name).unwrap_or(0));
    let models = processors.lines().filter_map(|line| line.strip_prefix("model name"));
    let uptime = read("/proc/uptime");
    MachineDescription {
        memory: MachineMemory { total, available, free, buffers, cached },
        processors: models.map(|it| it.trim_start_matches([' ', '\t', ':']).to_owned()).collect(),
        uptime_s: uptime.split('.').next().and_then(|text| text.parse().ok()).unwrap_or(0),
        kernel: rustix::system::uname().release().to_string_lossy().into_owned(),
    }
}

/// Reads how much memory, time and files this process uses.
pub fn process_usage() -> ProcessUsage {
    let status = read("/proc/self/status");
    let ticks = ticks(&read("/proc/self/stat"));
    let files = fs::read_dir("/proc/self/fd").ok();
    ProcessUsage {
        resident: bytes(&status, "VmRSS"),
        anonymous: bytes(&status, "RssAnon"),
        swapped: bytes(&status, "VmSwap"),
        reserved: bytes(&status, "VmSize"),
        processor_time: ticks.map(|ticks| Duration::from_millis(ticks * TICK_MS)),
        // Do not count the descriptor that is open only to read this directory.
        open_files: files.map(|files| files.count().saturating_sub(1) as u64),
    }
}

/// Reads the processor times of all threads. Threads that end meanwhile are left out.
pub fn thread_times() -> ThreadTimes {
    let thread = |entry: fs::DirEntry| {
        let text = |name| fs::read_to_string(entry.path().join(name)).ok();
        let time = text("schedstat")?.split(' ').next()?.parse().ok()?;
        let id = entry.file_name().to_string_lossy().into_owned();
        Some((id, (text("comm")?.trim_end().to_owned(), Duration::from_nanos(time))))
    };
    fs::read_dir("/proc/self/task").into_iter().flatten().flatten().filter_map(thread).collect()
}

/// Finds a line like `name:  123 kB`, and returns the number of bytes.
fn bytes(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    line.trim().trim_end_matches(" kB").parse::<u64>().ok()?.checked_mul(1_024)
}

/// Returns the processor time in `/proc/self/stat`, in ticks: fields 14 (user) and 15 (kernel).
fn ticks(stat: &str) -> Option<u64> {
    // The second field is the name of the program in parentheses. It may contain anything.
    let (_, after_name) = stat.rsplit_once(") ")?;
    let mut times = after_name.split(' ').skip(11).map(str::parse::<u64>);
    Some(times.next()?.ok()? + times.next()?.ok()?)
}

/// The properties of the network interfaces, other than their addresses.
#[derive(Debug)]
pub struct InterfaceTable {
    default: Option<String>,
}

impl InterfaceTable {
    /// Reads the properties from the system.
    pub fn read() -> Self {
        Self { default: default_route(&read("/proc/net/route"), &read("/proc/net/ipv6_route")) }
    }

    /// Returns whether the default route uses this interface.
    pub fn is_default(&self, name: &str) -> bool {
        self.default.as_deref() == Some(name)
    }

    /// Returns the flags of an interface, with the numbers of Linux (netdevice(7)).
    #[cfg(target_os = "linux")]
    pub fn flags(&self, name: &str) -> Option<u32> {
        let flags = read(&format!("/sys/class/net/{name}/flags"));
        u32::from_str_radix(flags.trim().strip_prefix("0x")?, 16).ok()
    }

    /// Returns the flags of an interface, with the numbers of Linux (netdevice(7)).
    #[cfg(not(target_os = "linux"))]
    pub fn flags(&self, name: &str) -> Option<u32> {
        /// The flags for up, broadcast, loopback and point-to-point, which are the same on Linux.
        const COMMON: u32 = 0x1b;
        const MULTICAST: u32 = 0x1000;
        let found = nix::ifaddrs::getifaddrs().ok()?.find(|it| it.interface_name == name)?;
        let flags = found.flags.bits();
        let multicast = if flags & libc::IFF_MULTICAST == 0 { 0 } else { MULTICAST };
        Some(flags.cast_unsigned() & COMMON | multicast)
    }
}

/// Returns the interface of the default route. IPv4 routes take precedence over IPv6 routes. Among
/// routes of the same IP version, the one with the lowest metric is used.
fn default_route(v4: &str, v6: &str) -> Option<String> {
    let v4 = v4.lines().skip(1).filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [name, "00000000", _, _, _, _, metric, "00000000", ..] = fields[..] else {
            return None;
        };
        Some((metric.parse::<u32>().ok()?, name))
    });
    let v6 = v6.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [to, "00", _, _, _, metric, _, _, _, name] = fields[..] else { return None };
        let any = to.bytes().all(|digit| digit == b'0') && name != "lo";
        any.then_some((u32::from_str_radix(metric, 16).ok()?, name))
    });
    v4.min().or_else(|| v6.min()).map(|(_, name)| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_route_is_the_one_of_the_lowest_metric() {
        let v4 = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\n\
                  wlan0 00000000 0100A8C0 0003 0 0 600 00000000 0 0 0\n\
                  eth0 00000000 010200C0 0003 0 0 100 00000000 0 0 0\n\
                  br0 000200C0 00000000 0001 0 0 0 00FFFFFF 0 0 0\n";
        let zeros = "0".repeat(32);
        let v6 = format!(
            "{zeros} 00 {zeros} 00 {zeros} ffffffff 1 0 200200 lo\n\
             {zeros} 00 {zeros} 00 fe80{} 400 2 0 3 eth6\n",
            "0".repeat(28)
        );
        assert_eq!(default_route(v4, &v6).as_deref(), Some("eth0"));
        assert_eq!(default_route("", &v6).as_deref(), Some("eth6"));
        assert_eq!(default_route("", ""), None);
    }

    #[test]
    fn values_are_found_in_the_kernels_texts() {
        assert_eq!(bytes("Name:\tx\nVmRSSx:\t1 kB\nVmRSS:\t  2048 kB\n", "VmRSS"), Some(2 << 20));
        assert_eq!(bytes("Name:\tx\n", "VmRSS"), None);
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194560 1 2 3 4 250 50 0 0 20 0 1 0 9 1 1";
        assert_eq!(ticks(stat), Some(300));
        assert_eq!(ticks("7 (a) S 1"), None);
    }
}
