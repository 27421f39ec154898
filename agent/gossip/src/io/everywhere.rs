//! Lists or changes the keys of all datacenters. Operators and rotations use this one way, so the rule in
//! `keyring::unreached` holds for both.

use model::backend::BoxFuture;
use model::gossip::keyring::{KeyringAnswer, KeyringDatacenter, KeyringOp};
use model::gossip::members::MembershipError;

use crate::handle::Gossip;
use crate::io::relay::UNKNOWN;
use crate::keyring::query::{Audience, KeyringRequest};
use crate::keyring::relay;
use crate::keyring::ring::KeyringChange;
use crate::keyring::unreached::{KeyringReach, judge};

/// The keyrings of all members of all datacenters.
pub trait ClusterKeyring: Send + Sync + 'static {
    /// Lists or changes the keys. A key is used or removed only if all members that answer can do so, and,
    /// unless `is_forced`, if there are no [obstacles](KeyringReach::obstacles).
    fn request(
        &self,
        op: KeyringOp,
        is_forced: bool,
    ) -> BoxFuture<'_, Result<KeyringOutcome, MembershipError>>;
}

/// The result of a request to all datacenters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyringOutcome {
    /// The last answers of the members, those of this datacenter first.
    pub datacenters: Vec<KeyringDatacenter>,
    /// The members that have not answered.
    pub reach: KeyringReach,
    /// How the request has ended.
    pub status: KeyringStatus,
}

/// How a request to all datacenters has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyringStatus {
    /// All members have carried it out, except those that could be left out.
    Done,
    /// Nothing was changed, because of the [obstacles](KeyringReach::obstacles).
    NeedsForce,
    /// A member has refused, or has not answered.
    Failed,
}

impl ClusterKeyring for Gossip {
    fn request(
        &self,
        op: KeyringOp,
        is_forced: bool,
    ) -> BoxFuture<'_, Result<KeyringOutcome, MembershipError>> {
        Box::pin(self.ask_everywhere(KeyringChange::of(op), is_forced))
    }
}

impl Gossip {
    /// See [`ClusterKeyring::request`].
    pub(crate) async fn ask_everywhere(
        &self,
        change: Option<KeyringChange>,
        is_forced: bool,
    ) -> Result<KeyringOutcome, MembershipError> {
        let is_list = change.is_none();
        // Without keys, this node refuses each change by itself.
        let has_keys = !self.link.ring().is_empty();
        let guarded = change.clone().filter(|change| change.can_cut_off() && has_keys);
        let first = KeyringRequest::from(change.filter(|_| guarded.is_none()));

        let (own, others, views) =
            tokio::join!(self.ask_own(first.clone()), self.ask_others(&first), self.ask_views());
        let mut datacenters: Vec<_> = std::iter::once(own?).chain(others).collect();
        let mut reach = judge(&datacenters, &views);

        let status = match guarded {
            None => status_of(&datacenters, false),
            Some(change) => {
                relay::object(&mut datacenters, &change);
                if status_of(&datacenters, true) == KeyringStatus::Failed {
                    KeyringStatus::Failed
                } else if !is_forced && !reach.obstacles.is_empty() {
                    KeyringStatus::NeedsForce
                } else {
                    datacenters = self.change_all(change, &datacenters, is_forced).await?;
                    reach = judge(&datacenters, &views);
                    status_of(&datacenters, is_forced)
                }
            }
        };

        if is_list {
            // The keys of our own datacenter are useful without the error that stands for the others.
            datacenters.retain(|datacenter| &*datacenter.name != UNKNOWN);
        }
        relay::reveal(&mut datacenters, &self.link.ring());
        Ok(KeyringOutcome { datacenters, reach, status })
    }

    /// Makes a change in our datacenter, and then in the others. `listed` has their keys, ours first.
    async fn change_all(
        &self,
        change: KeyringChange,
        listed: &[KeyringDatacenter],
        is_forced: bool,
    ) -> Result<Vec<KeyringDatacenter>, MembershipError> {
        let request = |skips_silent: bool| KeyringRequest {
            change: Some(change.clone()),
            audience: if skips_silent { Audience::Answering } else { Audience::All },
        };

        let mut datacenters = vec![self.ask_own(request(is_forced)).await?];
        if status_of(&datacenters, is_forced) == KeyringStatus::Done {
            // Servers of release 0.6.0 cannot skip members, so ask for that only if it is needed.
            let mut remote = listed.iter().skip(1).flat_map(|it| it.members.iter().flatten());
            let has_silent = remote.any(|it| matches!(it.answer, KeyringAnswer::Silent(_)));
            datacenters.extend(self.ask_others(&request(is_forced && has_silent)).await);
        }
        Ok(datacenters)
    }
}

/// `skips_silent` says whether members and datacenters may fail to answer.
fn status_of(datacenters: &[KeyringDatacenter], skips_silent: bool) -> KeyringStatus {
    let is_done = datacenters.iter().all(|datacenter| match &datacenter.members {
        Ok(members) => members.iter().all(|member| match member.answer {
            KeyringAnswer::Keys(_) => true,
            KeyringAnswer::Silent(_) => skips_silent,
            KeyringAnswer::Refused(_) => false,
        }),
        Err(_) => skips_silent,
    });
    if is_done { KeyringStatus::Done } else { KeyringStatus::Failed }
}
