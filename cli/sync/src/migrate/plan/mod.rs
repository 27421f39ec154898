//! Compares the contents of two clusters and decides what to write (no I/O).

pub(super) mod keys;
pub(super) mod nodes;
pub(super) mod objects;
pub(super) mod prefixes;
pub(super) mod record;
pub(super) mod rules;
pub(super) mod sight;

use serde_json::Value;

use crate::fields::differing;

/// The way in which something differs between the source and the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DifferenceKind {
    OnlyInSource,
    OnlyInTarget,
    /// Names of the fields that differ.
    Fields(Vec<String>),
}

impl DifferenceKind {
    /// Returns `None` if no field differs.
    pub(super) fn in_fields(names: Vec<String>) -> Option<Self> {
        (!names.is_empty()).then_some(Self::Fields(names))
    }

    /// Compares an object of the source with one of the target. Each may be missing.
    pub(super) fn between(source: Option<&Value>, target: Option<&Value>) -> Option<Self> {
        match (source, target) {
            (Some(one), Some(other)) => Self::in_fields(differing(one, other)),
            (Some(_), None) => Some(Self::OnlyInSource),
            (None, Some(_)) => Some(Self::OnlyInTarget),
            (None, None) => None,
        }
    }

    /// Like [`Self::in_fields`], for names that each come with whether the field differs.
    pub(super) fn in_marked(fields: &[(&str, bool)]) -> Option<Self> {
        let different = fields.iter().filter(|(_, differs)| *differs);
        Self::in_fields(different.map(|(name, _)| (*name).to_owned()).collect())
    }

    pub(super) fn line(&self, what: &str) -> String {
        self.line_for("Consul", what)
    }

    /// Like [`DifferenceKind::line`], for the source with this name.
    pub(super) fn line_for(&self, source: &str, what: &str) -> String {
        match self {
            Self::OnlyInSource => format!("only in {source}: {what}"),
            Self::OnlyInTarget => format!("only in Muster: {what}"),
            Self::Fields(names) => format!("different: {what}: {}", names.join(", ")),
        }
    }
}

/// Returns the 64-bit FNV-1a hash. Results are stored, so the function must never change.
fn stable_hash<'a>(bytes: impl IntoIterator<Item = &'a u8>) -> u64 {
    bytes.into_iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
