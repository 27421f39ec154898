//! The client of a call, and its access to the namespaces that it names.
//!
//! In Polaris, a namespace need not be created. So a missing one is empty for reads, and is created
//! by the first write.

use std::net::IpAddr;
use std::sync::Arc;

use adapter::http::HttpRequest;
use adapter::{AdapterContext, ClientConnection, Sender, if_namespace_exists};
use model::command::{NamespaceCommandV1, NamespaceSettingsV1};
use model::namespace::namespace_for_id;
use model::rpc::{Body, Op, RpcError};
use model::{DEFAULT_NAMESPACE, Name};

use crate::error::{PolarisError, PolarisResult};

/// Maximum size of the name of a namespace in bytes, as in Polaris.
const NAMESPACE_BYTES_MAX: usize = 128;

/// A unary call or a stream.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) context: Arc<AdapterContext>,
    pub(crate) connection: Arc<ClientConnection>,
    token: Option<Name>,
    address: IpAddr,
}

impl Call {
    pub(crate) fn new(context: &Arc<AdapterContext>, request: &HttpRequest) -> Self {
        let (context, connection) = (Arc::clone(context), Arc::clone(&request.connection));
        let call = Self { context, connection, token: None, address: request.client };
        call.or_token(request.header("x-polaris-token").unwrap_or_default())
    }

    /// Uses this token unless the call has one. Without ACLs, tokens are ignored, so that all clients
    /// share their answers.
    pub(crate) fn or_token(self, token: &str) -> Self {
        let is_used = !token.is_empty() && self.context.agent.acl_enabled;
        Self { token: self.token.or_else(|| is_used.then(|| token.into())), ..self }
    }

    /// Returns the client in the namespace that has this name in Polaris.
    pub(crate) fn sender(&self, namespace: &str) -> PolarisResult<Sender> {
        let sender = self.context.sender(self.token.clone(), Some(self.address));
        if matches!(namespace, "" | DEFAULT_NAMESPACE) {
            return Ok(sender);
        }
        check_name("namespace", namespace, NAMESPACE_BYTES_MAX, &['/'])?;
        Ok(Sender { namespace: namespace_for_id(namespace), ..sender })
    }

    /// Sends an operation to the leader. Fails at once during an outage, because clients would give
    /// up before they learn the reason.
    pub(crate) async fn ask(&self, sender: &Sender, op: Op) -> Result<Body, RpcError> {
        if self.context.agent.cluster.contact.is_unreachable() {
            return Err(RpcError::NoServers);
        }
        Ok(self.context.ask(sender, op).await?.body)
    }

    /// Makes a write. If the namespace is missing, creates it and repeats the write.
    pub(crate) async fn write_creating<T, F: Future<Output = Result<T, RpcError>>>(
        &self,
        sender: &Sender,
        write: impl Fn() -> F,
    ) -> PolarisResult<T> {
        if let Some(result) = if_namespace_exists(write().await)? {
            return Ok(result);
        }
        let name = &sender.namespace;
        let settings = NamespaceSettingsV1 { name: Name::clone(name), ..Default::default() };
        let create = Op::NamespaceWrite(Box::new(NamespaceCommandV1::Create(settings)));
        let in_default = Sender { namespace: DEFAULT_NAMESPACE.into(), ..sender.clone() };
        self.ask(&in_default, create).await.map_err(|error| {
            let PolarisError { code, info } = error.into();
            PolarisError::new(code, format!("cannot create the namespace {name}: {info}"))
        })?;
        Ok(write().await?)
    }
}

/// Fails unless a name has 1 to `bytes_max` bytes, and no spaces, control characters or `forbidden`
/// characters.
pub(crate) fn check_name(
    what: &str,
    name: &str,
    bytes_max: usize,
    forbidden: &[char],
) -> PolarisResult<()> {
    if !(1..=bytes_max).contains(&name.len()) {
        let text = format!("the {what} must have 1 to {bytes_max} bytes, not {}", name.len());
        return Err(PolarisError::invalid(text));
    }
    match name.chars().find(|c| c.is_whitespace() || c.is_control() || forbidden.contains(c)) {
        Some(found) => Err(PolarisError::invalid(format!("the {what} cannot contain {found:?}"))),
        None => Ok(()),
    }
}
