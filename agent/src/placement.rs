//! Gives registrations their namespace after an outage.
//!
//! While the home of a token is unavailable, its services and checks may be registered in `default`. They
//! reach the catalog only after this task has looked up the home again, and has moved them if necessary.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::acl::{Authorizer, HomeLookup};
use cluster::contact::Contact;
use cluster::problems::SERVER_REQUESTS;
use model::rpc::RpcError;
use model::{DEFAULT_NAMESPACE, Name};
use rt::Backoff;
use tokio::time::sleep;

use crate::local::{LocalError, UnplacedRegistration};
use crate::registries::LocalRegistries;

/// Pauses while servers respond, but cannot check a token. The longest one is short, because the client's
/// next heartbeat goes to the home as soon as they can.
const RETRY: Backoff = Backoff::from_millis(50, 1_000);

/// Places each registration as soon as the servers can check its token. Never returns.
pub(crate) async fn run(all: Arc<LocalRegistries>, authorizer: Arc<Authorizer>, contact: Contact) {
    let mut pause = RETRY.first;
    let mut problem = SERVER_REQUESTS.handle();
    loop {
        contact.until(|status| status.link.connected).await;

        let failure = place_all(&all, &authorizer).await.err();
        problem.set(failure.as_ref().map(|error| format!("namespaces of registrations: {error}")));

        if failure.is_none() {
            pause = RETRY.first;
            all.placement_wanted.notified().await;
        } else {
            sleep(pause).await;
            pause = RETRY.after(pause);
        }
    }
}

/// Fails if a token cannot be checked. The registrations of the others are placed nevertheless.
async fn place_all(
    all: &Arc<LocalRegistries>,
    authorizer: &Arc<Authorizer>,
) -> Result<(), RpcError> {
    let mut by_token: BTreeMap<Name, Vec<UnplacedRegistration>> = BTreeMap::new();
    for unplaced in all.of_default().unplaced() {
        by_token.entry(Name::clone(&unplaced.token)).or_default().push(unplaced);
    }

    let mut result = Ok(());
    for (token, registrations) in by_token {
        let namespace: Name = match authorizer.home(&token, &Name::default()).await {
            HomeLookup::Known(home) => home.namespace().into(),
            HomeLookup::InvalidToken if authorizer.awaits_restore() => {
                result = Err(RpcError::AclNotFound);
                continue;
            }
            // The servers refuse these, and anti-entropy reports that as for any other invalid token.
            HomeLookup::InvalidToken => DEFAULT_NAMESPACE.into(),
            HomeLookup::Unavailable(cause) => {
                result = Err(cause);
                continue;
            }
        };

        for unplaced in &registrations {
            if let Err(error) = place(all, unplaced, &namespace).await {
                tracing::warn!(id = %unplaced.id, %namespace, %error,
                    "cannot move a service or check that was registered during an outage to the \
                     namespace of its token; its client must register it again");
            }
        }
    }
    result
}

async fn place(
    all: &Arc<LocalRegistries>,
    unplaced: &UnplacedRegistration,
    namespace: &Name,
) -> Result<(), LocalError> {
    let default = all.of_default();
    if &**namespace == DEFAULT_NAMESPACE {
        return default.keep_unplaced(unplaced);
    }

    let copying = async {
        all.require_room(namespace)?;
        default.copy_unplaced(unplaced, &*all.open(namespace)?).await
    };
    // If its home refuses the registration, the client would have been refused without the outage too.
    let copied = copying.await;
    default.drop_unplaced(unplaced)?;
    copied
}
