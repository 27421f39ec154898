//! ZooKeeper's znodes and sessions.
//!
//! | module | contents |
//! |---|---|
//! | `request` | the operations and their replies |
//! | `command` | the command, the steps of a write, their results and errors |
//! | `acl` | the ACLs of znodes, and the identities of a connection |
//! | [`copy`] | whole znodes as a migration reads and writes them |
//! | `event` | changes as watches need them |
//! | `limits` | the limits, and the rules for paths |
//!
//! A *zxid* is a log index. The *revision* of a namespace is the index of the last change of its
//! znodes, and at least 1. The `meta.index` of each reply is a revision, so a stream of the topic
//! [`Znodes`](crate::history::TopicV1::Znodes) becomes complete up to it without a further write.
//!
//! `/`, `/zookeeper`, `/zookeeper/config` and `/zookeeper/quota` always exist, with empty data.
//!
//! A session is a [client lease](crate::client_lease) of the kind
//! [`ZooKeeper`](crate::row::ClientKindV1::ZooKeeper) with the session's id. Renew it with the token
//! that has opened or last attached it. A new leader gives each session its full timeout, and ten
//! seconds more. A restore ends all sessions.
//!
//! The token is the outer limit: writes need `znode:write` for their path, and reads `znode:read`.
//! A token also sees the stat and the children of each ancestor of a path that it may read, and may
//! read `/zookeeper/config`. A missing permission is [`ZnodeErrorV1::NoAuth`], like one that the
//! ACL of a znode lacks. Sessions need no permission, because clients authenticate after connecting.

mod acl;
mod children;
mod command;
pub mod copy;
mod event;
mod limits;
mod request;

pub use acl::{
    AclEntryV1, GranteeV1, ZnodeAclV1, ZnodeCallerV1, identity, permission, split_identity,
};
pub use children::ChildrenDelta;
pub use command::{
    SessionErrorV1, SessionLoginV1, SessionTicketV1, StepFailureV1, WriteOutcomeV1, ZnodeCommandV1,
    ZnodeCreateV1, ZnodeErrorV1, ZnodeOutcomeV1, ZnodeResultV1, ZnodeStepV1, password_hash,
};
pub use event::{ZnodeEventKindV1, ZnodeEventV1};
pub use limits::{
    ACL_ENTRIES_MAX, BATCH_MAX, DATA_BYTES_MAX, DIGESTS_MAX, ID_BYTES_MAX, PAGE_CHILDREN_MAX,
    PATH_BYTES_MAX, REPLY_BYTES, REQUEST_BYTES_MAX, SESSION_TIMEOUT_MS, SESSIONS_MAX, STEPS_MAX,
    TOGETHER_BYTES_MAX, TTL_MS, is_valid_path, parent_of,
};
pub use request::{
    ZnodeAnswer, ZnodeOp, ZnodePage, ZnodeRead, ZnodeReads, ZnodeReply, ZnodeTotals, ZnodeWrites,
};
