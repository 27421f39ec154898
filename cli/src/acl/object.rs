//! Finds objects by id, by the beginning of an id, and by name.

use client::{BlockingClient, parse};
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, Failure, out};
use reqwest::Method;
use serde_json::{Map, Value};

use super::moves::{self, EditPreview};
use super::{body, required};

/// Length of a complete id.
const ID_LENGTH: usize = 36;

/// A kind of object that has ids.
pub(super) struct ObjectKind {
    /// Name of the kind, for use within a sentence.
    word: &'static str,
    /// Name of the kind, for the beginning of a sentence.
    title: &'static str,
    /// URL path of an object, without its id at the end.
    pub(super) one: &'static str,
    /// URL path of the list of all objects.
    pub(super) all: &'static str,
    /// Field of an object that contains its id.
    id: &'static str,
    /// Whether tokens get permissions through such objects, so that a deletion can move them.
    is_linked: bool,
    /// Short name of an object that every cluster has, and its id.
    builtin: Option<(&'static str, &'static str)>,
}

pub(super) static TOKEN: ObjectKind = ObjectKind {
    word: "token",
    title: "Token",
    one: "/v1/acl/token",
    all: "/v1/acl/tokens",
    id: "AccessorID",
    is_linked: false,
    builtin: Some(("anonymous", "00000000-0000-0000-0000-000000000002")),
};
pub(super) static USER: ObjectKind = ObjectKind {
    word: "user",
    title: "User",
    one: "/v1/acl/user",
    all: "/v1/acl/users",
    id: "Name",
    is_linked: false,
    builtin: None,
};
pub(super) static POLICY: ObjectKind = ObjectKind {
    word: "policy",
    title: "Policy",
    one: "/v1/acl/policy",
    all: "/v1/acl/policies",
    id: "ID",
    is_linked: true,
    builtin: Some(("global-management", "00000000-0000-0000-0000-000000000001")),
};
pub(super) static ROLE: ObjectKind = ObjectKind {
    word: "role",
    title: "Role",
    one: "/v1/acl/role",
    all: "/v1/acl/roles",
    id: "ID",
    is_linked: true,
    builtin: None,
};
pub(super) static BINDING_RULE: ObjectKind = ObjectKind {
    word: "binding rule",
    title: "Binding rule",
    one: "/v1/acl/binding-rule",
    all: "/v1/acl/binding-rules",
    id: "ID",
    is_linked: false,
    builtin: None,
};

impl ObjectKind {
    /// Returns the complete id of the object whose id begins with `beginning`.
    pub(super) fn whole_id(
        &self,
        agent: &BlockingClient,
        beginning: &str,
    ) -> Result<String, Failure> {
        if let Some((_, id)) = self.builtin.filter(|(name, _)| *name == beginning) {
            return Ok(id.to_owned());
        }
        if beginning.len() >= ID_LENGTH {
            return Ok(beginning.to_owned());
        }
        let all: Vec<Value> = agent.get(self.all, &[])?;
        let ids = all.iter().filter_map(|object| object[self.id].as_str());
        self.only_match(beginning, ids)
    }

    fn only_match<'a>(
        &self,
        beginning: &str,
        ids: impl Iterator<Item = &'a str>,
    ) -> Result<String, Failure> {
        let wanted = beginning.to_ascii_lowercase();
        let mut found = ids.filter(|id| id.to_ascii_lowercase().starts_with(&wanted));
        match (found.next(), found.next()) {
            (Some(id), None) => Ok(id.to_owned()),
            (None, _) => Err(format!("No such {} ID with prefix: {beginning}", self.word).into()),
            (Some(_), Some(_)) => Err(format!("Partial {} ID is not unique", self.word).into()),
        }
    }

    /// Returns the URL path of the object with this id.
    pub(super) fn path(&self, id: &str) -> String {
        client::path(self.one, id)
    }

    /// Reads the object that `-id` or `-name` selects. Returns the agent's JSON.
    pub(super) fn chosen(
        &self,
        agent: &BlockingClient,
        given: &ParsedArgs,
    ) -> Result<Vec<u8>, Failure> {
        let path = match (given.get("id"), given.get("name")) {
            (Some(id), _) if !id.is_empty() => self.path(&self.whole_id(agent, id)?),
            (_, Some(name)) if !name.is_empty() => {
                client::path(&format!("{}/name", self.one), name)
            }
            _ => return Err("Must specify either the -id or -name parameters".into()),
        };
        self.read(agent, &path)
    }

    /// Reads an object. Returns the agent's JSON.
    pub(super) fn read(&self, agent: &BlockingClient, path: &str) -> Result<Vec<u8>, Failure> {
        let answer = agent.ok(Method::GET, path, &[], None);
        answer.map_err(|error| format!("cannot read the {}: {error}", self.word).into())
    }

    /// Writes a changed object back. Returns the agent's JSON.
    pub(super) fn write(
        &self,
        agent: &BlockingClient,
        object: Map<String, Value>,
    ) -> Result<Vec<u8>, Failure> {
        Ok(agent.put(&self.path(self.id_of(&object)), &[], body(object))?)
    }

    /// Like [`ObjectKind::write`], for an object whose changes can move tokens to another namespace.
    pub(super) fn write_confirmed(
        &self,
        agent: &BlockingClient,
        given: &ParsedArgs,
        object: Map<String, Value>,
    ) -> Result<Vec<u8>, Failure> {
        let edit = moves::edit(self.word, self.id_of(&object), object.clone().into());
        let preview = EditPreview::confirmed(agent, given, edit)?;

        let written = agent.put(&self.path(self.id_of(&object)), preview.query(), body(object))?;
        preview.warn();
        Ok(written)
    }

    fn id_of<'a>(&self, object: &'a Map<String, Value>) -> &'a str {
        object.get(self.id).and_then(Value::as_str).unwrap_or_default()
    }

    /// Deletes the object that `-id` or `-name` selects.
    pub(super) fn delete_chosen(
        &self,
        agent: &BlockingClient,
        given: &ParsedArgs,
    ) -> CommandResult {
        match given.get("id").filter(|id| !id.is_empty()) {
            Some(id) => self.delete(agent, given, &self.whole_id(agent, id)?),
            None => {
                let found: Value = parse(&self.chosen(agent, given)?)?;
                self.delete(agent, given, found[self.id].as_str().unwrap_or_default())
            }
        }
    }

    /// Deletes the object with this id.
    pub(super) fn delete(
        &self,
        agent: &BlockingClient,
        given: &ParsedArgs,
        id: &str,
    ) -> CommandResult {
        let preview = match self.is_linked {
            true => EditPreview::confirmed(agent, given, moves::edit(self.word, id, Value::Null))?,
            false => EditPreview::default(),
        };

        agent.ok(Method::DELETE, &self.path(id), preview.query(), None)?;
        preview.warn();
        out::line(format!("{} \"{id}\" deleted successfully", self.title));
        Ok(())
    }

    /// Returns the object to which an update applies the flags: the existing one, or with
    /// `-no-merge` an empty one with the same id.
    pub(super) fn base(
        &self,
        given: &ParsedArgs,
        existing: Map<String, Value>,
    ) -> Result<Map<String, Value>, Failure> {
        if !given.is("no-merge") {
            return Ok(existing);
        }
        required(given, "name")?;
        Ok(existing.into_iter().filter(|(field, _)| field == self.id).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beginning_of_an_id_selects_one_object() {
        let ids = ["ab12", "ab34", "cd56"];
        let find = |beginning| POLICY.only_match(beginning, ids.into_iter());
        let said = |beginning| match find(beginning) {
            Err(Failure::Message(text)) => text,
            other => panic!("{other:?}"),
        };
        assert_eq!(find("c").expect("one"), "cd56");
        assert_eq!(find("AB3").expect("one"), "ab34");
        assert_eq!(said("ab"), "Partial policy ID is not unique");
        assert_eq!(said("x"), "No such policy ID with prefix: x");
    }
}
