//! The files that a server keeps for undo: undo files, and the default snapshots. The replicated part is in
//! the crate `state`, and the requests are in `endpoint::family::undo`.
//!
//! Every server writes its own files, so that they outlast the loss of any other server. Both kinds are
//! archives like those of `/v1/snapshot`.
//!
//! | module | purpose |
//! |---|---|
//! | `folder` | the names and places of the files |
//! | `retention` | which files to delete (no I/O) |
//! | `copier` | gets missing undo files from other servers |
//! | `keeper` | the task that writes and deletes files |

mod copier;
mod folder;
mod keeper;
mod retention;

pub(crate) use self::folder::UndoFolder;
pub(crate) use self::keeper::run as keep_files;
pub(crate) use self::retention::FileKind;
