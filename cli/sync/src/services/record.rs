//! Instances in a form that does not depend on the system that has them.

use model::Name;
use model::row::{InstanceStatusV1, NameMap};
use serde_json::Value;

/// The keys of metadata that have the mark of a copy.
pub(crate) const OWNER_KEY: &str = "muster-sync";
pub(crate) const ORIGIN_KEY: &str = "muster-sync-origin";

/// An instance of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Instance {
    /// Unique within the service, and the same in each observation.
    pub(crate) id: Name,
    pub(crate) address: Name,
    pub(crate) port: u16,
    pub(crate) status: InstanceStatusV1,
    /// Whether it is up, but a check warns. Only catalogs know this state.
    pub(crate) has_warning: bool,
    /// Its weight in DNS; at least 1.
    pub(crate) weight: u16,
    pub(crate) tags: Vec<Name>,
    /// Without the mark. A target leaves out the pairs that its rules forbid.
    pub(crate) metadata: NameMap,
    /// What only the clients of Eureka or Nacos need, in the form of their adapter; else empty.
    pub(crate) record: String,
    /// Set if the instance is a copy, of any sync.
    pub(crate) mark: Option<CopyMark>,
}

impl Instance {
    /// Creates a healthy original with the weight 1.
    pub(crate) fn new(id: Name, address: Name, port: u16) -> Self {
        let (status, metadata) = (InstanceStatusV1::Up, NameMap::new());
        let (tags, record) = (Vec::new(), String::new());
        Self {
            id,
            address,
            port,
            status,
            has_warning: false,
            weight: 1,
            tags,
            metadata,
            record,
            mark: None,
        }
    }

    pub(crate) fn is_copy_of(&self, owner: &str) -> bool {
        self.mark.as_ref().is_some_and(|mark| &*mark.owner == owner)
    }

    /// Sets the metadata, and the mark that it may contain.
    pub(crate) fn with_marked_metadata(self, metadata: NameMap) -> Self {
        let Some(owner) = metadata.get(OWNER_KEY).cloned() else {
            return Self { metadata, ..self };
        };
        let origin = metadata.get(ORIGIN_KEY).cloned().unwrap_or_default();
        let rest =
            metadata.into_iter().filter(|(key, _)| ![OWNER_KEY, ORIGIN_KEY].contains(&&**key));
        Self { metadata: rest.collect(), mark: Some(CopyMark { owner, origin }), ..self }
    }

    /// Returns the metadata with the mark, as JSON.
    pub(crate) fn marked_metadata(&self) -> Value {
        let mark = self.mark.iter().flat_map(CopyMark::pairs);
        let pairs = self.metadata.iter().map(|(key, value)| (&**key, &**value));
        pairs.chain(mark).collect()
    }
}

/// The mark of a copy. The target stores it in metadata, labels or annotations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CopyMark {
    /// The sync that has made the copy, and alone may change it. In the other system, this is the
    /// sync's name with an id, such as `prod.3f9a12bc`, which is a valid label of Kubernetes.
    pub(crate) owner: Name,
    /// The system that has the original, for people. Any text without a password.
    pub(crate) origin: Name,
}

impl CopyMark {
    /// Returns the mark as metadata.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        [(OWNER_KEY, &*self.owner), (ORIGIN_KEY, &*self.origin)].into_iter()
    }
}

/// What a system says about one service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ObservedInstances {
    /// All instances, originals and copies. `None` means unknown: a failed, partial or filtered
    /// read must never look like an empty list.
    pub(crate) instances: Option<Vec<Instance>>,
    /// A line for each object that was left out, or the reason why the instances are unknown.
    pub(crate) problems: Vec<String>,
}

impl ObservedInstances {
    /// An empty list says that the service is gone.
    pub(crate) fn known(instances: Vec<Instance>) -> Self {
        Self { instances: Some(instances), problems: Vec::new() }
    }

    pub(crate) fn unknown(why: String) -> Self {
        Self { instances: None, problems: vec![why] }
    }
}

/// The writes that bring the copies of one service up to date.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServiceChange {
    /// The name of the service in the target.
    pub(crate) service: Name,
    /// The mark of the sync's copies.
    pub(crate) mark: CopyMark,
    /// Copies to create or replace. They must be written before any removal.
    pub(crate) put: Vec<Instance>,
    /// Copies to remove.
    pub(crate) remove: Vec<Instance>,
    /// The sync's other copies, which stay as they are.
    pub(crate) keep: Vec<Instance>,
}
