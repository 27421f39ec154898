//! Renders the template of a prepared query for the name that a client looked up. This replaces the
//! expressions in all texts of [`QueryServiceV1`].

use std::fmt;
use std::sync::{Arc, Mutex};

use model::Name;
use model::row::{
    NameMap, PreparedQueryV1, QueryFailoverV1, QueryServiceV1, QueryTargetV1, QueryTemplateV1,
};
use model::text::regexp::GroupMatcher;
use rt::{BoundedCache, MemoryShare};

use crate::expression::{self, ExpressionError, TemplateValues};

/// The only supported type of templates.
const NAME_PREFIX_MATCH: &str = "name_prefix_match";
/// Maximum total size of the rendered texts in bytes. A short expression can stand for a long name,
/// and a definition can contain thousands of expressions.
const RENDERED_BYTES_MAX: usize = 256 << 10;
/// Maximum memory for a compiled regular expression, in bytes. This also limits the time that a
/// search takes, because the time grows with the size of the compiled expression.
const REGEXP_BYTES_MAX: usize = 512 << 10;

/// Reasons why a template is invalid or cannot be rendered. The error messages are the same as
/// Consul's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TemplateError {
    /// The type is unknown.
    #[error("Bad Template.Type '{0}'")]
    Kind(Name),
    /// The regular expression is invalid or too large.
    #[error("Bad Regexp: error parsing regexp: {0}")]
    Regexp(String),
    /// A text is malformed.
    #[error("Bad format '{text}' in {field}: {why}")]
    Format {
        /// The malformed text.
        text: Name,
        /// Path of the field that contains the text.
        field: String,
        /// Position and description of the error.
        why: ExpressionError,
    },
    /// A text cannot be rendered.
    #[error("Bad evaluation for '{text}' in {field}: {why}")]
    Evaluation {
        /// The text that cannot be rendered.
        text: Name,
        /// Path of the field that contains the text.
        field: String,
        /// Description of the error.
        why: ExpressionError,
    },
}

/// Cache of compiled regular expressions. The key is the text of the expression. Compiling an
/// expression takes longer than the rest of running a query.
#[derive(Debug)]
pub(crate) struct RegexCache(Mutex<BoundedCache<Name, Arc<GroupMatcher>>>);

impl Default for RegexCache {
    fn default() -> Self {
        Self(Mutex::new(BoundedCache::new("query_patterns", MemoryShare(16))))
    }
}

impl RegexCache {
    fn compile(&self, text: &Name) -> Result<Arc<GroupMatcher>, TemplateError> {
        if let Some(compiled) = rt::lock(&self.0).get(text) {
            return Ok(Arc::clone(compiled));
        }

        let compiled =
            Arc::new(GroupMatcher::new(text, REGEXP_BYTES_MAX).map_err(TemplateError::Regexp)?);
        rt::lock(&self.0).put(
            Name::clone(text),
            Arc::clone(&compiled),
            text.len() + compiled.memory(),
        );
        Ok(compiled)
    }
}

/// Renders a template for the name that a client looked up.
pub(super) fn render(
    query: &PreparedQueryV1,
    name: &str,
    patterns: &RegexCache,
) -> Result<PreparedQueryV1, TemplateError> {
    let QueryTemplateV1 { kind, regexp, remove_empty_tags } = &query.template;
    if &**kind != NAME_PREFIX_MATCH {
        return Err(TemplateError::Kind(Name::clone(kind)));
    }
    let compiled = (!regexp.is_empty()).then(|| patterns.compile(regexp)).transpose()?;
    let groups = compiled.map(|compiled| compiled.groups(name)).unwrap_or_default();
    let mut texts = TextRenderer {
        values: TemplateValues { full: name, prefix: &query.name, groups },
        room: RENDERED_BYTES_MAX,
    };
    let mut service = texts.service(&query.service)?;
    if *remove_empty_tags {
        service.tags.get_or_insert_default().retain(|tag| !tag.is_empty());
    }
    Ok(PreparedQueryV1 { service, ..query.clone() })
}

/// Position of a text in a list or map.
#[derive(Clone, Copy)]
enum FieldPart<'a> {
    Whole,
    Item(usize),
    Key(&'a str),
    /// A field of an item in a list.
    ItemField(usize, &'static str),
}

/// Path of a text in a definition, as shown in error messages.
#[derive(Clone, Copy)]
struct Field<'a>(&'static str, FieldPart<'a>);

impl fmt::Display for Field<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Service.{}", self.0)?;
        match self.1 {
            FieldPart::Whole => Ok(()),
            FieldPart::Item(index) => write!(f, "[{index}]"),
            FieldPart::Key(key) => write!(f, "[{key}]"),
            FieldPart::ItemField(index, field) => write!(f, "[{index}].{field}"),
        }
    }
}

/// Renders the texts of one query.
struct TextRenderer<'a> {
    values: TemplateValues<'a>,
    /// Number of bytes that are left for the texts that are not rendered yet.
    room: usize,
}

impl TextRenderer<'_> {
    fn text(&mut self, field: Field<'_>, text: &Name) -> Result<Name, TemplateError> {
        match expression::render(text, &self.values, &mut self.room) {
            Ok(rendered) if *rendered == **text => Ok(Name::clone(text)),
            Ok(rendered) => Ok(rendered.into()),
            Err(why) => {
                let (text, field) = (Name::clone(text), field.to_string());
                Err(match why.malformed {
                    true => TemplateError::Format { text, field, why },
                    false => TemplateError::Evaluation { text, field, why },
                })
            }
        }
    }

    fn list(
        &mut self,
        field: &'static str,
        list: Option<&Vec<Name>>,
    ) -> Result<Option<Vec<Name>>, TemplateError> {
        let Some(list) = list else { return Ok(None) };
        let items = list.iter().enumerate();
        items
            .map(|(i, text)| self.text(Field(field, FieldPart::Item(i)), text))
            .collect::<Result<_, _>>()
            .map(Some)
    }

    fn map(
        &mut self,
        field: &'static str,
        map: Option<&NameMap>,
    ) -> Result<Option<NameMap>, TemplateError> {
        let Some(map) = map else { return Ok(None) };
        map.iter()
            .map(|(key, value)| {
                let value = self.text(Field(field, FieldPart::Key(key)), value)?;
                Ok((Name::clone(key), value))
            })
            .collect::<Result<_, _>>()
            .map(Some)
    }

    fn targets(&mut self, targets: &[QueryTargetV1]) -> Result<Vec<QueryTargetV1>, TemplateError> {
        let mut rendered = Vec::with_capacity(targets.len());
        for (i, target) in targets.iter().enumerate() {
            let field = |name| Field("Failover.Targets", FieldPart::ItemField(i, name));
            rendered.push(QueryTargetV1 {
                peer: self.text(field("Peer"), &target.peer)?,
                datacenter: self.text(field("Datacenter"), &target.datacenter)?,
            });
        }
        Ok(rendered)
    }

    fn service(&mut self, service: &QueryServiceV1) -> Result<QueryServiceV1, TemplateError> {
        // The fields are listed without `..`, so that the compiler reports a new field that is not
        // rendered.
        let QueryServiceV1 {
            service: name,
            failover: QueryFailoverV1 { nearest_n, datacenters, targets },
            only_passing,
            ignore_check_ids,
            near,
            tags,
            node_meta,
            service_meta,
            connect,
            peer,
        } = service;
        let whole = |name| Field(name, FieldPart::Whole);
        Ok(QueryServiceV1 {
            service: self.text(whole("Service"), name)?,
            failover: QueryFailoverV1 {
                nearest_n: *nearest_n,
                datacenters: self.list("Failover.Datacenters", datacenters.as_ref())?,
                targets: targets.as_ref().map(|targets| self.targets(targets)).transpose()?,
            },
            only_passing: *only_passing,
            ignore_check_ids: self.list("IgnoreCheckIDs", ignore_check_ids.as_ref())?,
            near: self.text(whole("Near"), near)?,
            tags: self.list("Tags", tags.as_ref())?,
            node_meta: self.map("NodeMeta", node_meta.as_ref())?,
            service_meta: self.map("ServiceMeta", service_meta.as_ref())?,
            connect: *connect,
            peer: self.text(whole("Peer"), peer)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use model::QueryId;
    use proptest::prelude::*;

    use super::*;

    fn template(name: &str, regexp: &str) -> PreparedQueryV1 {
        PreparedQueryV1 {
            name: name.into(),
            template: QueryTemplateV1 {
                kind: NAME_PREFIX_MATCH.into(),
                regexp: regexp.into(),
                remove_empty_tags: false,
            },
            ..PreparedQueryV1::new(QueryId([1; 16]), "web".into())
        }
    }

    #[test]
    fn every_text_of_the_service_is_rendered_and_no_other() {
        let mut query = template("geo-", "^geo-(.*?)-([^\\-]+?)$");
        query.dns_ttl = "${name.full}".into();
        query.service = QueryServiceV1 {
            service: "mysql-${match(1)}".into(),
            failover: QueryFailoverV1 {
                nearest_n: 2,
                datacenters: Some(vec!["dc-${match(2)}".into()]),
                targets: Some(vec![QueryTargetV1 {
                    peer: "p-${match(2)}".into(),
                    datacenter: "d-${match(2)}".into(),
                }]),
            },
            only_passing: true,
            ignore_check_ids: Some(vec!["c-${match(2)}".into()]),
            near: "n-${match(2)}".into(),
            tags: Some(vec!["${match(2)}".into(), "!${match(3)}".into()]),
            node_meta: Some([("${match(2)}".into(), "${match(2)}".into())].into()),
            service_meta: Some([("k".into(), "${name.suffix}".into())].into()),
            connect: true,
            peer: "${name.prefix}".into(),
        };
        let rendered = render(&query, "geo-users-a", &RegexCache::default()).expect("valid");
        let service = QueryServiceV1 {
            service: "mysql-users".into(),
            failover: QueryFailoverV1 {
                nearest_n: 2,
                datacenters: Some(vec!["dc-a".into()]),
                targets: Some(vec![QueryTargetV1 { peer: "p-a".into(), datacenter: "d-a".into() }]),
            },
            only_passing: true,
            ignore_check_ids: Some(vec!["c-a".into()]),
            near: "n-a".into(),
            tags: Some(vec!["a".into(), "!".into()]),
            node_meta: Some([("${match(2)}".into(), "a".into())].into()),
            service_meta: Some([("k".into(), "users-a".into())].into()),
            connect: true,
            peer: "geo-".into(),
        };
        assert_eq!(rendered, PreparedQueryV1 { service, ..query });
    }

    #[test]
    fn empty_tags_are_dropped_if_the_template_says_so() {
        let mut query = template("", "^(a)?b$");
        query.service.tags = Some(vec!["${match(1)}".into(), "x".into()]);
        let tags = |query: &PreparedQueryV1| {
            render(query, "b", &RegexCache::default()).expect("valid").service.tags
        };
        assert_eq!(tags(&query), Some(vec!["".into(), "x".into()]));
        query.template.remove_empty_tags = true;
        assert_eq!(tags(&query), Some(vec!["x".into()]));
    }

    #[test]
    fn wrong_templates_are_refused_in_consuls_words() {
        let with = |change: fn(&mut PreparedQueryV1)| {
            let mut query = template("a", "");
            change(&mut query);
            render(&query, "a", &RegexCache::default()).expect_err("wrong").to_string()
        };
        assert_eq!(with(|query| query.template.kind = "x".into()), "Bad Template.Type 'x'");
        assert_eq!(
            with(|query| query.template.regexp = "^(nope$".into()),
            "Bad Regexp: error parsing regexp: missing closing ): `^(nope$`"
        );
        assert_eq!(
            with(|query| query.service.tags = Some(vec!["x".into(), "${".into()])),
            "Bad format '${' in Service.Tags[1]: At column 3, line 1: expected a value but found \
             the end"
        );
        assert_eq!(
            with(|query| query.service.service = "${name.nope}".into()),
            "Bad evaluation for '${name.nope}' in Service.Service: At column 3, line 1: unknown \
             variable accessed: name.nope"
        );
        assert_eq!(
            with(|query| query.service.node_meta = Some([("k".into(), "${f(1)}".into())].into())),
            "Bad evaluation for '${f(1)}' in Service.NodeMeta[k]: At column 3, line 1: unknown \
             function called: f"
        );
    }

    #[test]
    fn neither_texts_nor_regular_expressions_can_grow_without_limit() {
        let mut query = template("", "");
        query.service.service = "${name.full}".repeat(1_000).into();
        let rendered = render(&query, &"x".repeat(300), &RegexCache::default());
        assert!(rendered.expect_err("too long").to_string().ends_with("text is too large"));
        let patterns = RegexCache::default();
        for regexp in ["(a{1000}){1000}", "(((a{99}){99}){99}){99}"] {
            let refused = render(&template("", regexp), "x", &patterns).expect_err(regexp);
            assert!(refused.to_string().contains("exceeds size limit"), "{refused}");
        }
        // Regular expressions of a usual size stay below the memory limit.
        for regexp in ["^([\\w-]+)-(\\w+)-(\\d+)$", "^(.*?)-(.*?)-(.*?)-([^\\-]+?)$", "\\w{1,30}"] {
            assert!(render(&template("", regexp), "x", &patterns).is_ok(), "{regexp}");
        }
        // Each counts with at least 6 KiB, and the cache has 16 MiB.
        for i in 0..3_000 {
            assert!(render(&template("", &format!("a{i}")), "x", &patterns).is_ok());
        }
        assert!(rt::lock(&patterns.0).get("a0").is_none());
    }

    #[test]
    fn tags_can_depend_on_conditions() {
        let mut query = template("something", "^something\\.([\\w\\-]+)\\.([\\w\\-]+)$");
        query.template.remove_empty_tags = true;
        query.service.service = "${match(1)}-${match(2)}".into();
        query.service.tags =
            Some(vec!["${match(1) == \"kafka\" ? \"default\" : \"\"}".into(), "${40 + 2}".into()]);
        let service = |name| render(&query, name, &RegexCache::default()).expect("valid").service;
        let kafka = service("something.kafka.a");
        assert_eq!(&*kafka.service, "kafka-a");
        assert_eq!(kafka.tags, Some(vec!["default".into(), "42".into()]));
        assert_eq!(service("something.redis.a").tags, Some(vec!["42".into()]));
    }

    proptest! {
        #[test]
        fn any_template_is_rendered_or_refused(
            regexp in "([a-c]|[(]|[)]|[(][?]i|[.*+?|^$]|\\\\w|\\[|\\]|[{]9[}]|-)*",
            text in "([$][{]|[}]|match[(]|[0-3]|[)]|name.full|\"| |[?:+<]|==)*",
            name in "[a-c-]*",
        ) {
            let mut query = template("", &regexp);
            query.service.tags = Some(vec![text.into(), "${match(1)}".into()]);
            if let Ok(rendered) = render(&query, &name, &RegexCache::default()) {
                let tags = rendered.service.tags.unwrap_or_default();
                let length: usize = tags.iter().map(|tag| tag.len()).sum();
                prop_assert!(length <= RENDERED_BYTES_MAX);
            }
        }
    }

    #[test]
    fn many_usual_expressions_are_compiled_only_once() {
        let patterns = RegexCache::default();
        let compile =
            |n| patterns.compile(&format!("^geo-db{n}-(.*?)-([^\\-]+?)$").into()).expect("valid");
        let first: Vec<_> = (0..1_000).map(compile).collect();

        let reused = first.iter().enumerate().filter(|(n, it)| Arc::ptr_eq(it, &compile(*n)));
        assert_eq!(reused.count(), 1_000, "each takes {} bytes", first[0].memory());
        assert_eq!(first[7].groups("geo-db7-a-b"), ["geo-db7-a-b", "a", "b"]);
        assert!(first[7].groups("geo-db8-a-b").is_empty());
    }

    #[test]
    fn a_short_expression_needs_little_memory() {
        // The library would build further automata for such a one.
        let compiled = RegexCache::default().compile(&"^t7-(.+)$".into()).expect("valid");
        assert!(compiled.memory() < 12 << 10, "{}", compiled.memory());
    }
}
