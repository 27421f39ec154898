//! The state versions at which the effect of an existing command has changed.
//!
//! A log keeps its entries across upgrades, and servers compare the hashes of their results. So an
//! entry always has the effect of the version at which it was written, and these numbers never change.

/// A restore keeps live nodes and catalog leases.
pub(crate) const RESTORE_KEEPS_LIVE_NODES: u32 = 8;

/// A restore keeps indexes that are higher than the cluster's own.
pub(crate) const RESTORE_KEEPS_INDEXES: u32 = 10;
/// The changes of keys that leave the history are summarized.
pub(crate) const DROPPED_CHANGES: u32 = 10;
/// Imported znodes keep their numbers.
pub(crate) const IMPORT_KEEPS_NUMBERS: u32 = 10;

/// A release ends the approvals of its file's draft.
pub(crate) const RELEASE_ENDS_APPROVALS: u32 = 11;

/// Approvals count people, and not tokens.
pub(crate) const APPROVALS_COUNT_PEOPLE: u32 = 12;
/// Other namespaces than `default` have copies of agents' nodes, and their deletion is recorded.
pub(crate) const NODE_COPIES: u32 = 12;
/// The limit for ended versions of registrations holds for leases and for single instances
/// separately. Under one limit, the versions that stay for a week leave no room for the others.
pub(crate) const SEPARATE_ENDED_LIMITS: u32 = 12;

/// A restore ends the sessions whose locks it changes, and keeps lock-delays.
pub(crate) const RESTORE_SETTLES_LOCKS: u32 = 13;
/// A restore marks the nodes that only its snapshot has, and does not keep marked nodes.
pub(crate) const RESTORE_MARKS_NODES: u32 = 13;
/// A secondary datacenter notes the origin of its copies among its config entries.
pub(crate) const COPY_ORIGINS: u32 = 13;
/// A session with a TTL and no checks needs no node in the catalog.
pub(crate) const SESSIONS_WITHOUT_NODE: u32 = 13;
/// The drain of a node includes the instances of other protocols at its address.
pub(crate) const ADDRESS_DRAINS: u32 = 13;
/// The status that a client gives its instance neither replaces nor ends an operator's drain.
pub(crate) const STATUS_KEEPS_DRAIN: u32 = 13;
/// Changes of keys, deletions of namespaces and restores are recorded for undo.
pub(crate) const UNDO: u32 = 13;
/// Changes of instances and nodes, and lost locks, are recorded in the timeline.
pub(crate) const TIMELINE: u32 = 13;
/// Users have sign-ins, which end with their password.
pub(crate) const SIGN_INS: u32 = 13;
/// A publication ends the grey rule of a rollout.
pub(crate) const PUBLICATION_ENDS_ROLLOUT: u32 = 13;
/// Dubbo's metadata needs no approval.
pub(crate) const UNREVIEWED_METADATA: u32 = 13;

/// An approved draft makes its file secret only if it is secret itself.
pub(crate) const APPROVALS_COVER_SECRECY: u32 = 14;
/// The deletion of a namespace keeps the lock-delays of marked sessions.
pub(crate) const DELETION_KEEPS_DELAYS: u32 = 14;
/// A restore ends the period of its snapshot, and keeps the choice of the primary datacenter.
pub(crate) const PERIODS: u32 = 14;
/// Erasures are recorded, so that servers and agents remove the erased values from their disks.
pub(crate) const ERASURES: u32 = 14;
/// The noisy keys and services yield first, a namespace's past begins with the namespace, and undo and the
/// timeline expire by cluster time.
pub(crate) const NOISY_YIELD_FIRST: u32 = 14;
/// The timeline records the first output of a check that fails from the start.
pub(crate) const FIRST_OUTPUTS: u32 = 14;
/// Undo brings back the services of a namespace's agents, and the accounts of its team.
pub(crate) const WHOLE_NAMESPACES: u32 = 14;
/// The drain of an address includes the nodes that have it in brackets or with a zone.
pub(crate) const ADDRESS_SPELLINGS: u32 = 14;
/// After a migration, every read has a higher index than its source had.
pub(crate) const MIGRATION_RAISES_READS: u32 = 14;
/// Checks of the type `session` follow their sessions.
pub(crate) const SESSION_CHECKS: u32 = 14;
