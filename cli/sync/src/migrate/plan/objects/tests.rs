use serde_json::json;

use super::*;

/// Parses objects such as `token:ACCESSOR:SECRET:DESCRIPTION` and `policy:NAME::DESCRIPTION`.
fn objects(text: &str) -> ClusterObjects {
    let object = |words: &str| {
        let [kind, name, secret, description] = words.split(':').collect::<Vec<_>>()[..] else {
            panic!("four parts in {words}")
        };
        let (kind, mut body) = match kind {
            "policy" => (ObjectType::Policy, json!({"Name": name})),
            _ => (
                ObjectType::Token,
                json!({"AccessorID": name, "SecretID": secret, "Local": kind == "local"}),
            ),
        };
        body["Description"] = description.into();
        ((kind, name.to_owned()), MigratedObject { id: name.to_owned(), body })
    };
    let inventory = text.split_whitespace().map(object).collect();
    ClusterObjects { inventory, omissions: Vec::new(), has_acls: true, secret: None }
}

/// Plans one round, updates the record as if all writes had succeeded, and returns them.
fn round(record: &mut CopyRecord, consul: &str, muster: &str) -> String {
    let mut comparison = ObjectComparison::new(&objects(consul), &objects(muster));
    let writes = comparison.writes(record, 0);
    let done = writes.iter().map(|write| write.identity).collect();
    comparison.remember(record, &done, &BTreeSet::new());
    record.keep_only(&comparison.identities());
    writes.iter().map(ObjectWrite::line).collect::<Vec<_>>().join(", ").replace('"', "")
}

#[test]
fn tokens_are_created_and_updated_but_no_secret_changes() {
    let source = objects("token:a:s1: token:b:s2:new token:c:s3: token:d:s4:");
    let target = objects("token:b:s2:old token:c:other: token:x:s4:");
    let mut comparison = ObjectComparison::new(&source, &target);
    let writes = comparison.writes(&CopyRecord::default(), 0);
    let writes: Vec<String> = writes.iter().map(ObjectWrite::line).collect();
    assert_eq!(writes, ["create token \"a\"", "update token \"b\""]);
    let [omission] = &comparison.omissions[..] else { panic!("one omission") };
    assert!(omission.line().starts_with("cannot copy token \"c\""));
}

#[test]
fn only_changes_in_consul_are_applied_and_only_copies_are_deleted() {
    for (copied, consul, muster, wanted) in [
        ("policy:p::1", "policy:p::2", "policy:p::1", "update policy p"),
        ("policy:p::1", "policy:p::1", "policy:p::mine", ""),
        ("policy:p::1", "policy:p::1", "", ""),
        ("policy:p::1", "policy:p::2", "", "create policy p"),
        ("policy:p::1", "policy:P::1", "policy:p::1", "update policy p"),
        ("policy:p::1", "", "policy:p::1 policy:mine::", "delete policy p"),
        ("token:a:s:1", "", "token:a:s:mine token:b:t:", "delete token a"),
        ("token:a:s:1", "token:a:s:1", "", ""),
        ("token:a:s:1", "token:a:s:2", "", ""),
        ("token:a:s:", "token:a:new:", "token:a:s:", "delete token a, create token a"),
        (
            "policy:old:: token:a:s: token:b:t:old",
            "policy:new:: token:b:t:new",
            "policy:old:: token:a:s: token:b:t:old",
            "delete token a, create policy new, update token b, delete policy old",
        ),
    ] {
        let mut record = CopyRecord::default();
        round(&mut record, copied, "");
        assert_eq!(round(&mut record, consul, muster), wanted, "{copied} / {consul} / {muster}");
    }
}

#[test]
fn token_from_musters_configuration_stays_deleted_too() {
    let mut record = CopyRecord::default();
    assert_eq!(round(&mut record, "token:a:s:", "token:x:s:"), "");
    for description in ["", "changed", "changed"] {
        assert_eq!(round(&mut record, &format!("token:a:s:{description}"), ""), "");
    }
}

#[test]
fn token_that_could_not_be_copied_is_tried_again() {
    let mut record = CopyRecord::default();
    assert_eq!(round(&mut record, "token:a:s:", "token:a:other:"), "");
    assert_eq!(round(&mut record, "token:a:s:", ""), "create token a");
}

#[test]
fn token_of_an_interrupted_round_is_still_copied_or_revoked() {
    let mut record = CopyRecord::default();
    let writes = ObjectComparison::new(&objects("token:a:s:"), &objects("")).writes(&record, 0);
    announce(&mut record, &writes);
    assert_eq!(round(&mut record.clone(), "token:a:s:", ""), "create token a");
    assert_eq!(round(&mut record, "", "token:a:s:"), "delete token a");
}

#[test]
fn secondary_datacenter_gets_only_local_objects() {
    let source = objects("policy:p:: token:a:s: local:b:t:");
    let mut comparison = ObjectComparison::new(&source, &objects(""));
    comparison.keep_local();
    let writes = comparison.writes(&CopyRecord::default(), 0);
    assert_eq!(writes.iter().map(ObjectWrite::line).collect::<Vec<_>>(), ["create token \"b\""]);
}

#[test]
fn token_that_is_used_for_muster_is_left_alone() {
    let target = ClusterObjects { secret: Some("s".to_owned()), ..objects("token:x:s:mine") };
    assert_eq!(ObjectComparison::new(&objects("token:a:s:"), &target).differences().count(), 0);
}
