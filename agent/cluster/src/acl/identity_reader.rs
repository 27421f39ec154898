//! Asks the servers for the permissions of tokens, without receiving a large policy again and again.

use std::sync::{Arc, Mutex};

use model::Name;
use model::acl::{AclIdentity, AclRead, KnownRules};
use model::backend::Backend;
use model::rpc::{Op, Request, RpcError};

/// Size in bytes from which rules are remembered. Listing them adds 48 bytes to each request.
const LARGE_BYTES: usize = 2 << 10;

/// The large rules that were received last, the most recently used ones first.
type RecentRules = Vec<(KnownRules, Name)>;

/// Sends [`AclRead::Identity`], and remembers large rules, so that the servers can leave them out.
pub(crate) struct IdentityReader {
    backend: Arc<dyn Backend>,
    /// `None` on a server, which has the rules in its own process.
    recent: Option<Mutex<RecentRules>>,
}

impl IdentityReader {
    pub(crate) fn new(backend: Arc<dyn Backend>, is_server: bool) -> Self {
        Self { backend, recent: (!is_server).then(Mutex::default) }
    }

    /// Answers a request for [`AclRead::Identity`]. The result has all its rules.
    pub(crate) async fn ask(&self, request: Request) -> Result<AclIdentity, RpcError> {
        let Some(recent) = &self.recent else { return self.send(request).await };
        let known = rt::lock(recent).clone();

        // Only the plain read is guarded after a restore, and works without a certificate.
        let is_plain =
            known.is_empty() || request.token.is_empty() || !self.backend.link().connected;
        let mut identity = if is_plain {
            self.send(request).await?
        } else {
            let listed = known.iter().map(|(listed, _)| *listed).collect();
            let op = Op::AclRead(AclRead::IdentityWithout(listed));
            self.send(Request { op, ..request }).await?
        };

        let used = complete(&mut identity, &known)?;
        let mut recent = rt::lock(recent);
        recent.retain(|(old, _)| used.iter().all(|(new, _)| new.policy != old.policy));
        recent.splice(..0, used);
        recent.truncate(KnownRules::COUNT_MAX);
        Ok(identity)
    }

    async fn send(&self, request: Request) -> Result<AclIdentity, RpcError> {
        self.backend.ask(request).await?.body.try_into()
    }
}

/// Puts back the rules that a server has left out. Returns all large rules of the identity.
fn complete(identity: &mut AclIdentity, known: &RecentRules) -> Result<RecentRules, RpcError> {
    let mut large = Vec::new();
    for policy in &mut identity.policies {
        if &*policy.rules == KnownRules::LEFT_OUT {
            let found = known.iter().find(|(listed, _)| listed.policy == policy.id);
            let (listed, rules) = found.ok_or_else(RpcError::unexpected_reply)?;
            Arc::make_mut(policy).rules = Name::clone(rules);
            large.push((*listed, Name::clone(rules)));
        } else if policy.rules.len() >= LARGE_BYTES {
            large.push((KnownRules::of(policy), Name::clone(&policy.rules)));
        }
    }
    Ok(large)
}

#[cfg(test)]
mod tests {
    use model::acl::AclReply;
    use model::rpc::{Body, Meta, Reply};
    use model::{AclId, LogIndex};

    use super::*;
    use crate::fake::{FakeServers, identity};

    /// Reads one policy with each of these rules in turn. Returns the bytes of rules in each reply.
    async fn received_bytes(versions: &[&str]) -> Vec<usize> {
        let sizes = Arc::new(Mutex::new(Vec::new()));
        let sent = Arc::clone(&sizes);
        // The token's secret stands for the current rules.
        let servers = FakeServers::new(move |request| {
            let mut found = identity(AclId([1; 16]), &request.token[1..]);
            if let Op::AclRead(AclRead::IdentityWithout(known)) = &request.op {
                KnownRules::leave_out(known, &mut found);
            }
            rt::lock(&sent).push(found.policies[0].rules.len());
            let meta = Meta::new(LogIndex(1), request.consistency);
            Ok(Reply { meta, body: Body::Acl(Box::new(AclReply::Identity(found))) })
        });

        let reader = IdentityReader::new(servers.backend(), false);
        for rules in versions {
            let token = format!("t{rules}").into();
            let request = Request { token, ..Request::new(Op::AclRead(AclRead::Identity)) };
            assert_eq!(reader.ask(request).await, Ok(identity(AclId([1; 16]), rules)));
        }
        rt::lock(&sizes).clone()
    }

    #[tokio::test]
    async fn large_rules_are_received_once_and_changes_are_seen() {
        let [old, new] = ["a", "b"].map(|letter| letter.repeat(5_000));
        let versions = [&*old, &old, &old, &new, &new, "", &old];
        assert_eq!(received_bytes(&versions).await, [5_000, 1, 1, 5_000, 1, 0, 5_000]);
    }
}
