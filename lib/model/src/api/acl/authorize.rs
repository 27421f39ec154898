//! Questions about the permissions of a token (`/v1/internal/acl/authorize`), and their answers.

use serde_json::Value;

use crate::acl::{Access, Authority, Resource};
use crate::api::input::{self, InputError, ObjectReader};
use crate::api::json::Json;
use crate::api::registration::refuse_partition;
use crate::text::duration::quote;

/// Maximum number of questions in one request.
pub const QUESTIONS_MAX: usize = 64;

/// A question: does the token allow this access? The response repeats the texts as the client
/// wrote them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessQuestion<'a> {
    resource: &'a str,
    access: &'a str,
    /// Name of the object; empty for resources without names.
    segment: &'a str,
    /// Namespace of the object; empty for that of the request.
    namespace: &'a str,
}

/// Parses the body of a request.
pub fn questions(body: &Value) -> Result<Vec<AccessQuestion<'_>>, InputError> {
    let items = match body {
        Value::Null => return Ok(Vec::new()),
        Value::Array(items) => items,
        other => {
            let found = input::kind(other);
            return Err(InputError::Whole { found, wanted: "[]ACLAuthorizationRequest" });
        }
    };
    let question = |item| {
        let mut object = ObjectReader::new(item, "ACLAuthorizationRequest")?;
        let read = AccessQuestion {
            resource: object.text(&["Resource"])?,
            access: object.text(&["Access"])?,
            segment: object.text(&["Segment"])?,
            namespace: object.text(&["Namespace"])?,
        };
        refuse_partition(&mut object)?;
        object.finish()?;
        Ok(read)
    };
    items.iter().map(question).collect()
}

/// Answers the questions in JSON. Returns an error if a question names an unknown resource or
/// access.
pub fn answers(questions: &[AccessQuestion<'_>], authority: &Authority) -> Result<Vec<u8>, String> {
    let answers: Vec<_> =
        questions.iter().map(|question| question.answer(authority)).collect::<Result<_, _>>()?;
    let mut json = Json::default();
    json.array(questions.iter().zip(answers), |json, (question, allowed)| {
        json.object(|fields| {
            fields.text("Resource", question.resource);
            fields.text("Access", question.access);
            fields.text_unless_empty("Segment", question.segment);
            fields.text_unless_empty("Namespace", question.namespace);
            fields.bool("Allow", allowed);
        });
    });
    Ok(json.into_bytes())
}

impl AccessQuestion<'_> {
    fn answer(&self, authority: &Authority) -> Result<bool, String> {
        let name = self.segment.as_bytes();
        let scoped = (!self.namespace.is_empty())
            .then(|| authority.in_namespace(&self.namespace.to_ascii_lowercase().into()));
        let authority = scoped.as_ref().unwrap_or(authority);
        let resource = Resource::parse(self.resource)
            .ok_or_else(|| format!("Invalid ACL resource requested: {}", quote(self.resource)))?;
        let access = match (resource, &*self.access.to_ascii_lowercase()) {
            (_, "read") => Access::Read,
            (_, "write") => Access::Write,
            (Resource::Key, "list") => Access::List,
            (Resource::Key | Resource::AppConfig, "write-prefix") => {
                return Ok(authority.allows_write_below(resource, name));
            }
            // Consul lacks this question. The web UI asks it before it offers to create an object,
            // whose name is not known yet.
            (_, "write-some") if resource.has_names() => {
                return Ok(authority.allows_some_below(resource, Access::Write, name));
            }
            // The web UI asks this to find a namespace that the user may read.
            (_, "read-some") if resource.has_names() => {
                return Ok(authority.allows_some_below(resource, Access::Read, name));
            }
            _ => {
                let (resource, access) = (self.resource, self.access);
                return Err(format!("Invalid access level for {resource} resource: {access}"));
            }
        };
        Ok(authority.allows(resource, access, name))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::acl::PolicyRules;

    fn authority() -> Authority {
        let rules = "operator = \"read\"\nkey_prefix \"a/\" { policy = \"write\" }\n\
                     key \"a/x\" { policy = \"list\" }\nservice \"web\" { policy = \"read\" }";
        Authority::new([("p".into(), PolicyRules::parse(rules).expect("valid"))], false)
    }

    #[test]
    fn each_question_comes_back_with_its_answer() {
        for (resource, access, segment, allowed) in [
            ("key", "write", "a/b", true),
            ("key", "WRITE", "b", false),
            ("key", "list", "a/x", true),
            ("key", "write", "a/x", false),
            ("key", "write-prefix", "a/b", true),
            ("key", "write-prefix", "a/", false),
            ("key", "write-some", "", true),
            ("key", "write-some", "a/b/", true),
            ("key", "write-some", "b/", false),
            ("service", "write-some", "", false),
            ("service", "read", "web", true),
            ("operator", "read", "", true),
            ("acl", "read", "", false),
        ] {
            let mut question = json!({"Resource": resource, "Access": access, "Segment": segment});
            let body = json!([question]);
            let found = answers(&questions(&body).expect("valid"), &authority()).expect("answered");
            if segment.is_empty() {
                question.as_object_mut().expect("an object").remove("Segment");
            }
            question["Allow"] = json!(allowed);
            assert_eq!(input::first_value(&found), Ok(json!([question])));
        }
        assert_eq!(questions(&json!(null)), Ok(Vec::new()));
        assert_eq!(answers(&[], &authority()), Ok(b"[]".to_vec()));
    }

    #[test]
    fn a_question_can_name_its_namespace() {
        let rules =
            PolicyRules::parse(r#"namespace "dev" { appconfig "a/b" { policy = "read" } }"#);
        let authority = Authority::new([("p".into(), rules.expect("valid"))], false);
        for (namespace, allowed) in [("Dev", true), ("prod", false), ("", false)] {
            let question =
                AccessQuestion { resource: "appconfig", access: "read", segment: "a/b", namespace };
            assert_eq!(question.answer(&authority), Ok(allowed), "{namespace}");
        }
    }

    #[test]
    fn unknown_words_are_errors() {
        for (resource, access, text) in [
            ("x", "read", "Invalid ACL resource requested: \"x\""),
            ("service", "list", "Invalid access level for service resource: list"),
            ("key", "", "Invalid access level for key resource: "),
        ] {
            let question = AccessQuestion { resource, access, segment: "", namespace: "" };
            assert_eq!(answers(&[question], &authority()), Err(text.to_owned()));
        }
        for (body, text) in [
            (
                json!({"Resource": "key"}),
                "json: cannot unmarshal object into Go value of type []ACLAuthorizationRequest",
            ),
            (json!([{"Name": "x"}]), "json: unknown field \"Name\""),
        ] {
            assert_eq!(questions(&body).expect_err("wrong").to_string(), text);
        }
    }
}
