//! Tags of gossip members, stored compactly enough for ten thousand members.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::id::{Name, NodeId};

/// Tag that repeats the node's id.
const ID: &str = "id";

/// Tags of a member: names and values, sorted by name.
///
/// Most members of a pool have the same tags, except `id`, which repeats the node's id. Therefore,
/// members with equal tags share one copy of all tags except `id` (see [`TagSets`]). The text of
/// `id` is created on demand.
#[derive(Clone, PartialEq, Eq)]
pub struct Tags {
    set: Arc<TagSet>,
    node: NodeId,
}

/// The tags that several members can share.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct TagSet {
    /// Names and values, sorted by name.
    pairs: Vec<(Name, Name)>,
    /// Whether the member also has an `id` tag, whose value is the id of its node.
    id: bool,
}

impl TagSet {
    /// FNV-1a hash over all texts and their lengths; the same on every machine.
    fn fingerprint(&self) -> u64 {
        let texts = self.pairs.iter().flat_map(|(name, value)| [name, value]);
        let bytes = texts.flat_map(|text| {
            let length = u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes();
            length.into_iter().chain(text.bytes())
        });
        let all = std::iter::once(u8::from(self.id)).chain(bytes);
        all.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        })
    }
}

impl Tags {
    /// Returns the value of a tag.
    pub fn get(&self, name: &str) -> Option<Cow<'_, str>> {
        if name == ID && self.set.id {
            return Some(Cow::Owned(self.node.to_string()));
        }
        let pairs = &self.set.pairs;
        let at = pairs.binary_search_by(|(known, _)| (**known).cmp(name)).ok()?;
        Some(Cow::Borrowed(&pairs[at].1))
    }

    /// Whether the tag exists.
    pub fn contains_key(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Returns the same tags, with the `id` tag of another node.
    pub fn of_node(&self, node: NodeId) -> Self {
        let node = if self.set.id { node } else { self.node };
        Self { set: Arc::clone(&self.set), node }
    }

    /// Hash of all tags except the node's id. Equal for nodes whose tags differ only in their id.
    pub fn fingerprint(&self) -> u64 {
        self.set.fingerprint()
    }

    /// Number of tags.
    pub fn len(&self) -> usize {
        self.set.pairs.len() + usize::from(self.set.id)
    }

    /// Whether there are no tags.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All tags, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Cow<'_, str>)> {
        let pairs = &self.set.pairs;
        let (before, after) = pairs.split_at(pairs.partition_point(|(name, _)| **name < *ID));
        let id = self.set.id.then(|| (ID, Cow::Owned(self.node.to_string())));
        before.iter().map(texts).chain(id).chain(after.iter().map(texts))
    }
}

fn texts((name, value): &(Name, Name)) -> (&str, Cow<'_, str>) {
    (name, Cow::Borrowed(value))
}

impl Default for Tags {
    fn default() -> Self {
        Self { set: Arc::default(), node: NodeId([0; 16]) }
    }
}

impl fmt::Debug for Tags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl From<BTreeMap<Name, Name>> for Tags {
    fn from(mut tags: BTreeMap<Name, Name>) -> Self {
        // Store the value of the `id` tag in binary form only if it is a UUID in canonical form.
        // Otherwise the original text could not be recreated.
        let node = tags
            .get(ID)
            .and_then(|text| text.parse::<NodeId>().ok().filter(|node| node.to_string() == **text));
        if node.is_some() {
            tags.remove(ID);
        }
        let set = TagSet { pairs: tags.into_iter().collect(), id: node.is_some() };
        Self { set: Arc::new(set), node: node.unwrap_or(NodeId([0; 16])) }
    }
}

/// If a name occurs several times, only its last value is used.
impl FromIterator<(Name, Name)> for Tags {
    fn from_iter<I: IntoIterator<Item = (Name, Name)>>(tags: I) -> Self {
        tags.into_iter().collect::<BTreeMap<_, _>>().into()
    }
}

impl<const N: usize> From<[(Name, Name); N]> for Tags {
    fn from(tags: [(Name, Name); N]) -> Self {
        tags.into_iter().collect()
    }
}

/// The distinct tag sets of a pool. There are few of them, regardless of the number of members.
#[derive(Debug, Default)]
pub struct TagSets(BTreeSet<Arc<TagSet>>);

impl TagSets {
    /// Replaces the set in `tags` by the equal set of this collection, so that members with equal
    /// tags share memory. If there is no equal set, adds the set to the collection.
    pub fn share(&mut self, tags: &mut Tags) {
        if let Some(known) = self.0.get(&tags.set) {
            tags.set = Arc::clone(known);
        } else {
            self.0.insert(Arc::clone(&tags.set));
        }
    }

    /// Whether several members have this set of tags. If so, the members of the pool probably know
    /// the set, and its fingerprint is sufficient in messages.
    pub fn is_common(&self, tags: &Tags) -> bool {
        // The count includes the reference that this collection holds.
        self.0.get(&tags.set).is_some_and(|set| Arc::strong_count(set) > 4)
    }

    /// Finds the set of tags with this [fingerprint](Tags::fingerprint), and adds the `id` tag of
    /// this node.
    pub fn find(&self, fingerprint: u64, node: NodeId) -> Option<Tags> {
        let set = self.0.iter().find(|set| set.fingerprint() == fingerprint)?;
        Some(Tags { set: Arc::clone(set), node: NodeId([0; 16]) }.of_node(node))
    }

    /// Removes sets that no member uses any more.
    pub fn forget_unused(&mut self) {
        self.0.retain(|set| Arc::strong_count(set) > 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID_TEXT: &str = "40e4a748-2192-161a-0510-9bf59fe950b5";

    fn tags(id: &str) -> Tags {
        let pairs = [("role", "node"), ("dc", "dc1"), ("id", id), ("vsn", "2")];
        Tags::from(pairs.map(|(name, value)| (name.into(), value.into())))
    }

    #[test]
    fn tags_are_returned_sorted_and_unchanged() {
        for id in [ID_TEXT, "40E4A748-2192-161a-0510-9bf59fe950b5", "", "web"] {
            let tags = tags(id);
            let found: Vec<(&str, String)> =
                tags.iter().map(|(name, value)| (name, value.into_owned())).collect();
            let wanted = [("dc", "dc1"), ("id", id), ("role", "node"), ("vsn", "2")];
            assert_eq!(found, wanted.map(|(name, value)| (name, value.to_owned())));
            assert_eq!((tags.len(), tags.get("id").as_deref()), (4, Some(id)));
            assert_eq!(tags.get("dc").as_deref(), Some("dc1"));
            assert!(!tags.contains_key("port") && tags.contains_key("vsn"));
        }
        assert!(Tags::default().is_empty() && Tags::default().get("id").is_none());
    }

    #[test]
    fn members_share_all_but_their_ids() {
        let mut sets = TagSets::default();
        let (mut one, mut other) = (tags(ID_TEXT), tags("40e4a748-2192-161a-0510-9bf59fe950b6"));
        sets.share(&mut one);
        sets.share(&mut other);
        assert!(Arc::ptr_eq(&one.set, &other.set));
        assert_ne!(one, other);
        assert_eq!(one.of_node(other.node), other);
        assert_eq!(Tags::default().of_node(other.node), Tags::default());
        assert_eq!(sets.find(one.fingerprint(), other.node).as_ref(), Some(&other));
        assert_eq!(sets.find(Tags::default().fingerprint(), other.node), None);
        assert!(!sets.is_common(&one));
        let more = vec![one.clone(); 3];
        assert!(sets.is_common(&one));
        drop(more);
        drop(one);
        sets.forget_unused();
        assert_eq!(sets.0.len(), 1);
        drop(other);
        sets.forget_unused();
        assert!(sets.0.is_empty());
    }
}
