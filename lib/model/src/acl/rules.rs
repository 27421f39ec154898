//! Reads the rules of a policy, in HCL or as the equivalent JSON (Consul docs, "ACL rules").

use std::collections::{BTreeMap, BTreeSet};

use super::authority::Resource;
use super::item::PolicyValue;
use crate::namespace::{DEFAULT_NAMESPACE, NAME_BYTES_MAX, check_name};
use crate::row::AclPolicyV1;
use crate::text::duration::quote;
use crate::text::{hcl, shortened};

/// Maximum size of the rules of one policy, in bytes.
pub(crate) const RULES_BYTES_MAX: usize = 512 << 10;
/// Maximum number of unknown rules and settings that get a warning of their own.
const WARNINGS_MAX: usize = 20;

/// The access that a rule allows.
///
/// If several policies have rules for the same object, the strongest level counts. The variants are
/// ordered from the weakest to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AccessLevel {
    /// Reading one object by its name.
    Read,
    /// Reading and listing. Only for keys.
    List,
    /// Everything.
    Write,
    /// Nothing.
    Deny,
}

impl AccessLevel {
    /// The level as it is written in rules.
    pub fn word(self) -> &'static str {
        match self {
            AccessLevel::Read => "read",
            AccessLevel::List => "list",
            AccessLevel::Write => "write",
            AccessLevel::Deny => "deny",
        }
    }
}

/// Errors in rules, with Consul's texts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RulesError {
    /// The text is neither HCL nor JSON, or a rule does not have the expected form.
    #[error("Failed to parse ACL rules: {0}")]
    Syntax(String),
    /// A rule has an unknown level.
    #[error("Invalid {rule} policy: {}{}", quote(.found), on(.name.as_deref()))]
    Level {
        /// Name of the rule, such as `key_prefix`.
        rule: String,
        /// Name or prefix of the objects that the rule is for. `None` if the resource has no names.
        name: Option<String>,
        /// The text that was given instead of a valid level. Empty if the level is missing.
        found: String,
    },
}

fn on(name: Option<&str>) -> String {
    name.map_or_else(String::new, |name| format!(" on {}", quote(name)))
}

/// Selects the objects that a rule is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RuleSelector {
    pub(super) resource: Resource,
    /// Whether the rule is for all names that begin with `name`.
    pub(super) prefix: bool,
    /// Empty if the resource has no names.
    pub(super) name: String,
}

/// The head of a block `namespace "name" { … }` or `namespace_prefix "name" { … }`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NamespaceBlock {
    /// Whether the block is for all namespaces whose names begin with `name`.
    pub(super) prefix: bool,
    /// In lower case.
    pub(super) name: String,
}

impl NamespaceBlock {
    /// Whether a namespace can have a name that this block is for.
    fn can_match(&self) -> bool {
        check_name(&self.name).is_ok()
            || (self.prefix && check_name(&format!("{}a", self.name)).is_ok())
    }
}

/// The rules of one policy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PolicyRules {
    /// The rules outside of blocks, and those of `namespace "default"`.
    pub(super) outer: BTreeMap<RuleSelector, AccessLevel>,
    /// The rules of all other blocks.
    pub(super) blocks: BTreeMap<NamespaceBlock, BTreeMap<RuleSelector, AccessLevel>>,
    /// The namespaces whose blocks have the mark `home = true`. The mark grants nothing, so a block with
    /// only the mark is not in `blocks`.
    pub(super) home_marks: BTreeSet<String>,
}

/// One rule of a policy, for showing it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedRule<'a> {
    /// The name of the block that has the rule, and whether this is a block `namespace_prefix`.
    pub namespace: Option<(&'a str, bool)>,
    /// The kind of objects that the rule is for.
    pub resource: Resource,
    /// Whether the rule is for all names that begin with `name`.
    pub prefix: bool,
    /// Empty if the resource has no names.
    pub name: &'a str,
    /// The access that the rule allows.
    pub level: AccessLevel,
}

impl PolicyRules {
    /// Returns all rules, first those outside of namespace blocks.
    pub fn list(&self) -> impl Iterator<Item = ListedRule<'_>> {
        let blocks = self.blocks.iter();
        let blocks = blocks.map(|(block, rules)| (Some((&*block.name, block.prefix)), rules));
        std::iter::once((None, &self.outer)).chain(blocks).flat_map(|(namespace, rules)| {
            rules.iter().map(move |(label, &level)| {
                let RuleSelector { resource, prefix, ref name } = *label;
                ListedRule { namespace, resource, prefix, name, level }
            })
        })
    }

    /// Returns the namespaces that the rules mark with `home = true`.
    pub fn home_marks(&self) -> &BTreeSet<String> {
        &self.home_marks
    }

    /// Parses the rules of a stored policy. One that is limited to datacenters has no marks, because the
    /// agents of the other datacenters would not see them.
    pub fn of_policy(policy: &AclPolicyV1) -> Result<Self, RulesError> {
        let mut rules = Self::parse_stored(&policy.rules)?;
        if !policy.datacenters.is_empty() {
            rules.home_marks.clear();
        }
        Ok(rules)
    }

    /// Parses the rules of a new policy. A setting that is given twice is an error.
    pub fn parse(text: &str) -> Result<Self, RulesError> {
        Self::parse_with_warnings(text).map(|(rules, _)| rules)
    }

    /// Like [`PolicyRules::parse`]. Also returns warnings about unknown rules and settings, which have no
    /// effect. The writer of a mistyped `deny` must learn that it protects nothing.
    pub fn parse_with_warnings(text: &str) -> Result<(Self, Vec<String>), RulesError> {
        RulesParser { strict: true, ..RulesParser::default() }.read(text)
    }

    /// Parses rules that are already stored. Of a setting that is given twice, the last value
    /// counts.
    pub fn parse_stored(text: &str) -> Result<Self, RulesError> {
        RulesParser::default().read(text).map(|(rules, _)| rules)
    }
}

#[derive(Default)]
struct RulesParser {
    /// Whether a setting that is given twice is an error.
    strict: bool,
    rules: PolicyRules,
    /// The block whose rules are being read; `None` for those of [`PolicyRules::outer`].
    block: Option<NamespaceBlock>,
    /// The line on which each name of a rule first occurs. Empty for JSON.
    lines: BTreeMap<String, usize>,
    /// Warnings about the first [`WARNINGS_MAX`] unknown rules and settings.
    warnings: Vec<String>,
    /// Number of unknown rules and settings.
    unknown: usize,
}

impl RulesParser {
    fn read(mut self, text: &str) -> Result<(PolicyRules, Vec<String>), RulesError> {
        if text.len() > RULES_BYTES_MAX {
            let text = format!("{} bytes exceed the limit of {RULES_BYTES_MAX}", text.len());
            return Err(RulesError::Syntax(text));
        }
        let root: PolicyValue = match text.trim_start().starts_with('{') {
            true => PolicyValue::from_json(text).map_err(|cause| syntax(cause.to_string()))?,
            false => {
                let document = hcl::parse(text).map_err(|cause| syntax(cause.to_string()))?;
                if let Some((line, key)) = document.repeated.first().filter(|_| self.strict) {
                    return Err(repeated(&format!("line {line}: "), key));
                }
                if let hcl::Data::Object(members) = &document.root.data {
                    self.lines.extend(members.iter().map(|(key, node)| (key.clone(), node.line)));
                }
                document.root.data.into()
            }
        };
        let PolicyValue::Object(root) = root else {
            return Err(syntax("the rules are not an object".to_owned()));
        };
        for (key, value) in &root {
            self.add(key, value)?;
        }
        if self.rules.home_marks.len() > 1 {
            self.warn(|| "home = true in more than one namespace".to_owned());
        }
        if let more @ 1.. = self.unknown - self.warnings.len() {
            self.warnings.push(format!("{more} more unknown rules or settings have no effect"));
        }
        Ok((self.rules, self.warnings))
    }

    /// Records an unknown rule or setting. `what` says what it is and where.
    fn warn(&mut self, what: impl FnOnce() -> String) {
        self.unknown += 1;
        if self.unknown <= WARNINGS_MAX {
            self.warnings.push(format!("{} has no effect", what()));
        }
    }

    /// Adds the rules with this name. As in Consul, an unknown name is no error, because it may
    /// belong to Consul Enterprise.
    fn add(&mut self, key: &str, value: &PolicyValue) -> Result<(), RulesError> {
        let rule = &*key.to_ascii_lowercase();
        if let Some(resource) = Resource::without_names(rule) {
            return self.add_plain(rule, resource, value);
        }
        let (word, prefix) = split_prefix(rule);
        match Resource::with_names(word) {
            Some(resource) if word.starts_with("appconfig") => {
                let added = self.add_named(rule, resource, prefix, value);
                self.unless_stored(added)
            }
            Some(resource) => self.add_named(rule, resource, prefix, value),
            None if word == "namespace" => {
                let added = self.add_namespaces(rule, prefix, value);
                self.block = None;
                self.unless_stored(added)
            }
            None => {
                let line = self.lines.get(key).map(|line| format!("line {line}: "));
                let line = line.unwrap_or_default();
                self.warn(|| format!("{line}the unknown rule {}", quote(&shortened(key))));
                Ok(())
            }
        }
    }

    /// Drops an error in a stored rule of a kind that earlier releases accepted without reading it.
    /// Otherwise, an upgrade would make all tokens with such a policy unusable.
    fn unless_stored(&self, added: Result<(), RulesError>) -> Result<(), RulesError> {
        if self.strict { added } else { Ok(()) }
    }

    /// Adds blocks such as `namespace "dev" { … }`.
    fn add_namespaces(
        &mut self,
        rule: &str,
        prefix: bool,
        value: &PolicyValue,
    ) -> Result<(), RulesError> {
        if matches!(value, PolicyValue::Null) {
            return Ok(());
        }
        for (name, bodies) in objects(rule, value)?.into_iter().flatten() {
            if name.len() > NAME_BYTES_MAX {
                self.warn(|| {
                    format!("{rule} {}, whose name is too long,", quote(&shortened(name)))
                });
                continue;
            }
            let block = NamespaceBlock { prefix, name: name.to_ascii_lowercase() };
            if !block.can_match() {
                self.warn(|| format!("{rule} {}, a name that no namespace can have,", quote(name)));
                continue;
            }
            self.block = (prefix || block.name != DEFAULT_NAMESPACE).then_some(block);
            for (key, value) in objects(rule, bodies)?.into_iter().flatten() {
                let inner = &*key.to_ascii_lowercase();
                let (word, prefix) = split_prefix(inner);
                match Resource::with_names(word).filter(|resource| resource.is_namespaced()) {
                    Some(resource) => {
                        let added = self.add_named(inner, resource, prefix, value);
                        self.unless_stored(added)?;
                    }
                    None if inner == "home" => {
                        let added = self.add_home_mark(value);
                        self.unless_stored(added)?;
                    }
                    None => self.warn(|| {
                        let (name, key) = (quote(name), quote(&shortened(key)));
                        format!("{rule} {name}: inside a namespace, the rule {key}")
                    }),
                }
            }
        }
        Ok(())
    }

    /// Adds the setting `home` of the current block.
    fn add_home_mark(&mut self, value: &PolicyValue) -> Result<(), RulesError> {
        let namespace = match &self.block {
            Some(NamespaceBlock { prefix: true, name }) => {
                let name = quote(name);
                return Err(syntax(format!(
                    "namespace_prefix {name}: home needs a block namespace"
                )));
            }
            Some(block) => &block.name,
            None => DEFAULT_NAMESPACE,
        };

        match value {
            PolicyValue::Bool(true) => _ = self.rules.home_marks.insert(namespace.to_owned()),
            PolicyValue::Bool(false) | PolicyValue::Null => {}
            _ => {
                let name = quote(namespace);
                return Err(syntax(format!("namespace {name}: home must be true or false")));
            }
        }
        Ok(())
    }

    /// Adds the rules for a resource whose objects have names.
    fn add_named(
        &mut self,
        rule: &str,
        resource: Resource,
        prefix: bool,
        value: &PolicyValue,
    ) -> Result<(), RulesError> {
        // Tools that generate JSON write `null` for a list without elements.
        if matches!(value, PolicyValue::Null) {
            return Ok(());
        }
        for (name, body) in objects(rule, value)?.into_iter().flatten() {
            for body in objects(rule, body)? {
                let label = RuleSelector { resource, prefix, name: name.clone() };
                self.add_block(rule, label, body)?;
            }
        }
        Ok(())
    }

    /// Adds a rule such as `operator = "read"`. An empty text is the same as no rule.
    fn add_plain(
        &mut self,
        rule: &str,
        resource: Resource,
        value: &PolicyValue,
    ) -> Result<(), RulesError> {
        let text = value
            .text()
            .ok_or_else(|| syntax(format!("{rule}: expected a text such as \"read\"")))?;
        let label = RuleSelector { resource, prefix: false, name: String::new() };
        if self.strict && self.rules.outer.contains_key(&label) {
            return Err(repeated("", rule));
        }
        match text {
            "" => _ = self.rules.outer.remove(&label),
            text => _ = self.rules.outer.insert(label, level(rule, None, text, false)?),
        }
        Ok(())
    }

    /// Adds a rule such as `key "a" { policy = "read" }`.
    fn add_block(
        &mut self,
        rule: &str,
        label: RuleSelector,
        body: &[(String, PolicyValue)],
    ) -> Result<(), RulesError> {
        let name = Some(label.name.as_str());
        let may_list = label.resource == Resource::Key;
        let policy = level(rule, name, self.setting(rule, &label, body, "policy")?, may_list)?;
        if label.resource == Resource::Service {
            let intentions = self.setting(rule, &label, body, "intentions")?;
            if !intentions.is_empty() {
                let rule = format!("{rule} intentions");
                let intentions = level(&rule, name, intentions, false)?;
                self.put(
                    RuleSelector { resource: Resource::Intention, ..label.clone() },
                    intentions,
                );
            }
        }
        let is_known = |key: &str| {
            key.eq_ignore_ascii_case("policy")
                || (label.resource == Resource::Service && key.eq_ignore_ascii_case("intentions"))
        };
        for (key, _) in body.iter().filter(|(key, _)| !is_known(key)) {
            let (name, key) = (quote(&shortened(&label.name)), quote(&shortened(key)));
            self.warn(|| format!("{rule} {name}: the unknown setting {key}"));
        }
        self.put(label, policy);
        Ok(())
    }

    /// Returns a setting of a block, or an empty text if it is missing.
    fn setting<'a>(
        &self,
        rule: &str,
        label: &RuleSelector,
        body: &'a [(String, PolicyValue)],
        wanted: &str,
    ) -> Result<&'a str, RulesError> {
        let mut found = body.iter().filter(|(key, _)| key.eq_ignore_ascii_case(wanted));
        let Some((_, value)) = found.next_back() else { return Ok("") };
        if self.strict && found.next().is_some() {
            return Err(repeated("", wanted));
        }
        let wrong = || syntax(format!("{rule} {}: {wanted} must be a text", quote(&label.name)));
        value.text().ok_or_else(wrong)
    }

    /// Adds a rule. If there is one with the same label, the stronger level counts.
    fn put(&mut self, label: RuleSelector, level: AccessLevel) {
        let rules = match &self.block {
            Some(block) => self.rules.blocks.entry(block.clone()).or_default(),
            None => &mut self.rules.outer,
        };
        let known = rules.entry(label).or_insert(level);
        *known = level.max(*known);
    }
}

/// Returns the name of a rule without the suffix `_prefix`, and whether it has this suffix.
fn split_prefix(rule: &str) -> (&str, bool) {
    rule.strip_suffix("_prefix").map_or((rule, false), |word| (word, true))
}

fn syntax(text: String) -> RulesError {
    RulesError::Syntax(text)
}

fn repeated(position: &str, key: &str) -> RulesError {
    syntax(format!(
        "{position}The argument {} was already set. Each argument can only be defined once",
        quote(key)
    ))
}

fn level(
    rule: &str,
    name: Option<&str>,
    text: &str,
    may_list: bool,
) -> Result<AccessLevel, RulesError> {
    match text.to_ascii_lowercase().as_str() {
        "read" => Ok(AccessLevel::Read),
        "list" if may_list => Ok(AccessLevel::List),
        "write" => Ok(AccessLevel::Write),
        "deny" => Ok(AccessLevel::Deny),
        _ => Err(RulesError::Level {
            rule: rule.to_owned(),
            name: name.map(str::to_owned),
            found: text.to_owned(),
        }),
    }
}

/// Returns the objects in the value of a rule. The value is one object or a list of objects.
/// Repeated blocks form a list, and tools that convert HCL to JSON write even a single block as a
/// list.
fn objects<'a>(
    rule: &str,
    value: &'a PolicyValue,
) -> Result<Vec<&'a Vec<(String, PolicyValue)>>, RulesError> {
    let wrong = || syntax(format!("{rule}: expected a block such as {rule} \"name\" {{ … }}"));
    let object = |item: &'a PolicyValue| match item {
        PolicyValue::Object(members) => Ok(members),
        _ => Err(wrong()),
    };
    match value {
        PolicyValue::List(items) => items.iter().map(object).collect(),
        item => Ok(vec![object(item)?]),
    }
}
