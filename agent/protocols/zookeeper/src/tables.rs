//! Follows the changes of znodes for each token whose connections have watches.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use adapter::AdapterContext;
use cluster::feed::FeedClient;
use model::Name;
use model::history::{RowChange, TopicV1};
use model::rpc::RpcError;
use zookeeper_core::WatchTable;

/// Interval at which a table is dropped if no connection uses it. Until then, it reads all changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The tables of watches of a listener, by the secret of their token. Each has a task.
#[derive(Default)]
pub(crate) struct WatchTables(Mutex<BTreeMap<Name, Arc<WatchTable>>>);

impl WatchTables {
    /// Returns the table for a token, which is created if necessary.
    pub(crate) fn get(self: &Arc<Self>, context: &AdapterContext, token: &Name) -> Arc<WatchTable> {
        let mut tables = rt::lock(&self.0);
        if let Some(table) = tables.get(token) {
            return Arc::clone(table);
        }
        let table = Arc::new(WatchTable::default());
        tables.insert(Name::clone(token), Arc::clone(&table));
        drop(tables);
        let sender = context.sender(Some(Name::clone(token)), None);
        let feed = context.feed_client(sender, TopicV1::Znodes, false);
        let (this, token, own) = (Arc::clone(self), Name::clone(token), Arc::clone(&table));
        context.tasks.spawn_until_stop("zookeeper watches", async move {
            tokio::select! {
                () = this.remove_when_unused(&token, &own) => {}
                error = follow(&feed, &own) => {
                    rt::lock(&this.0).remove(&token);
                    own.fail(error);
                }
            }
        });
        table
    }

    /// Returns the number of watched paths.
    pub(crate) fn path_count(&self) -> usize {
        rt::lock(&self.0).values().map(|table| table.path_count()).sum()
    }

    async fn remove_when_unused(&self, token: &Name, table: &Arc<WatchTable>) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let mut tables = rt::lock(&self.0);
            // Only the map and this task have it, and a connection needs the lock to get it.
            if Arc::strong_count(table) == 2 {
                tables.remove(token);
                return;
            }
        }
    }
}

/// Passes all changes to the table, until some are lost or the token is refused.
async fn follow(feed: &FeedClient, table: &WatchTable) -> RpcError {
    let mut changes = match feed.subscribe(None, None).await {
        Ok(changes) => changes,
        Err(error) => return error,
    };
    table.publish([], changes.after());
    loop {
        let update = poll_fn(|context| {
            while let Poll::Ready(revision) = table.poll_wanted(context.waker()) {
                changes.request_progress(revision);
            }
            changes.poll_update(context)
        });
        let update = match update.await {
            Ok(update) => update,
            Err(error) => return error,
        };
        let events = update.changes.iter().filter_map(|change| match &change.row {
            RowChange::Znode(event) => Some((change.index, event)),
            _ => None,
        });
        table.publish(events, update.complete);
    }
}
