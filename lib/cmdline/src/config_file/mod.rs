//! Reads files in HCL or JSON, for commands and for the agent's settings. Messages name the line.
//!
//! | module | contents |
//! |---|---|
//! | [`text`] | decoding and parsing of files |
//! | `lines` | line numbers of values in files |
//! | [`block`] | services, checks and watches as read from files |
//! | [`entry`] | config entries in these blocks, and in files of their own |

pub mod block;
pub mod entry;
mod lines;
pub mod text;

pub use block::ConfigBlock;
pub use entry::EntryFile;
pub use model::text::shortened;

/// Maximum number of mistakes of one kind that are reported for a file.
pub const LISTED_MAX: usize = 20;

/// Joins errors in Consul's form, on one line. Lists only the first [`LISTED_MAX`] of them.
pub fn error_list(errors: impl ExactSizeIterator<Item = String>) -> String {
    let count = errors.len();
    let mut listed: Vec<String> = errors.take(LISTED_MAX).map(|text| format!("* {text}")).collect();
    if count > LISTED_MAX {
        listed.push(format!("and {} more", count - LISTED_MAX));
    }
    let noun = if count == 1 { "error" } else { "errors" };
    format!("{count} {noun} occurred: {}", listed.join("; "))
}
