//! The budget for the unfinished requests and unsent responses of all adapters.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

/// Bytes in use from which no further large message is admitted. One address gets half of them.
const TOTAL_BYTES: usize = 256 << 20;

/// Size in bytes up to which a message is not counted. Its request needs more memory than that.
pub(crate) const UNCOUNTED_BYTES: usize = 4 << 10;

/// Size in bytes up to which a message can exceed the budget by a quarter. So large messages do not
/// stop registrations and ordinary reads.
const SMALL_BYTES: usize = 256 << 10;

/// Time for which a client can leave its responses unread, and the interval of the checks.
const STALL_TIME: Duration = Duration::from_secs(30);
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The text for a client whose message is not admitted.
pub(crate) const EXHAUSTED: &str =
    "unfinished requests and unread responses use too much memory of the agent; try again later";

/// Counts the memory of the messages that are being received or sent. Clones share the count.
#[derive(Debug, Clone, Default)]
pub struct MemoryBudget(Arc<Mutex<MemoryUse>>);

#[derive(Debug, Default)]
struct MemoryUse {
    total: usize,
    by_address: BTreeMap<IpAddr, usize>,
}

/// The part of the budget that the requests of one connection use, or its responses.
#[derive(Debug)]
pub(crate) struct MemoryAccount {
    budget: MemoryBudget,
    address: IpAddr,
    used: AtomicUsize,
    emptied: Notify,
    has_progress: AtomicBool,
}

/// Bytes that count until this value is dropped.
pub(crate) struct MemoryCharge {
    account: Arc<MemoryAccount>,
    bytes: usize,
}

impl MemoryAccount {
    pub(crate) fn new(budget: &MemoryBudget, address: IpAddr) -> Arc<Self> {
        Arc::new(Self {
            budget: budget.clone(),
            address,
            used: AtomicUsize::new(0),
            emptied: Notify::new(),
            has_progress: AtomicBool::new(false),
        })
    }

    /// Counts a message, whether or not the budget has room.
    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> MemoryCharge {
        let mut all = rt::lock(&self.budget.0);
        all.total += bytes;
        *all.by_address.entry(self.address).or_default() += bytes;
        if self.used.fetch_add(bytes, Ordering::AcqRel) == 0 {
            self.note_progress();
        }
        MemoryCharge { account: Arc::clone(self), bytes }
    }

    /// Whether a further message of this size is admitted. The last one can exceed the budget, so that
    /// no size is refused for ever.
    pub(crate) fn admits(&self, bytes: usize) -> bool {
        let most = TOTAL_BYTES + if bytes <= SMALL_BYTES { TOTAL_BYTES / 4 } else { 0 };
        let all = rt::lock(&self.budget.0);
        all.total < most && all.by_address.get(&self.address).is_none_or(|own| *own < most / 2)
    }

    /// Replaces the charge of a message that now has this size. Returns false if it is not admitted.
    pub(crate) fn recharge(
        self: &Arc<Self>,
        charge: &mut Option<MemoryCharge>,
        bytes: usize,
    ) -> bool {
        *charge = None;
        if bytes <= UNCOUNTED_BYTES {
            return true;
        }
        *charge = self.admits(bytes).then(|| self.charge(bytes));
        charge.is_some()
    }

    /// Whether the budget is used up, and this account has a part in that.
    pub(crate) fn is_congested(&self) -> bool {
        !self.is_empty() && !self.admits(usize::MAX)
    }

    /// Waits until this account has no charge.
    pub(crate) async fn emptied(self: Arc<Self>) {
        let emptied = self.emptied.notified();
        if !self.is_empty() {
            emptied.await;
        }
    }

    /// Records that the client has taken a part of a counted message.
    pub(crate) fn note_progress(&self) {
        self.has_progress.store(true, Ordering::Relaxed);
    }

    /// Waits until there have been charges without progress for [`STALL_TIME`].
    pub(crate) async fn stalled(&self) {
        let mut time = Duration::ZERO;
        while time < STALL_TIME {
            tokio::time::sleep(STALL_CHECK_INTERVAL).await;
            let is_moving = self.has_progress.swap(false, Ordering::Relaxed) || self.is_empty();
            time = if is_moving { Duration::ZERO } else { time + STALL_CHECK_INTERVAL };
        }
    }

    fn is_empty(&self) -> bool {
        self.used.load(Ordering::Acquire) == 0
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        let account = &self.account;
        let mut all = rt::lock(&account.budget.0);
        all.total -= self.bytes;
        let own = all.by_address.entry(account.address).or_default();
        *own -= self.bytes;
        if *own == 0 {
            all.by_address.remove(&account.address);
        }
        drop(all);
        account.note_progress();
        if account.used.fetch_sub(self.bytes, Ordering::AcqRel) == self.bytes {
            account.emptied.notify_waiters();
        }
    }
}
