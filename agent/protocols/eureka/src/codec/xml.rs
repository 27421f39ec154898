//! Turns XML into the tree that the same document has in Eureka's JSON.
//!
//! An element with only text is a string. Otherwise it is an object, in which an attribute is
//! `@name` and the text is `$`. Of repeated elements, the last one counts.

use std::borrow::Cow;

use model::api::input::BodyValue;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};

/// Maximum number of nested elements. A registration needs four.
const DEPTH_MAX: usize = 16;
/// Maximum number of attributes of an element.
const ATTRIBUTES_MAX: usize = 16;

#[derive(Default)]
struct OpenElement {
    name: String,
    members: Vec<(Cow<'static, str>, BodyValue<'static>)>,
    text: String,
}

/// Parses a document. `is_from_java` undoes the escapes that Java's client uses in names.
pub(super) fn parse(text: &str, is_from_java: bool) -> Result<BodyValue<'static>, String> {
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    let (mut current, mut parents) = (OpenElement::default(), Vec::new());
    loop {
        match reader.read_event().map_err(|error| error.to_string())? {
            Event::Start(_) if parents.len() == DEPTH_MAX => {
                return Err(format!("more than {DEPTH_MAX} nested elements"));
            }
            Event::Start(tag) => {
                parents.push(std::mem::replace(&mut current, open(&tag, is_from_java)?));
            }
            Event::End(_) => {
                let parent = parents.pop().ok_or("an end tag closes no element")?;
                let member = close(std::mem::replace(&mut current, parent));
                current.members.push(member);
            }
            Event::Text(text) => current.text.push_str(&text.xml10_content()),
            Event::CData(text) => current.text.push_str(&text.xml10_content()),
            Event::GeneralRef(name) => {
                current.text.push_str(&unescaped(&format!("&{};", name.into_inner()))?);
            }
            Event::DocType(_) => return Err("DOCTYPE is not allowed".to_owned()),
            Event::Eof if parents.is_empty() => return Ok(BodyValue::Object(current.members)),
            Event::Eof => return Err("an element is not closed".to_owned()),
            _ => {}
        }
    }
}

fn open(tag: &BytesStart<'_>, is_from_java: bool) -> Result<OpenElement, String> {
    let mut element = OpenElement { name: tag.name().0.to_owned(), ..OpenElement::default() };
    if is_from_java {
        let parts = element.name.split("__").map(|part| part.replace("_-", "$"));
        element.name = parts.collect::<Vec<_>>().join("_");
    }
    for attribute in tag.attributes() {
        if element.members.len() == ATTRIBUTES_MAX {
            return Err(format!("more than {ATTRIBUTES_MAX} attributes"));
        }
        let attribute = attribute.map_err(|error| error.to_string())?;
        let value = BodyValue::Text(unescaped(&attribute.value)?.into());
        element.members.push((format!("@{}", attribute.key.0).into(), value));
    }
    Ok(element)
}

/// Returns the name and the value of an element.
fn close(element: OpenElement) -> (Cow<'static, str>, BodyValue<'static>) {
    let OpenElement { name, mut members, text } = element;
    if members.is_empty() {
        return (name.into(), BodyValue::Text(text.into()));
    }

    if !text.trim().is_empty() {
        members.push(("$".into(), BodyValue::Text(text.into())));
    }
    (name.into(), BodyValue::Object(members))
}

fn unescaped(text: &str) -> Result<String, String> {
    let refusal =
        |_| "only numbers of characters and the predefined entities are allowed".to_owned();
    unescape(text).map(|text| text.into_owned()).map_err(refusal)
}
