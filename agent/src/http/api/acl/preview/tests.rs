use std::sync::Arc;

use model::LogIndex;
use model::acl::{AclLink, AclPolicyInput, AclRoleInput, HomePolicy, TeamEdition};
use model::row::AclPolicyV1;

use super::*;

const TOKEN: AclId = AclId([200; 16]);
const LOCKS: &str = r#"key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }"#;

/// Returns the id of the policy, and of the role, with this name.
fn id_of(name: &str) -> AclId {
    let mut id = [0; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    AclId(id)
}

fn links<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<AclLink> {
    names.into_iter().map(|name| AclLink { id: Name::default(), name: name.into() }).collect()
}

/// Returns an account with these roles.
fn account(roles: &str) -> AclTokenInput {
    AclTokenInput { roles: links(roles.split_whitespace()), ..AclTokenInput::default() }
}

/// Returns the teams `shop` and `pay`, and one token with these roles. Each policy has a role of its name.
fn cluster(roles: &str) -> AclObjects {
    let mut policies = vec![
        ("locks".to_owned(), LOCKS.to_owned()),
        ("one-key".to_owned(), r#"key "a" { policy = "read" }"#.to_owned()),
        ("shop-home".to_owned(), HomePolicy { namespace: "shop" }.rules()),
        ("pay-home".to_owned(), r#"acl = "read""#.to_owned()),
    ];
    for team in ["shop", "pay"] {
        policies
            .extend(TeamRole::ALL.map(|it| (it.name(team), it.rules(team, TeamEdition::CURRENT))));
    }

    let mut objects = AclObjects::new(false);
    for (name, rules) in policies {
        objects.add_policy(Arc::new(AclPolicyV1 {
            id: id_of(&name),
            name: name.as_str().into(),
            description: Name::default(),
            rules: rules.into(),
            datacenters: Vec::new(),
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        }));
        let role = AclRoleInput {
            name: name.as_str().into(),
            policies: links([&*name]),
            ..Default::default()
        };
        objects.apply(&AclEdit::Role(id_of(&name), Some(role))).expect("valid");
    }
    objects.apply(&AclEdit::Account(TOKEN, account(roles))).expect("valid");
    objects
}

/// Describes what an edit does to a token with these roles.
fn outcome(roles: &str, edit: AclEdit) -> String {
    let answer = effects(&cluster(roles), &[edit]).expect("valid");
    let found = &answer["Moves"][0];
    match found["To"].as_str() {
        None => "stays".to_owned(),
        Some(to) if found["NeedsConfirmation"] == true => format!("asks for {to}"),
        Some(to) => format!("goes to {to}"),
    }
}

#[test]
fn a_move_to_locks_needs_a_confirmation_unless_it_only_takes_rights_away() {
    for (before, after, wanted) in [
        ("shop-app", "shop-app locks", "asks for default"),
        ("shop-app", "pay-app", "asks for pay"),
        ("shop-app locks", "shop-app locks shop-home", "asks for shop"),
        ("shop-app locks shop-home", "shop-app locks", "asks for default"),
        ("shop-app locks", "shop-owner", "asks for shop"),
        ("shop-app locks", "shop-app", "goes to shop"),
        ("shop-app locks shop-home", "locks", "goes to default"),
        ("shop-app", "shop-app one-key", "goes to default"),
        ("", "shop-app", "goes to shop"),
        ("shop-app shop-home", "shop-app shop-home locks", "stays"),
        ("shop-app", "shop-app pay-reader", "stays"),
    ] {
        let edit = AclEdit::Account(TOKEN, account(after));
        assert_eq!(outcome(before, edit), wanted, "from {before:?} to {after:?}");
    }
}

#[test]
fn edits_of_roles_policies_and_members_move_tokens_too() {
    let with_locks = || AclPolicyInput { rules: LOCKS.into(), ..AclPolicyInput::default() };
    let wider = AclRoleInput { policies: links(["shop-app", "locks"]), ..AclRoleInput::default() };
    let member = |role| AclEdit::Member { accessor: TOKEN, namespace: "shop".to_owned(), role };

    for (roles, edit, wanted) in [
        ("shop-app", AclEdit::Role(id_of("shop-app"), Some(wider)), "asks for default"),
        ("shop-app", AclEdit::Policy(id_of("shop-app"), Some(with_locks())), "asks for default"),
        ("shop-app", AclEdit::Policy(id_of("pay-app"), Some(with_locks())), "stays"),
        ("shop-app locks", AclEdit::Role(id_of("locks"), None), "goes to shop"),
        ("shop-app locks shop-home", AclEdit::Policy(id_of("shop-home"), None), "asks for default"),
        ("pay-reader", member(Some(TeamRole::Owner)), "asks for shop"),
        ("shop-owner", member(None), "goes to default"),
    ] {
        assert_eq!(outcome(roles, edit), wanted, "{roles}");
    }
}

#[test]
fn only_the_programs_of_a_team_get_its_mark() {
    for (roles, wanted) in [
        ("shop-app", "shop-home"),
        ("SHOP-APP pay-reader", "shop-home"),
        ("shop-owner", ""),
        ("shop-app shop-home", ""),
        ("shop-app locks", ""),
        ("shop-app pay-app", ""),
        // The policy with the name of this team's mark has other rules.
        ("pay-app", ""),
    ] {
        let answer = effects(&cluster(""), &[AclEdit::NewAccount(account(roles))]).expect("valid");
        assert_eq!(answer["HomePolicy"], wanted, "{roles}");
    }
}

#[test]
fn unknown_links_and_invalid_rules_are_refused() {
    let broken = AclPolicyInput { rules: "key {".into(), ..AclPolicyInput::default() };
    for edit in [
        AclEdit::Account(TOKEN, account("mistyped")),
        AclEdit::Policy(id_of("mistyped"), Some(AclPolicyInput::default())),
        AclEdit::Policy(id_of("shop-app"), Some(broken)),
    ] {
        assert!(effects(&cluster("shop-app"), &[edit]).is_err());
    }
}
