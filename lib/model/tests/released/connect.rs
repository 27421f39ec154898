//! Examples of messages and log entries for the authority of services, and for intentions.

use model::LogIndex;
use model::command::Command;
use model::connect::{
    CaConfig, ConnectOp, ConnectReply, DefaultIntentionPolicy, Intention, IntentionAction,
    IntentionRead, IntentionWrite, SignedCertificate,
};
use model::row::{
    CaSettingsV1, ConnectRootV1, IntermediateCaV1, SecretV1, ServiceCaV1, ServiceRootV1,
};
use model::rpc::{Body, Op};

fn settings() -> CaSettingsV1 {
    CaSettingsV1 {
        leaf_ttl_ms: 1,
        intermediate_ttl_ms: 2,
        root_ttl_ms: 300,
        key: Some(("ec".into(), 384)),
        signatures_per_second: 50,
    }
}

fn authority() -> ServiceCaV1 {
    let root = ConnectRootV1 {
        id: "i".into(),
        name: "n".into(),
        serial: 1,
        signing_key_id: "s".into(),
        not_before_ms: 2,
        not_after_ms: 300,
        cert_pem: "c".into(),
        key_pem: SecretV1("k".into()),
        key_type: "ec".into(),
        key_bits: 256,
        active: true,
    };
    ServiceCaV1 {
        cluster_id: "id".into(),
        settings: settings(),
        roots: vec![ServiceRootV1 { root, removal_ms: Some(300) }],
        cross_signed: vec!["x".into()],
        intermediate: Some(IntermediateCaV1 {
            root_id: "i".into(),
            cert_pem: "d".into(),
            key_pem: SecretV1("l".into()),
            renewal_ms: 200,
        }),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    }
}

fn intention() -> Intention {
    Intention {
        id: "i".into(),
        source: "s".into(),
        source_peer: "p".into(),
        destination: "d".into(),
        action: IntentionAction::HttpRules,
        permissions: serde_json::json!([1]),
        jwt: serde_json::json!({}),
        description: "t".into(),
        meta: serde_json::json!({"a": "b"}),
        created_at: "c".into(),
        updated_at: "u".into(),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    }
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    use IntentionRead::{All, ByDestinations, BySources, Check, Exact, WithId};
    use IntentionWrite::{Create, Delete, DeleteWithId, Put, Update};
    let read = ConnectOp::Intentions;
    let write = |write| ConnectOp::WriteIntention(Box::new(write));
    let (key_pem, root_pem) = (SecretV1("k".into()), SecretV1("r".into()));
    let config = CaConfig { settings: settings(), key_pem, root_pem };
    let all = [
        ("ca roots", ConnectOp::Roots),
        ("ca settings", ConnectOp::Settings),
        ("ca configure", ConnectOp::Configure { config, rotates: true, is_forced: false }),
        ("ca leaf", ConnectOp::SignLeaf { service: "s".into(), csr: "c".into() }),
        (
            "ca intermediate",
            ConnectOp::SignIntermediate { datacenter: "d".into(), csr: "c".into() },
        ),
        ("intentions", read(All)),
        ("intention with id", read(WithId("i".into()))),
        (
            "intention",
            read(Exact { peer: "p".into(), source: "s".into(), destination: "d".into() }),
        ),
        ("intentions by sources", read(BySources(vec!["s".into()]))),
        ("intentions by destinations", read(ByDestinations(vec!["d".into()]))),
        ("intention check", read(Check { source: "s".into(), destination: "d".into() })),
        ("intention create", write(Create(intention()))),
        ("intention update", write(Update(intention()))),
        ("intention put", write(Put(intention()))),
        ("intention delete with id", write(DeleteWithId("i".into()))),
        ("intention delete", write(Delete { source: "s".into(), destination: "d".into() })),
    ];
    all.map(|(name, op)| (name, Op::from(op))).into()
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let signed = SignedCertificate {
        cert_pem: "c".into(),
        serial: "s".into(),
        uri: "u".into(),
        not_before_ms: 2,
        not_after_ms: 300,
        root_id: "i".into(),
    };
    let (create_index, modify_index) = (LogIndex(3), LogIndex(300));
    let all = [
        ("ca roots", ConnectReply::Roots(authority().public())),
        (
            "ca settings",
            ConnectReply::Settings { settings: settings(), create_index, modify_index },
        ),
        ("ca certificate", ConnectReply::Certificate(signed)),
        (
            "intentions",
            ConnectReply::Intentions([intention()].into(), DefaultIntentionPolicy::Acl(true)),
        ),
        (
            "no intentions",
            ConnectReply::Intentions([].into(), DefaultIntentionPolicy::Setting(false)),
        ),
        ("intention written", ConnectReply::Written("i".into())),
    ];
    all.map(|(name, reply)| (name, Body::from(reply))).into()
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let roots = authority().roots.into_iter().map(|trusted| trusted.root).collect();
    vec![
        ("authority of services", Command::ServiceCaV1(Box::new(authority()))),
        ("renewal of the first root", Command::ConnectCaRenewV1(LogIndex(300), roots)),
    ]
}
