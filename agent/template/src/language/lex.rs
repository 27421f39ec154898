//! Splits the source of a template into tokens.

use bytes::Bytes;
use model::text::strconv::GoEscape;
use model::text::{shortened, strconv};

use super::{SyntaxError, raw_bytes};
use crate::value::{Fallible, Value};

/// The characters that Go counts as white space in templates.
const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

#[derive(Debug)]
pub(super) struct Token<'a> {
    pub(super) kind: TokenKind,
    /// The token as it is written. For text between actions, without the trimmed white space.
    pub(super) text: &'a str,
    pub(super) line: usize,
    pub(super) follows_space: bool,
}

#[derive(Debug, Clone)]
pub(super) enum TokenKind {
    Text,
    Open,
    Close,
    /// A keyword, or the name of a function.
    Word,
    /// A name with a leading `.`.
    Field,
    Variable,
    Literal(Value),
    /// One of `.`, `|`, `,`, `(`, `)`, `=` and `:=`.
    Symbol,
    End,
}

struct Lexer<'a> {
    rest: &'a str,
    line: usize,
    tokens: Vec<Token<'a>>,
    right: &'a str,
}

/// Returns the tokens of a source. The last one is [`TokenKind::End`].
pub(super) fn lex<'a>(
    source: &'a str,
    left: &str,
    right: &'a str,
) -> Result<Vec<Token<'a>>, SyntaxError> {
    let mut lexer = Lexer { rest: source, line: 1, tokens: Vec::new(), right };
    lexer.run(left).map_err(|cause| (lexer.line, cause))?;
    lexer.push(TokenKind::End, 0, false);
    Ok(lexer.tokens)
}

impl<'a> Lexer<'a> {
    fn run(&mut self, left: &str) -> Fallible<()> {
        while let Some((text, action)) = self.rest.split_once(left) {
            let trims = action.strip_prefix('-').is_some_and(|after| after.starts_with(SPACE));
            let kept = if trims { text.trim_end_matches(SPACE) } else { text };
            self.push(TokenKind::Text, kept.len(), false);
            self.skip(text.len() - kept.len());
            let length = left.len() + if trims { 2 } else { 0 };
            if self.rest[length..].starts_with("/*") {
                self.skip(length + 2);
                self.skip(self.rest.find("*/").ok_or("unclosed comment")? + 2);
                self.close().ok_or("comment ends before closing delimiter")?;
            } else {
                self.push(TokenKind::Open, length, false);
                self.action()?;
            }
        }
        self.push(TokenKind::Text, self.rest.len(), false);
        Ok(())
    }

    fn skip(&mut self, length: usize) -> &'a str {
        let (text, rest) = self.rest.split_at(length);
        self.line += text.bytes().filter(|byte| *byte == b'\n').count();
        self.rest = rest;
        text
    }

    fn push(&mut self, kind: TokenKind, length: usize, follows_space: bool) {
        let line = self.line;
        let text = self.skip(length);
        if length > 0 || !matches!(kind, TokenKind::Text) {
            self.tokens.push(Token { kind, text, line, follows_space });
        }
    }

    /// Skips the closing delimiter if it comes next, and the white space that its trim mark removes.
    fn close(&mut self) -> Option<()> {
        let marked = self.rest.strip_prefix(SPACE).and_then(|rest| rest.strip_prefix('-'));
        let rest = match marked.and_then(|rest| rest.strip_prefix(self.right)) {
            Some(rest) => rest.trim_start_matches(SPACE),
            None => self.rest.strip_prefix(self.right)?,
        };
        self.skip(self.rest.len() - rest.len());
        Some(())
    }

    fn action(&mut self) -> Fallible<()> {
        let (first_line, mut follows_space) = (self.line, false);
        loop {
            let line = self.line;
            if self.close().is_some() {
                self.tokens.push(Token {
                    kind: TokenKind::Close,
                    text: self.right,
                    line,
                    follows_space,
                });
                return Ok(());
            }
            let Some(first) = self.rest.chars().next() else {
                self.line = first_line;
                return Err(format!("unclosed action: {} is missing", self.right));
            };
            if SPACE.contains(&first) {
                self.skip(1);
            } else {
                let (kind, length) = token(self.rest, first)?;
                self.push(kind, length, follows_space);
            }
            follows_space = SPACE.contains(&first);
        }
    }
}

fn is_name_part(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Returns the kind and the length of the token at the beginning of `text`.
fn token(text: &str, first: char) -> Fallible<(TokenKind, usize)> {
    let after = &text[first.len_utf8()..];
    let name_length = text.len() - after.trim_start_matches(is_name_part).len();
    let literal = |(value, length)| (TokenKind::Literal(value), length);
    Ok(match first {
        '"' | '\'' => literal(quoted(after, first)?),
        '`' => {
            let (raw, _) = after.split_once('`').ok_or("unterminated raw quoted string")?;
            literal((Value::text(raw_bytes::restore(&raw.replace('\r', ""))), raw.len() + 2))
        }
        '.' if after.starts_with(|c: char| c.is_ascii_digit()) => literal(number(text)?),
        '+' | '-' | '0'..='9' => literal(number(text)?),
        '.' if name_length > 1 => (TokenKind::Field, name_length),
        '$' => (TokenKind::Variable, name_length),
        '.' | '|' | ',' | '(' | ')' | '=' => (TokenKind::Symbol, 1),
        ':' if after.starts_with('=') => (TokenKind::Symbol, 2),
        first if is_name_part(first) => match &text[..name_length] {
            "true" => literal((Value::Bool(true), name_length)),
            "false" => literal((Value::Bool(false), name_length)),
            "nil" => literal((Value::Nil, name_length)),
            _ => (TokenKind::Word, name_length),
        },
        other => return Err(format!("unexpected {other:?} in an action")),
    })
}

/// Reads a number, and returns it with its length.
fn number(text: &str) -> Fallible<(Value, usize)> {
    let is_hex =
        text.trim_start_matches(['+', '-']).get(..2).is_some_and(|p| p.eq_ignore_ascii_case("0x"));
    let continues = |pair: &&[u8]| match pair[1] {
        b'+' | b'-' => !is_hex && matches!(pair[0], b'e' | b'E'),
        byte => byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.'),
    };
    let length = 1 + text.as_bytes().windows(2).take_while(continues).count();
    let digits = text[..length].replace('_', "");
    let value = match !is_hex && digits.contains(['.', 'e', 'E']) {
        true => digits.parse().ok().filter(|number: &f64| number.is_finite()).map(Value::Float),
        false => strconv::parse_int(&digits).ok().map(Value::Int),
    };
    let value =
        value.ok_or_else(|| format!("bad number syntax: {:?}", shortened(&text[..length])))?;
    Ok((value, length))
}

/// Reads a string or a character, of which `text` is the part after the opening `mark`. Returns the
/// value, and the length with both marks.
fn quoted(text: &str, mark: char) -> Fallible<(Value, usize)> {
    let (mut bytes, mut rest) = (Vec::new(), text.chars());
    loop {
        match rest.next() {
            None | Some('\n') => return Err("a string has no closing quote".into()),
            Some(c) if c == mark => break,
            Some('\\') => {
                let invalid = "invalid escape in a string; write \\\\ for a backslash";
                let escape = GoEscape::read(&mut rest, mark).ok_or(invalid)?;
                let start = bytes.len();
                escape.append_to(&mut bytes).ok_or(invalid)?;
                if mark == '\'' {
                    // In a character constant, `\xff` is a character and no byte.
                    bytes.splice(start.., escape.character.to_string().into_bytes());
                }
            }
            Some(c) => raw_bytes::push(&mut bytes, c),
        }
    }
    let length = 1 + text.len() - rest.as_str().len();
    if mark == '"' {
        return Ok((Value::Text(Bytes::from(bytes)), length));
    }
    match String::from_utf8_lossy(&bytes).chars().collect::<Vec<_>>()[..] {
        [character] => Ok((Value::Int(u32::from(character).into()), length)),
        _ => Err("malformed character constant; strings have double quotes".into()),
    }
}
