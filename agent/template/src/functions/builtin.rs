//! The functions that every template of Go has.

use std::cmp::Ordering;
use std::sync::Arc;

use model::api::json::is_printable;
use model::text::percent;

use super::{Function, FunctionBody, MANY, function};
use crate::output::OutputBuffer;
use crate::print::{print, print_result, printf};
use crate::value::{Fallible, MapKey, Value};

pub(super) static FUNCTIONS: &[Function] = &[
    Function { name: "and", arguments: 1..=MANY, implementation: FunctionBody::FirstThatIs(false) },
    Function { name: "or", arguments: 1..=MANY, implementation: FunctionBody::FirstThatIs(true) },
    function("not", 1..=1, |_, a| Ok(Value::Bool(!a[0].is_true()))),
    function("eq", 2..=MANY, |_, a| {
        for other in &a[1..] {
            if equals(&a[0], other)? {
                return Ok(Value::Bool(true));
            }
        }
        Ok(Value::Bool(false))
    }),
    function("ne", 2..=2, |_, a| Ok(Value::Bool(!equals(&a[0], &a[1])?))),
    function("lt", 2..=2, |_, a| Ok(Value::Bool(order(&a[0], &a[1])?.is_lt()))),
    function("le", 2..=2, |_, a| Ok(Value::Bool(order(&a[0], &a[1])?.is_le()))),
    function("gt", 2..=2, |_, a| Ok(Value::Bool(order(&a[0], &a[1])?.is_gt()))),
    function("ge", 2..=2, |_, a| Ok(Value::Bool(order(&a[0], &a[1])?.is_ge()))),
    function("len", 1..=1, |_, a| length(&a[0]).map(Value::count)),
    function("index", 1..=MANY, |_, a| {
        a[1..].iter().try_fold(a[0].clone(), |all, key| index(&all, key))
    }),
    function("slice", 1..=4, |_, a| slice(&a[0], &a[1..])),
    function("call", 1..=MANY, |_, a| a[0].unexpected("a function")),
    function("print", 0..=MANY, |_, a| OutputBuffer::build(|out| print_all(out, a, print))),
    function("println", 0..=MANY, |_, a| {
        OutputBuffer::build(|out| {
            for (i, value) in a.iter().enumerate() {
                out.push(if i == 0 { "" } else { " " })?;
                print(out, value)?;
            }
            out.push("\n")
        })
    }),
    function("printf", 1..=MANY, |_, a| {
        OutputBuffer::build(|out| printf(out, &a[0].str()?, &a[1..]))
    }),
    function("html", 0..=MANY, |_, a| escape(a, escape_html)),
    function("js", 0..=MANY, |_, a| escape(a, escape_js)),
    function("urlquery", 0..=MANY, |_, a| escape(a, escape_query)),
];

fn equals(a: &Value, b: &Value) -> Fallible<bool> {
    match (a, b) {
        (Value::Nil, other) | (other, Value::Nil) => {
            Ok(matches!(other, Value::Nil) || other.map().is_ok_and(|map| map.is_nil))
        }
        (Value::Bool(a), Value::Bool(b)) => Ok(a == b),
        (Value::Record(a), Value::Record(b)) => Ok(Arc::ptr_eq(a, b)),
        _ => order(a, b).map(Ordering::is_eq),
    }
}

fn order(a: &Value, b: &Value) -> Fallible<Ordering> {
    Ok(match (a, b) {
        (Value::Int(a), Value::Int(b)) => a.cmp(b),
        (Value::Uint(a), Value::Uint(b)) => a.cmp(b),
        (Value::Int(a), Value::Uint(b)) => i128::from(*a).cmp(&i128::from(*b)),
        (Value::Uint(a), Value::Int(b)) => i128::from(*a).cmp(&i128::from(*b)),
        // Go defines "greater" as neither less nor equal, which also holds for NaN.
        (Value::Float(a), Value::Float(b)) => a.partial_cmp(b).unwrap_or(Ordering::Greater),
        (Value::Text(a) | Value::Number(a), Value::Text(b) | Value::Number(b)) => a.cmp(b),
        (Value::Number(_), _) | (_, Value::Number(_)) => order(&a.numeric(), &b.numeric())?,
        _ => {
            let (a, b) = (a.type_name(), b.type_name());
            return Err(format!("incompatible types for comparison: {a} and {b}"));
        }
    })
}

fn length(value: &Value) -> Fallible<usize> {
    match value {
        Value::Text(text) | Value::Number(text) => Ok(text.len()),
        Value::List(list) => Ok(list.items.len()),
        Value::Map(map) => Ok(map.entries().len()),
        other => other.unexpected("a string, a list or a map"),
    }
}

/// Returns a position that is below `end`.
fn position(value: &Value, end: usize) -> Fallible<usize> {
    let number = value.int()?;
    let position = usize::try_from(number).ok().filter(|position| *position < end);
    position.ok_or_else(|| format!("index out of range: {number}"))
}

fn index(all: &Value, key: &Value) -> Fallible<Value> {
    match all {
        Value::Text(text) => Ok(Value::Uint(text[position(key, text.len())?].into())),
        Value::List(list) => Ok(list.items[position(key, list.items.len())?].clone()),
        Value::Map(map) => match (MapKey::of(key)?, map.entries().keys().next()) {
            (MapKey::Int(_), Some(MapKey::Text(_))) => key.unexpected("string"),
            (key, _) => Ok(map.entries().get(&key).unwrap_or(&map.zero).clone()),
        },
        other => other.unexpected("a string, a list or a map"),
    }
}

fn slice(all: &Value, bounds: &[Value]) -> Fallible<Value> {
    let length = length(all)?;
    let mut positions = [0, length, length];
    for (slot, bound) in positions.iter_mut().zip(bounds) {
        *slot = position(bound, length + 1)?;
    }
    let [start, end, _] = positions;
    match all {
        _ if !positions.is_sorted() => {
            Err("invalid slice index: the start is after the end".into())
        }
        Value::Text(text) if bounds.len() < 3 => Ok(Value::Text(text.slice(start..end))),
        other => Ok(Value::list(other.items()?[start..end].to_vec())),
    }
}

/// Prints values, with a space between two of them if neither is a string.
fn print_all(
    out: &mut OutputBuffer,
    values: &[Value],
    print_one: fn(&mut OutputBuffer, &Value) -> Fallible<()>,
) -> Fallible<()> {
    let mut follows_text = true;
    for value in values {
        let is_text = matches!(value, Value::Text(_) | Value::Number(_));
        out.push(if follows_text || is_text { "" } else { " " })?;
        print_one(out, value)?;
        follows_text = is_text;
    }
    Ok(())
}

fn escape(
    values: &[Value],
    escape_text: fn(&mut OutputBuffer, &[u8]) -> Fallible<()>,
) -> Fallible<Value> {
    let mut text = OutputBuffer::default();
    print_all(&mut text, values, print_result)?;
    OutputBuffer::build(|out| escape_text(out, text.as_bytes()))
}

fn escape_html(out: &mut OutputBuffer, text: &[u8]) -> Fallible<()> {
    text.iter().try_for_each(|byte| match byte {
        0 => out.push("\u{fffd}"),
        b'"' => out.push("&#34;"),
        b'\'' => out.push("&#39;"),
        b'&' => out.push("&amp;"),
        b'<' => out.push("&lt;"),
        b'>' => out.push("&gt;"),
        byte => out.push([*byte]),
    })
}

fn escape_js(out: &mut OutputBuffer, text: &[u8]) -> Fallible<()> {
    String::from_utf8_lossy(text).chars().try_for_each(|c| match c {
        '\\' | '\'' | '"' => out.push(format!("\\{c}")),
        c if matches!(c, '<' | '>' | '&' | '=') || c != '\u{7f}' && !is_printable(c) => {
            out.push(format!("\\u{:04X}", u32::from(c)))
        }
        c => out.push_char(c),
    })
}

fn escape_query(out: &mut OutputBuffer, text: &[u8]) -> Fallible<()> {
    percent::escape_query(text).try_for_each(|part| out.push(part))
}
