//! Finds the copy of the registry for a caller.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use adapter::{AdapterContext, Sender};
use cluster::acl::Caller;
use model::Name;
use model::rpc::RpcError;
use tokio::sync::watch;

use super::follower::{CatalogFollower, reads_all};
use super::shared::RegistryCopy;

/// Maximum number of copies for tokens that may not read everything.
const COPIES_MAX: usize = 1_024;
/// Number of instances in all copies from which on such a token gets no new copy.
const INSTANCES_MAX: usize = 1_000_000;

/// The copies of one listener.
pub(crate) struct CopyTable {
    context: Arc<AdapterContext>,
    /// By the secret of their token. The complete copy has the key `None`.
    copies: Mutex<BTreeMap<Option<Name>, Arc<RegistryCopy>>>,
}

impl CopyTable {
    pub(crate) fn new(context: &Arc<AdapterContext>) -> Arc<Self> {
        Arc::new(Self { context: Arc::clone(context), copies: Mutex::default() })
    }

    /// Returns the copy with what the caller may read. If there is none, starts to load it.
    pub(crate) fn get(
        self: &Arc<Self>,
        sender: &Sender,
        caller: &Caller,
    ) -> Result<Arc<RegistryCopy>, RpcError> {
        let key = (!reads_all(caller)).then(|| Name::clone(&sender.token));
        let mut copies = rt::lock(&self.copies);
        if let Some(copy) = copies.get(&key) {
            copy.is_used.store(true, Ordering::Relaxed);
            return Ok(Arc::clone(copy));
        }
        let instances = || copies.values().map(|copy| copy.registry().len()).sum::<usize>();
        if key.is_some() && (copies.len() > COPIES_MAX || instances() >= INSTANCES_MAX) {
            return Err(RpcError::Busy);
        }
        let copy = Arc::new(RegistryCopy::new());
        copies.insert(key.clone(), Arc::clone(&copy));
        drop(copies);
        let follower = CatalogFollower {
            context: Arc::clone(&self.context),
            sender: Sender { address: None, ..sender.clone() },
            copy: Arc::clone(&copy),
            is_complete: key.is_none(),
            rows: Mutex::default(),
            has_heard_peers: watch::Sender::new(false),
            failovers: watch::Sender::default(),
        };
        let this = Arc::clone(self);
        self.context.tasks.spawn_until_stop("eureka registry", async move {
            let reason = follower.run().await;
            rt::lock(&this.copies).remove(&key);
            follower.copy.progress.send_modify(|progress| progress.loaded = Some(Err(reason)));
        });
        Ok(copy)
    }
}
