//! Tests `traffic`. The manual's examples cover the rest.

use crate::{dev, run};

#[test]
fn files_are_read_however_they_were_saved_and_mistakes_have_their_line() {
    let (dir, dev) = dev();
    let file = dir.path().join("web.hcl");
    let path = file.to_str().expect("text");
    let write = |bytes: &[u8], flags: &[&str]| {
        std::fs::write(&file, bytes).expect("written");
        run(&dev, &["traffic", "write"], &[flags, &["web", path]].concat())
    };
    let text = "\u{feff}limits {\r\n  name = \"all\"\r\n  rate = 7\r\n}\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16] {
        assert_eq!(
            write(bytes, &[]),
            (0, "Traffic rules written: web\n".to_owned(), String::new())
        );
    }
    let (_, stored, _) = run(&dev, &["traffic", "read"], &["web"]);
    assert!(stored.contains("\"Rate\": 7"), "{stored}");
    assert_eq!(write(stored.as_bytes(), &[]).0, 0, "what is read can be written");
    for (text, flags, said) in [
        (
            "limits {\n name = \"all\"\n rate = 0\n}",
            &[][..],
            "web.hcl: line 3: Limits[0].Rate: must be",
        ),
        (
            "{\"Breaker\": {\n\"Pase\": \"1s\"}}",
            &[],
            "line 2: Breaker.Pase: unknown field; did you mean Pause?",
        ),
        ("breaker {}", &["-modify-index=0"], "nothing was changed"),
    ] {
        let (code, _, error) = write(text.as_bytes(), flags);
        assert!(code == 1 && error.contains(said), "{text}: {error}");
    }
    let (code, _, error) = run(&dev, &["traffic", "read"], &["db"]);
    assert!(code == 1 && error.contains("has no traffic rules"), "{error}");
}
