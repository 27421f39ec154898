//! Reads and changes single intentions in the config entries `service-intentions`, and checks the
//! permissions for that (Consul docs, "Service intentions", "ACL requirements").

use std::collections::BTreeSet;
use std::sync::Arc;

use model::acl::{Access, Resource};
use model::command::{ConfigEntryCommandV1, ConfigEntryKeyV1};
use model::config_entry::{ConfigEntry, ConfigKind, InvalidEntry};
use model::connect::{
    ConnectReply, DefaultIntentionPolicy, Intention, IntentionRead, IntentionWrite, WILDCARD,
    decide,
};
use model::row::ConfigEntryV1;
use model::rpc::{Body, RpcError};
use model::text::date::rfc3339;
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use state::State;

use crate::acl::{AclSubject, ServiceNames, rejected};
use crate::config::Config;

/// Returns what decides about connections that no intention matches.
pub(crate) fn default(config: &Config) -> DefaultIntentionPolicy {
    match config.acl.default_intention_allow {
        Some(allows) => DefaultIntentionPolicy::Setting(allows),
        None if config.acl.enabled => DefaultIntentionPolicy::Acl(config.acl.default_allow),
        None => DefaultIntentionPolicy::Open,
    }
}

/// Answers a read from the entries that may contain its intentions. Also returns whether some were
/// left out because the subject may not read them. That never happens to the intentions that match
/// a service, because a missing one could allow a connection.
pub(crate) fn answer(
    subject: &AclSubject,
    read: &IntentionRead,
    rows: &[Arc<ConfigEntryV1>],
    default: DefaultIntentionPolicy,
) -> Result<(Body, bool), RpcError> {
    let mut found: Vec<Intention> = rows.iter().flat_map(|row| Intention::of_entry(row)).collect();
    let is_readable = |it: &Intention| {
        subject.reads(Resource::Intention, &it.destination)
            || it.source_peer.is_empty() && subject.reads(Resource::Intention, &it.source)
    };
    let all = found.len();
    match read {
        IntentionRead::Check { source, destination } => {
            let decision = decide(&found, source, destination, default.allows());
            return Ok((Body::Bool(decision.is_allowed), false));
        }
        IntentionRead::All => found.retain(is_readable),
        IntentionRead::WithId(id) => {
            found.retain(|it| has_id(it, id));
            if !found.iter().all(is_readable) {
                return Err(denied());
            }
        }
        IntentionRead::Exact { peer, source, destination } => found.retain(|it| {
            (&it.source_peer, &it.source) == (peer, source) && it.is_for_destination(destination)
        }),
        IntentionRead::BySources(names) => {
            let names: BTreeSet<&str> =
                names.iter().map(|name| &**name).chain([WILDCARD]).collect();
            found.retain(|it| it.source_peer.is_empty() && names.contains(&*it.source));
        }
        IntentionRead::ByDestinations(_) => {}
    }
    let filtered = *read == IntentionRead::All && found.len() < all && !subject.is_anonymous();
    Intention::sort(&mut found);
    Ok((ConnectReply::Intentions(found.into(), default).into(), filtered))
}

/// Returns the command for a change. `new_id` is the id for an intention that is created.
pub(crate) fn change(
    subject: &AclSubject,
    state: &State,
    write: &IntentionWrite,
    new_id: &str,
    now_ms: u64,
) -> Result<ConfigEntryCommandV1, RpcError> {
    let kind: Name = ConfigKind::ServiceIntentions.word().into();
    let with_id = |id: &Name, verb: &str| {
        let rows = state.config_entries_of_kind(DEFAULT_NAMESPACE, &kind);
        // Parse only the entries that can contain the id.
        let rows = rows.iter().filter(|row| !id.is_empty() && row.json.0.contains(&**id));
        let found = rows.flat_map(|row| Intention::of_entry(row)).find(|it| has_id(it, id));
        found.ok_or_else(|| rejected(format!("Cannot {verb} non-existent intention: '{id}'")))
    };
    let (source, destination) = match write {
        IntentionWrite::Create(it) | IntentionWrite::Put(it) => {
            (it.source.clone(), it.destination.clone())
        }
        IntentionWrite::Delete { source, destination } => (source.clone(), destination.clone()),
        IntentionWrite::Update(it) => {
            with_id(&it.id, "modify").map(|it| (it.source, it.destination))?
        }
        IntentionWrite::DeleteWithId(id) => {
            with_id(id, "delete").map(|it| (it.source, it.destination))?
        }
    };
    let row = state.config_entry(DEFAULT_NAMESPACE, &kind, &destination);
    // The name of the stored entry can differ in case, and rules do not ignore case.
    let names = ServiceNames { subject, state, namespace: DEFAULT_NAMESPACE };
    let stored = row.as_ref().map(|row| &*row.name);
    if names.change(Resource::Intention, &destination, stored).is_err()
        || (stored.is_none()
            && !subject.allows(Resource::Intention, Access::Write, destination.as_bytes()))
    {
        return Err(denied());
    }
    let entry = row.as_deref().and_then(ConfigEntry::stored);
    let mut stored = row.iter().flat_map(|row| Intention::of_entry(row));
    let old =
        stored.find(|it| it.source == source && it.source_peer.is_empty()).unwrap_or_default();
    let now: Name = rfc3339(now_ms).into();
    let changed = match write {
        IntentionWrite::Create(new) => {
            let (id, created_at, updated_at) = (new_id.into(), now.clone(), now);
            let new = Intention { id, created_at, updated_at, ..new.clone() };
            ConfigEntry::with_intention(entry, None, &new).map(Some)
        }
        IntentionWrite::Update(new) if !old.is_for_destination(&new.destination) => {
            return Err(rejected(
                "Cannot modify Destination partition/namespace/name for an intention once it exists.",
            ));
        }
        IntentionWrite::Put(new) if old.id.is_empty() && !new.meta.is_null() => {
            return Err(rejected("Meta must not be specified"));
        }
        IntentionWrite::Update(new) | IntentionWrite::Put(new) => {
            let keeps_meta = matches!(write, IntentionWrite::Put(_)) && new.meta.is_null();
            let meta = if keeps_meta { old.meta } else { new.meta.clone() };
            let (id, created_at) = (old.id, old.created_at);
            let new = Intention { id, created_at, updated_at: now, meta, ..new.clone() };
            ConfigEntry::with_intention(entry, Some(&source), &new).map(Some)
        }
        IntentionWrite::Delete { .. } | IntentionWrite::DeleteWithId(_) => {
            entry.map_or(Ok(None), |entry| entry.without_intention(&source))
        }
    };
    let invalid = |error: InvalidEntry| rejected(error.0);
    let cas = Some(row.as_ref().map_or(LogIndex::ZERO, |row| row.modify_index));
    Ok(match changed.map_err(invalid)? {
        Some(entry) => ConfigEntryCommandV1::Put(Box::new(entry.to_row().map_err(invalid)?), cas),
        None => ConfigEntryCommandV1::Delete(ConfigEntryKeyV1 { kind, name: destination }, cas),
    })
}

fn has_id(intention: &Intention, id: &Name) -> bool {
    !id.is_empty() && intention.id == *id
}

/// As in Consul, this text does not name the permission.
fn denied() -> RpcError {
    RpcError::Forbidden("Permission denied".to_owned())
}
