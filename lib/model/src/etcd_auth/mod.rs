//! etcd's users and roles. They apply only to etcd's clients, and only restrict what the ACL token
//! of a request allows.
//!
//! | module | contents |
//! |---|---|
//! | `caller` | how a request names its etcd user, and the tokens that such users get |
//! | `command` | changes of users and roles, and the reasons for rejecting them |
//! | `request` | requests and replies |
//! | `permissions` | the keys that a user may read and write |

mod caller;
mod command;
mod permissions;
mod request;

pub use caller::{EtcdCaller, EtcdProof, EtcdToken};
pub use command::{EtcdAuthCommandV1, EtcdAuthEditV1, EtcdAuthErrorV1};
pub use permissions::{EtcdPermissions, KeySet};
pub use request::{EtcdAuthOp, EtcdAuthRead, EtcdAuthReply};

/// Name of the role that allows everything, and of the user that must have it.
pub const ROOT: &str = "root";
