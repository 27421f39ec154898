//! Finds the token of a request.

use adapter::http::{HttpRequest, StatusCode};
use adapter::{AdapterContext, Sender};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cluster::acl::{LoginClient, LoginError};
use model::Name;
use model::acl::SignedText;

use crate::error::{ApolloError, ApolloResult};

/// A signature is refused if its time differs from ours by this many milliseconds.
const SKEW_MS: u64 = 60_000;

/// The credentials that a request presents as proof of its sender.
pub(crate) enum Credentials {
    None,
    Token(Name),
    Signature { signed: SignedText, time_ms: Option<u64> },
}

impl Credentials {
    /// Reads the headers. Without ACLs, they make no difference.
    pub(crate) fn of(context: &AdapterContext, request: &HttpRequest) -> Self {
        let header = request.header("authorization").map(str::trim);
        let Some(header) = header.filter(|text| context.agent.acl_enabled && !text.is_empty())
        else {
            return Self::None;
        };
        let Some(signature) = header.strip_prefix("Apollo ") else {
            return Self::Token(request.bearer_token().unwrap_or(header).into());
        };
        let (app, signature) = signature.rsplit_once(':').unwrap_or_default();
        let time = request.header("timestamp").unwrap_or_default();
        let mut text = format!("{time}\n{}", request.path());
        if let Some(query) = request.uri.query().filter(|query| !query.is_empty()) {
            text.extend(["?", query]);
        }
        let signature = BASE64_STANDARD.decode(signature).unwrap_or_default().into();
        let signed = SignedText { key_name: app.into(), text: text.into(), signature };
        Self::Signature { signed, time_ms: time.parse().ok() }
    }

    /// Checks a signature, and returns the sender with its token.
    pub(crate) async fn sender(
        self,
        context: &AdapterContext,
        address: std::net::IpAddr,
    ) -> ApolloResult<Sender> {
        let refusal = |message: &str| ApolloError::new(StatusCode::UNAUTHORIZED, message);
        let token = match self {
            Self::None => None,
            Self::Token(token) => Some(token),
            Self::Signature { signed, time_ms } => {
                if time_ms.is_none_or(|time| time.abs_diff(context.clock.wall_ms()) >= SKEW_MS) {
                    return Err(refusal("RequestTimeTooSkewed"));
                }
                let client = LoginClient { address: Some(address), protocol: context.protocol };
                let authorizer = &context.agent.cluster.authorizer;
                match Box::pin(authorizer.verify_signature(signed, client)).await {
                    Ok(token) => Some(token),
                    Err(LoginError::Refused) => return Err(refusal("Unauthorized")),
                    Err(LoginError::Rpc(error)) => return Err(error.into()),
                }
            }
        };
        Ok(context.sender(token, Some(address)))
    }
}
