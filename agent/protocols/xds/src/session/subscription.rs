//! What a client wants and has of one type of resources, with the protocol's rules for versions and nonces.

use std::collections::{BTreeMap, BTreeSet};

use adapter::grpc::{GrpcCode, GrpcStatus};
use model::Name;

use crate::messages::{DiscoveryResponse, ResourceType, TypedMessage};
use crate::resources::{NAME_BYTES_MAX, Resource, ResourceName, SEPARATOR};

/// Maximum number of names in a request.
const NAMES_MAX: usize = 16_384;

/// The resources of one type on one stream.
///
/// A client gets no further response until it has accepted or rejected the last one. So a slow client
/// skips states, and each verdict belongs to one known response.
pub(super) struct Subscription {
    kind: ResourceType,
    /// `None` until the first request.
    names: Option<BTreeSet<Name>>,
    /// Whether the client wants all resources, besides those that it names.
    pub(super) is_wildcard: bool,
    /// Whether any request had names. From then on, an empty list means none instead of all.
    has_named: bool,
    /// The digest of each resource that the client has got.
    sent: BTreeMap<Name, u64>,
    /// The resources that may differ from those that the client has got.
    outdated: BTreeSet<Name>,
    /// For a type that is sent whole: whether any resource may differ.
    pub(super) is_outdated: bool,
    /// The number of responses so far, which is also the last nonce.
    responses: u64,
    awaited: Option<SentResponse>,
    /// Whether the client has rejected the last response.
    pub(super) was_rejected: bool,
}

/// A response that the client has not accepted or rejected yet.
pub(super) struct SentResponse {
    pub(super) version: u64,
    pub(super) names: Vec<Name>,
}

impl Subscription {
    pub(super) fn new(kind: ResourceType) -> Self {
        Self {
            kind,
            names: None,
            is_wildcard: false,
            has_named: false,
            sent: BTreeMap::new(),
            outdated: BTreeSet::new(),
            is_outdated: false,
            responses: 0,
            awaited: None,
            was_rejected: false,
        }
    }

    /// Takes the names of a request, whatever its nonce: the last request always has the client's present
    /// wishes. Returns whether these have changed.
    pub(super) fn on_names(&mut self, listed: &[String]) -> Result<bool, GrpcStatus> {
        if listed.len() > NAMES_MAX {
            let text = format!("a request may have {NAMES_MAX} names");
            return Err(GrpcStatus::new(GrpcCode::ResourceExhausted, text));
        }

        let mut wanted: BTreeSet<&str> = listed.iter().map(String::as_str).collect();
        self.has_named |= !wanted.is_empty();
        // No such resource exists, and the client must still get the others.
        wanted.retain(|name| name.len() <= NAME_BYTES_MAX);
        let is_wildcard = self.kind.is_sent_whole() && (wanted.remove("*") || !self.has_named);
        let is_same = |old: &BTreeSet<Name>| old.iter().map(|it| &**it).eq(wanted.iter().copied());
        if is_wildcard == self.is_wildcard && self.names.as_ref().is_some_and(is_same) {
            return Ok(false);
        }

        let old = self.names.take().unwrap_or_default();
        let new: BTreeSet<Name> = wanted.into_iter().map(Name::from).collect();
        for name in old.symmetric_difference(&new) {
            self.sent.remove(name);
        }
        self.outdated.retain(|name| new.contains(name));
        self.outdated.extend(new.difference(&old).cloned());
        self.names = Some(new);
        self.is_wildcard = is_wildcard;
        self.is_outdated = true;
        Ok(true)
    }

    /// Returns the response that a request with this nonce accepts or rejects, if there is one.
    pub(super) fn on_nonce(&mut self, nonce: &str, is_rejected: bool) -> Option<SentResponse> {
        let response = self.awaited.take_if(|_| nonce.parse() == Ok(self.responses))?;
        self.was_rejected = is_rejected;
        Some(response)
    }

    pub(super) fn is_requested(&self) -> bool {
        self.names.is_some()
    }

    pub(super) fn is_awaiting(&self) -> bool {
        self.awaited.is_some()
    }

    pub(super) fn has_responded(&self) -> bool {
        self.responses > 0
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &Name> {
        self.names.iter().flatten()
    }

    pub(super) fn wants(&self, name: &str) -> bool {
        self.names.as_ref().is_some_and(|names| names.contains(name))
    }

    pub(super) fn sent_names(&self) -> impl Iterator<Item = &Name> {
        self.sent.keys()
    }

    pub(super) fn has_sent(&self, name: &str) -> bool {
        self.sent.contains_key(name)
    }

    /// Whether the client may lack the newest state of a resource.
    pub(super) fn may_lack(&self, name: &str) -> bool {
        self.outdated.contains(name) || self.is_awaiting()
    }

    /// Notes that a resource may have changed.
    pub(super) fn outdate(&mut self, name: &str) {
        self.outdated.extend(self.names.as_ref().and_then(|names| names.get(name)).cloned());
    }

    /// Has a resource sent again, even if it has not changed.
    pub(super) fn repeat(&mut self, name: &str) {
        self.sent.remove(name);
        self.outdate(name);
    }

    /// Notes that all resources of a service may have changed.
    pub(super) fn outdate_service(&mut self, service: &str) {
        self.outdate(service);
        let prefix = Name::from(format!("{service}{SEPARATOR}"));
        let later = self.names.iter().flat_map(|names| names.range(Name::clone(&prefix)..));
        let own = later.take_while(|name| name.starts_with(&*prefix));
        self.outdated.extend(own.filter(|it| ResourceName::parse(it).service == service).cloned());
    }

    /// Returns the resources that may have changed, and forgets them.
    pub(super) fn take_outdated(&mut self) -> BTreeSet<Name> {
        std::mem::take(&mut self.outdated)
    }

    /// Whether the client has another state of this resource.
    pub(super) fn replaces(&self, name: &str, resource: &Resource) -> bool {
        self.sent.get(name).is_some_and(|digest| *digest != resource.digest)
    }

    /// Returns a response with those of the resources that the client lacks, if it lacks any.
    pub(super) fn send_lacking(
        &mut self,
        mut resources: Vec<(Name, Resource)>,
    ) -> Option<DiscoveryResponse> {
        resources.retain(|(name, resource)| self.sent.get(name) != Some(&resource.digest));
        (!resources.is_empty()).then(|| self.send(resources))
    }

    /// Returns a response with all these resources, unless the client has exactly them.
    pub(super) fn send_whole(
        &mut self,
        resources: Vec<(Name, Resource)>,
    ) -> Option<DiscoveryResponse> {
        self.is_outdated = false;
        self.outdated.clear();
        let is_known = |(name, it): &(Name, Resource)| self.sent.get(name) == Some(&it.digest);
        let is_same = resources.len() == self.sent.len() && resources.iter().all(is_known);
        // A client with a wildcard waits for the first response, even if that is empty.
        if is_same && (self.has_responded() || !self.is_wildcard) {
            return None;
        }
        self.sent.clear();
        Some(self.send(resources))
    }

    fn send(&mut self, resources: Vec<(Name, Resource)>) -> DiscoveryResponse {
        let type_url = self.kind.url().to_owned();
        let mut names = Vec::with_capacity(resources.len());
        let mut messages = Vec::with_capacity(resources.len());
        for (name, Resource { bytes, digest }) in resources {
            self.sent.insert(Name::clone(&name), digest);
            names.push(name);
            messages.push(TypedMessage { type_url: type_url.clone(), value: bytes });
        }
        // The version stands for all that the client has of this type. It is the same on all agents.
        let version = self.sent.values().fold(0, |all, digest| all ^ digest);
        self.responses += 1;
        self.awaited = Some(SentResponse { version, names });
        DiscoveryResponse {
            version: format!("{version:016x}"),
            resources: messages,
            type_url,
            nonce: self.responses.to_string(),
        }
    }
}

/// Whether a version is one that an agent has given to at least one resource.
pub(super) fn is_own_version(version: &str) -> bool {
    version.len() == 16 && u64::from_str_radix(version, 16).is_ok_and(|digest| digest != 0)
}
