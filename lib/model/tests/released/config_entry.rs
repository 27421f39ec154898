//! Examples of messages and log entries for config entries.

use std::sync::Arc;

use model::LogIndex;
use model::command::{Command, ConfigEntryCommandV1, ConfigEntryKeyV1};
use model::config_entry::{ConfigEntryRead, ConfigEntryWrite};
use model::row::{ConfigEntryV1, SecretV1};
use model::rpc::{Body, Op};

fn entry() -> ConfigEntryV1 {
    ConfigEntryV1 {
        kind: "mesh".into(),
        name: "mesh".into(),
        json: SecretV1("{\"Kind\":\"mesh\"}".into()),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    }
}

fn key() -> ConfigEntryKeyV1 {
    ConfigEntryKeyV1 { kind: "mesh".into(), name: "mesh".into() }
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let (kind, name) = ("mesh".into(), "mesh".into());
    let put = ConfigEntryWrite::Put { json: SecretV1("{}".into()), cas: Some(LogIndex(7)) };
    let delete = ConfigEntryWrite::Delete { kind: "mesh".into(), name: "mesh".into(), cas: None };
    vec![
        ("config entry", Op::ConfigEntryRead(ConfigEntryRead::One { kind, name })),
        ("config entries of a kind", Op::ConfigEntryRead(ConfigEntryRead::Kind("mesh".into()))),
        ("config entries", Op::ConfigEntryRead(ConfigEntryRead::All)),
        ("config entries of a chain", Op::ConfigEntryRead(ConfigEntryRead::Chain("web".into()))),
        ("config entry put", Op::ConfigEntryWrite(put.into())),
        ("config entry delete", Op::ConfigEntryWrite(delete.into())),
    ]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    vec![("config entries", Body::ConfigEntries(vec![Arc::new(entry())]))]
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let put = ConfigEntryCommandV1::Put(entry().into(), Some(LogIndex(7)));
    let copy = ConfigEntryCommandV1::Copy { deleted: vec![key()], stored: vec![entry()] };
    vec![
        ("config entry put", Command::ConfigEntryV1(put)),
        (
            "config entry delete",
            Command::ConfigEntryV1(ConfigEntryCommandV1::Delete(key(), Some(LogIndex(7)))),
        ),
        ("config entry copy", Command::ConfigEntryV1(copy)),
    ]
}
