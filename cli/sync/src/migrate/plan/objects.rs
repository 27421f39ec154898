//! Compares policies, tokens and the other objects that are copied one at a time.

use std::collections::{BTreeMap, BTreeSet};

use model::AclId;
use model::hash::short_hash;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::DifferenceKind;
use super::record::CopyRecord;
use crate::fields::{compact, text, without};
use crate::migrate::inventory::{AUTHORITY, MigratedObject, ObjectType, SkippedItem, expiry_ms};
use crate::migrate::read::ClusterObjects;

/// No cluster creates a token that expires within a minute. This adds time for the copy.
const LIFE_MIN_MS: u64 = 65_000;
/// Is recorded in place of a hash for an object that may or may not have been written.
const UNCERTAIN: u64 = 0;

/// An object to create, update or delete.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ObjectWrite {
    pub(crate) kind: ObjectType,
    pub(crate) name: String,
    /// The hash of what identifies the object in both clusters.
    pub(crate) identity: u64,
    pub(crate) action: ObjectAction,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ObjectAction {
    Create(Value),
    /// Has the id of the object in the target.
    Update(String, Value),
    Delete(String),
}

impl ObjectWrite {
    pub(crate) fn what(&self) -> String {
        self.kind.describe(&self.name)
    }

    /// Returns words such as `create policy "app"`.
    pub(crate) fn line(&self) -> String {
        let verb = match self.action {
            ObjectAction::Create(_) => "create",
            ObjectAction::Update(..) => "update",
            ObjectAction::Delete(_) => "delete",
        };
        format!("{verb} {}", self.what())
    }
}

/// One object as each cluster has it.
#[derive(Debug)]
struct ObjectPair {
    kind: ObjectType,
    name: String,
    identity: u64,
    source: Option<MigratedObject>,
    target: Option<MigratedObject>,
}

impl ObjectPair {
    fn difference(&self) -> Option<DifferenceKind> {
        let [new, old] = [&self.source, &self.target].map(|it| it.as_ref().map(|it| &it.body));
        DifferenceKind::between(new, old)
    }

    /// Returns the hash by which the record knows the source's object.
    fn content_hash(&self) -> Option<u64> {
        let mut body = compact(&without(&self.source.as_ref()?.body, &["AccessorID"]));
        body.sort_all_objects();
        Some(secret_hash(&body.to_string()))
    }
}

/// The objects that both clusters can have.
#[derive(Debug)]
pub(crate) struct ObjectComparison {
    /// In the order of their kinds and names.
    pairs: Vec<ObjectPair>,
    /// What the source has, and the target cannot get.
    pub(crate) omissions: Vec<SkippedItem>,
}

impl ObjectComparison {
    /// Leaves out the token that is used for the target, so that the command never changes its own rights.
    pub(crate) fn new(source: &ClusterObjects, target: &ClusterObjects) -> Self {
        let mut omissions = source.omissions.clone();
        let mut pairs = pairs(source, target);
        if source.has_acls && !target.has_acls {
            let why = "Consul uses ACLs, but Muster does not; set acl.enabled";
            omissions.push(SkippedItem::error("policies, roles and tokens", why));
        }
        if !(source.has_acls && target.has_acls) {
            pairs.retain(|_, pair| !pair.kind.needs_acls());
        }

        let mut take_token = |secret: &String| pairs.remove(&identity(ObjectType::Token, secret));
        target.secret.as_ref().and_then(&mut take_token);
        // Only a token from the configuration can have such a secret, in Consul as in Muster.
        let configured = source.secret.as_ref().filter(|secret| secret.parse::<AclId>().is_err());
        if configured.and_then(take_token).is_some_and(|pair| pair.target.is_none()) {
            let why =
                "its secret is not a UUID; to keep it, set it as acl.tokens.initial_management";
            omissions.push(SkippedItem::note("the token of -from-token", why));
        }

        let is_one_sided = |it: &ObjectPair| it.source.is_none() || it.target.is_none();
        let settings =
            pairs.extract_if(.., |_, it| it.kind == ObjectType::Settings && is_one_sided(it));
        for (_, pair) in settings {
            if pair.name == AUTHORITY && pair.source.is_some() {
                let what = pair.kind.describe(&pair.name);
                omissions.push(SkippedItem::note(what, "Muster has the service mesh off"));
            }
        }

        let mut pairs: Vec<ObjectPair> = pairs.into_values().collect();
        pairs.sort_by(|one, other| (one.kind, &one.name).cmp(&(other.kind, &other.name)));
        Self { pairs, omissions }
    }

    /// Leaves out the objects that the primary datacenter owns.
    pub(crate) fn keep_local(&mut self) {
        let is_global = |pair: &ObjectPair| {
            pair.source.iter().chain(&pair.target).any(|object| object.is_global(pair.kind))
        };
        self.pairs.retain(|pair| !is_global(pair));
    }

    pub(crate) fn source_count(&self) -> usize {
        self.pairs.iter().filter(|pair| pair.source.is_some()).count()
    }

    /// Returns the words for each object that differs, with its difference.
    pub(crate) fn differences(&self) -> impl Iterator<Item = (String, DifferenceKind)> {
        self.pairs.iter().filter_map(|it| Some((it.kind.describe(&it.name), it.difference()?)))
    }

    /// Returns the writes for the changes that the source has had since the record. With an empty
    /// record, they give the target all objects of the source. Never changes a secret.
    ///
    /// Tokens are deleted first, because that is urgent. Other objects are deleted last, so that a
    /// token never lacks a policy that was only renamed.
    pub(crate) fn writes(&mut self, record: &CopyRecord, now_ms: u64) -> Vec<ObjectWrite> {
        let write = |pair: &ObjectPair, action| ObjectWrite {
            kind: pair.kind,
            name: pair.name.clone(),
            identity: pair.identity,
            action,
        };
        let is_gone =
            |pair: &ObjectPair| pair.source.is_none() && record.get(pair.identity).is_some();
        let deletions = self.pairs.iter().rev().filter(|pair| is_gone(pair)).filter_map(|pair| {
            Some(write(pair, ObjectAction::Delete(pair.target.as_ref()?.id.clone())))
        });
        let (mut writes, last): (Vec<_>, Vec<_>) =
            deletions.partition(|it| it.kind == ObjectType::Token);

        let staying = self.pairs.iter().filter(|it| it.kind == ObjectType::Token && !is_gone(it));
        let accessors: BTreeSet<&str> =
            staying.filter_map(|it| Some(it.target.as_ref()?.id.as_str())).collect();
        for pair in &self.pairs {
            let Some(MigratedObject { id, body }) = &pair.source else { continue };
            let copied = record.get(pair.identity).filter(|hash| *hash != UNCERTAIN);
            if pair.difference().is_none() || copied == pair.content_hash() {
                continue;
            }

            let what = || pair.kind.describe(&pair.name);
            match (&pair.target, pair.kind) {
                (Some(old), _) => {
                    writes.push(write(pair, ObjectAction::Update(old.id.clone(), body.clone())))
                }
                // The token was revoked in Muster.
                (None, ObjectType::Token) if copied.is_some() => {}
                (None, ObjectType::Token) if accessors.contains(id.as_str()) => {
                    let why = "Muster has this accessor id with another secret; delete that token";
                    self.omissions.push(SkippedItem::error(what(), why));
                }
                (None, ObjectType::Token)
                    if expiry_ms(body).is_some_and(|ms| ms < now_ms + LIFE_MIN_MS) =>
                {
                    self.omissions.push(SkippedItem::note(what(), "it expires within a minute"));
                }
                (None, _) => writes.push(write(pair, ObjectAction::Create(body.clone()))),
            }
        }
        writes.extend(last);
        writes
    }

    /// Records the source's objects as copied, after the writes of [`Self::writes`]. `tried` has the
    /// identities of those writes, and `refused` of the ones that have failed.
    pub(crate) fn remember(
        &self,
        record: &mut CopyRecord,
        tried: &BTreeSet<u64>,
        refused: &BTreeSet<u64>,
    ) {
        for pair in self.pairs.iter().filter(|pair| !refused.contains(&pair.identity)) {
            if pair.target.is_some() || tried.contains(&pair.identity) {
                record.set(pair.identity, pair.content_hash());
            }
        }
    }

    pub(crate) fn identities(&self) -> BTreeSet<u64> {
        self.pairs.iter().map(|pair| pair.identity).collect()
    }
}

/// Records that these writes begin. If they are interrupted, a later revocation still finds the copy.
pub(crate) fn announce(record: &mut CopyRecord, writes: &[ObjectWrite]) {
    for write in writes {
        record.set(write.identity, record.get(write.identity).or(Some(UNCERTAIN)));
    }
}

/// Pairs the objects of both clusters by their identities.
fn pairs(source: &ClusterObjects, target: &ClusterObjects) -> BTreeMap<u64, ObjectPair> {
    let mut pairs = BTreeMap::new();
    for (objects, is_source) in [(target, false), (source, true)] {
        for ((kind, name), object) in &objects.inventory {
            let identity = match kind {
                ObjectType::Token => identity(*kind, text(&object.body, "SecretID")),
                ObjectType::BindingRule => identity(*kind, name),
                _ => identity(*kind, &name.to_lowercase()),
            };
            let new = || ObjectPair {
                kind: *kind,
                name: name.clone(),
                identity,
                source: None,
                target: None,
            };
            let pair = pairs.entry(identity).or_insert_with(new);
            let mut object = object.clone();
            // The accessor ids differ if the target has created its token from `initial_management`.
            if *kind == ObjectType::Token {
                object.body["AccessorID"] = pair.name.as_str().into();
            }
            *if is_source { &mut pair.source } else { &mut pair.target } = Some(object);
        }
    }
    pairs
}

fn identity(kind: ObjectType, name: &str) -> u64 {
    secret_hash(&kind.describe(name))
}

/// Returns a hash that reveals nothing about its text. Results are stored, so it must never change.
fn secret_hash(text: &str) -> u64 {
    short_hash(Sha256::new_with_prefix(text))
}

#[cfg(test)]
mod tests;
