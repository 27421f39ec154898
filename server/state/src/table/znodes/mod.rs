//! ZooKeeper's znodes and sessions.
//!
//! | module | purpose |
//! |---|---|
//! | `row` | a znode in one allocation, and its key |
//! | `records` | snapshots and invariants |

mod records;
mod row;

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use model::Name;
use model::row::{ZnodeKindV1, ZnodeSessionV1, ZnodeStatV1};
use model::znode::{SessionLoginV1, ZnodeAclV1, ZnodeCallerV1, ZnodeTotals, permission};

pub use self::row::ZnodeRow;
use self::row::key_of;
use super::record::{count_down, count_up, reindex_key};
use crate::state::Space;

/// The only znode that has an ACL from the start.
const CONFIG: &str = "/zookeeper/config";

/// The znodes that always exist, each with its number of children.
const BUILT_IN: [(&str, u32); 4] =
    [("/", 1), ("/zookeeper", 2), (CONFIG, 0), ("/zookeeper/quota", 0)];

/// The znodes and sessions of a namespace.
#[derive(Debug, Clone)]
pub struct ZnodeTree {
    rows: OrdSet<ByKey>,
    /// Sum of [`ZnodeRow::bytes`].
    bytes: u64,
    /// The paths of ephemeral znodes by their session.
    ephemerals: OrdSet<(u64, Bytes)>,
    /// The paths of the znodes that the leader will delete, by [`disposable_from`].
    disposable: OrdSet<(u64, Name)>,
    /// The ACLs except the default one, each with its number of znodes, which share it.
    acls: OrdMap<ZnodeAclV1, u64>,
    pub(crate) sessions: OrdMap<u64, ZnodeSessionV1>,
    /// The logins of those sessions that have one.
    pub(crate) logins: OrdMap<u64, SessionLoginV1>,
}

/// A row that compares by its key alone.
#[derive(Debug, Clone)]
struct ByKey(ZnodeRow);

impl Ord for ByKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.key().cmp(other.0.key())
    }
}

impl PartialOrd for ByKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.key() == other.0.key()
    }
}

impl Eq for ByKey {}

impl Borrow<[u8]> for ByKey {
    fn borrow(&self) -> &[u8] {
        self.0.key()
    }
}

impl Default for ZnodeTree {
    fn default() -> Self {
        let mut tree = Self::without_rows();
        for row in built_in_rows() {
            tree.put(row);
        }
        tree
    }
}

/// Returns the built-in znodes as they are until a client changes them.
fn built_in_rows() -> [ZnodeRow; 4] {
    BUILT_IN.map(|(path, children)| {
        // Curator would connect to the servers that a client writes into the configuration.
        let allowed = if path == CONFIG { permission::READ } else { permission::ALL };
        let acl = ZnodeAclV1::parse(&[(allowed, "world", "anyone")], &ZnodeCallerV1::default());
        let stat = ZnodeStatV1 { children, ..ZnodeStatV1::default() };
        ZnodeRow::new(path, Some(&Bytes::new()), acl.unwrap_or_default(), stat)
    })
}

/// Whether the znode with this path cannot be deleted.
pub(crate) fn is_built_in(path: &str) -> bool {
    BUILT_IN.iter().any(|(known, _)| *known == path)
}

/// Returns from when the leader deletes a znode if it stays as it is, in Unix milliseconds.
pub(crate) fn disposable_from(stat: &ZnodeStatV1) -> Option<u64> {
    match stat.kind {
        _ if stat.children > 0 => None,
        ZnodeKindV1::Container if stat.creations != 0 => Some(0),
        ZnodeKindV1::Ttl(ttl_ms) => Some(stat.modify_ms.saturating_add(ttl_ms)),
        _ => None,
    }
}

impl ZnodeTree {
    fn without_rows() -> Self {
        Self {
            rows: OrdSet::new(),
            bytes: 0,
            ephemerals: OrdSet::new(),
            disposable: OrdSet::new(),
            acls: OrdMap::new(),
            sessions: OrdMap::new(),
            logins: OrdMap::new(),
        }
    }

    /// Returns the token with which a session must end.
    pub fn login(&self, session: u64) -> Option<SessionLoginV1> {
        self.logins.get(&session).copied()
    }

    /// Returns a znode.
    pub fn get(&self, path: &str) -> Option<&ZnodeRow> {
        self.rows.get(&key_of(path)[..]).map(|ByKey(row)| row)
    }

    /// Returns the children of a znode whose names are above `after`, sorted by name.
    pub fn children<'a>(
        &'a self,
        path: &str,
        after: &str,
    ) -> impl Iterator<Item = &'a ZnodeRow> + use<'a> {
        self.with_prefix(path, 0, after)
    }

    /// Returns all znodes below a znode: first its children, then the others.
    pub fn descendants<'a>(&'a self, path: &str) -> impl Iterator<Item = &'a ZnodeRow> + use<'a> {
        self.children(path, "").chain(self.with_prefix(path, b'/', ""))
    }

    /// Returns all znodes that follow the one with this path, or all if it is empty. Each comes after
    /// its parent.
    pub fn after<'a>(&'a self, path: &str) -> impl Iterator<Item = &'a ZnodeRow> + use<'a> {
        let key = key_of(path);
        let start = if path.is_empty() { Bound::Unbounded } else { Bound::Excluded(&key[..]) };
        self.rows.range::<_, [u8]>((start, Bound::Unbounded)).map(|ByKey(row)| row)
    }

    /// Returns the rows whose keys begin with a path and a separator, followed by more than `after`.
    fn with_prefix<'a>(
        &'a self,
        path: &str,
        separator: u8,
        after: &str,
    ) -> impl Iterator<Item = &'a ZnodeRow> + use<'a> {
        let prefix = [path.trim_end_matches('/').as_bytes(), &[separator]].concat();
        let start = [&prefix[..], after.as_bytes()].concat();
        let rest = self.rows.range::<_, [u8]>((Bound::Excluded(&start[..]), Bound::Unbounded));
        rest.map(|ByKey(row)| row).take_while(move |row| row.key().starts_with(&prefix))
    }

    /// Returns the paths of the ephemeral znodes of a session, in order.
    pub fn ephemerals_of(&self, session: u64) -> impl Iterator<Item = &Bytes> {
        let rest = self.ephemerals.range((session, Bytes::new())..);
        rest.take_while(move |(owner, _)| *owner == session).map(|(_, path)| path)
    }

    /// Returns the paths of empty containers and of znodes with a TTL that have no children. Each has
    /// the time from which it is to be deleted, in Unix milliseconds; the earliest comes first.
    pub fn disposable(&self) -> impl Iterator<Item = &(u64, Name)> {
        self.disposable.iter()
    }

    /// Returns a session.
    pub fn session(&self, id: u64) -> Option<&ZnodeSessionV1> {
        self.sessions.get(&id)
    }

    /// Whether a client has given any znode another ACL than the open one.
    pub fn has_acls(&self) -> bool {
        let built_in = self.get(CONFIG).is_some_and(|row| !row.acl().is_open());
        self.acls.values().take(2).sum::<u64>() > u64::from(built_in)
    }

    /// Returns the sizes of the tree.
    pub fn totals(&self) -> ZnodeTotals {
        ZnodeTotals {
            znodes: self.rows.len() as u64,
            ephemerals: self.ephemerals.len() as u64,
            bytes: self.bytes,
            sessions: self.sessions.len() as u64,
        }
    }

    /// Returns an equal ACL, which is that of other znodes if they have one.
    pub(crate) fn shared(&self, acl: &ZnodeAclV1) -> ZnodeAclV1 {
        let known = if acl.is_open() { None } else { self.acls.get_key_value(acl) };
        known.map_or(acl, |(known, _)| known).clone()
    }

    pub(crate) fn put(&mut self, row: ZnodeRow) -> Option<ZnodeRow> {
        let before = self.rows.insert(ByKey(row.clone())).map(|ByKey(row)| row);
        self.reindex(&row, [before.as_ref(), Some(&row)]);
        before
    }

    pub(crate) fn remove(&mut self, row: &ZnodeRow) {
        if let Some(ByKey(before)) = self.rows.remove(row.key()) {
            self.reindex(row, [Some(&before), None]);
        }
    }

    /// Updates everything that follows from the rows. `versions` has a row before and after a change,
    /// and `row` is one of them.
    fn reindex(&mut self, row: &ZnodeRow, versions: [Option<&ZnodeRow>; 2]) {
        let [old, new] = versions.map(|it| it.map_or(0, ZnodeRow::bytes) as u64);
        self.bytes = self.bytes + new - old;

        if !versions.into_iter().flatten().all(ZnodeRow::is_persistent) {
            let stats = versions.map(|it| it.map(ZnodeRow::stat));
            let [old, new] = stats.map(|stat| stat?.kind.owner());
            if old != new {
                let key = |session| (session, Bytes::copy_from_slice(row.path().as_bytes()));
                reindex_key(&mut self.ephemerals, old.map(key), new.map(key));
            }
            let [old, new] = stats.map(|stat| Some((disposable_from(&stat?)?, row.path())));
            reindex_key(&mut self.disposable, old, new);
        }

        let [old, new] = versions.map(|it| it.map(ZnodeRow::acl).filter(|acl| !acl.is_open()));
        if old != new {
            if let Some(acl) = new {
                count_up(&mut self.acls, acl.clone());
            }
            if let Some(acl) = old {
                count_down(&mut self.acls, acl);
            }
        }
    }
}

impl Space {
    pub(crate) fn znodes_mut(&mut self) -> &mut ZnodeTree {
        Arc::make_mut(&mut self.znodes)
    }
}
