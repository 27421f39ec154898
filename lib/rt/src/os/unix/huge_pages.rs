//! Gives programs the setting for transparent huge pages with which this process was started. The
//! allocator turns them off, and children would inherit that. Only Linux has this setting.

use std::process::Command;

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "the setting must be read before the allocator starts")]
mod linux {
    use std::os::unix::process::CommandExt as _;
    use std::process::Command;
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicBool, Ordering};

    use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

    static WERE_ALLOWED: AtomicBool = AtomicBool::new(false);

    /// The number of [`GivenHugePages`] for which the setting of this process is changed.
    static LENT: Mutex<usize> = Mutex::new(0);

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

    /// Gives this process the original setting while a child shares its memory, to which the setting belongs.
    /// That lasts for a fraction of a millisecond, in which our own threads rarely need a new page.
    pub(in crate::os) struct GivenHugePages(());

    impl GivenHugePages {
        /// Returns `None` if this process still has the original setting.
        pub(in crate::os) fn lend() -> Option<Self> {
            let mut lent = crate::lock(&LENT);
            if *lent == 0 {
                let is_changed = WERE_ALLOWED.load(Ordering::Relaxed)
                    && transparent_huge_pages_are_disabled() == Ok(true);
                is_changed.then(|| disable_transparent_huge_pages(false))?.ok()?;
            }

            *lent += 1;
            Some(Self(()))
        }
    }

    impl Drop for GivenHugePages {
        fn drop(&mut self) {
            let mut lent = crate::lock(&LENT);
            *lent -= 1;
            if *lent == 0 {
                // This process also works with huge pages.
                let _ = disable_transparent_huge_pages(true);
            }
        }
    }
}

#[cfg(target_os = "linux")]
pub(super) use linux::GivenHugePages;

#[cfg(target_os = "linux")]
pub(super) fn with_given_huge_pages(command: &mut Command) {
    linux::restore(command);
}

#[cfg(not(target_os = "linux"))]
pub(super) fn with_given_huge_pages(_command: &mut Command) {}
