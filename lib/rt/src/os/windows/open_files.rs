//! The limit of open files, which Windows does not have.

/// Returns [`open_files`].
pub fn raise_open_files() -> usize {
    open_files()
}

/// Returns about a million, as on a Unix without a limit.
pub fn open_files() -> usize {
    1 << 20
}

/// Returns `None`, because there is no limit to compare with.
pub fn open_file_usage() -> Option<(u64, u64)> {
    None
}
