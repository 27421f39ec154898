//! Collects the panics of a simulation, so that its report can name them.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;
use std::time::Duration;

thread_local! {
    /// The first panic on this thread. It is stored here, because Tokio does not report panics of
    /// tasks.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

fn keep_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            PANIC.with_borrow_mut(|kept| {
                kept.get_or_insert_with(|| info.to_string());
            });
            if std::thread::current().name() != Some(SILENT) {
                before(info);
            }
        }));
    });
}

/// Name of the threads whose panics are not printed. These panics are only returned by [`take`].
const SILENT: &str = "simulation";

/// Runs a simulation on a new thread, whose panics are collected.
pub(crate) fn on_silent_thread<T: Send>(simulation: impl FnOnce() -> T + Send) -> T {
    keep_panics();
    // Code without optimizations needs a large stack for the start of an agent.
    let thread = std::thread::Builder::new().name(SILENT.to_owned()).stack_size(64 << 20);
    std::thread::scope(|scope| {
        let caught = || catch_unwind(AssertUnwindSafe(simulation)).map_err(|_| take());
        let joined = thread.spawn_scoped(scope, caught).expect("a thread").join();
        joined.expect("its panic is caught").unwrap_or_else(|panic| panic!("{panic:?}"))
    })
}

/// Returns the first panic on this thread since the last call.
pub(crate) fn take() -> Option<String> {
    PANIC.with_borrow_mut(Option::take).map(|panic| format!("panic: {panic}"))
}

/// Waits for a panic of any task. Looks for one after each `pause`.
pub(crate) async fn next(pause: Duration) -> String {
    loop {
        tokio::time::sleep(pause).await;
        if let Some(panic) = take() {
            return panic;
        }
    }
}
