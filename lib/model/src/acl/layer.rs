//! The combined rules of some policies. A token has a few such layers, so that it can share those
//! of its large policies with tokens whose other policies differ.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::authority::Resource;
use super::rules::{Label, Level, Rules};
use super::shared::LayerSource;
use super::table::{FoundRule, MergedRule, RuleTable, RuleTableBuilder};
use crate::id::Name;

/// The combined rules of one or more policies.
#[derive(Debug)]
pub(super) struct RuleLayer {
    /// The rules for each resource, in the order of [`Resource::ALL`].
    tables: [RuleTable; Resource::ALL.len()],
    /// Empty unless the layer is shared.
    pub(super) source: LayerSource,
}

impl RuleLayer {
    /// Combines policies, each given by its name and its rules.
    pub(super) fn new(policies: impl IntoIterator<Item = (Name, Rules)>) -> Self {
        let mut merged: BTreeMap<Label, MergedRule> = BTreeMap::new();
        for (policy, rules) in policies {
            for (label, level) in rules.0 {
                let new = MergedRule { level, derived_from: None, policy: Name::clone(&policy) };
                match merged.get_mut(&label) {
                    Some(old) if old.level >= level => {}
                    Some(old) => *old = new,
                    None => _ = merged.insert(label, new),
                }
            }
        }
        derive_intentions(&mut merged);
        let mut builders: [RuleTableBuilder; Resource::ALL.len()] = Default::default();
        for (label, entry) in merged {
            builders[label.resource as usize].add(label.prefix, label.name, entry);
        }
        Self { tables: builders.map(RuleTableBuilder::build), source: LayerSource::default() }
    }

    /// Approximate memory of the rules, in bytes.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.tables.iter().map(RuleTable::bytes).sum::<usize>()
    }
}

/// Adds the missing rules for intentions. They follow from the rules for services: a token that may
/// read a service may also read its intentions.
fn derive_intentions(rules: &mut BTreeMap<Label, MergedRule>) {
    let services = rules.iter().filter(|(label, _)| label.resource == Resource::Service);
    let derived: Vec<(Label, MergedRule)> = services
        .map(|(label, entry)| {
            let level = match entry.level {
                Level::Deny => Level::Deny,
                _ => Level::Read,
            };
            let label = Label { resource: Resource::Intention, ..label.clone() };
            (label, MergedRule { level, derived_from: Some(entry.level), ..entry.clone() })
        })
        .collect();
    for (label, entry) in derived {
        rules.entry(label).or_insert(entry);
    }
}

/// The rules of several layers for one resource. It decides like a single [`RuleTable`] into which
/// all their policies were combined.
#[derive(Clone, Copy)]
pub(super) struct LayeredTable<'a> {
    layers: &'a [Arc<RuleLayer>],
    resource: Resource,
}

impl<'a> LayeredTable<'a> {
    pub(super) fn new(layers: &'a [Arc<RuleLayer>], resource: Resource) -> Self {
        Self { layers, resource }
    }

    /// See [`RuleTable::find`].
    pub(super) fn find(self, resource: Resource, name: &[u8]) -> Option<FoundRule<'a>> {
        let found = self.tables().filter_map(|table| table.find(resource, name));
        found.max_by_key(FoundRule::precedence)
    }

    /// See [`RuleTable::covering`].
    pub(super) fn covering(self, resource: Resource, name: &[u8]) -> Option<FoundRule<'a>> {
        let found = self.tables().filter_map(|table| table.covering(resource, name));
        found.max_by_key(FoundRule::precedence)
    }

    /// Returns the rules whose label begins with `prefix`, except those that another layer
    /// overrules.
    pub(super) fn below(
        self,
        resource: Resource,
        prefix: &[u8],
    ) -> impl Iterator<Item = FoundRule<'a>> {
        self.tables().flat_map(move |table| {
            table.below(resource, prefix).filter(move |rule| {
                !self.tables().any(|other| !std::ptr::eq(other, table) && other.overrules(rule))
            })
        })
    }

    fn tables(self) -> impl Iterator<Item = &'a RuleTable> {
        self.layers.iter().map(move |layer| &layer.tables[self.resource as usize])
    }
}
