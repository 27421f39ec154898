//! The functions of consul-template that read keys, services, nodes and files.

use bytes::Bytes;
use model::Name;
use model::catalog::protection::ProtectionDecision;
use model::query::QueryExecution;
use model::row::NameMap;
use model::rpc::{Body, Instance, Op};
use model::text::shortened;

use super::query::{QueryArgument, invalid};
use super::records;
use super::service_query::ServiceQuery;
use crate::context::RenderContext;
use crate::functions::{Function, MANY, function};
use crate::inputs::{DataAnswer, DataRequest};
use crate::value::{Fallible, Value};

pub(super) static FUNCTIONS: &[Function] = &[
    function("key", 1..=1, |c, a| {
        let text = a[0].str()?;
        let value = key(c, &text)?;
        if value.is_none() && !text.is_empty() {
            c.wait(&text, "the key does not exist");
        }
        Ok(Value::Text(value.unwrap_or_default()))
    }),
    function("keyExists", 1..=1, |c, a| Ok(Value::Bool(key(c, &a[0].str()?)?.is_some()))),
    function("keyOrDefault", 2..=2, |c, a| {
        let value = key(c, &a[0].str()?)?.filter(|value| !value.is_empty());
        Ok(Value::Text(value.unwrap_or(a[1].bytes()?.clone())))
    }),
    function("ls", 1..=1, |c, a| once(c, a, "", |c, text| pairs(c, text, is_direct))),
    function("tree", 1..=1, |c, a| once(c, a, "", |c, text| pairs(c, text, is_leaf))),
    function("safeLs", 1..=1, |c, a| once(c, a, "", |c, text| some_pairs(c, text, is_direct))),
    function("safeTree", 1..=1, |c, a| once(c, a, "", |c, text| some_pairs(c, text, is_leaf))),
    function("service", 0..=MANY, |c, a| once(c, a, "|", |c, text| service(c, text, false))),
    function("connect", 0..=MANY, |c, a| once(c, a, "|", |c, text| service(c, text, true))),
    function("query", 1..=1, |c, a| once(c, a, "", prepared_query)),
    function("services", 0..=MANY, |c, a| once(c, a, "", services)),
    function("node", 0..=MANY, |c, a| once(c, a, "", node)),
    function("nodes", 0..=MANY, |c, a| once(c, a, "", nodes)),
    function("datacenters", 0..=1, |c, a| datacenters(c, a.first().is_some_and(Value::is_true))),
    function("file", 1..=1, |c, a| {
        let path = a[0].str()?.trim().to_owned();
        if path.is_empty() {
            return Ok(Value::EMPTY);
        }
        let read = DataRequest::File { path: path.clone(), sandbox: c.options.sandbox.clone() };
        Ok(match c.read(read, &path)? {
            Some(DataAnswer::File(content)) => Value::Text(content.clone()),
            _ => Value::EMPTY,
        })
    }),
];

/// Joins the arguments to one query, and computes its result once in each rendering.
fn once(
    context: &mut RenderContext<'_>,
    arguments: &[Value],
    separator: &str,
    compute: fn(&mut RenderContext<'_>, &str) -> Fallible<Value>,
) -> Fallible<Value> {
    let text = arguments.iter().map(Value::str).collect::<Fallible<Vec<_>>>()?.join(separator);
    context.once(&text, &|context| compute(context, &text))
}

fn key(context: &mut RenderContext<'_>, text: &str) -> Fallible<Option<Bytes>> {
    if text.is_empty() {
        return Ok(None);
    }
    let query = QueryArgument::of_key(text)?;
    let op = Op::KvGet { key: query.key() };
    Ok(match context.rows(query.read(context, op), text)? {
        Some(Body::KvEntry(Some(row))) => Some(row.value.clone()),
        _ => None,
    })
}

fn is_direct(key: &[u8]) -> bool {
    !key.is_empty() && !key.contains(&b'/')
}

fn is_leaf(key: &[u8]) -> bool {
    !key.is_empty() && !key.ends_with(b"/")
}

/// Lists the keys with a prefix. `is_listed` gets each key without the prefix.
fn pairs(
    context: &mut RenderContext<'_>,
    text: &str,
    is_listed: fn(&[u8]) -> bool,
) -> Fallible<Value> {
    let mut pairs = Vec::new();
    if !text.is_empty() {
        let query = QueryArgument::of_key(text)?;
        let op = Op::KvList { prefix: query.key() };
        if let Some(Body::KvEntries(rows)) = context.rows(query.read(context, op), text)? {
            for row in rows {
                let rest = row.key.strip_prefix(query.subject.as_bytes()).unwrap_or(&row.key);
                let key = &rest[rest.iter().take_while(|byte| **byte == b'/').count()..];
                if is_listed(key) {
                    pairs.push(records::key_pair(row, key));
                }
            }
        }
    }
    Ok(Value::list(pairs))
}

/// Like [`pairs`], but the template waits while there are none.
fn some_pairs(
    context: &mut RenderContext<'_>,
    text: &str,
    is_listed: fn(&[u8]) -> bool,
) -> Fallible<Value> {
    let pairs = pairs(context, text, is_listed)?;
    if !pairs.is_true() && !text.is_empty() {
        context.wait(text, "there are no keys");
    }
    Ok(pairs)
}

/// Lists the instances of a service. With `connect`, lists those that accept its mutual TLS.
fn service(context: &mut RenderContext<'_>, text: &str, connect: bool) -> Fallible<Value> {
    if text.is_empty() || text.starts_with('|') {
        return Ok(Value::list(Vec::new()));
    }
    let Some(wanted) = ServiceQuery::resolve(context, text, connect)? else {
        return Ok(Value::list(Vec::new()));
    };
    let query = &wanted.query;
    let statuses = if query.statuses.is_empty() { "passing" } else { query.statuses };
    let statuses: Vec<&str> = statuses.split(',').filter(|status| !status.is_empty()).collect();
    let known = ["any", "passing", "warning", "critical", "maintenance"];
    if let Some(unknown) = statuses.iter().find(|status| !known.contains(status)) {
        return Err(format!(
            "invalid filter {:?}: use one of {}",
            shortened(unknown),
            known.join(", ")
        ));
    }
    let all: &[Instance] = match context.rows(wanted.read(context), text)? {
        Some(Body::Instances(rows)) => rows,
        _ => &[],
    };
    let has_status =
        |row: &Instance| statuses.contains(&"any") || statuses.contains(&records::status(row));
    let protection = match statuses.iter().all(|status| matches!(*status, "passing" | "warning")) {
        true if statuses.contains(&"passing") => {
            ProtectionDecision::decide(all, context.inputs.host.protection_threshold, has_status)
        }
        _ => ProtectionDecision::default(),
    };
    let mut rows: Vec<&Instance> = all
        .iter()
        .filter(|row| wanted.has_tag(row) && protection.admits(row, has_status(row)))
        .collect();
    if query.near.is_empty() {
        rows.sort_by_key(|row| (&row.node.name, &row.service.id));
    }
    Ok(Value::list(rows.into_iter().map(records::health_service).collect()))
}

/// Lists the instances that a prepared query finds, also after a failover.
fn prepared_query(context: &mut RenderContext<'_>, text: &str) -> Fallible<Value> {
    if text.is_empty() {
        return Ok(Value::list(Vec::new()));
    }
    let query = QueryArgument::parse(text, "")?;
    if query.subject.is_empty() {
        return Err(invalid(text));
    }

    let execution = QueryExecution {
        query: query.subject.into(),
        agent: context.inputs.host.node.as_str().into(),
        ..QueryExecution::default()
    };
    let read = query.read(context, Op::PreparedQueryExecute(Box::new(execution)));
    let rows: &[Instance] = match context.rows(read, text)? {
        Some(Body::PreparedQueryOutcome(outcome)) => &outcome.instances,
        _ => &[],
    };
    Ok(Value::list(rows.iter().map(records::health_service).collect()))
}

/// Parses a query that names no subject.
fn without_subject<'a>(text: &'a str, marks: &str) -> Fallible<QueryArgument<'a>> {
    Some(QueryArgument::parse(text, marks)?)
        .filter(|query| query.subject.is_empty())
        .ok_or_else(|| invalid(text))
}

fn services(context: &mut RenderContext<'_>, text: &str) -> Fallible<Value> {
    let read = without_subject(text, "")?.services(context);
    let mut rows: Vec<&(Name, Vec<Name>)> = match context.rows(read, text)? {
        Some(Body::Services(rows)) => rows.iter().collect(),
        _ => Vec::new(),
    };
    rows.sort();
    Ok(Value::list(
        rows.into_iter().map(|(name, tags)| records::catalog_snippet(name, tags)).collect(),
    ))
}

fn datacenter<'a>(context: &RenderContext<'a>, query: &QueryArgument<'a>) -> &'a str {
    if query.dc.is_empty() { &context.inputs.host.datacenter } else { query.dc }
}

fn node(context: &mut RenderContext<'_>, text: &str) -> Fallible<Value> {
    let query = QueryArgument::parse(text, "")?;
    let name = if query.subject.is_empty() { &context.inputs.host.node } else { query.subject };
    let read = query.read(context, Op::NodeServices { node: name.into() });
    Ok(match context.rows(read, text)? {
        Some(Body::Node(found)) => {
            records::catalog_node(found.as_ref(), datacenter(context, &query))
        }
        _ => Value::Nil,
    })
}

fn nodes(context: &mut RenderContext<'_>, text: &str) -> Fallible<Value> {
    let query = without_subject(text, "~")?;
    let mut rows =
        match context.rows(query.read(context, Op::Nodes { meta: NameMap::new() }), text)? {
            Some(Body::Nodes(rows)) => rows.clone(),
            _ => Vec::new(),
        };
    if query.near.is_empty() {
        rows.sort_by(|a, b| a.name.cmp(&b.name));
    }
    let dc = datacenter(context, &query);
    Ok(Value::list(rows.iter().map(|row| records::node(row, dc)).collect()))
}

fn datacenters(context: &mut RenderContext<'_>, only_reachable: bool) -> Fallible<Value> {
    let all: &[Name] =
        match context.rows(context.cluster_read(Op::Datacenters, "", "default"), "")? {
            Some(Body::Names(names)) => names,
            _ => &[],
        };
    let mut names = Vec::new();
    for name in all {
        if only_reachable && **name != *context.inputs.host.datacenter {
            let read = context.cluster_read(Op::Services { meta: NameMap::new() }, name, "default");
            if !matches!(context.ask(read, name)?, Some(DataAnswer::Rows(_))) {
                continue;
            }
        }
        names.push(name);
    }
    names.sort();
    Ok(Value::list(names.into_iter().map(|name| Value::text(&**name)).collect()))
}
