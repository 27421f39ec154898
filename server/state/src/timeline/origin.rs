//! Finds out why a log entry was written, and for whom.

use model::command::{Command, EnvelopeV1};
use model::timeline::{CauseV1, duty};
use model::{AclId, Name};

/// The origin of a log entry.
pub(super) struct EntryOrigin<'a>(pub(super) &'a EnvelopeV1);

impl EntryOrigin<'_> {
    pub(super) fn is_agent(&self) -> bool {
        matches!(self.0.command, Command::NodeWriteV1(_)) && &*self.0.actor != duty::RECONCILE
    }

    /// Returns why the entry has removed an instance or a node. `was_down` says that the node had failed.
    pub(super) fn cause_of_removal(&self, was_down: bool) -> CauseV1 {
        let reported = || CauseV1::OF_AGENTS.into_iter().find(|it| it.name() == &*self.0.reason);

        match (&*self.0.actor, &self.0.command) {
            (duty::RECONCILE, _) if was_down => CauseV1::NodeReaped,
            (duty::RECONCILE, _) => CauseV1::NodeLeft,
            (duty::SESSION_TTL | duty::LEASE_TTL, _) => CauseV1::TtlExpired,
            (duty::CLIENT_LEASE_TTL, _) => CauseV1::ClientSilent,
            (duty::ZNODE_SERVICES, _) => CauseV1::ZnodeGone,
            (_, Command::NodeWriteV1(_)) => reported().unwrap_or(CauseV1::Agent),
            (_, Command::InstancesV1(_) | Command::InstancesV2(_) | Command::ClientLeaseV1(_)) => {
                CauseV1::ClientRequest
            }
            _ => CauseV1::Request,
        }
    }

    /// Returns why the entry has ended a session.
    pub(super) fn cause_of_session_end(&self, has_node: bool) -> CauseV1 {
        match (&*self.0.actor, &self.0.command) {
            (duty::RECONCILE, _) if has_node => CauseV1::NodeFailed,
            (_, Command::SessionDestroyV1(_)) => self.cause_of_removal(false),
            _ if has_node => CauseV1::CheckFailed,
            _ => self.cause_of_removal(false),
        }
    }

    /// Returns the accessor id of the entry's token, unless a task of the leader has written it.
    pub(super) fn token(&self) -> Option<Name> {
        self.0.actor.parse::<AclId>().is_ok().then(|| Name::clone(&self.0.actor))
    }

    /// Like [`Self::token`], for a removal. An agent removes with its own token, so that counts only if the
    /// leader has replaced it by the client's, and has then given the entry a reason.
    pub(super) fn token_of_removal(&self) -> Option<Name> {
        self.token().filter(|_| !self.is_agent() || !self.0.reason.is_empty())
    }
}
