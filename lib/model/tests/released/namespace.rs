//! Examples of messages and log entries for namespaces.

use std::sync::Arc;

use model::LogIndex;
use model::command::{Command, NamespaceCommandV1, NamespaceSettingsV1};
use model::row::NamespaceV1;
use model::rpc::{Body, Op};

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
    vec![("namespaces", Body::Namespaces(vec![Arc::new(row)]))]
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let command = |command| Command::NamespaceV1(Box::new(command));
    vec![
        ("namespace create", command(NamespaceCommandV1::Create(settings()))),
        ("namespace put", command(NamespaceCommandV1::Put(settings()))),
        ("namespace delete", command(NamespaceCommandV1::Delete("dev".into()))),
    ]
}
