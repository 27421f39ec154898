//! The keys with which requests to AWS are signed.

/// An access key, and the session token that a temporary one has. All parts are kept secret.
#[derive(Clone)]
#[cfg_attr(test, derive(Debug, PartialEq))]
pub(super) struct AwsCredentials {
    key_id: String,
    secret_key: String,
    session_token: Option<String>,
}

impl AwsCredentials {
    /// Checks that the parts can be sent in headers. `session_token` may be empty.
    pub(super) fn new(key_id: &str, secret_key: &str, session_token: &str) -> Result<Self, String> {
        if key_id.is_empty() || secret_key.is_empty() {
            return Err("the id of the access key or its secret is missing".to_owned());
        }
        let is_printable = |part: &str| part.bytes().all(|byte| byte.is_ascii_graphic());
        if ![key_id, secret_key, session_token].into_iter().all(is_printable) {
            return Err(
                "the credentials contain a space or a character outside of ASCII".to_owned()
            );
        }

        Ok(Self {
            key_id: key_id.to_owned(),
            secret_key: secret_key.to_owned(),
            session_token: (!session_token.is_empty()).then(|| session_token.to_owned()),
        })
    }

    /// Like [`Self::new`], but returns `None` if neither part of the access key is given.
    pub(super) fn if_given(
        key_id: &str,
        secret_key: &str,
        session_token: &str,
    ) -> Option<Result<Self, String>> {
        let is_given = !key_id.is_empty() || !secret_key.is_empty();
        is_given.then(|| Self::new(key_id, secret_key, session_token))
    }

    /// Converts to the type of the signing library, whose debug format shows the key's id.
    pub(super) fn for_signing(&self) -> aws_credential_types::Credentials {
        let token = self.session_token.clone();
        aws_credential_types::Credentials::new(
            &self.key_id,
            &self.secret_key,
            token,
            None,
            "muster",
        )
    }
}
