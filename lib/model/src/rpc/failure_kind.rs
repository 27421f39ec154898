//! The one answer to "what has failed?", for agents, servers and commands.

use super::{ErrorCause, RpcError};

/// What has made a request fail. Only [`FailureKind::Refused`] says something about the request itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// The servers have judged the request, and refused it.
    Refused,
    /// The client has exceeded a limit, and decides itself when to try again. The request had no effect.
    Limited,
    /// A server has too many requests. This one had no effect.
    Overloaded,
    /// The server responds, but has not caught up yet.
    NotReady,
    /// No leader was found in time.
    NoLeader,
    /// The agent knows no server.
    NoServers,
    /// The connection broke, or the time ran out. A write may have been applied.
    Broken,
    /// The servers do not know the datacenter.
    UnknownDatacenter,
    /// The servers of this datacenter respond, but reach no server of the other one.
    RemoteUnreachable,
    /// A message was not understood: it was damaged, cut off or too large, or has an unknown operation.
    /// The error does not say which, so never conclude from it that a server runs another release.
    Protocol,
}

impl RpcError {
    /// Returns what has failed.
    pub fn kind(&self) -> FailureKind {
        match self {
            Self::NoLeader | Self::Leaving => FailureKind::NoLeader,
            Self::NoServers => FailureKind::NoServers,
            Self::NoPathToDatacenter => FailureKind::UnknownDatacenter,
            Self::NotReady => FailureKind::NotReady,
            Self::Busy => FailureKind::Overloaded,
            Self::Broken(_) => FailureKind::Broken,
            Self::Protocol(_) => FailureKind::Protocol,
            Self::PermissionDenied(_)
            | Self::AclNotFound
            | Self::Forbidden(_)
            | Self::NotFound(_) => FailureKind::Refused,
            Self::Rejected(_) => match self.classify() {
                ErrorCause::LeaderLimited => FailureKind::Overloaded,
                // The process that sent the write has too many, so another server would refuse it too.
                ErrorCause::Overloaded => FailureKind::Limited,
                ErrorCause::AgentLimited | ErrorCause::PasswordsLimited => FailureKind::Limited,
                ErrorCause::RemoteOutage => FailureKind::RemoteUnreachable,
                _ => FailureKind::Refused,
            },
        }
    }
}

impl FailureKind {
    /// The header in which the HTTP API sends [`FailureKind::name`].
    pub const HEADER: &str = "x-muster-failure";

    const ALL: [Self; 10] = [
        Self::Refused,
        Self::Limited,
        Self::Overloaded,
        Self::NotReady,
        Self::NoLeader,
        Self::NoServers,
        Self::Broken,
        Self::UnknownDatacenter,
        Self::RemoteUnreachable,
        Self::Protocol,
    ];

    /// Returns the name of this kind in the HTTP API. Clients compare it, so it must not change.
    pub fn name(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Limited => "limited",
            Self::Overloaded => "overloaded",
            Self::NotReady => "not-ready",
            Self::NoLeader => "no-leader",
            Self::NoServers => "no-servers",
            Self::Broken => "broken",
            Self::UnknownDatacenter => "unknown-datacenter",
            Self::RemoteUnreachable => "remote-unreachable",
            Self::Protocol => "protocol",
        }
    }

    /// Returns the kind with this name, or `None` if this release does not know it.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Whether the servers of this datacenter are out of reach, or have no leader. Only then may an
    /// agent decide about a token in their place.
    pub fn is_unreachable(self) -> bool {
        matches!(self, Self::NoLeader | Self::NoServers | Self::Broken)
    }

    /// Whether the servers respond, but cannot answer now. Any client can cause this, so it must not
    /// give permissions to an unchecked token.
    pub fn is_undecided(self) -> bool {
        matches!(self, Self::Limited | Self::Overloaded | Self::NotReady)
    }

    /// Whether the servers that have the data could not answer, in whichever datacenter. False for a
    /// rate limit, which a client must see so that it slows down.
    pub fn is_unanswered(self) -> bool {
        self.is_unreachable() || matches!(self, Self::NotReady | Self::RemoteUnreachable)
    }

    /// Like [`FailureKind::is_unanswered`], but also true for a rate limit. The failure says nothing
    /// about the data, so earlier answers stay valid.
    pub fn is_outage(self) -> bool {
        self.is_unanswered() || self.is_undecided()
    }

    /// Like [`FailureKind::is_outage`], but also true for an unknown datacenter, which may still join.
    /// The same request may succeed later.
    pub fn is_temporary(self) -> bool {
        self.is_outage() || self == Self::UnknownDatacenter
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Rejection;

    #[test]
    fn each_error_has_one_kind_and_the_kind_decides() {
        let rejected = RpcError::Rejected;
        // The marks stand for: unreachable, undecided, unanswered, outage, temporary, limited, and may be retried.
        for (error, name, marks) in [
            (RpcError::NoLeader, "no-leader", "x.xxx.x"),
            (RpcError::Leaving, "no-leader", "x.xxx.x"),
            (RpcError::Broken("reset".into()), "broken", "x.xxx.x"),
            (RpcError::NoServers, "no-servers", "x.xxx.."),
            (RpcError::NotReady, "not-ready", ".xxxx.x"),
            (RpcError::Busy, "overloaded", ".x.xxxx"),
            (RpcError::leader_limited(), "overloaded", ".x.xxxx"),
            (RpcError::agent_limited(), "limited", ".x.xxx."),
            (RpcError::passwords_limited(), "limited", ".x.xxx."),
            (rejected(Rejection::TooManyOpen), "limited", ".x.xxx."),
            (RpcError::remote_outage(), "remote-unreachable", "..xxx.."),
            (RpcError::partial_remote_outage(&["dc2"]), "remote-unreachable", "..xxx.."),
            (RpcError::NoPathToDatacenter, "unknown-datacenter", "....x.."),
            (RpcError::Protocol("too large".into()), "protocol", "......."),
            (RpcError::AclNotFound, "refused", "......."),
            (RpcError::PermissionDenied("x".into()), "refused", "......."),
            (RpcError::NotFound("x".into()), "refused", "......."),
            (RpcError::disk_full("x"), "refused", "......."),
            (rejected(Rejection::Other("invalid: No cluster leader".into())), "refused", "......."),
        ] {
            let kind = error.kind();
            let answers = [
                kind.is_unreachable(),
                kind.is_undecided(),
                kind.is_unanswered(),
                kind.is_outage(),
                kind.is_temporary(),
                error.is_limited(),
                error.may_retry(),
            ];
            let found: String = answers.iter().map(|is| if *is { 'x' } else { '.' }).collect();

            assert_eq!((kind.name(), &*found), (name, marks), "{error:?}");
            assert_eq!(FailureKind::named(name), Some(kind));
        }
    }
}
