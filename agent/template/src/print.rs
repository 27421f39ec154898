//! Prints values as Go's package `fmt` does.

use model::api::json::is_printable;

use crate::output::OutputBuffer;
use crate::time;
use crate::value::{Fallible, Value};

/// Largest width, precision and argument number in a format.
const NUMBER_MAX: usize = 10_000;

/// A verb of a format, such as `%-8.2f`, with its flags.
#[derive(Debug, Clone, Copy, Default)]
struct Verb {
    letter: char,
    plus: bool,
    minus: bool,
    sharp: bool,
    space: bool,
    zero: bool,
    width: Option<usize>,
    precision: Option<usize>,
}

/// Prints a value in its default format, `%v`.
pub(crate) fn print(out: &mut OutputBuffer, value: &Value) -> Fallible<()> {
    Verb { letter: 'v', ..Verb::default() }.write(out, value)
}

/// Prints a value as an action does, which has its own text for `nil`.
pub(crate) fn print_result(out: &mut OutputBuffer, value: &Value) -> Fallible<()> {
    match value {
        Value::Nil => out.push("<no value>"),
        value => print(out, value),
    }
}

/// Prints values with a format. Mistakes in the format become Go's marks, such as `%!d(MISSING)`.
pub(crate) fn printf(out: &mut OutputBuffer, format: &str, values: &[Value]) -> Fallible<()> {
    let mut reader =
        FormatReader { rest: format, values, next: 0, is_reordered: false, is_bad: false };
    while let Some((text, rest)) = reader.rest.split_once('%') {
        out.push(text)?;
        reader.rest = rest;
        let Some(verb) = reader.verb(out)? else { return out.push("%!(NOVERB)") };
        match (verb.letter, values.get(reader.next)) {
            ('%', _) => out.push("%")?,
            (letter, _) if reader.is_bad => out.push(format!("%!{letter}(BADINDEX)"))?,
            (letter, None) => out.push(format!("%!{letter}(MISSING)"))?,
            (_, Some(value)) => {
                verb.write(out, value)?;
                reader.next += 1;
            }
        }
    }
    out.push(reader.rest)?;
    if reader.is_reordered || reader.next >= values.len() {
        return Ok(());
    }
    for (i, value) in values.iter().skip(reader.next).enumerate() {
        out.push(if i == 0 { "%!(EXTRA " } else { ", " })?;
        Verb::default().write_with_type(out, value)?;
    }
    out.push(")")
}

/// Reads the verbs of a format.
struct FormatReader<'a> {
    rest: &'a str,
    values: &'a [Value],
    /// Position of the value for the next verb.
    next: usize,
    /// Whether the format has chosen a value by its number, as in `%[2]d`.
    is_reordered: bool,
    /// Whether the current verb has chosen a value that does not exist.
    is_bad: bool,
}

impl FormatReader<'_> {
    /// Reads what follows a `%`. Returns `None` if the format ends before the letter.
    fn verb(&mut self, out: &mut OutputBuffer) -> Fallible<Option<Verb>> {
        let after = self.rest.trim_start_matches(['+', '-', '#', ' ', '0']);
        let flags = &self.rest[..self.rest.len() - after.len()];
        let [plus, minus, sharp, space, zero] =
            ['+', '-', '#', ' ', '0'].map(|c| flags.contains(c));
        let mut verb = Verb { plus, minus, sharp, space, zero, ..Verb::default() };
        (self.rest, self.is_bad) = (after, false);
        if let Some(width) = self.size(out, "%!(BADWIDTH)")? {
            verb.minus |= width < 0;
            verb.width = usize::try_from(width.unsigned_abs()).ok();
        }
        if let Some(rest) = self.rest.strip_prefix('.').filter(|rest| !rest.is_empty()) {
            self.rest = rest;
            verb.precision = usize::try_from(self.size(out, "%!(BADPREC)")?.unwrap_or(0)).ok();
        }
        self.choose_value();
        verb.zero &= !verb.minus;
        let mut letters = self.rest.chars();
        let letter = letters.next();
        self.rest = letters.as_str();
        Ok(letter.map(|letter| Verb { letter, ..verb }))
    }

    /// Reads a width or a precision: digits, or `*` for the next value.
    fn size(&mut self, out: &mut OutputBuffer, mark: &str) -> Fallible<Option<i64>> {
        self.choose_value();
        let size = if let Some(rest) = self.rest.strip_prefix('*') {
            self.rest = rest;
            let value = self.values.get(self.next);
            self.next += usize::from(value.is_some());
            value.and_then(|value| value.int().ok())
        } else {
            let after = self.rest.trim_start_matches(|c: char| c.is_ascii_digit());
            let digits = &self.rest[..self.rest.len() - after.len()];
            if digits.is_empty() {
                return Ok(None);
            }
            self.rest = after;
            digits.parse().ok()
        };
        let size = size.filter(|size| size.unsigned_abs() <= NUMBER_MAX as u64);
        if size.is_none() {
            out.push(mark)?;
        }
        Ok(size)
    }

    /// Reads the number of a value, such as `[2]`, if there is one.
    fn choose_value(&mut self) {
        let Some(inside) = self.rest.strip_prefix('[') else { return };
        let (number, rest) = inside.split_once(']').unwrap_or(("", inside));
        (self.rest, self.is_reordered) = (rest, true);
        match number.parse::<usize>() {
            Ok(number) if (1..=self.values.len()).contains(&number) => self.next = number - 1,
            _ => self.is_bad = true,
        }
    }
}

impl Verb {
    fn write(self, out: &mut OutputBuffer, value: &Value) -> Fallible<()> {
        match (self.letter, value) {
            ('T', _) => self.pad(out, value.type_name().as_bytes()),
            ('v', Value::Nil) => self.pad(out, b"<nil>"),
            ('v' | 't', Value::Bool(on)) => self.pad(out, on.to_string().as_bytes()),
            ('v' | 'd' | 'b' | 'o' | 'O' | 'x' | 'X' | 'c' | 'q' | 'U', Value::Int(number)) => {
                self.integer(out, *number < 0, number.unsigned_abs())
            }
            ('v' | 'd' | 'b' | 'o' | 'O' | 'x' | 'X' | 'c' | 'q' | 'U', Value::Uint(number)) => {
                self.integer(out, false, *number)
            }
            ('v' | 'e' | 'E' | 'f' | 'F' | 'g' | 'G', Value::Float(number)) => {
                self.float(out, *number)
            }
            ('v' | 's' | 'q' | 'x' | 'X', Value::Text(text) | Value::Number(text)) => {
                self.text(out, text)
            }
            (_, Value::Number(_)) => self.write(out, &value.numeric()),
            (_, Value::Time(at)) => {
                self.text(out, time::format(*at, time::DEFAULT_LAYOUT).as_bytes())
            }
            (_, Value::List(list)) => {
                out.push("[")?;
                for (i, item) in list.items.iter().enumerate() {
                    self.part(out, if i == 0 { "" } else { " " }, item)?;
                }
                out.push("]")
            }
            (_, Value::Map(map)) => {
                out.push("map[")?;
                for (i, (key, value)) in map.entries().iter().enumerate() {
                    self.part(out, if i == 0 { "" } else { " " }, &key.value())?;
                    self.part(out, ":", value)?;
                }
                out.push("]")
            }
            (letter, Value::Record(record)) => {
                out.push("{")?;
                for (i, (name, value)) in record.fields().enumerate() {
                    out.push(if i == 0 { "" } else { " " })?;
                    let label = if letter == 'v' && self.plus { &format!("{name}:") } else { "" };
                    self.part(out, label, value)?;
                }
                out.push("}")
            }
            (_, Value::Scratch | Value::ScratchMap(_)) => {
                Err("scratch cannot be printed: call one of its methods".into())
            }
            (_, Value::Interface(_)) => {
                Err("the result is a list of interfaces, not text: end it with | attr \"address\""
                    .into())
            }
            (letter, _) => {
                out.push(format!("%!{letter}("))?;
                self.write_with_type(out, value)?;
                out.push(")")
            }
        }
    }

    /// Writes a part of a list, map or record after `before`.
    fn part(self, out: &mut OutputBuffer, before: &str, value: &Value) -> Fallible<()> {
        out.push(before)?;
        match value {
            Value::Nil => out.push("<nil>"),
            value => self.write(out, value),
        }
    }

    fn write_with_type(self, out: &mut OutputBuffer, value: &Value) -> Fallible<()> {
        out.push(value.type_name())?;
        match value {
            Value::Nil => Ok(()),
            value => Self { letter: 'v', ..self }.part(out, "=", value),
        }
    }

    fn pad(self, out: &mut OutputBuffer, text: &[u8]) -> Fallible<()> {
        let Some(width) = self.width else { return out.push(text) };
        let missing = width.saturating_sub(String::from_utf8_lossy(text).chars().count());
        let (before, after) = if self.minus { (0, missing) } else { (missing, 0) };
        out.repeat(if self.zero { b'0' } else { b' ' }, before)?;
        out.push(text)?;
        out.repeat(b' ', after)
    }

    fn sign(self, is_negative: bool) -> &'static str {
        match (is_negative, self.plus && self.letter != 'v', self.space) {
            (true, ..) => "-",
            (_, true, _) => "+",
            (.., true) => " ",
            _ => "",
        }
    }

    /// Writes a number. With the flag `0`, zeros stand between its prefix and its digits.
    fn number(
        self,
        out: &mut OutputBuffer,
        sign: &str,
        prefix: &str,
        digits: &str,
    ) -> Fallible<()> {
        let width = self.width.filter(|_| self.zero).unwrap_or(0).saturating_sub(sign.len());
        let text = format!("{sign}{prefix}{digits:0>width$}");
        Self { zero: false, ..self }.pad(out, text.as_bytes())
    }

    fn integer(self, out: &mut OutputBuffer, is_negative: bool, magnitude: u64) -> Fallible<()> {
        let character = u32::try_from(magnitude).ok().filter(|_| !is_negative);
        let character = character.and_then(char::from_u32).unwrap_or('\u{fffd}');
        let (prefix, digits) = match self.letter {
            'c' => return self.pad(out, character.to_string().as_bytes()),
            'q' => {
                let quoted = quote(character.to_string().as_bytes(), '\'', self.plus);
                return self.pad(out, quoted.as_bytes());
            }
            'U' => return self.pad(out, format!("U+{magnitude:04X}").as_bytes()),
            'b' => ("0b", format!("{magnitude:b}")),
            'o' => ("0", format!("{magnitude:o}")),
            'O' => ("0o", format!("{magnitude:o}")),
            'x' => ("0x", format!("{magnitude:x}")),
            'X' => ("0X", format!("{magnitude:X}")),
            _ => ("", magnitude.to_string()),
        };
        let digits = match self.precision {
            Some(0) if magnitude == 0 => String::new(),
            Some(precision) => format!("{digits:0>precision$}"),
            None => digits,
        };
        let has_prefix =
            self.letter == 'O' || self.sharp && !(prefix == "0" && digits.starts_with('0'));
        let verb = Self { zero: self.zero && self.precision.is_none(), ..self };
        verb.number(out, self.sign(is_negative), if has_prefix { prefix } else { "" }, &digits)
    }

    fn float(self, out: &mut OutputBuffer, number: f64) -> Fallible<()> {
        if !number.is_finite() {
            let text = match number {
                f64::INFINITY => "+Inf",
                f64::NEG_INFINITY => "-Inf",
                _ => "NaN",
            };
            return Self { zero: false, ..self }.pad(out, text.as_bytes());
        }
        let (magnitude, decimals) = (number.abs(), self.precision.unwrap_or(6));
        let mut digits = match self.letter {
            'f' | 'F' => format!("{magnitude:.decimals$}"),
            'e' | 'E' => with_go_exponent(&format!("{magnitude:.decimals$e}")),
            _ => general(magnitude, self.precision),
        };
        if self.letter.is_ascii_uppercase() {
            digits.make_ascii_uppercase();
        }
        self.number(out, self.sign(number.is_sign_negative()), "", &digits)
    }

    fn text(self, out: &mut OutputBuffer, text: &[u8]) -> Fallible<()> {
        if matches!(self.letter, 'x' | 'X') {
            let mut hex = String::new();
            for (i, byte) in text.iter().take(self.precision.unwrap_or(usize::MAX)).enumerate() {
                hex.push_str(if i > 0 && self.space { " " } else { "" });
                hex.push_str(if self.sharp && (i == 0 || self.space) { "0x" } else { "" });
                hex.push_str(&format!("{byte:02x}"));
            }
            if self.letter == 'X' {
                hex.make_ascii_uppercase();
            }
            return self.pad(out, hex.as_bytes());
        }
        // Every byte that does not continue a character begins one.
        let mut starts = (0..text.len()).filter(|i| text[*i] & 0xc0 != 0x80);
        let end = self.precision.and_then(|precision| starts.nth(precision));
        let text = &text[..end.unwrap_or(text.len())];
        let is_raw =
            |text: &&str| !text.contains(|c: char| c == '`' || c != '\t' && c.is_control());
        match (self.letter, self.sharp) {
            ('q', true) => match str::from_utf8(text).ok().filter(is_raw) {
                Some(raw) => self.pad(out, format!("`{raw}`").as_bytes()),
                None => self.pad(out, quote(text, '"', self.plus).as_bytes()),
            },
            ('q', false) | ('v', true) => self.pad(out, quote(text, '"', self.plus).as_bytes()),
            _ => self.pad(out, text),
        }
    }
}

/// Formats a number that is not negative like `%g`: with an exponent only if it is very large or
/// small. Without a precision, it has the fewest digits that identify it.
fn general(number: f64, precision: Option<usize>) -> String {
    let scientific = match precision.map(|digits| digits.saturating_sub(1)) {
        Some(decimals) => format!("{number:.decimals$e}"),
        None => format!("{number:e}"),
    };
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let mantissa = match mantissa.contains('.') {
        true => mantissa.trim_end_matches('0').trim_end_matches('.'),
        false => mantissa,
    };
    let exponent: i64 = exponent.parse().unwrap_or(0);
    if exponent < -4 || exponent >= precision.map_or(6, |digits| digits.max(1) as i64) {
        return with_go_exponent(&format!("{mantissa}e{exponent}"));
    }
    let decimals = (mantissa.len().saturating_sub(2) as i64 - exponent).max(0) as usize;
    match precision {
        Some(_) => format!("{number:.decimals$}"),
        None => number.to_string(),
    }
}

/// Gives an exponent a sign and at least two digits: `1e6` becomes `1e+06`.
fn with_go_exponent(scientific: &str) -> String {
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((scientific, "0"));
    format!("{mantissa}e{:+03}", exponent.parse::<i32>().unwrap_or(0))
}

/// Writes a text as a literal of Go between two `mark`s.
pub(crate) fn quote(text: &[u8], mark: char, only_ascii: bool) -> String {
    let mut quoted = String::from(mark);
    for chunk in text.utf8_chunks() {
        for c in chunk.valid().chars() {
            let code = u32::from(c);
            match c {
                '\u{7}'..='\r' => quoted.extend(['\\', char::from(b"abtnvfr"[code as usize - 7])]),
                c if c == mark || c == '\\' => quoted.extend(['\\', c]),
                c if is_printable(c) && (c.is_ascii() || !only_ascii) => quoted.push(c),
                '\0'..='\u{7f}' => quoted.push_str(&format!("\\x{code:02x}")),
                '\u{80}'..='\u{ffff}' => quoted.push_str(&format!("\\u{code:04x}")),
                _ => quoted.push_str(&format!("\\U{code:08x}")),
            }
        }
        quoted.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    quoted.push(mark);
    quoted
}
