//! The updates that clients which apply traffic rules by themselves have rejected, for the doctor.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use model::Name;
use model::text::case::fold_str;

/// Maximum number of services with a recorded rejection. Further ones are neither logged nor shown.
const SERVICES_MAX: usize = 4_096;

/// A client's rejection of an update of a service. It counts while any client holds it.
#[derive(Debug, PartialEq, Eq)]
pub struct ClientRejection {
    /// The first client that has rejected the update.
    pub client: String,
    /// The reason that this client has given.
    pub reason: String,
}

/// The last rejection for each service.
#[derive(Default)]
pub struct ClientRejections(Mutex<BTreeMap<(Name, Name), RejectedUpdate>>);

struct RejectedUpdate {
    version: u64,
    rejection: Weak<ClientRejection>,
}

impl ClientRejections {
    /// Records that a client has rejected the update with this version. Returns what the client must hold
    /// until it accepts a later one, and whether this update was not recorded before.
    pub fn record(
        &self,
        namespace: &Name,
        service: &str,
        version: u64,
        client: &str,
        reason: &str,
    ) -> (Arc<ClientRejection>, bool) {
        let key = (Name::clone(namespace), fold_str(service));
        let mut table = rt::lock(&self.0);
        let old = table.get(&key);
        let is_new = old.is_none_or(|old| old.version != version);
        let held = old.and_then(|old| old.rejection.upgrade());
        // Clients that hold the old record have not accepted anything since, so it stays if it says the same.
        let rejection = held.filter(|held| !is_new || held.reason == reason).unwrap_or_else(|| {
            Arc::new(ClientRejection { client: client.to_owned(), reason: reason.to_owned() })
        });
        if old.is_none() && table.len() >= SERVICES_MAX {
            table.retain(|_, update| update.rejection.strong_count() > 0);
            if table.len() >= SERVICES_MAX {
                return (rejection, false);
            }
        }
        table.insert(key, RejectedUpdate { version, rejection: Arc::downgrade(&rejection) });
        (rejection, is_new)
    }

    /// Returns the last rejection for a service, unless its clients have gone or accepted a later update.
    pub fn find(&self, namespace: &Name, service: &str) -> Option<Arc<ClientRejection>> {
        rt::lock(&self.0).get(&(Name::clone(namespace), fold_str(service)))?.rejection.upgrade()
    }
}
