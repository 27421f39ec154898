use model::row::HoldReasonV1::{Linked, NameTaken, OlderVersion, OnlyHere, Returning};

use super::*;

fn trio() -> [Datacenter; 3] {
    let [primary, second] = pair();
    let mut third = Datacenter::new("dc3", 3);
    third.copy(&primary);
    [primary, second, third]
}

#[test]
fn a_handover_loses_nothing_and_is_no_break() {
    let [mut old, mut new, mut third] = trio();
    old.delete(AclKeyV1::Token(id(1)));
    old.put_token(token(3, "c"));
    new.take_over(&mut old);
    assert!(new.role().is_primary() && old.role().has_outdated_tokens());

    new.delete(AclKeyV1::Token(id(3)));
    new.put_token(token(2, "b2"));
    third.learn(&old);
    for other in [&mut old, &mut third] {
        assert_eq!(other.role().source().as_deref(), Some("dc2"));
        other.copy(&new);
        assert_eq!(other.tokens(), ["b2"]);
        other.assert_held(&[]);
    }
    assert!(!old.role().has_outdated_tokens());
    assert!(new.state.acl().bootstrap_index() > LogIndex::ZERO);
}

#[test]
fn a_handover_stops_global_changes_until_it_is_finished_or_taken_back() {
    let [mut old, new] = pair();
    let next = new.plan(&[&old], &[]).expect("possible").choice;
    old.apply(PrimaryCommandV1::HandOver { next: next.clone(), token: None });
    old.elect();

    let revoke = Command::AclV1(AclCommandV1::Delete(vec![AclKeyV1::Token(id(1))]));
    assert!(matches!(old.try_apply(revoke.clone()), Outcome::Rejected(_)));
    old.put_token(AclTokenV1 { local: true, ..token(3, "local") });
    assert_eq!(new.plan(&[&old], &[]).expect("it can be repeated").choice, next);

    let back = old.plan(&[], &["dc2"]).expect("possible");
    assert_eq!(back.report.kind, PromotionKind::Forced);
    assert!(back.choice.number > next.number, "dc2 may have stored its choice");
    old.choose(&back.choice);
    old.apply(revoke);
}

#[test]
fn newer_copies_are_named_and_then_held_back() {
    let [mut old, mut new, mut third] = trio();
    old.delete(AclKeyV1::Token(id(1)));
    old.put_token(token(2, "b2"));
    old.put_token(token(3, "c"));
    third.copy(&old);

    let plan = new.plan(&[&third], &["dc1"]).expect("possible");
    assert_eq!(plan.report.kind, PromotionKind::Forced);
    assert_eq!(plan.report.newer, ["dc3".into()]);
    assert!(third.plan(&[&new], &["dc1"]).expect("possible").report.newer.is_empty());

    new.choose(&plan.choice);
    new.put_token(token(4, "d"));
    for other in [&mut third, &mut old] {
        other.learn(&new);
        other.copy(&new);
        assert_eq!(other.tokens(), ["b2", "c", "d"]);
        other.assert_held(&[("a", Returning), ("b", OlderVersion), ("c", OnlyHere)]);
    }

    new.delete(AclKeyV1::Token(id(2)));
    old.copy(&new);
    assert_eq!(old.tokens(), ["c", "d"]);
}

#[test]
fn the_side_of_the_promoted_datacenter_wins_as_a_break() {
    let [mut old, mut new] = breaks::joined();
    new.take_over(&mut old);
    new.assert_held(&[]);

    // Even after another promotion, the objects that dc2 has never accepted do not count as deleted.
    let mut third = Datacenter::with_primary("dc3", "dc2", 3);
    third.learn(&new);
    new.put_token(AclTokenV1 { policies: vec![id(5)], ..token(6, "later") });
    third.take_over(&mut new);
    old.learn(&third);
    old.copy(&third);
    old.assert_held(&[
        ("ops", OnlyHere),
        ("OPS", NameTaken),
        ("their ops", OnlyHere),
        ("later", Linked),
    ]);
}

#[test]
fn a_token_that_has_returned_in_the_old_primary_is_held_there_after_a_handover() {
    let [mut old, mut new] = pair();
    let snapshot = old.state.clone();
    old.delete(AclKeyV1::Token(id(1)));
    new.copy(&old);
    old.restore(&snapshot);

    new.take_over(&mut old);
    old.copy(&new);
    assert_eq!(new.tokens(), ["b"]);
    old.assert_held(&[("a", OnlyHere)]);

    // The role moves back, and the token is still revoked in the datacenter that has revoked it.
    old.take_over(&mut new);
    new.copy(&old);
    new.assert_held(&[("a", Returning)]);
}

#[test]
fn all_agree_on_one_of_two_promotions() {
    let [mut old, mut loser, mut winner] = trio();
    loser.force();
    winner.force();
    loser.put_token(token(3, "lost"));
    old.learn(&loser);

    winner.learn(&loser);
    loser.learn(&winner);
    old.learn(&loser);
    assert!([&old, &loser, &winner].iter().all(|it| &*it.role().primary() == "dc3"));
    loser.copy(&winner);
    loser.assert_held(&[("lost", OnlyHere)]);
}

#[test]
fn no_restore_lowers_the_choice_and_an_empty_primary_gets_its_role_back() {
    let [mut old, mut new] = pair();
    let snapshots = [old.state.clone(), new.state.clone()];
    new.take_over(&mut old);
    old.restore(&snapshots[0]);
    new.restore(&snapshots[1]);
    assert!(new.role().is_primary() && !old.role().is_primary());

    let mut empty = Datacenter::new("dc2", 9);
    empty.learn(&old);
    assert!(empty.role().is_primary());
    old.copy(&empty);
    old.assert_held(&[("a", OnlyHere), ("b", OnlyHere)]);
}

#[test]
fn a_datacenter_with_another_primary_ignores_the_choice() {
    let [_, mut new] = pair();
    let mut stranger = Datacenter::with_primary("dc9", "", 9);
    new.force();
    stranger.learn(&new);
    assert!(stranger.role().is_primary() && stranger.role().choice().is_none());
}

#[test]
fn a_promotion_needs_tokens_and_upgraded_datacenters() {
    let [old, mut new, mut third] = trio();
    assert_eq!(old.plan(&[&new], &[]).expect("possible").report.kind, PromotionKind::Unneeded);

    let earlier = vec![("dc4".into(), Err(RpcError::Protocol("unknown".to_owned())))];
    let refusal = promotion::plan(&new.status(), &earlier, &new.state);
    assert_eq!(refusal, Err(PromotionRefusal::NotUpgraded("dc4".into())));

    third.force();
    assert_eq!(new.plan(&[&third], &[]), Err(PromotionRefusal::Outdated("dc3".into())));
    new.config.acl.replicate_tokens = false;
    assert_eq!(new.plan(&[&old], &[]), Err(PromotionRefusal::NoTokens("dc2".into())));
}

#[test]
fn the_preview_names_the_auth_methods_of_a_silent_primary() {
    let [mut old, mut new] = pair();
    old.put_token(AclTokenV1 { auth_method: "company".into(), ..token(3, "login") });
    new.copy(&old);

    let report = new.plan(&[], &["dc1", "dc3"]).expect("possible").report;
    assert_eq!((report.auth_methods, report.silent), (vec!["company".into()], vec!["dc3".into()]));
}
