//! The body of a request that begins or ends a drain.

use model::Name;
use model::api::input::{InputError, ObjectReader};
use model::api::sizes;
use model::row::{CheckV1, NodeV1, ServiceV1};
use serde_json::Value;

use crate::http::call::decode_failed;
use crate::http::error::ApiError;

/// A change of the drain of one node or instance.
#[derive(Debug)]
pub(super) struct DrainRequest {
    pub(super) node: Name,
    /// `None` for the node itself.
    pub(super) service_id: Option<Name>,
    pub(super) enable: bool,
    pub(super) reason: Name,
    /// Whether the end of the drain also brings back an instance that its own client has taken out.
    pub(super) overrules_client: bool,
}

impl DrainRequest {
    pub(super) fn parse(body: &Value) -> Result<Self, ApiError> {
        let request = Self::decode(body).map_err(decode_failed)?;
        let request = request.ok_or_else(|| ApiError::BadRequest("Must provide Enable".into()))?;

        request.check().map_err(ApiError::BadRequest)?;
        Ok(request)
    }

    /// Returns `None` if the body lacks `Enable`, which has no safe default.
    fn decode(body: &Value) -> Result<Option<Self>, InputError> {
        let mut fields = ObjectReader::new(body, "Drain")?;
        let node = fields.text(&["Node"])?.into();
        let has_id = fields.has("ServiceID");
        let id = fields.text(&["ServiceID"])?;
        let enable = fields.bool_option(&["Enable"])?;
        let reason = fields.text(&["Reason"])?.into();
        let overrules_client = fields.bool(&["OverruleClient"])?;
        fields.finish()?;

        let service_id = has_id.then(|| id.into());
        Ok(enable.map(|enable| Self { node, service_id, enable, reason, overrules_client }))
    }

    fn check(&self) -> Result<(), String> {
        if self.node.is_empty() {
            return Err("Must provide Node".into());
        }
        // An unset variable in a script must not widen the drain to a whole node.
        if self.service_id.as_deref() == Some("") {
            return Err("ServiceID is empty; leave it out to drain the whole node".into());
        }
        if self.enable && self.overrules_client {
            return Err("OverruleClient is only for the end of a drain".into());
        }

        let id = self.service_id.clone().unwrap_or_default();
        sizes::check_node(&NodeV1 { name: Name::clone(&self.node), ..NodeV1::default() })?;
        sizes::check_service(&ServiceV1 { id, ..ServiceV1::default() })?;
        let notes = Name::clone(&self.reason);
        sizes::check_health_check(&CheckV1 { notes, ..CheckV1::default() })
    }
}
