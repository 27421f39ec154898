//! The items of a namespace or a branch.

use std::collections::BTreeSet;
use std::slice;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::call::OpenApiCall;
use super::item_type;
use super::location::NamespaceLocation;
use super::working_copy::WorkingCopy;
use crate::document::{ConfigItem, ParsedFile};
use crate::error::{ApolloError, ApolloResult, date};

/// Number of items of a page, unless the request names another.
const PAGE_ITEMS: usize = 50;

/// Says whether the items of a request may exist already.
#[derive(Clone, Copy)]
enum KeyRule {
    MustBeNew,
    MustExist,
    Any,
}

/// Describes an item. Its author and time are those of the last change of any item.
pub(super) fn describe(copy: &WorkingCopy, item: &ConfigItem) -> Value {
    let of_draft = copy.draft.as_ref().map(|draft| (&*draft.author.user, draft.time_ms));
    let info = copy.file.as_ref().map(|view| &view.current.info);
    let of_release = info.map(|info| (&*info.author.user, info.time_ms));
    let (author, time_ms) = of_draft.or(of_release).unwrap_or_default();
    audited(fields(item), author, time_ms)
}

fn fields(item: &ConfigItem) -> Value {
    let (number, comment) = item_type::split(&item.comment);
    json!({"key": item.key, "value": item.value, "type": number, "comment": comment})
}

/// Adds the fields that all objects of the open API have.
pub(super) fn audited(mut object: Value, author: &str, time_ms: u64) -> Value {
    for event in ["Created", "LastModified"] {
        object[format!("dataChange{event}By")] = author.into();
        object[format!("dataChange{event}Time")] = date(time_ms).into();
    }
    object
}

pub(super) async fn page(
    call: &OpenApiCall<'_>,
    location: &NamespaceLocation,
) -> ApolloResult<Value> {
    let number = |name: &str, usual: usize| {
        let invalid = |_| ApolloError::invalid(format!("{name} must be a number from 0"));
        call.query.filled(name).map_or(Ok(usual), |text| text.parse().map_err(invalid))
    };
    let (page, size) = (number("page", 0)?, number("size", PAGE_ITEMS)?);
    let copy = WorkingCopy::load(call, location).await?;
    let items = copy.document.items.iter().skip(page.saturating_mul(size)).take(size);
    let content: Value = items.map(|item| describe(&copy, item)).collect();
    Ok(json!({"page": page, "size": size, "total": copy.document.items.len(), "content": content}))
}

pub(super) async fn get(
    call: &OpenApiCall<'_>,
    location: &NamespaceLocation,
) -> ApolloResult<Value> {
    let key = &*named_key(call)?;
    let copy = WorkingCopy::load(call, location).await?;
    Ok(describe(&copy, copy.document.item(key).ok_or_else(|| missing(key))?))
}

pub(super) async fn create(
    call: &OpenApiCall<'_>,
    location: &NamespaceLocation,
) -> ApolloResult<Value> {
    let saved = set(call, location, slice::from_ref(call.body), KeyRule::MustBeNew).await?;
    let item = saved.first().map(fields).unwrap_or_default();
    Ok(audited(item, call.text("dataChangeCreatedBy"), call.reader.context.clock.wall_ms()))
}

/// Changes one item, or a batch. An item can have the key `batch-update`, so the body decides.
pub(super) async fn update(
    call: &OpenApiCall<'_>,
    location: &NamespaceLocation,
) -> ApolloResult<Value> {
    if call.request.part("key") == "batch-update" && !call.body.is_object() {
        return set(call, location, batch(call)?, KeyRule::MustExist).await.map(|_| Value::Null);
    }

    if named_key(call)? != call.required("key")? {
        return Err(ApolloError::invalid("Key in path and payload is not consistent"));
    }
    let may_create =
        call.query.get("createIfNotExists").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    let rule = if may_create { KeyRule::Any } else { KeyRule::MustExist };
    set(call, location, slice::from_ref(call.body), rule).await.map(|_| Value::Null)
}

pub(super) async fn remove(
    call: &OpenApiCall<'_>,
    location: &NamespaceLocation,
) -> ApolloResult<Value> {
    remove_all(call, location, &[&named_key(call)?]).await
}

/// Creates or deletes a batch. Their paths have no routes of their own, which would hide the items with
/// these keys from other methods.
pub(super) async fn run_batch(
    call: &OpenApiCall<'_>,
    location: &NamespaceLocation,
) -> ApolloResult<Value> {
    match call.request.part("key") {
        "batch-create" => {
            set(call, location, batch(call)?, KeyRule::MustBeNew).await.map(|_| Value::Null)
        }
        "batch-delete" => {
            let keys: ApolloResult<Vec<&str>> = batch(call)?.iter().map(key_of).collect();
            remove_all(call, location, &keys?).await
        }
        _ => Err(super::no_route()),
    }
}

/// Saves all items as one change of the draft, or none.
async fn set(
    call: &OpenApiCall<'_>,
    location: &NamespaceLocation,
    given: &[Value],
    rule: KeyRule,
) -> ApolloResult<Vec<ConfigItem>> {
    let mut copy = WorkingCopy::load(call, location).await?;
    let items = checked_items(given, &copy.document, rule)?;

    copy.document = copy.document.changed(&items, &[])?;
    call.write(vec![copy.save(location)], "").await?;
    Ok(items)
}

/// Deletes all items as one change of the draft, or none.
async fn remove_all(
    call: &OpenApiCall<'_>,
    location: &NamespaceLocation,
    keys: &[&str],
) -> ApolloResult<Value> {
    let mut copy = WorkingCopy::load(call, location).await?;
    let existing = copy.document.by_key();
    if let Some(key) = keys.iter().find(|key| !existing.contains_key(**key)) {
        return Err(missing(key));
    }

    copy.document = copy.document.changed(&[], keys)?;
    call.write(vec![copy.save(location)], "").await.map(|_| Value::Null)
}

/// Reads the items of a request, and compares their keys with those of the document. Of several
/// changes of one item, the last one counts.
fn checked_items(
    given: &[Value],
    document: &ParsedFile,
    rule: KeyRule,
) -> ApolloResult<Vec<ConfigItem>> {
    let existing = document.by_key();
    let mut seen = BTreeSet::new();
    let mut items = Vec::new();
    for fields in given.iter().rev() {
        let key = key_of(&fields["key"])?;
        let old = existing.get(key).copied();
        let is_last = seen.insert(key);
        match rule {
            KeyRule::MustBeNew if old.is_some() || !is_last => {
                return Err(ApolloError::invalid(format!("item already exists for itemKey:{key}")));
            }
            KeyRule::MustExist if old.is_none() => return Err(missing(key)),
            _ if is_last => items.push(item_of(key, fields, old)?),
            _ => {}
        }
    }

    items.reverse();
    Ok(items)
}

/// Reads an item. It keeps its comment and its type if the request has none.
fn item_of(key: &str, fields: &Value, old: Option<&ConfigItem>) -> ApolloResult<ConfigItem> {
    let value = match &fields["value"] {
        Value::String(text) => text.clone(),
        scalar @ (Value::Number(_) | Value::Bool(_)) => scalar.to_string(),
        _ => return Err(ApolloError::invalid("value must be a text")),
    };
    let (old_type, old_comment) = item_type::split(old.map_or("", |old| &old.comment));
    let number = match &fields["type"] {
        Value::Null => Some(old_type),
        given => (0..item_type::MARKS.len()).find(|number| given == number),
    };
    let number = number.ok_or_else(|| ApolloError::invalid("type must be a number from 0 to 3"))?;
    let comment = item_type::join(number, fields["comment"].as_str().unwrap_or(old_comment));
    Ok(ConfigItem { key: key.to_owned(), value, comment })
}

fn batch<'a>(call: &OpenApiCall<'a>) -> ApolloResult<&'a [Value]> {
    let list = call.body.as_array().filter(|list| !list.is_empty());
    list.map(Vec::as_slice)
        .ok_or_else(|| ApolloError::invalid("a batch must be a list, and not empty"))
}

fn key_of(value: &Value) -> ApolloResult<&str> {
    let key = value.as_str().filter(|key| !key.is_empty());
    key.ok_or_else(|| ApolloError::invalid("key must be a text and not be empty"))
}

fn missing(key: &str) -> ApolloError {
    ApolloError::not_found(format!("item not found for itemKey:{key}"))
}

/// Returns the key in the path. Clients encode keys with slashes, in Base64 of either alphabet.
fn named_key(call: &OpenApiCall<'_>) -> ApolloResult<String> {
    let key = match call.request.part("encoded") {
        "" => return Ok(call.request.part("key").to_owned()),
        key => key.trim_end_matches('=').replace('+', "-").replace('/', "_"),
    };
    let text = BASE64_URL_SAFE_NO_PAD.decode(key).ok().and_then(|key| String::from_utf8(key).ok());
    text.ok_or_else(|| ApolloError::invalid("the key is not a text in Base64"))
}
