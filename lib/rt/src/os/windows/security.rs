//! The access control list of private files and folders.

use std::os::windows::io::AsRawHandle as _;
use std::ptr::null_mut;
use std::{io, slice};

use windows_sys::Win32::Foundation::LocalFree;
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW, SDDL_REVISION_1,
};
use windows_sys::Win32::Security::{
    GetTokenInformation, PSECURITY_DESCRIPTOR, SECURITY_ATTRIBUTES, TOKEN_QUERY, TOKEN_USER,
    TokenUser,
};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

use super::{checked, owned, size, wide};

/// A security descriptor that admits only this process's user, the system and the administrators,
/// who can take over any file anyway. It inherits nothing from the folder around it.
pub(super) struct PrivateAccess(pub(super) PSECURITY_DESCRIPTOR);

impl PrivateAccess {
    pub(super) fn for_file() -> io::Result<Self> {
        Self::new("")
    }

    /// Returns a descriptor that new files and folders inherit.
    pub(super) fn for_folder() -> io::Result<Self> {
        Self::new("OICI")
    }

    fn new(inheritance: &str) -> io::Result<Self> {
        let entries = [&own_user()?, "SY", "BA"].map(|it| format!("(A;{inheritance};FA;;;{it})"));
        let text = wide(format!("D:P{}", entries.concat()))?;
        let mut descriptor = null_mut();
        // SAFETY: the text ends with a zero. The call allocates the descriptor, and `drop` frees it.
        checked(unsafe {
            ConvertStringSecurityDescriptorToSecurityDescriptorW(
                text.as_ptr(),
                SDDL_REVISION_1,
                &raw mut descriptor,
                null_mut(),
            )
        })?;
        Ok(Self(descriptor))
    }

    /// Returns the argument for calls that create an object. It is valid as long as `self` is.
    pub(super) fn attributes(&self) -> SECURITY_ATTRIBUTES {
        SECURITY_ATTRIBUTES {
            nLength: size::<SECURITY_ATTRIBUTES>(),
            lpSecurityDescriptor: self.0,
            bInheritHandle: 0,
        }
    }
}

impl Drop for PrivateAccess {
    fn drop(&mut self) {
        // SAFETY: the descriptor was allocated for this value, and is freed only here.
        unsafe { LocalFree(self.0) };
    }
}

/// Returns the id of the user as which this process runs, such as `S-1-5-18`.
fn own_user() -> io::Result<String> {
    // Room for the structure and the longest id, with the alignment of a pointer.
    type UserBuffer = [usize; 32];
    let mut user: UserBuffer = [0; _];
    let (mut token, mut length, mut text) = (null_mut(), 0, null_mut());
    // SAFETY: each call writes only to the variables that it is given, and within the given size.
    // After a success, `user` begins with a `TOKEN_USER` that points into `user`, and `text` is an
    // allocated string that ends with a zero. It is copied before it is freed.
    unsafe {
        checked(OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &raw mut token))?;
        let token = owned(token)?;
        checked(GetTokenInformation(
            token.as_raw_handle(),
            TokenUser,
            user.as_mut_ptr().cast(),
            size::<UserBuffer>(),
            &raw mut length,
        ))?;
        let id = (*user.as_ptr().cast::<TOKEN_USER>()).User.Sid;
        checked(ConvertSidToStringSidW(id, &raw mut text))?;
        let units = (0..).take_while(|at| *text.add(*at) != 0).count();
        let id = String::from_utf16_lossy(slice::from_raw_parts(text, units));
        LocalFree(text.cast());
        Ok(id)
    }
}
