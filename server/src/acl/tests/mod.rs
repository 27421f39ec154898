//! Tests of access control, through the endpoint of a server with a real state machine.

mod appconfig;
mod audit;
mod catalog;
mod clients;
mod config_entries;
mod etcd;
mod filters;
mod grants;
mod home;
mod objects;
mod permissions;
mod ranges;
mod secrets;
mod tokens;
mod users;
mod validation;
mod znodes;

use std::sync::Arc;

use model::acl::{
    ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET, AclReply, AclWrite, GLOBAL_MANAGEMENT, GLOBAL_READ_ONLY,
    builtin_policies,
};
use model::command::{
    AclCommandV1, AclPutModeV1, AclRowV1, Command, KvCommandV1, KvPutV1, Outcome, RegisterV1,
};
use model::row::{AclPolicyV1, AclTokenV1, SecretV1};
use model::rpc::{Body, Op, Request, RpcError, RpcResult};
use model::{AclId, LogIndex};

use super::empty_token;
use crate::config::Config;
use crate::consensus::{Consensus as _, Proposal};
use crate::endpoint::Caller;
use crate::endpoint::fake::{self, FakePeers, TestEndpoint, rows};

/// Secrets of the tokens that [`stage`] creates.
const MANAGER: &str = "manager";
const READER: &str = "reader";
const EXPIRED: &str = "expired";

/// The leader of a datacenter with ACLs. Without a rule, nothing is allowed.
fn stage() -> TestEndpoint {
    stage_with(|_| ())
}

fn stage_with(change: impl FnOnce(&mut Config)) -> TestEndpoint {
    let mut config = fake::config();
    config.acl.enabled = true;
    change(&mut config);
    let stage = TestEndpoint::with(config, FakePeers::silent());
    stage.consensus.lead(Some(1));
    let anonymous =
        AclTokenV1 { secret: SecretV1(ANONYMOUS_SECRET.into()), ..empty_token(ANONYMOUS_ACCESSOR) };
    let policies = builtin_policies().map(|policy| AclRowV1::Policy(Box::new(policy)));
    put(&stage, policies.into());
    put(&stage, vec![AclRowV1::Token(Box::new(anonymous))]);
    let first = AclCommandV1::Bootstrap {
        token: Box::new(token(101, MANAGER, GLOBAL_MANAGEMENT)),
        reset: LogIndex::ZERO,
    };
    apply(&stage, Command::AclV1(first));
    let expired = AclTokenV1 { expires_ms: 1, ..token(103, EXPIRED, GLOBAL_MANAGEMENT) };
    put(
        &stage,
        vec![
            AclRowV1::Token(Box::new(token(102, READER, GLOBAL_READ_ONLY))),
            AclRowV1::Token(Box::new(expired)),
        ],
    );
    stage
}

fn id(number: u8) -> AclId {
    AclId([number; 16])
}

fn token(number: u8, secret: &str, policy: AclId) -> AclTokenV1 {
    AclTokenV1 {
        secret: SecretV1(secret.into()),
        policies: vec![policy],
        created_ms: 1,
        ..empty_token(id(number))
    }
}

fn policy(number: u8, rules: &str) -> AclPolicyV1 {
    AclPolicyV1 {
        id: id(number),
        name: format!("policy-{number}").into(),
        description: "".into(),
        rules: rules.into(),
        datacenters: Vec::new(),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    }
}

/// Creates or changes a token with this secret and a policy with these rules.
fn grant(stage: &TestEndpoint, number: u8, secret: &str, rules: &str) {
    put(
        stage,
        vec![
            AclRowV1::Policy(Box::new(policy(number, rules))),
            AclRowV1::Token(Box::new(token(number, secret, id(number)))),
        ],
    );
}

fn put(stage: &TestEndpoint, rows: Vec<AclRowV1>) {
    apply(stage, Command::AclV1(AclCommandV1::Put(rows, AclPutModeV1::Any)));
}

fn apply(stage: &TestEndpoint, command: Command) -> LogIndex {
    let (index, outcome) = stage.consensus.apply(Proposal {
        namespace: "default".into(),
        retry: None,
        actor: "".into(),
        reason: "".into(),
        command,
    });
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    index
}

/// Registers the node `n<n>` with one instance of a service.
fn register(stage: &TestEndpoint, n: u8, service: &str) {
    let node = format!("n{n}");
    apply(
        stage,
        Command::RegisterV1(RegisterV1 {
            node: rows::node(&node, n),
            skip_node_update: false,
            services: vec![rows::service(&node, service, service)],
            checks: vec![rows::check(&node, "alive", ""), rows::check(&node, "up", service)],
        }),
    );
}

fn set_key(stage: &TestEndpoint, key: &'static str) {
    let set = KvPutV1 { key: key.into(), value: "x".into(), flags: 0 };
    apply(stage, Command::KvV1(KvCommandV1::Set(set)));
}

async fn ask(stage: &TestEndpoint, secret: &str, op: Op) -> RpcResult {
    let request = Request { token: secret.into(), ..Request::new(op) };
    stage.endpoint.ask(request, Caller::Agent, || None).await
}

async fn body(stage: &TestEndpoint, secret: &str, op: Op) -> Body {
    let shown = format!("{op:?}");
    ask(stage, secret, op).await.unwrap_or_else(|error| panic!("{shown}: {error}")).body
}

/// Changes an object with the token [`MANAGER`].
async fn write(stage: &TestEndpoint, write: AclWrite) -> Result<AclReply, RpcError> {
    match ask(stage, MANAGER, Op::AclWrite(Box::new(write))).await?.body {
        Body::Acl(reply) => Ok(*reply),
        body => panic!("{body:?}"),
    }
}

/// Returns the only token of a reply.
fn one_token(reply: Result<AclReply, RpcError>) -> Arc<AclTokenV1> {
    match reply {
        Ok(AclReply::Tokens(mut rows, _)) if rows.len() == 1 => rows.remove(0),
        reply => panic!("{reply:?}"),
    }
}
