//! Parsers and formats of the text that users write.
//!
//! | module | contents |
//! |---|---|
//! | [`case`] | compares names without regard to case |
//! | [`network`] | networks in CIDR notation, and `host:port` |
//! | [`duration`] | durations in Go's syntax, as clients write them |
//! | [`date`] | wall-clock time as text |
//! | [`encoding`] | text files in UTF-8 and UTF-16 |
//! | [`percent`] | escapes the values of a query, as Go does |
//! | [`regexp`] | compiles regular expressions of users |
//! | [`remark`] | messages about the values in a configuration file |
//! | [`shell`] | quotes the arguments of commands that users paste |
//! | [`strconv`] | parses numbers, booleans and escapes in Go's syntax |
//! | [`suggest`] | finds the name that was meant by a mistyped one |
//! | [`url`] | shows URLs without their passwords |
//! | [`wildcard`] | patterns in which `*` stands for any text |
//! | [`filter`] | the expression language of `filter=` |
//! | [`hcl`] | HCL, the language of configuration files and policies |

pub mod case;
pub mod date;
pub mod duration;
pub mod encoding;
pub mod filter;
pub mod hcl;
pub mod network;
pub mod percent;
pub mod regexp;
pub mod remark;
pub mod shell;
pub mod strconv;
pub mod suggest;
pub mod url;
pub mod wildcard;

/// Maximum number of characters of a user's text that a message quotes.
const QUOTED_CHARS_MAX: usize = 200;

/// Writes bytes as hexadecimal digits in lower case.
pub fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

/// Shortens a user's text for a message.
pub fn shortened(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
