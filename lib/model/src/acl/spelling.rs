//! Keeps the upper-case letters of an accessor id that a client has chosen.
//!
//! The row of a token stores its accessor id as bytes, and released rows never change. So the
//! spelling is stored among the links to roles, as the id of a role that cannot exist. Such a link
//! has no effect and is never shown, and servers of all releases store and copy it.
//!
//! | bytes of the link | content |
//! |---|---|
//! | 0 to 3 | one bit for each digit of the accessor id, set if it is in upper case |
//! | 4 to 9 | zeros. The id of a role is a UUID of version 4, so its byte 6 is never zero |
//! | 10 to 15 | the end of the accessor id, so that the link does not apply to clones |

use crate::id::AclId;
use crate::row::AclTokenV1;

impl AclTokenV1 {
    /// Returns the accessor id as the client spelled it.
    pub fn accessor_text(&self) -> String {
        let text = self.accessor.to_string();
        let is_own = |link: &&AclId| is_spelling(link) && link.0[10..] == self.accessor.0[10..];
        let Some(&AclId([a, b, c, d, ..])) = self.roles.iter().find(is_own) else { return text };
        let mut upper = u32::from_le_bytes([a, b, c, d]);
        let spell = |c: char| {
            let is_upper = upper & 1 == 1;
            upper >>= u32::from(c != '-');
            if is_upper { c.to_ascii_uppercase() } else { c }
        };
        text.chars().map(spell).collect()
    }

    /// Stores the spelling of the accessor id, which `text` contains. Removes any other spelling.
    #[must_use]
    pub fn spelled(mut self, text: &str) -> Self {
        self.roles.retain(|link| !is_spelling(link));
        let digits = text.bytes().filter(|c| *c != b'-').zip(0..u32::BITS);
        let upper: u32 = digits.map(|(c, digit)| u32::from(c.is_ascii_uppercase()) << digit).sum();
        if upper != 0 {
            let mut link = self.accessor;
            link.0[..4].copy_from_slice(&upper.to_le_bytes());
            link.0[4..10].fill(0);
            self.roles.push(link);
        }
        self
    }
}

fn is_spelling(link: &AclId) -> bool {
    link.0[4..10] == [0; 6]
}
