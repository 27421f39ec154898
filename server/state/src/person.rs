//! Recognises the tokens of one person, who gets a new one at each login.
//!
//! The accessor id of such a token is a UUID of version 8 (RFC 9562 §5.8), whose second half is a hash of
//! the person. Drafts and votes store accessor ids, so they know the person after the token has ended.

use model::AclId;
use model::row::AclTokenV1;
use sha2::{Digest as _, Sha256};

/// Returns the accessor id for a new token. `person` must be a text that the person cannot choose.
pub fn accessor_of_person(random: AclId, person: &str) -> AclId {
    let mut bytes = random.0;
    bytes[8..].copy_from_slice(&Sha256::digest(person)[..8]);
    bytes[6] = 0x80 | bytes[6] & 0x0f;
    bytes[8] = 0x80 | bytes[8] & 0x3f;
    AclId(bytes)
}

/// Whether a sign-in was made with the secret that a user's token has now. That secret is its person.
pub(crate) fn is_sign_in_of(sign_in: &AclTokenV1, user: &AclTokenV1) -> bool {
    accessor_of_person(sign_in.accessor, &user.secret.0) == sign_in.accessor
}

/// Whether two accessor ids are from logins of one person.
pub(crate) fn is_same_person(one: &str, other: &str) -> bool {
    let person = |accessor: &str| {
        let AclId(bytes) = accessor.parse().ok()?;
        bytes.last_chunk::<8>().copied().filter(|_| bytes[6] >> 4 == 8)
    };
    person(one).is_some_and(|one| Some(one) == person(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_logins_of_one_person_are_the_same() {
        let [first, second, other] = [(1, "ann"), (2, "ann"), (1, "bo")]
            .map(|(byte, person)| accessor_of_person(AclId([byte; 16]), person).to_string());
        assert!(first != second && is_same_person(&first, &second));
        assert!(!is_same_person(&first, &other));

        let chosen = |digit| format!("0000000{digit}-0000-0000-0000-000000000000");
        assert!(!is_same_person(&chosen(1), &chosen(2)));
    }
}
