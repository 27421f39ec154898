//! Reads of the authority of services, and of the config entries that contain intentions.

use model::config_entry::ConfigKind;
use model::connect::{CaRoots, ConnectOp, ConnectReply, IntentionRead, WILDCARD};
use model::row::CaSettingsV1;
use model::rpc::Body;
use model::{DEFAULT_NAMESPACE, LogIndex, Name};

use super::QueryResult;
use crate::change::Table;
use crate::fold::fold;
use crate::state::State;
use crate::watch::WatchedData;

/// Returns the public part of the authority, and its index.
pub(super) fn roots(state: &State) -> (LogIndex, Option<CaRoots>) {
    let mut roots = state.service_ca_or_first(&CaSettingsV1::default()).map(|row| row.public());
    let mut index = state.space(DEFAULT_NAMESPACE).indexes.table(Table::ServiceCa);
    if let (Some(roots), Some(first), None) = (&mut roots, &state.connect, state.service_ca()) {
        roots.trusted.create_index = first.create_index;
        roots.trusted.modify_index = first.modify_index;
        index = index.max(first.modify_index);
    }
    (index, roots)
}

/// For intentions, returns the entries that may contain them. The server finds them in their texts.
pub(super) fn read(state: &State, op: &ConnectOp) -> Option<QueryResult> {
    Some(match op {
        ConnectOp::Roots => {
            let (index, roots) = roots(state);
            QueryResult::new(index, roots.map_or(Body::Done, |it| ConnectReply::Roots(it).into()))
        }
        // The server adds the settings, because they are its own while there is no row.
        ConnectOp::Settings => QueryResult::new(roots(state).0, Body::Done),
        ConnectOp::Intentions(read) => {
            let (space, kind) = (state.space(DEFAULT_NAMESPACE), kind());
            let entries = &space.config_entries;
            let rows = match destinations(read) {
                Some(all) => {
                    all.iter().filter_map(|name| entries.get(&kind, name)).cloned().collect()
                }
                None => entries.of_kind(&kind).cloned().collect(),
            };
            QueryResult::new(space.indexes.table(Table::ConfigEntries), Body::ConfigEntries(rows))
        }
        _ => return None,
    })
}

pub(super) fn watched(op: &ConnectOp) -> Vec<WatchedData> {
    match op {
        ConnectOp::Roots | ConnectOp::Settings => vec![WatchedData::Table(Table::ServiceCa)],
        ConnectOp::Intentions(read) => match destinations(read) {
            Some(all) => {
                all.into_iter().map(|name| WatchedData::ConfigEntry(kind(), name)).collect()
            }
            None => vec![WatchedData::ConfigKind(kind())],
        },
        _ => Vec::new(),
    }
}

fn kind() -> Name {
    ConfigKind::ServiceIntentions.word().into()
}

/// Returns the lower-case names of the entries that a read needs; `None` if it needs all.
fn destinations(read: &IntentionRead) -> Option<Vec<Name>> {
    let named = match read {
        IntentionRead::ByDestinations(names) => names.as_slice(),
        IntentionRead::Exact { destination, .. } | IntentionRead::Check { destination, .. } => {
            std::slice::from_ref(destination)
        }
        IntentionRead::All | IntentionRead::WithId(_) | IntentionRead::BySources(_) => return None,
    };
    let mut names: Vec<Name> = named.iter().map(fold).chain([WILDCARD.into()]).collect();
    names.sort_unstable();
    names.dedup();
    Some(names)
}
