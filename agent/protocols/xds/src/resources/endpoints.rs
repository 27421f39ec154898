//! States the result of routing as localities.
//!
//! gRPC ignores the weights of endpoints, but follows those of localities. So the instances that have the
//! same group and the same share form a locality. If a client cannot reach a whole locality, it divides
//! those calls among the others. With a weighted cluster for each group, the calls would fail.
//!
//! The first priority has the instances that routing chooses. Each further one has those that routing
//! would choose without the earlier ones, so a client fails over before any check has noticed the fault. Only the
//! first can have instances of other datacenters, because the others would need them at all times.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use cluster::addresses::{CallerNetwork, choose};
use cluster::traffic::{RemoteSelection, RouteChoice, RoutingCandidate, ServiceRouter};
use model::instance::CatalogInstance;
use model::rpc::Instance;
use model::text::network::ip_address;

use crate::caller::ClientProgram;
use crate::messages::listed_endpoint::State;
use crate::messages::{
    AdditionalAddress, Endpoint, EndpointAddress, EndpointList, EndpointPolicy, IpAndPort,
    ListedEndpoint, Locality, LocalityEndpoints,
};

/// Maximum number of priorities with usable instances. Each one costs a pass over the instances.
const PRIORITIES_MAX: u32 = 8;

/// The weights of the localities of one priority add up to about this.
const WEIGHT_SUM: f64 = 1_000_000.0;

/// With this percentage, Envoy stays with a priority while one in 10,000 of its instances is usable. By
/// default, it moves calls to the next priority as soon as 29 % are left out.
const OVERPROVISIONING: u32 = 1_000_000;

/// An address at which no program can listen.
const CLOSED_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// The keys of the metadata in which Spring's starter for gRPC names its port, today and formerly.
const GRPC_PORT_KEYS: [&str; 2] = ["gRPC_port", "gRPC.port"];

/// An instance that clients can connect to.
pub(super) struct ListedInstance {
    pub(super) rows: Instance,
    pub(super) address: SocketAddr,
    /// Its address of the other family, if it has one.
    pub(super) second_address: Option<SocketAddr>,
    /// The port for the libraries of gRPC, if the instance names one.
    pub(super) grpc_port: Option<u16>,
    pub(super) state: State,
    /// Whether its state is healthy only because of the protection threshold.
    pub(super) is_protected: bool,
    pub(super) weight: f64,
}

/// Selects the instances of other datacenters that clients can connect to.
pub(super) const REMOTE: RemoteSelection<'static> = RemoteSelection {
    judge: &|it| address_of(it).and((RemoteSelection::APPLICATIONS.judge)(it)),
    ..RemoteSelection::APPLICATIONS
};

impl ListedInstance {
    /// Returns `None` for an instance without an IP address or a port, for which clients would reject the whole
    /// list. `is_protected` says whether the protection threshold of its service applies.
    pub(super) fn new(instance: &CatalogInstance, is_protected: bool) -> Option<Self> {
        let state = if instance.is_taken_out() {
            State::Draining
        } else if is_protected || instance.is_healthy() {
            State::Healthy
        } else {
            State::Unhealthy
        };
        let address = address_of(instance)?;
        Some(Self {
            address,
            second_address: second_address(&instance.rows, address.ip()),
            rows: instance.rows.clone(),
            grpc_port: grpc_port(instance),
            state,
            is_protected: state == State::Healthy && !instance.is_healthy(),
            weight: instance.weight(),
        })
    }

    pub(super) fn candidate(&self) -> RoutingCandidate<'_> {
        let is_healthy = self.state == State::Healthy && !self.is_protected;
        RoutingCandidate::new(&self.rows, is_healthy)
            .with_weight(self.weight)
            .admitted(self.is_protected)
    }

    fn address_for(&self, program: ClientProgram) -> SocketAddr {
        self.with_port_for(self.address, program)
    }

    fn second_address_for(&self, program: ClientProgram) -> Option<SocketAddr> {
        self.second_address.map(|address| self.with_port_for(address, program))
    }

    fn with_port_for(&self, address: SocketAddr, program: ClientProgram) -> SocketAddr {
        let port = self.grpc_port.filter(|_| program.is_grpc());
        SocketAddr::new(address.ip(), port.unwrap_or(address.port()))
    }

    fn endpoint_for(&self, program: ClientProgram, state: State) -> ListedEndpoint {
        endpoint(self.address_for(program), self.second_address_for(program), state)
    }
}

pub(super) fn endpoints(
    cluster: &str,
    instances: &[ListedInstance],
    router: &ServiceRouter,
    choice: &RouteChoice,
    program: ClientProgram,
) -> EndpointList {
    // Clients reject a list that has an address twice. A healthy instance comes first.
    let mut instances: Vec<&ListedInstance> = instances.iter().collect();
    instances.sort_by_key(|it| (it.address_for(program), it.state));
    instances.dedup_by_key(|it| it.address_for(program));

    let mut localities = routed_localities(instances.clone(), router, choice, program);
    // gRPC for Java 1.85 ignores a list without a usable address, and keeps calling the old instances. A
    // route that fails all calls would also fail those that should wait for an instance.
    if localities.is_empty() && program == ClientProgram::GrpcJava {
        localities.push(locality(0, 0, 1, vec![endpoint(CLOSED_ADDRESS, None, State::Healthy)]));
    }

    instances.retain(|it| it.state != State::Healthy);
    // Envoy would count them when it decides whether outlier detection may take the last healthy one.
    if router.rules().breaker.is_none() && !instances.is_empty() {
        let priority = localities.last().map_or(0, |last| last.priority + 1);
        let unusable = instances.iter().map(|it| it.endpoint_for(program, it.state));
        localities.push(locality(priority, 0, 1, unusable.collect()));
    }

    remove_repeated_addresses(&mut localities);

    let policy = Some(EndpointPolicy { overprovisioning: Some(OVERPROVISIONING) });
    EndpointList { cluster: cluster.to_owned(), localities, policy }
}

/// Returns the localities of the usable instances, in the order of their priorities.
fn routed_localities(
    mut remaining: Vec<&ListedInstance>,
    router: &ServiceRouter,
    choice: &RouteChoice,
    program: ClientProgram,
) -> Vec<LocalityEndpoints> {
    let mut localities = Vec::new();
    // Another datacenter may use the address of a local instance, also of one that is left out.
    let local = remaining.iter().filter(|_| router.may_leave());
    let mut taken: BTreeSet<SocketAddr> = local.map(|it| it.address_for(program)).collect();

    for priority in 0..PRIORITIES_MAX {
        let candidates = remaining.iter().map(|it| it.candidate());
        let decisions = match priority {
            0 => router.route(choice, candidates, REMOTE).entries,
            _ => router.route_at_home(choice, candidates).entries,
        };

        // The bits of positive numbers have the order of the numbers.
        let mut by_group_and_share: BTreeMap<_, Vec<ListedEndpoint>> = BTreeMap::new();
        let mut local = std::mem::take(&mut remaining).into_iter();
        for (candidate, decision) in decisions {
            let is_called = decision.exclusion.is_none();
            let endpoint = match (local.next(), candidate.borrowed) {
                (Some(instance), _) if is_called => {
                    Some(instance.endpoint_for(program, State::Healthy))
                }
                (Some(instance), _) => {
                    remaining.extend((instance.weight > 0.0).then_some(instance));
                    None
                }
                (None, borrowed) => {
                    let listed = borrowed
                        .filter(|_| is_called)
                        .and_then(|it| ListedInstance::new(it, false));
                    listed
                        .filter(|it| taken.insert(it.address_for(program)))
                        .map(|it| it.endpoint_for(program, State::Healthy))
                }
            };
            if let Some(endpoint) = endpoint {
                let key = (decision.group, decision.share.to_bits());
                by_group_and_share.entry(key).or_default().push(endpoint);
            }
        }
        if by_group_and_share.is_empty() {
            break;
        }

        for (position, ((_, share), members)) in by_group_and_share.into_iter().enumerate() {
            let weight = f64::from_bits(share) * members.len() as f64 * WEIGHT_SUM;
            localities.push(locality(priority, position, weight.round() as u32, members));
        }
    }
    localities
}

/// Removes each second address that the list already has, because clients would reject it.
fn remove_repeated_addresses(localities: &mut [LocalityEndpoints]) {
    let listed = localities.iter_mut().flat_map(|locality| &mut locality.endpoints);
    let endpoints: Vec<&mut Endpoint> = listed.filter_map(|it| it.endpoint.as_mut()).collect();
    if endpoints.iter().all(|endpoint| endpoint.additional.is_empty()) {
        return;
    }

    let key = |address: &Option<EndpointAddress>| {
        address.as_ref()?.socket.as_ref().map(|socket| (socket.ip.clone(), socket.port))
    };
    let mut taken: BTreeSet<_> = endpoints.iter().map(|endpoint| key(&endpoint.address)).collect();
    for endpoint in endpoints {
        endpoint.additional.retain(|second| taken.insert(key(&second.address)));
    }
}

fn endpoint(address: SocketAddr, second: Option<SocketAddr>, state: State) -> ListedEndpoint {
    let message = |address: SocketAddr| {
        let socket = IpAndPort { ip: address.ip().to_string(), port: address.port().into() };
        Some(EndpointAddress { socket: Some(socket) })
    };
    let additional = Vec::from_iter(second.map(|it| AdditionalAddress { address: message(it) }));
    let endpoint = Endpoint { address: message(address), additional };
    ListedEndpoint { endpoint: Some(endpoint), state: state.into() }
}

fn locality(
    priority: u32,
    position: usize,
    weight: u32,
    endpoints: Vec<ListedEndpoint>,
) -> LocalityEndpoints {
    LocalityEndpoints {
        locality: Some(Locality {
            sub_zone: format!("{priority}.{position}"),
            ..Locality::default()
        }),
        endpoints,
        weight: Some(weight.max(1)),
        priority,
    }
}

fn address_of(instance: &CatalogInstance) -> Option<SocketAddr> {
    let ip = ip_address(instance.address()).filter(|_| instance.port() != 0)?;
    Some(SocketAddr::new(ip.to_canonical(), instance.port()))
}

/// Returns the address of the family that `first` does not have (gRPC's proposal A61).
fn second_address(rows: &Instance, first: IpAddr) -> Option<SocketAddr> {
    let chosen = choose(&rows.node, Some(&rows.service), CallerNetwork::Lan);
    let second = if first.is_ipv4() { chosen.ipv6 } else { chosen.ipv4 }?;
    Some(SocketAddr::new(second.ip?, second.port))
}

/// Returns the port with the name `grpc`, or else a valid one from the metadata.
fn grpc_port(instance: &CatalogInstance) -> Option<u16> {
    let mut ports = instance.rows.service.ports();
    if let Some(named) = ports.find(|it| it.name.eq_ignore_ascii_case("grpc")) {
        return Some(named.port);
    }

    let metadata = instance.metadata();
    let port = |key: &str| metadata.get(key)?.parse().ok().filter(|port: &u16| *port != 0);
    GRPC_PORT_KEYS.into_iter().find_map(port)
}
