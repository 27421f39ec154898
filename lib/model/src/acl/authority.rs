//! Combines the policies of a token and decides what they allow.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;

use super::builtin::UNCHECKED_ACCESSOR;
use super::grant::NamePattern;
use super::layer::{LayeredTable, RuleLayer};
use super::rules::{AccessLevel, PolicyRules};
use super::table::FoundRule;
use crate::id::{AclId, Name};
use crate::namespace::DEFAULT_NAMESPACE;
use crate::range::{KeyRangeV1, prefix_end};
use crate::text::duration::quote;

/// The kind of object that a permission is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "named like the rules")]
pub enum Resource {
    Acl,
    Agent,
    Event,
    Intention,
    Key,
    Keyring,
    Mesh,
    Node,
    Operator,
    Peering,
    Query,
    Service,
    Session,
    AppConfig,
    AppConfigDraft,
    AppConfigSecret,
    Znode,
    AppConfigMetadata,
}

impl Resource {
    /// All resources, in the order of their declaration.
    pub const ALL: [Resource; 18] = [
        Resource::Acl,
        Resource::Agent,
        Resource::Event,
        Resource::Intention,
        Resource::Key,
        Resource::Keyring,
        Resource::Mesh,
        Resource::Node,
        Resource::Operator,
        Resource::Peering,
        Resource::Query,
        Resource::Service,
        Resource::Session,
        Resource::AppConfig,
        Resource::AppConfigDraft,
        Resource::AppConfigSecret,
        Resource::Znode,
        Resource::AppConfigMetadata,
    ];

    /// The name of the resource in rules and in errors.
    pub fn word(self) -> &'static str {
        match self {
            Resource::Acl => "acl",
            Resource::Agent => "agent",
            Resource::Event => "event",
            Resource::Intention => "intention",
            Resource::Key => "key",
            Resource::Keyring => "keyring",
            Resource::Mesh => "mesh",
            Resource::Node => "node",
            Resource::Operator => "operator",
            Resource::Peering => "peering",
            Resource::Query => "query",
            Resource::Service => "service",
            Resource::Session => "session",
            Resource::AppConfig => "appconfig",
            Resource::AppConfigDraft => "appconfig_draft",
            Resource::AppConfigSecret => "appconfig_secret",
            Resource::Znode => "znode",
            Resource::AppConfigMetadata => "appconfig_metadata",
        }
    }

    /// Returns the resource with this name.
    pub fn parse(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|resource| resource.word() == word)
    }

    /// Whether objects of this resource have names, so that a rule can apply to only some of these
    /// objects.
    pub fn has_names(self) -> bool {
        !matches!(
            self,
            Resource::Acl
                | Resource::Keyring
                | Resource::Mesh
                | Resource::Operator
                | Resource::Peering
        )
    }

    /// Whether each namespace has its own rules for this resource. The rules for all other
    /// resources apply to the whole cluster.
    pub fn is_namespaced(self) -> bool {
        self.has_names() && !matches!(self, Resource::Agent | Resource::Event)
    }

    /// Returns the resource of a rule such as `operator = "read"`.
    pub(super) fn without_names(rule: &str) -> Option<Self> {
        Self::parse(rule).filter(|resource| !resource.has_names())
    }

    /// Returns the resource of a rule such as `key "a" { … }`. Rules for services also contain the
    /// level of intentions, which have no rules of their own.
    pub(super) fn with_names(rule: &str) -> Option<Self> {
        Self::parse(rule)
            .filter(|resource| resource.has_names() && *resource != Resource::Intention)
    }
}

/// The kind of access that a request needs to an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Access {
    /// Reads one object.
    Read,
    /// Lists keys.
    List,
    /// Creates, changes or deletes objects.
    Write,
}

impl Access {
    /// The name of the access in errors.
    pub fn word(self) -> &'static str {
        match self {
            Access::Read => "read",
            Access::List => "list",
            Access::Write => "write",
        }
    }

    /// Returns the access with this name.
    pub fn parse(word: &str) -> Option<Self> {
        [Access::Read, Access::List, Access::Write].into_iter().find(|access| access.word() == word)
    }

    pub(super) fn is_allowed_by(self, level: AccessLevel) -> bool {
        match level {
            AccessLevel::Deny => false,
            AccessLevel::Write => true,
            AccessLevel::List => self != Access::Write,
            AccessLevel::Read => self == Access::Read,
        }
    }
}

/// A decision, and the rule that it is based on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclDecision {
    /// Whether the access is allowed.
    pub allowed: bool,
    /// The rule, as it would be written in HCL. `None` if there is no rule for the object, so that
    /// the default policy decides.
    pub rule: Option<String>,
    /// Name of the policy that contains the rule; empty if there is no rule.
    pub policy: Name,
}

/// The permissions of a token in one namespace. A new authority is for `default`; see
/// [`Authority::in_namespace`].
#[derive(Debug, Clone)]
pub struct Authority {
    /// All rules of the token.
    layers: Vec<Arc<RuleLayer>>,
    /// The rules that apply to the objects of the namespace.
    scoped: Vec<Arc<RuleLayer>>,
    /// `None` for `default`.
    namespace: Option<Name>,
    default_allow: bool,
    /// Whether everything is allowed, because ACLs are disabled.
    unlimited: bool,
}

impl Authority {
    /// Combines the rules of several policies. Each element of `policies` contains the name and the
    /// rules of a policy. If several policies have a rule for the same objects, the strongest level
    /// counts (`deny` is the strongest). `default_allow` says whether everything without a rule is
    /// allowed.
    pub fn new(
        policies: impl IntoIterator<Item = (Name, PolicyRules)>,
        default_allow: bool,
    ) -> Self {
        Self::of_layers(vec![Arc::new(RuleLayer::new(policies))], default_allow)
    }

    pub(super) fn of_layers(layers: Vec<Arc<RuleLayer>>, default_allow: bool) -> Self {
        let scoped = RuleLayer::in_namespace(&layers, DEFAULT_NAMESPACE);
        Self { layers, scoped, namespace: None, default_allow, unlimited: false }
    }

    /// Returns an authority that allows everything, for clusters without ACLs.
    pub fn unlimited() -> Self {
        Self { unlimited: true, ..Self::of_layers(Vec::new(), true) }
    }

    /// Returns what the same token may do in a namespace.
    ///
    /// The rules of a `namespace` block come first, then those of the `namespace_prefix` blocks from
    /// the longest prefix to the shortest. The first block with a rule for an object decides. Rules
    /// outside of blocks belong to `namespace "default"`.
    #[must_use]
    pub fn in_namespace(&self, namespace: &Name) -> Self {
        Self {
            layers: self.layers.clone(),
            scoped: RuleLayer::in_namespace(&self.layers, namespace),
            namespace: (&**namespace != DEFAULT_NAMESPACE).then(|| Name::clone(namespace)),
            default_allow: self.default_allow,
            unlimited: self.unlimited,
        }
    }

    /// Returns the namespaces other than `default` for which the token has rules in a block `namespace`.
    pub(super) fn named_namespaces(&self) -> BTreeSet<&str> {
        self.layers.iter().flat_map(|layer| layer.named_namespaces()).collect()
    }

    /// Whether the token has rules in a block `namespace_prefix`.
    pub(super) fn has_namespace_prefixes(&self) -> bool {
        self.layers.iter().any(|layer| layer.namespace_prefixes().next().is_some())
    }

    /// Returns the namespaces that the token's policies mark with `home = true`.
    pub(super) fn home_marks(&self) -> BTreeSet<&str> {
        self.layers.iter().flat_map(|layer| &layer.home_marks).map(String::as_str).collect()
    }

    /// Whether at least one object of the namespace may be read.
    pub fn allows_reading_something(&self) -> bool {
        let mut resources = Resource::ALL.into_iter().filter(|resource| resource.is_namespaced());
        resources.any(|resource| self.allows_some(resource, Access::Read))
    }

    /// Whether this allows any access, in any namespace, that `other` does not allow.
    pub fn allows_more_than(&self, other: &Self) -> bool {
        // No name has a zero byte, so a prefix with one stands for all names that only the prefix covers.
        let mut namespaces = BTreeSet::from([Name::from(DEFAULT_NAMESPACE)]);
        for layer in self.layers.iter().chain(&other.layers) {
            namespaces.extend(layer.named_namespaces().map(Name::from));
            namespaces.extend(layer.namespace_prefixes().map(|it| format!("{it}\0").into()));
        }

        namespaces.iter().any(|namespace| {
            let own = self.in_namespace(namespace);
            let other = other.in_namespace(namespace);
            Resource::ALL.into_iter().any(|resource| own.allows_more_of(resource, &other))
        })
    }

    /// Like [`Authority::allows_more_than`], for one resource in one namespace.
    fn allows_more_of(&self, resource: Resource, other: &Self) -> bool {
        let is_gained = |name: &[u8]| {
            let mut accesses = [Access::Read, Access::List, Access::Write].into_iter();
            accesses.any(|it| self.allows(resource, it, name) && !other.allows(resource, it, name))
        };

        let rules = self.table(resource).below(b"").chain(other.table(resource).below(b""));
        let mut labels = rules.map(|rule| rule.label.as_bytes()).chain([&b""[..]]);
        labels.any(|label| is_gained(label) || is_gained(&[label, &[0]].concat()))
    }

    /// Whether an access is allowed. Resources without names ignore `name`. The name `*` of an
    /// intention stands for all services.
    pub fn allows(&self, resource: Resource, access: Access, name: &[u8]) -> bool {
        self.unlimited || self.verdict(resource, access, self.rule(resource, access, name))
    }

    /// Whether all objects whose names begin with `prefix` may be written. Returns false if a rule
    /// denies writing for even one of these names.
    pub fn allows_write_below(&self, resource: Resource, prefix: &[u8]) -> bool {
        let rule = || self.rule_below(resource, Access::Write, prefix);
        self.unlimited || self.verdict(resource, Access::Write, rule())
    }

    /// Whether all objects of a resource may be read, whatever their names.
    pub fn allows_read_all(&self, resource: Resource) -> bool {
        self.allows_read_below(resource, b"")
    }

    /// Whether all objects whose names begin with `prefix` may be read.
    pub fn allows_read_below(&self, resource: Resource, prefix: &[u8]) -> bool {
        let rule = || self.rule_below(resource, Access::Read, prefix);
        self.unlimited || self.verdict(resource, Access::Read, rule())
    }

    /// Returns a key of a range for which an access is not allowed, whether the key exists or not.
    /// An empty range counts as its start.
    pub fn denied_key(&self, access: Access, range: &KeyRangeV1) -> Option<Vec<u8>> {
        let is_denied = |key: &[u8]| !self.allows(Resource::Key, access, key);
        if is_denied(&range.start) {
            return Some(range.start.to_vec());
        }
        if range.is_single() {
            return None;
        }
        // The decision can only change at a label, right after it, and after the keys below it.
        let prefix = range.common_prefix();
        let mut edges = self.table(Resource::Key).below(&prefix).flat_map(|rule| {
            let label = rule.label.as_bytes();
            [Some(label.to_vec()), Some([label, &[0]].concat()), prefix_end(label)]
        });
        edges.find_map(|edge| edge.filter(|key| range.contains(key) && is_denied(key)))
    }

    /// Whether an access to at least one object of a resource is allowed.
    pub fn allows_some(&self, resource: Resource, access: Access) -> bool {
        self.allows_some_below(resource, access, b"")
    }

    /// Whether an access to at least one object whose name begins with `prefix` is allowed.
    pub fn allows_some_below(&self, resource: Resource, access: Access, prefix: &[u8]) -> bool {
        let table = self.table(resource);
        let mut rules = table.below(prefix);
        // The rule that covers the prefix applies to all names that have no rule of their own.
        self.unlimited
            || rules.any(|rule| access.is_allowed_by(rule.entry.level))
            || self.verdict(resource, access, table.covering(prefix))
    }

    /// Describes the services that may be written: for each rule that allows it, the names of the rule
    /// and the exceptions among them. The default policy counts as a rule for the empty prefix.
    pub fn writable_services(&self) -> impl Iterator<Item = (NamePattern, Vec<NamePattern>)> {
        let (resource, table) = (Resource::Service, self.table(Resource::Service));
        let patterns = move |prefix: &str| {
            let rules = table.below(prefix.as_bytes());
            let pattern = |rule: FoundRule<'_>| (Name::from(rule.label), rule.prefix);
            rules.map(pattern).collect::<BTreeSet<_>>()
        };
        let is_allowed = move |(label, is_prefix): &(Name, bool)| {
            let rule = match is_prefix {
                true => table.covering(label.as_bytes()),
                false => table.find(label.as_bytes()),
            };
            self.unlimited || self.verdict(resource, Access::Write, rule)
        };
        let pattern = |(label, is_prefix): (Name, bool)| NamePattern { label, is_prefix };
        let mut all = patterns("");
        all.insert((Name::default(), true));
        all.into_iter().filter(is_allowed).map(move |(label, is_prefix)| {
            let below = if is_prefix { patterns(&label) } else { BTreeSet::new() };
            let exceptions = below.into_iter().filter(|it| !is_allowed(it)).map(pattern);
            (NamePattern { label, is_prefix }, exceptions.collect())
        })
    }

    /// Decides like [`Authority::allows`], and says which rule the decision is based on.
    pub fn decide(&self, resource: Resource, access: Access, name: &[u8]) -> AclDecision {
        self.explain(resource, access, self.rule(resource, access, name))
    }

    /// Decides like [`Authority::allows_write_below`], and says which rule the decision is based
    /// on.
    pub fn decide_write_below(&self, resource: Resource, prefix: &[u8]) -> AclDecision {
        self.explain(resource, Access::Write, self.rule_below(resource, Access::Write, prefix))
    }

    fn explain(
        &self,
        resource: Resource,
        access: Access,
        rule: Option<FoundRule<'_>>,
    ) -> AclDecision {
        match rule {
            Some(rule) => AclDecision {
                allowed: access.is_allowed_by(rule.entry.level),
                rule: Some(rule.to_hcl()),
                policy: Name::clone(&rule.entry.policy),
            },
            None => AclDecision {
                allowed: self.unlimited || self.verdict(resource, access, None),
                rule: None,
                policy: Name::default(),
            },
        }
    }

    /// Decides by a rule, or by the default policy if there is none. Managing ACLs always needs a
    /// rule, because the default policy `allow` would otherwise let everybody change everything. So does
    /// metadata, whose permission would otherwise get around a rule that keeps files from being written.
    fn verdict(&self, resource: Resource, access: Access, rule: Option<FoundRule<'_>>) -> bool {
        match rule {
            Some(rule) => access.is_allowed_by(rule.entry.level),
            None => {
                self.default_allow
                    && !matches!(resource, Resource::Acl | Resource::AppConfigMetadata)
            }
        }
    }

    fn table(&self, resource: Resource) -> LayeredTable<'_> {
        let layers = if resource.is_namespaced() { &self.scoped } else { &self.layers };
        LayeredTable::new(layers, resource)
    }

    /// Returns the rule that decides about an access to an object.
    fn rule(&self, resource: Resource, access: Access, name: &[u8]) -> Option<FoundRule<'_>> {
        let name = if resource.has_names() { name } else { b"" };
        let find = |resource| self.table(resource).find(name);
        match resource {
            Resource::Mesh | Resource::Peering => {
                find(resource).or_else(|| find(Resource::Operator))
            }
            Resource::Intention if name == b"*" => self.rule_for_all_intentions(access),
            resource => find(resource),
        }
    }

    /// Returns the rule that decides about intentions for all services (`*`). To read them, a token
    /// needs the permission to read the intentions of at least one service. To write them, it needs
    /// the permission to write the intentions of every service.
    fn rule_for_all_intentions(&self, access: Access) -> Option<FoundRule<'_>> {
        if access != Access::Read {
            return self.rule_below(Resource::Intention, access, b"");
        }
        let rules = || self.table(Resource::Intention).below(b"");
        rules().find(|rule| access.is_allowed_by(rule.entry.level)).or_else(|| rules().next())
    }

    /// Returns the rule that decides about an access to all objects whose name begins with
    /// `prefix`. If rules for some of these objects deny the access, returns the first of these
    /// rules. Otherwise, returns the rule that covers the whole prefix.
    fn rule_below(
        &self,
        resource: Resource,
        access: Access,
        prefix: &[u8],
    ) -> Option<FoundRule<'_>> {
        let table = self.table(resource);
        table
            .below(prefix)
            .find(|rule| !access.is_allowed_by(rule.entry.level))
            .or_else(|| table.covering(prefix))
    }

    /// Returns the text of a refusal, without the leading `Permission denied: `. `accessor` is
    /// `None` for the anonymous token, and `name` is `None` for resources without names. The text
    /// omits an empty name, such as the prefix of all keys. It names the namespace `default` only for
    /// a token with rules for another one. The texts are Consul's.
    pub fn denied(
        &self,
        accessor: Option<AclId>,
        resource: Resource,
        access: Access,
        name: Option<&[u8]>,
    ) -> String {
        let mut text = match accessor {
            Some(UNCHECKED_ACCESSOR) => "token with AccessorID 'primary-dc-down'".to_owned(),
            Some(accessor) => format!("token with AccessorID '{accessor}'"),
            None => "anonymous token".to_owned(),
        };
        // Writing to a string cannot fail.
        let _ = write!(text, " lacks permission '{}:{}'", resource.word(), access.word());
        if let Some(name) = name.filter(|name| !name.is_empty()) {
            let _ = write!(text, " on {}", quote(&String::from_utf8_lossy(name)));
        }
        if let Some(namespace) = self.shown_namespace().filter(|_| resource.is_namespaced()) {
            let _ = write!(text, " in namespace {}", quote(namespace));
        }
        if accessor.is_none() {
            text.push_str(
                ". The anonymous token is used implicitly when a request does not specify a token.",
            );
        }
        text
    }

    /// Returns the namespace that a refusal names.
    fn shown_namespace(&self) -> Option<&str> {
        let names_others = || self.layers.iter().any(|it| it.named_namespaces().next().is_some());
        self.namespace.as_deref().or_else(|| names_others().then_some(DEFAULT_NAMESPACE))
    }
}
