//! Memory, files and processor time of this process, from `/proc` (proc(5)).

use std::fs;

/// The kernel reports processor time to programs in ticks of 1/100 s.
const TICKS_PER_SECOND: f64 = 100.0;

/// Reads the values and records them. Blocks the thread. `tasks` is the number of running tasks. If
/// a file in `/proc` cannot be read, its metrics do not change.
#[expect(clippy::cast_precision_loss, reason = "a gauge need not be exact past 2^53")]
pub(super) fn observe(tasks: usize) {
    metrics::gauge!("runtime.num_goroutines").set(tasks as f64);
    metrics::gauge!("runtime.malloc_count").set(rt::allocations::total() as f64);
    if let Ok(status) = fs::read_to_string("/proc/self/status") {
        let [resident, swapped, reserved] = ["VmRSS", "VmSwap", "VmSize"].map(|name| {
            let bytes = kib(&status, name).unwrap_or(0) * 1024;
            bytes as f64
        });
        metrics::gauge!("runtime.alloc_bytes").set(resident);
        metrics::gauge!("runtime.sys_bytes").set(resident + swapped);
        metrics::gauge!("process.resident_memory_bytes").set(resident);
        metrics::gauge!("process.virtual_memory_bytes").set(reserved);
    }
    if let Some(ticks) = fs::read_to_string("/proc/self/stat").ok().and_then(|stat| ticks(&stat)) {
        metrics::gauge!("process.cpu_seconds_total").set(ticks as f64 / TICKS_PER_SECOND);
    }
    if let Ok(files) = fs::read_dir("/proc/self/fd") {
        // Do not count the descriptor that is open only to read this directory.
        metrics::gauge!("process.open_fds").set(files.count().saturating_sub(1) as f64);
    }
    metrics::gauge!("process.max_fds").set(rt::open_files() as f64);
}

/// Finds a line like `name:  123 kB` and returns the number.
pub(crate) fn kib(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    line.trim().trim_end_matches(" kB").parse().ok()
}

/// Returns the processor time in `/proc/self/stat`, in ticks: fields 14 (user) and 15 (kernel).
fn ticks(stat: &str) -> Option<u64> {
    // The second field is the name of the program in parentheses. It may contain anything.
    let (_, after_name) = stat.rsplit_once(") ")?;
    let mut times = after_name.split(' ').skip(11).map(str::parse::<u64>);
    Some(times.next()?.ok()? + times.next()?.ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_found_in_the_kernels_texts() {
        assert_eq!(kib("Name:\tx\nVmRSSx:\t1 kB\nVmRSS:\t  2048 kB\n", "VmRSS"), Some(2_048));
        assert_eq!(kib("Name:\tx\n", "VmRSS"), None);
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194560 1 2 3 4 250 50 0 0 20 0 1 0 9 1 1";
        assert_eq!(ticks(stat), Some(300));
        assert_eq!(ticks("7 (a) S 1"), None);
    }
}
