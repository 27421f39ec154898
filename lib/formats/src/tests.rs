use std::collections::BTreeMap;

use model::row::AppFormatV1 as Format;
use proptest::prelude::*;

use crate::{ComparedContent, Difference, KeyChanges, PROBLEMS_MAX, check, compare, properties};

/// Returns the problems as `line:column: text`.
fn problems(format: Format, content: impl AsRef<[u8]>) -> Vec<String> {
    let found = check(format, content.as_ref()).into_iter();
    found.map(|problem| format!("{}:{}: {}", problem.line, problem.column, problem.text)).collect()
}

/// Returns a text with each kind of line end in each encoding.
fn as_people_save(text: &str) -> Vec<Vec<u8>> {
    let mut contents = Vec::new();
    for line_end in ["\n", "\r\n", "\r"] {
        let text = text.replace('\n', line_end);
        let marked = format!("\u{feff}{text}");
        contents.push(marked.encode_utf16().flat_map(u16::to_le_bytes).collect());
        contents.push(marked.encode_utf16().flat_map(u16::to_be_bytes).collect());
        contents.extend([marked.into_bytes(), text.into_bytes()]);
    }
    contents
}

#[test]
fn utf16_without_a_mark_is_refused_but_stored_contents_are_still_read() {
    for content in [&b"a\0=\0\xe9\0"[..], b"\0a\0=\0\xe9"] {
        let refusal = format!("1:1: {}", model::text::encoding::ZERO_BYTE);
        assert_eq!(problems(Format::Properties, content), [refusal]);

        assert_eq!(crate::text_of(content), "a=\u{e9}");
        let (_, properties) = crate::properties::list(content).expect("served");
        assert_eq!(properties[0].value, "\u{e9}");
        crate::fuzz::config_file(content);
    }
}

const VALID: &[(Format, &str)] = &[
    (Format::Properties, ""),
    (Format::Properties, "# é\na = 1\na = 2\n\tb:\\u00e9\\\n  c\nflag\n"),
    (Format::Yaml, ""),
    (Format::Yaml, "# only a comment\n"),
    (Format::Yaml, "a:\tb\t# tabs\nc: \"x\ty\"\nd: |\n  \tcode\n\t\n"),
    (Format::Yaml, "a: &a {x: 1}\nb: &b {y: 1}\nc:\n  <<: *a\n  <<: *b\n  x: 2\n"),
    (Format::Yaml, "a: !Ref b\nc: !!binary aGk=\nd: !Sub {e: f}\n"),
    (Format::Yaml, "%YAML 1.1\n---\na: 1\n---\na: 2\n...\n"),
    (Format::Yaml, "a: a\nb: [a, a]\nc: {a: a}\n? [k]\n: a\n"),
    (Format::Yaml, "a: [\n  1,\n  2\n]\nb:\n  c: {\n    \"d\": 1\n  }\n"),
    (Format::Yaml, "url: jdbc:mysql://${HOST:db}:3306/shop?a=1&b=2\nname: é\n"),
    (
        Format::Json,
        "{\n\t\"a\": {\"a\": 1e999},\n\t\"b\": [{\"a\": \"\\\":\"}, {\"a\": \"é\"}]\n}\n",
    ),
    (Format::Json, "7"),
    (Format::Toml, ""),
    (Format::Toml, "a.b = 1.5\n[[c]]\n\td = { e = [1, 2] }\n[[c]]\nd = '''\né['''\n"),
    (
        Format::Xml,
        "<?xml version=\"1.0\"?>\n<!-- é -->\n<a b='&lt;'>\n\t<c/>&#233;<![CDATA[<]]></a>\n",
    ),
    (Format::Xml, "<!DOCTYPE a [<!ENTITY b \"x\">\n<!ENTITY c '&b;&amp;'>]><a d=\"&c;\">&b;</a>"),
    (Format::Xml, "<!DOCTYPE a SYSTEM \"a.dtd\"><a>&nbsp;</a>"),
];

#[test]
fn valid_files_pass_however_they_are_saved() {
    for (format, text) in VALID {
        for content in as_people_save(text) {
            assert_eq!(problems(*format, content), [""; 0], "{text}");
        }
    }
    assert!(check(Format::Text, b"\xff\x00\x01").is_empty());
}

/// Each file has the word `hunter`, which stands for a secret, at or near its problem.
const INVALID: &[(Format, &str, &str)] = &[
    (Format::Properties, "a=1\nb=é\\\n  C:\\users\\hunter", r"3:5: \u needs four"),
    (Format::Yaml, "hunter: 1\nb:\n  c: 1\n\"hunter\": 2\n", "4:1: duplicate key"),
    (Format::Yaml, "a: {é: 1, hunter: 1, hunter: 2}", "1:22: duplicate key"),
    (Format::Yaml, "a:\n\tb: hunter\n", "2:2: a tab cannot indent"),
    (Format::Yaml, "a: hunter: c\n", "1:10: unexpected colon"),
    (Format::Yaml, "a: @hunter\n", "1:4: a value that begins with"),
    (Format::Yaml, "a: *hunter\n", "1:4: the alias names no anchor"),
    (Format::Yaml, "a: &hunter [*hunter]\n", "1:13: the alias names an anchor around it"),
    (Format::Yaml, "a: 1\nhunter: [", "2:9: unclosed bracket"),
    (Format::Yaml, "a: \"hunter\n", "1:4: the quote is not closed"),
    (Format::Json, "{\"é\": 1, \"hunter\": 1,\n \"hunte\\u0072\": 2}", "2:2: duplicate key"),
    (Format::Json, "{\"é\": hunter}", "1:7: expected value"),
    (Format::Json, "[\"hunter\",\n]", "1:10: JSON allows no comma"),
    (Format::Json, "{\n  // hunter\n}", "2:3: JSON allows no comments"),
    (Format::Json, "{\"a\": \"hunter\"\n", "1:15: the file ends too early"),
    (Format::Json, "\n", "1:1: the file is empty"),
    (Format::Toml, "hunter = 1\nhunter = 2\n", "2:1: duplicate key"),
    (Format::Toml, "\"é\" = hunter\n", "1:7: string values must be quoted"),
    (Format::Xml, "<a>\n<hunter></a>", "2:9: the end tag does not match"),
    (Format::Xml, "<a>\n<hunter>", "2:1: the element is not closed"),
    (Format::Xml, "<a/>\n<hunter/>", "2:1: a second root element"),
    (Format::Xml, "<a/>\n hunter", "2:2: text outside"),
    (Format::Xml, "<a hunter='1' hunter='2'/>", "1:15: duplicate attribute"),
    (Format::Xml, "<a b=hunter/>", "1:6: expected a value in quotes"),
    (Format::Xml, "<a b='1' c='x&hunter=1'/>", "1:10: & begins no entity"),
    (Format::Xml, "<a>x&hunter</a>", "1:5: & begins no entity"),
    (Format::Xml, "<a>&hunter;</a>", "1:4: the entity is not declared"),
    (Format::Xml, "<a>1 < hunter></a>", "1:6: < begins no element"),
    (Format::Xml, "\n<?xml version='1.0'?><hunter/>", "2:1: nothing may stand before"),
    (
        Format::Xml,
        "<!DOCTYPE a [<!ENTITY hunter '&hunter;'>]><a/>",
        "1:1: an entity is used before",
    ),
    (Format::Xml, "", "1:1: the file has no root"),
];

#[test]
fn problems_name_the_place_and_repeat_nothing_of_the_file() {
    let mut wrong = Vec::new();
    for (format, text, expected) in INVALID {
        let is_right = |found: &Vec<String>| match &found[..] {
            [one] => one.starts_with(expected) && !one.contains("hunter"),
            _ => false,
        };
        let mut found = as_people_save(text).into_iter().map(|content| problems(*format, content));
        wrong.extend(found.find(|found| !is_right(found)).map(|found| (text, found)));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn other_encodings_pass_only_where_the_format_allows_them() {
    assert_eq!(properties::parse(b"a=caf\xe9").expect("Latin-1")["a"], "café");
    let declared = b"<?xml version='1.0' encoding='ISO-8859-1'?><a>\xe9</a>";
    assert_eq!(problems(Format::Xml, declared), [""; 0]);
    assert!(crate::text_of(declared).contains('é') && !crate::is_taken_for_latin1(declared));
    assert!(crate::text_of(b"<?xml version='1.0' encoding='GBK'?><a>\xc9\xcc</a>").contains('商'));
    let advice = "this character is not UTF-8; save the file as UTF-8";
    assert_eq!(problems(Format::Xml, b"<a>\xe9</a>"), [format!("1:4: {advice}")]);
    assert_eq!(problems(Format::Yaml, b"a: 1\r\n\xc3\xa9: \xe9"), [format!("2:4: {advice}")]);
    assert!(problems(Format::Yaml, "a:\u{a0}1\nb: 2\n")[0].ends_with("has a no-break space"));
    assert!(problems(Format::Yaml, "a: 1\n\0b: [")[0].starts_with("2:1: zero byte"));
}

#[test]
fn people_get_gbk_as_chinese_and_accents_as_latin1() {
    assert_eq!(crate::text_for_people(b"k=\xc9\xcc\xb5\xea"), "k=商店");
    assert_eq!(crate::text_for_people(b"k=cr\xe9\xe9e"), "k=créée");
    assert_eq!(crate::text_for_people("k=商店".as_bytes()), "k=商店");
}

#[test]
fn files_beyond_a_limit_are_refused() {
    let aliases = (1..30).map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}, *a{0}]\n", n - 1));
    let entities = (1..80).map(|n| format!("<!ENTITY a{n} '&a{0};&a{0};&a{0};'>", n - 1));
    let (aliases, entities): (String, String) = (aliases.collect(), entities.collect());
    let dotted = format!("{}a = {{", "a.".repeat(70));
    for (format, content, expected) in [
        (Format::Json, "[".repeat(100_000) + &"]".repeat(100_000), "1:129: nested more"),
        (Format::Yaml, "[".repeat(100_000), "nested more"),
        (Format::Yaml, "- ".repeat(100_000), "1:257: nested more"),
        (Format::Toml, format!("a = {}", "[".repeat(100_000)), "nested more"),
        (Format::Toml, dotted.repeat(70) + &"}".repeat(70), "nested more"),
        (Format::Xml, "<a>".repeat(100_000), "1:385: nested more"),
        (Format::Yaml, format!("a0: &a0 x\n{aliases}"), "aliases stand for more than 64 MiB"),
        (Format::Yaml, format!("%TAG !a! {}\n---\n!a!b c", "x".repeat(2000)), "directive"),
        (Format::Xml, format!("<!DOCTYPE a [{entities}]><a>&a79;</a>"), "entities stand for more"),
        (Format::Properties, "k".repeat(257), "1:1: the key is longer"),
        (Format::Properties, format!("k = {}", "v".repeat(65_537)), "1:5: the value is longer"),
        (Format::Properties, (0..20_000).map(|n| format!("{n}\n")).collect(), "10001:1: the file"),
    ] {
        let found = problems(format, content);
        assert!(found.len() == 1 && found[0].contains(expected), "{expected}: {found:?}");
    }
    assert_eq!(check(Format::Yaml, "a: 1\n".repeat(1000).as_bytes()).len(), PROBLEMS_MAX);
}

#[test]
fn properties_follow_the_rules_of_java() {
    let text = "! a comment is not continued \\\n\
                a b\n\
                c : = d \n\
                e\\ \\=\\:f=\\t\\q\\\\\n\
                g=1,\\\n   # 2\\\n\n\
                h=\\uD83D\\ude\\\n 00\n\
                \x0c i\n\
                =j\n\
                a=last\\";
    let expected = [
        ("a", "last"),
        ("c", "= d "),
        ("e =:f", "\tq\\"),
        ("g", "1,# 2"),
        ("h", "\u{1f600}"),
        ("i", ""),
        ("", "j"),
    ];
    let expected = BTreeMap::from(expected.map(|(key, value)| (key.to_owned(), value.to_owned())));
    for content in as_people_save(text) {
        assert_eq!(properties::parse(&content).as_ref(), Ok(&expected));
    }
}

fn difference(format: Format, old: &[u8], new: &[u8]) -> Difference {
    compare(
        format,
        ComparedContent { label: "old", content: old },
        ComparedContent { label: "new", content: new },
    )
}

#[test]
fn a_difference_has_lines_and_keys() {
    let found = difference(Format::Properties, b"a=1\nb=2\nc=3\n", b"a = 1\nb=4\nd=5\n");
    let lines = "--- old\n+++ new\n@@ -1,3 +1,3 @@\n-a=1\n-b=2\n-c=3\n+a = 1\n+b=4\n+d=5\n";
    let [added, changed, removed] = ["d", "b", "c"].map(|key| vec![key.to_owned()]);
    let keys = Some(KeyChanges { added, changed, removed });
    assert_eq!(found, Difference { unified: lines.to_owned(), notes: Vec::new(), keys });
    assert_eq!(difference(Format::Yaml, b"a: 1", b"a: 1"), Difference::default());
}

#[test]
fn invisible_differences_are_explained() {
    let large = vec![b'x'; 2 << 20];
    let cases: [(&[u8], &[u8], &str); 5] = [
        (b"a\nb\n", b"a\r\nb\r\n", "The line ends changed from LF to CRLF."),
        (b"a\n", b"\xff\xfea\0\n\0", "The encoding changed from UTF-8 to UTF-16LE with a byte"),
        (b"a\nb\r\n", b"a\r\nb\n", "Only line ends"),
        (b"a\n", b"\x89PNG\0", "The binary contents differ (2 and 5 bytes)."),
        (b"a\n", &large, "The contents differ (2 and 2097152 bytes), but only 2 MiB"),
    ];
    for (old, new, note) in cases {
        let found = difference(Format::Text, old, new);
        assert!(found.unified.is_empty() && found.notes[0].starts_with(note), "{found:?}");
    }
    let both = difference(Format::Text, b"a\nb\n", b"a\r\nc\r\n");
    assert!(both.unified.ends_with(" a\n-b\n+c\n") && both.notes.len() == 1, "{both:?}");
}

/// Writes a text as `Properties.store` does, and continues the line after every `width` characters.
fn escaped(text: &str, width: usize) -> String {
    let mut written = String::new();
    for (count, c) in text.chars().enumerate() {
        match c {
            ' ' | '=' | ':' | '#' | '!' | '\\' => written.extend(['\\', c]),
            '!'..='~' | 'é' => written.push(c),
            _ => written.extend(c.encode_utf16(&mut [0; 2]).iter().map(|u| format!("\\u{u:04x}"))),
        }
        if count % width == width - 1 {
            written.push_str("\\\n \t");
        }
    }
    written
}

proptest! {
    #[test]
    fn written_properties_are_read_back(
        expected in prop::collection::btree_map("(?s).{1,12}", "(?s).{0,12}", 0..6),
        separator in prop::sample::select(&["=", ":", " ", " = ", "\t:"][..]),
        width in 1..20_usize,
    ) {
        let lines = expected.iter().map(|(key, value)| {
            // Blanks at the start of a continued line are skipped, so they cannot end a key.
            format!("{}{separator}{}\n", escaped(key, usize::MAX), escaped(value, width))
        });
        prop_assert_eq!(properties::parse(lines.collect::<String>().as_bytes()), Ok(expected));
    }

    #[test]
    fn damaged_files_get_problems_inside_the_file(
        (_, text) in prop::sample::select(VALID),
        edits in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 0..4),
    ) {
        let mut bytes = text.as_bytes().to_vec();
        for (position, byte) in edits {
            bytes.insert(position.index(bytes.len() + 1), byte);
        }
        crate::fuzz::config_file(&bytes);
    }
}
