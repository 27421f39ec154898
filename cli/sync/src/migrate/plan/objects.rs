//! Compares policies, tokens and the other objects that are copied one at a time.

use std::collections::BTreeMap;

use serde_json::Value;

use super::DifferenceKind;
use crate::fields::{differing, text};
use crate::migrate::inventory::{ObjectInventory, ObjectType, SkippedItem};

/// An object to create or update.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ObjectWrite {
    pub(crate) kind: ObjectType,
    pub(crate) name: String,
    /// Id of the object in the target, if it exists there.
    pub(crate) existing: Option<String>,
    pub(crate) body: Value,
}

/// The objects of both clusters.
#[derive(Debug)]
pub(crate) struct ObjectComparison {
    source: ObjectInventory,
    target: ObjectInventory,
}

impl ObjectComparison {
    /// Tokens with the same secret count as the same token. Their accessor ids differ if the
    /// target has created its own from `initial_management`.
    pub(crate) fn new(source: ObjectInventory, target: ObjectInventory) -> Self {
        let tokens = target.iter().filter(|((kind, _), _)| *kind == ObjectType::Token);
        let accessors: BTreeMap<&str, &String> =
            tokens.map(|((_, id), token)| (text(&token.body, "SecretID"), id)).collect();
        let source = source.into_iter().map(|((kind, mut name), mut object)| {
            if let Some(id) = accessors.get(text(&object.body, "SecretID")) {
                name = id.to_string();
                object.body["AccessorID"] = id.as_str().into();
            }
            ((kind, name), object)
        });
        Self { source: source.collect(), target }
    }

    /// Leaves out the token with this secret, on both sides.
    pub(crate) fn ignore_token(&mut self, secret: &str) {
        for objects in [&mut self.source, &mut self.target] {
            objects.retain(|_, object| object.body["SecretID"] != secret);
        }
    }

    pub(crate) fn source_count(&self) -> usize {
        self.source.len()
    }

    /// Returns one line for each difference.
    pub(crate) fn differences(&self) -> Vec<String> {
        let changed = self.source.iter().filter_map(|(key, object)| match self.target.get(key) {
            Some(old) => {
                Some((key, DifferenceKind::in_fields(differing(&object.body, &old.body))?))
            }
            None => Some((key, DifferenceKind::OnlyInSource)),
        });
        let extra = self.target.keys().filter(|key| !self.source.contains_key(key));
        let all = changed.chain(extra.map(|key| (key, DifferenceKind::OnlyInTarget)));
        all.map(|((kind, name), difference)| difference.line(&kind.describe(name))).collect()
    }

    /// Returns the writes that give the target all objects of the source. Never changes a secret.
    pub(crate) fn writes(&self, omissions: &mut Vec<SkippedItem>) -> Vec<ObjectWrite> {
        let mut writes = Vec::new();
        for (key @ (kind, name), object) in &self.source {
            let old = self.target.get(key);
            if old.is_some_and(|old| old.body["SecretID"] != object.body["SecretID"]) {
                let why = "Muster has this accessor id with another secret; delete that token";
                omissions.push(SkippedItem::error(kind.describe(name), why));
            } else if old.is_none_or(|old| !differing(&object.body, &old.body).is_empty()) {
                writes.push(ObjectWrite {
                    kind: *kind,
                    name: name.clone(),
                    existing: old.map(|old| old.id.clone()),
                    body: object.body.clone(),
                });
            }
        }
        writes
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::migrate::inventory::MigratedObject;

    fn tokens(list: &[(&str, &str, &str)]) -> ObjectInventory {
        let token = |(id, secret, description): &(&str, &str, &str)| {
            let body = json!({"AccessorID": id, "SecretID": secret, "Description": description});
            ((ObjectType::Token, (*id).to_owned()), MigratedObject { id: (*id).to_owned(), body })
        };
        list.iter().map(token).collect()
    }

    #[test]
    fn tokens_are_created_and_updated_but_no_secret_changes() {
        let source = [("a", "s1", ""), ("b", "s2", "new"), ("c", "s3", ""), ("d", "s4", "")];
        let target = [("b", "s2", "old"), ("c", "other", ""), ("x", "s4", ""), ("y", "s5", "")];
        let mut comparison = ObjectComparison::new(tokens(&source), tokens(&target));
        let mut omissions = Vec::new();
        let writes = comparison.writes(&mut omissions);
        let writes: Vec<_> =
            writes.iter().map(|write| (&*write.name, write.existing.is_some())).collect();
        assert_eq!(writes, [("a", false), ("b", true)]);
        assert!(omissions.len() == 1 && omissions[0].line().starts_with("cannot copy token \"c\""));

        comparison.ignore_token("s1");
        let wanted = [
            "different: token \"b\": Description",
            "different: token \"c\": SecretID",
            "only in Muster: token \"y\"",
        ];
        assert_eq!(comparison.differences(), wanted);
    }
}
