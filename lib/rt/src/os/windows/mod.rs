//! Windows 10 and later. The module `unix` says what each item does.
#![expect(unsafe_code, reason = "the interface of Windows is one for C")]

pub(super) mod datagram;
pub(super) mod files;
pub(super) mod job;
pub(super) mod local_sockets;
pub(super) mod machine;
pub(super) mod open_files;
pub(super) mod process;
pub(super) mod refusal;
mod security;
pub(super) mod service;
pub(super) mod signals;
pub(super) mod sockets;
pub(super) mod terminal;

use std::ffi::OsStr;
use std::io;
use std::os::windows::ffi::OsStrExt as _;
use std::os::windows::io::{FromRawHandle as _, OwnedHandle};

use windows_sys::Win32::Foundation::{HANDLE, INVALID_HANDLE_VALUE};
use windows_sys::core::BOOL;

/// Converts the result of a call that returns zero after a failure.
fn checked(result: BOOL) -> io::Result<()> {
    if result == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Converts the result of a call that returns a new handle.
///
/// # Safety
/// Nothing else may close the handle.
unsafe fn owned(handle: HANDLE) -> io::Result<OwnedHandle> {
    if handle.is_null() || handle == INVALID_HANDLE_VALUE {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the handle is open, and the caller gives it away.
    Ok(unsafe { OwnedHandle::from_raw_handle(handle) })
}

/// Returns a text in UTF-16, with a zero at its end.
fn wide(text: impl AsRef<OsStr>) -> io::Result<Vec<u16>> {
    let mut units: Vec<u16> = text.as_ref().encode_wide().collect();
    if units.contains(&0) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "it contains a zero byte"));
    }
    units.push(0);
    Ok(units)
}

/// Returns the size of a structure, as the calls of Windows take it.
const fn size<T>() -> u32 {
    size_of::<T>() as u32
}

/// Returns whether an error has one of these numbers.
fn is_one_of(error: &io::Error, numbers: &[u32]) -> bool {
    error.raw_os_error().is_some_and(|number| numbers.contains(&number.cast_unsigned()))
}

fn unsupported(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, why)
}
