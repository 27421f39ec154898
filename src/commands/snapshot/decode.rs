//! `snapshot decode`: prints the rows of a snapshot as lines of JSON.

use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, out};
use model::api::json::Json;
use model::api::{catalog, kv, namespace};
use model::row::NameMap;
use model::rpc::{Body, Op};
use model::{DEFAULT_NAMESPACE, LogIndex};
use server::raft::archive::{ArchiveContents, TableLoader};

/// Approximate number of bytes that are written at a time.
const PORTION_BYTES: usize = 1 << 16;

pub(super) fn run(given: &ParsedArgs) -> CommandResult {
    let contents = super::read(&super::source(given)?, TableLoader::default())?;
    let mut lines = Vec::new();
    let mut record = |namespace: &str, kind: &str, fill: &dyn Fn(&mut Json)| {
        let mut json = Json::with_capacity(256);
        json.object(|fields| {
            fields.text("Type", kind);
            if namespace != DEFAULT_NAMESPACE {
                fields.text("Namespace", namespace);
            }
            fill(fields.name("Data"));
        });
        lines.extend(json.into_bytes());
        lines.push(b'\n');
        if lines.len() >= PORTION_BYTES {
            out::json(&lines);
            lines.clear();
        }
    };
    let listed = contents.table(DEFAULT_NAMESPACE, &Op::Namespaces { name: None });
    let Some(Body::Namespaces(rows)) = listed else { return Err("no namespace was found".into()) };
    for row in rows {
        // The row of `default` is not stored until an operator changes it.
        if row.create_index > LogIndex::ZERO {
            record(&row.name, "Namespace", &|json| namespace::namespace(json, &row));
        }
        decode(&contents, &row.name, |kind, fill| record(&row.name, kind, fill));
    }
    out::json(&lines);
    out::written()
}

/// Calls `record` with each row of a namespace that the HTTP API shows, in the API's JSON format.
/// The datacenter's name is empty, because a snapshot does not contain it.
fn decode(
    contents: &ArchiveContents,
    namespace: &str,
    mut record: impl FnMut(&str, &dyn Fn(&mut Json)),
) {
    let meta = NameMap::new();
    let tables = [
        Op::Nodes { meta: meta.clone() },
        Op::AllInstances { meta: meta.clone() },
        Op::HealthState { state: None, meta },
        Op::SessionList,
        Op::KvList { prefix: Default::default() },
    ];
    for table in tables {
        match contents.table(namespace, &table) {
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
