//! The name of a token, and the format from which an auth method makes such names.
//!
//! The rows of tokens and auth methods have no field for them. So they follow the description, after a
//! NUL, and each release replicates and stores them with it.

use crate::id::Name;

const SEPARATOR: char = '\0';

/// The two texts in the field `description` of a token or an auth method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AclLabel<'a> {
    /// The description for operators.
    pub description: &'a str,
    /// `Name` of a token, or `TokenNameFormat` of an auth method. May be empty.
    pub name: &'a str,
}

impl<'a> AclLabel<'a> {
    /// Splits the stored text.
    pub fn of(stored: &'a str) -> Self {
        let (description, name) = stored.rsplit_once(SEPARATOR).unwrap_or((stored, ""));
        Self { description, name }
    }

    /// Returns the text to store. A NUL in the name becomes a space.
    pub fn stored(self) -> Name {
        let Self { description, name } = self;
        if name.is_empty() && !description.contains(SEPARATOR) {
            return description.into();
        }
        format!("{description}{SEPARATOR}{}", name.replace(SEPARATOR, " ")).into()
    }

    /// Returns the text by which logs and messages call the object.
    pub fn title(self) -> &'a str {
        if self.description.is_empty() { self.name } else { self.description }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_texts_come_back_as_they_were_given() {
        for description in ["", "web servers", "a\0b", "\0"] {
            for name in ["", "web"] {
                let label = AclLabel { description, name };
                assert_eq!(AclLabel::of(&label.stored()), label);
            }
        }
        assert_eq!(&*AclLabel { description: "plain", name: "" }.stored(), "plain");
    }
}
