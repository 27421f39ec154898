//! The service Auth, and the identity of callers. The servers decide everything: this module passes
//! on what a client has shown, as part of the token of its requests.
//!
//! | module | contents |
//! |---|---|
//! | `methods` | the methods of the service |
//! | `permissions` | what a caller's roles allow, for the decisions that the agent makes itself |

mod methods;
mod permissions;

use adapter::grpc::GrpcCode;
use model::Name;
use model::etcd_auth::{EtcdAuthErrorV1, EtcdCaller, EtcdProof, EtcdToken};

pub(crate) use self::methods::*;
pub(crate) use self::permissions::require_root;
use crate::call::Credentials;
use crate::error::{EtcdError, EtcdResult};
use crate::local_member::LocalMember;

/// Maximum length of a token or a common name, in bytes.
const PROOF_BYTES_MAX: usize = 4_096;

/// Returns the token for the requests of a client. Use it for everything that the client causes,
/// because the servers check etcd's users and roles only for such tokens.
pub(crate) fn identify(member: &LocalMember, credentials: &Credentials<'_>) -> EtcdResult<Name> {
    caller_token(credentials, &member.context.listener.token)
}

/// Returns the secret of the ACL token in the token that a client has sent. It is empty if there is none.
pub(crate) fn own_secret(token: Option<&str>) -> Option<Name> {
    let caller = caller_token(&Credentials { token, common_name: None }, "").ok()?;
    Some(EtcdCaller::secret_in(&caller).into())
}

fn caller_token(credentials: &Credentials<'_>, listener_token: &str) -> EtcdResult<Name> {
    let token = credentials.token.map(|text| text.strip_prefix("Bearer ").unwrap_or(text));
    let token = token.filter(|text| !text.is_empty());
    // With a zero byte, the servers would take the listener's token for the client's own.
    let is_invalid = |text: &str| text.len() > PROOF_BYTES_MAX || text.contains('\0');
    if token.or(credentials.common_name).is_some_and(is_invalid) {
        return Err(EtcdError::INVALID_TOKEN);
    }
    let issued = token.and_then(EtcdToken::decode);
    let (proof, secret) = match (token, &issued) {
        (Some(text), Some(issued)) => (EtcdProof::Token(text), issued.secret.as_str()),
        // Any other token is the secret of an ACL token.
        (Some(text), None) => (EtcdProof::Token(""), text),
        (None, _) => {
            (credentials.common_name.map_or(EtcdProof::Missing, EtcdProof::Certificate), "")
        }
    };
    let secret = if secret.is_empty() { listener_token } else { secret };
    Ok(EtcdCaller { secret, proof }.encode())
}

impl From<EtcdAuthErrorV1> for EtcdError {
    fn from(error: EtcdAuthErrorV1) -> Self {
        use EtcdAuthErrorV1::{RoleEmpty, RootProtected, UserEmpty};
        let code = match error {
            UserEmpty | RoleEmpty | RootProtected => GrpcCode::InvalidArgument,
            _ => GrpcCode::FailedPrecondition,
        };
        Self::new(code, format!("etcdserver: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_acts_with_its_own_acl_token_or_that_of_the_listener() {
        let issued = |secret: &str| {
            EtcdToken { user: "bob".into(), signature: vec![1], secret: secret.into() }.encode()
        };
        let (shared, own) = (issued(""), issued("own"));
        for (token, common_name, secret, proof) in [
            (None, None, "listener", EtcdProof::Missing),
            (Some(""), Some("bob"), "listener", EtcdProof::Certificate("bob")),
            (Some(shared.as_str()), Some("root"), "listener", EtcdProof::Token(&shared)),
            (Some(own.as_str()), None, "own", EtcdProof::Token(&own)),
            (Some("secret"), Some("root"), "secret", EtcdProof::Token("")),
            (Some("Bearer secret"), None, "secret", EtcdProof::Token("")),
        ] {
            let found = caller_token(&Credentials { token, common_name }, "listener");
            let found = found.expect("short enough");
            assert!(EtcdCaller::decode(&found) == Some(EtcdCaller { secret, proof }), "{token:?}");
        }
        let credentials = Credentials { token: None, common_name: Some("a\0") };
        assert_eq!(caller_token(&credentials, ""), Err(EtcdError::INVALID_TOKEN));
        let long = "x".repeat(PROOF_BYTES_MAX + 1);
        let credentials = Credentials { token: Some(&long), common_name: None };
        assert_eq!(caller_token(&credentials, ""), Err(EtcdError::INVALID_TOKEN));
    }
}
