//! Gives programs the setting for transparent huge pages with which this process was started. The
//! allocator turns them off, and children would inherit that. Only Linux has this setting.

use std::process::Command;

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "the setting must be read before the allocator starts")]
mod linux {
    use std::os::unix::process::CommandExt as _;
    use std::process::Command;
    use std::sync::atomic::{AtomicBool, Ordering};

    use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

    static WERE_ALLOWED: AtomicBool = AtomicBool::new(false);

    // The loader calls these functions in the order of their numbers, and those of libraries have one
    // above 100.
    #[used]
    #[unsafe(link_section = ".init_array.00099")]
    static AT_START: extern "C" fn() = note_setting;

    extern "C" fn note_setting() {
        WERE_ALLOWED.store(transparent_huge_pages_are_disabled() == Ok(false), Ordering::Relaxed);
    }

    pub(super) fn restore(command: &mut Command) {
        if !WERE_ALLOWED.load(Ordering::Relaxed) {
            return;
        }

        // SAFETY: the hook runs between fork and exec. It makes one system call, allocates no memory
        // and takes no lock.
        unsafe {
            command.pre_exec(|| {
                // The program also works without huge pages.
                let _ = disable_transparent_huge_pages(false);
                Ok(())
            });
        }
    }
}

#[cfg(target_os = "linux")]
pub(super) fn with_given_huge_pages(command: &mut Command) {
    linux::restore(command);
}

#[cfg(not(target_os = "linux"))]
pub(super) fn with_given_huge_pages(_command: &mut Command) {}
