//! Passes arbitrary bytes to the checks. Compiled only for the fuzz targets and for tests.

use model::row::AppFormatV1;

use crate::source::{DecodedText, lacks_mark};
use crate::{ComparedContent, PROBLEMS_MAX, check, compare, flat, properties};

/// Checks the bytes in every format, and compares their halves. Each problem must name a line of
/// the file, and different contents must never look equal.
pub fn config_file(bytes: &[u8]) {
    let lines = DecodedText::new(bytes).text.split('\n').count();
    for format in [
        AppFormatV1::Properties,
        AppFormatV1::Yaml,
        AppFormatV1::Json,
        AppFormatV1::Toml,
        AppFormatV1::Xml,
    ] {
        let problems = check(format, bytes);
        assert!(problems.len() <= PROBLEMS_MAX);
        for problem in &problems {
            let is_inside = (1..=lines).contains(&(problem.line as usize)) && problem.column > 0;
            assert!(is_inside && !problem.text.is_empty(), "{format:?}: {problem:?}");
        }
        if let Ok(documents) = flat::documents(format, bytes) {
            assert!(documents.iter().map(Vec::len).sum::<usize>() <= flat::PROPERTIES_MAX);
        }
        // Only the check refuses UTF-16 without a mark, because stored releases must still be parsed.
        if format == AppFormatV1::Properties && !lacks_mark(bytes) {
            assert_eq!(properties::parse(bytes).err().as_ref(), problems.first());
        }
    }
    let change = properties::PropertyChange { key: "a", value: Some("1"), comment: Some("why") };
    if let Ok(file) = properties::PropertiesFile::parse(bytes).and_then(|it| it.edit(&[change])) {
        assert!(file.items().iter().any(|item| item.key == "a" && item.value == "1"));
    }
    let (old, new) = bytes.split_at(bytes.len() / 2);
    let version = |content| ComparedContent { label: "file", content };
    let difference = compare(AppFormatV1::Properties, version(old), version(new));
    assert_eq!(difference.unified.is_empty() && difference.notes.is_empty(), old == new);
}
