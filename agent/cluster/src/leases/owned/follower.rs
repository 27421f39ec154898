//! Follows what others change in the registrations that this agent owns: operators, other agents, and
//! the leader. An outage comes without warning, so the agent's copy must be current.
//!
//! Each token has one blocking read. It returns only the changed registrations, and none for the agent's
//! own changes, so its cost does not depend on the size of the services.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::instance::{CatalogRegistration, InstanceRead};
use model::rpc::{Request, RpcError};
use model::{LogIndex, Name};
use tokio::sync::watch;
use tokio::time::sleep;

use super::OwnedInstances;
use crate::leases::ClientScope;
use crate::leases::writer::WriteOutcome;
use crate::problems::SERVER_REQUESTS;

/// Maximum number of tokens whose registrations are followed. The copies of further ones are only
/// compared after an outage.
const FOLLOWERS_MAX: usize = 4_096;

/// Longest wait of a read.
const READ_WAIT: Duration = Duration::from_secs(300);

/// Pause between two reads, in which further changes accumulate.
const READ_PAUSE: Duration = Duration::from_millis(50);

/// Pause after a read that no leader has answered.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// For each scope with a task, the index up to which the table has all changes. The task ends when its
/// sender is dropped.
#[derive(Default)]
pub(super) struct ChangeFollowers(Mutex<BTreeMap<ClientScope, watch::Sender<LogIndex>>>);

impl ChangeFollowers {
    /// Follows all changes after the reply to a statement. Call this under the table's lock, together with
    /// storing the reply: a change that came first must be read again.
    pub(super) fn follow(
        &self,
        owned: &Arc<OwnedInstances>,
        scope: &ClientScope,
        reply: &WriteOutcome,
    ) {
        let Some(owner) = owned.owner.as_ref().filter(|_| reply.registration.is_some()) else {
            return;
        };
        let mut cursors = rt::lock(&self.0);
        if let Some(cursor) = cursors.get(scope) {
            cursor.send_if_modified(|cursor| {
                let is_ahead = *cursor > reply.index;
                *cursor = reply.index.min(*cursor);
                is_ahead
            });
        } else if cursors.len() < FOLLOWERS_MAX {
            let (cursor, changes) = watch::channel(reply.index);
            cursors.insert(scope.clone(), cursor);
            let task = run(Arc::clone(owned), scope.clone(), Name::clone(owner), changes);
            owned.writer.keeper.tasks.spawn_until_stop("owned instances", task);
        }
    }

    /// Ends the tasks of the scopes that are not in `used`.
    pub(super) fn retain(&self, used: &BTreeSet<ClientScope>) {
        rt::lock(&self.0).retain(|scope, _| used.contains(scope));
    }

    /// Moves a cursor forward, unless it was moved back meanwhile.
    fn advance(&self, scope: &ClientScope, from: LogIndex, to: LogIndex) {
        if let Some(cursor) = rt::lock(&self.0).get(scope) {
            cursor.send_if_modified(|cursor| {
                if *cursor == from {
                    *cursor = to;
                }
                false
            });
        }
    }
}

async fn run(
    owned: Arc<OwnedInstances>,
    scope: ClientScope,
    owner: Name,
    mut cursor: watch::Receiver<LogIndex>,
) {
    let mut problem = SERVER_REQUESTS.handle();
    loop {
        sleep(READ_PAUSE).await;
        let after = *cursor.borrow_and_update();
        let result = tokio::select! {
            biased;
            changed = cursor.changed() => if changed.is_ok() { continue } else { return },
            result = read(&owned, &scope, &owner, after) => result,
        };
        problem.set(result.as_ref().err());
        match result {
            Ok(()) => {}
            Err(error) if error.kind().is_outage() => sleep(RETRY_PAUSE).await,
            // The token or the namespace is gone.
            Err(error) => {
                sleep(RETRY_PAUSE).await;
                tracing::debug!(%error, "cannot follow the instances of a token");
                return owned.change(|table| {
                    rt::lock(&owned.followers.0).remove(&scope);
                    table.doubt_scope(&scope);
                });
            }
        }
    }
}

async fn read(
    owned: &OwnedInstances,
    scope: &ClientScope,
    owner: &Name,
    after: LogIndex,
) -> Result<(), RpcError> {
    owned.contact.until_leader().await;
    let request =
        scope.request(InstanceRead::ChangedFor { owner: Name::clone(owner), after }.into());
    let request = Request { min_index: after, wait_ms: rt::millis(READ_WAIT), ..request };
    let reply = owned.writer.keeper.backend.ask(request).await?;
    let changed: Vec<CatalogRegistration> = reply.body.try_into()?;
    let now = owned.now();
    owned.change(|table| {
        for registration in changed {
            table.on_foreign_change(scope, registration, now);
        }
        owned.followers.advance(scope, after, reply.meta.index);
    });
    Ok(())
}
