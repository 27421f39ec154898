//! The objects that a client must be allowed to read to get a line of the log. See [`agent::http::LogSource`].

use std::fmt;

use agent::http::LogPermission;
use model::DEFAULT_NAMESPACE;
use model::acl::Resource;
use tracing::field::{Field, Visit};

/// The objects that the fields of one event name.
#[derive(Default)]
pub(super) struct LineSubjects {
    namespace: Option<String>,
    objects: Vec<(Resource, Vec<u8>)>,
}

impl LineSubjects {
    pub(super) fn are_readable(&self, may_read: &LogPermission) -> bool {
        let namespace = self.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE);
        self.objects.iter().all(|(resource, name)| may_read(namespace, *resource, name))
    }
}

impl Visit for LineSubjects {
    fn record_bytes(&mut self, field: &Field, value: &[u8]) {
        self.objects.extend(resource_of(field).map(|resource| (resource, value.to_vec())));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "namespace" => self.namespace = Some(value.to_owned()),
            _ => self.record_bytes(field, value.as_bytes()),
        }
    }

    fn record_debug(&mut self, field: &Field, _: &dyn fmt::Debug) {
        debug_assert!(resource_of(field).is_none(), "{field} must be a string or bytes");
    }
}

/// Returns the kind of object that a field names. `None` for the fields that are written to the log.
pub(super) fn resource_of(field: &Field) -> Option<Resource> {
    match field.name() {
        "reads.node" => Some(Resource::Node),
        "reads.service" => Some(Resource::Service),
        "reads.session" => Some(Resource::Session),
        "reads.key" => Some(Resource::Key),
        _ => None,
    }
}
