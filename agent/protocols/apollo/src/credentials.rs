//! Finds the token of a request.

use std::sync::Arc;

use adapter::http::{HttpParams, HttpRequest, StatusCode};
use adapter::{AdapterContext, Sender};
use axum::extract::{FromRequest, Request};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cluster::acl::{LoginClient, LoginError};
use model::Name;
use model::acl::SignedText;

use crate::error::{ApolloError, ApolloResult};
use crate::handler::ApolloHandler;

/// A signature is refused if its time differs from ours by this many milliseconds.
const SKEW_MS: u64 = 60_000;

/// A request whose sender is known.
pub(crate) struct AuthenticatedRequest {
    pub(crate) api: Arc<ApolloHandler>,
    pub(crate) request: HttpRequest,
    pub(crate) query: HttpParams,
    pub(crate) sender: Sender,
}

impl FromRequest<Arc<ApolloHandler>> for AuthenticatedRequest {
    type Rejection = ApolloError;

    async fn from_request(request: Request, api: &Arc<ApolloHandler>) -> ApolloResult<Self> {
        let request = HttpRequest::from_request(request, api).await?;
        let context = &api.reader.context;
        let token = sent_token(context, &request).await?;
        let sender = context.in_team_namespace(context.sender(token, Some(request.client))).await?;
        Ok(Self { api: Arc::clone(api), query: request.query(), request, sender })
    }
}

/// Returns the token that a client has sent, or with whose secret it has signed its request.
pub(crate) async fn sent_token(
    context: &AdapterContext,
    request: &HttpRequest,
) -> ApolloResult<Option<Name>> {
    let Some(header) = authorization(context, request) else { return Ok(None) };
    Ok(Some(match header.strip_prefix("Apollo ") {
        Some(signature) => Box::pin(signer(context, request, signature)).await?,
        None => request.bearer_token().unwrap_or(header).into(),
    }))
}

/// Returns the header with the credentials. Without ACLs, it makes no difference.
pub(crate) fn authorization<'a>(context: &AdapterContext, of: &'a HttpRequest) -> Option<&'a str> {
    let header = of.header("authorization").map(str::trim);
    header.filter(|text| context.agent.acl_enabled && !text.is_empty())
}

/// Checks a signature, and returns the token of its access key.
async fn signer(context: &AdapterContext, request: &HttpRequest, sent: &str) -> ApolloResult<Name> {
    let refusal = |message: &str| ApolloError::new(StatusCode::UNAUTHORIZED, message);
    let time = request.header("timestamp").unwrap_or_default();
    if !time.parse().is_ok_and(|time: u64| time.abs_diff(context.clock.wall_ms()) < SKEW_MS) {
        return Err(refusal("RequestTimeTooSkewed"));
    }
    let mut text = format!("{time}\n{}", request.path());
    if let Some(query) = request.uri.query().filter(|query| !query.is_empty()) {
        text.extend(["?", query]);
    }
    let (app, signature) = sent.rsplit_once(':').unwrap_or_default();
    let signature = BASE64_STANDARD.decode(signature).unwrap_or_default().into();
    let signed = SignedText { key_name: app.into(), text: text.into(), signature };
    let client = LoginClient { address: Some(request.client), protocol: context.protocol };
    match context.agent.cluster.authorizer.verify_signature(signed, client).await {
        Err(LoginError::Refused) => Err(refusal("Unauthorized")),
        token => Ok(token?),
    }
}
