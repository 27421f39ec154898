//! Checks definitions of prepared queries before they are proposed. Rules that depend on other
//! stored queries, such as unique names, are checked later, when the command is applied.

use model::api::metadata::{self, ReservedKeys};
use model::row::PreparedQueryV1;
use model::text::duration::GoDuration;
use model::wire;

use super::template::{self, RegexCache, TemplateError};

/// Maximum size of an encoded definition, in bytes.
pub(super) const DEFINITION_BYTES_MAX: u64 = 64 << 10;
/// Maximum length in bytes of a query's name, and of a name that a client looks up. A name in DNS
/// has at most 255 bytes.
pub(super) const NAME_BYTES_MAX: usize = 1_024;
/// Placeholder that responses contain instead of a token if the reader may not see the token.
const HIDDEN_TOKEN: &str = "<hidden>";

/// Reasons why a definition is invalid. The error messages are the same as Consul's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DefinitionError {
    /// A field is missing or has a wrong value.
    #[error("Invalid prepared query: {0}")]
    Field(String),
    /// The template is invalid.
    #[error("raft apply failed: failed compiling template: {0}")]
    Template(#[source] TemplateError),
}

/// Checks a definition.
pub(crate) fn check(query: &PreparedQueryV1, patterns: &RegexCache) -> Result<(), DefinitionError> {
    check_fields(query).map_err(DefinitionError::Field)?;
    if query.is_template() {
        // The shortest name that matches the template is the template's own name. Rendering the
        // template for this name finds most mistakes.
        template::render(query, &query.name, patterns).map_err(DefinitionError::Template)?;
    }
    Ok(())
}

fn check_fields(query: &PreparedQueryV1) -> Result<(), String> {
    let (service, size) = (&query.service, wire::size(query));
    if size > DEFINITION_BYTES_MAX {
        return Err(format!("definition of {size} bytes exceeds {DEFINITION_BYTES_MAX}"));
    }
    if query.name.len() > NAME_BYTES_MAX {
        return Err(format!("name of {} bytes exceeds {NAME_BYTES_MAX}", query.name.len()));
    }
    if query.name.is_empty() && !query.is_template() && query.session.is_none() {
        return Err("Must be bound to a session".to_owned());
    }
    if &*query.token.0 == HIDDEN_TOKEN {
        return Err(format!(
            "Bad Token '{HIDDEN_TOKEN}', it looks like a query definition with a redacted token was \
             submitted"
        ));
    }
    if service.service.is_empty() {
        return Err("Must provide a Service name to query".to_owned());
    }
    let failover = &service.failover;
    let filled = |list: Option<&[_]>| list.is_some_and(|list| !list.is_empty());
    let targets = failover.places().is_some_and(|targets| !targets.is_empty());
    if targets && (failover.nearest_n > 0 || filled(failover.datacenters.as_deref())) {
        return Err("Targets cannot be populated with NearestN or Datacenters".to_owned());
    }
    if failover.has_minimum() && !failover.has_places() {
        return Err("MinHealthy and MinInstances need NearestN, Datacenters or Targets".to_owned());
    }
    if let Some(meta) = &service.node_meta {
        let pairs = meta.iter().map(|(key, value)| (&**key, &**value));
        metadata::validate(pairs, ReservedKeys::Allowed)?;
    }
    if !query.dns_ttl.is_empty() {
        let ttl = GoDuration::parse(&query.dns_ttl)
            .map_err(|error| format!("Bad DNS TTL '{}': {error}", query.dns_ttl))?;
        if ttl.0 < 0 {
            return Err(format!("DNS TTL '{}', must be >=0", ttl.0));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use model::row::{QueryTargetV1, QueryTemplateV1, SecretV1};
    use model::{QueryId, SessionId};

    use super::*;

    fn checked(change: impl FnOnce(&mut PreparedQueryV1)) -> Result<(), String> {
        let mut query = PreparedQueryV1::new(QueryId([1; 16]), "web".into());
        query.name = "q".into();
        change(&mut query);
        check(&query, &RegexCache::default()).map_err(|error| error.to_string())
    }

    fn refused(change: impl FnOnce(&mut PreparedQueryV1)) -> String {
        checked(change).expect_err("wrong")
    }

    #[test]
    fn wrong_fields_are_refused_in_consuls_words() {
        let field = |text: &str| format!("Invalid prepared query: {text}");
        assert_eq!(refused(|query| query.name = "".into()), field("Must be bound to a session"));
        assert_eq!(
            refused(|query| query.token = SecretV1("<hidden>".into())),
            field(
                "Bad Token '<hidden>', it looks like a query definition with a redacted token was \
                 submitted"
            )
        );
        assert_eq!(
            refused(|query| query.service.service = "".into()),
            field("Must provide a Service name to query")
        );
        let target =
            || Some(vec![QueryTargetV1 { datacenter: "dc2".into(), ..Default::default() }]);
        let both = field("Targets cannot be populated with NearestN or Datacenters");
        let with_nearest = refused(|query| {
            query.service.failover.targets = target();
            query.service.failover.nearest_n = 1;
        });
        assert_eq!(with_nearest, both);
        let with_datacenters = refused(|query| {
            query.service.failover.targets = target();
            query.service.failover.datacenters = Some(vec!["dc2".into()]);
        });
        assert_eq!(with_datacenters, both);
        assert_eq!(
            refused(|query| query.service.node_meta = Some([("a.b".into(), "".into())].into())),
            field("Couldn't load metadata pair ('a.b', ''): Key contains invalid characters")
        );
        for (ttl, text) in [
            ("x", "Bad DNS TTL 'x': time: invalid duration \"x\""),
            ("-1s", "DNS TTL '-1000000000', must be >=0"),
        ] {
            assert_eq!(refused(|query| query.dns_ttl = ttl.into()), field(text));
        }
        let long = refused(|query| query.name = "x".repeat(NAME_BYTES_MAX + 1).into());
        assert_eq!(long, field("name of 1025 bytes exceeds 1024"));
        let large = refused(|query| query.service.tags = Some(vec!["x".repeat(1 << 16).into()]));
        assert!(large.contains("bytes exceeds 65536"), "{large}");
    }

    #[test]
    fn sufficient_definitions_are_accepted() {
        let template =
            || QueryTemplateV1 { kind: "name_prefix_match".into(), ..Default::default() };
        assert_eq!(checked(|_| ()), Ok(()));
        assert_eq!(checked(|query| query.dns_ttl = "10s".into()), Ok(()));
        let nameless = checked(|query| {
            query.name = "".into();
            query.session = Some(SessionId([1; 16]));
        });
        assert_eq!(nameless, Ok(()));
        let catch_all = checked(|query| {
            query.name = "".into();
            query.template = template();
            query.service.service = "${name.full}".into();
        });
        assert_eq!(catch_all, Ok(()));
        // Consul reserves this metadata key, but a query may still select nodes by it.
        let reserved = [("consul-version".into(), "1".into())].into();
        assert_eq!(checked(|query| query.service.node_meta = Some(reserved)), Ok(()));
        // Without a template, `${` is plain text.
        assert_eq!(checked(|query| query.service.service = "${".into()), Ok(()));
        let broken = refused(|query| {
            query.template = template();
            query.service.service = "${".into();
        });
        let begin =
            "raft apply failed: failed compiling template: Bad format '${' in Service.Service";
        assert!(broken.starts_with(begin), "{broken}");
    }
}
