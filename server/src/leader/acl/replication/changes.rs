//! Computes the commands that make the objects of a secondary datacenter equal to those of the
//! primary one. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::acl::RESERVED_PREFIX;
use model::command::{AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1};
use model::row::{AclPolicyV1, AclRoleV1, AclTokenV1, AclUserV1};
use model::{AclId, LogIndex, Name};

use crate::acl::{HIDDEN, is_expired};

/// Target size of a command in bytes.
const COMMAND_BYTES_MAX: usize = 256 << 10;
/// Maximum number of objects that one command deletes.
const DELETED_MAX: usize = 4_096;

/// An object that is copied.
pub(super) trait ReplicatedObject {
    /// Name of this kind of objects in the log, and in the stored note of their origin.
    const PLURAL: &str;
    /// Creates the key that deletes the object with an id.
    const KEY: fn(AclId) -> AclKeyV1;

    fn id(&self) -> AclId;
    /// Identifies the object in the log. Never a secret.
    fn label(&self) -> String;
    /// The text that no two objects of this kind can share: the name in lower case, or the secret
    /// of a token.
    fn unique(&self) -> String {
        self.label().to_lowercase()
    }
    /// Returns a copy without the create and modify index, which are different in each datacenter.
    fn to_row(&self) -> AclRowV1;
}

impl ReplicatedObject for AclPolicyV1 {
    const PLURAL: &str = "policies";
    const KEY: fn(AclId) -> AclKeyV1 = AclKeyV1::Policy;

    fn id(&self) -> AclId {
        self.id
    }

    fn label(&self) -> String {
        self.name.to_string()
    }

    fn to_row(&self) -> AclRowV1 {
        let (create_index, modify_index) = (LogIndex::ZERO, LogIndex::ZERO);
        AclRowV1::Policy(Box::new(Self { create_index, modify_index, ..self.clone() }))
    }
}

impl ReplicatedObject for AclRoleV1 {
    const PLURAL: &str = "roles";
    const KEY: fn(AclId) -> AclKeyV1 = AclKeyV1::Role;

    fn id(&self) -> AclId {
        self.id
    }

    fn label(&self) -> String {
        self.name.to_string()
    }

    fn to_row(&self) -> AclRowV1 {
        let (create_index, modify_index) = (LogIndex::ZERO, LogIndex::ZERO);
        AclRowV1::Role(Box::new(Self { create_index, modify_index, ..self.clone() }))
    }
}

impl ReplicatedObject for AclTokenV1 {
    const PLURAL: &str = "tokens";
    const KEY: fn(AclId) -> AclKeyV1 = AclKeyV1::Token;

    fn id(&self) -> AclId {
        self.accessor
    }

    fn label(&self) -> String {
        self.accessor.to_string()
    }

    fn unique(&self) -> String {
        self.secret.0.to_string()
    }

    fn to_row(&self) -> AclRowV1 {
        let (create_index, modify_index) = (LogIndex::ZERO, LogIndex::ZERO);
        AclRowV1::Token(Box::new(Self { create_index, modify_index, ..self.clone() }))
    }
}

impl ReplicatedObject for AclUserV1 {
    const PLURAL: &str = "users";
    const KEY: fn(AclId) -> AclKeyV1 = AclKeyV1::User;

    fn id(&self) -> AclId {
        self.accessor
    }

    fn label(&self) -> String {
        self.name.to_string()
    }

    fn to_row(&self) -> AclRowV1 {
        let (create_index, modify_index) = (LogIndex::ZERO, LogIndex::ZERO);
        AclRowV1::User(Box::new(Self { create_index, modify_index, ..self.clone() }))
    }
}

/// Selects the tokens that are copied from the primary datacenter: the global ones that have not
/// expired. `local` contains the local tokens of this datacenter. A token with the id or secret of
/// a local token is not copied.
pub(super) fn replicated_tokens(
    theirs: &[Arc<AclTokenV1>],
    local: &[Arc<AclTokenV1>],
    now_ms: u64,
) -> Result<Vec<Arc<AclTokenV1>>, &'static str> {
    if theirs.iter().any(|token| &*token.secret.0 == HIDDEN) {
        return Err("Failed to retrieve unredacted tokens - replication requires acl:write");
    }
    let texts = |token: &AclTokenV1| [token.accessor.to_string().into(), token.secret.0.clone()];
    let taken: BTreeSet<Name> = local.iter().flat_map(|token| texts(token)).collect();
    let is_copied = |token: &&Arc<AclTokenV1>| {
        if token.local || is_expired(token, now_ms) {
            return false;
        }
        let is_free = texts(token).iter().all(|text| !taken.contains(text));
        if !is_free {
            tracing::warn!(accessor = %token.accessor,
                "a token of the primary datacenter is not copied: a local token has the same id or \
                 secret");
        }
        is_free
    };
    Ok(theirs.iter().filter(is_copied).cloned().collect())
}

/// Returns our objects that must be deleted, because the primary datacenter does not have them.
pub(super) fn surplus<'a, T: ReplicatedObject>(
    ours: &'a [Arc<T>],
    theirs: &[Arc<T>],
) -> impl Iterator<Item = &'a Arc<T>> {
    let wanted: BTreeSet<AclId> = theirs.iter().map(|row| row.id()).collect();
    // Keep built-in objects. A new primary datacenter creates them only after its first election.
    let is_builtin = |id: AclId| id.to_string().starts_with(RESERVED_PREFIX);
    ours.iter().filter(move |row| !wanted.contains(&row.id()) && !is_builtin(row.id()))
}

/// Returns the commands that make our objects equal to theirs.
pub(super) fn changes<T: ReplicatedObject>(
    ours: &[Arc<T>],
    theirs: &[Arc<T>],
) -> Vec<AclCommandV1> {
    let known: BTreeMap<AclId, &Arc<T>> = ours.iter().map(|row| (row.id(), row)).collect();
    let gone: Vec<AclId> = surplus(ours, theirs).map(|row| row.id()).collect();
    let deletions = gone
        .chunks(DELETED_MAX)
        .map(|ids| AclCommandV1::Delete(ids.iter().copied().map(T::KEY).collect()));

    let is_changed =
        |row: &&Arc<T>| known.get(&row.id()).is_none_or(|our| our.to_row() != row.to_row());
    let changed = theirs.iter().filter(is_changed).map(|row| (row.id(), row)).collect();
    // Delete first, because new objects can have the names of deleted ones.
    deletions.chain(puts(changed, ours)).collect()
}

/// Distributes changed objects among commands of limited size.
///
/// If an object takes over the name of another object, the other object is renamed in the same
/// command or in an earlier one. One command can even swap two names, because it replaces all of
/// its objects at once.
fn puts<T: ReplicatedObject>(
    mut changed: BTreeMap<AclId, &Arc<T>>,
    ours: &[Arc<T>],
) -> Vec<AclCommandV1> {
    let holders: BTreeMap<String, AclId> =
        ours.iter().map(|row| (row.unique(), row.id())).collect();
    let (mut commands, mut rows, mut bytes) = (Vec::new(), Vec::new(), 0);
    while let Some((_, first)) = changed.pop_first() {
        let mut next = Some(first);
        while let Some(row) = next {
            let holder = holders.get(&row.unique());
            next = holder.and_then(|id| changed.remove(id));
            let row = row.to_row();
            bytes += model::wire::encoded_length(&row);
            rows.push(row);
        }
        if bytes >= COMMAND_BYTES_MAX {
            commands.push(AclCommandV1::Put(std::mem::take(&mut rows), AclPutModeV1::Any));
            bytes = 0;
        }
    }
    if !rows.is_empty() {
        commands.push(AclCommandV1::Put(rows, AclPutModeV1::Any));
    }
    commands
}
