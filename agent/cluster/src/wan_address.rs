//! Replaces the addresses in answers about other datacenters. The new addresses are those that
//! clients in our datacenter can reach (`translate_wan_addrs`).

use std::sync::Arc;

use model::Name;
use model::row::{NodeV1, ServiceV1};
use model::rpc::{Body, Instance};

/// Tags of the addresses for other datacenters. As in Consul, the first tag that has an address is
/// used.
const TAGS: [&str; 3] = ["wan_ipv6", "wan_ipv4", "wan"];

/// Replaces the addresses of all nodes and instances in an answer.
pub fn translate(body: &mut Body) {
    match body {
        Body::Nodes(nodes) => nodes.iter_mut().for_each(translate_node),
        Body::Instances(instances) => {
            Arc::make_mut(instances).iter_mut().for_each(translate_instance);
        }
        Body::PreparedQueryOutcome(found) => {
            found.instances.iter_mut().for_each(translate_instance);
        }
        Body::Node(Some((node, services))) => {
            translate_node(node);
            services.iter_mut().for_each(translate_service);
        }
        Body::FullNodes(nodes) => {
            for full in nodes {
                translate_node(&mut full.node);
                full.services.iter_mut().for_each(translate_service);
            }
        }
        _ => {}
    }
}

/// Replaces the addresses of an instance and its node.
pub fn translate_instance(instance: &mut Instance) {
    translate_node(&mut instance.node);
    translate_service(&mut instance.service);
}

fn translate_node(node: &mut Arc<NodeV1>) {
    let tagged = |tag| {
        let address: Option<&Name> = node.tagged_addresses.as_ref()?.get(tag);
        address.filter(|address| !address.is_empty()).cloned()
    };
    if let Some(address) = TAGS.into_iter().find_map(tagged)
        && address != node.address
    {
        Arc::make_mut(node).address = address;
    }
}

fn translate_service(service: &mut Arc<ServiceV1>) {
    let tagged = |tag| service.tagged_addresses.get(tag);
    let address = TAGS.into_iter().filter_map(tagged).find(|tagged| !tagged.address.is_empty());
    // As in Consul, the port is always that of the tag `wan`.
    let port = tagged("wan").map(|wan| wan.port).filter(|port| *port != 0);
    let address = address.map_or(&service.address, |tagged| &tagged.address).clone();
    let port = port.unwrap_or(service.port);
    if (&address, port) != (&service.address, service.port) {
        let service = Arc::make_mut(service);
        (service.address, service.port) = (address, port);
    }
}
