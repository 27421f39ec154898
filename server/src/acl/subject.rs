//! A token with its permissions.

use std::sync::{Arc, OnceLock};

use model::acl::{ANONYMOUS_ACCESSOR, Access, AclIdentity, Authority, ParsedPolicyCache, Resource};
use model::etcd_auth::{EtcdPermissions, KeySet};
use model::range::KeyRangeV1;
use model::rpc::RpcError;
use model::{DEFAULT_NAMESPACE, Name};

use super::rejected;

/// Resources whose objects are listed in responses.
const LISTED: [Resource; 4] = [Resource::Key, Resource::Node, Resource::Service, Resource::Session];

/// The token of a request, and what it may do in one namespace. Clones share their data.
#[derive(Debug, Clone)]
pub(crate) struct AclSubject(
    /// `None` if ACLs are disabled.
    Option<Arc<Grant>>,
    /// The keys to which the roles of an etcd user restrict the token.
    Option<Arc<EtcdPermissions>>,
);

#[derive(Debug)]
struct Grant {
    identity: AclIdentity,
    authority: Authority,
    /// The resources in [`LISTED`] of which the token may read all objects.
    readable: OnceLock<Vec<Resource>>,
    /// Whether listing keys needs the level `list`.
    key_list_policy: bool,
}

impl AclSubject {
    /// Returns a subject that may do everything.
    pub(crate) const fn unlimited() -> Self {
        Self(None, None)
    }

    /// Combines the policies of a token. Fails if the rules of a policy cannot be parsed: ignoring
    /// them could allow something that they deny.
    pub(crate) fn new(
        mut identity: AclIdentity,
        rules: &ParsedPolicyCache,
        key_list_policy: bool,
    ) -> Result<Self, RpcError> {
        let authority =
            rules.compile(&mut identity).map_err(|error| rejected(error.to_string()))?;
        let readable = OnceLock::new();
        Ok(Self(Some(Arc::new(Grant { identity, authority, readable, key_list_policy })), None))
    }

    /// Returns what the token may do in a namespace. `self` must be for `default`, as a new subject
    /// is.
    pub(crate) fn in_namespace(self, namespace: &Name) -> Self {
        if &**namespace == DEFAULT_NAMESPACE { self } else { self.moved_to(namespace) }
    }

    /// Returns what the token may do in `default`, whichever namespace `self` is for.
    pub(crate) fn in_default(&self) -> Self {
        self.moved_to(&DEFAULT_NAMESPACE.into())
    }

    fn moved_to(&self, namespace: &Name) -> Self {
        let Some(grant) = self.0.as_deref() else { return self.clone() };
        Self(
            Some(Arc::new(Grant {
                identity: grant.identity.clone(),
                authority: grant.authority.in_namespace(namespace),
                readable: OnceLock::new(),
                key_list_policy: grant.key_list_policy,
            })),
            None,
        )
    }

    /// Restricts the subject to the keys that the roles of an etcd user allow.
    pub(super) fn with_etcd_roles(self, roles: Option<EtcdPermissions>) -> Self {
        Self(self.0, roles.map(Arc::new))
    }

    /// Returns what the roles of the etcd user allow. `None` if there is no such restriction.
    pub(super) fn etcd_roles(&self) -> Option<&EtcdPermissions> {
        self.1.as_deref()
    }

    /// Returns the keys to which etcd's roles restrict an access, if they apply to the resource.
    fn etcd_keys(&self, resource: Resource, access: Access) -> Option<&KeySet> {
        self.etcd_roles().filter(|_| resource == Resource::Key).map(|roles| roles.keys(access))
    }

    /// Whether etcd's roles allow an access to all objects whose names begin with this prefix.
    fn etcd_allows_below(&self, resource: Resource, access: Access, prefix: &[u8]) -> bool {
        let keys = self.etcd_keys(resource, access);
        keys.is_none_or(|keys| keys.covers(&KeyRangeV1::prefix(prefix.to_vec())))
    }

    /// Returns the token's accessor id and policies. `None` if ACLs are disabled.
    pub(crate) fn identity(&self) -> Option<&AclIdentity> {
        self.0.as_deref().map(|grant| &grant.identity)
    }

    /// Returns the token's permissions. `None` if ACLs are disabled.
    pub(super) fn authority(&self) -> Option<&Authority> {
        self.0.as_deref().map(|grant| &grant.authority)
    }

    /// Whether the token has expired at this time, in Unix milliseconds. Only reads the clock for
    /// tokens that expire.
    pub(super) fn has_expired(&self, now_ms: impl FnOnce() -> u64) -> bool {
        self.identity().is_some_and(|token| token.expires_ms > 0 && token.expires_ms <= now_ms())
    }

    /// Whether everything is allowed, because ACLs are disabled and no roles of etcd apply.
    pub(crate) fn is_unlimited(&self) -> bool {
        self.0.is_none() && self.1.is_none()
    }

    /// Whether the request uses the anonymous token, usually because the client has sent no token.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.identity().is_some_and(|identity| identity.accessor == ANONYMOUS_ACCESSOR)
    }

    /// Whether an access is allowed. `name` is empty for resources without names.
    pub(crate) fn allows(&self, resource: Resource, access: Access, name: &[u8]) -> bool {
        self.0.as_deref().is_none_or(|grant| grant.authority.allows(resource, access, name))
            && self.etcd_keys(resource, access).is_none_or(|keys| keys.contains(name))
    }

    /// Whether an access to at least one object of a resource is allowed.
    pub(crate) fn allows_some(&self, resource: Resource, access: Access) -> bool {
        self.0.as_deref().is_none_or(|grant| grant.authority.allows_some(resource, access))
    }

    /// Whether the token may read an object of the catalog.
    pub(crate) fn reads(&self, resource: Resource, name: &str) -> bool {
        self.allows(resource, Access::Read, name.as_bytes())
    }

    /// Whether the token may read all objects of a resource, so that lists need no filter.
    pub(crate) fn reads_all(&self, resource: Resource) -> bool {
        self.0.as_deref().is_none_or(|grant| {
            let is_readable = |listed: &Resource| grant.authority.allows_read_all(*listed);
            let find = || LISTED.into_iter().filter(is_readable).collect();
            grant.readable.get_or_init(find).contains(&resource)
        }) && self.etcd_allows_below(resource, Access::Read, b"")
    }

    /// Whether lists show a namespace to the token: `default`, those in which it may read something,
    /// and all if it has `operator:read`.
    pub(crate) fn sees_namespace(&self, name: &Name) -> bool {
        let reads_there =
            |grant: &Grant| grant.authority.in_namespace(name).allows_reading_something();
        &**name == DEFAULT_NAMESPACE
            || self.allows(Resource::Operator, Access::Read, b"")
            || self.0.as_deref().is_none_or(reads_there)
    }

    /// Whether the token may change tokens and policies. Such a token can get every permission.
    pub(crate) fn manages(&self) -> bool {
        self.allows(Resource::Acl, Access::Write, b"")
    }

    /// Whether listing keys needs a permission for the prefix.
    pub(crate) fn has_key_list_policy(&self) -> bool {
        self.0.as_deref().is_some_and(|grant| grant.key_list_policy)
    }

    /// Fails with Consul's text if an access is not allowed.
    pub(crate) fn require(
        &self,
        resource: Resource,
        access: Access,
        name: &[u8],
    ) -> Result<(), RpcError> {
        match self.allows(resource, access, name) {
            true => Ok(()),
            false => Err(self.refusal(resource, access, name)),
        }
    }

    /// Whether the token may read all objects whose names begin with this prefix.
    pub(crate) fn reads_all_below(&self, resource: Resource, prefix: &[u8]) -> bool {
        self.0.as_deref().is_none_or(|grant| grant.authority.allows_read_below(resource, prefix))
            && self.etcd_allows_below(resource, Access::Read, prefix)
    }

    /// Whether the token may read at least one object whose name begins with this prefix.
    pub(super) fn reads_some_below(&self, resource: Resource, prefix: &[u8]) -> bool {
        let allowed =
            |grant: &Grant| grant.authority.allows_some_below(resource, Access::Read, prefix);
        self.0.as_deref().is_none_or(allowed)
    }

    /// Fails unless the token may write all objects whose names begin with this prefix.
    pub(crate) fn require_write_below(
        &self,
        resource: Resource,
        prefix: &[u8],
    ) -> Result<(), RpcError> {
        let allowed = |grant: &Grant| grant.authority.allows_write_below(resource, prefix);
        let is_allowed = self.0.as_deref().is_none_or(allowed)
            && self.etcd_allows_below(resource, Access::Write, prefix);
        match is_allowed {
            true => Ok(()),
            false => Err(self.refusal(resource, Access::Write, prefix)),
        }
    }

    /// Fails unless an access is allowed for every key of a range.
    pub(super) fn require_range(&self, access: Access, range: &KeyRangeV1) -> Result<(), RpcError> {
        if self.etcd_keys(Resource::Key, access).is_some_and(|keys| !keys.covers(range)) {
            return Err(etcd_refusal());
        }
        match self.0.as_deref().and_then(|grant| grant.authority.denied_key(access, range)) {
            Some(key) => Err(self.refusal(Resource::Key, access, &key)),
            None => Ok(()),
        }
    }

    pub(super) fn refusal(&self, resource: Resource, access: Access, name: &[u8]) -> RpcError {
        if self.etcd_keys(resource, access).is_some_and(|keys| !keys.contains(name)) {
            return etcd_refusal();
        }
        let name = resource.has_names().then_some(name);
        let text = self.0.as_deref().map(|grant| {
            let accessor = (!self.is_anonymous()).then_some(grant.identity.accessor);
            grant.authority.denied(accessor, resource, access, name)
        });
        RpcError::PermissionDenied(text.unwrap_or_default())
    }
}

/// Returns the error for a request that the roles of its etcd user do not allow.
pub(super) fn etcd_refusal() -> RpcError {
    RpcError::PermissionDenied("the roles of the etcd user do not allow this".to_owned())
}
