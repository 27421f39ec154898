//! Follows configuration files for clients, whichever protocol they use.
//!
//! All clients with the same token share one entry of the [`View`] for a file or an app. Its answer
//! has the contents of all grey rules, and the agent chooses one for each client. So a release
//! costs the servers one answer for each agent, and grey rules also work while no server can be
//! reached.
//!
//! | module | contents |
//! |---|---|
//! | `long_poll` | waits until the content of one file changes for one client |
//! | `stream` | follows many files and apps for one client |
//! | `file_watch` | follows a changing set of files for the client of a protocol adapter |
//! | `client_files` | finds what differs from the files that a client has (no I/O) |
//! | `hash` | hashes of contents as text |
//! | `subscribers` | lists the clients that follow files, and reports them to the leader |
//! | `subscriber_table` | the releases that these clients have received (no I/O) |
//! | `stays` | the times in which they have waited here (no I/O) |
//! | `report_limit` | chooses what a report leaves out (no I/O) |

mod client_files;
mod file_watch;
mod hash;
mod long_poll;
mod report_limit;
mod stays;
mod stream;
mod subscriber_table;
mod subscribers;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use model::Name;
use model::appconfig::{AppClient, AppRead, AppReply, FileView};
use model::backend::Backend;
use model::rpc::{Body, ClientProtocol, Reply, RpcError};
use rt::{Clock, Tasks};

pub use self::client_files::{FileChange, KnownFile};
pub use self::file_watch::{FileAnswer, FileWatch};
pub use self::hash::{hash_text, parse_hash};
pub use self::long_poll::{PollAnswer, PollCondition};
pub use self::stream::{FileStream, STREAM_FILES_MAX, StreamRequest, StreamUpdate};
pub use self::subscriber_table::HeldRelease;
pub use self::subscribers::{FileSubscribers, SubscriberGuard, WaitKind};
use crate::acl::TokenStore;
pub use crate::last_known::{STREAM_CONTENT_BYTES_MAX, app_read};
use crate::settings::ClusterSettings;
use crate::view::{View, ViewError, ViewQuery, ViewSubscription};

/// Maximum number of files and apps that a client agent follows. Each is a blocking read, and its
/// connection to a server must keep room for other requests.
const FOLLOWED_ON_CLIENT_MAX: usize = 6_000;

/// Maximum number of files and apps that the agent of a server follows.
const FOLLOWED_ON_SERVER_MAX: usize = 100_000;

/// Follows files for the clients of this agent.
pub struct FileFollower {
    view: Arc<View>,
    /// The clients that follow files, with the releases that they have.
    pub subscribers: Arc<FileSubscribers>,
    followed_max: usize,
    clock: Clock,
}

/// A client that follows files, and where it looks for them.
#[derive(Debug, Clone)]
pub struct FileClient {
    /// The client as grey rules see it.
    pub identity: AppClient,
    /// The protocol that it uses.
    pub protocol: ClientProtocol,
    /// Datacenter to ask; empty for ours.
    pub dc: Name,
    /// Namespace of the files.
    pub namespace: Name,
    /// Secret of its token; empty for an anonymous client.
    pub token: Name,
    /// Whether the servers must treat it as [remote](model::rpc::is_remote_client).
    pub is_remote: bool,
    /// Longest time to look for a server.
    pub hold: Duration,
}

impl FileFollower {
    /// Creates the follower, and starts the task that reports its clients through `backend`. That
    /// task sleeps while there are none.
    pub fn start(
        settings: &ClusterSettings,
        view: Arc<View>,
        backend: Arc<dyn Backend>,
        tokens: Arc<TokenStore>,
        clock: Clock,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let node = settings.node_name.as_str().into();
        let subscribers = Arc::new(FileSubscribers::new(node, clock.clone()));
        let reporting = Arc::clone(&subscribers).report(backend, tokens, tasks.clone());
        tasks.spawn("subscribers", reporting);
        let followed_max =
            if settings.server { FOLLOWED_ON_SERVER_MAX } else { FOLLOWED_ON_CLIENT_MAX };
        Arc::new(Self { view, subscribers, followed_max, clock })
    }

    /// Returns the name of this node, for [`AppClient::node`].
    pub fn node(&self) -> &Name {
        &self.subscribers.node
    }

    /// Follows a read of files for a client. Fails if the agent follows too many already.
    pub fn subscribe(
        &self,
        client: &FileClient,
        read: AppRead,
    ) -> Result<ViewSubscription, ViewError> {
        self.follow(client.question(read), client.hold)
    }

    /// Like [`FileFollower::subscribe`], for any question. All share the same limit.
    pub fn follow(
        &self,
        question: ViewQuery,
        hold: Duration,
    ) -> Result<ViewSubscription, ViewError> {
        if !self.view.has_room(&question, self.followed_max) && self.view.held(&question).is_none()
        {
            return Err(RpcError::Busy.into());
        }
        ViewSubscription::new(&self.view, question, hold)
    }
}

impl FileClient {
    fn question(&self, read: AppRead) -> ViewQuery {
        ViewQuery {
            dc: Name::clone(&self.dc),
            token: Name::clone(&self.token),
            namespace: Name::clone(&self.namespace),
            client: self.is_remote.then_some(model::rpc::REMOTE_CLIENTS),
            ..ViewQuery::new(read.into())
        }
    }
}

/// Returns the files in the reply to [`AppRead::File`] or [`AppRead::Files`].
fn files_of(reply: &Reply) -> Result<&[FileView], RpcError> {
    if let Body::AppConfig(reply) = &reply.body {
        match &**reply {
            AppReply::File(file) => return Ok(file.as_slice()),
            AppReply::Files(files) => return Ok(files),
            _ => {}
        }
    }
    Err(RpcError::unexpected_reply())
}
