//! Decides what the client of one stream gets, and when (no I/O).
//!
//! gRPC names each resource that it wants, and asks for a cluster only after a route has named it. It gets
//! whatever it names. Envoy asks for all clusters, and fails a call whose route names a cluster that it
//! lacks. So it gets a new cluster and its endpoints before the route, and loses an old cluster only after
//! it has accepted the routes without it.
//!
//! | module | contents |
//! |---|---|
//! | `subscription` | the names, versions and nonces of one type of resources |
//! | `services` | the state of the services that the client follows |
//! | `route_rollout` | changes the routes of gRPC in two steps |

mod route_rollout;
mod services;
mod subscription;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use adapter::grpc::{GrpcCode, GrpcStatus};
use model::Name;
use model::traffic::xds::ALL_ROUTES;

use self::route_rollout::RouteRollout;
use self::services::FollowedServices;
use self::subscription::{SentResponse, Subscription, is_own_version};
use crate::caller::{CallerTraits, ClientProgram};
use crate::feeds::{FeedState, FeedSubject};
use crate::messages::{DiscoveryRequest, DiscoveryResponse, ResourceType};
use crate::resources::{self, Resource, ResourceName, RoutePlan};

/// Number of bytes of a client's reason for a rejection that are kept.
const REASON_BYTES_MAX: usize = 2 << 10;

/// A client's acceptance or rejection of a response.
pub(crate) struct ClientVerdict {
    pub(crate) kind: ResourceType,
    pub(crate) version: u64,
    /// The services that the response was about.
    pub(crate) services: Vec<Name>,
    /// The reason, if the client has rejected the response.
    pub(crate) rejection: Option<String>,
}

impl ClientVerdict {
    /// Returns the services that the reason names, or else all.
    pub(crate) fn blamed_services(&self) -> Vec<&Name> {
        let reason = self.rejection.as_deref().unwrap_or_default();
        let is_separator = |c: char| !c.is_alphanumeric() && !"-_.".contains(c);
        let words: BTreeSet<&str> = reason.split(is_separator).collect();
        let named: Vec<&Name> = self.services.iter().filter(|it| words.contains(&***it)).collect();
        if named.is_empty() { self.services.iter().collect() } else { named }
    }
}

/// The state of one stream.
pub(crate) struct Session {
    services: FollowedServices,
    clusters: Subscription,
    endpoints: Subscription,
    listeners: Subscription,
    routes: Subscription,
    /// By the name of the routes.
    rollouts: BTreeMap<Name, RouteRollout>,
    /// The services that the token may read; `None` until they are known.
    catalog: Option<Arc<[Name]>>,
    /// Whether the client has clusters from an earlier stream.
    is_resumed: bool,
    /// Whether [`Session::take_subjects`] has something new.
    has_new_subjects: bool,
    /// The reason why the stream must end.
    refusal: Option<GrpcStatus>,
}

impl Session {
    pub(crate) fn new(caller: CallerTraits) -> Self {
        Self {
            services: FollowedServices::new(caller),
            clusters: Subscription::new(ResourceType::Cluster),
            endpoints: Subscription::new(ResourceType::Endpoints),
            listeners: Subscription::new(ResourceType::Listener),
            routes: Subscription::new(ResourceType::Routes),
            rollouts: BTreeMap::new(),
            catalog: None,
            is_resumed: false,
            has_new_subjects: false,
            refusal: None,
        }
    }

    /// Takes a request. One for a type that Muster lacks gets no response, as the protocol wants it.
    pub(crate) fn on_request(
        &mut self,
        request: DiscoveryRequest,
    ) -> Result<Option<ClientVerdict>, GrpcStatus> {
        let Some(kind) = ResourceType::of(&request.type_url) else { return Ok(None) };
        if kind == ResourceType::Cluster && !self.clusters.is_requested() {
            self.is_resumed = is_own_version(&request.version);
        }
        let subscription = match kind {
            ResourceType::Cluster => &mut self.clusters,
            ResourceType::Endpoints => &mut self.endpoints,
            ResourceType::Listener => &mut self.listeners,
            ResourceType::Routes => &mut self.routes,
        };
        let judged = subscription.on_nonce(&request.nonce, request.rejection.is_some());
        if subscription.on_names(&request.names)? {
            self.choose_services();
        }
        let Some(SentResponse { version, names }) = judged else { return Ok(None) };
        let mut services = Vec::with_capacity(names.len());
        for name in &names {
            if kind == ResourceType::Routes && &**name == ALL_ROUTES {
                // The clusters that only the old routes have used can go now.
                self.clusters.is_outdated = true;
                services.extend(self.plans().map(|(service, _)| Name::clone(service)));
            } else {
                services.push(service_of(kind, name));
            }
        }
        let rejection = request
            .rejection
            .map(|it| it.message[..it.message.floor_char_boundary(REASON_BYTES_MAX)].to_owned());
        Ok(Some(ClientVerdict { kind, version, services, rejection }))
    }

    /// Takes the new state of a subject.
    pub(crate) fn on_state(&mut self, subject: &FeedSubject, state: FeedState) {
        match (subject, state) {
            (_, FeedState::Refused(status))
                if status.code != GrpcCode::PermissionDenied || *subject == FeedSubject::Names =>
            {
                self.refusal = Some(status);
            }
            (FeedSubject::Names, FeedState::Names(names)) => {
                self.catalog = Some(names);
                self.choose_services();
                self.clusters.is_outdated = true;
                self.routes.outdate(ALL_ROUTES);
            }
            (FeedSubject::Names, _) => {}
            (FeedSubject::Service(service), state) => {
                self.endpoints.outdate_service(service);
                if self.services.on_state(service, state) {
                    self.clusters.is_outdated = true;
                    self.listeners.is_outdated = true;
                    self.routes.outdate_service(service);
                    self.routes.outdate(ALL_ROUTES);
                }
            }
        }
    }

    /// Returns all subjects whose states the session needs, if these may have changed since the last call.
    pub(crate) fn take_subjects(&mut self) -> Option<BTreeSet<FeedSubject>> {
        std::mem::take(&mut self.has_new_subjects).then(|| {
            let services = self.services.names().cloned().map(FeedSubject::Service);
            services.chain(self.needs_catalog().then_some(FeedSubject::Names)).collect()
        })
    }

    /// Returns the next response that is due. Fails if the stream must end.
    pub(crate) fn next_response(&mut self) -> Result<Option<DiscoveryResponse>, GrpcStatus> {
        let all_denied = self.services.refusal_of_all().filter(|_| !self.needs_catalog());
        if let Some(status) = self.refusal.as_ref().or(all_denied) {
            return Err(status.clone());
        }
        Ok(self
            .next_clusters()
            .or_else(|| self.next_endpoints())
            .or_else(|| self.next_listeners())
            .or_else(|| self.next_routes()))
    }

    fn needs_catalog(&self) -> bool {
        self.clusters.is_wildcard || self.routes.wants(ALL_ROUTES)
    }

    fn choose_services(&mut self) {
        if !self.needs_catalog() {
            self.catalog = None;
        }
        self.rollouts.retain(|name, _| self.routes.wants(name));

        let routes = self.routes.names().filter(|name| &***name != ALL_ROUTES);
        let named = self.clusters.names().chain(self.endpoints.names()).chain(routes);
        let mut services: BTreeSet<Name> =
            named.map(|name| service_of(ResourceType::Cluster, name)).collect();
        services.extend(self.listeners.names().map(resources::dialled_service));
        services.extend(self.catalog.iter().flat_map(|names| names.iter().cloned()));
        self.services.follow(services);
        self.has_new_subjects = true;
    }

    /// Returns the known services of the catalog, with their routes.
    fn plans(&self) -> impl Iterator<Item = (&Name, &RoutePlan)> {
        let catalog = self.catalog.iter().flat_map(|names| names.iter());
        catalog.filter_map(|service| Some((service, self.services.known(service)?.1)))
    }

    /// Whether a client can be given all services of the catalog, without losing one that it has.
    fn knows_catalog(&self) -> bool {
        let lacks = |name: &Name| self.services.is_open(ResourceName::parse(name).service);
        // The names of the endpoints tell which clusters the client has from an earlier stream.
        self.catalog.is_some()
            && !self.services.has_pending()
            && (!self.is_resumed || self.endpoints.is_requested())
            && !self.endpoints.names().any(lacks)
    }

    /// Whether a response with all the resources that a client names is of use. It must contain those
    /// of unknown services too, because the client would delete them.
    fn knows_some(&self, kind: ResourceType, subscription: &Subscription) -> bool {
        let is_known = |name: &Name| self.services.known(&service_of(kind, name)).is_some();
        !self.services.has_pending() && subscription.names().any(is_known)
    }

    fn next_clusters(&mut self) -> Option<DiscoveryResponse> {
        if !self.clusters.is_outdated || self.clusters.is_awaiting() {
            return None;
        }
        let is_ready = match self.clusters.is_wildcard {
            true => self.knows_catalog(),
            false => self.knows_some(ResourceType::Cluster, &self.clusters),
        };
        if !is_ready {
            return None;
        }
        let mut names: BTreeSet<&Name> = self.clusters.names().collect();
        if self.clusters.is_wildcard {
            names.extend(self.plans().flat_map(|(_, plan)| plan.clusters()));
            names.extend(self.clusters_in_use());
        }
        let cluster = |name: &Name| {
            let breaker = self.services.breaker(ResourceName::parse(name).service);
            (Name::clone(name), resources::cluster(name, breaker, self.services.caller.program))
        };
        let all: Vec<(Name, Resource)> = names.into_iter().map(cluster).collect();
        for (name, resource) in &all {
            // Envoy uses a changed cluster only after it has got the endpoints again.
            if self.clusters.replaces(name, resource) || !self.clusters.has_sent(name) {
                self.endpoints.repeat(name);
            }
        }
        self.clusters.send_whole(all)
    }

    /// Returns the clusters that Envoy's present routes may name, unless it has the newest routes.
    fn clusters_in_use(&self) -> Vec<&Name> {
        if !self.clusters.has_responded() {
            return self.endpoints.names().filter(|_| self.is_resumed).collect();
        }
        let has_old_routes = self.routes.may_lack(ALL_ROUTES) || self.routes.was_rejected;
        self.clusters.sent_names().filter(|_| has_old_routes).collect()
    }

    fn next_endpoints(&mut self) -> Option<DiscoveryResponse> {
        if self.endpoints.is_awaiting() {
            return None;
        }
        let list = |name: Name| {
            let (snapshot, _) = self.services.known(ResourceName::parse(&name).service)?;
            let resource = snapshot.endpoints(&name, &self.services.caller);
            Some((name, resource))
        };
        let lists = self.endpoints.take_outdated().into_iter().filter_map(list).collect();
        self.endpoints.send_lacking(lists)
    }

    /// Envoy has its listener in its bootstrap file, so a wildcard finds none.
    fn next_listeners(&mut self) -> Option<DiscoveryResponse> {
        let listeners = &self.listeners;
        let is_due = listeners.is_outdated
            && !listeners.is_awaiting()
            && (listeners.is_wildcard || self.knows_some(ResourceType::Listener, listeners));
        if !is_due {
            return None;
        }
        let all = listeners.names().map(|name| (Name::clone(name), resources::listener(name)));
        let all = all.collect();
        self.listeners.send_whole(all)
    }

    fn next_routes(&mut self) -> Option<DiscoveryResponse> {
        if self.routes.is_awaiting() {
            return None;
        }
        let mut tables = Vec::new();
        for name in self.routes.take_outdated() {
            if &*name != ALL_ROUTES {
                tables.extend(self.routes_of_service(&name).map(|routes| (name, routes)));
            } else if self.has_clusters_for_routes() {
                tables.push((name, resources::routes_by_host(self.plans())));
                // If the routes are the same, no verdict follows after which old clusters could go.
                self.clusters.is_outdated = true;
            } else {
                self.routes.outdate(ALL_ROUTES);
            }
        }
        self.routes.send_lacking(tables).or_else(|| self.next_clusters())
    }

    /// Returns the routes with this name that the client can use now, if the service is known.
    fn routes_of_service(&mut self, name: &Name) -> Option<Resource> {
        let (_, plan) = self.services.known(ResourceName::parse(name).service)?;
        if self.services.caller.program != ClientProgram::Grpc {
            return Some(plan.routes(name));
        }

        // After a rejection, a client may never ask for the rest.
        let has_rejected = self.routes.was_rejected || self.clusters.was_rejected;
        let has_endpoints = |it: &Name| self.clusters.has_sent(it) && self.endpoints.has_sent(it);
        let has_cluster = |cluster: &str| {
            has_rejected || ResourceName::parse(cluster).members().iter().all(has_endpoints)
        };

        let rollout =
            self.rollouts.entry(Name::clone(name)).or_insert_with(|| RouteRollout::new(plan));
        let Some(step) = rollout.step_before(plan, has_cluster) else {
            return Some(plan.routes(name));
        };
        self.routes.outdate(name);
        Some(step.routes(name))
    }

    /// Whether Envoy has each cluster that the newest routes name, with its endpoints.
    fn has_clusters_for_routes(&self) -> bool {
        let clusters = &self.clusters;
        if !clusters.is_wildcard {
            return self.knows_catalog();
        }
        let mut needed = self.plans().flat_map(|(_, plan)| plan.clusters());
        // A client never asks for the endpoints of a cluster that it has rejected.
        !clusters.is_outdated
            && !clusters.is_awaiting()
            && (clusters.was_rejected || needed.all(|name| self.endpoints.has_sent(name)))
    }
}

/// Returns the service that a resource belongs to.
fn service_of(kind: ResourceType, name: &Name) -> Name {
    match ResourceName::parse(name).service {
        _ if kind == ResourceType::Listener => resources::dialled_service(name),
        service if service.len() < name.len() => service.into(),
        _ => Name::clone(name),
    }
}
