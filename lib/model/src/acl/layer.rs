//! The combined rules of some policies. A token has a few such layers, so that it can share those
//! of its large policies with tokens whose other policies differ.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::authority::Resource;
use super::rules::{AccessLevel, NamespaceBlock, PolicyRules, RuleSelector};
use super::shared::LayerSource;
use super::table::{FoundRule, MergedRule, RuleTable, RuleTableBuilder};
use crate::id::Name;
use crate::namespace::{DEFAULT_NAMESPACE, NAME_BYTES_MAX};

/// The combined rules of one or more policies, or of their blocks for the same namespaces.
#[derive(Debug)]
pub(super) struct RuleLayer {
    /// The rules for each resource, in the order of [`Resource::ALL`]. A table without rules takes
    /// little memory, because a policy can have thousands of small blocks.
    tables: [Option<Box<RuleTable>>; Resource::ALL.len()],
    /// The rules of `namespace` blocks, by name.
    namespaces: BTreeMap<String, Arc<RuleLayer>>,
    /// The rules of `namespace_prefix` blocks, by prefix.
    prefixes: BTreeMap<String, Arc<RuleLayer>>,
    /// The namespaces that the policies mark with `home = true`.
    pub(super) home_marks: BTreeSet<String>,
    /// Empty unless the layer is shared.
    pub(super) source: LayerSource,
}

type MergedRules = BTreeMap<RuleSelector, MergedRule>;

impl RuleLayer {
    /// Combines policies, each given by its name and its rules.
    pub(super) fn new(policies: impl IntoIterator<Item = (Name, PolicyRules)>) -> Self {
        let mut outer = MergedRules::new();
        let mut blocks: BTreeMap<Arc<NamespaceBlock>, MergedRules> = BTreeMap::new();
        let mut home_marks = BTreeSet::new();
        for (policy, rules) in policies {
            home_marks.extend(rules.home_marks);
            merge(&mut outer, rules.outer, &policy, None);
            for (block, rules) in rules.blocks {
                let block = Arc::new(block);
                merge(blocks.entry(Arc::clone(&block)).or_default(), rules, &policy, Some(&block));
            }
        }
        let mut layer = Self { home_marks, ..Self::without_blocks(outer) };
        for (block, rules) in blocks {
            let by_name = if block.prefix { &mut layer.prefixes } else { &mut layer.namespaces };
            by_name.insert(block.name.clone(), Arc::new(Self::without_blocks(rules)));
        }
        layer
    }

    fn without_blocks(mut merged: MergedRules) -> Self {
        derive_intentions(&mut merged);
        let mut builders: [Option<RuleTableBuilder>; Resource::ALL.len()] = Default::default();
        for (label, entry) in merged {
            let builder = builders[label.resource as usize].get_or_insert_default();
            builder.add(label.prefix, label.name, entry);
        }
        Self {
            tables: builders.map(|builder| builder.map(|builder| Box::new(builder.build()))),
            namespaces: BTreeMap::new(),
            prefixes: BTreeMap::new(),
            home_marks: BTreeSet::new(),
            source: LayerSource::default(),
        }
    }

    /// Returns those of these layers and of their blocks that apply to a namespace.
    pub(super) fn in_namespace(layers: &[Arc<Self>], namespace: &str) -> Vec<Arc<Self>> {
        let lengths = 0..=namespace.len().min(NAME_BYTES_MAX);
        let mut found = Vec::new();
        for layer in layers {
            found.extend(match namespace {
                DEFAULT_NAMESPACE => Some(Arc::clone(layer)),
                name => layer.namespaces.get(name).cloned(),
            });
            let prefixes = lengths.clone().filter_map(|length| namespace.get(..length));
            found.extend(prefixes.filter_map(|prefix| layer.prefixes.get(prefix)).cloned());
        }
        found
    }

    /// Returns the names of the `namespace` blocks.
    pub(super) fn named_namespaces(&self) -> impl Iterator<Item = &str> {
        self.namespaces.keys().map(String::as_str)
    }

    /// Returns the prefixes of the `namespace_prefix` blocks.
    pub(super) fn namespace_prefixes(&self) -> impl Iterator<Item = &str> {
        self.prefixes.keys().map(String::as_str)
    }

    /// Approximate memory of the rules, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let tables = self.tables.iter().flatten();
        let blocks = self.namespaces.iter().chain(&self.prefixes);
        size_of::<Self>()
            + tables.map(|table| size_of::<RuleTable>() + table.bytes()).sum::<usize>()
            + blocks.map(|(name, block)| 2 * name.len() + block.bytes()).sum::<usize>()
            + self.home_marks.iter().map(|name| size_of::<String>() + name.len()).sum::<usize>()
    }
}

/// Adds the rules of a policy. Of two rules with the same label, the stronger one counts.
fn merge(
    merged: &mut MergedRules,
    rules: BTreeMap<RuleSelector, AccessLevel>,
    policy: &Name,
    block: Option<&Arc<NamespaceBlock>>,
) {
    for (label, level) in rules {
        if merged.get(&label).is_none_or(|old| old.level < level) {
            let (policy, block) = (Name::clone(policy), block.cloned());
            merged.insert(label, MergedRule { level, derived_from: None, policy, block });
        }
    }
}

/// Adds the missing rules for intentions. They follow from the rules for services: a token that may
/// read a service may also read its intentions.
fn derive_intentions(rules: &mut MergedRules) {
    let services = rules.iter().filter(|(label, _)| label.resource == Resource::Service);
    let derived: Vec<(RuleSelector, MergedRule)> = services
        .map(|(label, entry)| {
            let level = match entry.level {
                AccessLevel::Deny => AccessLevel::Deny,
                _ => AccessLevel::Read,
            };
            let label = RuleSelector { resource: Resource::Intention, ..label.clone() };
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
    pub(super) fn find(self, name: &[u8]) -> Option<FoundRule<'a>> {
        let found = self.tables().filter_map(|table| table.find(self.resource, name));
        found.max_by_key(FoundRule::precedence)
    }

    /// See [`RuleTable::covering`].
    pub(super) fn covering(self, name: &[u8]) -> Option<FoundRule<'a>> {
        let found = self.tables().filter_map(|table| table.covering(self.resource, name));
        found.max_by_key(FoundRule::precedence)
    }

    /// Returns the rules whose label begins with `prefix`, except those that another layer
    /// overrules.
    pub(super) fn below(self, prefix: &[u8]) -> impl Iterator<Item = FoundRule<'a>> {
        self.tables().flat_map(move |table| {
            table.below(self.resource, prefix).filter(move |rule| {
                !self.tables().any(|other| !std::ptr::eq(other, table) && other.overrules(rule))
            })
        })
    }

    fn tables(self) -> impl Iterator<Item = &'a RuleTable> {
        self.layers.iter().filter_map(move |layer| layer.tables[self.resource as usize].as_deref())
    }
}
