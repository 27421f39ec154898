//! Asks a server of each datacenter which members it should have. The question takes the way of a keyring
//! request, so it needs neither a token nor a leader, and the answer is not filtered.

use std::sync::{Arc, Weak};

use futures_util::future::join_all;
use model::Name;
use model::backend::BackendControl;
use model::gossip::members::{Member, MemberState, Members, Membership as _};
use tokio::time::timeout;

use crate::handle::{Gossip, SharedState};
use crate::io::relay::{AT_ONCE, DATACENTER_MAX, NO_REPLY, NO_SERVER, SERVER_MAX, UNKNOWN};
use crate::keyring::relay::{self, RelayRequest, VIEW_REPLY};
use crate::keyring::unreached::{DatacenterView, ServerView, ViewAnswer};

/// Returns the view of the server in this process, or `None` once it has stopped. It may block the thread.
pub type ServerViewSource = Arc<dyn Fn(&Members) -> Option<ServerView> + Send + Sync>;

/// The server in this process. It holds gossip, so gossip must not keep it alive.
#[derive(Clone)]
pub struct LocalServer {
    /// Reads Raft and the catalog.
    pub view: ServerViewSource,
    /// Says whether it leads, and which problems agents report.
    pub control: Weak<dyn BackendControl>,
}

impl Gossip {
    /// Returns the views of all datacenters. Only servers have them, so a client agent asks a server.
    pub(crate) async fn ask_views(&self) -> Vec<DatacenterView> {
        if self.is_server {
            return self.link.views(self.own_datacenter(), self.members()).await;
        }

        let servers = self.live_servers();
        let asked = timeout(SERVER_MAX, self.ask_first_for_views(&servers)).await;
        let asked = asked.unwrap_or_else(|_| Err(ViewAnswer::Unanswered(NO_REPLY.to_owned())));
        asked.unwrap_or_else(|servers| {
            vec![view_of(self.own_datacenter(), &self.members(), servers)]
        })
    }

    /// Returns the views of all datacenters except `own`. This pool must be a WAN pool.
    pub(crate) async fn ask_remote_views(&self, own: &str) -> Vec<DatacenterView> {
        let missing = |name: &str, servers| view_of(name.into(), &Members::default(), servers);
        let datacenters = self.remote_servers(own);

        // After a restart, the other datacenters are unknown until this pool has joined them again.
        let is_alone = self.members().list.len() <= 1;
        if is_alone && (!self.peers.is_empty() || self.join_failure().is_some()) {
            let why = "this server has not joined the WAN pool yet".to_owned();
            return vec![missing(UNKNOWN, ViewAnswer::Unanswered(why))];
        }

        let mut views = Vec::new();
        for some in datacenters.chunks(AT_ONCE) {
            let mut asked = Vec::new();
            for (_, servers) in some {
                asked.push(timeout(DATACENTER_MAX, self.ask_first_for_views(servers)));
            }
            for ((name, _), answer) in some.iter().zip(join_all(asked).await) {
                let late = |_| Err(ViewAnswer::Unanswered(NO_REPLY.to_owned()));
                let answer = answer.unwrap_or_else(late);
                views.extend(answer.unwrap_or_else(|servers| vec![missing(name, servers)]));
            }
        }
        views
    }

    /// Asks these servers in turn, until one of them replies.
    async fn ask_first_for_views(
        &self,
        servers: &[Arc<Member>],
    ) -> Result<Vec<DatacenterView>, ViewAnswer> {
        let mut failure = ViewAnswer::Unanswered(NO_SERVER.to_owned());
        for server in servers {
            let reply = self.ask_server(server, RelayRequest::Views).await;
            match reply.as_deref().map(<[u8]>::split_first) {
                Ok(Some((&VIEW_REPLY, reply))) => {
                    let malformed = |error| ViewAnswer::Unanswered(format!("{error}"));
                    return relay::decode_views(reply).map_err(malformed);
                }
                Ok(_) => failure = ViewAnswer::Unsupported,
                Err(_) if failure == ViewAnswer::Unsupported => {}
                Err(why) => failure = ViewAnswer::Unanswered(format!("{}: {why}", server.name)),
            }
        }
        Err(failure)
    }
}

impl SharedState {
    /// Returns the view of this server, and those of the other datacenters. This must be its LAN pool.
    pub(crate) async fn views(&self, own: Name, members: Arc<Members>) -> Vec<DatacenterView> {
        let remote = match self.wan() {
            Some(wan) => wan.ask_remote_views(&own).await,
            None => Vec::new(),
        };
        std::iter::once(self.own_view(own, members).await).chain(remote).collect()
    }

    /// Returns the view of this server. This must be its LAN pool.
    pub(crate) async fn own_view(&self, own: Name, members: Arc<Members>) -> DatacenterView {
        let Some(LocalServer { view, .. }) = self.server.get().cloned() else {
            return view_of(own, &members, ViewAnswer::Unsupported);
        };

        let known = Arc::clone(&members);
        let servers = match rt::spawn_blocking(move || view(&known)).await {
            Ok(Some(view)) => ViewAnswer::Known(view),
            _ => ViewAnswer::Unanswered("the server has stopped".to_owned()),
        };
        view_of(own, &members, servers)
    }
}

fn view_of(name: Name, members: &Members, servers: ViewAnswer) -> DatacenterView {
    let failed = members.list.iter().filter(|member| member.state == MemberState::Failed);
    DatacenterView { name, failed: failed.map(|it| Name::clone(&it.name)).collect(), servers }
}
