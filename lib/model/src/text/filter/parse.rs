//! Parses an expression. The grammar is a PEG: each function tries to match one grammar rule at the
//! current position. If the rule matches, the function advances past the matched text. Otherwise it
//! returns `None` and does not move.

use super::{DEPTH_MAX, EXPRESSION_BYTES_MAX, FilterError};
use crate::text::strconv::GoEscape;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ParsedExpression {
    Or(Vec<ParsedExpression>),
    And(Vec<ParsedExpression>),
    Not(Box<ParsedExpression>),
    Match { selector: Vec<String>, operator: FilterOperator, value: String },
}

impl ParsedExpression {
    /// Returns the number of regular expressions.
    pub(crate) fn regular_expressions(&self) -> usize {
        match self {
            ParsedExpression::Or(parts) | ParsedExpression::And(parts) => {
                parts.iter().map(ParsedExpression::regular_expressions).sum()
            }
            ParsedExpression::Not(inner) => inner.regular_expressions(),
            ParsedExpression::Match { operator, .. } => usize::from(matches!(
                operator,
                FilterOperator::Matches | FilterOperator::NotMatches
            )),
        }
    }
}

/// A test of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FilterOperator {
    Equal,
    NotEqual,
    In,
    NotIn,
    IsEmpty,
    IsNotEmpty,
    Matches,
    NotMatches,
}

impl FilterOperator {
    pub(crate) fn name(self) -> &'static str {
        match self {
            FilterOperator::Equal => "Equal",
            FilterOperator::NotEqual => "Not Equal",
            FilterOperator::In => "In",
            FilterOperator::NotIn => "Not In",
            FilterOperator::IsEmpty => "Is Empty",
            FilterOperator::IsNotEmpty => "Is Not Empty",
            FilterOperator::Matches => "Matches",
            FilterOperator::NotMatches => "Not Matches",
        }
    }

    /// Whether the operator is a negation.
    pub(crate) fn negative(self) -> bool {
        matches!(
            self,
            FilterOperator::NotEqual
                | FilterOperator::NotIn
                | FilterOperator::IsEmpty
                | FilterOperator::NotMatches
        )
    }
}

/// Parses a whole expression.
pub(crate) fn parse(text: &str) -> Result<ParsedExpression, FilterError> {
    if text.len() > EXPRESSION_BYTES_MAX {
        return Err(FilterError::TooLong(text.len()));
    }
    let mut parser = FilterParser { text, at: 0, furthest: 0, depth: 0, too_deep: false };
    parser.space();
    let parsed = parser.or();
    parser.space();
    match parsed {
        Some(parsed) if parser.at == text.len() => Ok(parsed),
        _ if parser.too_deep => Err(FilterError::TooDeep),
        _ => Err(parser.error()),
    }
}

struct FilterParser<'a> {
    text: &'a str,
    at: usize,
    furthest: usize,
    depth: usize,
    too_deep: bool,
}

impl<'a> FilterParser<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn advance(&mut self, bytes: usize) {
        self.at += bytes;
        self.furthest = self.furthest.max(self.at);
    }

    fn error(&self) -> FilterError {
        let before = &self.text[..self.furthest];
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        FilterError::Syntax {
            line: before.matches('\n').count() + 1,
            column: before[line_start..].chars().count() + 1,
            offset: self.furthest,
        }
    }

    /// Tries to match a grammar rule, and restores the position if the rule does not match.
    fn attempt<T>(&mut self, form: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let start = self.at;
        let found = form(self);
        if found.is_none() {
            self.at = start;
        }
        found
    }

    /// Skips optional white space.
    fn space(&mut self) {
        let rest = self.rest();
        let blank = rest.len() - rest.trim_start_matches([' ', '\t', '\r', '\n']).len();
        self.advance(blank);
    }

    /// Requires at least some white space.
    fn gap(&mut self) -> Option<()> {
        let start = self.at;
        self.space();
        if self.at > start { Some(()) } else { None }
    }

    fn literal(&mut self, word: &str) -> Option<()> {
        if !self.rest().starts_with(word) {
            return None;
        }
        self.advance(word.len());
        Some(())
    }

    /// Matches a word surrounded by white space.
    fn keyword(&mut self, word: &str) -> Option<()> {
        self.attempt(|parser| {
            parser.gap()?;
            parser.literal(word)?;
            parser.gap()
        })
    }

    /// Reads the word `not` and the white space after it.
    fn negation(&mut self) -> Option<()> {
        self.literal("not")?;
        self.gap()
    }

    fn or(&mut self) -> Option<ParsedExpression> {
        self.chain("or", Self::and, ParsedExpression::Or)
    }

    fn and(&mut self) -> Option<ParsedExpression> {
        self.chain("and", Self::not, ParsedExpression::And)
    }

    fn chain(
        &mut self,
        word: &str,
        part: fn(&mut Self) -> Option<ParsedExpression>,
        join: fn(Vec<ParsedExpression>) -> ParsedExpression,
    ) -> Option<ParsedExpression> {
        let first = part(self)?;
        let mut parts = vec![first];
        while let Some(next) = self.attempt(|parser| {
            parser.keyword(word)?;
            part(parser)
        }) {
            parts.push(next);
        }
        if parts.len() == 1 { parts.pop() } else { Some(join(parts)) }
    }

    fn not(&mut self) -> Option<ParsedExpression> {
        if self.depth == DEPTH_MAX {
            self.too_deep = true;
            return None;
        }
        self.depth += 1;
        let found = self.not_inner();
        self.depth -= 1;
        found
    }

    fn not_inner(&mut self) -> Option<ParsedExpression> {
        let negated = self.attempt(|parser| {
            parser.negation()?;
            parser.not()
        });
        if let Some(inner) = negated {
            return Some(ParsedExpression::Not(Box::new(inner)));
        }
        if self.too_deep {
            return None;
        }
        if self.rest().starts_with('(') {
            return self.attempt(|parser| {
                parser.literal("(")?;
                parser.space();
                let inner = parser.or()?;
                parser.space();
                parser.literal(")")?;
                Some(inner)
            });
        }
        self.matching()
    }

    fn matching(&mut self) -> Option<ParsedExpression> {
        self.attempt(Self::selector_first).or_else(|| self.attempt(Self::value_first))
    }

    fn selector_first(&mut self) -> Option<ParsedExpression> {
        let selector = self.selector()?;
        let compared = self.attempt(|parser| {
            parser.space();
            let operator = if parser.literal("==").is_some() {
                FilterOperator::Equal
            } else {
                parser.literal("!=")?;
                FilterOperator::NotEqual
            };
            parser.space();
            Some((operator, parser.value()?))
        });
        let (operator, value) = compared.or_else(|| self.attempt(Self::worded_operator))?;
        Some(ParsedExpression::Match { selector, operator, value })
    }

    fn worded_operator(&mut self) -> Option<(FilterOperator, String)> {
        self.gap()?;
        if self.literal("is").is_some() {
            let negated = self.keyword("not").is_some();
            if !negated {
                self.gap()?;
            }
            self.literal("empty")?;
            let operator =
                if negated { FilterOperator::IsNotEmpty } else { FilterOperator::IsEmpty };
            return Some((operator, String::new()));
        }
        let negated = self.attempt(Self::negation).is_some();
        let operator = if self.literal("contains").is_some() {
            if negated { FilterOperator::NotIn } else { FilterOperator::In }
        } else {
            self.literal("matches")?;
            if negated { FilterOperator::NotMatches } else { FilterOperator::Matches }
        };
        self.gap()?;
        Some((operator, self.value()?))
    }

    fn value_first(&mut self) -> Option<ParsedExpression> {
        let value = self.value()?;
        self.gap()?;
        let negated = self.attempt(Self::negation).is_some();
        self.literal("in")?;
        self.gap()?;
        let selector = self.selector()?;
        let operator = if negated { FilterOperator::NotIn } else { FilterOperator::In };
        Some(ParsedExpression::Match { selector, operator, value })
    }

    fn identifier(&mut self) -> Option<String> {
        let rest = self.rest();
        if !rest.starts_with(|c: char| c.is_ascii_alphabetic()) {
            return None;
        }
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
        self.advance(end);
        Some(rest[..end].to_owned())
    }

    fn selector(&mut self) -> Option<Vec<String>> {
        let mut path = vec![self.identifier()?];
        loop {
            let next = self.attempt(|parser| {
                if parser.literal(".").is_some() {
                    return parser.identifier();
                }
                parser.literal("[")?;
                parser.space();
                let key = parser.string()?;
                parser.space();
                parser.literal("]")?;
                Some(key)
            });
            match next {
                Some(part) => path.push(part),
                None => return Some(path),
            }
        }
    }

    fn value(&mut self) -> Option<String> {
        self.attempt(|parser| parser.selector().map(|path| path.join(".")))
            .or_else(|| self.attempt(Self::number))
            .or_else(|| self.attempt(Self::string))
    }

    fn number(&mut self) -> Option<String> {
        let rest = self.rest();
        let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
        let mut end = usize::from(rest.starts_with('-'));
        let whole = digits(&rest[end..]);
        if whole == 0 || (whole > 1 && rest[end..].starts_with('0')) {
            return None;
        }
        end += whole;
        if rest[end..].starts_with('.') {
            let fraction = digits(&rest[end + 1..]);
            if fraction == 0 {
                return None;
            }
            end += 1 + fraction;
        }
        let after = rest[end..].chars().next();
        if !matches!(after, None | Some(' ' | '\t' | '\r' | '\n' | ')')) {
            return None;
        }
        self.advance(end);
        Some(rest[..end].to_owned())
    }

    fn string(&mut self) -> Option<String> {
        if self.literal("`").is_some() {
            let rest = self.rest();
            let end = rest.find('`')?;
            self.advance(end + 1);
            return Some(rest[..end].to_owned());
        }
        self.literal("\"")?;
        let rest = self.rest();
        let (text, used) = unquote(rest)?;
        self.advance(used);
        Some(text)
    }
}

/// Parses a string in Go's syntax up to its closing quote. Returns its value and the number of
/// bytes used.
fn unquote(rest: &str) -> Option<(String, usize)> {
    let mut out: Vec<u8> = Vec::new();
    let mut chars = rest.chars();
    loop {
        match chars.next()? {
            '"' => break,
            '\n' => return None,
            '\\' => GoEscape::read(&mut chars, '"')?.append_to(&mut out)?,
            c => out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Some((String::from_utf8_lossy(&out).into_owned(), rest.len() - chars.as_str().len()))
}
