//! Tests of what can move a token to another namespace.

use model::Name;
use model::acl::{
    AclPolicyInput, AclRead, HomePolicy, ParsedPolicyCache, TeamEdition, TeamRole, TokenHome,
};
use model::row::{AclRoleV1, AclUserV1};
use proptest::prelude::*;

use super::*;

const TEAMS: [&str; 3] = ["shop", "pay", "mail"];
const MARK: &str = r#"namespace "shop" { home = true }"#;

fn new_policy(name: &str, rules: &str) -> AclPolicyInput {
    AclPolicyInput { name: name.into(), rules: rules.into(), ..AclPolicyInput::default() }
}

fn role(number: u8, name: &str, policy: AclId) -> AclRowV1 {
    AclRowV1::Role(Box::new(AclRoleV1 {
        id: id(number),
        name: name.into(),
        description: Name::default(),
        policies: vec![policy],
        service_identities: Vec::new(),
        node_identities: Vec::new(),
        templated_policies: Vec::new(),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    }))
}

#[tokio::test]
async fn a_policy_of_some_datacenters_cannot_have_a_mark() {
    let limited = AclPolicyInput { datacenters: vec!["dc1".into()], ..new_policy("new", MARK) };

    let error = write(&stage(), AclWrite::PolicyCreate(limited)).await.expect_err("refused");
    assert!(error.to_string().contains("cannot be limited to datacenters"), "{error}");
}

/// Returns the number in the id of a team's role and its policy. The team's mark has the position 5.
fn number_of(team: usize, position: usize) -> u8 {
    u8::try_from(10 * (team + 1) + position).expect("few teams")
}

fn role_id(team: usize, role: TeamRole) -> AclId {
    id(number_of(team, role as usize))
}

/// Creates the policies and roles of all teams, and for each an owner whose secret is the team's name.
fn create_teams(stage: &TestEndpoint, edition: TeamEdition) {
    for (team, namespace) in TEAMS.into_iter().enumerate() {
        let named = |number, name: &str, rules: &str| {
            AclRowV1::Policy(Box::new(AclPolicyV1 { name: name.into(), ..policy(number, rules) }))
        };
        for kind in TeamRole::ALL {
            let number = number_of(team, kind as usize);
            let name = kind.name(namespace);
            put(stage, vec![named(number, &name, &kind.rules(namespace, edition))]);
            put(stage, vec![role(number, &name, id(number))]);
        }

        let home = HomePolicy { namespace };
        put(stage, vec![named(number_of(team, 5), &home.name(), &home.rules())]);
        let owner = token(number_of(team, 6), namespace, role_id(team, TeamRole::Owner));
        put(stage, vec![AclRowV1::Token(Box::new(owner))]);
    }
}

/// The permissions of an account, by the positions of teams.
#[derive(Debug, Clone)]
struct Account {
    apps: Vec<usize>,
    mark: Option<usize>,
}

/// Creates a user whose name is also the secret of its token.
fn create_account(stage: &TestEndpoint, number: u8, name: &str, account: &Account) {
    let token = AclTokenV1 {
        roles: account.apps.iter().map(|team| role_id(*team, TeamRole::App)).collect(),
        policies: account.mark.iter().map(|team| id(number_of(*team, 5))).collect(),
        ..token(number, name, id(0))
    };
    let user = AclUserV1 {
        accessor: token.accessor,
        name: name.into(),
        password_hash: SecretV1("hash".into()),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    put(stage, vec![AclRowV1::Token(Box::new(token)), AclRowV1::User(Box::new(user))]);
}

async fn namespace_of(stage: &TestEndpoint, secret: &str) -> String {
    let reply = body(stage, secret, Op::AclRead(AclRead::Identity)).await;
    let mut identity = reply.try_into().expect("an identity");
    let authority = ParsedPolicyCache::default().compile(&mut identity).expect("valid rules");
    TokenHome::of(&identity, &authority).namespace().to_owned()
}

fn any_account() -> impl Strategy<Value = Account> {
    let apps = prop::sample::subsequence(vec![0, 1, 2], 0..=2);
    (apps, prop::option::of(0..TEAMS.len()))
        .prop_map(|(apps, mark)| Account { apps, mark })
        .prop_filter("a role app or a mark", |it| !it.apps.is_empty() || it.mark.is_some())
}

/// The position of a team, that of an account, and the role that the owner gives to the account.
type OwnerStep = (usize, usize, Option<TeamRole>);

async fn check_steps(edition: TeamEdition, accounts: [Account; 2], steps: Vec<OwnerStep>) {
    let stage = stage();
    create_teams(&stage, edition);
    let names = ["first", "second"];
    let mut homes = Vec::new();
    for ((number, name), account) in (200..).zip(names).zip(&accounts) {
        create_account(&stage, number, name, account);
        homes.push(namespace_of(&stage, name).await);
    }

    for (team, account, role) in steps {
        let namespace = TEAMS[team];
        let user = names[account];
        let change = AclWrite::MemberSet { namespace: namespace.into(), user: user.into(), role };
        let result = ask(&stage, namespace, Op::AclWrite(Box::new(change))).await;

        let needs_administrator = matches!(role, Some(TeamRole::Owner | TeamRole::App));
        assert_eq!(result.is_err(), needs_administrator, "{role:?}: {result:?}");
        assert_eq!(namespace_of(&stage, user).await, homes[account], "{role:?} of {namespace}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_owner_moves_an_account_with_a_role_app_or_a_mark(
        edition in prop::sample::select(&[TeamEdition::First, TeamEdition::Second, TeamEdition::Third][..]),
        accounts in prop::array::uniform2(any_account()),
        steps in prop::collection::vec(
            (0..TEAMS.len(), 0..2_usize, prop::option::of(prop::sample::select(&TeamRole::ALL[..]))),
            1..16,
        ),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(check_steps(edition, accounts, steps));
    }
}
