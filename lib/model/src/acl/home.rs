//! Chooses the namespace for the requests of a token that name none.
//!
//! The choice depends only on the token's rules. So all agents of all datacenters make the same one, and
//! tokens with equal rules use the same locks.

use std::collections::BTreeSet;

use super::authority::{Access, Authority, Resource};
use super::builtin::ANONYMOUS_ACCESSOR;
use super::request::AclIdentity;
use crate::id::Name;
use crate::namespace::DEFAULT_NAMESPACE;

/// Maximum number of namespaces that [`TokenHome::Missing`] lists.
const LISTED_MAX: usize = 8;

/// The right to write one of these marks the namespace in which a program runs. No role that the owner
/// of a team can give has it, so no owner can move a program.
const WRITTEN_BY_PROGRAMS: [Resource; 3] = [Resource::Service, Resource::Key, Resource::Session];

/// The namespace for the requests of a token that name none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TokenHome {
    /// A policy has the mark `home = true` for this namespace, which may be `default`.
    Marked(Name),
    /// The token has no rights in `default`, and its rules single out this namespace.
    Derived(Name),
    /// Nothing chooses a namespace, so the requests go to `default`.
    Missing {
        /// The first few namespaces that the rules name. Empty if the token has rights in `default`.
        named: Vec<Name>,
    },
}

impl TokenHome {
    /// The result for a token that belongs in `default`.
    pub const NONE: Self = Self::Missing { named: Vec::new() };

    /// Chooses the namespace of a token. `authority` has the compiled rules of `identity`, for `default`.
    pub fn of(identity: &AclIdentity, authority: &Authority) -> Self {
        if identity.accessor == ANONYMOUS_ACCESSOR {
            return Self::NONE;
        }
        if let Some(marked) = only(authority.home_marks()) {
            return Self::Marked(marked.into());
        }
        if has_rights_in_default(authority) {
            return Self::NONE;
        }

        let named = authority.named_namespaces();
        // An agent sees only the rules of its own datacenter, and all must choose the same namespace.
        let is_same_everywhere = identity.policies.iter().all(|it| it.datacenters.is_empty());
        let may_derive = is_same_everywhere && !authority.has_namespace_prefixes();

        match may_derive.then(|| derive(&named, authority)).flatten() {
            Some(derived) => Self::Derived(derived),
            None => {
                let named = named.into_iter().take(LISTED_MAX).map(Name::from).collect();
                Self::Missing { named }
            }
        }
    }

    /// Returns the namespace that the token chooses, if it chooses one.
    pub fn chosen(&self) -> Option<&Name> {
        match self {
            Self::Marked(namespace) | Self::Derived(namespace) => Some(namespace),
            Self::Missing { .. } => None,
        }
    }

    /// Returns the namespace to which the requests go.
    pub fn namespace(&self) -> &str {
        self.chosen().map_or(DEFAULT_NAMESPACE, |namespace| namespace)
    }

    /// Returns the namespaces of which a client should name one, because its token has several, no home
    /// and no rights in `default`.
    pub fn choices(&self) -> Option<&[Name]> {
        match self {
            Self::Missing { named } if named.len() > 1 => Some(named),
            _ => None,
        }
    }

    /// Chooses the namespace for a client of an adapter that only reads configuration files. `port` is the
    /// namespace of the adapter's port, which is also the result if no other one fits.
    pub fn for_files(&self, authority: &Authority, port: &Name) -> Name {
        let has_files = |namespace: &Name| {
            authority.in_namespace(namespace).allows_some(Resource::AppConfig, Access::Read)
        };
        let only_one_with_files =
            || only(authority.named_namespaces().into_iter().map(Name::from).filter(has_files));

        let preferred = [port].into_iter().chain(self.chosen()).find(|it| has_files(it));
        preferred.cloned().or_else(only_one_with_files).unwrap_or_else(|| Name::clone(port))
    }
}

fn has_rights_in_default(authority: &Authority) -> bool {
    // These permissions apply to each namespace, and so to `default` too.
    let mut global = [Resource::Operator, Resource::Acl].into_iter();
    global.any(|resource| authority.allows(resource, Access::Read, b""))
        || authority.allows_reading_something()
}

/// Returns the only namespace that the rules name, or else the only one in which a program can run.
fn derive(named: &BTreeSet<&str>, authority: &Authority) -> Option<Name> {
    let runs_programs = |namespace: &Name| {
        let there = authority.in_namespace(namespace);
        WRITTEN_BY_PROGRAMS.into_iter().any(|resource| there.allows_some(resource, Access::Write))
    };

    let names = || named.iter().copied().map(Name::from);
    only(names()).or_else(|| only(names().filter(runs_programs)))
}

/// Returns the element of a list that has exactly one.
fn only<T>(list: impl IntoIterator<Item = T>) -> Option<T> {
    let mut list = list.into_iter();
    list.next().filter(|_| list.next().is_none())
}
