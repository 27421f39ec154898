//! Finds names that Windows does not take as the plain name of one file.
//!
//! A name from a user, a server or an archive must pass this test before it becomes part of a path.
//! Otherwise `C:x` would leave the folder, `a:b` would be a hidden stream of the file `a`, `a.`
//! would be `a`, and `nul.txt` would be a device.

/// Names of devices, which exist in every folder and with every extension.
const DEVICES: [&str; 6] = ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"];
/// Beginnings of the names of devices that end with one digit.
const NUMBERED_DEVICES: [&str; 2] = ["COM", "LPT"];

/// Returns whether this system takes each character of a file's name literally. That is always so
/// on Unix. The caller must deal with `/` and `..`, which are special everywhere.
pub fn is_literal_name(name: &str) -> bool {
    !cfg!(windows) || is_literal_on_windows(name)
}

/// Like [`is_literal_name`], for each part of a path with `/` between its parts.
pub fn is_literal_path(path: &str) -> bool {
    path.split('/').all(|part| matches!(part, "." | "..") || is_literal_name(part))
}

fn is_literal_on_windows(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end_matches(' ');
    !name.contains(|c: char| c < ' ' || r#"\:*?"<>|"#.contains(c))
        && !name.ends_with(['.', ' '])
        && !is_device(&stem.to_ascii_uppercase())
        && !is_short_name(stem)
}

fn is_device(stem: &str) -> bool {
    let number = NUMBERED_DEVICES.iter().find_map(|device| stem.strip_prefix(device));
    let digit = number.and_then(|number| number.parse::<char>().ok());
    DEVICES.contains(&stem) || matches!(digit, Some('0'..='9' | '¹' | '²' | '³'))
}

/// Returns whether a name can be the second, short name of another file, as `GIT~1` is for `.git`.
fn is_short_name(stem: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    stem.chars().count() <= 8 && stem.rsplit_once('~').is_some_and(|(_, end)| is_number(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drives_streams_devices_and_aliases_are_not_literal_on_windows() {
        for name in [
            "C:",
            "C:x",
            "a:b",
            r"a\b",
            r"..\x",
            "a.",
            "a ",
            "a?",
            "a\tb",
            "CON",
            "nul.txt",
            "Aux .tar.gz",
            "com1",
            "LPT².x",
            "conout$",
            "GIT~1",
            "progr~12.yml",
        ] {
            assert!(!is_literal_on_windows(name), "{name}");
            assert_eq!(is_literal_path(&format!("app/{name}/x")), !cfg!(windows), "{name}");
        }
    }

    #[test]
    fn ordinary_names_are_literal_everywhere() {
        for name in
            ["a.yml", ".env", "console", "com10", "a.con", "a b", "a~", "配置", "version~100"]
        {
            assert!(is_literal_on_windows(name), "{name}");
            assert!(is_literal_path(&format!("./app/{name}")), "{name}");
        }
    }
}
