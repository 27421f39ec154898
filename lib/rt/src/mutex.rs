//! Locks mutexes without poisoning, so that they stay usable after a panic.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, even if another thread has panicked while it held the lock.
///
/// Use this function only for data that is still consistent after a panic, for example a map to
/// which each change is a single call of `insert` or `remove`.
pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
