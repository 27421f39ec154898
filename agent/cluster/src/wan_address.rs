//! Replaces the addresses in answers about other datacenters. The new addresses are those that
//! clients in our datacenter can reach (`translate_wan_addrs`).

use std::sync::Arc;

use model::Name;
use model::row::{NodeV1, ServiceAddressV1, ServiceV1, SortedMap};
use model::rpc::{Body, Instance};

use crate::addresses::CallerNetwork::Wan;
use crate::addresses::{IpFamily, choose, default_port};

/// Replaces the addresses of all nodes and instances in an answer.
pub fn translate(body: &mut Body) {
    match body {
        Body::Nodes(nodes) => nodes.iter_mut().for_each(translate_node),
        Body::Instances(instances) => {
            instances.make_mut().iter_mut().for_each(translate_instance);
        }
        Body::PreparedQueryOutcome(found) => {
            found.instances.iter_mut().for_each(translate_instance);
        }
        Body::Node(Some((node, services))) => {
            services.iter_mut().for_each(|service| translate_service(service, node));
            translate_node(node);
        }
        Body::FullNodes(nodes) => {
            for full in nodes {
                full.services.iter_mut().for_each(|it| translate_service(it, &full.node));
                translate_node(&mut full.node);
            }
        }
        _ => {}
    }
}

/// Replaces the addresses of an instance and its node.
pub fn translate_instance(instance: &mut Instance) {
    translate_service(&mut instance.service, &instance.node);
    translate_node(&mut instance.node);
}

/// Like [`translate_instance`], and also replaces the tagged addresses for the LAN. Callers of both
/// families can then treat the instance as a local one.
pub(crate) fn translate_borrowed(instance: &mut Instance) {
    let stored = instance.clone();
    translate_instance(instance);

    let node = Arc::make_mut(&mut instance.node);
    let of_node = choose(&stored.node, None, Wan);
    if let Some(tags) = &mut node.tagged_addresses {
        replace_local_tags(tags, |family| of_node.of_family(family).map(|it| it.text.into()));
    }

    let of_service = choose(&stored.node, Some(&stored.service), Wan);
    if stored.service.addresses().next().is_some() {
        replace_local_tags(&mut Arc::make_mut(&mut instance.service).tagged_addresses, |family| {
            let own = of_service.of_family(family).filter(|it| !it.is_of_node)?;
            Some(ServiceAddressV1 { address: own.text.into(), port: own.port })
        });
    }
}

fn replace_local_tags<T: Clone>(tags: &mut SortedMap<T>, address: impl Fn(IpFamily) -> Option<T>) {
    let is_local = |tag: &str| IpFamily::BOTH.iter().any(|family| family.lan_tag() == tag);
    let kept = tags.iter().filter(|(tag, _)| !is_local(tag));
    let kept = kept.map(|(tag, address)| (Name::clone(tag), address.clone()));

    let local = IpFamily::BOTH.map(|family| Some((family.lan_tag().into(), address(family)?)));
    *tags = kept.chain(local.into_iter().flatten()).collect();
}

fn translate_node(node: &mut Arc<NodeV1>) {
    let chosen = choose(node, None, Wan);
    if let Some(main) = chosen.main().filter(|_| chosen.is_for_wan) {
        let address = main.text.into();
        Arc::make_mut(node).address = address;
    }
}

/// `node` must not be translated yet.
fn translate_service(service: &mut Arc<ServiceV1>, node: &NodeV1) {
    let chosen = choose(node, Some(service), Wan);
    let own = chosen.main().filter(|main| chosen.is_for_wan && !main.is_of_node);
    let address = own.map_or_else(|| service.address.clone(), |own| own.text.into());
    let port = own.map_or_else(|| default_port(service, Wan), |own| own.port);

    if (&address, port) != (&service.address, service.port) {
        let service = Arc::make_mut(service);
        service.address = address;
        service.port = port;
    }
}
