//! Tests that tokens share their policies.

use std::sync::Arc;

use super::*;
use crate::id::{AclId, LogIndex};
use crate::row::AclPolicyV1;

/// Returns a token with its own copies of policies with these rules.
pub(super) fn identity(policies: &[String], default_allow: bool) -> AclIdentity {
    let policy = |(number, rules): (u8, &String)| {
        Arc::new(AclPolicyV1 {
            id: AclId([number; 16]),
            name: "p".into(),
            description: "".into(),
            rules: rules.as_str().into(),
            datacenters: Vec::new(),
            create_index: LogIndex(1),
            modify_index: LogIndex(1),
        })
    };
    let policies = (0..).zip(policies).map(policy).collect();
    AclIdentity { accessor: AclId([1; 16]), policies, default_allow, expires_ms: 0, local: false }
}

fn readable(key: usize) -> String {
    format!("key \"{key}\" {{ policy = \"read\" }}\n")
}

#[test]
fn a_large_policy_is_kept_once_although_the_other_policies_of_its_tokens_differ() {
    let shared = ParsedPolicyCache::default();
    let large: String = (0..2_000).map(readable).collect();
    let token = |own: usize| {
        let mut identity = identity(&[readable(own), large.clone()], false);
        (shared.compile(&mut identity).expect("valid"), identity)
    };
    let first = token(5_000);
    let one = shared.bytes();
    assert!(one > 2 * large.len(), "{one}");
    let others: Vec<_> = (5_001..5_050).map(token).collect();
    assert!(shared.bytes() < 2 * one, "{} for one token, {} for 50", one, shared.bytes());
    assert!(Arc::ptr_eq(&first.1.policies[1], &others[0].1.policies[1]));
    // The small policies have the same id and index, so only their rules tell them apart.
    let reads = |key: &str| others[0].0.allows(Resource::Key, READ, key.as_bytes());
    assert_eq!(["7", "5001", "5000"].map(reads), [true, true, false]);
    drop((first, others));
    assert_eq!(shared.bytes(), 0);
}
