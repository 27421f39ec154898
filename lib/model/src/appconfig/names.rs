//! Valid names of apps and files, and the names of formats and kinds of releases.

use std::fmt;

use sha2::{Digest as _, Sha256};

use super::limits::{FILE_NAME_BYTES_MAX, SHORT_NAME_BYTES_MAX};
use crate::hash::short_hash;
use crate::id::Name;
use crate::row::{AppFileIdV1, AppFormatV1, AppReleaseKindV1};

/// The app with the files that all applications of Spring share.
pub const SHARED_APP: &str = "application";

/// Checks the name of an app, variant or grey rule. `what` is one of these words, for the
/// error message.
pub fn check_short_name(what: &str, name: &str) -> Result<(), String> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.:@".contains(&byte);
    if !(1..=SHORT_NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(allowed) {
        return Err(format!(
            "invalid {what} {}: use 1 to {SHORT_NAME_BYTES_MAX} letters, digits and the \
             characters _ - . : @",
            shown(name)
        ));
    }
    // Such a name could not be a part of a URL or the name of a folder.
    if matches!(name, "." | "..") {
        return Err(format!("invalid {what} {name:?}: the name is reserved"));
    }
    Ok(())
}

/// Checks the name of a tag. Like a branch in git, it can have slashes between its parts.
pub fn check_tag_name(name: &str) -> Result<(), String> {
    match name.split('/').all(|part| check_short_name("tag", part).is_ok()) {
        true if name.len() <= SHORT_NAME_BYTES_MAX => Ok(()),
        _ => check_short_name("tag", name),
    }
}

/// Returns the number that stands for the name of a file in
/// [`AppReply::Withheld`](super::AppReply::Withheld). It must never change.
pub fn file_name_hash(name: &str) -> u64 {
    short_hash(Sha256::new_with_prefix(name))
}

/// Checks the name of a file. A valid name is a relative path that stays within its folder.
///
/// The state uses this function to decide which bound keys are files. So it must always accept the
/// same names.
pub fn check_file_name(name: &str) -> Result<(), String> {
    let problem = if name.is_empty() {
        "it is empty".to_owned()
    } else if name.len() > FILE_NAME_BYTES_MAX {
        format!("it has more than {FILE_NAME_BYTES_MAX} bytes")
    } else if name.chars().any(char::is_control) {
        "it contains a control character".to_owned()
    } else if name.split('/').any(|part| matches!(part, "" | "." | "..")) {
        "its parts between slashes must not be empty, \".\" or \"..\"".to_owned()
    } else {
        return Ok(());
    };
    Err(format!("invalid file name {}: {problem}", shown(name)))
}

/// Quotes the beginning of a name for an error message.
fn shown(name: &str) -> String {
    match name.char_indices().nth(64) {
        Some((end, _)) => format!("{:?}...", &name[..end]),
        None => format!("{name:?}"),
    }
}

/// Whether a file's name has the prefix by which Nacos marks it as encrypted. Its clients can encrypt
/// such files themselves.
pub fn has_cipher_prefix(name: &str) -> bool {
    name.starts_with("cipher-")
}

impl AppFileIdV1 {
    /// Creates the identity of a file without a variant. Does not check the names.
    pub fn new(app: impl Into<Name>, name: impl Into<Name>) -> Self {
        Self { app: app.into(), name: name.into(), variant: Name::default() }
    }

    /// Parses and checks a path of the form `app/name`. `variant` is empty if there is none.
    pub fn parse(path: &str, variant: &str) -> Result<Self, String> {
        let Some((app, name)) = path.split_once('/') else {
            return Err(format!("invalid file {}: write it as APP/NAME", shown(path)));
        };
        let mut id = Self::new(app, name);
        if !variant.is_empty() {
            id.variant = variant.into();
        }
        id.validate().map(|()| id)
    }

    /// Checks the three names.
    pub fn validate(&self) -> Result<(), String> {
        check_short_name("app", &self.app)?;
        if !self.variant.is_empty() {
            check_short_name("variant", &self.variant)?;
        }
        check_file_name(&self.name)
    }

    /// Returns `app/name`, by which URLs and ACL rules name the file.
    pub fn path(&self) -> String {
        [&*self.app, &*self.name].join("/")
    }
}

impl fmt::Display for AppFileIdV1 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.app, self.name)?;
        if self.variant.is_empty() { Ok(()) } else { write!(f, " (variant {})", self.variant) }
    }
}

impl AppFormatV1 {
    /// All formats.
    pub const ALL: [Self; 6] =
        [Self::Text, Self::Properties, Self::Yaml, Self::Json, Self::Toml, Self::Xml];

    /// The name of the format as clients see it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Properties => "properties",
            Self::Yaml => "yaml",
            Self::Json => "json",
            Self::Toml => "toml",
            Self::Xml => "xml",
        }
    }

    /// Parses the name of a format, in upper or lower case. Also accepts `yml`.
    pub fn parse(text: &str) -> Option<Self> {
        let named = Self::ALL.into_iter().find(|it| it.as_str().eq_ignore_ascii_case(text));
        named.or_else(|| text.eq_ignore_ascii_case("yml").then_some(Self::Yaml))
    }

    /// Returns the default format of a file with this name. The state uses this function, so its
    /// results must never change.
    pub fn of_file_name(name: &str) -> Self {
        let extension = name.rsplit_once('.').map(|(_, end)| end.to_ascii_lowercase());
        match extension.as_deref() {
            Some("properties") => Self::Properties,
            Some("yaml" | "yml") => Self::Yaml,
            Some("json") => Self::Json,
            Some("toml") => Self::Toml,
            Some("xml") => Self::Xml,
            _ => Self::Text,
        }
    }
}

impl AppReleaseKindV1 {
    /// The name of the kind as clients see it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Publish => "publish",
            Self::Rollback => "rollback",
            Self::Grey => "grey",
            Self::Promote => "promote",
            Self::Import | Self::Bind => "import",
            Self::Key => "key",
            Self::Delete => "delete",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_paths_are_split_at_the_first_slash() {
        let id = AppFileIdV1::parse("shop:eu@1/conf/größe 1.yml", "blue").expect("valid");
        assert_eq!((&*id.app, &*id.name), ("shop:eu@1", "conf/größe 1.yml"));
        assert_eq!(id.to_string(), "shop:eu@1/conf/größe 1.yml (variant blue)");
        let longest = format!("{}/{}", "a".repeat(128), "n".repeat(512));
        assert_eq!(AppFileIdV1::parse(&longest, "").map(|id| id.path()), Ok(longest));
    }

    #[test]
    fn invalid_names_are_refused_with_the_reason() {
        let (long_app, long_name) = ("a".repeat(129) + "/f", "a/".to_owned() + &"é".repeat(257));
        for (path, variant, reason) in [
            ("shop", "", "APP/NAME"),
            ("/f", "", "invalid app"),
            ("sh op/f", "", "invalid app"),
            ("../f", "", "reserved"),
            (long_app.as_str(), "", "1 to 128"),
            ("a/f", "x/y", "invalid variant"),
            ("a/", "", "is empty"),
            (long_name.as_str(), "", "more than 512 bytes"),
            ("a/f\n", "", "control character"),
            ("a/f\u{85}", "", "control character"),
            ("a/folder/", "", "between slashes"),
            ("a//f", "", "between slashes"),
            ("a/b/../f", "", "between slashes"),
        ] {
            let error = AppFileIdV1::parse(path, variant).expect_err(path);
            assert!(error.contains(reason) && error.len() < 300, "{error}");
        }
    }

    #[test]
    fn the_extension_gives_the_default_format() {
        for format in AppFormatV1::ALL {
            assert_eq!(AppFormatV1::parse(format.as_str()), Some(format));
            assert_eq!(AppFormatV1::of_file_name(&format!("a.b.{}", format.as_str())), format);
        }
        assert_eq!(AppFormatV1::of_file_name("conf/DB.YML"), AppFormatV1::Yaml);
        assert_eq!(AppFormatV1::of_file_name("a.json/readme"), AppFormatV1::Text);
        assert_eq!(AppFormatV1::of_file_name("json"), AppFormatV1::Text);
    }
}
