//! Terminates the process immediately.

use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::Once;

/// Ends the process with one line on stderr and exit code 1, without cleaning up. Use this function
/// for storage errors, and for panics in the state machine, Raft or gossip. Continuing after them
/// could damage data.
///
/// `what` is the problem with its details, `place` is the file or component, and `remedy` is what
/// the operator can do.
///
/// In a simulation, where one process runs many nodes, this function panics instead.
pub fn fatal(what: &str, place: &str, remedy: &str) -> ! {
    #[cfg(not(feature = "sim"))]
    wait_if_ending();
    tracing::error!(error = %what, %place, %remedy, "fatal error: the process exits");
    #[cfg(feature = "sim")]
    panic!("fatal: {what}; in {place}; {remedy}");
    #[cfg(not(feature = "sim"))]
    {
        #[expect(clippy::print_stderr, reason = "the operator must see the reason")]
        {
            eprintln!("fatal: {what}; in {place}; {remedy}");
        }
        #[expect(clippy::exit, clippy::disallowed_methods, reason = "the only place that exits")]
        std::process::exit(1)
    }
}

/// Blocks the calling thread if another one is already ending the process. A disk that fails can
/// stop several threads at once, but only the first reason is reported.
#[cfg(not(feature = "sim"))]
fn wait_if_ending() {
    static ENDING: std::sync::OnceLock<std::thread::ThreadId> = std::sync::OnceLock::new();
    let this = std::thread::current().id();
    while *ENDING.get_or_init(|| this) != this {
        std::thread::park();
    }
}

/// Runs `work`. If `work` panics, ends the process with [`fatal`].
pub fn fatal_on_panic<T>(place: &str, work: impl FnOnce() -> T) -> T {
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(value) => value,
        Err(panic) => {
            fatal(&text(&*panic), place, "this is a defect: keep the data directory and report it")
        }
    }
}

thread_local! {
    /// True while [`panic_as_error`] runs on this thread. Meanwhile, the panic hook prints nothing,
    /// because the panic is returned as an error.
    static REPORTED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`. If `work` panics, returns the text of the panic as an error, and prints nothing.
///
/// This function is for libraries that panic on damaged input instead of rejecting it. Do not use
/// it to continue after a bug in our own code.
pub fn panic_as_error<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = take_hook();
        set_hook(Box::new(move |panic| {
            if !REPORTED.get() {
                before(panic);
            }
        }));
    });
    let outer = REPORTED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    REPORTED.set(outer);
    result.map_err(|panic| text(&*panic))
}

fn text(panic: &(dyn Any + Send)) -> String {
    panic
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned())
        .or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "panic".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_becomes_an_error_and_later_panics_are_printed() {
        let broken = panic_as_error(|| -> u8 { panic!("page {} makes no sense", 7) });
        assert_eq!(broken, Err("page 7 makes no sense".to_owned()));
        assert_eq!(panic_as_error(|| 3), Ok(3));
        assert!(!REPORTED.get());
    }
}
