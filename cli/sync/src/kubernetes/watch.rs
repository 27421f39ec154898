//! Turns watches of the API server into events.

use std::fmt::Debug;

use futures_util::stream::{LocalBoxStream, SelectAll};
use futures_util::{StreamExt, TryStreamExt, future};
use k8s_openapi::api::core::v1::{Node, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, Resource};
use model::Name;
use serde::de::DeserializeOwned;

use super::client::explain;
use super::config::WATCH_SECONDS;
use super::import::ImportSettings;
use super::objects::{ObjectKey, ServiceRecord, SliceRecord, node_address};

/// Objects in one page of a list. Only one page of each list is in memory in its full form.
const PAGE_OBJECTS: u32 = 250;

/// An object as it is now. `None` means that it is gone, or of no use.
pub(super) enum ClusterEvent {
    Service(ObjectKey, Option<ServiceRecord>),
    Slice(ObjectKey, Option<SliceRecord>),
    /// The name of a node, and its address.
    Node(Name, Option<Name>),
    /// One of the watches has reported all of its objects.
    Listed,
}

type EventStream = LocalBoxStream<'static, Result<ClusterEvent, String>>;

/// Returns the watches that a sync needs. They must not be used after an error.
pub(super) fn watches(
    client: &Client,
    settings: &ImportSettings,
    exports: bool,
) -> SelectAll<EventStream> {
    let mut all = SelectAll::new();
    let mut add = |services: Api<Service>, slices: Api<EndpointSlice>| {
        all.push(events(services, |key, it| ClusterEvent::Service(key, it.map(Into::into))));
        all.push(events(slices, |key, it| ClusterEvent::Slice(key, it.and_then(SliceRecord::new))));
    };
    let client = || client.clone();
    match settings.namespaces.clone() {
        None => add(Api::all(client()), Api::all(client())),
        Some(mut namespaces) => {
            namespaces.extend(exports.then(|| settings.home.clone()));
            for name in namespaces {
                add(Api::namespaced(client(), &name), Api::namespaced(client(), &name));
            }
        }
    }
    if settings.is_external {
        let nodes = Api::<Node>::all(client());
        all.push(events(nodes, |key, it| ClusterEvent::Node(key.name, it.and_then(node_address))));
    }
    all
}

fn events<K>(api: Api<K>, convert: fn(ObjectKey, Option<K>) -> ClusterEvent) -> EventStream
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    let config = watcher::Config::default().timeout(WATCH_SECONDS).page_size(PAGE_OBJECTS);
    let events = watcher::watcher(api, config).map_err(|error| explain(&error));
    let events = events.try_filter_map(move |event| {
        future::ok(match event {
            Event::Init => None,
            Event::InitDone => Some(ClusterEvent::Listed),
            Event::InitApply(it) | Event::Apply(it) => {
                Some(convert(ObjectKey::of(it.meta()), Some(it)))
            }
            Event::Delete(it) => Some(convert(ObjectKey::of(it.meta()), None)),
        })
    });
    events.boxed_local()
}
