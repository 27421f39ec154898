//! Tests of the store of tokens.

use model::acl::{AclIdentity, ParsedPolicyCache};
use tokio::time::Instant;

use super::super::known::{ENTRIES_MAX, KnownTokens};
use super::super::resolution::{TokenPermissions, TokenResolution};
use super::super::sealed::LoginName;
use super::*;
use crate::record;

const DAY_MS: u64 = 86_400_000;

/// Returns the store of an agent that has read this file.
fn loaded(file: TokenFile) -> KnownTokens {
    let mut known =
        KnownTokens::new(Duration::from_secs(30), ParsedPolicyCache::with_limit(1 << 20));
    known.load(file);
    known
}

fn put(known: &mut KnownTokens, secret: &str, identity: AclIdentity, now_ms: u64) {
    let permissions = TokenPermissions::compile(identity, &known.rules()).expect("valid rules");
    known.put_compiled(&secret.into(), permissions, (Instant::now(), now_ms));
}

/// Returns the accessor with which requests are answered now.
fn accessor(known: &mut KnownTokens, secret: &str) -> Option<AclId> {
    known.get(&secret.into(), Instant::now())?.0.caller(0).ok()?.accessor()
}

#[test]
fn expired_token_is_missing() {
    let expiring = AclIdentity { expires_ms: 1_000, ..identity(READER, "") };
    let permissions = TokenPermissions::compile(expiring, &ParsedPolicyCache::default());
    let state = TokenResolution::Valid(permissions.expect("valid rules"));
    assert!(state.caller(999).is_ok());
    assert_eq!(state.caller(1_000).expect_err("expired").to_string(), "ACL not found");
}

#[test]
fn tokens_share_equal_policies_and_the_others_stay_only_in_the_file() {
    for (policies, kept) in [(1, 50..=50), (50, 5..=10)] {
        let mut known = loaded(TokenFile::default());
        for n in 0..50_u8 {
            let large = identity(AclId([1 + n % policies; 16]), &"#".repeat(100_000));
            put(&mut known, &n.to_string(), large, 0);
        }
        let compiled: Vec<_> =
            (0..50).filter(|n| accessor(&mut known, &n.to_string()).is_some()).collect();
        assert!(
            kept.contains(&compiled.len()) && compiled.contains(&49),
            "{policies}: {compiled:?}"
        );
        assert!(known.saved_identity(&"0".into()).is_some());
    }
}

#[test]
fn random_secrets_do_not_displace_valid_tokens() {
    let (mut known, now) = (loaded(TokenFile::default()), Instant::now());
    put(&mut known, "own", identity(READER, ""), 0);
    let secrets: Vec<Name> = (0..3 * ENTRIES_MAX).map(|n| n.to_string().into()).collect();
    for secret in &secrets {
        known.put_missing(secret, now);
    }
    assert!(secrets.iter().filter(|it| known.get(it, now).is_some()).count() <= ENTRIES_MAX);
    assert_eq!(accessor(&mut known, "own"), Some(READER));
    let long = Name::from("x".repeat(10_000));
    put(&mut known, &long, identity(READER, ""), 0);
    assert!(known.get(&long, now).is_none(), "it would need too much memory");
}

#[test]
fn tokens_of_short_jobs_do_not_displace_a_token_in_use() {
    let mut known = KnownTokens::new(Duration::from_secs(30), ParsedPolicyCache::default());
    put(&mut known, "own", identity(READER, ""), 0);
    put(&mut known, "own", identity(READER, ""), DAY_MS);

    for job in 0..=ENTRIES_MAX {
        put(&mut known, &job.to_string(), identity(READER, ""), DAY_MS);
    }

    assert_eq!(accessor(&mut known, "own"), Some(READER));
    assert_eq!(accessor(&mut known, &ENTRIES_MAX.to_string()), Some(READER));
    assert_eq!(accessor(&mut known, "0"), None);
}

#[test]
fn permissions_from_another_cluster_last_until_the_old_one_is_back() {
    let (mut known, other) = (loaded(TokenFile::default()), AclId([9; 16]));
    put(&mut known, "own", identity(READER, ""), 1);
    known.origin.lost_ms = Some(2);
    put(&mut known, "own", identity(other, ""), 3);
    assert_eq!(accessor(&mut known, "own"), Some(other));
    assert!(known.take_outdated().is_empty(), "the last known answers must stay");
    known.confirm(secret_hash("own"), None, 4);
    assert_eq!(accessor(&mut known, "own"), None);
    assert_eq!(known.saved_identity(&"own".into()), Some(identity(READER, "")));
}

#[test]
fn token_in_steady_use_does_not_expire_in_the_file() {
    let (mut known, mut file) = (loaded(TokenFile::default()), Vec::new());
    for now_ms in (0..4 * DAY_MS).step_by(60_000) {
        put(&mut known, "own", identity(READER, ""), now_ms);
        known.expire(now_ms, 3 * DAY_MS);
        if std::mem::take(&mut known.is_unsaved) {
            file = known.encode();
        }
    }
    let mut restarted = loaded(record::decode(&file).expect("a valid file"));
    restarted.expire(4 * DAY_MS, 3 * DAY_MS);
    assert!(restarted.has_permissions(&"own".into()));
}

#[test]
fn file_of_release_0_3_0_keeps_its_format() {
    let released = include_bytes!("permissions-0.3.0.bin");
    let mut known = loaded(record::decode(released).expect("a valid file"));
    assert_eq!(known.encode(), released);
    let login = LoginName::User("alice".into());
    let sealed = known.logins(&login).pop().expect("a login");
    let secret = sealed.open(&login, "open sesame").expect("the right password");
    let identity = known.saved_identity(&secret).expect("permissions");
    assert_eq!(&*identity.policies[0].rules, r#"service_prefix "" { policy = "read" }"#);
}
