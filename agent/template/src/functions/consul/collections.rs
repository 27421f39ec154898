//! The functions of consul-template for lists and maps, and its storage `scratch`.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use model::catalog::protection::is_maintenance_check;
use model::row::Status;

use crate::context::RenderContext;
use crate::functions::{Function, function, limited_list, strings};
use crate::value::{DEPTH_MAX, Fallible, Map, MapKey, ScratchMap, Value};

pub(super) static FUNCTIONS: &[Function] = &[
    function("scratch", 0..=0, |_, _| Ok(Value::Scratch)),
    function("in", 2..=2, |_, a| Ok(Value::Bool(contains(&a[0], &a[1])))),
    function("contains", 2..=2, |_, a| Ok(Value::Bool(contains(&a[1], &a[0])))),
    function("containsAny", 2..=2, |c, a| Ok(Value::Bool(has_item(c, a, true)?))),
    function("containsNone", 2..=2, |c, a| Ok(Value::Bool(!has_item(c, a, true)?))),
    function("containsNotAll", 2..=2, |c, a| Ok(Value::Bool(has_item(c, a, false)?))),
    function("containsAll", 2..=2, |c, a| Ok(Value::Bool(!has_item(c, a, false)?))),
    function("loop", 1..=2, |_, a| {
        let number = |value: &Value| match value {
            Value::Text(text) if text.is_empty() => Ok(0),
            Value::Text(_) => strings::parse_number(value),
            other => other.int(),
        };
        let start = if a.len() == 2 { number(&a[0])? } else { 0 };
        limited_list(&mut (start..number(&a[a.len() - 1])?).map(Value::Int))
    }),
    function("byTag", 1..=1, |_, a| {
        group(&a[0], &|item| item.field("Tags")?.items()?.iter().map(MapKey::of).collect())
    }),
    function("byPort", 1..=1, |_, a| {
        group(&a[0], &|item| Ok(vec![MapKey::of(item.field("Port")?)?]))
    }),
    function("byMeta", 2..=2, |_, a| {
        let names = a[0].str()?;
        group(&a[1], &|item| {
            let meta = item.field("ServiceMeta")?.map()?;
            let parts: Fallible<Vec<String>> =
                names.split(',').map(|name| group_part(meta, name)).collect();
            Ok(vec![MapKey::text(parts?.join("_"))])
        })
    }),
    function("byKey", 1..=1, |_, a| by_key(a[0].items()?)),
    function("explode", 1..=1, |_, a| {
        let mut map = Map::default();
        for pair in a[0].items()? {
            explode(&mut map, pair.field("Key")?, pair.field("Value")?)?;
        }
        Ok(map.into())
    }),
    function("explodeMap", 1..=1, |_, a| {
        let mut map = Map::default();
        for (key, value) in map_or_empty(&a[0])?.entries() {
            explode(&mut map, &key.value(), value)?;
        }
        Ok(map.into())
    }),
    function("mergeMap", 2..=2, |_, a| merge(&a[0], &a[1], false)),
    function("mergeMapWithOverride", 2..=2, |_, a| merge(&a[0], &a[1], true)),
];

pub(in crate::functions) static LIST_METHODS: &[Function] = &[
    function("Contains", 1..=1, |_, a| Ok(Value::Bool(contains(&a[0], &a[1])))),
    function("AggregatedStatus", 0..=0, |_, a| aggregated_status(a[0].items()?)),
];

pub(in crate::functions) static SCRATCH_METHODS: &[Function] = &[
    function("Key", 1..=1, |c, a| Ok(Value::Bool(stored(c, &a[1])?.is_some()))),
    function("Get", 1..=1, |c, a| get(c, &a[1])),
    function("MapValues", 1..=1, |c, a| {
        let map = stored(c, &a[1])?.and_then(|value| value.map().ok());
        Ok(Value::list(map.into_iter().flat_map(|map| map.entries().values().cloned()).collect()))
    }),
    function("Set", 2..=2, |c, a| store(c, &a[1..], true)),
    function("SetX", 2..=2, |c, a| store(c, &a[1..], false)),
    function("MapSet", 3..=3, |c, a| store(c, &a[1..], true)),
    function("MapSetX", 3..=3, |c, a| store(c, &a[1..], false)),
];

/// Returns the worst status of checks, or `maintenance`.
fn aggregated_status(checks: &[Value]) -> Fallible<Value> {
    let mut worst = Status::Passing;
    for check in checks {
        let status = Status::parse(&check.field("Status")?.str()?).unwrap_or(Status::Critical);
        if status != Status::Passing && is_maintenance_check(&check.field("CheckID")?.str()?) {
            return Ok(Value::text("maintenance"));
        }
        worst = worst.max(status);
    }
    Ok(Value::text(worst.as_str()))
}

fn get(context: &mut RenderContext<'_>, key: &Value) -> Fallible<Value> {
    let found = stored(context, key)?;
    if !matches!(found, Some(Value::Map(_))) {
        return Ok(found.cloned().unwrap_or(Value::Nil));
    }
    let new = |key: &MapKey| Arc::new(ScratchMap { key: key.clone(), replaced: OnceLock::new() });
    let map = context.scratch_maps.entry(MapKey::of(key)?).or_insert_with_key(new);
    Ok(Value::ScratchMap(Arc::clone(map)))
}

fn stored<'a>(context: &'a RenderContext<'_>, key: &Value) -> Fallible<Option<&'a Value>> {
    Ok(context.scratch.entries().get(&MapKey::Text(key.bytes()?.clone())))
}

/// Stores the last argument in `scratch`, under the one or two keys before it.
fn store(context: &mut RenderContext<'_>, arguments: &[Value], replaces: bool) -> Fallible<Value> {
    let Some((value, keys)) = arguments.split_last() else { return Ok(Value::EMPTY) };
    let keys: Vec<&[u8]> = keys.iter().map(|key| Ok(&key.bytes()?[..])).collect::<Fallible<_>>()?;
    if let ([key], true) = (keys.as_slice(), replaces)
        && let Some(map) = context.scratch_maps.remove(&MapKey::text(key))
        && let Some(last) = context.scratch.entries().get(&map.key)
    {
        map.replaced.get_or_init(|| last.clone());
    }
    insert_at(&mut context.scratch, &keys, value, replaces)?;
    context.scratch.check_extent().map(|()| Value::EMPTY)
}

/// Inserts a value into nested maps, and creates those that are missing.
fn insert_at(map: &mut Map, keys: &[&[u8]], value: &Value, replaces: bool) -> Fallible<()> {
    match keys {
        [] => {}
        [key] if !replaces && map.entries().contains_key(&MapKey::text(key)) => {}
        [key] => map.insert(MapKey::text(key), value.clone()),
        [key, rest @ ..] => {
            map.change_inner(MapKey::text(key), &|inner| insert_at(inner, rest, value, replaces))?
        }
    }
    Ok(())
}

/// Inserts a value under a key whose slashes separate the levels. A key that ends with a slash
/// only creates the maps.
fn explode(map: &mut Map, key: &Value, value: &Value) -> Fallible<()> {
    let keys: Vec<&[u8]> = key.bytes()?.split(|byte| *byte == b'/').collect();
    match keys.split_last() {
        _ if keys.len() > DEPTH_MAX => Err(format!("a key may have at most {DEPTH_MAX} levels")),
        Some(([], folders)) => insert_at(map, folders, &Map::default().into(), false),
        _ => insert_at(map, &keys, value, true),
    }
}

/// Whether a list has an item, or a string has a part. Only numbers and strings can be found.
fn contains(all: &Value, wanted: &Value) -> bool {
    let is_wanted = |item: &Value| match (item, wanted) {
        (Value::Int(a), Value::Int(b)) => a == b,
        (Value::Float(a), Value::Float(b)) => a == b,
        (Value::Text(a) | Value::Number(a), Value::Text(b) | Value::Number(b)) => a == b,
        (Value::Number(_), Value::Int(_)) | (Value::Int(_), Value::Number(_)) => {
            item.int() == wanted.int()
        }
        _ => false,
    };
    match (all, wanted) {
        (Value::List(list), _) => list.items.iter().any(is_wanted),
        (Value::Text(text), Value::Text(part)) => strings::contains(text, part),
        _ => false,
    }
}

/// Whether the first list has an item that the second one contains, or else one that it lacks.
fn has_item(context: &RenderContext<'_>, lists: &[Value], is_contained: bool) -> Fallible<bool> {
    for item in lists[0].items()? {
        context.check_time()?;
        if contains(&lists[1], item) == is_contained {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Puts each item of a list into the groups that `keys_of` names.
fn group(list: &Value, keys_of: &dyn Fn(&Value) -> Fallible<Vec<MapKey>>) -> Fallible<Value> {
    let mut groups: BTreeMap<MapKey, Vec<Value>> = BTreeMap::new();
    for item in list.items()? {
        for key in keys_of(item)? {
            groups.entry(key).or_default().push(item.clone());
        }
    }
    let mut map = Map::with_zero(Value::list(Vec::new()));
    for (key, items) in groups {
        map.insert(key, Value::list(items));
    }
    Ok(map.into())
}

/// Returns the part of a group's name for one name of metadata, which may end with `|int`.
fn group_part(meta: &Map, name: &str) -> Fallible<String> {
    let number_name = name.strip_suffix("|int");
    let value = meta.entries().get(&MapKey::text(number_name.unwrap_or(name)));
    let part = match (value.filter(|value| value.is_true()), number_name) {
        (Some(value), Some(_)) => format!("{:05}", strings::parse_number::<i64>(value)?),
        (None, Some(_)) => "00000".to_owned(),
        (Some(value), None) => value.str()?.into_owned(),
        (None, None) => format!("_no_{name}_"),
    };
    Ok(part.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_"))
}

/// Groups pairs by the first level of their keys, which the pairs lose.
fn by_key(pairs: &[Value]) -> Fallible<Value> {
    let mut map = Map::with_zero(Map::default().into());
    for pair in pairs {
        let key = pair.field("Key")?.str()?;
        if let Value::Record(record) = pair
            && let Some((top, rest)) = key.split_once('/').filter(|(_, rest)| !rest.is_empty())
        {
            let fields = record.fields().map(|(name, value)| {
                (name, if name == "Key" { Value::text(rest) } else { value.clone() })
            });
            let pair = Value::record(record.type_name, fields.collect());
            insert_at(&mut map, &[top.as_bytes(), rest.as_bytes()], &pair, true)?;
        }
    }
    Ok(map.into())
}

fn map_or_empty(value: &Value) -> Fallible<Map> {
    match value {
        Value::Nil => Ok(Map::default()),
        other => other.map().cloned(),
    }
}

/// Adds the entries of `second` to `first`, also in nested maps. Unless `overrides` is set, only
/// empty values of `first` are replaced.
fn merge(first: &Value, second: &Value, overrides: bool) -> Fallible<Value> {
    let mut merged = map_or_empty(first)?;
    for (key, new) in map_or_empty(second)?.entries() {
        let value = match (merged.entries().get(key), new) {
            (Some(old @ Value::Map(_)), Value::Map(_)) => merge(old, new, overrides)?,
            (Some(old), _) if old.is_true() && !overrides => continue,
            _ => new.clone(),
        };
        merged.insert(key.clone(), value);
    }
    Ok(merged.into())
}
