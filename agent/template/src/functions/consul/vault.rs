//! The functions of consul-template that read Vault.

use std::collections::BTreeMap;

use model::row::SecretV1;
use serde_json::Value as Json;

use crate::context::{FailedRead, RenderContext};
use crate::functions::{Function, MANY, function};
use crate::inputs::{DataAnswer, DataRequest};
use crate::value::{Fallible, Map, MapKey, Value};
use crate::vault::{VaultErrorKind, VaultOperation, VaultRequest};

pub(super) static FUNCTIONS: &[Function] = &[
    function("secret", 0..=MANY, |c, a| {
        let operation = if a.len() > 1 { VaultOperation::Write } else { VaultOperation::Read };
        Ok(response(c, operation, a)?.map_or(Value::Nil, secret))
    }),
    function("secrets", 1..=1, |c, a| {
        let found = match a[0].bytes()?.is_empty() {
            true => None,
            false => response(c, VaultOperation::List, a)?,
        };
        let mut names: Vec<&str> =
            found.into_iter().flat_map(|it| texts(&it["data"]["keys"])).collect();
        names.sort_unstable();
        Ok(Value::list(names.into_iter().map(Value::text).collect()))
    }),
    function("pkiCert", 0..=MANY, |c, a| {
        Ok(response(c, VaultOperation::Certificate, a)?.map_or(Value::Nil, certificate))
    }),
];

/// Records the request with these arguments, and returns Vault's response if there is one.
fn response<'a>(
    context: &mut RenderContext<'a>,
    operation: VaultOperation,
    arguments: &[Value],
) -> Fallible<Option<&'a Json>> {
    let arguments: Vec<_> = arguments.iter().map(Value::str).collect::<Fallible<_>>()?;
    let Some((path, pairs)) = arguments.split_first() else { return Ok(None) };
    let path = path.trim().trim_matches('/');
    if path.is_empty() {
        return Err("the path is empty".into());
    }
    // The arguments may contain the empty values that stand for missing data. They must not be written.
    let lacks_data = context.is_unanswered || context.obstacle.is_some();
    if lacks_data && !pairs.is_empty() {
        context.is_secret = true;
        return Ok(None);
    }
    let mut parameters = BTreeMap::new();
    for pair in pairs.iter().filter(|pair| !pair.is_empty()) {
        let (name, value) =
            pair.split_once('=').ok_or("a parameter must have the form name=value")?;
        parameters.insert(name.trim().to_owned(), SecretV1(value.trim().into()));
    }
    let request = VaultRequest { operation, path: path.to_owned(), parameters };
    let Some(DataAnswer::Vault(answer)) = context.read(DataRequest::Vault(request), path)? else {
        return Ok(None);
    };
    if let Some(error) = &answer.error {
        let (line, mut cause) =
            (context.line, format!("{}: {}", context.label(path), error.summary));
        if !error.detail.is_empty() && !arguments.iter().any(|it| context.may_be_secret(it)) {
            cause.extend([": ", &error.detail]);
        }
        if answer.response.is_some() {
            context.outdated.get_or_insert((line, cause));
        } else {
            let is_failure = error.kind == VaultErrorKind::Refused;
            context.obstacle.get_or_insert(FailedRead { line, cause, is_failure });
        }
    }
    context.is_secret |= operation != VaultOperation::List;
    Ok(answer.response.as_deref().filter(|response| !response.is_null()))
}

fn secret(response: &Json) -> Value {
    let text = |json: &Json| Value::text(json.as_str().unwrap_or_default());
    let list = |json: &Json| Value::list(texts(json).map(Value::text).collect());
    let duration = |json: &Json| Value::Int(json["lease_duration"].as_i64().unwrap_or(0));
    let auth = response.get("auth").filter(|auth| auth.is_object()).map(|auth| {
        let fields = vec![
            ("ClientToken", text(&auth["client_token"])),
            ("Accessor", text(&auth["accessor"])),
            ("Policies", list(&auth["policies"])),
            ("Metadata", map(&auth["metadata"], Value::EMPTY)),
            ("LeaseDuration", duration(auth)),
            ("Renewable", Value::Bool(auth["renewable"] == true)),
        ];
        Value::record("SecretAuth", fields)
    });
    let fields = vec![
        ("RequestID", text(&response["request_id"])),
        ("LeaseID", text(&response["lease_id"])),
        ("LeaseDuration", duration(response)),
        ("Renewable", Value::Bool(response["renewable"] == true)),
        ("Data", map(&response["data"], Value::Nil)),
        ("Warnings", list(&response["warnings"])),
        ("Auth", auth.unwrap_or(Value::Nil)),
        ("WrapInfo", Value::Nil),
    ];
    Value::record("Secret", fields)
}

fn certificate(response: &Json) -> Value {
    let data = &response["data"];
    let pem = |text: &str| Value::text(format!("{}\n", text.trim_end()));
    let field = |name: &str| data[name].as_str().map_or(Value::EMPTY, pem);
    let mut chain: Vec<Value> = texts(&data["ca_chain"]).map(pem).collect();
    if chain.is_empty() {
        chain.extend(data["issuing_ca"].as_str().map(pem));
    }
    let mut fields = vec![
        ("Cert", field("certificate")),
        ("Key", field("private_key")),
        ("CA", field("issuing_ca")),
        ("CAChain", Value::list(chain)),
    ];
    fields.push(("Data", Value::record("PemEncoded", fields.clone())));
    Value::record("PemEncoded", fields)
}

fn texts(list: &Json) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Json::as_str)
}

fn map(object: &Json, zero: Value) -> Value {
    let mut map = Map::with_zero(zero);
    map.is_nil = object.is_null();
    for (key, value) in object.as_object().into_iter().flatten() {
        map.insert(MapKey::text(key), convert(value));
    }
    map.into()
}

/// Unlike in `parseJSON`, numbers keep their digits, as they do in Vault's client for Go.
fn convert(json: &Json) -> Value {
    match json {
        Json::Null => Value::Nil,
        Json::Bool(on) => Value::Bool(*on),
        Json::Number(number) => Value::Number(number.to_string().into()),
        Json::String(text) => Value::text(text),
        Json::Array(items) => Value::list(items.iter().map(convert).collect()),
        Json::Object(_) => map(json, Value::Nil),
    }
}
