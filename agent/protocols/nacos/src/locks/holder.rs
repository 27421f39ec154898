//! The holder of a lock, and what each request does to it (no I/O).

use std::net::IpAddr;

use model::Name;
use serde_json::Value;

use super::request::{LockKind, LockOperation, LockRequest};
use crate::fields::object;

/// The value of a lock's key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LockHolder {
    kind: LockKind,
    owner: Option<Name>,
    /// Number of releases that free the lock.
    pub(super) count: u32,
    /// The TTL of the key's lease in milliseconds; 0 if it is unknown.
    pub(super) ttl_ms: u64,
}

/// The effect of a request on a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LockChange {
    /// Store this holder, and restart its time.
    Hold(LockHolder),
    /// Store this holder, and let its time run on.
    Unwind(LockHolder),
    Free,
    /// The client must wait for its turn.
    Wait,
    /// The client no longer waits.
    Withdraw,
    /// Nothing changes, for this reason.
    Refuse(&'static str),
}

impl LockHolder {
    /// Reads the value of a key. One that names no kind is a simple lock without an owner.
    pub(super) fn parse(value: &[u8]) -> Self {
        let fields: Value = serde_json::from_slice(value).unwrap_or_default();
        let count = fields["count"].as_u64().and_then(|count| count.try_into().ok());
        Self {
            kind: fields["type"].as_str().and_then(LockKind::of).unwrap_or(LockKind::Simple),
            owner: fields["owner"].as_str().map(Name::from),
            count: count.unwrap_or(1),
            ttl_ms: fields["ttl_ms"].as_u64().unwrap_or(0),
        }
    }

    /// Returns the value of the key. The client's address is there for operators.
    pub(super) fn encode(&self, address: Option<IpAddr>) -> Vec<u8> {
        object(|fields| {
            fields.text("type", self.kind.name());
            fields.text_unless_empty("owner", self.owner.as_deref().unwrap_or_default());
            fields.number("count", self.count);
            fields.number("ttl_ms", self.ttl_ms);
            fields.text_unless_empty(
                "address",
                &address.map(|it| it.to_string()).unwrap_or_default(),
            );
        })
    }
}

impl LockChange {
    /// Decides about a request. `is_first` says that no other client waits ahead of its sender.
    pub(super) fn of(request: &LockRequest, holder: Option<&LockHolder>, is_first: bool) -> Self {
        let own =
            holder.filter(|it| it.kind == request.kind && it.owner.as_ref() == request.holder());
        let hold = |count| {
            let owner = request.holder().cloned();
            Self::Hold(LockHolder { kind: request.kind, owner, count, ttl_ms: request.ttl_ms() })
        };

        match (request.operation, own) {
            (LockOperation::Acquire, _) if holder.is_none() && is_first => hold(1),
            (LockOperation::Acquire, Some(own)) if own.kind == LockKind::Reentrant => {
                own.count.checked_add(1).map_or(Self::Refuse("the lock is held too often"), hold)
            }
            (LockOperation::Acquire, _) if request.wait.is_some() => Self::Wait,
            (LockOperation::Acquire, _) => Self::Refuse("the lock is held, or others wait for it"),
            (LockOperation::Renew, Some(own)) => hold(own.count),
            (LockOperation::Release, Some(own)) if own.count > 1 => {
                Self::Unwind(LockHolder { count: own.count - 1, ..own.clone() })
            }
            (LockOperation::Release, Some(_)) => Self::Free,
            (LockOperation::Renew | LockOperation::Release, None) => {
                Self::Refuse("the lock has expired, or has another owner")
            }
            (LockOperation::CancelWait, _) => Self::Withdraw,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fields::parse_json;

    /// Reads `OPERATION KIND OWNER CONNECTION`. The owner `-` is none, and `WAIT` is an `ACQUIRE` that waits.
    fn request(line: &str) -> LockRequest {
        let words: Vec<&str> = line.split(' ').collect();
        let owner = Some(words[2]).filter(|owner| *owner != "-");
        let wait_ms = if words[0] == "WAIT" { 1_000 } else { -1 };
        let lock = json!({"key": "a", "lockType": words[1], "owner": owner, "waitTime": wait_ms});
        let operation = words[0].replace("WAIT", "ACQUIRE");
        let body = json!({"lockOperationEnum": operation, "lockInstance": lock}).to_string();
        let body = parse_json(body.as_bytes()).expect("JSON");
        LockRequest::parse(&body, words[3].parse().expect("a number")).expect(line)
    }

    /// Plays requests, each with the count after it or the reason for none.
    fn play(mut value: Option<Vec<u8>>, script: &[(&str, &str)]) {
        for (line, wanted) in script {
            let holder = value.as_deref().map(LockHolder::parse);
            let found = match LockChange::of(&request(line), holder.as_ref(), true) {
                LockChange::Hold(new) | LockChange::Unwind(new) => {
                    value = Some(new.encode(None));
                    new.count.to_string()
                }
                LockChange::Free => {
                    value = None;
                    "0".to_owned()
                }
                LockChange::Wait => "waits".to_owned(),
                LockChange::Withdraw | LockChange::Refuse(_) => "refused".to_owned(),
            };
            assert_eq!(found, *wanted, "{line}");
        }
    }

    #[test]
    fn only_the_owner_counts_a_reentrant_lock_up_and_down_on_any_connection() {
        let script = [
            ("ACQUIRE REENTRANT ann 1", "1"),
            ("ACQUIRE REENTRANT ann 2", "2"),
            ("ACQUIRE REENTRANT bob 1", "refused"),
            ("WAIT REENTRANT bob 1", "waits"),
            ("RENEW REENTRANT bob 1", "refused"),
            ("RELEASE REENTRANT bob 1", "refused"),
            ("RELEASE NACOS_LOCK - 1", "refused"),
            ("ACQUIRE NON_REENTRANT ann 1", "refused"),
            ("RENEW REENTRANT ann 3", "2"),
            ("RELEASE REENTRANT ann 3", "1"),
            ("RELEASE REENTRANT ann 3", "0"),
            ("RELEASE REENTRANT ann 3", "refused"),
            ("RENEW REENTRANT ann 3", "refused"),
        ];
        play(None, &script);
    }

    #[test]
    fn a_new_kind_without_an_owner_belongs_to_its_connection() {
        let script = [
            ("ACQUIRE NON_REENTRANT - 1", "1"),
            ("ACQUIRE NON_REENTRANT - 1", "refused"),
            ("RELEASE NON_REENTRANT - 2", "refused"),
            ("RELEASE NON_REENTRANT - 1", "0"),
        ];
        play(None, &script);
    }

    #[test]
    fn a_simple_lock_has_an_owner_only_if_its_client_names_one() {
        let script = [
            ("ACQUIRE NACOS_LOCK - 1", "refused"),
            ("RENEW NACOS_LOCK - 1", "1"),
            ("RELEASE NACOS_LOCK - 2", "0"),
            ("ACQUIRE NACOS_LOCK ann 1", "1"),
            ("RELEASE NACOS_LOCK - 1", "refused"),
            ("RELEASE NACOS_LOCK ann 2", "0"),
        ];
        // The agents of Muster 0.6.0 store only the client's address.
        play(Some(b"127.0.0.1".to_vec()), &script);
    }

    #[test]
    fn waiters_go_first_but_do_not_block_the_holder() {
        let wait = request("WAIT REENTRANT ann 1");
        assert_eq!(LockChange::of(&wait, None, false), LockChange::Wait);
        let attempt = LockChange::of(&request("ACQUIRE REENTRANT ann 1"), None, false);
        assert!(matches!(attempt, LockChange::Refuse(_)), "{attempt:?}");

        let holder = LockHolder::parse(br#"{"type": "REENTRANT", "owner": "ann"}"#);
        let again = LockChange::of(&wait, Some(&holder), false);
        assert_eq!(again, LockChange::Hold(LockHolder { count: 2, ttl_ms: 30_000, ..holder }));
    }
}
