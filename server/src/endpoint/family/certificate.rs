//! Signs certificates and configures the certificate authority. Any server can sign, because the
//! keys are part of the replicated state. [`tls::authority`] makes the certificates.

use std::sync::Arc;
use std::time::Duration;

use model::LogIndex;
use model::command::Command;
use model::connect::{CaConfig, ConnectOp, ConnectReply};
use model::row::ServiceCaV1;
use model::rpc::{AgentCertificate, Body, CertificateRequest, Request, RpcError, RpcResult};
use rt::Rate;

use crate::config::NO_CONNECT;
use crate::endpoint::route::TimeLimits;
use crate::endpoint::table::OpRule;
use crate::endpoint::write::WriteScope;
use crate::endpoint::{Caller, Endpoint, WriteResult, rejected};

/// Consul's error text if `auto_encrypt.allow_tls` is off.
const NOT_ALLOWED: &str = "AutoEncrypt.AllowTLS must be enabled in order to use this endpoint";

impl Endpoint {
    /// Issues a certificate to an agent. The caller must have checked the permission for the node.
    pub(super) fn issue_certificate(
        &self,
        request: &CertificateRequest,
    ) -> Result<AgentCertificate, RpcError> {
        let config = &self.parts.config;
        let tls = tls::current(&config.tls);
        if !tls.issues_certificates() {
            return Err(rejected(NOT_ALLOWED));
        }
        if let Some(name) = request.dns_names.iter().find(|name| tls.is_reserved(name)) {
            return Err(rejected(format!("auto_encrypt.dns_san: {name} is reserved for servers")));
        }
        let authority = self.parts.consensus.state().connect().ok_or(RpcError::NotReady)?;
        let now_ms = self.parts.clock.wall_ms();
        tls::authority::sign_agent(&authority, &config.datacenter, request, now_ms)
            .map_err(rejected)
    }

    /// Makes sure that the authority of services can handle an operation. In a secondary datacenter,
    /// the first such operation has the leader copy it. Returns the reply if the leader has
    /// answered in place of this server.
    pub(in crate::endpoint) async fn prepare_authority(
        &self,
        request: &Request,
        op: &ConnectOp,
        (rule, caller): (&OpRule, Caller),
        time: &TimeLimits,
    ) -> Option<RpcResult> {
        if matches!(op, ConnectOp::Intentions(_) | ConnectOp::WriteIntention(_)) {
            return None;
        }
        if self.parts.config.connect.is_none() {
            return Some(Err(rejected(NO_CONNECT)));
        }
        let primary = self.primary_datacenter()?;
        let is_ready = || {
            let state = self.parts.consensus.state();
            let stored = state.service_ca();
            stored.is_some_and(|stored| !op.signs() || stored.intermediate.is_some())
                // A former primary datacenter signs with its root until it has copied the roots.
                || self.role(&state).has_been_primary()
        };
        if *op == ConnectOp::Settings || is_ready() {
            return None;
        }
        if let Err(refusal) = self.authorize(request).await {
            return Some(Err(refusal));
        }
        let leadership = self.leadership.get();
        if !leadership.is_leader {
            return Some(match leadership.leader.filter(|_| caller != Caller::Server) {
                Some((_, leader)) => self.forward(leader, request, rule, time).await,
                None => Err(RpcError::NoLeader),
            });
        }
        // Leave time for the reply.
        let limit = Duration::from_millis(time.left_ms(self.now()).1) * 3 / 4;
        let failure = self.parts.duties.replication.authority.catch_up(limit).await.err();
        (!is_ready()).then(|| {
            Err(match failure {
                // Clients would take these words for a refusal of their own token.
                Some(error) if error.is_denied() => rejected(format!(
                    "CA has not finished initializing: the replication token of the servers \
                         needs operator:write in {primary}"
                )),
                Some(error) if !error.may_retry() => rejected(format!(
                    "CA has not finished initializing: cannot copy it from {primary}: {error}"
                )),
                _ => RpcError::NotReady,
            })
        })
    }

    /// Signs a certificate. The caller must have checked the permission.
    pub(super) fn sign(&self, op: &ConnectOp) -> RpcResult {
        let config = &self.parts.config;
        let authority = self.authority()?;
        let per_second = f64::from(authority.settings.signatures_per_second);
        self.signatures.set((per_second > 0.0).then_some(Rate { per_second, burst: per_second }));
        if !self.signatures.admit(&self.parts.clock) {
            return Err(RpcError::Busy);
        }
        let now_ms = self.parts.clock.wall_ms();
        let signed = match op {
            ConnectOp::SignLeaf { service, csr } => {
                tls::authority::sign_leaf(&authority, &config.datacenter, service, csr, now_ms)
            }
            ConnectOp::SignIntermediate { csr, .. } => {
                tls::authority::sign_intermediate(&authority, csr, now_ms)
            }
            _ => Err("this operation signs nothing".to_owned()),
        };
        let signed = signed.map_err(rejected)?;
        metrics::counter!("muster.connect.signed").increment(1);
        self.reply(self.parts.consensus.state().applied(), ConnectReply::Certificate(signed).into())
    }

    /// Returns the reply to [`ConnectOp::Settings`].
    pub(super) fn authority_settings(&self) -> Result<Body, RpcError> {
        let authority = self.authority()?;
        let first = self.parts.consensus.state().connect().map(|first| first.modify_index);
        let index = |stored: LogIndex| first.filter(|_| stored == LogIndex::ZERO).unwrap_or(stored);
        Ok(Body::from(ConnectReply::Settings {
            settings: authority.settings.clone(),
            create_index: index(authority.create_index),
            modify_index: index(authority.modify_index),
        }))
    }

    /// Carries out [`ConnectOp::Configure`].
    pub(super) async fn configure_authority(
        &self,
        frame: &WriteScope<'_>,
        config: &CaConfig,
        rotates: bool,
        is_forced: bool,
    ) -> WriteResult {
        config.check().map_err(rejected)?;
        self.parts.consensus.confirm_lease().await?;
        let old = self.authority()?;
        let new = if let Some(primary) = self.primary_datacenter() {
            if rotates || !config.key_pem.0.is_empty() {
                return Err(rejected(format!("only the primary datacenter {primary} has a root")));
            }
            ServiceCaV1 { settings: config.settings.clone(), ..ServiceCaV1::clone(&old) }
        } else {
            let (old, config, now_ms) =
                (Arc::clone(&old), config.clone(), self.parts.clock.wall_ms());
            let change =
                move || tls::authority::configure(&old, &config, rotates, is_forced, now_ms);
            let changed = tokio::task::spawn_blocking(change).await;
            changed.map_err(|_| RpcError::Leaving)?.map_err(rejected)?
        };
        let root = new.active_root().filter(|_| new.roots != old.roots).map(|root| root.id.clone());
        let (index, stored) = self.propose(frame, Command::ServiceCaV1(Box::new(new))).await?;
        if stored != Body::Bool(true) {
            return Err(rejected("the certificate authority was changed meanwhile; try again"));
        }
        if let Some(root) = root {
            tracing::info!(%root, is_forced, "rotated the root of the certificate authority");
        }
        Ok((index, Body::Done))
    }

    fn authority(&self) -> Result<Arc<ServiceCaV1>, RpcError> {
        let connect = self.parts.config.connect.as_ref().ok_or_else(|| rejected(NO_CONNECT))?;
        let state = self.parts.consensus.state();
        state.service_ca_or_first(&connect.config.settings).ok_or(RpcError::NotReady)
    }
}
