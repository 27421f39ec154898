//! Splits HCL into tokens.

use std::str::Chars;

use serde_json::Number;

use super::SyntaxError;
use crate::text::strconv::GoEscape;

/// A token with the line on which it begins.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct HclToken {
    pub(super) line: usize,
    pub(super) kind: TokenKind,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum TokenKind {
    /// A word without quotes: a key, `true` or `false`.
    Word(String),
    /// The content of a string or a heredoc.
    Text(String),
    Number(Number),
    Assign,
    Comma,
    OpenBrace,
    CloseBrace,
    OpenBracket,
    CloseBracket,
    End,
}

impl TokenKind {
    /// Returns the error text for this token if the parser expected a key.
    pub(super) fn instead_of_key(&self) -> &'static str {
        match self {
            Self::Assign => "there is an = without a key before it",
            Self::Comma => "there is a comma without a value before it",
            Self::OpenBrace => "there is a { without a key before it",
            Self::CloseBracket => "there is a closing ] without an opening [",
            Self::Number(_) => {
                "expected a key, found a number; write keys that are numbers in quotes"
            }
            _ => "expected a key, such as in node_name = \"web\"",
        }
    }

    /// Returns the error text for this token if the parser expected a value or a block after a key
    /// and its labels.
    pub(super) fn instead_of_value(&self, labels: &[(usize, String)]) -> &'static str {
        match self {
            Self::Assign if !labels.is_empty() => {
                "there is an = after two keys; remove one, or write = and a value after the first"
            }
            Self::End => "the file ends after a key; expected = and a value, or a block in { }",
            _ => "expected = and a value after the key, or a block in { }",
        }
    }

    /// Returns the error text for this token if the parser expected a value.
    pub(super) fn as_value(&self) -> &'static str {
        match self {
            Self::Word(_) => "a string must be between \" and \"",
            Self::End => "the file ends before a value",
            _ => "expected a value: a string in quotes, a number, true, false, a list or an object",
        }
    }
}

/// Reads tokens from a text whose lines end with `\n`. Outside of strings and heredocs, `\r` ends a
/// line too.
pub(super) struct HclScanner<'a> {
    rest: Chars<'a>,
    line: usize,
}

impl<'a> HclScanner<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text.chars(), line: 1 }
    }

    fn peek(&self) -> Option<char> {
        self.rest.clone().next()
    }

    fn step(&mut self) -> Option<char> {
        let next = self.rest.next();
        self.line += usize::from(next == Some('\n'));
        next
    }

    fn error(&self, cause: impl Into<String>) -> SyntaxError {
        SyntaxError::new(self.line, cause)
    }

    /// Consumes the characters as long as they fulfil the condition, and returns them.
    fn take_while(&mut self, wanted: impl Fn(char) -> bool) -> &'a str {
        let text = self.rest.as_str();
        let end = text.find(|next| !wanted(next)).unwrap_or(text.len());
        let (taken, rest) = text.split_at(end);
        self.line += taken.matches(['\n', '\r']).count();
        self.rest = rest.chars();
        taken
    }

    pub(super) fn token(&mut self) -> Result<HclToken, SyntaxError> {
        self.skip_blanks()?;
        let line = self.line;
        let Some(first) = self.peek() else { return Ok(HclToken { line, kind: TokenKind::End }) };
        let kind = match first {
            '"' => self.string()?,
            '<' => self.heredoc()?,
            '-' | '0'..='9' => self.number()?,
            first if is_word_start(first) => {
                TokenKind::Word(self.take_while(is_word_part).to_owned())
            }
            _ => {
                let kind = match first {
                    '=' => TokenKind::Assign,
                    ',' => TokenKind::Comma,
                    '{' => TokenKind::OpenBrace,
                    '}' => TokenKind::CloseBrace,
                    '[' => TokenKind::OpenBracket,
                    ']' => TokenKind::CloseBracket,
                    other => return Err(self.error(unexpected(other))),
                };
                self.step();
                kind
            }
        };
        Ok(HclToken { line, kind })
    }

    /// Skips whitespace and comments.
    fn skip_blanks(&mut self) -> Result<(), SyntaxError> {
        loop {
            self.take_while(|next| matches!(next, ' ' | '\t' | '\r' | '\n'));
            let rest = self.rest.as_str();
            if rest.starts_with('#') || rest.starts_with("//") {
                self.take_while(|next| !matches!(next, '\n' | '\r'));
            } else if let Some(comment) = rest.strip_prefix("/*") {
                let Some((inside, after)) = comment.split_once("*/") else {
                    return Err(self.error("the comment that begins here has no closing */"));
                };
                self.line += inside.matches(['\n', '\r']).count();
                self.rest = after.chars();
            } else {
                return Ok(());
            }
        }
    }

    /// Reads a string. `${…}` is kept as it is, and quotes in it do not end the string.
    fn string(&mut self) -> Result<TokenKind, SyntaxError> {
        let open = "a string that begins here has no closing \"";
        let begin = self.error(open);
        self.step();
        let mut text = String::new();
        let mut braces = 0_usize;
        loop {
            let next = match self.step() {
                None => return Err(begin),
                Some('\n') if braces == 0 => return Err(begin),
                Some(next) => next,
            };
            match next {
                '"' if braces == 0 => return Ok(TokenKind::Text(text)),
                '$' if braces == 0 && self.peek() == Some('{') => {
                    self.step();
                    braces = 1;
                    text.push_str("${");
                }
                '\\' if braces == 0 => text.push(self.escape()?),
                next => {
                    match next {
                        '{' if braces > 0 => braces += 1,
                        '}' if braces > 0 => braces -= 1,
                        _ => {}
                    }
                    text.push(next);
                }
            }
        }
    }

    /// Reads the rest of an escape sequence, after its backslash.
    fn escape(&mut self) -> Result<char, SyntaxError> {
        let escape = GoEscape::read(&mut self.rest, '"');
        escape.map(|it| it.character).ok_or_else(|| {
            self.error(
                "an escape sequence is not a character; a backslash in a string is written \\\\",
            )
        })
    }

    /// Reads a heredoc: the lines between `<<NAME` and a line that contains only `NAME`. After
    /// `<<-NAME`, the indentation of this closing line is removed from all lines, if all lines
    /// begin with it.
    fn heredoc(&mut self) -> Result<TokenKind, SyntaxError> {
        let begin = self.line;
        let head = self.rest.as_str();
        let (head, indented) = match (head.strip_prefix("<<-"), head.strip_prefix("<<")) {
            (Some(rest), _) => (rest, true),
            (None, Some(rest)) => (rest, false),
            (None, None) => return Err(self.error(unexpected('<'))),
        };
        let Some((name, body)) = head.split_once('\n') else {
            return Err(self.error("the text after << has no end"));
        };
        if name.is_empty() || !name.chars().all(|next| next == '_' || next.is_alphanumeric()) {
            return Err(self.error("expected a name and the end of the line after <<"));
        }
        let mut length = 0;
        for (count, line) in body.split_inclusive('\n').enumerate() {
            let marker = line.strip_suffix('\n').unwrap_or(line);
            let name_at = marker.trim_start_matches([' ', '\t']);
            if name_at != name {
                length += line.len();
                continue;
            }
            let (text, _) = body.split_at(length);
            let (_, after) = body.split_at(length + marker.len());
            self.line += count + 1;
            self.rest = after.chars();
            let (indentation, _) = marker.split_at(marker.len() - name_at.len());
            return Ok(TokenKind::Text(match indented {
                true => outdent(text, indentation),
                false => text.to_owned(),
            }));
        }
        Err(SyntaxError::new(
            begin,
            "no line ends the text after <<: repeat its name on a line of its own",
        ))
    }

    /// Reads a number as Go does: decimal, hexadecimal after `0x`, octal after `0`, or with a
    /// fraction or exponent.
    fn number(&mut self) -> Result<TokenKind, SyntaxError> {
        let error = self.error("not a valid number; write a string in quotes");
        let sign = self.take_while(|next| next == '-');
        let mut last = ' ';
        let text = self.rest.as_str();
        let end = text.find(|next: char| {
            let exponent_sign = matches!(next, '+' | '-') && matches!(last, 'e' | 'E');
            last = next;
            !(next.is_alphanumeric() || matches!(next, '.' | '_') || exponent_sign)
        });
        let (digits, rest) = text.split_at(end.unwrap_or(text.len()));
        self.rest = rest.chars();
        let starts_with_digit = digits.starts_with(|first: char| first.is_ascii_digit());
        if sign.len() > 1 || !starts_with_digit {
            return Err(error);
        }
        let radix =
            |digits: &str, radix| i64::from_str_radix(&format!("{sign}{digits}"), radix).ok();
        let whole = match (digits.strip_prefix("0x").or(digits.strip_prefix("0X")), digits) {
            (Some(hex), _) => return radix(hex, 16).map(number).ok_or(error),
            (None, octal)
                if octal.len() > 1
                    && octal.bytes().all(|b| b.is_ascii_digit())
                    && octal.starts_with('0') =>
            {
                return radix(octal, 8).map(number).ok_or(error);
            }
            (None, decimal) => radix(decimal, 10),
        };
        if let Some(whole) = whole {
            return Ok(number(whole));
        }
        let is_decimal =
            |next: char| next.is_ascii_digit() || matches!(next, '.' | 'e' | 'E' | '+' | '-');
        let fraction =
            digits.chars().all(is_decimal).then(|| format!("{sign}{digits}").parse().ok());
        let fraction = fraction.flatten().and_then(Number::from_f64);
        fraction.map(TokenKind::Number).ok_or(error)
    }
}

fn number(value: i64) -> TokenKind {
    TokenKind::Number(value.into())
}

/// Removes this indentation from all lines. If a line does not have it, no line is changed.
fn outdent(text: &str, indentation: &str) -> String {
    let lines = || text.split_inclusive('\n');
    if lines().all(|line| line.starts_with(indentation)) {
        lines().filter_map(|line| line.strip_prefix(indentation)).collect()
    } else {
        text.to_owned()
    }
}

fn is_word_start(next: char) -> bool {
    next == '_' || next.is_alphabetic()
}

fn is_word_part(next: char) -> bool {
    is_word_start(next) || next.is_numeric() || matches!(next, '-' | '.')
}

/// Returns the error text for a character with which no token can begin.
fn unexpected(found: char) -> String {
    match found {
        ':' => "write key = value, not key: value".to_owned(),
        ';' => "values are separated by line ends or commas, not by ;".to_owned(),
        '\'' | '`' | '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}' => {
            format!("a string must be between \" and \", not between {found}")
        }
        '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
            format!("an invisible character (U+{:04X}); remove it", u32::from(found))
        }
        found if found.is_whitespace() => format!(
            "a space character that HCL does not allow (U+{:04X}); replace it with an ordinary space",
            u32::from(found)
        ),
        found if found.is_control() => {
            format!("a control character (U+{:04X}); remove it", u32::from(found))
        }
        found => format!("unexpected character {found}"),
    }
}
