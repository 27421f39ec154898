//! Parses each policy once, however many tokens have it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use super::layer::RuleLayer;
use super::{AclIdentity, Authority, PolicyRules, RulesError};
use crate::id::{AclId, LogIndex, Name};
use crate::row::AclPolicyV1;

/// Memory from which a cache of tokens must drop some of them, in bytes.
const BYTES_MAX: usize = 128 << 20;
/// Size of the rules from which a policy gets a layer of its own, in bytes. The smaller policies of
/// a token are combined, because each decision looks at all layers.
const LARGE_BYTES_MIN: usize = 2 << 10;
/// Maximum number of policies of one token that get a layer of their own.
const LARGE_MAX: usize = 8;

/// The rules of a stored policy cannot be parsed. Its tokens are then unusable, because the policy
/// may deny something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("policy \"{policy}\": {cause}")]
pub struct UnreadablePolicy {
    policy: Name,
    cause: RulesError,
}

/// The parsed policies of the tokens in a cache. They are freed with the last [`Authority`] that
/// uses them, so the cache limits their memory by dropping tokens.
#[derive(Debug)]
pub struct ParsedPolicyCache {
    index: Mutex<LayerIndex>,
    /// Memory of all layers that exist.
    total: Arc<LayerBytes>,
    bytes_max: usize,
}

#[derive(Debug, Default)]
struct LayerIndex {
    /// Layers by the ids and modify indexes of their policies.
    layers: BTreeMap<Vec<(AclId, LogIndex)>, Weak<RuleLayer>>,
    /// Number of entries above which those of freed layers are removed.
    sweep_above: usize,
}

/// The policies of a shared layer. Counts the memory of the layer until it is dropped.
#[derive(Debug, Default)]
pub(super) struct LayerSource {
    policies: Vec<Arc<AclPolicyV1>>,
    bytes: usize,
    total: Arc<LayerBytes>,
}

impl Drop for LayerSource {
    fn drop(&mut self) {
        let before = self.total.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.total.report(before - self.bytes);
    }
}

/// The memory of all layers of one cache, in bytes.
#[derive(Default)]
struct LayerBytes {
    bytes: AtomicUsize,
    on_change: Option<Box<dyn Fn(usize) + Send + Sync>>,
}

impl LayerBytes {
    fn report(&self, bytes: usize) {
        if let Some(on_change) = &self.on_change {
            on_change(bytes);
        }
    }
}

impl fmt::Debug for LayerBytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.bytes.fmt(formatter)
    }
}

impl Default for ParsedPolicyCache {
    fn default() -> Self {
        Self::with_limit(BYTES_MAX)
    }
}

impl ParsedPolicyCache {
    /// Creates an empty set that is full above this number of bytes.
    pub fn with_limit(bytes_max: usize) -> Self {
        Self { index: Mutex::default(), total: Arc::default(), bytes_max }
    }

    /// Like [`ParsedPolicyCache::with_limit`]. `on_change` gets each new value of [`ParsedPolicyCache::bytes`].
    pub fn measured(bytes_max: usize, on_change: impl Fn(usize) + Send + Sync + 'static) -> Self {
        let total = LayerBytes { on_change: Some(Box::new(on_change)), ..LayerBytes::default() };
        Self { total: Arc::new(total), ..Self::with_limit(bytes_max) }
    }

    /// Returns what a token may do. Replaces the policies in `identity` by equal ones that other
    /// tokens have too, so that their texts are also kept only once.
    pub fn compile(&self, identity: &mut AclIdentity) -> Result<Authority, UnreadablePolicy> {
        let mut policies: Vec<_> = identity.policies.iter_mut().collect();
        policies.sort_by_key(|policy| (Reverse(policy.rules.len()), policy.id));
        let large = policies.partition_point(|policy| policy.rules.len() >= LARGE_BYTES_MIN);
        let (large, small) = policies.split_at_mut(large.min(LARGE_MAX));
        let mut layers = Vec::new();
        for group in large.chunks_mut(1).chain([small]).filter(|group| !group.is_empty()) {
            let layer = self.layer(group.iter().map(|policy| Arc::clone(policy)).collect())?;
            for (policy, shared) in group.iter_mut().zip(&layer.source.policies) {
                **policy = Arc::clone(shared);
            }
            layers.push(layer);
        }
        Ok(Authority::of_layers(layers, identity.default_allow))
    }

    /// Approximate memory of the policies that are in use, as texts and parsed, in bytes.
    pub fn bytes(&self) -> usize {
        self.total.bytes.load(Ordering::Relaxed)
    }

    /// Whether the cache must drop tokens to free memory.
    pub fn is_full(&self) -> bool {
        self.bytes() > self.bytes_max
    }

    /// Returns the layer for these policies. Creates it if it does not exist.
    fn layer(&self, policies: Vec<Arc<AclPolicyV1>>) -> Result<Arc<RuleLayer>, UnreadablePolicy> {
        let key: Vec<_> = policies.iter().map(|policy| (policy.id, policy.modify_index)).collect();
        let known = self.index().layers.get(&key).and_then(Weak::upgrade);
        // Compare the contents too, because indexes can repeat after a restore.
        if let Some(layer) = known.filter(|layer| layer.source.policies == policies) {
            return Ok(layer);
        }
        let parsed = policies.iter().map(|row| {
            let policy = Name::clone(&row.name);
            match PolicyRules::of_policy(row) {
                Ok(rules) => Ok((policy, rules)),
                Err(cause) => Err(UnreadablePolicy { policy, cause }),
            }
        });
        let mut layer = RuleLayer::new(parsed.collect::<Result<Vec<_>, _>>()?);
        let text_bytes = |row: &Arc<AclPolicyV1>| {
            size_of::<AclPolicyV1>() + row.name.len() + row.description.len() + row.rules.len()
        };
        let bytes = layer.bytes() + policies.iter().map(text_bytes).sum::<usize>();
        let before = self.total.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.total.report(before + bytes);
        layer.source = LayerSource { policies, bytes, total: Arc::clone(&self.total) };
        let layer = Arc::new(layer);
        let mut index = self.index();
        if index.layers.len() > index.sweep_above {
            index.layers.retain(|_, layer| layer.strong_count() > 0);
            index.sweep_above = 2 * index.layers.len();
        }
        index.layers.insert(key, Arc::downgrade(&layer));
        Ok(layer)
    }

    fn index(&self) -> MutexGuard<'_, LayerIndex> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
