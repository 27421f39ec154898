//! Memory, files and processor time of this process.

/// Reads the values and records them. Blocks the thread. `tasks` is the number of running tasks. If
/// the system does not report a value, its metrics do not change.
#[expect(clippy::cast_precision_loss, reason = "a gauge need not be exact past 2^53")]
pub(super) fn observe(tasks: usize) {
    metrics::gauge!("runtime.num_goroutines").set(tasks as f64);
    metrics::gauge!("runtime.malloc_count").set(rt::allocations::total() as f64);
    metrics::gauge!("muster.heap_bytes").set(rt::allocations::live_bytes() as f64);
    let usage = rt::os::process_usage();
    if let Some(resident) = usage.resident {
        let [resident, swapped, reserved] =
            [Some(resident), usage.swapped, usage.reserved].map(|bytes| bytes.unwrap_or(0) as f64);
        metrics::gauge!("runtime.alloc_bytes").set(resident);
        metrics::gauge!("runtime.sys_bytes").set(resident + swapped);
        metrics::gauge!("process.resident_memory_bytes").set(resident);
        metrics::gauge!("process.virtual_memory_bytes").set(reserved);
    }
    if let Some((resident, anonymous)) = usage.resident.zip(usage.anonymous) {
        let unused = anonymous.saturating_sub(rt::allocations::live_bytes() as u64);
        metrics::gauge!("muster.memory_bytes", "holder" => "allocator").set(unused as f64);
        let program = resident.saturating_sub(anonymous);
        metrics::gauge!("muster.memory_bytes", "holder" => "program").set(program as f64);
    }
    if let Some(time) = usage.processor_time {
        metrics::gauge!("process.cpu_seconds_total").set(time.as_millis() as f64 / 1_000.0);
    }
    if let Some(files) = usage.open_files {
        metrics::gauge!("process.open_fds").set(files as f64);
    }
    metrics::gauge!("process.max_fds").set(rt::open_files() as f64);
}
