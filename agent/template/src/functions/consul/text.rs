//! The functions of consul-template for strings, formats and the environment.

use std::collections::BTreeMap;

use base64::alphabet::{STANDARD, URL_SAFE};
use hmac::{Hmac, KeyInit as _, Mac as _};
use md5::Md5;
use memchr::memmem;
use model::text::{shortened, strconv};
use regex::Captures;
use sha2::{Digest as _, Sha256};

use crate::context::RenderContext;
use crate::functions::encode::json::{self, JsonStyle};
use crate::functions::encode::{toml, yaml, yaml_reader};
use crate::functions::{Function, FunctionBody, MANY, function, strings};
use crate::output::OutputBuffer;
use crate::time;
use crate::value::{Fallible, Map, MapKey, Value};

pub(super) static FUNCTIONS: &[Function] = &[
    Function {
        name: "executeTemplate",
        arguments: 1..=2,
        implementation: FunctionBody::ExecuteTemplate,
    },
    Function { name: "sockaddr", arguments: 0..=MANY, implementation: FunctionBody::Sockaddr },
    function("env", 1..=1, |c, a| Ok(variable(c, &a[0])?.unwrap_or(Value::EMPTY))),
    function("envOrDefault", 2..=2, |c, a| Ok(variable(c, &a[0])?.unwrap_or_else(|| a[1].clone()))),
    function("mustEnv", 1..=1, |c, a| match variable(c, &a[0])? {
        Some(value) if value.is_true() => Ok(value),
        _ => Err(format!("required environment variable {} is empty", shortened(&a[0].str()?))),
    }),
    function("timestamp", 0..=1, |c, a| {
        Ok(Value::text(match a.first().map(Value::str).transpose()?.as_deref() {
            Some("unix") => c.inputs.now.as_secs().to_string(),
            layout => time::format(c.inputs.now, layout.unwrap_or("2006-01-02T15:04:05Z07:00")),
        }))
    }),
    function("toLower", 1..=1, |_, a| strings::to_lower(&a[0])),
    function("toUpper", 1..=1, |_, a| strings::to_upper(&a[0])),
    function("toTitle", 1..=1, |_, a| Ok(Value::text(title(&a[0].str()?)))),
    function("trim", 2..=2, |_, a| {
        let removed: Vec<char> = a[0].str()?.chars().collect();
        Ok(Value::text(a[1].str()?.trim_matches(removed.as_slice())))
    }),
    function("trimPrefix", 2..=2, |_, a| {
        let text = a[1].bytes()?;
        Ok(Value::Text(text.slice_ref(text.strip_prefix(&a[0].bytes()?[..]).unwrap_or(text))))
    }),
    function("trimSuffix", 2..=2, |_, a| strings::trim_suffix(&a[1], &a[0])),
    function("trimSpace", 1..=1, |_, a| strings::trim_space(&a[0]).map(Value::Text)),
    function("indent", 2..=2, |_, a| indent(a[0].int()?, a[1].bytes()?)),
    function("join", 2..=2, |_, a| strings::join(&a[1], &a[0])),
    function("split", 2..=2, |_, a| split(&a[0], &a[1])),
    function("splitToMap", 3..=3, |_, a| {
        let (separator, mut map) = (a[1].bytes()?, Map::with_zero(Value::EMPTY));
        for entry in split(&a[0], &a[2])?.items()? {
            let entry = entry.bytes()?;
            if let Some(at) = memmem::find(entry, separator) {
                map.insert(
                    MapKey::Text(entry.slice(..at)),
                    Value::Text(entry.slice(at + separator.len()..)),
                );
            }
        }
        Ok(map.into())
    }),
    function("replaceAll", 3..=3, |_, a| strings::replace(&a[2], &a[0], &a[1], MANY)),
    function("regexMatch", 2..=2, |c, a| {
        Ok(Value::Bool(c.regex(&a[0].str()?)?.is_match(&a[1].str()?)))
    }),
    function("regexReplaceAll", 3..=3, |c, a| {
        replace_matches(c, &a[0].str()?, &a[1].str()?, &a[2].str()?)
    }),
    function("parseBool", 1..=1, |_, a| {
        Ok(Value::Bool(!is_empty(&a[0])? && strconv::parse_bool(&a[0].str()?)?))
    }),
    function("parseInt", 1..=1, |_, a| number_or_zero(&a[0]).map(Value::Int)),
    function("parseUint", 1..=1, |_, a| number_or_zero(&a[0]).map(Value::Uint)),
    function("parseFloat", 1..=1, |_, a| number_or_zero(&a[0]).map(Value::Float)),
    function("parseJSON", 1..=1, |_, a| match is_empty(&a[0])? {
        true => Ok(Map::default().into()),
        false => json::parse(a[0].bytes()?),
    }),
    function("parseYAML", 1..=1, |_, a| match is_empty(&a[0])? {
        true => Ok(Map::default().into()),
        false => yaml_reader::parse(a[0].bytes()?),
    }),
    function("toJSON", 1..=1, |_, a| {
        JsonStyle { is_pretty: false, escapes_html: true }.encode(&a[0])
    }),
    function("toJSONPretty", 1..=1, |_, a| {
        JsonStyle { is_pretty: true, escapes_html: true }.encode(&a[0])
    }),
    function("toUnescapedJSON", 1..=1, |_, a| {
        JsonStyle { is_pretty: false, escapes_html: false }.encode(&a[0])
    }),
    function("toUnescapedJSONPretty", 1..=1, |_, a| {
        JsonStyle { is_pretty: true, escapes_html: false }.encode(&a[0])
    }),
    function("toYAML", 1..=1, |_, a| strings::trim_space(&yaml::encode(&a[0])?).map(Value::Text)),
    function("toTOML", 1..=1, |_, a| strings::trim_space(&toml::encode(&a[0])?).map(Value::Text)),
    function("base64Encode", 1..=1, |_, a| strings::base64_encode(&STANDARD, &a[0])),
    function("base64Decode", 1..=1, |_, a| strings::base64_decode(&STANDARD, &a[0])),
    function("base64URLEncode", 1..=1, |_, a| strings::base64_encode(&URL_SAFE, &a[0])),
    function("base64URLDecode", 1..=1, |_, a| strings::base64_decode(&URL_SAFE, &a[0])),
    function("md5sum", 1..=1, |_, a| Ok(hex(&Md5::digest(a[0].bytes()?)))),
    function("sha256Hex", 1..=1, |_, a| Ok(hex(&Sha256::digest(a[0].bytes()?)))),
    function("hmacSHA256Hex", 2..=2, |_, a| Ok(hmac_sha256(a[1].bytes()?, a[0].bytes()?))),
];

fn variable(context: &RenderContext<'_>, name: &Value) -> Fallible<Option<Value>> {
    Ok(context.inputs.host.environment.get(&*name.str()?).map(Value::text))
}

fn is_empty(text: &Value) -> Fallible<bool> {
    Ok(text.bytes()?.is_empty())
}

fn number_or_zero<T: std::str::FromStr + Default>(text: &Value) -> Fallible<T> {
    if is_empty(text)? { Ok(T::default()) } else { strings::parse_number(text) }
}

/// Splits a string without the white space around it.
fn split(separator: &Value, text: &Value) -> Fallible<Value> {
    match strings::trim_space(text)? {
        text if text.is_empty() => Ok(Value::list(Vec::new())),
        text => strings::split(&text, separator.bytes()?),
    }
}

/// Converts the first letter of each word to upper case. Digits, underscores and single dots or
/// apostrophes do not end a word (Unicode Standard Annex 29).
fn title(text: &str) -> String {
    let (mut is_in_word, mut follows_joiner) = (false, false);
    let convert = |c: char| {
        let is_first = c.is_alphabetic() && !is_in_word;
        let is_joiner = matches!(c, '.' | '\'' | ':' | '’' | '·');
        let continues = c.is_numeric() || c == '_' || is_joiner && !follows_joiner;
        (is_in_word, follows_joiner) = (c.is_alphabetic() || is_in_word && continues, is_joiner);
        if is_first { strings::upper(c) } else { c }
    };
    text.chars().map(convert).collect()
}

fn indent(spaces: i64, text: &[u8]) -> Fallible<Value> {
    let spaces = usize::try_from(spaces).map_err(|_| "indent value must be a positive integer")?;
    OutputBuffer::build(|out| {
        text.split_inclusive(|byte| *byte == b'\n').try_for_each(|line| {
            out.repeat(b' ', if line == b"\n" { 0 } else { spaces })?;
            out.push(line)
        })
    })
}

fn replace_matches(
    context: &mut RenderContext<'_>,
    regex: &str,
    replacement: &str,
    text: &str,
) -> Fallible<Value> {
    let replacement = &with_group_numbers(context, regex, replacement)?;
    let regex = context.regex(regex)?;
    OutputBuffer::build(|out| {
        let mut start = 0;
        for groups in regex.captures_iter(text) {
            context.check_time()?;
            let whole = groups.get_match();
            let mut replaced = text[start..whole.start()].to_owned();
            groups.expand(replacement, &mut replaced);
            out.push(replaced)?;
            start = whole.end();
        }
        out.push(&text[start..])
    })
}

/// Replaces the names of groups in a replacement by their numbers, because compiled expressions
/// have only those.
fn with_group_numbers(
    context: &mut RenderContext<'_>,
    regex: &str,
    replacement: &str,
) -> Fallible<String> {
    if !regex.contains("(?") {
        return Ok(replacement.to_owned());
    }
    // Escapes and classes can contain parentheses that begin no group.
    let parts = context.regex(r"\\.|\[(?:\\.|[^\]\\])*\]|\(\?P?<(\w+)>|\(\??")?;
    let groups = parts.captures_iter(regex).filter(|part| part.get(1).is_some() || &part[0] == "(");
    let numbers: BTreeMap<&str, usize> = groups
        .zip(1..)
        .filter_map(|(group, number)| Some((group.get(1)?.as_str(), number)))
        .collect();
    let numbered = |reference: &Captures<'_>| {
        let number = numbers.get(reference[0].trim_matches(['$', '{', '}']));
        number.map_or_else(|| reference[0].to_owned(), |number| format!("${{{number}}}"))
    };
    Ok(context.regex(r"\$(?:\$|\w+|\{\w+\})")?.replace_all(replacement, numbered).into_owned())
}

fn hex(bytes: &[u8]) -> Value {
    Value::text(model::text::hex(bytes))
}

fn hmac_sha256(key: &[u8], message: &[u8]) -> Value {
    let hmac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    hex(&hmac.chain_update(message).finalize().into_bytes())
}
