//! The clock of all tasks that do I/O.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

/// The source of time for drivers, which are the tasks that do I/O. Monotonic time comes from
/// tokio, so that tests can pause it. Wall-clock time comes from the operating system, unless a
/// test sets it.
#[derive(Debug, Clone, Default)]
pub struct Clock {
    fixed_wall_ms: Option<Arc<AtomicU64>>,
}

impl Clock {
    /// Creates a clock that uses the time of the operating system.
    pub fn system() -> Self {
        Self::default()
    }

    /// Creates a clock that reads its wall time in milliseconds from `ms`, for simulations.
    pub fn with_wall(ms: Arc<AtomicU64>) -> Self {
        Self { fixed_wall_ms: Some(ms) }
    }

    /// Returns monotonic time. This time may stand still while the machine is suspended.
    pub fn now(&self) -> Instant {
        #[cfg(feature = "sim")]
        return crate::host::now();
        #[cfg(not(feature = "sim"))]
        Instant::now()
    }

    /// Sleeps until [`Clock::now`] reaches `deadline`, which must come from the same clock.
    pub fn sleep_until(&self, deadline: Instant) -> tokio::time::Sleep {
        #[cfg(feature = "sim")]
        let deadline = crate::host::real_at(deadline);
        tokio::time::sleep_until(deadline)
    }

    /// Returns Unix time in milliseconds. Use this time for display, file names and generation
    /// numbers, but never for decisions that must be the same on all replicas.
    pub fn wall_ms(&self) -> u64 {
        crate::millis(self.wall())
    }

    /// Returns Unix time with nanosecond precision, for comparison with timestamps from the kernel.
    pub fn wall(&self) -> Duration {
        if let Some(ms) = &self.fixed_wall_ms {
            return Duration::from_millis(ms.load(Ordering::Relaxed));
        }
        #[cfg(feature = "sim")]
        if let Some(wall) = crate::host::SimHost::current().and_then(|host| host.wall()) {
            return wall;
        }
        #[expect(clippy::disallowed_methods, reason = "the only place that reads the wall clock")]
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        since.unwrap_or(Duration::ZERO)
    }
}

/// Converts a duration to whole milliseconds, at most [`u64::MAX`].
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
