//! Describes syntax errors in JSON in the wording of Go's decoder, because people and programs
//! search for these texts.

/// Returns the first error in a text that serde refuses, or `None` if Go would accept the text.
pub(super) fn error(body: &[u8]) -> Option<String> {
    let mut scanner = JsonScanner { rest: body };
    scanner.value().err().map(|JsonSyntaxError { byte, place }| match byte {
        Some(byte) => format!("invalid character {} {place}", quote(byte)),
        None => "unexpected EOF".to_owned(),
    })
}

/// Formats a byte as Go does in errors: in quotes, as the character whose code point is this
/// number.
fn quote(byte: u8) -> String {
    match byte {
        b'\'' => r"'\''".to_owned(),
        b'"' => "'\"'".to_owned(),
        byte => {
            let quoted = crate::text::duration::quote(&char::from(byte).to_string());
            format!("'{}'", &quoted[1..quoted.len() - 1])
        }
    }
}

/// A syntax error: the unexpected byte and its position in the grammar. `byte` is `None` if the
/// text ended too early.
struct JsonSyntaxError {
    byte: Option<u8>,
    place: String,
}

/// Scans one value. Its depth is limited by [`DEPTH_MAX`].
struct JsonScanner<'a> {
    rest: &'a [u8],
}

/// A list or an object whose end has not been reached yet.
enum OpenContainer {
    List,
    Object,
}

/// Maximum depth that is scanned. This is enough, because serde refuses text at a depth of 128.
const DEPTH_MAX: usize = 256;

impl JsonScanner<'_> {
    fn value(&mut self) -> Result<(), JsonSyntaxError> {
        let mut open: Vec<OpenContainer> = Vec::new();
        loop {
            // Scan the beginning of a value.
            match self.next_black() {
                Some(b'[') if open.len() < DEPTH_MAX => {
                    if self.peek_black() == Some(b']') {
                        self.next_black();
                    } else {
                        open.push(OpenContainer::List);
                        continue;
                    }
                }
                Some(b'{') if open.len() < DEPTH_MAX => {
                    if self.peek_black() == Some(b'}') {
                        self.next_black();
                    } else {
                        self.key()?;
                        open.push(OpenContainer::Object);
                        continue;
                    }
                }
                Some(b'[' | b'{') => return Ok(()),
                Some(b'"') => self.string()?,
                Some(b't') => self.literal("true")?,
                Some(b'f') => self.literal("false")?,
                Some(b'n') => self.literal("null")?,
                Some(digit @ (b'-' | b'0'..=b'9')) => self.number(digit)?,
                byte => return wrong(byte, "looking for beginning of value"),
            }
            // A value has ended. The enclosing list or object decides what may follow.
            loop {
                match open.last() {
                    None => return Ok(()),
                    Some(OpenContainer::List) => match self.next_black() {
                        Some(b',') => break,
                        Some(b']') => {}
                        byte => return wrong(byte, "after array element"),
                    },
                    Some(OpenContainer::Object) => match self.next_black() {
                        Some(b',') => {
                            self.key()?;
                            break;
                        }
                        Some(b'}') => {}
                        byte => return wrong(byte, "after object key:value pair"),
                    },
                }
                open.pop();
            }
        }
    }

    /// Scans a key of an object and the colon after it.
    fn key(&mut self) -> Result<(), JsonSyntaxError> {
        match self.next_black() {
            Some(b'"') => self.string()?,
            byte => return wrong(byte, "looking for beginning of object key string"),
        }
        match self.next_black() {
            Some(b':') => Ok(()),
            byte => wrong(byte, "after object key"),
        }
    }

    fn string(&mut self) -> Result<(), JsonSyntaxError> {
        loop {
            match self.next() {
                Some(b'"') => return Ok(()),
                Some(b'\\') => match self.next() {
                    Some(b'b' | b'f' | b'n' | b'r' | b't' | b'\\' | b'/' | b'"') => {}
                    Some(b'u') => {
                        for _ in 0..4 {
                            match self.next() {
                                Some(byte) if byte.is_ascii_hexdigit() => {}
                                byte => {
                                    return wrong(byte, "in \\u hexadecimal character escape");
                                }
                            }
                        }
                    }
                    byte => return wrong(byte, "in string escape code"),
                },
                Some(byte) if byte >= 0x20 => {}
                byte => return wrong(byte, "in string literal"),
            }
        }
    }

    fn literal(&mut self, word: &str) -> Result<(), JsonSyntaxError> {
        for expected in word.bytes().skip(1) {
            match self.next() {
                Some(byte) if byte == expected => {}
                byte => {
                    let expected = char::from(expected);
                    return wrong(byte, &format!("in literal {word} (expecting '{expected}')"));
                }
            }
        }
        Ok(())
    }

    fn number(&mut self, first: u8) -> Result<(), JsonSyntaxError> {
        let mut digit = first;
        if first == b'-' {
            digit = match self.next() {
                Some(digit @ b'0'..=b'9') => digit,
                byte => return wrong(byte, "in numeric literal"),
            };
        }
        if digit != b'0' {
            self.digits();
        }
        if self.rest.first() == Some(&b'.') {
            self.next();
            self.first_digit("after decimal point in numeric literal")?;
        }
        if let Some(b'e' | b'E') = self.rest.first() {
            self.next();
            if let Some(b'+' | b'-') = self.rest.first() {
                self.next();
            }
            self.first_digit("in exponent of numeric literal")?;
        }
        Ok(())
    }

    fn first_digit(&mut self, place: &str) -> Result<(), JsonSyntaxError> {
        match self.next() {
            Some(b'0'..=b'9') => {
                self.digits();
                Ok(())
            }
            byte => wrong(byte, place),
        }
    }

    fn digits(&mut self) {
        while let Some(b'0'..=b'9') = self.rest.first() {
            self.next();
        }
    }

    fn next(&mut self) -> Option<u8> {
        let (first, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(*first)
    }

    fn peek_black(&mut self) -> Option<u8> {
        while let Some(b' ' | b'\t' | b'\r' | b'\n') = self.rest.first() {
            self.next();
        }
        self.rest.first().copied()
    }

    fn next_black(&mut self) -> Option<u8> {
        self.peek_black()?;
        self.next()
    }
}

fn wrong<T>(byte: Option<u8>, place: &str) -> Result<T, JsonSyntaxError> {
    Err(JsonSyntaxError { byte, place: place.to_owned() })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn errors_are_those_of_go() {
        for (body, text) in [
            ("nonsense", "invalid character 'o' in literal null (expecting 'u')"),
            ("trie", "invalid character 'i' in literal true (expecting 'u')"),
            ("xyz", "invalid character 'x' looking for beginning of value"),
            ("[1 2]", "invalid character '2' after array element"),
            ("[1,]", "invalid character ']' looking for beginning of value"),
            ("{,}", "invalid character ',' looking for beginning of object key string"),
            ("{a:1}", "invalid character 'a' looking for beginning of object key string"),
            (r#"{"a" 1}"#, "invalid character '1' after object key"),
            (r#"{"a":1 "b":2}"#, "invalid character '\"' after object key:value pair"),
            (r#"{"a":1,}"#, "invalid character '}' looking for beginning of object key string"),
            ("[01]", "invalid character '1' after array element"),
            ("[-a]", "invalid character 'a' in numeric literal"),
            ("[1.a]", "invalid character 'a' after decimal point in numeric literal"),
            ("[1ea]", "invalid character 'a' in exponent of numeric literal"),
            ("\"\n\"", "invalid character '\\n' in string literal"),
            (r#""\x""#, "invalid character 'x' in string escape code"),
            (r#""\u12g4""#, "invalid character 'g' in \\u hexadecimal character escape"),
            ("['a']", "invalid character '\\'' looking for beginning of value"),
            ("[\u{e9}]", "invalid character '\u{c3}' looking for beginning of value"),
            ("[1", "unexpected EOF"),
            ("{\"a\":", "unexpected EOF"),
        ] {
            assert_eq!(error(body.as_bytes()).as_deref(), Some(text), "{body}");
        }
        for body in ["1", " [ ] x", "{} {", r#"{"a":[{"b":null}],"c":-0.5e+7}"#] {
            assert_eq!(error(body.as_bytes()), None, "{body}");
        }
    }

    proptest! {
        #[test]
        fn errors_are_reported_exactly_where_serde_fails(
            body in "[\\[\\]{},: \"\\\\a-z0-9eE.+-]{0,40}",
        ) {
            let mut decoder = serde_json::Deserializer::from_str(&body);
            let read: Result<serde_json::Value, _> =
                serde::Deserialize::deserialize(&mut decoder);
            match read {
                Ok(_) => prop_assert_eq!(error(body.as_bytes()), None),
                // Go accepts some text that serde refuses: unpaired surrogates, numbers beyond f64,
                // and a 0 followed by other characters.
                Err(why) if ["surrogate", "hex escape", "out of range", "invalid number"]
                    .iter()
                    .any(|word| why.to_string().contains(word)) => {}
                Err(_) => prop_assert!(error(body.as_bytes()).is_some(), "{}", body),
            }
        }
    }
}
