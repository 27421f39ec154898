//! Examples of messages and log entries for namespaces.

use std::sync::Arc;

use model::acl::{AclWrite, TeamRemoval};
use model::command::{AclKeyV1, Command, NamespaceCommandV1, NamespaceSettingsV1};
use model::namespace::{NamespaceDeletion, NamespaceLife, NamespaceState};
use model::row::NamespaceV1;
use model::rpc::{Body, Op};
use model::{AclId, LogIndex};

fn settings() -> NamespaceSettingsV1 {
    NamespaceSettingsV1 {
        name: "dev".into(),
        description: "d".into(),
        meta: super::map(),
        appconfig_bytes_max: Some(300),
        appconfig_file_bytes_max: None,
    }
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    vec![
        ("namespaces", Op::Namespaces { name: Some("dev".into()) }),
        ("namespace write", Op::NamespaceWrite(NamespaceCommandV1::Put(settings()).into())),
        ("namespace lives", Op::NamespaceLives { node: "n1".into(), names: vec!["dev".into()] }),
        (
            "team delete",
            Op::AclWrite(Box::new(AclWrite::TeamDelete(TeamRemoval {
                namespace: "dev".into(),
                tokens: vec![AclId([1; 16])],
                roles: vec![AclId([2; 16])],
                policies: vec![AclId([3; 16])],
                is_for_primary: true,
            }))),
        ),
    ]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let row = NamespaceV1 {
        description: "d".into(),
        meta: super::map(),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
        ..NamespaceV1::new("dev".into())
    };
    let deletion = NamespaceDeletion { wall_ms: 300, created: LogIndex(3) };
    let states = [
        NamespaceState::Present { created: LogIndex(3), modified: LogIndex(300) },
        NamespaceState::Unknown,
        NamespaceState::Deleted(Some(deletion)),
    ];
    let life = |state| NamespaceLife { name: "dev".into(), state, undoable: vec![deletion] };
    vec![
        ("namespaces", Body::Namespaces(vec![Arc::new(row)])),
        ("namespace lives", Body::NamespaceLives(states.map(life).into())),
    ]
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let command = |command| Command::NamespaceV1(Box::new(command));
    vec![
        ("namespace create", command(NamespaceCommandV1::Create(settings()))),
        ("namespace put", command(NamespaceCommandV1::Put(settings()))),
        ("namespace delete", command(NamespaceCommandV1::Delete("dev".into()))),
        (
            "team delete",
            command(NamespaceCommandV1::DeleteTeam(
                "dev".into(),
                vec![AclKeyV1::Role(AclId([2; 16]))],
            )),
        ),
    ]
}
