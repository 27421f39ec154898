//! The permissions of a request's token.

use std::sync::Arc;

use model::acl::{
    ANONYMOUS_ACCESSOR, Access, AclIdentity, Authority, ParsedPolicyCache, PolicyRules, Resource,
    TokenHome, UNCHECKED_ACCESSOR,
};
use model::{AclId, DEFAULT_NAMESPACE, Name};
use serde_json::json;

use super::AclError;

/// The sender of a request, with the permissions of its token in one namespace.
#[derive(Debug)]
pub struct Caller {
    authority: Authority,
    token: TokenName,
    home: Arc<TokenHome>,
}

/// How errors refer to the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TokenName {
    Anonymous,
    Accessor(AclId),
    /// The recovery token of this agent, which the servers do not know.
    Recovery,
    /// No server could be asked about the token, so `down_policy` decides.
    Unchecked,
    /// A server could not ask the primary datacenter about the token, so its `down_policy` decides.
    UncheckedByServer,
}

impl Caller {
    /// Returns a caller that may do everything, for agents without ACLs.
    pub(super) fn unlimited() -> Self {
        Self::without_home(Authority::unlimited(), TokenName::Anonymous)
    }

    /// Returns a caller whose token could not be checked. With `allow`, it may do everything except
    /// manage ACLs. Otherwise, it may do nothing.
    pub(super) fn unchecked(allow: bool) -> Self {
        Self::without_home(Authority::new([], allow), TokenName::Unchecked)
    }

    /// Returns the caller with the recovery token, which can manage the agent of this node.
    pub(super) fn recovery(node: &str) -> Self {
        let rules = json!({
            "agent": {node: {"policy": "write"}},
            "node_prefix": {"": {"policy": "read"}},
        });
        let rules = PolicyRules::parse_stored(&rules.to_string()).expect("these rules are valid");
        let authority = Authority::new([("agent-recovery".into(), rules)], false);
        Self::without_home(authority, TokenName::Recovery)
    }

    fn without_home(authority: Authority, token: TokenName) -> Self {
        Self { authority, token, home: Arc::new(TokenHome::NONE) }
    }

    /// Compiles what a server said about a token, for a single use.
    pub fn new(identity: &AclIdentity) -> Result<Self, AclError> {
        Self::sharing(&mut identity.clone(), &ParsedPolicyCache::default())
    }

    /// Compiles what a server said about a token. The caller and `identity` share their policies
    /// with the other users of `rules`.
    pub(super) fn sharing(
        identity: &mut AclIdentity,
        rules: &ParsedPolicyCache,
    ) -> Result<Self, AclError> {
        let authority =
            rules.compile(identity).map_err(|error| AclError::Internal(error.to_string()))?;
        let token = match identity.accessor {
            ANONYMOUS_ACCESSOR => TokenName::Anonymous,
            UNCHECKED_ACCESSOR => TokenName::UncheckedByServer,
            accessor => TokenName::Accessor(accessor),
        };

        let home = Arc::new(TokenHome::of(identity, &authority));
        Ok(Self { authority, token, home })
    }

    /// Returns the same caller with its permissions in a namespace. `self` must be for `default`, as
    /// a new caller is.
    pub fn in_namespace(self: Arc<Self>, namespace: &Name) -> Arc<Self> {
        if &**namespace == DEFAULT_NAMESPACE {
            return self;
        }
        let authority = self.authority.in_namespace(namespace);
        Arc::new(Self { authority, token: self.token, home: Arc::clone(&self.home) })
    }

    /// Returns the namespace for the token's requests that name none; `None` if the token is unchecked.
    pub fn home(&self) -> Option<&Arc<TokenHome>> {
        self.is_checked().then_some(&self.home)
    }

    /// Returns the accessor id of the token, if a server has named one.
    pub fn accessor(&self) -> Option<AclId> {
        if let TokenName::Accessor(accessor) = self.token { Some(accessor) } else { None }
    }

    /// Whether the caller has shown a secret that is known to be valid. The anonymous token has none.
    pub fn is_authenticated(&self) -> bool {
        matches!(self.token, TokenName::Accessor(_) | TokenName::Recovery)
    }

    /// Whether a server has said what the token may do.
    pub fn is_checked(&self) -> bool {
        !matches!(self.token, TokenName::Unchecked | TokenName::UncheckedByServer)
    }

    /// Whether a server has responded, but could not ask the primary datacenter about the token.
    pub(super) fn lacks_primary(&self) -> bool {
        self.token == TokenName::UncheckedByServer
    }

    /// Returns the permissions of the caller.
    #[inline]
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// Whether an access is allowed. `name` is empty for resources without names.
    #[inline]
    pub fn allows(&self, resource: Resource, access: Access, name: &str) -> bool {
        self.authority.allows(resource, access, name.as_bytes())
    }

    /// Returns an error unless an access is allowed. `name` is `None` for resources without names.
    pub fn require(
        &self,
        resource: Resource,
        access: Access,
        name: Option<&str>,
    ) -> Result<(), AclError> {
        if self.allows(resource, access, name.unwrap_or_default()) {
            return Ok(());
        }
        let bytes = name.map(str::as_bytes);
        let on = name.map(|name| format!(" on {name:?}")).unwrap_or_default();
        let (resource_word, access_word) = (resource.word(), access.word());
        let denied = |accessor| self.authority.denied(accessor, resource, access, bytes);
        let text = match self.token {
            TokenName::Anonymous => denied(None),
            TokenName::Accessor(accessor) => denied(Some(accessor)),
            TokenName::UncheckedByServer => denied(Some(UNCHECKED_ACCESSOR)),
            TokenName::Recovery => format!(
                "the agent recovery token lacks permission '{resource_word}:{access_word}'{on}"
            ),
            TokenName::Unchecked => format!(
                "no server responds to check the token, and acl.down_policy does not allow \
                 '{resource_word}:{access_word}'{on}"
            ),
        };
        Err(self.refusal(format!("Permission denied: {text}")))
    }

    /// Returns the error for a permission that the caller lacks.
    pub fn refusal(&self, text: String) -> AclError {
        if self.is_checked() { AclError::Forbidden(text) } else { AclError::Unchecked(text) }
    }
}
