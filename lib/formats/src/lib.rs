//! Checks and compares the contents of configuration files.
//!
//! Contents are bytes as people save them: UTF-8 or UTF-16, with or without a byte order mark, and
//! with any line ends. A check only asks whether a file is well-formed. It builds no values and
//! expands no aliases or entities, so its time grows with the size of the file and no faster. Files
//! can be secret, so the text of a problem never repeats a part of the file.
//!
//! Large files take tens of milliseconds, so async code calls this crate on a blocking thread.
//!
//! | module | contents |
//! |---|---|
//! | [`properties`] | reads Java's properties files into keys and values, and changes single keys |
//! | [`flat`] | turns properties, YAML, JSON and XML into flat properties, as Spring does |
//! | `json`, `toml`, `xml`, `yaml` | the checks of the other formats |
//! | `source` | decodes a content, and normalizes its line ends |
//! | `report` | collects problems, and finds their lines and columns |
//! | `doubts` | finds probable mistakes in well-formed files |
//! | `difference` | compares two contents |

mod difference;
mod doubts;
pub mod flat;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod json;
pub mod properties;
mod report;
mod source;
#[cfg(test)]
mod tests;
mod toml;
mod xml;
mod yaml;
pub mod yaml_text;

use model::row::AppFormatV1;
use model::text::encoding::ZERO_BYTE;

pub use self::difference::{COMPARED_BYTES_MAX, ComparedContent, Difference, KeyChanges, compare};
pub use self::doubts::doubts;
use self::report::ProblemReport;
pub use self::report::{PROBLEMS_MAX, Problem};
use self::source::DecodedText;
pub use self::source::{is_taken_for_latin1, text_for_people, text_of, text_unless_binary};
pub use self::yaml::yaml_events;

/// Most levels of nested lists, maps or elements.
const DEPTH_MAX: usize = 128;
/// Most bytes that the aliases of a YAML file, or the entities of an XML file, may stand for. A few
/// nested ones could otherwise exhaust the memory of every program that reads the file.
const EXPANDED_BYTES_MAX: usize = 64 << 20;

/// Returns the problems of a content, at most [`PROBLEMS_MAX`]. None means that it is well-formed.
/// The format `text` accepts any bytes.
pub fn check(format: AppFormatV1, content: &[u8]) -> Vec<Problem> {
    let check_text: fn(&str, &mut ProblemReport) = match format {
        AppFormatV1::Text => return Vec::new(),
        AppFormatV1::Properties => properties::check,
        AppFormatV1::Yaml => yaml::check,
        AppFormatV1::Json => json::check,
        AppFormatV1::Toml => toml::check,
        AppFormatV1::Xml => xml::check,
    };
    let source = DecodedText::new(content);
    let allows_latin1 = match format {
        AppFormatV1::Properties => true,
        AppFormatV1::Xml => xml::declared_encoding(&source.text).is_some(),
        _ => false,
    };
    let mut report = ProblemReport::new(&source.text);
    if source::lacks_mark(content) {
        report.add(0, ZERO_BYTE);
    } else if source.check_encoding(allows_latin1, &mut report) {
        check_text(&source.text, &mut report);
    }
    report.into_problems()
}
