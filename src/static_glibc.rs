//! Name lookups of a program that contains glibc (`-C target-feature=+crt-static`).
#![expect(unsafe_code, reason = "the standard library cannot choose the sources of names")]

use std::ffi::{CStr, c_char, c_int};

unsafe extern "C" {
    /// Sets where glibc looks up the names of a database such as `hosts`. This has priority over
    /// the line for the database in `/etc/nsswitch.conf`.
    fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
}

/// Looks up hosts only in `/etc/hosts` and over DNS, and accounts only in their files.
///
/// `/etc/nsswitch.conf` often names more sources, such as `myhostname` and `resolve` of systemd.
/// glibc loads them from the system's libraries. If those belong to another version of glibc than the
/// one in this program, the process crashes.
pub(crate) fn use_own_sources() {
    const SOURCES: [(&CStr, &CStr); 3] =
        [(c"hosts", c"files dns"), (c"passwd", c"files"), (c"group", c"files")];
    for (database, sources) in SOURCES {
        // Ignore the result. The call fails only for an unknown database.
        // SAFETY: both arguments are constant strings that end with a zero byte. No other thread runs
        // yet.
        let _ = unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
    }
}
