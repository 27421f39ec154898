//! Files and folders. A mode without bits for the group and for others makes a file private. With
//! any other mode, a file inherits the permissions of its folder.

use std::ffi::OsString;
use std::fs::{self, File, FileTimes, Metadata, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Seek as _, SeekFrom, Write as _};
use std::os::windows::fs::{FileTimesExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::os::windows::io::{AsHandle as _, AsRawHandle as _};
use std::path::{Component, Path, Prefix};
use std::ptr::null_mut;
use std::time::{Duration, UNIX_EPOCH};

use windows_sys::Win32::Foundation::{
    ERROR_ACCESS_DENIED, ERROR_CRC, ERROR_DEVICE_HARDWARE_ERROR, ERROR_DISK_CORRUPT,
    ERROR_FILE_CORRUPT, ERROR_INVALID_FUNCTION, ERROR_INVALID_HANDLE, ERROR_IO_DEVICE,
    ERROR_NOT_SUPPORTED, ERROR_SHARING_VIOLATION, GENERIC_WRITE,
};
use windows_sys::Win32::Security::{
    DACL_SECURITY_INFORMATION, GetKernelObjectSecurity, SetFileSecurityW, SetKernelObjectSecurity,
};
use windows_sys::Win32::Storage::FileSystem::{
    CREATE_NEW, CreateDirectoryW, CreateFileW, FILE_ADD_FILE, FILE_ATTRIBUTE_NORMAL,
    FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_OPEN_REPARSE_POINT, FILE_SHARE_DELETE, FILE_SHARE_READ,
    FILE_SHARE_WRITE, FILE_TYPE_DISK, GetDiskFreeSpaceExW, GetFileType, ReOpenFile, WRITE_DAC,
};

use super::security::PrivateAccess;
use super::{checked, is_one_of, owned, size, unsupported, wide};
use crate::Clock;
use crate::os::{DiskSpace, FileAccess};

/// Stands for the standard input, which has no path.
pub const STDIN_PATH: &str = "<stdin>";
/// Stands for the standard output, which has no path.
pub const STDOUT_PATH: &str = "stdout";
/// Windows has no folder in memory.
pub const MEMORY_FOLDER: Option<&str> = None;

/// Lets others read, write and rename an open file, as the standard library does.
const SHARE_ALL: u32 = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
/// Number of times that a rename is repeated while another program has the file open.
const RENAME_RETRIES: u32 = 40;
/// Pause before each repetition. Windows does not report when the other program closes the file.
const RENAME_PAUSE: Duration = Duration::from_millis(50);

/// The length and the times of a file. A change of its permissions goes unnoticed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileStamp {
    length: u64,
    created: u64,
    written: u64,
}

impl FileStamp {
    /// Returns the stamp of the file with this metadata.
    pub fn of(file: &Metadata) -> Self {
        Self { length: file.len(), created: file.creation_time(), written: file.last_write_time() }
    }
}

fn is_private(mode: u32) -> bool {
    mode & 0o077 == 0
}

/// Returns a path in the form that may be longer than 260 characters.
fn long_path(path: &Path) -> io::Result<Vec<u16>> {
    let path = std::path::absolute(path)?;
    let mut long = OsString::new();
    let mut parts = path.components();
    match parts.next() {
        Some(Component::Prefix(start)) => match start.kind() {
            Prefix::Disk(_) => long.extend([r"\\?\".as_ref(), path.as_os_str()]),
            Prefix::UNC(server, share) => {
                long.extend([r"\\?\UNC\".as_ref(), server, r"\".as_ref(), share]);
                long.push(parts.as_path());
            }
            _ => long.push(&path),
        },
        _ => long.push(&path),
    }
    wide(long)
}

/// Creates a file for writing. A private file is private from its first moment.
pub fn create_new(path: &Path, mode: u32) -> io::Result<File> {
    if !is_private(mode) {
        return File::options().write(true).create_new(true).open(path);
    }
    let (path, access) = (long_path(path)?, PrivateAccess::for_file()?);
    // SAFETY: the path ends with a zero, `access` outlives the call, and the handle is new.
    let handle = unsafe {
        owned(CreateFileW(
            path.as_ptr(),
            GENERIC_WRITE | WRITE_DAC,
            SHARE_ALL,
            &access.attributes(),
            CREATE_NEW,
            FILE_ATTRIBUTE_NORMAL | FILE_FLAG_OPEN_REPARSE_POINT,
            null_mut(),
        ))
    };
    handle.map(File::from)
}

/// Creates a file with its final permissions, because [`set_mode`] does nothing.
pub fn create_draft(path: &Path, mode: u32) -> io::Result<File> {
    create_new(path, mode)
}

/// Opens a file, and creates it with this mode if it is missing.
pub fn open_or_create(options: &mut OpenOptions, path: &Path, mode: u32) -> io::Result<File> {
    match create_new(path, mode) {
        // Windows gives a new file the time of creation of one that had its name a moment ago. A
        // log file would then seem old right after its rotation.
        Ok(new) => {
            let now = UNIX_EPOCH + Clock::system().wall();
            let _ = new.set_times(FileTimes::new().set_created(now));
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists || path.exists() => {}
        Err(error) => return Err(error),
    }
    options.open(path)
}

/// Creates a private folder. Everything in it inherits its permissions.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    let (path, access) = (long_path(path)?, PrivateAccess::for_folder()?);
    // SAFETY: the path ends with a zero, and `access` outlives the call.
    checked(unsafe { CreateDirectoryW(path.as_ptr(), &access.attributes()) })
}

/// Creates a private folder if it is missing. Missing folders above it get the usual permissions,
/// because users keep other files there, as in `D:\java` above `D:\java\muster\data`.
pub fn create_private_folders(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    create_private_folder(path).or_else(|error| if path.is_dir() { Ok(()) } else { Err(error) })
}

/// Returns `None`, because each user has a private folder for temporary files.
pub fn private_folder_permissions() -> Option<Permissions> {
    None
}

/// Replaces the access control list of an existing file, or those of a folder and all that is in it.
pub fn make_private(path: &Path) -> io::Result<()> {
    let access = if fs::symlink_metadata(path)?.is_dir() {
        // Windows lets users open a file without any permission for its folder.
        fs::read_dir(path)?.try_for_each(|entry| make_private(&entry?.path()))?;
        PrivateAccess::for_folder()?
    } else {
        PrivateAccess::for_file()?
    };

    let path = long_path(path)?;
    // SAFETY: the path ends with a zero, and `access` outlives the call.
    checked(unsafe { SetFileSecurityW(path.as_ptr(), DACL_SECURITY_INFORMATION, access.0) })
}

/// Does nothing, because a file gets its permissions when it is created.
pub fn set_mode(_file: &File, _mode: u32) -> io::Result<()> {
    Ok(())
}

/// Fails, because owners have no numbers.
pub fn set_owner(_file: &File, _user: Option<u32>, _group: Option<u32>) -> io::Result<()> {
    Err(unsupported(super::machine::NO_ACCOUNT_IDS))
}

/// Copies the access control list. Does nothing on a file system without such lists.
pub fn copy_permissions(from: &File, to: &File) -> io::Result<()> {
    // Room for the longest list, which has 64 KiB, and the descriptor's header.
    type DescriptorBuffer = [u32; (64 << 10) / 4 + 16];
    let mut buffer: DescriptorBuffer = [0; _];
    let (descriptor, mut length) = (buffer.as_mut_ptr().cast(), 0);
    let part = DACL_SECURITY_INFORMATION;
    // SAFETY: both files are open. The first call writes no more than the given size, and the
    // second one runs only if it has written a descriptor.
    let copied = unsafe {
        let room = size::<DescriptorBuffer>();
        checked(GetKernelObjectSecurity(
            from.as_raw_handle(),
            part,
            descriptor,
            room,
            &raw mut length,
        ))
        .and_then(|()| checked(SetKernelObjectSecurity(to.as_raw_handle(), part, descriptor)))
    };
    unless(copied, &[ERROR_INVALID_FUNCTION, ERROR_NOT_SUPPORTED])
}

/// Takes the errors with these numbers for a success.
fn unless(result: io::Result<()>, harmless: &[u32]) -> io::Result<()> {
    result.or_else(|error| if is_one_of(&error, harmless) { Ok(()) } else { Err(error) })
}

/// Returns `None`, because files have neither modes nor numbered owners.
pub fn access_of(_file: &Metadata) -> Option<FileAccess> {
    None
}

fn open_folder_for_adding(folder: &Path) -> io::Result<File> {
    File::options().access_mode(FILE_ADD_FILE).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(folder)
}

/// Fails if this process cannot open the folder with the right to add files.
pub fn check_folder_is_writable(folder: &Path) -> io::Result<()> {
    open_folder_for_adding(folder).map(drop)
}

/// Locks the file `lock` in a folder, because the folder itself cannot be locked.
pub fn lock_folder(folder: &Path) -> io::Result<File> {
    let lock =
        File::options().write(true).create(true).truncate(false).open(folder.join("lock"))?;
    lock.try_lock()?;
    Ok(lock)
}

/// Renames a file or a folder. Waits up to two seconds for a program that has it open, because virus
/// scanners read each new file.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    for _ in 0..RENAME_RETRIES {
        match fs::rename(from, to) {
            Err(error) if is_one_of(&error, &[ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION]) => {
                std::thread::sleep(RENAME_PAUSE);
            }
            renamed => return renamed,
        }
    }
    fs::rename(from, to)
}

/// Syncs a folder. Does nothing if its file system cannot do that, like many on a network.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    let synced = open_folder_for_adding(folder)?.sync_all();
    let refusals =
        [ERROR_ACCESS_DENIED, ERROR_INVALID_FUNCTION, ERROR_INVALID_HANDLE, ERROR_NOT_SUPPORTED];
    unless(synced, &refusals)
}

/// Syncs a file. Only a writer may do that, so a reader's file is opened a second time.
pub fn sync_file(file: &File) -> io::Result<()> {
    match file.sync_all() {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            // SAFETY: the file is open, and the returned handle is new.
            let writer =
                unsafe { owned(ReOpenFile(file.as_raw_handle(), GENERIC_WRITE, SHARE_ALL, 0)) };
            File::from(writer?).sync_all()
        }
        synced => synced,
    }
}

/// Writes bytes at an offset, and moves the file's position.
pub fn write_all_at(mut file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    file.seek(SeekFrom::Start(offset))?;
    file.write_all(bytes)
}

/// Returns the position in a file on a disk. Windows would also report one for a pipe.
pub fn position(file: &mut File) -> io::Result<u64> {
    // SAFETY: the file is open.
    match unsafe { GetFileType(file.as_raw_handle()) } {
        FILE_TYPE_DISK => file.stream_position(),
        _ => Err(ErrorKind::NotSeekable.into()),
    }
}

/// Returns the standard input as a file, without a buffer.
pub fn stdin_file() -> io::Result<File> {
    io::stdin().as_handle().try_clone_to_owned().map(File::from)
}

/// Opens a file for reading, or the standard input if the path is [`STDIN_PATH`].
pub fn open_input(path: &Path) -> io::Result<File> {
    if path == Path::new(STDIN_PATH) { stdin_file() } else { File::open(path) }
}

/// Returns the size of the volume that contains an existing folder, within the user's quota.
pub fn disk_space(folder: &Path) -> io::Result<DiskSpace> {
    // The name of a share must end with a backslash.
    let folder = wide(std::path::absolute(folder)?.join(""))?;
    let (mut free, mut total) = (0, 0);
    // SAFETY: the path ends with a zero, and the call writes only the two numbers.
    checked(unsafe {
        GetDiskFreeSpaceExW(folder.as_ptr(), &raw mut free, &raw mut total, null_mut())
    })?;
    Ok(DiskSpace { total, free })
}

/// Returns whether an error means that the disk cannot read or write the data.
pub fn is_device_error(error: &io::Error) -> bool {
    is_one_of(error, &[ERROR_CRC, ERROR_IO_DEVICE, ERROR_DEVICE_HARDWARE_ERROR])
        || is_one_of(error, &[ERROR_FILE_CORRUPT, ERROR_DISK_CORRUPT])
}

/// Only checks that the file can be opened: this system cannot drop the pages of one file.
pub fn forget_cached(path: &Path) -> io::Result<()> {
    File::open(path).map(drop)
}

/// Fails: space is only reserved on Linux.
pub fn reserve_space(_path: &Path, _extra: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
