//! `snapshot decode`: prints the rows of a snapshot as lines of JSON.

use model::api::json::Json;
use model::api::{catalog, kv};
use model::row::NameMap;
use model::rpc::{Body, Op};
use server::raft::archive::Contents;

use super::super::CommandResult;
use crate::cli::console::flags::ParsedArgs;
use crate::cli::console::out;

/// Approximate number of bytes that are written at a time.
const PORTION_BYTES: usize = 1 << 16;

pub(super) fn run(given: &ParsedArgs) -> CommandResult {
    let contents = super::contents(&super::source(given)?)?;
    let mut lines = Vec::new();
    decode(&contents, |kind, fill| {
        let mut json = Json::with_capacity(256);
        json.object(|fields| {
            fields.text("Type", kind);
            fill(fields.name("Data"));
        });
        lines.extend(json.into_bytes());
        lines.push(b'\n');
        if lines.len() >= PORTION_BYTES {
            out::json(&lines);
            lines.clear();
        }
    });
    out::json(&lines);
    out::written()
}

/// Calls `record` with each row that the HTTP API shows, in the API's JSON format. The datacenter's
/// name is empty, because a snapshot does not contain it.
fn decode(contents: &Contents, mut record: impl FnMut(&str, &dyn Fn(&mut Json))) {
    let meta = NameMap::new();
    let tables = [
        Op::Nodes { meta: meta.clone() },
        Op::AllInstances { meta: meta.clone() },
        Op::HealthState { state: None, meta },
        Op::SessionList,
        Op::KvList { prefix: Default::default() },
    ];
    for table in tables {
        match contents.table(&table) {
            Some(Body::Nodes(rows)) => {
                for row in rows {
                    record("Node", &|json| catalog::node(json, &row, ""));
                }
            }
            Some(Body::Instances(rows)) => {
                for row in rows.iter() {
                    record("Service", &|json| catalog::service_node(json, row, ""));
                }
            }
            Some(Body::Checks(rows)) => {
                for row in rows {
                    record("Check", &|json| catalog::check(json, &row));
                }
            }
            Some(Body::Sessions(rows)) => {
                for row in rows {
                    record("Session", &|json| kv::session(json, &row));
                }
            }
            Some(Body::KvEntries(rows)) => {
                for row in rows {
                    record("KVS", &|json| kv::entry(json, &row));
                }
            }
            _ => {}
        }
    }
}
