//! Compares the table of permissions, `permissions.txt`, with the routes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rt::{Clock, Rng, Tasks};

use super::fixture::config;
use crate::fake::{CatalogServers, FakeMembership};
use crate::http::{Route, RoutePermission, api, openapi};
use crate::registries::LocalRegistries;

/// Returns all routes of the agent.
async fn routes() -> Vec<Route> {
    let (config, tasks) = (config(), Tasks::new());
    let (servers, gossip) = (CatalogServers::new(true), FakeMembership::alone());
    let (clock, rng) = (Clock::system(), Rng::from_seed(1));
    let local = LocalRegistries::start(&config, servers, gossip, clock, rng, &tasks);
    let local = local.await.expect("it starts");
    tasks.stop();
    let own = vec![openapi::route(&[])];
    [
        api::routes(&config),
        api::node_routes(
            &local,
            &Arc::default(),
            Default::default(),
            Default::default(),
            Default::default(),
        ),
        super::keyring::routes(),
        own,
    ]
    .concat()
}

/// Returns the permissions in the table, by route. Several rows can belong to the same route.
fn table() -> BTreeMap<String, BTreeSet<&'static str>> {
    let mut table = BTreeMap::<_, BTreeSet<_>>::new();
    for line in include_str!("../permissions.txt").lines() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (method, rest) = line.split_once(' ').expect(line);
        let (path, permission) = rest.trim_start().split_once(' ').expect(line);
        let pattern = path.split(['<', '?']).next().unwrap_or_default();
        table.entry(format!("{method} {pattern}")).or_default().insert(permission.trim_start());
    }
    table
}

#[tokio::test]
async fn the_table_of_permissions_lists_every_route() {
    let (routes, mut table) = (routes().await, table());
    let mut wrong = Vec::new();
    for route in routes {
        let name = route.name();
        let Some(listed) = table.remove(&name) else {
            wrong.push(format!("{name}: add it to agent/src/http/permissions.txt"));
            continue;
        };
        // Routes without a fixed permission are checked by the server or by the handler.
        let fixed = match (route.permission, route.permission.access("")) {
            (RoutePermission::Open, _) => "none".to_owned(),
            (_, Some((resource, access, _))) => format!("{}:{}", resource.word(), access.word()),
            (_, None) => continue,
        };
        if !listed.iter().eq([fixed.as_str()].iter()) {
            wrong.push(format!("{name}: needs {fixed}, but the table says {listed:?}"));
        }
    }
    wrong.extend(table.into_keys().map(|name| format!("{name}: there is no such route")));
    assert!(wrong.is_empty(), "{wrong:#?}");
}
