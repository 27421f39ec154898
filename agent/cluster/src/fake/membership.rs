//! A fake membership. The test chooses its members.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use model::backend::BoxFuture;
use model::gossip::members::{Member, MemberState, Members, Membership, MembershipError};
use model::{Name, NodeId};
use tokio::sync::watch;

/// A fake membership that tests set themselves.
#[derive(Debug)]
pub struct FakeMembership(pub watch::Sender<Arc<Members>>);

impl FakeMembership {
    /// Returns a membership whose only member is the server `n1`.
    pub fn alone() -> Arc<Self> {
        let member = member("n1", 1, MemberState::Alive);
        Arc::new(Self(watch::Sender::new(Arc::new(Members { sequence: 1, list: vec![member] }))))
    }
}

/// Returns a server with this name.
pub fn member(name: &str, id: u8, state: MemberState) -> Arc<Member> {
    let tags = [("role", "consul"), ("dc", "dc1"), ("port", "8300")];
    Arc::new(Member {
        id: NodeId([id; 16]),
        generation: 1,
        name: name.into(),
        address: SocketAddr::from(([127, 0, 0, id], 8301)),
        tags: tags.map(|(key, value)| (Name::from(key), Name::from(value))).into(),
        state,
    })
}

impl Membership for FakeMembership {
    fn members(&self) -> Arc<Members> {
        self.0.borrow().clone()
    }

    fn changed(&self, after: u64) -> BoxFuture<'static, Arc<Members>> {
        let mut members = self.0.subscribe();
        Box::pin(async move {
            let found = members.wait_for(|members| members.sequence > after).await;
            Arc::clone(&found.expect("the sender is here"))
        })
    }

    fn probe_now(&self, _node: NodeId) {}

    fn join(&self, addresses: Vec<String>) -> BoxFuture<'static, Result<usize, MembershipError>> {
        Box::pin(async move {
            match addresses.first() {
                Some(address) if address.starts_with("127.0.0.1") => Ok(1),
                _ => Err(MembershipError::Join("nobody answers there".into())),
            }
        })
    }

    fn force_leave(
        &self,
        name: &str,
        _prune: bool,
    ) -> BoxFuture<'static, Result<(), MembershipError>> {
        let known = self.members().by_name(name).is_some();
        let name = name.to_owned();
        Box::pin(
            async move { if known { Ok(()) } else { Err(MembershipError::UnknownMember(name)) } },
        )
    }

    fn leave(&self) -> BoxFuture<'static, Result<(), MembershipError>> {
        Box::pin(async { Ok(()) })
    }

    fn wan_members(&self) -> Arc<Members> {
        Arc::default()
    }

    fn stats(&self) -> BTreeMap<String, String> {
        [("members".to_owned(), "1".to_owned())].into()
    }
}
