//! Tests of creating, changing and deleting the objects of access control.

use model::acl::{AclLink, AclPolicyInput, AclRead, AclRoleInput, AclTokenInput};
use model::command::RetryV1;
use model::gossip::members::MemberState;
use model::rpc::{Consistency, Meta, Reply};
use model::{Name, NodeId};

use super::*;
use crate::acl::{OwningDatacenter, WriteContext, owner_of_write};
use crate::endpoint::fake::{address, member};

fn link(name: &str) -> AclLink {
    AclLink { id: "".into(), name: name.into() }
}

fn text(id: AclId) -> Name {
    id.to_string().into()
}

#[tokio::test(start_paused = true)]
async fn tokens_are_created_changed_copied_and_deleted() {
    let stage = stage();
    let input = AclTokenInput {
        description: "mine".into(),
        policies: vec![link("Global-Management"), link("global-management")],
        ttl_ns: 3_600_000_000_000,
        ..AclTokenInput::default()
    };
    let created = one_token(write(&stage, AclWrite::TokenCreate(input)).await);
    assert_eq!(created.policies, [GLOBAL_MANAGEMENT]);
    assert_eq!(created.expires_ms, created.created_ms + 3_600_000);
    assert!(created.create_index > LogIndex::ZERO);
    // The new token works at once.
    let own = Op::AclRead(AclRead::OwnToken { expanded: false });
    let Body::Acl(reply) = body(&stage, &created.secret.0, own).await else { panic!("a token") };
    assert_eq!(one_token(Ok(*reply)), created);

    let accessor = text(created.accessor);
    let change = AclTokenInput { accessor: accessor.clone(), ..AclTokenInput::default() };
    let changed = one_token(write(&stage, AclWrite::TokenUpdate(change)).await);
    assert_eq!((changed.policies.len(), &changed.secret), (0, &created.secret));
    assert_eq!(changed.expires_ms, created.expires_ms);

    let clone = AclWrite::TokenClone { accessor: text(id(102)), description: "copy".into() };
    let copy = one_token(write(&stage, clone).await);
    assert_eq!((&*copy.description, &copy.policies[..]), ("copy", &[GLOBAL_READ_ONLY][..]));
    assert!(copy.accessor != id(102) && &*copy.secret.0 != READER);

    let delete = || AclWrite::TokenDelete { accessor: accessor.clone() };
    assert_eq!(write(&stage, delete()).await, Ok(AclReply::Deleted(true)));
    assert_eq!(write(&stage, delete()).await, Ok(AclReply::Deleted(false)));
}

#[tokio::test(start_paused = true)]
async fn roles_and_policies_are_created_and_renamed() {
    let stage = stage();
    let policy = AclPolicyInput { name: "web".into(), ..AclPolicyInput::default() };
    let created = write(&stage, AclWrite::PolicyCreate(policy.clone())).await;
    let Ok(AclReply::Policies(rows)) = created else { panic!("{created:?}") };
    let role =
        AclRoleInput { name: "ops".into(), policies: vec![link("web")], ..Default::default() };
    let made = write(&stage, AclWrite::RoleCreate(role)).await;
    assert!(matches!(&made, Ok(AclReply::Roles(roles, names))
        if roles[0].policies == [rows[0].id] && &*names.policies[&rows[0].id] == "web"));
    let renamed = AclPolicyInput { id: text(rows[0].id), name: "www".into(), ..policy };
    write(&stage, AclWrite::PolicyUpdate(renamed)).await.expect("renamed");
    let read = Op::AclRead(AclRead::RoleNamed { name: "OPS".into() });
    let Body::Acl(reply) = body(&stage, READER, read).await else { panic!("a role") };
    assert!(matches!(&*reply, AclReply::Roles(_, names)
        if &*names.policies[&rows[0].id] == "www"));
}

#[tokio::test(start_paused = true)]
async fn a_retried_change_has_the_result_of_the_first_attempt() {
    let stage = stage();
    let retry = |seq| Some(RetryV1 { origin: NodeId([6; 16]), seq, oldest_open: 1 });
    let send = async |seq: u64, change: AclWrite| {
        let op = Op::AclWrite(Box::new(change));
        let request = Request { token: MANAGER.into(), retry: retry(seq), ..Request::new(op) };
        match stage.endpoint.ask(request, Caller::Agent, || None).await.expect("written").body {
            Body::Acl(reply) => *reply,
            body => panic!("{body:?}"),
        }
    };
    let create = || AclWrite::TokenCreate(AclTokenInput::default());
    let first = one_token(Ok(send(1, create()).await));
    assert_eq!(one_token(Ok(send(1, create()).await)), first);
    let delete = || AclWrite::TokenDelete { accessor: text(first.accessor) };
    assert_eq!(send(2, delete()).await, AclReply::Deleted(true));
    assert_eq!(send(2, delete()).await, AclReply::Deleted(true));
    assert_eq!(send(3, delete()).await, AclReply::Deleted(false));
}

// Uses real time, because another thread reads the file, and paused time would not wait for it.
#[tokio::test]
async fn the_first_token_is_created_once() {
    let data_dir = tempfile::tempdir().expect("a directory");
    let mut config = fake::config();
    config.acl.enabled = true;
    config.data_dir = Some(data_dir.path().to_owned());
    let stage = TestEndpoint::with(config, FakePeers::silent());
    stage.consensus.lead(Some(1));
    let policies = builtin_policies().map(|policy| AclRowV1::Policy(Box::new(policy)));
    put(&stage, policies.into());
    let bootstrap = async |secret: &str| {
        let write = AclWrite::Bootstrap { secret: SecretV1(secret.into()) };
        match ask(&stage, "", Op::AclWrite(Box::new(write))).await {
            Ok(Reply { body: Body::Acl(reply), .. }) => Ok(one_token(Ok(*reply))),
            Ok(reply) => panic!("{reply:?}"),
            Err(error) => Err(error.to_string()),
        }
    };
    assert!(bootstrap("no uuid").await.is_err());
    let first = bootstrap("").await.expect("created");
    assert_eq!(&*first.description, "Bootstrap Token (Global Management)");
    let index = stage.consensus.state().acl().bootstrap_index();
    let proposed = stage.consensus.proposed();
    let late = format!("Permission denied: ACL bootstrap no longer allowed (reset index: {index})");
    assert_eq!(bootstrap("").await, Err(late.clone()));

    let file = data_dir.path().join("acl-bootstrap-reset");
    std::fs::write(&file, "1\n").expect("written");
    let wrong = format!("Invalid bootstrap reset index (specified 1, reset index: {index})");
    assert_eq!(bootstrap("").await, Err(wrong));
    assert_eq!(stage.consensus.proposed(), proposed, "rejected without a log entry");
    std::fs::write(&file, format!("\u{feff}{index}\n")).expect("written");
    let secret = first.secret.0.clone();
    let taken = "Provided token cannot be used because a token with that secret already exists.";
    assert_eq!(bootstrap(&secret).await, Err(taken.to_owned()));
    assert!(!file.exists(), "the file is valid once");
    // PowerShell's `>` writes this.
    let wide = format!("\u{feff}{index}\r\n");
    let wide: Vec<u8> = wide.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&file, wide).expect("written");
    let second = bootstrap("").await.expect("created again");
    assert_ne!(second.accessor, first.accessor);
    assert_ne!(bootstrap("").await, Err(late), "there is a new reset index");
}

#[tokio::test(start_paused = true)]
async fn the_primary_datacenter_changes_what_it_owns() {
    let here = Ok(OwningDatacenter::Here);
    let there = || Ok(OwningDatacenter::Primary("dc0".into()));
    let error = |text: &str| Err(text.to_owned());
    let replication = || error("Token replication is required for auth methods to function");
    let token = |local| AclWrite::TokenCreate(AclTokenInput { local, ..AclTokenInput::default() });
    let delete = |number| AclWrite::TokenDelete { accessor: text(id(number)) };
    let method = || AclWrite::AuthMethodDelete { name: "m".into() };
    let policy = || AclWrite::PolicyCreate(AclPolicyInput::default());
    for (replicates, write, expected) in [
        (false, policy(), there()),
        (true, policy(), there()),
        (true, AclWrite::RoleDelete { id: "x".into() }, there()),
        (false, token(false), there()),
        (false, token(true), error("Local tokens are disabled")),
        (true, token(false), there()),
        (true, token(true), here.clone()),
        (true, delete(102), there()),
        (true, delete(9), here.clone()),
        (true, delete(77), there()),
        (false, method(), replication()),
        (true, method(), here.clone()),
        (true, AclWrite::Logout, there()),
        (true, AclWrite::Bootstrap { secret: SecretV1::default() }, error("ACL support disabled")),
    ] {
        let stage = stage();
        let local = AclTokenV1 { local: true, ..super::token(9, "local", GLOBAL_READ_ONLY) };
        put(&stage, vec![AclRowV1::Token(Box::new(local))]);
        let mut config = fake::config();
        config.acl.primary_datacenter = "dc0".into();
        config.acl.replicate_tokens = replicates;
        let context = WriteContext {
            config: &config,
            tables: stage.consensus.state().acl(),
            has_copied: true,
            secret: READER,
            now_ms: 1,
            new_id: id(1),
            rng: &rt::Rng::from_seed(1),
        };
        let found = owner_of_write(&write, &context).map_err(|error| error.to_string());
        assert_eq!(found, expected, "{replicates} {write:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_secondary_datacenter_forwards_changes_with_the_clients_token() {
    let peers = FakePeers::new(|_, _| {
        let meta = Meta::new(LogIndex(5), Consistency::Default);
        let body = Body::Acl(Box::new(AclReply::Deleted(true)));
        Box::pin(async move { Ok(Reply { meta, body }) })
    });
    let mut config = fake::config();
    config.acl.enabled = true;
    config.acl.primary_datacenter = "dc2".into();
    let stage = TestEndpoint::with(config, peers);
    stage.gossip.federate(vec![member(2, MemberState::Alive, true, &[("dc", "dc2")])]);
    stage.consensus.lead(Some(1));
    grant(&stage, 9, MANAGER, "acl = \"write\"");
    let delete = AclWrite::PolicyDelete { id: text(id(9)) };
    assert_eq!(write(&stage, delete).await, Ok(AclReply::Deleted(true)));
    let asked = stage.peers.asked.lock().expect("no panic");
    let (at, request) = asked.first().expect("forwarded");
    assert_eq!((*at, &*request.token, &*request.dc), (address(2), MANAGER, "dc2"));
    assert_eq!(stage.consensus.proposed(), 0);
}
