use model::primary::GlobalObject;
use model::row::HoldReasonV1::{Linked, NameTaken, OlderVersion, OnlyHere, Returning};
use model::row::ObjectKeyV1;

use super::*;

#[test]
fn changes_arrive_across_elections() {
    let [mut primary, mut secondary] = pair();
    primary.put_policy(1, "one");
    primary.put_policy(2, "two");
    primary.put_entry("web", "1");
    secondary.copy(&primary);

    primary.elect();
    primary.delete(AclKeyV1::Token(id(1)));
    primary.put_token(token(2, "b2"));
    let swapped = [policy(1, "two"), policy(2, "one")].map(|it| AclRowV1::Policy(Box::new(it)));
    primary.apply(Command::AclV1(AclCommandV1::Put(swapped.into(), AclPutModeV1::Any)));
    primary.elect();
    primary.delete_entry("web");
    primary.put_entry("WEB", "2");
    secondary.copy(&primary);

    assert_eq!(secondary.tokens(), ["b2"]);
    assert_eq!(secondary.state.acl().policy(id(1)).expect("copied").name, "two".into());
    assert_eq!(secondary.entries(), ["WEB=2"]);
    secondary.assert_held(&[]);
}

/// Returns a pair whose primary datacenter is back in a state from before these changes: `a` was deleted, `b`
/// was edited, and `c` was created.
fn after_a_loss(go_back: fn(&mut Datacenter, State)) -> [Datacenter; 2] {
    let [mut primary, mut secondary] = pair();
    let snapshot = primary.state.clone();
    primary.delete(AclKeyV1::Token(id(1)));
    primary.put_token(token(2, "b2"));
    primary.put_token(token(3, "c"));
    secondary.copy(&primary);

    go_back(&mut primary, snapshot);
    secondary.copy(&primary);
    [primary, secondary]
}

fn restore(primary: &mut Datacenter, snapshot: State) {
    primary.restore(&snapshot);
}

#[test]
fn every_way_back_in_time_is_held_and_later_changes_arrive() {
    let into_a_new_cluster = |primary: &mut Datacenter, snapshot: State| {
        *primary = Datacenter::new("dc1", 9);
        primary.restore(&snapshot);
    };
    let older_disks = |primary: &mut Datacenter, snapshot: State| {
        primary.state = snapshot;
        primary.elect();
        // The indexes pass those that the secondary datacenter has seen.
        (0..9).for_each(|_| primary.apply(Command::TickV1));
    };

    for go_back in [restore, into_a_new_cluster, older_disks] {
        let [mut primary, mut secondary] = after_a_loss(go_back);
        assert_eq!(secondary.tokens(), ["b2", "c"]);
        secondary.assert_held(&[("a", Returning), ("b", OlderVersion), ("c", OnlyHere)]);
        assert!(secondary.refuses("secret-1") && !secondary.refuses("secret-2"));

        primary.put_token(token(1, "a2"));
        primary.put_token(token(2, "b3"));
        primary.put_token(token(4, "d"));
        secondary.copy(&primary);
        assert_eq!(secondary.tokens(), ["b3", "c", "d"]);
        secondary.assert_held(&[("a2", Returning), ("c", OnlyHere)]);

        primary.delete(AclKeyV1::Token(id(1)));
        primary.delete(AclKeyV1::Token(id(2)));
        secondary.copy(&primary);
        assert_eq!(secondary.tokens(), ["c", "d"]);
        secondary.assert_held(&[("c", OnlyHere)]);
        assert!(!secondary.refuses("secret-1"));
    }
}

#[test]
fn following_accepts_the_side_of_the_primary_datacenter() {
    let [primary, mut secondary] = after_a_loss(restore);
    secondary.follow(&primary);

    assert_eq!(secondary.tokens(), ["a", "b"]);
    secondary.assert_held(&[]);
    assert!(!secondary.refuses("secret-1"));
}

#[test]
fn undoing_the_restore_ends_the_differences() {
    let [mut primary, mut secondary] = pair();
    let old = primary.state.clone();
    primary.delete(AclKeyV1::Token(id(1)));
    primary.put_token(token(3, "c"));
    secondary.copy(&primary);
    let before_restore = primary.state.clone();
    primary.restore(&old);
    secondary.copy(&primary);

    primary.restore(&before_restore);
    primary.delete(AclKeyV1::Token(id(3)));
    secondary.copy(&primary);
    assert_eq!(secondary.tokens(), ["b"]);
    secondary.assert_held(&[]);
}

#[test]
fn a_token_that_was_revoked_before_the_snapshot_is_deleted() {
    let [mut primary, mut secondary] = pair();
    primary.delete(AclKeyV1::Token(id(2)));
    let snapshot = primary.state.clone();

    primary = Datacenter::new("dc1", 9);
    primary.restore(&snapshot);
    secondary.copy(&primary);
    assert_eq!(secondary.tokens(), ["a"]);
    secondary.assert_held(&[]);
}

#[test]
fn a_returning_token_is_known_before_the_next_round() {
    let [mut primary, mut secondary] = pair();
    let snapshot = primary.state.clone();
    primary.delete(AclKeyV1::Token(id(1)));
    secondary.copy(&primary);
    primary.restore(&snapshot);
    primary.put_token(token(3, "new"));

    let has_outlived = |number| {
        let token = GlobalObject::Token(primary.state.acl().token(id(number)).expect("there"));
        secondary.state.global().has_outlived(id(number), primary.state.global().version(&token))
    };
    assert!(has_outlived(1) && !has_outlived(3));
}

#[test]
fn an_edit_does_not_bring_back_a_replaced_secret() {
    let [mut primary, mut secondary] = pair();
    let snapshot = primary.state.clone();
    primary.put_token(AclTokenV1 { secret: SecretV1("changed".into()), ..token(1, "a") });
    secondary.copy(&primary);
    primary.restore(&snapshot);
    secondary.copy(&primary);
    assert!(secondary.refuses("secret-1"));

    primary.put_token(token(1, "a2"));
    for command in secondary.commands_to_copy(&primary, BreakPolicy::Hold) {
        secondary.apply(command);
    }
    let stored = secondary.state.acl().token(id(1)).expect("there");
    assert_eq!((&*stored.description, &*stored.secret.0), ("a2", "changed"));
    assert!(secondary.refuses("secret-1"));
}

#[test]
fn a_new_cluster_deletes_nothing_and_its_objects_arrive() {
    let [mut primary, mut secondary] = pair();
    primary.put_entry("web", "old");
    secondary.copy(&primary);

    primary = Datacenter::new("dc1", 9);
    (3..9).for_each(|_| primary.put_token(token(3, "c")));
    primary.put_entry("web", "new");
    secondary.copy(&primary);
    assert_eq!(secondary.tokens(), ["a", "b", "c"]);
    assert_eq!(secondary.entries(), ["web=old"]);
    secondary.assert_held(&[("a", OnlyHere), ("b", OnlyHere), ("web", NameTaken)]);
}

/// Returns `dc1`, and `dc2` just after it has joined with a policy of the same name.
pub(super) fn joined() -> [Datacenter; 2] {
    let mut primary = Datacenter::new("dc1", 1);
    primary.put_policy(1, "ops");
    primary.put_token(AclTokenV1 { policies: vec![id(1)], ..token(1, "their ops") });
    primary.put_token(token(2, "their other"));
    primary.put_entry("same", "1");

    let mut secondary = Datacenter::with_primary("dc2", "dc2", 2);
    secondary.put_policy(5, "OPS");
    secondary.put_token(token(5, "own"));
    secondary.put_entry("same", "1");
    secondary.config.acl.primary_datacenter = "dc1".to_owned();
    secondary.elect();
    secondary.copy(&primary);
    [primary, secondary]
}

#[test]
fn a_datacenter_that_joins_keeps_its_objects_until_they_are_deleted_there() {
    let [mut primary, mut secondary] = joined();
    assert_eq!(secondary.policies(), ["OPS"]);
    assert_eq!(secondary.tokens(), ["their other", "own"]);
    let held = [("ops", NameTaken), ("OPS", OnlyHere), ("their ops", Linked), ("own", OnlyHere)];
    secondary.assert_held(&held);
    assert!(!secondary.refuses("secret-1"), "the primary datacenter may be asked about it");
    let is_only_here =
        |number| secondary.state.global().is_only_here(&ObjectKeyV1::Token(id(number)));
    assert!(is_only_here(5) && !is_only_here(2) && !is_only_here(1));

    secondary.delete(AclKeyV1::Policy(id(5)));
    primary.delete_entry("same");
    secondary.copy(&primary);
    assert_eq!(secondary.policies(), ["ops"]);
    assert_eq!(secondary.tokens(), ["their ops", "their other", "own"]);
    assert!(secondary.entries().is_empty(), "an equal entry has become a copy");
    secondary.assert_held(&[("own", OnlyHere)]);
}

#[test]
fn a_local_token_is_never_replaced() {
    let [mut primary, mut secondary] = pair();
    secondary.put_token(AclTokenV1 { local: true, ..token(3, "local") });
    primary.put_token(AclTokenV1 { accessor: id(4), ..token(3, "same secret") });
    primary.put_token(AclTokenV1 { local: true, ..token(5, "their local") });

    secondary.follow(&primary);
    assert_eq!(secondary.tokens(), ["a", "b", "local"]);
    secondary.assert_held(&[("same secret", NameTaken)]);
}

#[test]
fn a_token_that_is_only_here_still_expires() {
    let [mut primary, mut secondary] = pair();
    let snapshot = primary.state.clone();
    primary.put_token(AclTokenV1 { expires_ms: NOW_MS, ..token(3, "brief") });
    secondary.copy(&primary);

    primary.restore(&snapshot);
    secondary.copy(&primary);
    assert_eq!(secondary.tokens(), ["a", "b"]);
}

#[test]
fn commands_have_a_limited_size() {
    let [mut primary, secondary] = pair();
    for number in 1..=10 {
        let rules = "x".repeat(100 << 10).into();
        primary.put(AclRowV1::Policy(Box::new(AclPolicyV1 {
            rules,
            ..policy(number, &format!("p{number}"))
        })));
    }

    let sizes =
        secondary.commands_to_copy(&primary, BreakPolicy::Hold).into_iter().filter_map(|it| {
            let Command::AclV1(AclCommandV1::Put(rows, _)) = it else { return None };
            Some(rows.len())
        });
    assert_eq!(sizes.collect::<Vec<_>>(), [3, 3, 3, 1]);
}

#[test]
fn many_elections_leave_a_limited_past_in_which_old_tokens_can_be_revoked() {
    let [mut primary, mut secondary] = pair();
    for number in 0..600 {
        primary.elect();
        primary.put_token(token(2, &number.to_string()));
        if number % 50 == 0 {
            secondary.copy(&primary);
        }
    }
    primary.delete(AclKeyV1::Token(id(1)));
    secondary.copy(&primary);

    assert_eq!(secondary.tokens(), ["599"]);
    for datacenter in [primary, secondary] {
        assert!(datacenter.state.global().seen(ObjectGroupV1::Tokens).0.len() < 520);
    }
}
