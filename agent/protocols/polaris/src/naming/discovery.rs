//! Answers the polls for instances, rules and services.
//!
//! Clients ask for everything again every two seconds. So each response is encoded once, and is kept
//! with the inputs from which it was made. A poll only takes the current inputs from the agent's
//! caches, and compares their addresses.

use std::sync::{Arc, Mutex, Weak};

use adapter::grpc::EncodedMessage;
use adapter::{Sender, if_namespace_exists};
use cluster::traffic::{RoutingVersion, RoutingWatch, ServiceRouter, TrafficScope};
use cluster::view::ViewAnswer;
use futures_util::FutureExt as _;
use model::Name;
use model::acl::Access;
use model::instance::{InstanceRead, InstanceReply};
use model::row::{NameMap, TrafficRulesV1};
use model::rpc::RpcError;
use rt::{BoundedCache, MemoryShare};

use super::failover::{ListedInstances, fail_over};
use super::listing;
use super::registration::SERVICE_BYTES_MAX;
use crate::call::{Call, check_name};
use crate::error::{Code, PolarisError, PolarisResult};
use crate::messages::{
    Breakers, DiscoverRequest, DiscoverResponse, RateLimits, Resource, Routing, Service,
    revision_of, text,
};
use crate::rules::{self, RuleTarget};

/// Memory of a kept response in addition to its messages, in bytes.
const RESPONSE_OVERHEAD_BYTES: usize = 1 << 10;

/// Makes the Go library use nearby routing, if the metadata of a service has it.
const NEARBY_KEY: &str = "internal-enable-nearby";

/// The responses of a listener.
pub(crate) struct DiscoveryResponder {
    responses: Mutex<BoundedCache<Question, Arc<KeptResponse>>>,
}

/// Everything in a request that decides about its response. The names are spelled as by the client.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Question {
    resource: Resource,
    namespace: Name,
    service: Name,
    token: Name,
}

/// The data from which a response is made.
#[derive(Default)]
struct Inputs {
    /// `None` if the response needs no instances, or the namespace does not exist.
    catalog: Option<Arc<ViewAnswer>>,
    rules: Option<Arc<TrafficRulesV1>>,
    node: Option<Arc<NameMap>>,
    /// `None` if the response has no instances of other datacenters.
    routing: Option<RoutingWatch>,
}

/// Identifies [`Inputs`]. The weak pointers keep their addresses from being used again.
type WeakInputs = (Option<Weak<ViewAnswer>>, Option<Weak<TrafficRulesV1>>, Option<Weak<NameMap>>);

struct KeptResponse {
    inputs: WeakInputs,
    routing: Option<RoutingVersion>,
    revision: String,
    full: EncodedMessage,
    unchanged: EncodedMessage,
}

impl DiscoveryResponder {
    pub(crate) fn new() -> Self {
        Self { responses: Mutex::new(BoundedCache::new("polaris_responses", MemoryShare(64))) }
    }

    pub(crate) async fn answer(&self, call: &Call, request: DiscoverRequest) -> EncodedMessage {
        let (resource, service) = (request.resource(), request.service.unwrap_or_default());
        let result = match resource {
            // The Java library first asks without a service whether the server knows the kind.
            Resource::Unknown if text(&service.name).is_empty() => {
                Err(PolarisError::new(Code::UnknownResource, "Muster has no such rules"))
            }
            _ if resource as i32 != request.resource => Err(PolarisError::new(Code::Success, "")),
            _ => self.find(call, resource, &service).await,
        };
        result.unwrap_or_else(|PolarisError { code, info }| {
            EncodedMessage::encode(&DiscoverResponse {
                code: Some(code as u32),
                info: Some(info),
                resource: request.resource,
                service: Some(Service { revision: None, ..service }),
                ..DiscoverResponse::default()
            })
        })
    }

    async fn find(
        &self,
        call: &Call,
        resource: Resource,
        asked: &Service,
    ) -> PolarisResult<EncodedMessage> {
        let (namespace, known) = (text(&asked.namespace), text(&asked.revision));
        let sender = call.sender(namespace)?;
        if resource == Resource::Instances {
            let dismissal = &call.context.agent.cluster.dismissal;
            let admitted =
                dismissal.admit_read(sender.address, text(&asked.name), !known.is_empty());
            admitted.inspect_err(|_| call.connection.close())?;
        }
        let (service, token) = (text(&asked.name).into(), Name::clone(&sender.token));
        let question = Question { resource, namespace: namespace.into(), service, token };
        let mut inputs = Inputs::read(call, &sender, &question).await?;
        let kept = rt::lock(&self.responses).get(&question).cloned();
        let kept = match kept.filter(|kept| kept.is_made_from(&inputs)) {
            Some(kept) => kept,
            None if !Box::pin(inputs.close_gap()).await? => {
                Arc::new(KeptResponse::new(&question, &inputs)?)
            }
            None => {
                let kept = Arc::new(KeptResponse::new(&question, &inputs)?);
                let messages = kept.full.payload().len() + 2 * kept.unchanged.payload().len();
                let bytes = RESPONSE_OVERHEAD_BYTES + question.token.len() + messages;
                let mut responses = rt::lock(&self.responses);
                responses.sweep(|it| it.inputs.0.as_ref().is_none_or(|it| it.strong_count() > 0));
                responses.put(question, Arc::clone(&kept), bytes);
                kept
            }
        };
        // An agent that has started during an outage may know less than its client.
        let keeps_rules = !matches!(resource, Resource::Instances | Resource::Services)
            && inputs.rules.is_none()
            && !known.is_empty()
            && !call.context.has_leader();
        Ok(if kept.revision == known || keeps_rules { &kept.unchanged } else { &kept.full }.clone())
    }
}

impl Inputs {
    async fn read(call: &Call, sender: &Sender, question: &Question) -> PolarisResult<Self> {
        let (context, service) = (&call.context, &question.service);
        let read = |read: InstanceRead| {
            let answer = context.agent.cluster.view.ask(context.question(sender, read.into()));
            answer.map(|answer| if_namespace_exists(answer.map_err(RpcError::from)))
        };
        if question.resource == Resource::Services {
            return Ok(Self {
                catalog: read(InstanceRead::ServiceNames).await?,
                ..Self::default()
            });
        }
        check_name("service", service, SERVICE_BYTES_MAX, &[])?;
        let Sender { namespace, token, .. } = sender.clone();
        let scope = TrafficScope { dc: Name::default(), namespace, token };
        let (rules, node) = context.agent.cluster.traffic.rules(&scope, service).await;
        let needs_instances = match question.resource {
            Resource::Instances => true,
            Resource::Routes | Resource::Limits => rules.is_some(),
            _ => false,
        };
        let mut inputs = Self { catalog: None, rules, node: Some(node), routing: None };
        if needs_instances {
            inputs.catalog = read(InstanceRead::Service(Name::clone(service))).await?;
            // Servers leave out what a token may not read, but the client should learn the reason.
            if inputs.reply()?.is_none_or(|reply| reply.instances.is_empty()) {
                context.require_service(sender, Access::Read, service).await?;
            }

            // The parts of a limit are those of the local instances.
            if question.resource != Resource::Limits {
                inputs.routing = Some(context.routing(sender, service).await);
            }
        }
        Ok(inputs)
    }

    /// Waits for other datacenters if no instance is usable. Returns whether no read is missing, so that the
    /// response may be kept.
    async fn close_gap(&mut self) -> PolarisResult<bool> {
        let Some(routing) = &mut self.routing else { return Ok(true) };
        let reply =
            self.catalog.as_ref().map(|it| InstanceReply::of(&it.reply.body)).transpose()?;
        let found = reply.map_or(&[][..], |reply| &reply.instances);

        routing.close_gap(|router| fail_over(found, router).gap()).await?;
        Ok(self.router().is_none_or(|router| fail_over(found, router).is_settled()))
    }

    /// Returns the router if calls can leave the datacenter.
    fn router(&self) -> Option<&ServiceRouter> {
        self.routing.as_ref()?.routing().filter(|router| router.may_leave())
    }

    fn reply(&self) -> PolarisResult<Option<&InstanceReply>> {
        Ok(self.catalog.as_ref().map(|answer| InstanceReply::of(&answer.reply.body)).transpose()?)
    }
}

impl KeptResponse {
    fn new(question: &Question, inputs: &Inputs) -> PolarisResult<Self> {
        let mut response = content(question, inputs)?;
        let revision = revision_of(&response);
        // The libraries look for the revision of rules within them.
        let places = [
            response.service.as_mut().map(|it| &mut it.revision),
            response.routing.as_mut().map(|it| &mut it.revision),
            response.limits.as_mut().map(|it| &mut it.revision),
            response.breakers.as_mut().map(|it| &mut it.revision),
        ];
        places.into_iter().flatten().for_each(|place| *place = Some(revision.clone()));
        let (code, info) = Code::NoChange.fields();
        let (resource, service) = (response.resource, response.service.clone());
        let unchanged = DiscoverResponse { code, info, resource, service, ..Default::default() };
        let Inputs { catalog, rules, node, .. } = inputs;
        Ok(Self {
            inputs: (weak(catalog), weak(rules), weak(node)),
            routing: inputs.router().map(ServiceRouter::version),
            revision,
            full: EncodedMessage::encode(&response).compressible(),
            unchanged: EncodedMessage::encode(&unchanged),
        })
    }

    fn is_made_from(&self, inputs: &Inputs) -> bool {
        let (catalog, rules, node) = &self.inputs;
        is_same(catalog, &inputs.catalog)
            && is_same(rules, &inputs.rules)
            && is_same(node, &inputs.node)
            && self.routing == inputs.router().map(ServiceRouter::version)
    }
}

fn weak<T>(input: &Option<Arc<T>>) -> Option<Weak<T>> {
    input.as_ref().map(Arc::downgrade)
}

fn is_same<T>(old: &Option<Weak<T>>, new: &Option<Arc<T>>) -> bool {
    old.as_ref().map(Weak::as_ptr) == new.as_ref().map(Arc::as_ptr)
}

/// Returns the response to a question, without its revision.
fn content(question: &Question, inputs: &Inputs) -> PolarisResult<DiscoverResponse> {
    let (namespace, service) = (&*question.namespace, &*question.service);
    let (no_reply, no_rules, no_labels) = Default::default();
    let reply = inputs.reply()?.unwrap_or(&no_reply);
    let rules = inputs.rules.as_deref().unwrap_or(&no_rules);
    let node = inputs.node.as_deref().unwrap_or(&no_labels);
    let listed = ListedInstances::new(&reply.instances, inputs.router());
    let instances = listing::describe((namespace, service), &listed, rules);
    let usable = instances.iter().filter(|it| listing::is_usable(it)).map(|it| &it.metadata);
    let usable: Vec<_> = usable.collect();
    let target = RuleTarget { namespace, service, node, usable: &usable };
    let named = |name: &str| Service {
        name: Some(name.to_owned()),
        namespace: Some(namespace.to_owned()),
        ..Service::default()
    };
    let ((code, info), resource) = (Code::Success.fields(), question.resource.into());
    let mut own = named(service);
    let mut response = DiscoverResponse { code, info, resource, ..DiscoverResponse::default() };
    match question.resource {
        Resource::Instances => {
            own.metadata
                .extend(rules::nearby(rules).map(|_| (NEARBY_KEY.to_owned(), true.to_string())));
            response.instances = instances;
        }
        Resource::Routes => {
            let (service, namespace) = (own.name.clone(), own.namespace.clone());
            let inbounds = target.routes(rules);
            response.routing = Some(Routing { service, namespace, inbounds, revision: None });
        }
        Resource::Limits => {
            response.limits = Some(RateLimits { rules: target.limits(rules), revision: None });
        }
        Resource::Breakers => {
            let rules = Vec::from_iter(rules::breaker(rules));
            response.breakers = Some(Breakers { rules, revision: None });
        }
        Resource::Nearby => response.nearby.extend(rules::nearby(rules)),
        Resource::Services => {
            let names = reply.names.iter().filter(|name| &***name != "consul");
            response.services = names.map(|name| named(name)).collect();
        }
        Resource::Unknown => {}
    }
    Ok(DiscoverResponse { service: Some(own), ..response })
}
