//! Config entries: central settings of services, proxies and gateways (Consul API docs,
//! /v1/config).
//!
//! Clients may write an entry in several spellings: keys in any case or with underscores, numbers
//! as text, a list with one object instead of the object. [`ConfigEntry::decode`] reads all of
//! them. [`ConfigEntry::checked`] then fills in defaults and checks the rules of the kind. The
//! result has a normal form, in which equal entries have equal texts. The servers store this text,
//! and clients get it back with the indexes added.
//!
//! | module | contents |
//! |---|---|
//! | `kind` | the kinds, and who may read and write them |
//! | `request` | requests to read and write entries |
//! | `schema`, `fields` | the fields of each kind |
//! | `decode` | reads what clients send |
//! | `text` | writes entries as JSON |
//! | `rules` | defaults and rules of each kind |
//! | `graph` | checks the references between entries |
//! | `chain` | compiles the discovery chain of a service |
//! | `intentions` | changes one intention of an entry |

mod chain;
mod decode;
mod fields;
mod graph;
mod intentions;
mod kind;
mod request;
mod rules;
mod schema;
#[cfg(test)]
mod tests;
mod text;

use std::fmt;

use serde_json::Value;

pub use self::chain::{CHAIN_INPUTS, ChainOverrides, ChainRequest, chain_entries, compile_chain};
pub use self::decode::{DecodeError, UnknownKey};
pub use self::graph::{StoredEntries, check_change, referenced_services};
pub use self::kind::{ConfigKind, EntryPermission, KindError};
pub use self::request::{ConfigEntryRead, ConfigEntryWrite};
pub(crate) use self::rules::check_meta;
pub use self::text::{write_all, write_one};
use crate::id::{LogIndex, Name};
use crate::row::{ConfigEntryV1, SecretV1};

/// Maximum size of an entry in normal form, in bytes.
pub const ENTRY_BYTES_MAX: usize = 1 << 20;

/// An entry breaks a rule of its kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidEntry(pub String);

/// A config entry.
#[derive(Clone, PartialEq)]
pub struct ConfigEntry {
    kind: ConfigKind,
    /// The fields that responses contain, in the same order.
    fields: Value,
}

/// Leaves out the fields, which can contain private keys.
impl fmt::Debug for ConfigEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ConfigEntry({}/{})", self.kind, self.name())
    }
}

impl ConfigEntry {
    /// Reads an entry as clients send it. Does not check the rules of its kind.
    pub fn decode(payload: &Value) -> Result<Self, DecodeError> {
        let kind = payload.get("Kind").or_else(|| payload.get("kind"));
        let kind = kind.ok_or(DecodeError::NoKind)?.as_str().ok_or(DecodeError::KindType)?;
        let kind = ConfigKind::parse(kind)?;
        Ok(Self { kind, fields: decode::decode(kind.fields(), payload)? })
    }

    /// Fills in the defaults and checks the rules of the kind.
    pub fn checked(mut self) -> Result<Self, InvalidEntry> {
        rules::complete(self.kind, &mut self.fields);
        rules::check(self.kind, &self.fields)?;
        Ok(self)
    }

    /// Reads a stored entry. Returns `None` if this release does not know its kind.
    pub fn stored(row: &ConfigEntryV1) -> Option<Self> {
        let kind = ConfigKind::parse(&row.kind).ok()?;
        Some(Self { kind, fields: serde_json::from_str(&row.json.0).ok()? })
    }

    /// Returns the row that is stored for the entry. Its indexes are zero.
    pub fn to_row(&self) -> Result<ConfigEntryV1, InvalidEntry> {
        let json = text::normal(&self.fields);
        if json.len() > ENTRY_BYTES_MAX {
            let text = format!("a config entry has at most {ENTRY_BYTES_MAX} bytes");
            return Err(InvalidEntry(text));
        }
        Ok(ConfigEntryV1 {
            kind: self.kind.word().into(),
            name: self.name().into(),
            json: SecretV1(json.into()),
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        })
    }

    /// The kind of the entry.
    pub fn kind(&self) -> ConfigKind {
        self.kind
    }

    /// The name of the entry.
    pub fn name(&self) -> &str {
        match self.kind {
            // There is only one entry of this kind, and its name is not shown.
            ConfigKind::Mesh => ConfigKind::Mesh.word(),
            _ => schema::text(&self.fields, "Name"),
        }
    }

    /// The fields in normal form.
    pub fn fields(&self) -> &Value {
        &self.fields
    }

    /// Returns the other services to which a router, splitter or resolver sends requests. Each is
    /// listed once. The list is empty for all other kinds.
    pub fn related_services(&self) -> Vec<Name> {
        let mut services = rules::destinations(self.kind, &self.fields);
        services.retain(|service| !service.is_empty() && *service != self.name());
        services.sort_unstable();
        services.dedup();
        services.into_iter().map(Name::from).collect()
    }
}
