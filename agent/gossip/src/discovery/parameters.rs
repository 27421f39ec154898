//! Parses the parameters of a provider, such as `provider=aws tag_value="a b"`. The syntax is that
//! of go-discover, the library with which Consul asks clouds.

use std::collections::BTreeMap;

/// Maximum length of an entry with a provider, in bytes. A session token of AWS has a few thousand.
pub(super) const ENTRY_BYTES_MAX: usize = 16 * 1_024;

const NOT_A_PAIR: &str = "each parameter must have the form key=value, and a value that is empty \
    or contains a space or = needs double quotes";

/// The values of an entry by their keys. Both can be secrets.
pub(super) type Parameters = BTreeMap<String, String>;

/// Parses an entry. Errors quote nothing, because a mistake can put a secret in any place.
pub(super) fn parse(entry: &str) -> Result<Parameters, String> {
    if entry.len() > ENTRY_BYTES_MAX {
        return Err(format!("the entry is longer than {ENTRY_BYTES_MAX} bytes"));
    }

    let mut parameters = Parameters::new();
    let mut rest = entry.trim();
    while !rest.is_empty() {
        let key = take_text(&mut rest)?;
        rest = rest.strip_prefix('=').ok_or(NOT_A_PAIR)?.trim_start();
        let value = take_text(&mut rest)?;
        if parameters.insert(key, value).is_some() {
            return Err("a key appears twice".to_owned());
        }
    }
    Ok(parameters)
}

/// Removes a key or a value from the start of `rest`, and the spaces after it.
fn take_text(rest: &mut &str) -> Result<String, &'static str> {
    let (text, length) = if rest.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
        let text = strings.next().and_then(Result::ok);
        (
            text.ok_or("a double quote is not closed, or an escape is invalid")?,
            strings.byte_offset(),
        )
    } else {
        let word = rest.split(|next: char| next == '=' || next.is_whitespace()).next();
        let word = word.filter(|word| !word.is_empty()).ok_or(NOT_A_PAIR)?;
        (word.to_owned(), word.len())
    };

    *rest = rest.get(length..).unwrap_or_default().trim_start();
    Ok(text)
}

/// Returns the name of the provider, even if the rest of the entry is malformed.
pub(super) fn provider(entry: &str) -> &str {
    let name = words(entry).find_map(|word| word.strip_prefix("provider="));
    name.unwrap_or_default().trim_matches('"')
}

/// Splits an entry at the spaces outside of double quotes. The words keep their quotes.
pub(super) fn words(entry: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let ends_word = move |next: char| {
        is_quoted ^= next == '"' && !is_escaped;
        is_escaped = next == '\\' && !is_escaped;
        next.is_whitespace() && !is_quoted
    };
    entry.split(ends_word).filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn keys_and_values_may_have_quotes_and_spaces_around_them() {
        let parsed = parse(" a=1  \"b c\"=\"2 \\\"=\\\\\"\nd = 3/+ e=\"\" ").expect("valid");
        let pairs: Vec<_> = parsed.iter().map(|(key, value)| (&**key, &**value)).collect();
        assert_eq!(pairs, [("a", "1"), ("b c", "2 \"=\\"), ("d", "3/+"), ("e", "")]);
    }

    #[test]
    fn malformed_entries_are_refused_without_quoting_them() {
        for (entry, why) in [
            ("s3cret", "key=value"),
            ("a=1 s3cret=", "key=value"),
            ("a= b=s3cret", "key=value"),
            ("a=1,b=s3cret", "key=value"),
            ("=s3cret", "key=value"),
            ("a=\"s3cret", "not closed"),
            ("a=\"\\s3cret\"", "escape"),
            ("s3cret=1 s3cret=2", "twice"),
            (&"a=s3cret ".repeat(2_000), "longer than"),
        ] {
            let error = parse(entry).expect_err(entry);
            assert!(error.contains(why) && !error.contains("s3cret"), "{error}");
        }
    }

    proptest! {
        /// `discover` joins its arguments with spaces, and parses the result.
        #[test]
        fn quoted_texts_come_back_also_from_the_words(
            wanted in prop::collection::btree_map(any::<String>(), any::<String>(), 0..5),
        ) {
            let quote = |text: &str| serde_json::Value::from(text).to_string();
            let pairs = wanted.iter().map(|(key, value)| format!("{}={}  ", quote(key), quote(value)));
            let entry: String = pairs.collect();

            prop_assert_eq!(parse(&entry), Ok(wanted.clone()));
            prop_assert_eq!(parse(&words(&entry).collect::<Vec<_>>().join(" ")), Ok(wanted));
        }
    }
}
