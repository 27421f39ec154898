//! The setting `acl.down_policy`.

/// How a client agent decides about tokens while no server responds, and a server of a secondary
/// datacenter while the primary one does not respond.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DownPolicy {
    /// Allow everything except the management of ACLs.
    Allow,
    /// Refuse everything.
    Deny,
    /// Use what is known about the token, however old it is. The default policy applies to unknown
    /// tokens.
    #[default]
    ExtendCache,
    /// Like `ExtendCache`. In addition, even if the servers are reachable, a request with a known
    /// token uses the old result and does not wait for a new one.
    AsyncCache,
}
