//! Renews the lease of an instance that sends heartbeats.

use std::time::Duration;

use adapter::{HeartbeatResult, Sender};
use model::acl::Access;

use super::instance::{HeartbeatTimes, InstanceAddress};
use super::{NamingService, lease_scope};
use crate::error::NacosResult;
use crate::names::ServiceName;

/// Longest time that a heartbeat waits for the leader. It is accepted without an answer after that.
const RENEWAL_WAIT: Duration = Duration::from_secs(1);

impl NamingService {
    /// Renews the lease of an instance. Returns its TTL in milliseconds, or `None` if it has none.
    /// Fails with 503 if the client should use another server.
    pub(crate) async fn renew(
        &self,
        sender: &Sender,
        service: &ServiceName,
        endpoint: &InstanceAddress,
    ) -> NacosResult<Option<u64>> {
        let (name, id) = (&service.catalog, endpoint.lease_id(service));
        self.access.require_service(sender, Access::Write, name).await?;
        let renewed = self.renew_lease(sender, name, id).await?;
        if renewed.is_some() {
            let cluster = &self.access.context.agent.cluster;
            cluster.admit_heartbeat(sender.address, &lease_scope(sender), name, id)?;
        }
        Ok(renewed)
    }

    async fn renew_lease(
        &self,
        sender: &Sender,
        service: &str,
        id: u64,
    ) -> NacosResult<Option<u64>> {
        let (context, scope) = (&self.access.context, lease_scope(sender));
        Ok(match context.renew_instance(&scope, service, id, RENEWAL_WAIT).await? {
            HeartbeatResult::Renewed(ttl_ms) => Some(ttl_ms),
            HeartbeatResult::Queued => Some(HeartbeatTimes::DEFAULT.timeout),
            HeartbeatResult::Unknown => None,
        })
    }
}
