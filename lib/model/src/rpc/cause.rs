//! Errors that differ only in their texts: creates them, and tells them apart.
//!
//! The previous release cannot decode new variants of [`RpcError`], so many causes travel as text. It
//! recognises these texts too, and some are replicated outcomes, so they must not change.

use super::RpcError;
use crate::acl::LOGIN_REFUSED;
use crate::command::Rejection;

/// The cause of an [`RpcError`], for the cases that no single variant identifies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorCause {
    /// The token does not exist, or has expired.
    UnknownToken,
    /// The name or the credentials of a login are wrong.
    LoginRefused,
    /// The servers have no room for a write.
    DiskFull,
    /// Not all servers support the command yet.
    UpgradeNeeded,
    /// No server of another datacenter can be reached.
    RemoteOutage,
    /// The server, or the process that sent a write, has too many requests.
    Overloaded,
    /// The clients of an agent have exceeded its rate limit.
    AgentLimited,
    /// Writes have exceeded the leader's rate limit.
    LeaderLimited,
    /// The client has sent too many wrong passwords.
    PasswordsLimited,
    /// The namespace does not exist.
    MissingNamespace,
    /// The request names a namespace, and the cluster has never had one except `default`.
    WithoutNamespaces,
    /// The server has this operation only in the namespace `default`.
    OnlyInDefault,
    /// The node has no service or check with this id.
    UnknownServiceOrCheck,
    /// A client has deregistered the service everywhere.
    DeregisteredEverywhere,
    /// A namespace has a node of its own with the name of an agent.
    OwnNode,
    /// Any other cause. The variant of the error may say more.
    Other,
}

/// Consul's text for [`RpcError::agent_limited`].
const AGENT_LIMITED: &str = "RPC rate limit exceeded";
/// Consul's text for [`RpcError::leader_limited`].
const LEADER_LIMITED: &str =
    "rate limit exceeded for operation that can only be performed by the leader, try again later";
/// Start of the text of [`RpcError::disk_full`].
const DISK_FULL: &str = "disk space exhausted: ";
/// Part of the text of [`RpcError::needs_upgrade`].
const NEEDS_VERSION: &str = " needs state version ";
/// Text of [`RpcError::passwords_limited`].
const PASSWORDS_LIMITED: &str = "too many wrong passwords from this address, try again later";
/// The beginning and the end of the text of [`Rejection::own_node`].
const OWN_NODE: (&str, &str) = (
    "the namespace ",
    ", so the agent of this name cannot register services there; deregister that node first",
);
/// The text of [`Rejection::missing_namespace`] before and after the name.
const MISSING: (&str, &str) = ("Namespace \"", "\" does not exist");
/// The text of [`RpcError::without_namespaces`] before the name.
const WITHOUT: &str = "unknown namespace \"";
/// Text of [`RpcError::only_in_default`].
const ONLY_IN_DEFAULT: &str = "this operation exists only in the namespace \"default\"";
/// The text of [`Rejection::deregistered_everywhere`] before and after the id.
const DEREGISTERED: (&str, &str) = ("Service ID '", "' was deregistered everywhere");
/// Consul's text for [`RpcError::remote_outage`].
const REMOTE_OUTAGE: &str = "Remote DC has no server currently reachable";
/// End of the text of [`RpcError::unknown_token`].
const UNKNOWN_TOKEN: &str = "ACL not found";
/// Start of the text of [`RpcError::unknown_service`].
const UNKNOWN_SERVICE: &str = "Unknown service ID";
/// Start of the text of [`RpcError::unknown_check`].
const UNKNOWN_CHECK: &str = "Unknown check ID";

impl RpcError {
    /// Returns the cause of this error. Callers decide by it, and never search the text.
    pub fn classify(&self) -> ErrorCause {
        match self {
            Self::AclNotFound => ErrorCause::UnknownToken,
            Self::Forbidden(text) if text.ends_with(UNKNOWN_TOKEN) => ErrorCause::UnknownToken,
            Self::Forbidden(text) if text == LOGIN_REFUSED => ErrorCause::LoginRefused,
            Self::Busy | Self::Rejected(Rejection::TooManyOpen) => ErrorCause::Overloaded,
            Self::Rejected(Rejection::Other(text)) => classify_rejection(text),
            _ => ErrorCause::Other,
        }
    }

    /// Creates the error for a write that the servers have no room for.
    pub fn disk_full(cause: &str) -> Self {
        Self::Rejected(Rejection::Other(format!("{DISK_FULL}{cause}")))
    }

    /// Creates the error for a kind of command that not all servers support yet.
    pub fn needs_upgrade(kind: &str, version: impl std::fmt::Display, cause: &str) -> Self {
        Self::Rejected(Rejection::Other(format!("\"{kind}\"{NEEDS_VERSION}{version}, {cause}")))
    }

    /// Creates the error for a request that an agent does not send, because its clients have
    /// exceeded `limits.rpc_rate` (status 429).
    pub fn agent_limited() -> Self {
        Self::Rejected(Rejection::Other(AGENT_LIMITED.to_owned()))
    }

    /// Creates the error for a write that exceeds the leader's rate limit (status 503). No other
    /// server can execute it.
    pub fn leader_limited() -> Self {
        Self::Rejected(Rejection::Other(LEADER_LIMITED.to_owned()))
    }

    /// Creates the error for a login after too many wrong passwords (status 429).
    pub fn passwords_limited() -> Self {
        Self::Rejected(Rejection::Other(PASSWORDS_LIMITED.to_owned()))
    }

    /// Creates the error for a request that names a namespace, in a cluster that has never had one
    /// except `default`.
    pub fn without_namespaces(name: &str) -> Self {
        Self::Rejected(Rejection::Other(format!("{WITHOUT}{name}\"")))
    }

    /// Creates the error for an operation that other namespaces do not have.
    pub fn only_in_default() -> Self {
        Self::Rejected(Rejection::Other(ONLY_IN_DEFAULT.to_owned()))
    }

    /// Creates the error for a datacenter of which no server can be reached.
    pub fn remote_outage() -> Self {
        Self::Rejected(Rejection::Other(REMOTE_OUTAGE.to_owned()))
    }

    /// Creates the error for a failover in which these datacenters were silent, and all others have
    /// answered without an instance.
    pub fn partial_remote_outage(silent: &[&str]) -> Self {
        Self::Rejected(Rejection::Other(format!("{REMOTE_OUTAGE}: {}", silent.join(", "))))
    }

    /// Returns the datacenters of [`RpcError::partial_remote_outage`], or `None` for other errors.
    pub fn silent_datacenters(&self) -> Option<Vec<&str>> {
        let Self::Rejected(Rejection::Other(text)) = self else { return None };
        let names = text.strip_prefix(REMOTE_OUTAGE)?.strip_prefix(": ")?;
        Some(names.split(", ").collect())
    }

    /// Creates the error for an unknown token, in the cases in which Consul gives a reason.
    pub fn unknown_token(reason: &str) -> Self {
        Self::Forbidden(format!("{reason}: {UNKNOWN_TOKEN}"))
    }

    /// Creates the error for the removal of a service that is not on the node.
    pub fn unknown_service(id: &str) -> Self {
        Self::Rejected(Rejection::Other(format!("{UNKNOWN_SERVICE} '{id}'")))
    }

    /// Creates the error for the removal of a check that is not on the node.
    pub fn unknown_check(id: &str) -> Self {
        Self::Rejected(Rejection::Other(format!("{UNKNOWN_CHECK} '{id}'")))
    }
}

impl Rejection {
    /// Creates the error for a request or command in a namespace that does not exist. The text is
    /// part of the replicated outcome, and agents recognise it, so it must not change.
    pub fn missing_namespace(name: &str) -> Self {
        Self::Other(format!("{}{name}{}", MISSING.0, MISSING.1))
    }

    /// Creates the error for an agent whose name a node of the namespace has. The text is part of the
    /// replicated outcome, and agents recognise it, so it must not change.
    pub fn own_node(namespace: &str, node: &str) -> Self {
        Self::Other(format!("{}{namespace} has its own node \"{node}\"{}", OWN_NODE.0, OWN_NODE.1))
    }

    /// Creates the error for an agent that registers a service which a client has deregistered
    /// everywhere. The text is part of the replicated outcome, and agents recognise it, so it must
    /// not change.
    pub fn deregistered_everywhere(service: &str) -> Self {
        Self::Other(format!("{}{service}{}", DEREGISTERED.0, DEREGISTERED.1))
    }
}

/// Matches each text from its start, because the rest may contain names that a client has chosen.
fn classify_rejection(text: &str) -> ErrorCause {
    let is_between = |(start, end): (&str, &str)| text.starts_with(start) && text.ends_with(end);
    let after_quoted_kind = || Some(text.strip_prefix('"')?.split_once('"')?.1);

    match text {
        ONLY_IN_DEFAULT => ErrorCause::OnlyInDefault,
        AGENT_LIMITED => ErrorCause::AgentLimited,
        LEADER_LIMITED => ErrorCause::LeaderLimited,
        PASSWORDS_LIMITED => ErrorCause::PasswordsLimited,
        _ if text.starts_with(REMOTE_OUTAGE) => ErrorCause::RemoteOutage,
        _ if text.starts_with(DISK_FULL) => ErrorCause::DiskFull,
        _ if text.starts_with(WITHOUT) => ErrorCause::WithoutNamespaces,
        _ if text.starts_with(UNKNOWN_SERVICE) => ErrorCause::UnknownServiceOrCheck,
        _ if text.starts_with(UNKNOWN_CHECK) => ErrorCause::UnknownServiceOrCheck,
        _ if is_between(MISSING) => ErrorCause::MissingNamespace,
        _ if is_between(OWN_NODE) => ErrorCause::OwnNode,
        _ if is_between(DEREGISTERED) => ErrorCause::DeregisteredEverywhere,
        _ if after_quoted_kind().is_some_and(|rest| rest.starts_with(NEEDS_VERSION)) => {
            ErrorCause::UpgradeNeeded
        }
        _ => ErrorCause::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::ErrorCause::*;
    use super::*;

    /// Returns errors of all causes. Those that can contain a name have this one.
    fn errors(name: &str) -> Vec<(RpcError, ErrorCause)> {
        let rejected = RpcError::Rejected;
        vec![
            (RpcError::AclNotFound, UnknownToken),
            (RpcError::unknown_token(name), UnknownToken),
            (RpcError::Forbidden(LOGIN_REFUSED.to_owned()), LoginRefused),
            (RpcError::disk_full(name), DiskFull),
            (RpcError::needs_upgrade("lock", 7, name), UpgradeNeeded),
            (RpcError::remote_outage(), RemoteOutage),
            (RpcError::Busy, Overloaded),
            (RpcError::agent_limited(), AgentLimited),
            (RpcError::leader_limited(), LeaderLimited),
            (RpcError::passwords_limited(), PasswordsLimited),
            (rejected(Rejection::missing_namespace(name)), MissingNamespace),
            (RpcError::without_namespaces(name), WithoutNamespaces),
            (RpcError::unknown_service(name), UnknownServiceOrCheck),
            (RpcError::unknown_check(name), UnknownServiceOrCheck),
            (rejected(Rejection::deregistered_everywhere(name)), DeregisteredEverywhere),
            (rejected(Rejection::Other(format!("invalid name {name}"))), Other),
            (rejected(Rejection::Other(format!("{name:?} is invalid"))), Other),
            (RpcError::Forbidden(format!("ACL not found: auth method {name:?} not found")), Other),
            (RpcError::PermissionDenied(name.to_owned()), Other),
        ]
    }

    #[test]
    fn names_that_contain_error_texts_do_not_change_the_cause() {
        let texts = errors("web").into_iter().map(|(error, _)| error.to_string());
        for name in texts.chain(["web", "", NEEDS_VERSION].map(String::from)) {
            for (error, cause) in errors(&name) {
                assert_eq!(error.classify(), cause, "{error}");
            }
        }
    }

    #[test]
    fn released_texts_keep_their_causes() {
        let errors = errors("x");
        for (text, cause) in [
            ("x: ACL not found", UnknownToken),
            ("Permission denied: invalid name or credentials", LoginRefused),
            ("disk space exhausted: x", DiskFull),
            ("\"lock\" needs state version 7, x", UpgradeNeeded),
            ("Remote DC has no server currently reachable", RemoteOutage),
            ("Namespace \"x\" does not exist", MissingNamespace),
            ("unknown namespace \"x\"", WithoutNamespaces),
            ("Unknown service ID 'x'", UnknownServiceOrCheck),
            ("Unknown check ID 'x'", UnknownServiceOrCheck),
            ("Service ID 'x' was deregistered everywhere", DeregisteredEverywhere),
        ] {
            let found = errors.iter().find(|(error, _)| error.to_string() == text);
            assert_eq!(found.map(|(error, _)| error.classify()), Some(cause), "{text}");
        }
    }
}
