//! Parses numbers, booleans and escapes like Go's package `strconv`. The errors have the wording of that
//! package.

use std::str::Chars;

use crate::text::duration::quote;

/// An escape sequence in a literal of Go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GoEscape {
    /// The character with the number that the sequence stands for.
    pub character: char,
    /// Whether a string gets that number as one byte, as for `\xff` and `\377`.
    is_byte: bool,
}

impl GoEscape {
    /// Reads what follows a backslash, in a literal between two `mark`s.
    pub fn read(rest: &mut Chars<'_>, mark: char) -> Option<Self> {
        let all = rest.as_str();
        let letter = rest.next()?;
        let (digits, radix) = match letter {
            'x' => (1..3, 16),
            'u' => (1..5, 16),
            'U' => (1..9, 16),
            '0'..='7' => (0..3, 8),
            _ if letter == mark || letter == '\\' => {
                return Some(Self { character: letter, is_byte: false });
            }
            _ => {
                let character = char::from(7 + "abtnvfr".find(letter)? as u8);
                return Some(Self { character, is_byte: false });
            }
        };

        *rest = all.get(digits.end..)?.chars();
        let digits = all.get(digits).filter(|digits| !digits.starts_with('+'))?;
        let character = char::from_u32(u32::from_str_radix(digits, radix).ok()?)?;
        Some(Self { character, is_byte: !matches!(letter, 'u' | 'U') })
    }

    /// Appends the sequence's value to a string. Returns `None` for an octal number above 255.
    pub fn append_to(self, bytes: &mut Vec<u8>) -> Option<()> {
        if self.is_byte {
            bytes.push(u8::try_from(self.character).ok()?);
        } else {
            bytes.extend_from_slice(self.character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        Some(())
    }
}

/// Parses a boolean like `strconv.ParseBool`.
pub fn parse_bool(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(format!("strconv.ParseBool: parsing {}: invalid syntax", quote(text))),
    }
}

/// Parses an integer like `strconv.ParseInt` with base 0: decimal, or with a prefix for the base.
pub fn parse_int(text: &str) -> Result<i64, String> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let lower = digits.to_ascii_lowercase();
    let (radix, digits) = match lower.get(..2) {
        Some("0x") => (16, &lower[2..]),
        Some("0o") => (8, &lower[2..]),
        Some("0b") => (2, &lower[2..]),
        _ if lower.len() > 1 && lower.starts_with('0') => (8, &lower[1..]),
        _ => (10, lower.as_str()),
    };
    let failed = |why: &str| format!("strconv.ParseInt: parsing {}: {why}", quote(text));
    if digits.is_empty() || !digits.chars().all(|c| c.is_digit(radix)) {
        return Err(failed("invalid syntax"));
    }
    i64::from_str_radix(&format!("{sign}{digits}"), radix).map_err(|_| failed("value out of range"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_may_name_their_base() {
        for (text, number) in
            [("0", 0), ("-12", -12), ("+7", 7), ("0x1F", 31), ("010", 8), ("0o17", 15), ("0b11", 3)]
        {
            assert_eq!(parse_int(text), Ok(number), "{text}");
        }
        for text in ["", "-", "0x", "08", "1.5", " 1", "--1", "0x+1", "é"] {
            let error = format!("strconv.ParseInt: parsing \"{text}\": invalid syntax");
            assert_eq!(parse_int(text), Err(error));
        }
        assert_eq!(parse_int("-9223372036854775808"), Ok(i64::MIN));
        let large = parse_int("9223372036854775808").expect_err("too large");
        assert!(large.ends_with("value out of range"), "{large}");
    }

    #[test]
    fn booleans_have_several_spellings() {
        assert_eq!((parse_bool("T"), parse_bool("0")), (Ok(true), Ok(false)));
        let error = "strconv.ParseBool: parsing \"yes\": invalid syntax";
        assert_eq!(parse_bool("yes"), Err(error.to_owned()));
    }
}
