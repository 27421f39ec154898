//! The server's side of the SASL mechanism DIGEST-MD5 (RFC 2831), without encryption.

use std::collections::BTreeMap;

use md5::{Digest as _, Md5};
use model::hash::md5_text;
use model::text::hex;

/// The realm that ZooKeeper announces.
const REALM: &str = "zk-sasl-md5";

/// Maximum size of a client's response, in bytes (RFC 2831 §2.1.2).
const RESPONSE_BYTES_MAX: usize = 4_096;

/// Why a login is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SaslError {
    #[error("the setting zookeeper.sasl_users has no users")]
    NoUsers,
    #[error("only DIGEST-MD5 is offered, and not Kerberos; use DigestLoginModule or a certificate")]
    OtherMechanism,
    #[error("the client's response is malformed, or asks for encryption or for another user")]
    Malformed,
    #[error("zookeeper.sasl_users has no such name and password")]
    WrongPassword,
}

/// A challenge, which can be answered once.
pub(crate) struct SaslChallenge {
    nonce: String,
}

/// A user whose password the client knows.
pub(crate) struct SaslUser<'a> {
    pub(crate) name: &'a str,
    pub(crate) password: &'a str,
    /// The last message for the client.
    pub(crate) proof: String,
}

impl SaslChallenge {
    pub(crate) fn new(random: [u8; 16]) -> Self {
        Self { nonce: hex(&random) }
    }

    /// Returns the first message for the client.
    pub(crate) fn text(&self) -> String {
        format!(
            r#"realm="{REALM}",nonce="{}",qop="auth",charset=utf-8,algorithm=md5-sess"#,
            self.nonce
        )
    }

    /// Checks the client's response. `users` has the password for each name.
    pub(crate) fn verify<'a>(
        self,
        response: &[u8],
        users: &BTreeMap<&'a str, &'a str>,
    ) -> Result<SaslUser<'a>, SaslError> {
        let fields = parse(response).ok_or(SaslError::Malformed)?;
        let field = |name: &str| fields.get(name).map(String::as_str).ok_or(SaslError::Malformed);
        let (name, cnonce, uri) = (field("username")?, field("cnonce")?, field("digest-uri")?);
        if field("qop").is_ok_and(|qop| qop != "auth")
            || field("authzid").is_ok_and(|id| id != name)
        {
            return Err(SaslError::Malformed);
        }
        let (&name, &password) = users.get_key_value(name).ok_or(SaslError::WrongPassword)?;
        let secret =
            [name, field("realm").unwrap_or_default(), password].map(hashed_form).join(&b':');
        let (nonce, acting) =
            (self.nonce, field("authzid").map(|id| format!(":{id}")).unwrap_or_default());
        let nonces = format!(":{nonce}:{cnonce}{acting}");
        let key = md5_text(&[&Md5::digest(secret)[..], nonces.as_bytes()].concat());
        let signature = |method: &str| {
            let target = md5_text(format!("{method}:{uri}").as_bytes());
            md5_text(format!("{key}:{nonce}:00000001:{cnonce}:auth:{target}").as_bytes())
        };
        // The time of this comparison reveals nothing, because the next attempt has another nonce.
        if field("response")? != signature("AUTHENTICATE") {
            return Err(SaslError::WrongPassword);
        }
        Ok(SaslUser { name, password, proof: format!("rspauth={}", signature("")) })
    }
}

/// Reads a list of `name=value` and `name="value"`. No name may occur twice.
fn parse(response: &[u8]) -> Option<BTreeMap<String, String>> {
    let mut rest = str::from_utf8(response).ok().filter(|it| it.len() <= RESPONSE_BYTES_MAX)?;
    let mut fields = BTreeMap::new();
    loop {
        rest = rest.trim_start_matches([',', ' ', '\t', '\r', '\n']);
        if rest.is_empty() {
            return Some(fields);
        }
        let (name, after) = rest.split_once('=')?;
        let value;
        (value, rest) = parse_value(after.trim_start())?;
        if fields.insert(name.trim_end().to_ascii_lowercase(), value).is_some() {
            return None;
        }
    }
}

/// Returns the value at the start of a text, and the rest.
fn parse_value(text: &str) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (value, rest) = text.split_once(',').unwrap_or((text, ""));
        return Some((value.trim_end().to_owned(), rest));
    };
    let (mut value, mut characters) = (String::new(), quoted.chars());
    loop {
        match characters.next()? {
            '"' => return Some((value, characters.as_str())),
            '\\' => value.push(characters.next()?),
            character => value.push(character),
        }
    }
}

/// Returns a text in Latin-1 if possible, or else in UTF-8 (RFC 2831 §2.1.2.1).
fn hashed_form(text: &str) -> Vec<u8> {
    let latin1: Result<Vec<u8>, _> = text.chars().map(u8::try_from).collect();
    latin1.unwrap_or_else(|_| text.into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The values are those of RFC 2831 §4.
    #[test]
    fn only_the_right_password_for_this_nonce_is_accepted() {
        let verify = |nonce: &str, password, more: &str| {
            let response = format!(
                "username=\"chris\",realm=\"elwood.innosoft.com\",cnonce=\"OA6MHXh6VqTrRk\",\
                 digest-uri=\"imap/elwood.innosoft.com\",response=d388dad90d4bbd760a152321f2143af7,{more}"
            );
            let users = BTreeMap::from([("chris", password)]);
            SaslChallenge { nonce: nonce.into() }
                .verify(response.as_bytes(), &users)
                .map(|it| it.proof)
        };
        let nonce = "OA6MG9tEQGm2hh";
        assert_eq!(
            verify(nonce, "secret", "qop=auth").as_deref(),
            Ok("rspauth=ea40f60335c427b5527b84dbabcdfffd")
        );
        assert_eq!(verify(nonce, "other", ""), Err(SaslError::WrongPassword));
        assert_eq!(verify("next", "secret", "nonce=OA6MG9tEQGm2hh"), Err(SaslError::WrongPassword));
        for more in ["authzid=root", "qop=auth-conf", "username=root", "a=\""] {
            assert_eq!(verify(nonce, "secret", more), Err(SaslError::Malformed), "{more}");
        }
    }

    proptest! {
        #[test]
        fn quoted_values_survive_and_no_text_panics(value in r#"[aé=", \\]{0,12}"#) {
            let _ = parse(value.as_bytes());
            let fields = parse(format!("A = {value:?}, b=1").as_bytes());
            let wanted = [("a".to_owned(), value), ("b".to_owned(), "1".to_owned())];
            prop_assert_eq!(fields, Some(BTreeMap::from(wanted)));
        }
    }
}
