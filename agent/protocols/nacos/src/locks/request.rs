//! The fields of a `LockOperationRequest` (no I/O).

use std::time::Duration;

use model::Name;
use model::api::input::BodyValue;
use model::client_lease::TTL_MS;

use crate::error::{NacosError, NacosResult};
use crate::fields::RequestFields;

/// Follows the key of a lock in the keys of its waiters, so no name may contain it.
pub(super) const QUEUE_MARK: &str = "/.waiting";

/// Maximum size of the name of a lock, and of its owner, in bytes.
const NAME_BYTES_MAX: usize = 512;

/// Time for which a lock is held if its client names none, in milliseconds, as in Nacos.
const HOLD_DEFAULT_MS: u64 = 30_000;

/// Longest time for which a lock is held, in milliseconds, as in Nacos.
const HOLD_MAX_MS: u64 = 1_800_000;

/// Longest time for which one request waits in a queue. Java's client asks again each minute.
const WAIT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// A client's request about one lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LockRequest {
    pub(crate) operation: LockOperation,
    pub(crate) name: Name,
    pub(crate) kind: LockKind,
    /// The owner that the client has named.
    pub(crate) owner: Option<Name>,
    /// Stands for the client's connection, where an owner is needed and none was named.
    connection: Name,
    /// Time for which to hold the lock, in milliseconds. `None` asks for the default.
    hold_ms: Option<u64>,
    /// Time for which the client waits for a lock that is held. `None` if it does not wait.
    pub(super) wait: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LockOperation {
    Acquire,
    Release,
    Renew,
    CancelWait,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LockKind {
    /// The only kind before Nacos 3.3. It needs no owner.
    Simple,
    /// Its owner can acquire it again, and must release it as often.
    Reentrant,
    NonReentrant,
}

impl LockRequest {
    /// Reads the body of a request that has arrived on the connection with this id.
    pub(crate) fn parse(body: &BodyValue<'_>, connection: u64) -> NacosResult<Self> {
        let fields = RequestFields::Json(&body["lockInstance"]);
        let name = fields.required("key")?;
        if name.len() > NAME_BYTES_MAX || name.contains(QUEUE_MARK) {
            return Err(NacosError::illegal("key", "at most 512 bytes, without /.waiting"));
        }
        let owner = fields.text("owner");
        if owner.as_ref().is_some_and(|owner| owner.len() > NAME_BYTES_MAX) {
            return Err(NacosError::illegal("owner", "at most 512 bytes"));
        }
        let Some(kind) = LockKind::of(&fields.required("lockType")?) else {
            return Err(NacosError::illegal("lockType", "NACOS_LOCK, REENTRANT or NON_REENTRANT"));
        };
        let operation = match body["lockOperationEnum"].as_str() {
            Some("ACQUIRE") => LockOperation::Acquire,
            Some("RELEASE") => LockOperation::Release,
            Some("RENEW") => LockOperation::Renew,
            Some("CANCEL_WAIT") => LockOperation::CancelWait,
            _ => {
                let wanted = "ACQUIRE, RELEASE, RENEW or CANCEL_WAIT";
                return Err(NacosError::illegal("lockOperationEnum", wanted));
            }
        };

        let wait_ms = millis(fields, "waitTime")?.filter(|ms| *ms > 0);
        Ok(Self {
            operation,
            name: Name::from(&*name),
            kind,
            owner: owner.as_deref().map(Name::from),
            connection: format!("connection-{connection:x}").into(),
            hold_ms: millis(fields, "expiredTime")?,
            wait: wait_ms.map(|ms| Duration::from_millis(ms).min(WAIT_MAX)),
        })
    }

    /// Returns the name under which the client waits in a queue.
    pub(crate) fn waiter(&self) -> &Name {
        self.owner.as_ref().unwrap_or(&self.connection)
    }

    /// Returns the owner under which the client holds the lock. A simple lock can have none, because
    /// the clients before 3.3 name none, and must be able to release it after they have reconnected.
    pub(super) fn holder(&self) -> Option<&Name> {
        match self.kind {
            LockKind::Simple => self.owner.as_ref(),
            LockKind::Reentrant | LockKind::NonReentrant => Some(self.waiter()),
        }
    }

    /// Whether the request respects the queue. A simple one that does not wait needs only the lock's own
    /// key, so that a rule for exactly that key is enough.
    pub(super) fn uses_queue(&self) -> bool {
        match self.operation {
            LockOperation::Acquire => self.kind != LockKind::Simple || self.wait.is_some(),
            LockOperation::CancelWait => true,
            LockOperation::Release | LockOperation::Renew => false,
        }
    }

    pub(super) fn ttl_ms(&self) -> u64 {
        self.hold_ms.unwrap_or(HOLD_DEFAULT_MS).clamp(*TTL_MS.start(), HOLD_MAX_MS)
    }

    /// Whether this is a renewal that Java's client sends by itself. Its owner is `UUID:THREAD`.
    pub(super) fn is_automatic_renewal(&self) -> bool {
        let parts = self.owner.as_ref().and_then(|owner| owner.split_once(':'));
        let is_generated = parts
            .is_some_and(|(client, thread)| client.len() == 36 && thread.parse::<u64>().is_ok());
        self.operation == LockOperation::Renew
            && self.kind != LockKind::Simple
            && self.hold_ms.is_none()
            && is_generated
    }
}

impl LockKind {
    pub(super) fn of(name: &str) -> Option<Self> {
        [Self::Simple, Self::Reentrant, Self::NonReentrant].into_iter().find(|it| it.name() == name)
    }

    /// Returns the value of `lockType`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Simple => "NACOS_LOCK",
            Self::Reentrant => "REENTRANT",
            Self::NonReentrant => "NON_REENTRANT",
        }
    }
}

/// Returns a time in milliseconds, unless it is missing or negative.
fn millis(fields: RequestFields<'_>, name: &str) -> NacosResult<Option<u64>> {
    Ok(fields.number::<i64>(name)?.and_then(|ms| u64::try_from(ms).ok()))
}
