//! Tests of access control, rule by rule.

use std::sync::Arc;

use model::acl::{AclRead, AclReply, TokenFilter, secret_hash};
use model::command::{AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1, Command, Outcome};
use model::row::{
    AclAuthMethodV1, AclBindingRuleV1, AclPolicyV1, AclRoleV1, AclTokenV1, NodeIdentityV1,
    SecretV1, ServiceIdentityV1, TemplatedPolicyV1,
};
use model::rpc::{Body, Op};
use model::{LogIndex, Name, wire};

use super::acl_rows::{aid, method, policy, role, rule, stored, token};
use super::fixture::Machine;
use crate::state::CONFIGURED_SECRETS_MAX;
use crate::table::TableRecord;

fn put(machine: &mut Machine, rows: Vec<AclRowV1>, mode: AclPutModeV1) -> Result<(), String> {
    write(machine, AclCommandV1::Put(rows, mode))
}

fn write(machine: &mut Machine, command: AclCommandV1) -> Result<(), String> {
    match machine.run(Command::AclV1(command)) {
        Outcome::Done => Ok(()),
        Outcome::Rejected(why) => Err(why.to_string()),
        other => panic!("{other:?}"),
    }
}

fn ask(machine: &Machine, read: AclRead) -> AclReply {
    match machine.ask(&Op::AclRead(read)).body {
        Body::Acl(reply) => *reply,
        other => panic!("{other:?}"),
    }
}

fn a_token(row: AclTokenV1) -> AclRowV1 {
    AclRowV1::Token(row.into())
}

fn a_policy(row: AclPolicyV1) -> AclRowV1 {
    AclRowV1::Policy(row.into())
}

fn a_role(row: AclRoleV1) -> AclRowV1 {
    AclRowV1::Role(row.into())
}

fn a_method(row: AclAuthMethodV1) -> AclRowV1 {
    AclRowV1::AuthMethod(row.into())
}

fn a_rule(row: AclBindingRuleV1) -> AclRowV1 {
    AclRowV1::BindingRule(row.into())
}

#[test]
fn conflicts_are_reported_with_consuls_texts() {
    use AclPutModeV1::{Any, Create, Update};
    let mut machine = Machine::default();
    let rows = vec![
        a_token(token(1, "s1")),
        a_policy(policy(1, "Ops")),
        a_policy(policy(2, "dev")),
        a_role(role(1, "Ops", &[])),
        a_role(role(2, "dev", &[])),
        a_rule(rule(1, "k8s")),
        a_method(method("k8s", "")),
    ];
    assert_eq!(put(&mut machine, rows, Create), Ok(()));
    let (id, missing) = (aid(1).to_string(), aid(9));
    let login = AclTokenV1 { auth_method: "gone".into(), ..token(9, "s9") };
    let cases = [
        (a_token(token(1, "s2")), Create, "Invalid Token: AccessorID is already in use".into()),
        (a_token(token(2, "s1")), Create, "Invalid Token: SecretID is already in use".into()),
        (a_token(token(2, &id)), Any, "Invalid Token: SecretID is already in use".into()),
        (a_token(token(9, "s9")), Update, format!("Cannot find token \"{missing}\"")),
        (a_token(login), Create, "No such auth method with Name: gone".into()),
        (
            a_policy(policy(3, "oPS")),
            Create,
            "Invalid Policy: A Policy with Name \"oPS\" already exists".into(),
        ),
        (
            a_policy(policy(2, "ops")),
            Update,
            "Invalid Policy: A policy with name \"ops\" already exists".into(),
        ),
        (a_policy(policy(9, "new")), Update, format!("cannot find policy {missing}")),
        (
            a_role(role(3, "dev", &[])),
            Create,
            "Invalid Role: A Role with Name \"dev\" already exists".into(),
        ),
        (
            a_role(role(2, "ops", &[])),
            Update,
            "Invalid Role: A role with name \"ops\" already exists".into(),
        ),
        (a_role(role(9, "new", &[])), Update, format!("cannot find role {missing}")),
        (a_rule(rule(2, "gone")), Create, "cannot find auth method with name \"gone\"".into()),
        (a_rule(rule(9, "k8s")), Update, format!("cannot find binding rule {missing}")),
        (
            a_method(method("K8S", "")),
            Create,
            "Invalid Auth Method: An Auth Method with Name \"K8S\" already exists".into(),
        ),
    ];
    let before = stored(&machine.state);
    for (row, mode, text) in cases {
        assert_eq!(put(&mut machine, vec![row.clone()], mode), Err(text), "{row:?}");
        assert_eq!(stored(&machine.state), before);
    }
}

#[test]
fn rows_of_one_command_are_stored_together_or_not_at_all() {
    let mut machine = Machine::default();
    let any = AclPutModeV1::Any;
    let pairs = [
        [a_policy(policy(1, "a")), a_policy(policy(1, "b"))],
        [a_policy(policy(1, "a")), a_policy(policy(2, "A"))],
        [a_token(token(1, "s")), a_token(token(2, "s"))],
        [a_token(token(1, "s")), a_token(token(2, &aid(1).to_string()))],
        [a_method(method("k8s", "")), a_method(method("K8s", "global"))],
        [a_method(method("k8s", "")), a_rule(rule(1, "jwt"))],
    ];
    for rows in pairs {
        assert!(put(&mut machine, rows.to_vec(), any).is_err(), "{rows:?}");
        assert_eq!((stored(&machine.state), machine.state.acl().index()), (vec![], LogIndex::ZERO));
    }
    // Two rows can swap their names in one command.
    let rows = |a, b| vec![a_policy(policy(1, a)), a_policy(policy(2, b))];
    assert_eq!(put(&mut machine, rows("a", "b"), any), Ok(()));
    assert_eq!(put(&mut machine, rows("b", "a"), any), Ok(()));
    assert_eq!(machine.state.acl().policy_named("A").map(|row| row.id), Some(aid(2)));
}

#[test]
fn a_put_without_a_change_raises_no_index() {
    let mut machine = Machine::default();
    let rows = |description: &str| {
        let description: Name = description.into();
        vec![a_policy(policy(1, "a")), a_policy(AclPolicyV1 { description, ..policy(2, "b") })]
    };
    let indexes = |machine: &Machine| {
        let acl = machine.state.acl();
        let rows = acl.policies().into_iter().map(|row| (row.create_index.0, row.modify_index.0));
        (acl.index().0, rows.collect::<Vec<_>>())
    };
    for (description, wanted) in
        [("", (1, [(1, 1), (1, 1)])), ("", (1, [(1, 1), (1, 1)])), ("x", (3, [(1, 1), (1, 3)]))]
    {
        assert_eq!(put(&mut machine, rows(description), AclPutModeV1::Any), Ok(()));
        assert_eq!(indexes(&machine), (wanted.0, wanted.1.to_vec()));
    }
}

#[test]
fn an_auth_method_is_deleted_with_its_rules_and_tokens() {
    let login = |id, name: &str, local| {
        let secret = format!("s{id}");
        a_token(AclTokenV1 { auth_method: name.into(), local, ..token(id, &secret) })
    };
    // If the deleted method creates local tokens, global tokens stay, because they come from the
    // primary datacenter.
    for (locality, left) in [("", 2), ("local", 2), ("global", 1)] {
        let mut machine = Machine::default();
        let rows = vec![
            a_method(method("k8s", locality)),
            a_method(method("jwt", "")),
            a_rule(rule(1, "K8s")),
            a_rule(rule(2, "jwt")),
            login(1, "k8s", true),
            login(2, "K8S", false),
            login(3, "jwt", true),
        ];
        assert_eq!(put(&mut machine, rows, AclPutModeV1::Create), Ok(()));
        let gone = AclCommandV1::Delete(vec![AclKeyV1::AuthMethod("K8S".into())]);
        assert_eq!(write(&mut machine, gone), Ok(()));
        let acl = machine.state.acl();
        assert_eq!((acl.auth_methods().len(), acl.binding_rules().len()), (1, 1));
        assert_eq!(acl.tokens().len(), left, "{locality:?}");
    }
}

#[test]
fn a_bootstrap_is_allowed_once_and_again_with_its_index() {
    let mut machine = Machine::at(10);
    let bootstrap = |machine: &mut Machine, id: u8, reset: u64| {
        let token = Box::new(token(id, &format!("s{id}")));
        write(machine, AclCommandV1::Bootstrap { token, reset: LogIndex(reset) })
    };
    let marker = |machine: &Machine| machine.state.acl().bootstrap_index().0;
    let over = |marker| {
        let text = "Permission denied: ACL bootstrap no longer allowed";
        Err(format!("{text} (reset index: {marker})"))
    };
    let wrong = |reset, marker| {
        Err(format!("Invalid bootstrap reset index (specified {reset}, reset index: {marker})"))
    };
    let configured = AclCommandV1::INITIAL_MANAGEMENT.0;
    assert_eq!((bootstrap(&mut machine, 1, 0), marker(&machine)), (Ok(()), 11));
    assert_eq!((bootstrap(&mut machine, 2, 0), marker(&machine)), (over(11), 11));
    assert_eq!((bootstrap(&mut machine, 2, 7), marker(&machine)), (wrong(7, 11), 11));
    assert_eq!((bootstrap(&mut machine, 2, 11), marker(&machine)), (Ok(()), 14));
    assert_eq!((bootstrap(&mut machine, 3, 11), marker(&machine)), (wrong(11, 14), 14));
    let taken = "Provided token cannot be used because a token with that secret already exists.";
    assert_eq!((bootstrap(&mut machine, 2, 14), marker(&machine)), (Err(taken.into()), 14));
    // A token from the configuration is stored even after a bootstrap, but only once.
    for _ in 0..2 {
        assert_eq!((bootstrap(&mut machine, 4, configured), marker(&machine)), (Ok(()), 14));
        assert_eq!(machine.state.acl().tokens().len(), 3);
    }
    let mut machine = Machine::default();
    assert_eq!((bootstrap(&mut machine, 1, configured), marker(&machine)), (Ok(()), 1));
    assert_eq!((bootstrap(&mut machine, 2, 0), marker(&machine)), (over(1), 1));
}

#[test]
fn the_newest_configured_secrets_are_recorded_and_belong_to_snapshots() {
    let record = |machine: &mut Machine, secret: &str, epoch| {
        let command = AclCommandV1::RecordSecret { hash: secret_hash(secret), epoch };
        assert_eq!(write(machine, command), Ok(()));
    };
    let has_had = |machine: &Machine, secret| machine.state.acl().has_had_secret(secret);

    let mut saved = Machine::default();
    for number in (0..=CONFIGURED_SECRETS_MAX).chain([7]) {
        record(&mut saved, &number.to_string(), 0);
    }
    assert_eq!(["0", "1", "256"].map(|secret| has_had(&saved, secret)), [false, true, true]);

    let mut restored = Machine::at(1_000);
    record(&mut restored, "own", 0);
    assert_eq!(super::restore::restore(&mut restored, &saved), Outcome::Done);
    // The leader has proposed this before it knew of the restore.
    record(&mut restored, "own", 0);
    assert_eq!(["own", "1"].map(|secret| has_had(&restored, secret)), [false, true]);
}

/// Returns a machine with three tokens. The second one has a policy and a role, the third one was
/// created by a login.
fn with_tokens() -> Machine {
    let mut machine = Machine::default();
    let service = |name: &str| ServiceIdentityV1 { service: name.into(), datacenters: vec![] };
    let templated = |template: &str| TemplatedPolicyV1 {
        template: template.into(),
        name: "web".into(),
        datacenters: vec![],
    };
    let rows = vec![
        a_policy(policy(1, "Ops")),
        a_role(role(2, "dev", &[1, 9])),
        a_method(method("k8s", "")),
        a_token(AclTokenV1 {
            templated_policies: vec![templated("builtin/node")],
            ..token(1, "a")
        }),
        a_token(AclTokenV1 {
            policies: vec![aid(1), aid(9)],
            roles: vec![aid(2), aid(9)],
            service_identities: vec![service("db"), service("web")],
            ..token(2, "b")
        }),
        a_token(AclTokenV1 {
            auth_method: "k8s".into(),
            templated_policies: vec![templated("builtin/service")],
            ..token(3, "c")
        }),
    ];
    assert_eq!(put(&mut machine, rows, AclPutModeV1::Create), Ok(()));
    machine
}

#[test]
fn tokens_are_found_by_policy_role_auth_method_and_service() {
    let machine = with_tokens();
    let filter = TokenFilter::default;
    let id = |n| Name::from(aid(n).to_string().to_uppercase());
    for (filter, wanted) in [
        (filter(), &[1, 2, 3][..]),
        (TokenFilter { policy: id(1), ..filter() }, &[2]),
        (TokenFilter { policy: id(2), ..filter() }, &[]),
        (TokenFilter { policy: "no uuid".into(), ..filter() }, &[]),
        (TokenFilter { role: id(2), ..filter() }, &[2]),
        (TokenFilter { auth_method: "K8s".into(), ..filter() }, &[3]),
        (TokenFilter { auth_method: "jwt".into(), ..filter() }, &[]),
        (TokenFilter { service: "Web".into(), ..filter() }, &[2, 3]),
        (TokenFilter { service: "none".into(), ..filter() }, &[]),
    ] {
        let AclReply::Tokens(rows, _) = ask(&machine, AclRead::Tokens(filter.clone())) else {
            panic!("tokens")
        };
        let found: Vec<_> = rows.iter().map(|row| row.accessor).collect();
        let wanted: Vec<_> = wanted.iter().map(|n| aid(*n)).collect();
        assert_eq!(found, wanted, "{filter:?}");
    }
}

#[test]
fn a_token_shows_the_current_names_of_its_links() {
    let mut machine = with_tokens();
    let read = || AclRead::Token { accessor: aid(2).to_string().into(), expanded: false };
    let names = |machine: &Machine| match ask(machine, read()) {
        AclReply::Tokens(rows, names) if rows.len() == 1 => {
            let policies = names.policies.into_iter().map(|(id, name)| (id, name.to_string()));
            let roles = names.roles.into_iter().map(|(id, name)| (id, name.to_string()));
            (policies.collect::<Vec<_>>(), roles.collect::<Vec<_>>())
        }
        other => panic!("{other:?}"),
    };
    let dev = (aid(2), "dev".to_owned());
    assert_eq!(names(&machine), (vec![(aid(1), "Ops".to_owned())], vec![dev.clone()]));
    let renamed = vec![a_policy(policy(1, "admins"))];
    assert_eq!(put(&mut machine, renamed, AclPutModeV1::Update), Ok(()));
    assert_eq!(names(&machine), (vec![(aid(1), "admins".to_owned())], vec![dev.clone()]));
    assert_eq!(machine.index_of(&Op::AclRead(read())), machine.index);
    let gone = AclCommandV1::Delete(vec![AclKeyV1::Policy(aid(1))]);
    assert_eq!(write(&mut machine, gone), Ok(()));
    assert_eq!(names(&machine), (vec![], vec![dev]));
}

#[test]
fn objects_are_read_by_id_and_by_name_without_regard_to_case() {
    let mut machine = with_tokens();
    assert_eq!(put(&mut machine, vec![a_rule(rule(4, "k8s"))], AclPutModeV1::Create), Ok(()));
    let id = |n| Name::from(aid(n).to_string().to_uppercase());
    let token = |n| AclRead::Token { accessor: id(n), expanded: false };
    for (found, missing) in [
        (token(1), token(9)),
        (AclRead::Policy { id: id(1) }, AclRead::Policy { id: "no uuid".into() }),
        (AclRead::PolicyNamed { name: "oPS".into() }, AclRead::PolicyNamed { name: "".into() }),
        (AclRead::Role { id: id(2) }, AclRead::Role { id: id(1) }),
        (AclRead::RoleNamed { name: "DEV".into() }, AclRead::RoleNamed { name: "ops".into() }),
        (AclRead::AuthMethod { name: "K8S".into() }, AclRead::AuthMethod { name: "k8".into() }),
        (AclRead::BindingRule { id: id(4) }, AclRead::BindingRule { id: id(1) }),
    ] {
        assert!(!machine.ask(&Op::AclRead(found.clone())).missing, "{found:?}");
        assert!(machine.ask(&Op::AclRead(missing.clone())).missing, "{missing:?}");
    }
    let rules = |name: &str| AclRead::BindingRules { auth_method: name.into() };
    let roles = |id| AclRead::Roles { policy: id };
    for (read, wanted) in [
        (rules(""), 1),
        (rules("K8s"), 1),
        (rules("jwt"), 0),
        (roles("".into()), 1),
        (roles(id(1)), 1),
        (roles(id(3)), 0),
    ] {
        let found = machine.ask(&Op::AclRead(read.clone()));
        let count = match found.body {
            Body::Acl(reply) => match *reply {
                AclReply::BindingRules(rows) => rows.len(),
                AclReply::Roles(rows, _) => rows.len(),
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        };
        assert_eq!((count, found.missing), (wanted, false), "{read:?}");
    }
}

#[test]
fn users_see_the_methods_for_browsers_without_their_settings() {
    let mut machine = Machine::default();
    let staff = AclAuthMethodV1 {
        kind: "oidc".into(),
        display_name: "Staff".into(),
        config: SecretV1(r#"{"OIDCClientSecret":"s"}"#.into()),
        ..method("staff", "")
    };
    let rows = vec![a_method(method("ci", "")), a_method(staff)];
    assert_eq!(put(&mut machine, rows, AclPutModeV1::Create), Ok(()));
    let AclReply::AuthMethods(rows) = ask(&machine, AclRead::OidcMethods) else {
        panic!("auth methods")
    };
    let found: Vec<_> = rows.iter().map(|row| (&*row.name, &*row.display_name)).collect();
    assert_eq!(found, [("staff", "Staff")]);
    assert_eq!(&*rows[0].config.0, "");
}

#[test]
fn debug_output_contains_no_secrets() {
    let mut machine = Machine::default();
    let token = a_token(token(1, "hush-hush"));
    assert_eq!(put(&mut machine, vec![token], AclPutModeV1::Create), Ok(()));
    for text in [format!("{:?}", machine.state), format!("{:?}", machine.changes)] {
        assert!(text.contains(&aid(1).to_string()) && !text.contains("hush"), "{text}");
    }
}

#[test]
fn the_size_of_a_row_in_a_snapshot_is_not_underestimated() {
    let text = || Name::from("x".repeat(200));
    let all = || vec![text(); 20];
    let services = vec![ServiceIdentityV1 { service: text(), datacenters: all() }; 20];
    let nodes = vec![NodeIdentityV1 { node: text(), datacenter: text() }; 200];
    let templated =
        vec![TemplatedPolicyV1 { template: text(), name: text(), datacenters: all() }; 20];
    let token = AclTokenV1 {
        description: text(),
        policies: vec![aid(1); 200],
        roles: vec![aid(1); 200],
        service_identities: services.clone(),
        node_identities: nodes.clone(),
        templated_policies: templated.clone(),
        auth_method: text(),
        ..token(1, &text())
    };
    let policy = AclPolicyV1 {
        description: text(),
        rules: text(),
        datacenters: all(),
        ..policy(1, &text())
    };
    let role = AclRoleV1 {
        description: text(),
        service_identities: services,
        node_identities: nodes,
        templated_policies: templated,
        ..role(1, &text(), &[1; 200])
    };
    let method = AclAuthMethodV1 {
        kind: text(),
        display_name: text(),
        description: text(),
        ..method(&text(), &text())
    };
    let rule = AclBindingRuleV1 {
        description: text(),
        selector: text(),
        bind_type: text(),
        bind_name: text(),
        bind_vars: (0..50).map(|n| (n.to_string().into(), text())).collect(),
        ..rule(1, &text())
    };
    for (size, estimate) in [
        (wire::size(&token), Arc::new(token).snapshot_bytes()),
        (wire::size(&policy), Arc::new(policy).snapshot_bytes()),
        (wire::size(&role), Arc::new(role).snapshot_bytes()),
        (wire::size(&method), Arc::new(method).snapshot_bytes()),
        (wire::size(&rule), Arc::new(rule).snapshot_bytes()),
    ] {
        assert!(size <= estimate as u64, "{size} bytes, estimated as {estimate}");
    }
}
